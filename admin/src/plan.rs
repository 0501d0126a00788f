//! `ashlar plan` for the running cluster: the combined effect of several changes.

mod changes;

use crate::{
    restripe::{NODE_BYTES_PER_SECOND, counted, grace_seconds},
    running::Running,
};
use ashlar_catalog::ask;
use ashlar_jobs::{
    restripe::room::{self, BUDGET_PERCENT, FULL_PERCENT},
    totals::Sizes,
};
use ashlar_member::cluster::{classes::show_profile, domains, error::ChangeError};
use ashlar_placement::{
    ClusterMap, PgSizes, Slot,
    forecast::{Projection, USABLE_PERCENT, forecast},
    plan_moves,
};
use ashlar_proto::admin as wire;
use ashlar_runtime::Pool;
use ashlar_types::{DriveId, StorageClass};
use std::collections::BTreeSet;
use tonic::Status;

pub(crate) async fn plan(
    running: &Running,
    request: wire::PlanChangesRequest,
) -> Result<wire::PlanChangesReply, Status> {
    let map = running.system_query(ask::Map).await?.ok_or(ChangeError::Unformed)?;
    if map.default_profile.is_none() {
        return Err(Status::failed_precondition(
            "the cluster is not bootstrapped; plan a new one with --nodes",
        ));
    }
    let down = map.placeable().filter(|(id, _)| !running.health.answers(&map, *id)).count();
    let (sizes, grace) = (counted(running).await?, grace_seconds(running, &map));
    // Planning a large cluster takes seconds.
    let pool = Pool::new(&running.env.tasks, "plan", 1, 1);
    let planning =
        pool.run(move || changes::apply(&map, &request).map(|next| estimate(&map, &next, &sizes, grace)));
    let mut reply = planning.await.map_err(|_| Status::unavailable("the node is shutting down"))??;
    if down > 0 {
        reply.warnings.push(format!(
            "the plan assumes that all drives work, but {down} of them do not respond; see `ashlar status`"
        ));
    }
    Ok(reply)
}

fn estimate(
    now: &ClusterMap,
    next: &ClusterMap,
    sizes: &Sizes,
    grace_seconds: u64,
) -> wire::PlanChangesReply {
    let end = forecast(next, &sizes.pgs);
    let (before, after) = (outlook(now, Projection::of(now, &sizes.pgs)), outlook(&end.map, end.outlook));
    let live = |profile| sizes.groups.values().map(|group| group.live(profile)).sum::<u64>();
    let re_encoded_bytes: u64 = next.closed_profiles().map(live).sum();
    let old_copies: u64 = next.closed_profiles().map(|id| room::raw(next, id, live(id))).sum();
    let receiving =
        next.placeable().filter(|(drive, _)| room::successors(next).any(|id| next.suits(*drive, id)));
    let budget: u64 = receiving.map(|(_, drive)| drive.capacity_bytes / 100 * BUDGET_PERCENT).sum();
    let node_bytes = end.busiest_node_bytes + re_encoded_bytes / u64::from(after.nodes.max(1));
    let mut warnings = domains::warnings(&end.map);
    if after.margin < 1 {
        warnings.push(format!("the cluster would not survive the loss of one {}", after.domain));
    } else if after.domain == before.domain && after.margin < before.margin {
        warnings.push(format!("the margin would fall from {} to {}", before.margin, after.margin));
    }
    if is_drain_blocked(next) {
        warnings.push(format!(
            "the drain would be refused, because it would put too many shards of an object in one {0}; \
             first add drives to the same {0}, or add another {0}",
            before.domain
        ));
    }
    warnings.extend(domains::node_warning(&end.map, StorageClass::Standard));
    warnings.extend(size_warnings(&end.map, &after));
    let new_drives = Vec::from_iter(next.drives.iter().filter(|(id, _)| !now.drives.contains_key(id)));
    wire::PlanChangesReply {
        new_drives: new_drives.len() as u64,
        new_drive_bytes: new_drives.first().map_or(0, |(_, drive)| drive.capacity_bytes),
        moved_bytes: end.moved_bytes,
        re_encoded_bytes,
        work_seconds: node_bytes.div_ceil(NODE_BYTES_PER_SECOND),
        wait_seconds: old_copies.div_ceil(budget.max(1)).saturating_mul(grace_seconds),
        fits: after.fullest_drive_percent <= if re_encoded_bytes > 0 { FULL_PERCENT } else { USABLE_PERCENT },
        before: Some(before),
        after: Some(after),
        warnings,
    }
}

/// Whether slots would stay on draining drives, after re-striping and the moves in progress have ended.
fn is_drain_blocked(next: &ClusterMap) -> bool {
    let is_draining =
        |drive: Option<DriveId>| drive.is_some_and(|id| next.is_leaving(id) && !next.is_lost(id));
    let (mut settled, mut held) = (next.clone(), 0);
    settled.pgs.retain(|_, pg| !next.is_closed(pg.profile));
    for slot in settled.pgs.values_mut().flat_map(|pg| &mut pg.slots) {
        *slot = Slot { current: slot.next.or(slot.current), next: None };
        held += usize::from(is_draining(slot.current));
    }
    held > 0
        && plan_moves(&settled).iter().filter(|step| step.to.is_some() && is_draining(step.from)).count()
            < held
}

/// The drawbacks of nodes that differ in size.
fn size_warnings(map: &ClusterMap, after: &wire::Outlook) -> Vec<String> {
    let (Some(standard), mut warnings) = (map.default_profile, Vec::new()) else { return Vec::new() };
    let pgs = || map.pgs.iter().filter(|(_, pg)| pg.profile == standard).map(|(id, _)| *id);
    let each = after.usable_bytes / 100 * FULL_PERCENT / pgs().count().max(1) as u64;
    let full = PgSizes { bytes: pgs().map(|id| (id, each)).collect(), ..PgSizes::default() };
    let margin = forecast(map, &full).outlook.margin;
    if margin < after.margin {
        warnings.push(format!("the margin would fall to {margin} as the smaller nodes fill up"));
    }
    let raw: u64 = map.drives_of(standard).filter_map(|id| Some(map.drives.get(&id)?.capacity_bytes)).sum();
    let percent = room::raw(map, standard, after.usable_bytes) / (raw / 100).max(1);
    if percent < FULL_PERCENT && !map.failure_domain().is_labelled() {
        warnings.push(format!(
            "only {percent} % of the raw capacity can be filled, because the nodes differ in size"
        ));
    }
    warnings
}

fn outlook(map: &ClusterMap, outlook: Projection) -> wire::Outlook {
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    // Drives that are being drained count until their last slot has left.
    let with_slots: BTreeSet<_> =
        map.pgs.values().flat_map(|pg| &pg.slots).filter_map(|slot| slot.current).collect();
    let drives = || {
        map.drives
            .iter()
            .filter(|(id, _)| !map.is_leaving(**id) || with_slots.contains(id) && !map.is_lost(**id))
    };
    wire::Outlook {
        nodes: count(map.nodes_in_service().count()),
        drives: count(drives().count()),
        profile: map.default_profile.map(|id| show_profile(map, id)).unwrap_or_default(),
        margin: outlook.margin,
        domain: outlook.domain.to_string(),
        raw_bytes: drives().map(|(_, drive)| drive.capacity_bytes).sum(),
        usable_bytes: outlook.usable_bytes,
        fullest_drive_percent: outlook.fullest_drive_percent,
    }
}
