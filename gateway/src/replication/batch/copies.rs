//! The copies of one version at a destination: its replica, and those that repairs have put above it.
//!
//! A repair's copy is recorded before it is sent, so every later change or delete of the version reaches it.

use super::{Batch, delivery};
use crate::{
    remotes::Kind,
    replication::{
        foreign::uuid,
        link::{Deletion, Failure, Link},
    },
};
use ashlar_catalog::replication::{DeletedVersion, PendingKind, ReplicationCommand};
use ashlar_datapath::Outgoing;
use ashlar_types::{
    ObjectKey, Sequence, Timestamp, VersionId, VersionInfo,
    lineage::{LaneId, copy_times},
    replication::Rule,
};

/// The contents of a delivery's `remote_id`: the id, and a further line for each time.
pub(in crate::replication) struct Copies {
    /// The id that another store gave the replica.
    pub(in crate::replication) id: Option<String>,
    /// The times of the copies that repairs have added.
    pub(in crate::replication) repeated: Vec<Timestamp>,
}

impl Copies {
    pub(in crate::replication) fn of(info: &VersionInfo, lane: LaneId) -> Self {
        Self::parse(delivery(info, lane).and_then(|delivery| delivery.remote_id.as_deref()))
    }

    pub(super) fn parse(text: Option<&str>) -> Self {
        let id = text.unwrap_or_default().lines().next().filter(|id| !id.is_empty());
        Self { id: id.map(str::to_owned), repeated: copy_times(text).collect() }
    }

    pub(super) fn to_text(&self) -> String {
        self.repeated
            .iter()
            .fold(self.id.clone().unwrap_or_default(), |text, time| format!("{text}\n{}", time.0))
    }

    /// Adds the copy that a row asks for. Returns whether it is new.
    pub(super) fn announce(&mut self, kind: &PendingKind) -> bool {
        let PendingKind::Repeated(time) = kind else { return false };
        let is_new = !self.repeated.contains(time);
        self.repeated.extend(is_new.then_some(*time));
        // Clients can undelete one version without end.
        self.repeated.drain(..self.repeated.len().saturating_sub(super::COPIES_MAX));
        is_new
    }
}

/// The id of the copy or marker that a repair adds with this time.
pub(in crate::replication) fn repeated_id(key: &ObjectKey, time: Timestamp) -> VersionId {
    let hash = blake3::hash(format!("{} {key}", time.0).as_bytes());
    VersionId::Id {
        sequence: Sequence(0),
        salt: u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("it has 32 bytes")),
    }
}

fn repeated(info: &VersionInfo, time: Timestamp) -> VersionInfo {
    VersionInfo { version_id: repeated_id(&info.key, time), last_modified: time, ..info.clone() }
}

impl Link<'_> {
    /// Sends the tags and the lock of a version that the destination has had.
    #[ashlar_runtime::boxed]
    pub(super) async fn send_changes(
        &self,
        version: &Outgoing,
        rule: Option<&Rule>,
        id: Option<&String>,
    ) -> Result<(), Failure> {
        match (self.plain(id), id) {
            (Some(remote), Some(id)) => self.change_foreign(remote, &version.info, id).await,
            // A replica that never went there.
            (Some(_), None) => Ok(()),
            (None, _) => Box::pin(self.send_native(version, rule, true, &PendingKind::Written)).await,
        }
    }

    /// Stores the copy that the row asks for, and brings all up to date, the newest first.
    #[ashlar_runtime::boxed]
    pub(super) async fn send_repeated(
        &self,
        version: &mut Outgoing,
        rule: Option<&Rule>,
        times: &[Timestamp],
        kind: &PendingKind,
    ) -> Result<(), Failure> {
        let own = version.info.clone();
        for time in times.iter().rev() {
            version.info = repeated(&own, *time);
            if *kind == PendingKind::Repeated(*time) {
                self.send_whole(version, rule, kind).await?;
            }
            let id = self.foreign().map(|_| uuid(&version.info));
            self.send_changes(version, rule, id.as_ref()).await?;
        }
        version.info = own;
        Ok(())
    }
}

impl Batch {
    /// Deletes every copy that no lock protects.
    #[ashlar_runtime::boxed]
    pub(super) async fn delete_copies(
        &self,
        link: &Link<'_>,
        deleted: &DeletedVersion,
    ) -> Result<Deletion, Failure> {
        let (copies, info) = (Copies::parse(deleted.remote_id.as_deref()), &deleted.info);
        if info.delete_marker
            && let Some(remote) = link.foreign()
            && let Some(own) = link.gateway.latest(&self.bucket, &info.key).await?
        {
            // For plain requests, MinIO keeps one of several markers in a row, and deletes a folder for good.
            if copies.id.is_some() && copies.id == Copies::of(&own, self.lane).id {
                return Ok(Deletion::Done);
            }
            let is_sent_folder = !own.delete_marker
                && own.key.as_str().ends_with('/')
                && delivery(&own, self.lane).is_some_and(|delivery| delivery.is_sent);
            if remote.kind == Kind::S3 && is_sent_folder && copies.id.is_none() {
                let resend = ReplicationCommand::Resend(self.lane, vec![(own.key, own.version_id)]);
                link.gateway.replicate(&self.bucket, resend).await?;
            }
        }
        let mut all = vec![(info.clone(), copies.id)];
        all.extend(copies.repeated.into_iter().map(|time| (repeated(info, time), None)));
        let mut is_protected = false;
        for (info, remote_id) in all {
            let copy = DeletedVersion { info, remote_id, ..deleted.clone() };
            let deletion = match link.plain(copy.remote_id.as_ref()) {
                Some(remote) => link.delete_foreign(remote, &copy, self.lane).await?,
                None => link.delete_native(&copy).await?,
            };
            is_protected |= deletion == Deletion::Protected;
        }
        Ok(if is_protected { Deletion::Protected } else { Deletion::Done })
    }
}
