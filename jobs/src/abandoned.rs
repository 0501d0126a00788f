//! Moves that are given up because their target drive is leaving. From feature level 5 on.
//!
//! Shards that reached the target have no repair row, and afterwards the map no longer connects their placement group
//! with that drive. So each such move is recorded in a setting before the map changes, and scans include its placement
//! group until one has covered it.

use ashlar_catalog::{Ask, MetadataError, ask};
use ashlar_member::{cluster::error::ChangeError, member::Member};
use ashlar_placement::ClusterMap;
use ashlar_types::{Feature, Interval, PgId};
use std::{collections::BTreeSet, time::Duration};

/// Followed by the placement group, a slash and its interval during the move.
const SETTING: &str = "job/placement/abandoned/";
const DEADLINE: Duration = Duration::from_secs(10);

pub(crate) type Abandoned = BTreeSet<(PgId, Interval)>;

/// The moves that the next change of this map may give up.
pub(crate) fn due(map: &ClusterMap) -> Abandoned {
    let pgs = map.pgs.iter().filter(|_| map.has(Feature::AbandonedMoves));
    pgs.filter(|(_, pg)| pg.slots.iter().filter_map(|slot| slot.next).any(|next| map.is_leaving(next)))
        .map(|(id, pg)| (*id, pg.interval))
        .collect()
}

/// Reads the records from this node's replica, so they are at least as new as a map that was read before.
pub(crate) async fn load(member: &Member) -> Result<Abandoned, MetadataError> {
    let settings = member.metadata.ask_local(ask::Settings, DEADLINE).await?;
    let parse = |name: &String| {
        let (pg, interval) = name.strip_prefix(SETTING)?.split_once('/')?;
        Some((PgId(pg.parse().ok()?), Interval(interval.parse().ok()?)))
    };
    Ok(settings.keys().filter_map(parse).collect())
}

pub(crate) async fn set(
    member: &Member,
    (pg, interval): (PgId, Interval),
    is_recorded: bool,
) -> Result<(), ChangeError> {
    member.put_setting(format!("{SETTING}{}/{}", pg.0, interval.0), is_recorded.then(|| "1".to_owned())).await
}
