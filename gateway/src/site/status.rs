//! The report of data that only this site has. `ashlar site status` and the metrics use this one function.

use super::{
    buckets::lacking,
    exchange::malformed,
    follow::{discord, partner},
};
use crate::{gateway::Gateway, replication::Failure};
use ashlar_catalog::site::{CHANGES_LISTED, Change, Site, SiteAnswer, SiteQuery};
use ashlar_member::{size::show_size, text::counted};
use ashlar_proto::admin as wire;
use ashlar_s3api::http_date::format_iso_seconds;
use ashlar_types::Timestamp;
use std::collections::BTreeSet;

pub(super) const NOT_PAIRED: &str = "this cluster has no second site; `ashlar site add` sets one up";

fn time(time: Timestamp) -> String {
    format_iso_seconds(time).replace('T', " ").replace(".000Z", " UTC")
}

pub(super) fn listed(changes: &[Change]) -> Vec<String> {
    let mut lines =
        Vec::from_iter(changes.iter().map(|change| format!("{}  {}", time(change.time), change.subject)));
    lines.dedup();
    lines.extend(
        (changes.len() >= CHANGES_LISTED as usize)
            .then(|| "the later ones, which are in the audit log".into()),
    );
    lines
}

/// `unknown`: why there is no recovery point.
fn verdict(status: &wire::SiteStatusReply, unknown: &str, is_verified: bool) -> String {
    let Some(point) = status.recovery_point_ms else {
        return format!("If this site were lost now, the loss would be unknown: {unknown}");
    };
    let (versions, changes) =
        (status.pending_versions.try_into().unwrap_or(usize::MAX), status.pending_changes.len());
    let losses = [
        (versions > 0).then(|| {
            format!("{versions} {} ({})", counted(versions, "version"), show_size(status.pending_bytes))
        }),
        (changes > 0).then(|| format!("{changes} {} of users and settings", counted(changes, "change"))),
    ];
    let losses = Vec::from_iter(losses.into_iter().flatten()).join(" and ");
    let since = time(Timestamp(point));
    let lost = match (losses.is_empty(), status.not_covered.is_empty()) {
        (true, true) => "nothing".to_owned(),
        (true, false) => "what is not covered".to_owned(),
        (false, true) => format!("{losses} since {since}"),
        (false, false) => format!("{losses} since {since}, and what is not covered"),
    };
    let doubt = if is_verified {
        String::new()
    } else {
        format!(" (not verified: {} does not answer)", status.remote)
    };
    format!("If this site were lost now, you would lose {lost}{doubt}")
}

impl Gateway {
    #[ashlar_runtime::boxed]
    pub async fn site_status(&self) -> Result<wire::SiteStatusReply, Failure> {
        let (now, own) = (self.member.env.clock.wall(), self.here().head().await?);
        let site = own.site.as_ref().ok_or_else(|| Failure::refused(NOT_PAIRED))?;
        let mut status = wire::SiteStatusReply {
            remote: site.remote.clone(),
            is_primary: site.is_primary,
            promotion: site.promotion,
            recovery_point_ms: Some(now.0),
            not_covered: site.problems.clone(),
            ..Default::default()
        };
        let (mut shared, mut unknown) = (site.shared, None);
        let asked = async {
            let mut there = self.there(&site.remote).await?;
            let theirs = there.head().await?;
            let other = partner(&own, site, &theirs)?;
            discord((&own, site), (&theirs, other)).map_or(Ok(()), |why| Err(Failure::refused(why)))?;
            status.not_covered.extend(lacking(&own, &theirs, &site.remote));
            if site.is_primary {
                status.not_covered.extend(other.problems.clone());
                shared = shared.max(other.followed.unwrap_or(0));
                // A later report without an answer of the standby then lists no change that this one saw there.
                self.update_site(site, |site| site.shared = site.shared.max(shared.min(own.last_change)))
                    .await?;
                // It is new, was restored, or has not followed the last promotion yet.
                let is_behind = other.followed < Some(site.shared)
                    || other.promotion != site.promotion
                    || !other.is_complete && other.problems.is_empty();
                unknown =
                    is_behind.then(|| "the standby has not copied the users and settings yet".to_owned());
            } else {
                status.pending_changes = self.unshared_revocations(other, own.restore).await?;
            }
            if there.has_unreadable().await? {
                status
                    .not_covered
                    .push(format!("objects that {} cannot read: see `ashlar status` there", site.remote));
            }
            Ok::<_, Failure>(())
        };
        if let Err(Failure { why, is_outage, .. }) = asked.await {
            (unknown, status.error) = ((!is_outage).then(|| why.clone()), why);
        }
        let changes = self.changes_after(shared).await?;
        if site.is_primary {
            status.recovery_point_ms = Some(changes.first().map_or(now, |oldest| oldest.time.min(now)).0);
            status.pending_changes = listed(&changes);
        } else {
            status.discarded_changes = listed(&changes);
        }
        let unknown = unknown.or(self.add_objects(site, &mut status).await?);
        status.recovery_point_ms.take_if(|_| unknown.is_some());
        status.verdict = verdict(&status, &unknown.unwrap_or_default(), status.error.is_empty());
        Ok(status)
    }

