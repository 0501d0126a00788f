//! Brings one key up to date, the oldest version first, and then counts what is here.

use super::{
    batch::Worker,
    copy::{Copying, Outcome},
    source::{ImportError, KEY_VERSIONS_MAX, Listing},
};
use crate::{
    remotes::{Kind, listing::Listed},
    replication::Failure,
};
use ashlar_catalog::import::{Exception, ExceptionKind, ImportCommand, KeyVersions, Phase, Progress};
use ashlar_s3api::{bucket_log::VersionLine, import::object};
use ashlar_types::{
    ObjectKey, Sequence, Timestamp, VersionId, VersionInfo, lineage::Source, replication::Changeable,
};
use std::collections::{HashMap, HashSet};

const DETAIL_LEN_MAX: usize = 400;
/// Exceptions of one key that are listed singly, so that they fit a command.
const KEY_EXCEPTIONS_MAX: usize = 500;
/// The sequence in ids that are made from an id that cannot be kept.
const DERIVED: Sequence = Sequence(0);

pub(super) struct KeyImport<'a> {
    worker: &'a Worker<'a>,
    key: &'a ObjectKey,
    progress: Progress,
    /// By the id at the source: why a version has not arrived.
    failures: HashMap<&'a str, (ExceptionKind, String)>,
}

pub(super) fn exception(kind: ExceptionKind, key: &str, version: &str, detail: &str) -> Exception {
    let cut = |text: &str, len| text[..text.floor_char_boundary(len)].to_owned();
    Exception {
        kind,
        key: cut(key, 2048),
        version: cut(version, DETAIL_LEN_MAX),
        detail: cut(detail, DETAIL_LEN_MAX),
    }
}

/// The id that a version has here.
pub(super) fn own_id(listed: &Listed) -> VersionId {
    object::version_id(&listed.version).unwrap_or_else(|| {
        let hash =
            *blake3::hash(listed.version.as_bytes()).as_bytes().first_chunk().expect("a hash has 32 bytes");
        VersionId::Id { sequence: DERIVED, salt: u128::from_be_bytes(hash) }
    })
}

/// The run that wrote a version, and the time that the source listed.
fn imported(info: &VersionInfo) -> Option<(u64, Timestamp)> {
    if let Source::Import { run, time } = info.metadata.lineage.as_ref()?.source {
        Some((run, time))
    } else {
        None
    }
}

/// For two with the same id. A null version may have been overwritten with the same content and other metadata.
fn is_same(info: &VersionInfo, listed: &Listed) -> bool {
    let is_replaced =
        info.version_id == VersionId::Null && imported(info).is_some_and(|(_, time)| time != listed.time);
    !is_replaced
        && info.delete_marker == listed.is_delete_marker
        && (info.delete_marker || (info.size, &info.etag) == (listed.size, &listed.etag))
}

fn by_id(here: &KeyVersions) -> HashMap<VersionId, &VersionInfo> {
    here.versions.iter().map(|info| (info.version_id, info)).collect()
}

impl<'a> KeyImport<'a> {
    pub(super) async fn run(
        worker: &Worker<'_>,
        phase: Phase,
        key: String,
        mut there: Vec<Listed>,
    ) -> Result<Progress, Failure> {
        let mut progress = Progress::default();
        if there.is_empty() {
            let (source, throttle) = (&worker.source, &worker.source.remote.throttle);
            let _permit = throttle.admit().await;
            there = Box::pin(throttle.send(&*source.clock, || source.versions_of(&key))).await?;
            if phase != Phase::Local && source.traits.listing != Listing::Both {
                let note = "only the second listing has it: it is new, or the first leaves keys out";
                progress.exceptions.push(exception(ExceptionKind::Note, &key, "", note));
            }
        }
        if phase == Phase::Local && !there.is_empty() {
            return Ok(progress);
        }
        for (index, listed) in there.iter().enumerate() {
            progress.tally.source.count(listed.is_delete_marker, index == 0, listed.size);
        }
        let refusal = match ObjectKey::parse(&key) {
            Err(error) => error.to_string(),
            Ok(_) if there.len() > KEY_VERSIONS_MAX => format!("it has over {KEY_VERSIONS_MAX} versions"),
            Ok(_) if there.is_empty() && phase != Phase::Local => {
                "the source lists the key, but none of its versions".to_owned()
            }
            Ok(key) => {
                return KeyImport { worker, key: &key, progress, failures: HashMap::new() }.all(&there).await;
            }
        };
        progress.exceptions.push(exception(ExceptionKind::Failed, &key, "", &refusal));
        Ok(progress)
    }

    async fn all(mut self, there: &'a [Listed]) -> Result<Progress, Failure> {
        let mut here = self.here().await?;
        if here.is_changed {
            Box::pin(self.examine(there, &here)).await?;
        } else {
            if self.copy(there, &here).await? {
                here = self.here().await?;
            }
            if !here.is_changed && self.remove_vanished(there, &here).await? {
                here = self.here().await?;
            }
        }
        self.count(there, &here);
        let exceptions = &mut self.progress.exceptions;
        exceptions.sort_by_key(|exception| exception.kind);
        if let Some(kind) = exceptions.get(KEY_EXCEPTIONS_MAX).map(|exception| exception.kind) {
            let more = format!("and {} more exceptions of this key", exceptions.len() - KEY_EXCEPTIONS_MAX);
            exceptions.truncate(KEY_EXCEPTIONS_MAX);
            exceptions.push(exception(kind, self.key.as_str(), "", &more));
        }
        Ok(self.progress)
    }

