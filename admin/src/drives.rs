//! Adding drives, and draining or removing drives and nodes.

use crate::{Admin, check_lasting, verdict::verdict};
use ashlar_jobs::restripe::room::awaited_drives;
use ashlar_member::{
    cluster::{
        added_drives::AddDriveError,
        domains,
        error::ChangeError,
        retiring::{Consent, RetireError, Retired, Step},
    },
    config::DriveConfig,
    text::with_causes,
};
use ashlar_proto::admin as wire;
use ashlar_types::{DriveId, Feature, NodeId};
use std::path::PathBuf;
use tonic::Status;

/// For the estimate before anything has moved: what one hard disk or a gigabit link takes.
const BYTES_PER_SECOND: u64 = 100 << 20;
const CAPACITY_MIN: u64 = 64 << 20;

pub(crate) async fn retire(admin: &Admin, request: wire::RetireRequest) -> Result<wire::RetireReply, Status> {
    let wire::RetireRequest { node, drive, step, preview, accept_loss } = request;
    let what = match (node, drive) {
        (0, drive @ 1..) => Retired::Drive(DriveId(drive)),
        (node @ 1.., 0) => Retired::Node(NodeId(node)),
        _ => return Err(Status::invalid_argument("specify either `node` or `drive`")),
    };
    let step = match step.as_str() {
        "drain" => Step::Drain,
        "remove" => Step::Remove,
        "keep" => Step::Keep,
        _ => return Err(Status::invalid_argument("`step` must be `drain`, `remove` or `keep`")),
    };
    let consent = match (preview, accept_loss) {
        (true, _) => Consent::Preview,
        (false, false) => Consent::Apply,
        (false, true) => Consent::AcceptLoss,
    };
    let running = admin.running()?;
    let retired = running.retire(what, step, consent).await;
    let cost = retired.map_err(|error| match error {
        RetireError::Map(error) => error.into(),
        RetireError::Unknown(_) => Status::not_found(error.to_string()),
        RetireError::Gone(_)
        | RetireError::InUse(_)
        | RetireError::Needed { .. }
        | RetireError::NeededByBackups { .. }
        | RetireError::Unchecked { .. }
        | RetireError::Held
        | RetireError::NoPlace { .. }
        | RetireError::NoRoom { .. }
        | RetireError::OldLevel(_) => Status::failed_precondition(error.to_string()),
    })?;
    // What is removed is absent already, and what is drained stays readable: the margin does not change.
    let now = verdict(running);
    let few = domains::too_few(&running.map.borrow(), (step != Step::Keep).then_some(NodeId(node)));
    let down = awaited_drives(running, &running.map.borrow()).filter(|_| step == Step::Drain);
    let wait = down.map(|drives| format!("the drain may have to wait for {drives}"));
    let unchanged = cost.was_out.then(|| "it is already out of the cluster; nothing changes".to_owned());
    Ok(wire::RetireReply {
        warnings: unchanged.into_iter().chain(few).chain(wait).collect(),
        was_out: cost.was_out,
        objects_at_risk: cost.risk.objects,
        old_copies_at_risk: cost.risk.old_copies,
        risk_unknown: cost.risk.unknown.unwrap_or_default(),
        margin: u32::try_from(now.margin).unwrap_or(u32::MAX),
        domain: now.domain.to_string(),
        seconds: cost.bytes.div_ceil(BYTES_PER_SECOND),
        drives: cost.drives.iter().map(|drive| drive.0).collect(),
        bytes: cost.bytes,
        slots: u32::try_from(cost.slots).unwrap_or(u32::MAX),
    })
}

pub(crate) async fn add(
    admin: &Admin,
    request: wire::AddDriveRequest,
) -> Result<wire::AddDriveReply, Status> {
    let wire::AddDriveRequest { path, same_device, replaces, label, capacity_bytes } = request;
    let running = admin.running()?;
    let path = match running.drive_path(DriveId(replaces)).filter(|_| path.is_empty()) {
        Some(former) => former,
        None if path.is_empty() => {
            return Err(Status::not_found(format!(
                "this node does not know the path of drive {replaces}: give the new drive's \
                     directory, or run the command on the drive's node"
            )));
        }
        None => PathBuf::from(path),
    };
    check_lasting(&path)?;
    // After a restart the configured capacity applies, so the drive must be formatted for it.
    let configured = admin.host.config().drives.iter().find(|drive| drive.path == path);
    let configured = configured.and_then(|drive| drive.capacity);
    if capacity_bytes.is_some() {
        running.require(Feature::DriveCapacity).map_err(ChangeError::from)?;
    }
    if capacity_bytes.is_some_and(|bytes| bytes < CAPACITY_MIN) {
        return Err(Status::invalid_argument(
            "the capacity must be at least 64 MiB; give a unit, as in 500GiB",
        ));
    }
    let usage = path.ancestors().find_map(|existing| running.env.disk.usage(existing).ok());
    // The nominal size of a disk is a little more than its file system has.
    let capacity_bytes =
        capacity_bytes.map(|bytes| usage.map_or(bytes, |usage| bytes.min(usage.total_bytes)));
    let drive = DriveConfig { capacity: capacity_bytes.or(configured), path };
    let inherited = running.map.borrow().classes.drive_labels.get(&DriveId(replaces)).cloned();
    let label = Some(label).filter(|label| !label.is_empty()).or(inherited);
    let replaces = (replaces != 0).then_some(DriveId(replaces));
    let added = running.add_drive(drive, same_device, label.as_deref(), replaces).await;
    let drive = added.map_err(|error| match error {
        AddDriveError::Map(error) => error.into(),
        AddDriveError::Relative(_)
        | AddDriveError::Known(_)
        | AddDriveError::Label(_)
        | AddDriveError::SameDevice { .. }
        | AddDriveError::Foreign(_)
        | AddDriveError::Unusable { .. }
        | AddDriveError::Identity(_) => Status::failed_precondition(with_causes(&error)),
    })?;
    Ok(wire::AddDriveReply { drive: drive.0 })
}
