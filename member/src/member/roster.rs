//! The task that keeps this node's roster.

use super::Member;
use crate::{
    cluster::{error::ChangeError, roster::Roster},
    failures::Failures,
};
use ashlar_metadata::node::recover::history_of;
use ashlar_placement::ClusterMap;
use std::{
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};

const INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the roster current, and completes a restored map from it, until the node stops.
pub(super) async fn follow(node: Weak<Member>) {
    let mut stored: Option<Arc<Roster>> = None;
    let (mut saving, mut completing) = (Failures::default(), Failures::default());
    while let Some(member) = node.upgrade() {
        let map = Arc::clone(&member.map.borrow());
        let known = Arc::clone(&member.roster.borrow());
        let reported =
            |id| Some(member.health.location(id).path).filter(|path| !path.is_empty()).map(PathBuf::from);
        let (mut roster, present) = (Roster::clone(&known), Roster::of(&map, reported));
        roster.merge(present.clone());
        if roster.differs_from(&known) {
            member.roster.send_replace(Arc::new(roster));
        }
        let roster = Arc::clone(&member.roster.borrow());
        if roster.is_stored() && stored.as_ref().is_none_or(|stored| !Arc::ptr_eq(stored, &roster)) {
            let saved = roster.store(&*member.env.disk, &member.data_dir);
            if let Some(error) = saving.first(&saved) {
                tracing::warn!(%error, "cannot save the roster in the data directory; retrying");
            }
            stored = saved.ok().map(|()| Arc::clone(&roster));
        }
        if history_of(map.epoch) > 0 && map.epoch >= roster.highest() && roster.knows_more_than(&present) {
            let complete = |map: &mut ClusterMap| {
                roster.complete(map);
                Ok::<_, ChangeError>(())
            };
            let completed = member.change_map(complete).await;
            if let Some(error) = completing.first(&completed) {
                tracing::warn!(%error, "cannot complete the restored cluster map; retrying");
            }
            if completed.is_ok() {
                tracing::info!("added the nodes, drives and removals that the restored metadata lacked");
            }
        }
        let clock = Arc::clone(&member.env.clock);
        drop(member);
        clock.sleep(INTERVAL).await;
    }
}