    async fn here(&self) -> Result<KeyVersions, Failure> {
        let Some(bucket) = &self.worker.plan.bucket else { return Ok(KeyVersions::default()) };
        Ok(self.worker.gateway.key_versions(bucket, self.key).await?)
    }

    fn report(&mut self, kind: ExceptionKind, version: &str, detail: &str) {
        self.progress.exceptions.push(exception(kind, self.key.as_str(), version, detail));
    }

    /// Returns whether it has tried to add a version.
    async fn copy(&mut self, there: &'a [Listed], here: &KeyVersions) -> Result<bool, Failure> {
        let (worker, here) = (self.worker, by_id(here));
        let (mut least, mut has_copied) = (Timestamp(0), false);
        for listed in there.iter().rev() {
            let (copying, mut time) = (Copying { worker, key: self.key, listed }, listed.time.max(least));
            let result = match here.get(&own_id(listed)) {
                Some(info) if is_same(info, listed) => {
                    time = info.last_modified;
                    worker.step(|| copying.refresh(info)).await
                }
                Some(info) if info.version_id != VersionId::Null => {
                    Err(ImportError::Refused("a different version has its id here".to_owned()))
                }
                Some(_) if let Err(refusal) = worker.may_delete().await => Err(refusal),
                null => {
                    time = null.map_or(time, |null| time.max(Timestamp(null.last_modified.0 + 1)));
                    has_copied = true;
                    let copied = worker.step(|| copying.copy(time)).await;
                    if let (Ok(_), Some((bucket, _))) = (&copied, worker.plan.target()) {
                        let line = VersionLine {
                            operation: "IMPORT.PUT.OBJECT",
                            key: self.key,
                            version: own_id(listed),
                            size: listed.size,
                        };
                        worker.gateway.log_version(bucket, "", line).await;
                    }
                    copied
                }
            };
            // Versions are ordered by time, and most stores list whole seconds.
            least = Timestamp(time.0.saturating_add(1));
            Box::pin(self.record(listed, result)).await?;
        }
        Ok(has_copied)
    }

    /// Checks the versions that both sides have of a key that is left alone.
    async fn examine(&mut self, there: &'a [Listed], here: &KeyVersions) -> Result<(), Failure> {
        if let Some((latest, wanted)) = here.versions.first().zip(there.first())
            && imported(latest).is_some()
            && there.iter().all(|listed| own_id(listed) != latest.version_id)
        {
            let why = "it is the latest version at the source, but a vanished one hides it here".to_owned();
            self.failures.insert(&wanted.version, (ExceptionKind::Conflict, why));
        }
        let (worker, here) = (self.worker, by_id(here));
        for listed in there {
            if let Some(info) = here.get(&own_id(listed)).filter(|info| is_same(info, listed)) {
                let copying = Copying { worker, key: self.key, listed };
                self.record(listed, worker.step(|| copying.examine(info)).await).await?;
            }
        }
        Ok(())
    }

    /// Records the result for a version, after the comparison of `--read`.
    async fn record(
        &mut self,
        listed: &'a Listed,
        result: Result<Outcome, ImportError>,
    ) -> Result<(), Failure> {
        let worker = self.worker;
        let copying = Copying { worker, key: self.key, listed };
        let result = match result {
            Ok(outcome)
                if worker.plan.options.reads && worker.plan.run.is_some() && !listed.is_delete_marker =>
            {
                worker.step(|| copying.compare()).await.map(|()| Outcome { is_read: true, ..outcome })
            }
            result => result,
        };
        let failure = match result {
            Ok(Outcome { lacks, .. }) if !lacks.is_empty() => {
                (ExceptionKind::Conflict, format!("it is here, but lacks the source's {}", lacks.join(", ")))
            }
            Ok(outcome) => {
                self.progress.tally.by_content += u64::from(outcome.is_read);
                self.progress.tally.updated += u64::from(outcome.is_updated);
                if let Some(note) = outcome.note {
                    self.report(ExceptionKind::Note, &listed.version, note);
                }
                return Ok(());
            }
            Err(trouble) => (ExceptionKind::Failed, Box::pin(worker.reason(trouble)).await?),
        };
        self.failures.insert(&listed.version, failure);
        Ok(())
    }

