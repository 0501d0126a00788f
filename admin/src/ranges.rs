//! Shows and changes the key ranges of a bucket.

use crate::{bucket, buckets::stats_to_wire, refused, running::Running};
use ashlar_catalog::{
    query::BucketStats,
    ranges::{Directory, RangeMap},
};
use ashlar_datapath::query_error;
use ashlar_member::{
    cluster::{hold::UNTIL_CONFIRMED, split_limits::SplitLimits},
    ranges::{Layout, Note, SplitError},
};
use ashlar_proto::admin as wire;
use ashlar_types::ObjectKey;
use futures_util::future::join_all;
use serde_json::json;
use std::{sync::Arc, time::Duration};
use tonic::Status;

/// Long enough for an election.
const GROUP_DEADLINE: Duration = Duration::from_secs(4);

pub(crate) async fn show(running: &Running, name: &str) -> Result<wire::BucketRangesReply, Status> {
    let name = bucket(name)?;
    let info = running.gateway.buckets.get_fresh(&name).await.map_err(|error| refused(&name, &error))?;
    let ranges = running.ranges_of(&info);
    let directory = ranges.directory().await.map_err(|error| refused(&name, &query_error(error)))?;
    let members = directory.as_ref().map(|directory| ranges.members_in(directory)).unwrap_or_default();
    let directory = directory.unwrap_or_else(|| {
        Arc::new(Directory { owners: RangeMap::new(Some(info.group)), ..Directory::default() })
    });
    let ranges = running.router.bucket(info.group, info.id, GROUP_DEADLINE);
    let states = join_all(Vec::from_iter(members.iter().map(|group| ranges.state(*group)))).await;
    let answered = || states.iter().flatten().flatten();
    let newest = answered().max_by_key(|state| state.share.as_ref().map(|share| share.revision));
    let partial_stats = newest.filter(|_| states.iter().any(Result::is_err)).map(|newest| {
        stats_to_wire(
            &info,
            BucketStats { counters: answered().map(|state| state.counters).sum(), quota: newest.quota },
        )
    });
    let groups = members.iter().zip(states).map(|(group, state)| wire::BucketGroup {
        group: group.0,
        versions: state.ok().map(|state| state.map_or(0, |state| state.counters.versions())),
    });
    let owners = directory.owners.iter();
    let moves_left = directory.moves.len().max(directory.slice.iter().len());
    let waiting = ashlar_jobs::ranges::pause_reason(&running.jobs)
        .or_else(|| running.range_notes(Note::Waiting, info.group).remove(&info.id));
    let moves = directory.moves.iter().map(|planned| wire::BucketMove {
        group: planned.to.0,
        end: planned.span.end.clone(),
        versions: planned.versions,
    });
    Ok(wire::BucketRangesReply {
        partial_stats,
        moves: moves.collect(),
        bucket: name.to_string(),
        home_group: info.group.0,
        ranges: owners
            .map(|(span, owner)| wire::BucketRange {
                start: span.start,
                end: span.end,
                group: owner.map(|id| id.0),
            })
            .collect(),
        groups: groups.collect(),
        moves_left: u32::try_from(moves_left).unwrap_or(u32::MAX),
        versions_moved: directory.versions_moved,
        waiting: waiting.filter(|_| moves_left > 0).unwrap_or_default(),
        manual: directory.is_manual,
        cancelled_plans: directory.cancelled_plans,
        changed: false,
        warnings: Vec::new(),
    })
}

pub(crate) async fn split(
    running: &Running,
    request: wire::SplitBucketRequest,
) -> Result<wire::BucketRangesReply, Status> {
    let layout = match (request.at.is_empty(), request.into, request.merge, request.stop) {
        (false, 0, false, false) => {
            let keys: Result<_, _> = request.at.iter().map(|key| ObjectKey::parse(key)).collect();
            Layout::At(
                keys.map_err(|error| Status::invalid_argument(format!("cannot split at that key: {error}")))?,
            )
        }
        (true, count, false, false) => Layout::Even(count as usize),
        (true, 0, true, false) => Layout::Merged,
        (true, 0, false, true) => Layout::Present,
        _ => return Err(Status::invalid_argument("set exactly one of `at`, `into`, `merge` and `stop`")),
    };
    let name = bucket(&request.bucket)?;
    let info = running.gateway.buckets.get_fresh(&name).await.map_err(|error| refused(&name, &error))?;
    if !request.stop && running.is_held().await {
        return Err(Status::failed_precondition(format!("no keys are moved {UNTIL_CONFIRMED}")));
    }
    let changed = running.plan_ranges(&info, &layout).await.map_err(|error| {
        let is_transient = matches!(error, SplitError::Range(_) | SplitError::Metadata(_));
        if is_transient {
            Status::unavailable(error.to_string())
        } else {
            Status::failed_precondition(error.to_string())
        }
    })?;
    if changed {
        running.gateway.audit.note(json!({ "SplitBucket": request }));
    }
    let limits = SplitLimits::of(&running.upkeep);
    let warning = (request.merge && changed && limits.bytes.or(limits.rate).is_some()).then(|| {
        "the bucket is split again automatically if it exceeds `split-size` or `split-rate`".to_owned()
    });
    Ok(wire::BucketRangesReply {
        changed,
        warnings: warning.into_iter().collect(),
        ..show(running, &request.bucket).await?
    })
}
