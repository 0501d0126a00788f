//! `ashlar cluster restripe`: its preview, its start and its progress.

use crate::running::Running;
use ashlar_catalog::ask;
use ashlar_jobs::{
    backup_grace::BackupGrace,
    restripe::room::{self, FULL_PERCENT, SpaceEstimate, raw},
    sizes,
    totals::Sizes,
};
use ashlar_member::{
    cluster::{
        classes::{self, show_profile},
        domains,
        error::ChangeError,
        hold::UNTIL_CONFIRMED,
        settings::SettingError,
    },
    size::show_size,
};
use ashlar_placement::ClusterMap;
use ashlar_proto::admin as wire;
use ashlar_runtime::ClockExt;
use ashlar_types::StorageClass;
use std::{collections::BTreeSet, time::Duration};
use tonic::Status;

/// For the estimate before anything is re-encoded.
pub(crate) const NODE_BYTES_PER_SECOND: u64 = 100 << 20;
const COUNT_POLL: Duration = Duration::from_secs(1);
const COUNT_POLLS: u32 = 10;
const MAP_WITHIN: Duration = Duration::from_secs(5);

pub async fn restripe(
    running: &Running,
    request: wire::RestripeRequest,
) -> Result<wire::RestripeReply, Status> {
    let wire::RestripeRequest { profile, class, preview, force } = request;
    let class = match class.trim().to_ascii_uppercase().replace('-', "_").as_str() {
        "" => StorageClass::Standard,
        name => StorageClass::parse(name).ok_or_else(|| {
            Status::invalid_argument(format!(
                "`{class}` is not a storage class; `ashlar cluster settings` lists them"
            ))
        })?,
    };
    if running.is_held().await {
        return Err(Status::failed_precondition(format!("nothing can be re-striped {UNTIL_CONFIRMED}")));
    }
    let change =
        |map: &mut ClusterMap| classes::restripe(map, class, &profile, force).map_err(SettingError::from);
    let before = running.system_query(ask::Map).await?.ok_or(ChangeError::Unformed)?;
    let mut after = ClusterMap::clone(&before);
    change(&mut after).map_err(super::settings::not_set)?;
    if !force {
        check_writable(running, &before, &after, class)?;
    }
    let sizes = counted(running).await?;
    let reply =
        wire::RestripeReply { changed: after != *before, ..estimate(running, &after, class, &sizes)? };
    if !preview {
        let changed = running.change_map(change).await.map_err(super::settings::not_set)?;
        // So that a `status` right after the command sees the change.
        let mut map = running.map.clone();
        let seen = async { map.wait_for(|map| map.epoch >= changed.epoch).await.is_ok() };
        let _ = running.env.clock.timeout(MAP_WITHIN, seen).await;
    }
    Ok(reply)
}

/// New objects get the profile at once, so it must not need drives that are down.
fn check_writable(
    running: &Running,
    before: &ClusterMap,
    after: &ClusterMap,
    class: StorageClass,
) -> Result<(), Status> {
    let changed = after.class_profile(class).filter(|id| before.class_profile(class) != Some(*id));
    let Some((id, profile)) = changed.and_then(|id| Some((id, after.profiles.get(&id)?))) else {
        return Ok(());
    };
    let usable = after.drives_of(id).filter(|drive| running.health.takes_shards(after, *drive)).count();
    if usable >= usize::from(profile.ack_quorum()) {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "writes would stop at once: {} needs {} drives, and only {usable} are up and have space. See `ashlar status`, \
         or use --force to proceed anyway",
        show_profile(after, id),
        profile.ack_quorum()
    )))
}

/// Waits for the count after `upgrade finalize`, which takes seconds in a small cluster.
pub(crate) async fn counted(running: &Running) -> Result<Sizes, Status> {
    for _ in 0..COUNT_POLLS {
        match sizes::collect(running).await.map_err(|error| Status::unavailable(error.to_string()))? {
            Some(sizes) => return Ok(sizes),
            None => running.env.clock.sleep(COUNT_POLL).await,
        }
    }
    Err(Status::unavailable(
        "the data is still being counted; try again when `ashlar jobs --all` shows `size-count` as idle",
    ))
}

/// Assumes that all data of the closed profiles is of this class.
fn estimate(
    running: &Running,
    map: &ClusterMap,
    class: StorageClass,
    sizes: &Sizes,
) -> Result<wire::RestripeReply, Status> {
    let new = map.class_profile(class).or(map.default_profile).ok_or(ChangeError::Unformed)?;
    let live = |profile| sizes.groups.values().map(|group| group.live(profile)).sum::<u64>();
    let bytes: u64 = map.closed_profiles().map(live).sum();
    let before: u64 = map.closed_profiles().map(|profile| raw(map, profile, live(profile))).sum();
    let (after, room) = (raw(map, new, bytes), SpaceEstimate::of(running, map, sizes));
    let label = |id| map.classes.profile_labels.get(&id);
    let freed: u64 =
        map.closed_profiles().filter(|id| label(*id) == label(new)).map(|id| raw(map, id, live(id))).sum();
    if after > freed && room.used + (after - freed) > room.limit() {
        return Err(Status::failed_precondition(format!(
            "the data would not fit: it needs {} more, which fills the drives beyond {FULL_PERCENT} %. Add drives first",
            show_size(after - freed)
        )));
    }
    let mut warnings = domains::warnings(map);
    warnings.extend(domains::node_warning(map, class));
    if bytes > 0 && room.used >= room.limit() {
        warnings.push(format!("nothing is re-encoded while the drives are more than {FULL_PERCENT} % full"));
    }
    warnings.extend(
        room::awaited_drives(running, map).map(|drives| format!("re-encoding may have to wait for {drives}")),
    );
    let rounds = before.div_ceil(room.budget.max(1));
    Ok(wire::RestripeReply {
        changed: false,
        profile: show_profile(map, new),
        old_profiles: old_profiles(map),
        bytes,
        space_before_bytes: before,
        space_after_bytes: after,
        budget_bytes: room.budget,
        work_seconds: bytes.div_ceil(NODE_BYTES_PER_SECOND * map.nodes_in_service().count().max(1) as u64),
        wait_seconds: rounds.saturating_mul(grace_seconds(running, map)),
        warnings,
    })
}

/// How long old copies are kept.
pub(crate) fn grace_seconds(running: &Running, map: &ClusterMap) -> u64 {
    BackupGrace::of(running).map_or(0, |grace| grace.grace().as_secs()) + map.read_grace_ms / 1000
}

fn old_profiles(map: &ClusterMap) -> Vec<String> {
    map.closed_profiles().map(|id| show_profile(map, id)).collect()
}

pub(crate) fn progress(running: &Running, map: &ClusterMap) -> Option<wire::RestripeProgress> {
    map.closed_profiles().next()?;
    let new: BTreeSet<_> = room::successors(map).filter(|id| map.stage(*id).is_none()).collect();
    let new_profiles = new.into_iter().map(|id| show_profile(map, id)).collect();
    let unknown =
        wire::RestripeProgress { old_profiles: old_profiles(map), new_profiles, ..Default::default() };
    let Some(sizes) = running.jobs.sizes() else { return Some(unknown) };
    let room = SpaceEstimate::of(running, map, &sizes);
    Some(wire::RestripeProgress {
        left_bytes: Some(sizes.groups.values().map(|group| room::left(map, group)).sum()),
        old_copy_bytes: room.old_copies,
        budget_bytes: room.budget,
        waiting: room.obstacle(running, map, &sizes).unwrap_or_default(),
        ..unknown
    })
}
