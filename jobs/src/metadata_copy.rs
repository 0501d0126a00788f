//! The metadata of a single-node cluster is on one disk, so two of its drives keep a copy if they are other devices.
//!
//! A restored copy must not reference shards that are gone, so garbage is deleted only after a copy without it.

use crate::{
    context::Context,
    copies::State,
    runner::{Batch, Job, JobError, Pausing, Scope, Spec, Step, Urgency},
};
use ashlar_member::{backup::Kept, cluster::hold::Hold, member::Member, text::with_causes};
use ashlar_types::DriveId;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

const DIR: &str = "metadata-copy";
const DRIVES: usize = 2;
/// Between two copies: so many times the duration of the last one.
const PAUSE_FACTOR: u32 = 50;
/// The same when garbage collection waits for the next one because space is short.
const PAUSE_FACTOR_ASKED: u32 = 5;
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "keeps a copy of the metadata of a single-node store on two of its drives";
    Spec {
        // Garbage collection waits for it.
        pausing: Pausing::Never,
        step_max: Duration::from_secs(24 * 3600),
        ..Spec::new("metadata-copy", purpose, "bytes", Scope::Node, |_, _, _| MetadataCopy::default())
    }
}

/// When the next copy is made, by the monotonic clock.
#[derive(Default)]
struct MetadataCopy {
    regular: Duration,
    if_asked: Duration,
}

impl Job<Context> for MetadataCopy {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let began = context.now();
        if context.member.restore_hold() != Hold::No {
            return Ok(Step::Idle { again: CHECK_INTERVAL });
        }
        let is_asked = began >= self.if_asked && context.copies.take_request();
        if began < self.regular && !is_asked && !batch.is_requested {
            return Ok(Step::Idle { again: CHECK_INTERVAL });
        }
        let state = copy(&context.member, began, batch).await;
        context.copies.set(state.clone());
        if let State::Failed(problem) = state {
            *self = Self::default();
            return Err(problem.into());
        }
        let (now, took) = (context.now(), context.now().saturating_sub(began));
        let pause = (took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        (self.regular, self.if_asked) = (now + pause, now + (took * PAUSE_FACTOR_ASKED).min(pause));
        Ok(Step::Passed { again: CHECK_INTERVAL })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}

async fn copy(member: &Member, now: Duration, batch: &mut Batch) -> State {
    let is_archived =
        member.has_confirmed_key() && member.archive_status().is_some_and(|archive| archive.is_complete);
    if member.map.borrow().nodes.len() != 1 || is_archived {
        remove_copies(member);
        return State::NotNeeded;
    }
    let device = |path: &Path| member.env.disk.usage(path).map(|usage| usage.device).ok();
    let metadata = device(&member.data_dir);
    let elsewhere = member.drives.iter().filter_map(|(id, _)| {
        let path = member.drive_path(id)?;
        // A drive whose directory has vanished has no device, and the copy must not recreate it.
        (Some(device(&path)?) != metadata).then(|| (id, path.join(DIR)))
    });
    let targets: Vec<(DriveId, PathBuf)> = elsewhere.take(DRIVES).collect();
    if targets.is_empty() {
        return State::NoOtherDevice;
    }
    let (mut drives, mut problem) = (Vec::new(), String::new());
    for (id, dir) in targets {
        match member.back_up(&dir, Kept::Trusted).await {
            Ok(made) => {
                drives.push(id);
                batch.done += made.copied_bytes;
                if let Ok(store) = member.drives.get(id) {
                    store.set_kept(made.bytes);
                }
            }
            Err(error) => {
                problem = with_causes(&error);
                tracing::warn!(
                    drive = id.0,
                    problem,
                    "cannot copy the metadata to a drive; retrying with the next copy"
                );
            }
        }
    }
    if drives.is_empty() { State::Failed(problem) } else { State::Written { at: now, drives } }
}

/// Copies that are no longer renewed take space and have secrets, and nobody would restore them.
fn remove_copies(member: &Member) {
    for (id, store) in member.drives.iter() {
        let Some(dir) = member.drive_path(id).map(|path| path.join(DIR)) else { continue };
        // Usually there is none.
        if member.env.disk.list_dir(&dir).is_err() {
            continue;
        }
        if let Err(error) = member.env.disk.remove_tree(&dir) {
            tracing::warn!(drive = id.0, %error, "cannot delete an old copy of the metadata; retrying");
        }
        store.set_kept(0);
    }
}
