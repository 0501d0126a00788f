//! `ashlar site add`, `promote` and `remove`.

use super::{
    buckets::{CLASH, lacking},
    exchange::{Question, Reply, Side, malformed},
    follow::{Follower, discord, partner},
    identities::differences,
    status::{NOT_PAIRED, listed},
};
use crate::{gateway::Gateway, remotes, replication::Failure};
use ashlar_catalog::{
    replication::ReplicationCommand,
    site::{Kind, Name, Site, SiteCommand, SiteOptions},
};
use ashlar_proto::admin as wire;
use ashlar_types::{GroupId, Versioning};
use futures_util::future::join_all;

const HELD: &str = "the restore of this cluster is not confirmed; run `ashlar restore confirm` first";
const DAYS_MAX: u32 = 36_500;

fn refuse<T>(why: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::refused(why))
}

fn describe(SiteOptions { noncurrent_days, deletes }: SiteOptions) -> String {
    let days = noncurrent_days.unwrap_or(0);
    format!(
        "the options are --deletes={deletes} --noncurrent-days {days}; buckets that are versioned already keep their lifecycle rules"
    )
}

impl Gateway {
    #[ashlar_runtime::boxed]
    pub async fn add_site(&self, request: wire::AddSiteRequest) -> Result<wire::AddSiteReply, Failure> {
        let (remote, mut there) = (request.remote.clone(), self.there(&request.remote).await?);
        if there.remote.as_ref().is_some_and(|remote| remote.kind != remotes::Kind::Ashlar) {
            return refuse(format!(
                "{remote} is not of the kind ashlar; `ashlar bucket replicate` copies buckets to other stores"
            ));
        }
        let (own, theirs) = (self.here().head().await?, there.head().await?);
        match &own.site {
            _ if own.cluster == theirs.cluster => return refuse(format!("{remote} leads to this cluster")),
            _ if own.is_held => return refuse(HELD),
            _ if request.noncurrent_days > Some(DAYS_MAX) => {
                return refuse(format!("--noncurrent-days is at most {DAYS_MAX}"));
            }
            Some(site) if !site.is_primary => {
                return refuse(format!(
                    "this site is the standby of {}; `ashlar site promote` makes it the primary",
                    site.remote
                ));
            }
            Some(site) if site.remote != remote => {
                return refuse(format!(
                    "this site is paired with {} already; run `ashlar site remove` first",
                    site.remote
                ));
            }
            Some(_) | None => {}
        }
        let before = own.site.as_ref().map(|site| site.options).unwrap_or_default();
        let noncurrent_days = request.noncurrent_days.or(before.noncurrent_days).filter(|days| *days > 0);
        let options = SiteOptions { noncurrent_days, deletes: request.deletes.unwrap_or(before.deletes) };
        if let Some(site) = own.site.as_ref().filter(|site| partner(&own, site, &theirs).is_ok()) {
            if !request.dry_run {
                self.update_site(site, |site| site.options = options).await?;
            }
            let overwritten = self.reopen_buckets(request.dry_run).await?;
            return Ok(wire::AddSiteReply {
                changed: options != before || !overwritten.is_empty(),
                overwritten,
                warnings: vec![describe(options)],
                ..Default::default()
            });
        }
        let promotion = own.site.iter().chain(&theirs.site).map(|site| site.promotion).max().unwrap_or(0) + 1;
        let site = Site {
            remote,
            other: theirs.cluster,
            is_primary: true,
            promotion,
            restore: own.restore,
            options,
            followed: Some(0),
            is_unannounced: false,
            copying: 0,
            revocations: (0, 0),
            is_complete: false,
            shared: 0,
            problems: Vec::new(),
        };
        let standby =
            Box::new(Site { other: own.cluster, is_primary: false, followed: None, ..site.clone() });
        let Reply::Joined(url) =
            there.ask(Question::Join { site: standby.clone(), is_dry_run: true }).await?
        else {
            return Err(malformed());
        };
        let mut reply = self.preview(&there).await?;
        reply
            .warnings
            .push(format!("{} takes its users and keys from {url}, which must be this site", site.remote));
        reply.warnings.extend(
            lacking(&own, &theirs, &site.remote).into_iter().map(|what| format!("not covered: {what}")),
        );
        reply.warnings.extend(
            (own.has_key_file && !theirs.has_key_file)
                .then(|| format!("not covered: encrypted objects, until {} has a `key_file`", site.remote)),
        );
        if !request.dry_run {
            // The standby follows nothing until this site has its record too.
            there.ask(Question::Join { site: standby, is_dry_run: false }).await?;
            self.member.raise_level(GroupId::SYSTEM).await?;
            self.change_site(SiteCommand::Set { expected: own.site, site: Some(Box::new(site)) }).await?;
        }
        Ok(reply)
    }