    pub(super) async fn changes_after(&self, after: u64) -> Result<Vec<Change>, Failure> {
        let answer = self.ask_site(SiteQuery::Changes { after }).await?;
        if let SiteAnswer::Changes(changes) = answer { Ok(changes) } else { Err(malformed()) }
    }

    /// Lists the first revocations that the other site has not taken.
    async fn unshared_revocations(&self, other: &Site, restore: u64) -> Result<Vec<String>, Failure> {
        let SiteAnswer::Revocations(page, _) =
            self.ask_site(SiteQuery::Revocations { after: other.revocations_taken(restore) }).await?
        else {
            return Err(malformed());
        };
        Ok(page.iter().map(|(subject, revocation)| format!("{}  {subject}", time(revocation.time))).collect())
    }

    /// Returns why the recovery point is unknown, if it is.
    async fn add_objects(
        &self,
        site: &Site,
        status: &mut wire::SiteStatusReply,
    ) -> Result<Option<String>, Failure> {
        let (buckets, (mut lanes, warnings)) = (self.here().buckets().await?, self.all_lanes().await);
        let mut unknown = warnings.into_iter().next();
        lanes.retain(|state| {
            buckets.get(state.bucket.name.as_str()).and_then(|bucket| bucket.paired_to())
                == Some(&state.lane.destination)
        });
        let linked = BTreeSet::from_iter(lanes.iter().map(|state| state.bucket.name.as_str()));
        for name in buckets.keys().filter(|name| !linked.contains(name.as_str())) {
            let (front, why) = (
                format!("the bucket {name}: "),
                if site.is_primary { "it is not paired yet" } else { "it is only on this site" },
            );
            if !site.problems.iter().any(|problem| problem.starts_with(&front)) {
                status.not_covered.push(front + why);
            }
        }
        for state in self.replication_states(&lanes).await {
            let name = &state.bucket;
            (status.pending_versions, status.pending_bytes) =
                (status.pending_versions + state.pending, status.pending_bytes + state.pending_bytes);
            status.recovery_point_ms = status.recovery_point_ms.min(state.recovery_point_ms);
            if state.recovery_point_ms.is_none() {
                unknown.get_or_insert_with(|| {
                    format!(
                        "the bucket {name}: {}",
                        if state.error.is_empty() {
                            "its existing versions have not all arrived"
                        } else {
                            &state.error
                        }
                    )
                });
            } else if !state.verified && status.error.is_empty() {
                status.error = format!("the bucket {name}: {}", state.error);
            }
            if state.failed + state.skipped > 0 {
                status.not_covered.push(format!(
                    "{} failed and {} skipped versions: see `ashlar bucket replication status {name}`",
                    state.failed, state.skipped
                ));
            }
        }
        Ok(unknown)
    }
}
