//! Waits until no gateway can write with a cluster map from before some change.

use ashlar_member::member::Member;
use ashlar_types::MapEpoch;
use std::time::Duration;

/// Proposals made by an older map have ended so long after their gateway has the new one.
const PROPOSALS_END: Duration = Duration::from_secs(30);
/// A gateway that has received no map for so long refuses writes.
const MAP_AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct OlderMaps {
    /// The first map with the change, and when it was seen here.
    first: Option<(MapEpoch, Duration)>,
    /// Since when every node has answered with such a map.
    known: Option<Duration>,
}

impl OlderMaps {
    /// Counts from the map of this epoch on, unless it does so already.
    pub(crate) fn since(&mut self, epoch: MapEpoch, now: Duration) {
        if self.first.is_none_or(|(first, _)| first != epoch) {
            *self = Self { first: Some((epoch, now)), known: None };
        }
    }

    /// Whether no write by an older map can come any more.
    pub(crate) async fn are_gone(&mut self, member: &Member) -> bool {
        let Some((epoch, seen)) = self.first else { return false };
        let now = member.env.clock.monotonic();
        if now >= seen + MAP_AGE_MAX + PROPOSALS_END {
            return true;
        }
        if self.known.is_none() {
            let answers = member.metadata_node.survey().await;
            let all = answers.values().all(|report| report.as_ref().is_some_and(|is| is.epoch >= epoch));
            self.known = all.then(|| member.env.clock.monotonic());
        }
        self.known.is_some_and(|known| now >= known + PROPOSALS_END)
    }
}
