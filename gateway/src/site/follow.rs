//! One round of a paired site: asks the other, settles who is the primary, and copies what has changed.

use super::{
    buckets::AT_ONCE,
    exchange::{Head, Side},
};
use crate::{gateway::Gateway, replication::Failure, standby::following};
use ashlar_catalog::site::{Pass, Site};
use ashlar_s3api::actor::acting;
use futures_util::{StreamExt, stream};
use std::{collections::BTreeSet, time::Duration};

/// Everything is compared so often even if neither site reports a change.
const FULL_PASS: Duration = Duration::from_secs(60);
/// The buckets get so long in one round, so that many new ones do not delay revocations.
const BUCKETS_TIME_MAX: Duration = Duration::from_secs(15);
const PROBLEMS_MAX: usize = 100;

/// The record of the other site, if it is the one that this site is paired with.
pub(super) fn partner<'a>(own: &Head, site: &Site, theirs: &'a Head) -> Result<&'a Site, Failure> {
    let remote = &site.remote;
    let what = match theirs.site.as_deref() {
        _ if theirs.cluster == own.cluster => {
            return Err(Failure::refused(format!(
                "{remote} leads to this cluster; correct its URL with `ashlar remote add --replace`"
            )));
        }
        _ if theirs.cluster != site.other => "is another cluster than before",
        Some(other) if other.other == own.cluster => return Ok(other),
        Some(_) | None => "is no longer paired with this site",
    };
    let first = if site.is_primary { "" } else { "`ashlar site promote` and " };
    Err(Failure::refused(format!(
        "{remote} {what}. To fill it from here, run {first}`ashlar site add {remote}`; or run `ashlar site remove`"
    )))
}

/// Why neither site follows the other.
pub(super) fn discord((own, site): (&Head, &Site), (theirs, other): (&Head, &Site)) -> Option<String> {
    let leads = |one: &Site, two: &Site| {
        one.is_primary && (one.promotion > two.promotion || one.promotion == two.promotion && !two.is_primary)
    };
    let (head, name) = match (leads(site, other), leads(other, site)) {
        (true, _) => (own, "this site"),
        (_, true) => (theirs, site.remote.as_str()),
        _ => return Some("the sites do not agree on a primary: run `ashlar site promote` on the one whose users and settings are right".into()),
    };
    head.is_unconfirmed().then(|| format!("the primary, {name}, was restored: run `ashlar site promote` on the site whose users and settings are right"))
}

#[derive(Default)]
pub struct Follower {
    /// The counters that both sites had reported before the last complete pass, and when it began.
    passed: Option<([u64; 5], Duration)>,
}

impl Follower {
    /// Returns `false` if the site is not paired.
    #[ashlar_runtime::boxed]
    pub async fn round(&mut self, gateway: &Gateway) -> Result<bool, Failure> {
        if gateway.site_nearby().await?.is_none() {
            return Ok(false);
        }
        let own = gateway.here().head().await?;
        let Some(site) = &own.site else { return Ok(false) };
        acting(&format!("site {}", site.remote), Box::pin(self.follow(gateway, &own, site)))
            .await
            .map(|()| true)
    }

    async fn follow(&mut self, gateway: &Gateway, own: &Head, before: &Site) -> Result<(), Failure> {
        let mut there = gateway.there(&before.remote).await?;
        let theirs = there.head().await?;
        let (other, now) = (partner(own, before, &theirs)?, gateway.member.env.clock.monotonic());
        let discord = discord((own, before), (&theirs, other));
        let follows = discord.is_none() && other.is_primary && other.promotion >= before.promotion;
        let site = &gateway
            .update_site(before, |site| {
                site.is_unannounced = false;
                if site.is_primary {
                    site.shared = site.shared.max(other.followed.unwrap_or(0).min(own.last_change));
                }
                if follows {
                    site.is_complete &= !site.is_primary;
                    // The numbers of a restored primary go back, and it has a new promotion.
                    let newest = if site.promotion == other.promotion { site.copying } else { 0 };
                    site.copying = newest.max(theirs.last_change);
                    (site.is_primary, site.promotion, site.options) = (false, other.promotion, other.options);
                }
            })
            .await?;
        if before.is_primary && follows {
            tracing::warn!(
                primary = site.remote,
                "the other site was promoted, so this one is the standby now; see `ashlar site status`"
            );
        }
        let seen = [
            own.last_change,
            theirs.last_change,
            site.promotion,
            other.promotion,
            site.options.deletes.into(),
        ];
        if discord.is_none() && self.passed.is_some_and(|(known, at)| known == seen && now < at + FULL_PASS) {
            return Ok(());
        }
        gateway.take_revocations(&there, site, theirs.restore).await?;
        let pass = Pass { promotion: site.promotion, change: site.copying };
        discord.map_or(Ok(()), |why| Err(Failure::refused(why)))?;
        let ((mut problems, has_all), (of_buckets, outage)) = if follows {
            following(pass, async {
                Ok::<_, Failure>((gateway.copy_identities(&there).await?, pass_buckets(&there, site).await?))
            })
            .await?
        } else {
            (Default::default(), pass_buckets(&there, site).await?)
        };
        problems.extend(of_buckets);
        if problems.len() > PROBLEMS_MAX {
            let more = problems.split_off(PROBLEMS_MAX).len();
            problems.push(format!("{more} more"));
        }
        let recorded = gateway
            .update_site(site, |site| {
                if site.copying != pass.change {
                    return;
                }
                site.problems.clone_from(&problems);
                if follows && outage.is_none() {
                    (site.followed, site.is_complete) = (Some(theirs.last_change), has_all);
                }
            })
            .await?;
        if recorded.copying != pass.change {
            return Err(Failure::outage("the primary has changed during the copy"));
        }
        self.passed = outage.is_none().then_some((seen, now));
        outage.map_or(Ok(()), Err)
    }
}

/// Returns the lasting problems, and one failure that will pass.
async fn pass_buckets(there: &Side<'_>, site: &Site) -> Result<(Vec<String>, Option<Failure>), Failure> {
    let (gateway, clock) = (there.gateway, &there.gateway.member.env.clock);
    // In this order, a bucket that is here is not taken for deleted because the other list is older.
    let (own, theirs) = (&gateway.here().buckets().await?, &there.buckets().await?);
    let end = clock.monotonic() + BUCKETS_TIME_MAX;
    let steps = BTreeSet::from_iter(own.keys().chain(theirs.keys())).into_iter().map(|name| async move {
        let done = match own.get(name) {
            _ if clock.monotonic() > end => Err(Failure::outage("it is paired in one of the next rounds")),
            Some(own) if site.is_primary => gateway.lead_bucket(site, own, theirs.get(name)).await,
            None if site.is_primary => Ok(()),
            own => gateway.follow_bucket(site, own, theirs.get(name)).await,
        };
        done.err().map(|failure| Failure { why: format!("the bucket {name}: {failure}"), ..failure })
    });
    let failures: Vec<_> = stream::iter(Vec::from_iter(steps)).buffered(AT_ONCE).collect().await;
    let (passing, lasting): (Vec<_>, Vec<_>) =
        failures.into_iter().flatten().partition(|failure| failure.is_outage);
    Ok((lasting.into_iter().map(|failure| failure.why).collect(), passing.into_iter().next()))
}