    async fn preview(&self, there: &Side<'_>) -> Result<wire::AddSiteReply, Failure> {
        let (own, theirs) = (self.here().items().await?, there.items().await?);
        let replaced = differences(&own, &theirs).into_iter().filter(|(name, _)| theirs.contains_key(name));
        let overwritten = replaced.map(|(name, item)| {
            format!("the {name} is {}", if item.is_some() { "replaced" } else { "deleted" })
        });
        let mut reply =
            wire::AddSiteReply { changed: true, overwritten: overwritten.collect(), ..Default::default() };
        let is_deleted = |owner: &str| {
            [&own, &theirs].map(|items| items.contains_key(&Name(Kind::User, owner.to_owned())))
                == [false, true]
        };
        let (buckets, mut theirs) = (self.here().buckets().await?, there.buckets().await?);
        // A later user of the same name would inherit the bucket.
        if let Some((name, other)) = theirs.iter().find(|(name, other)| {
            is_deleted(&other.info.owner) && buckets.get(*name).is_none_or(|own| !own.is_copied_to(other))
        }) {
            return refuse(format!(
                "the bucket {name} of the other site belongs to {}, who does not exist here. If that site is to be the primary, run this command there. Otherwise create the user here, or give the bucket another owner there",
                other.info.owner
            ));
        }
        for (name, own) in buckets {
            let Some(home) = &own.home else {
                return Err(Failure::outage(format!(
                    "the metadata group of the bucket {name} does not answer"
                )));
            };
            let other = theirs.remove(&name);
            if let Some(why) =
                own.obstacle().or(other.as_ref().filter(|other| !own.is_copied_to(other)).map(|_| CLASH))
            {
                reply.warnings.push(format!("not covered: the bucket {name}: {why}"));
                continue;
            }
            if let Some(other) = other {
                let settings = if other.has_settings_of(&own) {
                    ""
                } else {
                    "gets the owner and settings from here, and "
                };
                reply.overwritten.push(format!("the bucket {name} {settings}sends its own objects back"));
            }
            reply.versioned.extend((home.versioning != Versioning::Enabled).then_some(name));
        }
        reply
            .warnings
            .extend(theirs.into_keys().map(|name| format!("the bucket {name} stays only on the standby")));
        Ok(reply)
    }

    /// Makes this site the standby of the one that asks. Returns the URL of the remote that leads there.
    #[ashlar_runtime::boxed]
    pub(super) async fn join_site(&self, mut site: Box<Site>, is_dry_run: bool) -> Result<String, Failure> {
        let own = self.here().head().await?;
        if own.is_held {
            return refuse(HELD);
        }
        if own.site.as_ref().is_some_and(|known| known.is_primary || known.other != site.other) {
            return refuse(
                "it is a primary, or the standby of another cluster. To keep its users and buckets, run `ashlar site promote` and `ashlar site add` there. To overwrite them, run `ashlar site remove` there first",
            );
        }
        let remotes = self.remotes.list().await?;
        let asking =
            remotes.iter().filter(|remote| remote.kind == remotes::Kind::Ashlar).map(|remote| async move {
                Ok::<_, Failure>((
                    self.there(&remote.config.name).await?.head().await?.cluster,
                    &remote.config,
                ))
            });
        let answers = join_all(Vec::from_iter(asking)).await;
        let mut found = answers.iter().flatten().filter(|(cluster, _)| *cluster == site.other);
        let Some((_, back)) = found.next() else {
            let why = answers
                .into_iter()
                .find_map(Result::err)
                .map(|failure| format!(" ({failure})"))
                .unwrap_or_default();
            return refuse(format!(
                "it has no remote that leads back here with a key of root; run `ashlar remote add` there{why}"
            ));
        };
        if let Some((_, other)) = found.find(|(_, other)| other.url != back.url) {
            return refuse(format!(
                "its remotes {} and {} both answer as this site; remove one there",
                back.name, other.name
            ));
        }
        site.remote.clone_from(&back.name);
        if !is_dry_run {
            self.member.raise_level(GroupId::SYSTEM).await?;
            self.change_site(SiteCommand::Set { expected: own.site, site: Some(site) }).await?;
        }
        Ok(back.url.clone())
    }