    /// Returns whether it has deleted a version.
    async fn remove_vanished(&mut self, there: &[Listed], here: &KeyVersions) -> Result<bool, Failure> {
        let (listed, mut has_deleted): (HashSet<_>, _) = (there.iter().map(own_id).collect(), false);
        // The oldest first, so that none of them becomes the latest.
        for info in here.versions.iter().rev().filter(|info| !listed.contains(&info.version_id)) {
            let (kind, detail) = match Box::pin(self.remove(info)).await {
                Ok(kind) => (kind, String::new()),
                Err(trouble) => (
                    ExceptionKind::Failed,
                    format!(
                        "it has vanished from the source's listing, but is not deleted: {}",
                        Box::pin(self.worker.reason(trouble)).await?
                    ),
                ),
            };
            if let Some(latest) = there
                .first()
                .filter(|latest| kind == ExceptionKind::Vanished && info.last_modified >= latest.time)
                && info.is_latest
            {
                self.report(ExceptionKind::Failed, &latest.version, "it is the latest version at the source, but a vanished one hides it here; --delete removes that");
            }
            has_deleted |= kind == ExceptionKind::Deleted;
            self.report(kind, &info.version_id.to_string(), &detail);
        }
        Ok(has_deleted)
    }

    async fn remove(&self, info: &VersionInfo) -> Result<ExceptionKind, ImportError> {
        let Worker { gateway, plan, source, .. } = self.worker;
        let exists = || async {
            Ok(match info.version_id {
                // MinIO stops listing a key `a/b` when `a` is written.
                _ if !plan.options.deletes && source.remote.kind != Kind::Minio => false,
                id @ VersionId::Id { sequence: DERIVED, .. } => {
                    source.versions_of(self.key.as_str()).await?.iter().any(|listed| own_id(listed) == id)
                }
                id @ (VersionId::Null | VersionId::Id { .. }) => {
                    source.has(self.key, &id.to_string()).await?
                }
            })
        };
        if self.worker.step(exists).await? {
            return Err(ImportError::Refused("the source still serves it".to_owned()));
        }
        if !plan.options.deletes {
            return Ok(ExceptionKind::Vanished);
        }
        if !self.failures.is_empty() {
            return Err(ImportError::Refused("another version of its key has failed".to_owned()));
        }
        if gateway.member.is_held().await {
            return Err(ImportError::Refused("the restore of this cluster is not confirmed".to_owned()));
        }
        self.worker.may_delete().await?;
        self.worker.change(info, None).await.map(|()| ExceptionKind::Deleted)
    }

    fn count(&mut self, there: &[Listed], here: &KeyVersions) {
        let (found, run, mut newer) = (by_id(here), self.worker.plan.run, Timestamp(u64::MAX));
        for info in &here.versions {
            self.progress.tally.here.count(info.delete_marker, info.is_latest, info.size);
        }
        for (index, listed) in there.iter().enumerate() {
            let same = found.get(&own_id(listed)).filter(|info| is_same(info, listed));
            let is_copied = match (same, self.failures.remove(listed.version.as_str())) {
                (None, _) if here.is_changed => {
                    Err((ExceptionKind::Conflict, "the key was written, changed or deleted here".to_owned()))
                }
                (_, Some(failure)) => Err(failure),
                (Some(info), _) if std::mem::replace(&mut newer, info.last_modified) < info.last_modified => {
                    Err((
                        ExceptionKind::Failed,
                        "it has another place among the key's versions here".to_owned(),
                    ))
                }
                (Some(info), _) => Ok(imported(info).is_some_and(|(by, _)| Some(by) == run)),
                (None, _) if run.is_none() => Ok(true),
                (None, _) => Err((
                    ExceptionKind::Failed,
                    "it is not here after its copy; run the import again".to_owned(),
                )),
            };
            let tally = &mut self.progress.tally;
            match is_copied {
                Ok(is_copied) => {
                    for amount in
                        [&mut tally.arrived].into_iter().chain(is_copied.then_some(&mut tally.copied))
                    {
                        amount.count(listed.is_delete_marker, index == 0, listed.size);
                    }
                }
                Err((kind, why)) => self.report(kind, &listed.version, &why),
            }
        }
        if here.is_changed && self.progress.exceptions.iter().all(|found| found.kind == ExceptionKind::Note) {
            self.report(
                ExceptionKind::ChangedHere,
                "",
                if there.is_empty() { "it exists only here" } else { "" },
            );
        }
    }
}

impl Worker<'_> {
    /// MFA delete may have been enabled since the run began.
    async fn may_delete(&self) -> Result<(), ImportError> {
        match self.gateway.has_mfa_delete(&self.plan.name).await? {
            true => Err(ImportError::Refused(
                "the bucket has MFA delete, so no version is deleted or replaced".into(),
            )),
            false => Ok(()),
        }
    }

    /// Sets the tags and the lock of a version, or deletes it. Does nothing in a dry run.
    pub(super) async fn change(&self, info: &VersionInfo, to: Option<Changeable>) -> Result<(), ImportError> {
        let Some((bucket, run)) = self.plan.target() else { return Ok(()) };
        let operation = if to.is_some() { "IMPORT.PUT.OBJECT" } else { "IMPORT.DELETE.OBJECT" };
        let change = ImportCommand::Change {
            run,
            key: info.key.clone(),
            version: info.version_id,
            time: info.last_modified,
            to,
        };
        self.gateway.import_command(bucket, change).await?;
        let line = VersionLine { operation, key: &info.key, version: info.version_id, size: info.size };
        self.gateway.log_version(bucket, "", line).await;
        Ok(())
    }
}
