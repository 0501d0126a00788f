//! Where the records of jobs are stored: `docs/formats/jobs.md`.
//!
//! The record of a group's job is a setting of group 0, so that the next leader finds it. That of a drive's job
//! is a file in the data directory.

use crate::runner::{JobError, Record};
use ashlar_catalog::{Ask, ask};
use ashlar_member::{
    cluster::{identity::write_durably, upkeep::JOB_RECORD},
    member::Member,
};
use ashlar_runtime::{Disk, OpenMode};
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, io, path::Path, time::Duration};

const DIR: &str = "jobs";
const FILE_MAX: u64 = 128 << 20;
const DEADLINE: Duration = Duration::from_secs(10);

/// One that cannot be read counts as absent: the pass is then repeated.
pub(crate) async fn load_setting(
    member: &Member,
    job: &str,
    instance: u32,
) -> Result<Option<Record>, JobError> {
    let settings = member.metadata.ask_local(ask::Settings, DEADLINE).await?;
    Ok(in_settings(&settings, job, instance))
}

pub(crate) fn in_settings(settings: &BTreeMap<String, String>, job: &str, instance: u32) -> Option<Record> {
    serde_json::from_str(settings.get(&setting(job, instance))?).ok()
}

/// A job's record, from this node's copy of the settings, which may be a few seconds old.
pub(crate) fn cached_setting(member: &Member, job: &str, instance: u32) -> Option<Record> {
    serde_json::from_str(&member.upkeep.get(&setting(job, instance))?).ok()
}

pub(crate) async fn store_setting(
    member: &Member,
    job: &str,
    instance: u32,
    record: &Record,
) -> Result<(), JobError> {
    Ok(member.put_setting(setting(job, instance), Some(serde_json::to_string(record)?)).await?)
}

fn setting(job: &str, instance: u32) -> String {
    format!("{JOB_RECORD}{job}/{instance}")
}

pub(crate) fn load_file(member: &Member, job: &str, instance: u32) -> Option<Record> {
    read_json(&*member.env.disk, &member.data_dir.join(DIR).join(format!("{job}-{instance}.json")))
}

pub(crate) fn store_file(member: &Member, job: &str, instance: u32, record: &Record) -> io::Result<()> {
    let dir = member.data_dir.join(DIR);
    member.env.disk.create_dir_all(&dir)?;
    write_json(&*member.env.disk, &dir.join(format!("{job}-{instance}.json")), record)
}

/// `None` if the file is missing or cannot be read.
pub(crate) fn read_json<T: DeserializeOwned>(disk: &dyn Disk, path: &Path) -> Option<T> {
    let file = disk.open(path, OpenMode::Read).ok()?;
    let mut bytes = vec![0; usize::try_from(file.len().ok()?.min(FILE_MAX)).ok()?];
    file.read_exact_at(&mut bytes, 0).ok()?;
    serde_json::from_slice(&bytes).ok()
}

pub(crate) fn write_json<T: Serialize>(disk: &dyn Disk, path: &Path, value: &T) -> io::Result<()> {
    let bytes = serde_json::to_vec(value).map_err(io::Error::other)?;
    write_durably(disk, &path.with_extension("json.new"), path, &bytes)
}
