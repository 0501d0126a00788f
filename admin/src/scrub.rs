//! `ashlar drive verify` and `ashlar drive check`: read one drive, a page at a time.

use crate::Admin;
use ashlar_datapath::ShardStatus;
use ashlar_jobs::orphans::Deleting;
use ashlar_member::text::with_causes;
use ashlar_proto::admin as wire;
use ashlar_storage::ScrubLimits;
use ashlar_types::{DriveId, ShardId};
use std::collections::BTreeMap;
use tonic::Status;

/// Bytes of a drive that one call reads again: a second or so.
const VERIFIED_AT_ONCE: u64 = 256 << 20;

fn position_of(shard: ShardId) -> String {
    shard.encode().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn shard_at(position: &str) -> Result<Option<ShardId>, Status> {
    let digits = position.as_bytes().chunks(2);
    let bytes = digits.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok());
    match bytes.collect::<Option<Vec<u8>>>().and_then(|bytes| ShardId::decode(&bytes)) {
        None if !position.is_empty() => {
            Err(Status::invalid_argument("`after` is not the `next` of the previous page"))
        }
        shard => Ok(shard),
    }
}

impl Admin {
    pub(crate) async fn verify_drive(
        &self,
        request: wire::VerifyDriveRequest,
    ) -> Result<wire::VerifyDriveReply, Status> {
        let wire::VerifyDriveRequest { drive, after } = request;
        let running = self.running()?;
        let from = shard_at(&after)?;
        let drive = DriveId(drive);
        let limits = ScrubLimits { bytes_per_second: 0, bytes: VERIFIED_AT_ONCE };
        let verified = running.jobs.verify(drive, from, limits).await;
        let verified = verified.map_err(|error| Status::failed_precondition(with_causes(&error)))?;
        Ok(wire::VerifyDriveReply {
            shards: verified.shards,
            bytes: verified.bytes,
            damaged: verified.damaged,
            next: verified.next.map(position_of).unwrap_or_default(),
            total_shards: running.drives.get(drive).map_or(0, |store| store.usage().shards),
        })
    }

    pub(crate) async fn check_drive(
        &self,
        request: wire::CheckDriveRequest,
    ) -> Result<wire::CheckDriveReply, Status> {
        let wire::CheckDriveRequest { drive, after, delete_unnamed: unnamed, delete_before_restore } =
            request;
        let deleting = Deleting { unnamed, before_restore: delete_before_restore };
        let from = shard_at(&after)?;
        let checked = self.running()?.jobs.check_drive(DriveId(drive), from, deleting).await;
        let checked = checked.map_err(|error| Status::failed_precondition(with_causes(&error)))?;
        let held = |standing: ShardStatus| {
            let of = |counts: &BTreeMap<ShardStatus, u64>| counts.get(&standing).copied().unwrap_or(0);
            Some(wire::Held { shards: of(&checked.books.shards), bytes: of(&checked.books.bytes) })
        };
        Ok(wire::CheckDriveReply {
            live: held(ShardStatus::Named),
            young: held(ShardStatus::Young),
            unnamed: held(ShardStatus::Unnamed),
            before_restore: held(ShardStatus::BeforeRestore),
            next: checked.next.map(position_of).unwrap_or_default(),
            total_shards: checked.usage.shards,
            capacity_bytes: checked.usage.capacity,
            used_bytes: checked.usage.used,
            live_bytes: checked.usage.live,
            dead_bytes: checked.usage.dead,
            free_bytes: checked.usage.free,
            deleted: checked.deleted,
            archive: Some(wire::Held { shards: checked.books.archive.0, bytes: checked.books.archive.1 }),
        })
    }
}