    #[ashlar_runtime::boxed]
    pub async fn promote_site(&self, force: bool) -> Result<wire::Updated, Failure> {
        // While the primary answers, none of its changes is lost.
        let last_copy = Follower::default().round(self).await;
        let own = self.here().head().await?;
        let Some(site) = &own.site else { return refuse(NOT_PAIRED) };
        if own.is_held {
            return refuse(HELD);
        }
        if own.is_unconfirmed() && self.member.has_lost_secrets() && !force {
            return refuse(format!(
                "this site was restored without its recovery key, and {0} would lose the users' secret keys too. Run `ashlar site promote` on {0}, or add --force to accept that",
                site.remote
            ));
        }
        let theirs = async { self.there(&site.remote).await?.head().await }.await.ok();
        let other = theirs.as_ref().and_then(|theirs| Some((theirs, partner(&own, site, theirs).ok()?)));
        // A primary that gets no answer cannot know whether it still is one, so it takes a new number, but only once.
        if site.is_primary && site.is_unannounced && theirs.is_none() && !own.is_unconfirmed() {
            return Ok(wire::Updated::default());
        }
        let is_in_accord = other.is_some_and(|other| discord((&own, site), other).is_none());
        if site.is_primary
            && is_in_accord
            && other.is_some_and(|(_, other)| other.promotion <= site.promotion)
        {
            return Ok(wire::Updated::default());
        }
        if let Err(failure) = &last_copy
            && is_in_accord
            && !force
        {
            return refuse(format!(
                "the primary answers, but its last changes cannot be copied: {failure}. Try again, or add --force to lose them"
            ));
        }
        if !site.is_primary && !site.is_complete && !force {
            return refuse(format!(
                "this site has not copied everything from {0} yet, and {0} would lose the users and settings that it lacks; see `ashlar site status`, or add --force to accept that",
                site.remote
            ));
        }
        let promotion = site.promotion.max(other.map_or(0, |(_, other)| other.promotion)) + 1;
        let mut warnings = self.before_promotion(site, is_in_accord).await?;
        self.update_site(site, |site| {
            site.is_unannounced = theirs.is_none();
            (site.is_primary, site.promotion, site.restore, site.shared) =
                (true, promotion, own.restore, own.last_change);
            site.problems.clear();
        })
        .await?;
        let warning = last_copy.err().map(|failure| match other {
            Some(_) => format!("{} gets the users and settings of this site", site.remote),
            None if failure.is_outage => format!(
                "{failure}. Unless it was promoted too, it becomes the standby when it returns, and lists the changes that only it had"
            ),
            None => failure.why,
        });
        warnings.extend(warning);
        Ok(wire::Updated { changed: true, warnings })
    }

    /// Returns warnings about objects that only the other site has, and the discarded changes, whose list a promotion ends.
    async fn before_promotion(&self, site: &Site, is_answering: bool) -> Result<Vec<String>, Failure> {
        let discarded =
            if site.is_primary { Vec::new() } else { listed(&self.changes_after(site.shared).await?) };
        let mut warnings = Vec::from_iter(discarded.iter().map(|change| {
            format!("the last failover discarded this change, unless it was a revocation: {change}")
        }));
        if is_answering {
            let loss = match self.there(&site.remote).await?.ask(Question::Loss).await {
                Ok(Reply::Loss(verdict)) => verdict,
                reply => Some(reply.err().unwrap_or_else(malformed).why),
            };
            warnings.extend(loss.map(|loss| {
                format!("keep {} running until its `site status` shows no loss. It says: {loss}", site.remote)
            }));
        }
        Ok(warnings)
    }

    /// Ends the pair on this site. Users, buckets and objects stay.
    #[ashlar_runtime::boxed]
    pub async fn remove_site(&self) -> Result<wire::Updated, Failure> {
        let Some(site) = self.site().await?.0 else { return Ok(wire::Updated::default()) };
        let mut warnings = self.reopen_buckets(false).await?;
        let remote = site.remote.clone();
        self.change_site(SiteCommand::Set { expected: Some(site), site: None }).await?;
        // The next handshake of a bucket does the same, if its group does not answer now.
        for state in self
            .all_lanes()
            .await
            .0
            .iter()
            .filter(|state| state.lane.destination.remote.as_ref() == Some(&remote))
        {
            drop(self.replicate(&state.bucket, ReplicationCommand::Pair(None)).await);
        }
        warnings.push(format!(
            "once `ashlar site remove` has run on {remote} too, delete the keys of both remotes"
        ));
        Ok(wire::Updated { changed: true, warnings })
    }
}
