//! The state of a destination, for `bucket replication status` and `site status`.

use super::{
    compare::difference,
    handshake::{DestinationState, judge},
    link::Failure,
};
use crate::gateway::Gateway;
use ashlar_catalog::replication::{LaneState, Pending, ReplicationAnswer, ReplicationQuery};
use ashlar_datapath::query_error;
use ashlar_proto::admin as wire;
use ashlar_runtime::{ClockExt, sync::lock};
use ashlar_types::{
    Feature, ObjectError,
    lineage::SKIPPED,
    replication::{Destination, Rules},
};
use futures_util::{StreamExt, future::join_all, stream};
use std::{collections::BTreeMap, sync::Mutex, time::Duration};

const SHOWN: usize = 10;
/// The rows of each group among which failed and skipped versions are looked for.
const ROWS_MAX: u32 = 1000;
const AT_ONCE: usize = 32;
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

fn left_out(rules: &Rules, to: &Destination, receives: bool) -> Vec<String> {
    let mut own = rules.rules.iter().filter(|rule| rule.destination == *to && !rules.is_pair(to));
    let all = [
        (rules.deciding(to, "", &[]).is_none(), "versions that match no rule's prefix and tags"),
        (own.any(|rule| !rule.delete_markers), "delete markers"),
        (
            receives && !rules.forwards(to, None),
            "replicas from other buckets: only a new rule of `ashlar bucket replicate` forwards them",
        ),
    ];
    all.into_iter().filter(|(is_left_out, _)| *is_left_out).map(|(_, what)| what.to_owned()).collect()
}

fn shown(kind: &str, rows: &[Pending]) -> Vec<wire::Difference> {
    rows.iter()
        .take(SHOWN)
        .map(|row| {
            difference(
                kind,
                row.key.as_str(),
                row.id().to_string(),
                row.failure.as_deref().unwrap_or_default(),
            )
        })
        .collect()
}

impl Gateway {
    /// The lanes of all buckets, with a warning for each group that does not answer.
    #[ashlar_runtime::boxed]
    pub async fn all_lanes(&self) -> (Vec<LaneState>, Vec<String>) {
        let (groups, mut lanes, mut warnings) = (self.bucket_groups(), Vec::<LaneState>::new(), Vec::new());
        let reading: Vec<_> =
            groups.iter().map(|group| self.ask_replication(*group, ReplicationQuery::Lanes(None))).collect();
        for (group, answer) in groups.iter().zip(join_all(reading).await) {
            match answer {
                Ok(ReplicationAnswer::Lanes(found)) => lanes.extend(
                    found.into_iter().filter(|state| !state.lane.is_removed && state.bucket.group == *group),
                ),
                Ok(_) | Err(_) => warnings.push(format!(
                    "metadata group {} does not answer, so the state of its buckets is unknown",
                    group.0
                )),
            }
        }
        let summing = Vec::from_iter(lanes.iter().map(|state| self.lanes(&state.bucket)));
        let all: Vec<_> = stream::iter(summing).buffered(AT_ONCE).collect().await;
        for (state, sums) in lanes.iter_mut().zip(all) {
            warnings.extend(
                sums.as_ref()
                    .err()
                    .map(|error| format!("the state of bucket {} is incomplete: {error}", state.bucket.name)),
            );
            match sums.into_iter().flatten().find(|sum| sum.id == state.id) {
                Some(sum) => *state = sum,
                // The home's keys alone give no recovery point.
                None => drop(state.lane.walk.get_or_insert_default()),
            }
        }
        lanes.sort_by(|a, b| a.bucket.name.cmp(&b.bucket.name));
        (lanes, warnings)
    }

    /// Asks each destination, after its lane was read. A remote that has not answered several times is not asked again.
    #[ashlar_runtime::boxed]
    pub async fn replication_states(&self, lanes: &[LaneState]) -> Vec<wire::ReplicationState> {
        let down = &Mutex::default();
        let reports = lanes.iter().map(|state| async move {
            let lane = &state.lane;
            let mut report = wire::ReplicationState {
                bucket: state.bucket.name.to_string(),
                to: lane.destination.to_string(),
                is_listing_existing: lane.walk.is_some(),
                pending: lane.pending,
                pending_bytes: lane.pending_bytes,
                pending_existing: lane.existing,
                failed: lane.failed,
                sent: lane.sent,
                sent_bytes: lane.sent_bytes,
                dropped: lane.dropped,
                ..Default::default()
            };
            if let Err(error) = self.add_claims(state, &mut report, down).await {
                report.error = error.to_string();
            }
            report
        });
        stream::iter(Vec::from_iter(reports)).buffered(AT_ONCE).collect().await
    }

    #[ashlar_runtime::boxed]
    async fn add_claims(
        &self,
        state: &LaneState,
        report: &mut wire::ReplicationState,
        down: &Mutex<BTreeMap<String, Vec<String>>>,
    ) -> Result<(), ObjectError> {
        let (rules, receives) = match self.member.has(Feature::VerifiedReplication) {
            true => {
                self.home_settings(&state.bucket).await.map(|settings| (settings.rules, settings.receives))?
            }
            false => (self.replication_rules(&state.bucket).await?.unwrap_or_default(), true),
        };
        let (to, route) = (&state.lane.destination, rules.route(&state.lane.destination));
        let silent = |why: &str| judge(state, &route, Err(Failure::outage(why))).0;
        let known = to.remote.as_ref().and_then(|remote| lock(down).get(remote)?.get(AT_ONCE).cloned());
        let standing = match known {
            Some(why) => silent(&why),
            None => self
                .member
                .env
                .clock
                .timeout(ANSWER_TIME_MAX, self.verify(state))
                .await
                .unwrap_or_else(|_| Ok(silent("no answer in time")))?,
        };
        if let (DestinationState::Unreachable(why), Some(remote)) = (&standing, &to.remote) {
            lock(down).entry(remote.clone()).or_default().push(why.clone());
        }
        let (failed, skipped) = self.troubled_rows(state).await?;
        (report.failures, report.skipped_versions, report.skipped) =
            (shown("failed", &failed), shown("skipped", &skipped), skipped.len() as u64);
        let has_start =
            !rules.is_pair(to) && rules.rules.iter().any(|rule| rule.destination == *to && !rule.existing);
        report.since_ms = has_start.then(|| route.widened.or(route.began).unwrap_or(state.lane.created).0);
        report.left_out = left_out(&rules, to, receives);
        report.recovery_point_ms = standing.recovery_point(state).map(|point| point.0);
        (report.verified, report.error) =
            (standing == DestinationState::Verified, standing.error().unwrap_or_default().to_owned());
        Ok(())
    }

    /// The oldest failed rows and the oldest skipped ones.
    #[ashlar_runtime::boxed]
    pub async fn troubled_rows(
        &self,
        state: &LaneState,
    ) -> Result<(Vec<Pending>, Vec<Pending>), ObjectError> {
        let mut rows = Vec::new();
        for group in self.member.ranges_of(&state.bucket).members().await.map_err(query_error)? {
            for from in (state.lane.failed > 0).then_some(0).into_iter().chain([SKIPPED]) {
                let query = ReplicationQuery::Pending {
                    bucket: state.bucket.id,
                    lane: state.id,
                    from,
                    limit: ROWS_MAX,
                };
                if let ReplicationAnswer::Pending(page) = self.ask_replication(group, query).await? {
                    rows.extend(page.into_iter().filter(|row| row.failure.is_some()));
                }
            }
        }
        Ok(rows.into_iter().partition(|row| row.number < SKIPPED))
    }
}
