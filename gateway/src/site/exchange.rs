//! The questions of one site to the other. They travel as the admin call `AskSite`, so they need root and TLS.

use super::buckets::SiteBucket;
use crate::{
    gateway::Gateway,
    remotes::Remote,
    replication::{Failure, remote},
};
use ashlar_catalog::{
    Ask, ask,
    command::{Done, Refusal, SystemCommand},
    encoding::{decode, encode},
    site::{Item, Kind, Name, Revocation, Revoked, Site, SiteAnswer, SiteCommand, SiteQuery},
};
use ashlar_datapath::{object_error, query_error};
use ashlar_proto::admin as wire;
use ashlar_runtime::ClockExt;
use ashlar_s3client::Error;
use ashlar_types::{ClusterId, GroupId, ObjectError};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const DEADLINE: Duration = Duration::from_secs(10);
const REPLY_LEN_MAX: usize = 16 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Question {
    Head,
    Items(Name),
    /// The revocations after this number.
    Revocations(u64),
    /// The buckets after this name.
    Buckets(String),
    Lifecycle(ashlar_types::BucketName),
    /// The verdict of `site status`, if objects would be lost.
    Loss,
    /// Become the standby that this record describes. Its `remote` is for the receiver to find.
    Join {
        site: Box<Site>,
        is_dry_run: bool,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    Head(Head),
    Items(Vec<(Name, Item)>, Option<Name>),
    Revocations(Vec<(Revoked, Revocation)>, u64),
    Buckets(Vec<SiteBucket>, Option<String>),
    Lifecycle(Option<String>),
    Loss(Option<String>),
    /// With the URL by which it reaches the sender.
    Joined(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) cluster: ClusterId,
    pub(super) site: Option<Box<Site>>,
    pub(super) last_change: u64,
    pub(super) restore: u64,
    pub(super) is_held: bool,
    pub(super) has_key_file: bool,
    pub(super) providers: Vec<String>,
    pub(super) targets: Vec<String>,
}

impl Head {
    /// Whether it is a primary that was restored since it became one.
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.site
            .as_ref()
            .is_some_and(|site| site.is_primary && (self.is_held || site.restore != self.restore))
    }
}

pub(super) fn malformed() -> Failure {
    Failure::refused("the message of the other site is malformed, or of a newer release")
}

/// This site or the other one.
#[derive(Clone)]
pub(super) struct Side<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) remote: Option<Arc<Remote>>,
    /// Any other cluster, and this one after a restore, refuses the questions.
    expected: Option<(ClusterId, u64)>,
}

impl Side<'_> {
    #[ashlar_runtime::boxed]
    pub(super) async fn ask(&self, question: Question) -> Result<Reply, Failure> {
        let Some(remote) = &self.remote else { return self.gateway.reply(question).await };
        let limit = if matches!(question, Question::Head) { DEADLINE / 2 } else { 2 * DEADLINE };
        let request = wire::AskSiteRequest { document: STANDARD.encode(encode(&(self.expected, question))) };
        let asking = remote.administer(
            "AskSite",
            serde_json::to_vec(&request).map_err(|_| malformed())?,
            REPLY_LEN_MAX,
        );
        let reply = self
            .gateway
            .member
            .env
            .clock
            .timeout(limit, asking)
            .await
            .unwrap_or(Err(Error::Timeout))
            .map_err(|error| {
                let name = &remote.config.name;
                if let Error::Refused { message, .. } = &error
                    && error.has_code("FailedPrecondition")
                {
                    return Failure::refused(format!("{name} refuses: {message}"));
                }
                let failure = if error.has_code("Unimplemented") {
                    Failure::refused("its release cannot be paired; upgrade it")
                } else {
                    error.into()
                };
                Failure { why: format!("cannot ask {name}: {failure}"), ..failure }
            })?;
        let reply: wire::AskSiteReply = serde_json::from_slice(&reply).map_err(|_| malformed())?;
        decode(&STANDARD.decode(reply.document).map_err(|_| malformed())?).map_err(|_| malformed())
    }

    /// Later questions go only to the cluster that has answered this one.
    pub(super) async fn head(&mut self) -> Result<Head, Failure> {
        let Reply::Head(head) = self.ask(Question::Head).await? else { return Err(malformed()) };
        self.expected = Some((head.cluster, head.restore));
        Ok(head)
    }

    /// Whether `ashlar status` on the other site reports data that cannot be read.
    #[ashlar_runtime::boxed]
    pub(super) async fn has_unreadable(&self) -> Result<bool, Failure> {
        let Some(remote) = &self.remote else { return Ok(false) };
        let asking = remote.administer("Status", b"{}".to_vec(), REPLY_LEN_MAX);
        let reply =
            self.gateway.member.env.clock.timeout(DEADLINE, asking).await.unwrap_or(Err(Error::Timeout))?;
        let status: serde_json::Value = serde_json::from_slice(&reply).map_err(|_| malformed())?;
        Ok(status["verdict"]["level"] == "danger" && status["verdict"]["reads"] == false)
    }

    pub(super) async fn items(&self) -> Result<BTreeMap<Name, Item>, Failure> {
        let (mut all, mut next) = (BTreeMap::new(), Some(Name(Kind::Policy, String::new())));
        while let Some(from) = next {
            let Reply::Items(page, after) = self.ask(Question::Items(from)).await? else {
                return Err(malformed());
            };
            all.extend(page);
            next = after;
        }
        Ok(all)
    }

    pub(super) async fn buckets(&self) -> Result<BTreeMap<String, SiteBucket>, Failure> {
        let (mut all, mut next) = (BTreeMap::new(), Some(String::new()));
        while let Some(after) = next {
            let Reply::Buckets(page, after) = self.ask(Question::Buckets(after)).await? else {
                return Err(malformed());
            };
            all.extend(page.into_iter().map(|bucket| (bucket.info.name.to_string(), bucket)));
            next = after;
        }
        Ok(all)
    }
}

impl Gateway {
    pub(super) fn here(&self) -> Side<'_> {
        Side { gateway: self, remote: None, expected: None }
    }

    pub(super) async fn there(&self, name: &str) -> Result<Side<'_>, Failure> {
        Ok(Side { remote: Some(self.site_remote(name).await?), ..self.here() })
    }

    pub(crate) async fn site_remote(&self, name: &str) -> Result<Arc<Remote>, Failure> {
        let why = || {
            Failure::refused(format!(
                "the remote {name} needs an https URL, because secret keys cross between paired sites"
            ))
        };
        Some(remote(self, name).await?).filter(|remote| remote.is_private()).ok_or_else(why)
    }

    pub(super) async fn ask_site(&self, query: SiteQuery) -> Result<SiteAnswer, ObjectError> {
        self.member.metadata.ask(GroupId::SYSTEM, ask::Site { query }, DEADLINE).await.map_err(query_error)
    }

    /// The record of the pair, and the number of this site's last change. Needs feature level 6.
    pub async fn site(&self) -> Result<(Option<Box<Site>>, u64), ObjectError> {
        let SiteAnswer::Record(site, last) = self.ask_site(SiteQuery::Record).await? else {
            return Err(query_error(ashlar_catalog::MetadataError::WrongAnswer));
        };
        Ok((site, last))
    }

    pub(super) async fn change_site(&self, command: SiteCommand) -> Result<Done, Failure> {
        match self.member.propose_system(SystemCommand::Site(command)).await? {
            Err(Refusal::Conflict) => {
                Err(Failure::outage("the state of the site has just changed; try again"))
            }
            outcome => Ok(outcome.map_err(object_error)?),
        }
    }

    /// Changes the record unless its role has changed since `seen`, and returns the new one.
    pub(super) async fn update_site(
        &self,
        seen: &Site,
        change: impl Fn(&mut Site) + Send + Sync,
    ) -> Result<Box<Site>, Failure> {
        let role = |site: &Site| (site.other, site.is_primary, site.promotion);
        loop {
            let expected = self.site().await?.0.filter(|site| role(site) == role(seen));
            let mut site = expected
                .clone()
                .ok_or_else(|| Failure::outage("the role of the site has just changed; try again"))?;
            change(&mut site);
            if expected.as_ref() == Some(&site) {
                return Ok(site);
            }
            match self
                .member
                .propose_system(SystemCommand::Site(SiteCommand::Set { expected, site: Some(site.clone()) }))
                .await?
            {
                // The job and a command have met, and one of them has succeeded.
                Err(Refusal::Conflict) => {}
                outcome => return Ok(outcome.map(|_| site).map_err(object_error)?),
            }
        }
    }

    #[ashlar_runtime::boxed]
    pub async fn answer_site(&self, request: wire::AskSiteRequest) -> Result<wire::AskSiteReply, Failure> {
        let bytes = STANDARD.decode(request.document).map_err(|_| malformed())?;
        let (expected, question): (Option<(ClusterId, u64)>, Question) =
            decode(&bytes).map_err(|_| malformed())?;
        self.member.refresh_upkeep().await;
        let cluster = self.member.map.borrow().cluster;
        if expected.is_some_and(|expected| expected != (cluster, self.member.restore_count())) {
            return Err(Failure::outage("the address leads to another cluster than a moment ago"));
        }
        // A primary's standby reads them all the time, and the log has their pairing.
        if matches!(question, Question::Items(_)) && !self.site().await?.0.is_some_and(|site| site.is_primary)
        {
            self.audit
                .write(ashlar_types::identity::ROOT_USER, serde_json::json!({ "ExportIdentities": {} }));
        }
        Ok(wire::AskSiteReply { document: STANDARD.encode(encode(&self.reply(question).await?)) })
    }

    #[ashlar_runtime::boxed]
    async fn reply(&self, question: Question) -> Result<Reply, Failure> {
        use ashlar_catalog::rights::{RightsAnswer, RightsQuery};
        match question {
            Question::Head => {
                let ((site, last_change), is_held) = (self.site().await?, self.member.is_held().await);
                let RightsAnswer::Providers(providers) = self.identities.ask(RightsQuery::Providers).await?
                else {
                    return Err(malformed());
                };
                let providers = providers.into_iter().map(|provider| provider.name).collect();
                let targets =
                    self.targets.list().await?.iter().map(|target| target.info.name.clone()).collect();
                let cluster = self.member.map.borrow().cluster;
                Ok(Reply::Head(Head {
                    cluster,
                    site,
                    last_change,
                    restore: self.member.restore_count(),
                    is_held,
                    has_key_file: self.member.key_file.is_some(),
                    providers,
                    targets,
                }))
            }
            Question::Items(from) => {
                let SiteAnswer::Items(page, next) = self.ask_site(SiteQuery::Items { from }).await? else {
                    return Err(malformed());
                };
                Ok(Reply::Items(page, next))
            }
            Question::Revocations(after) => {
                let SiteAnswer::Revocations(page, last) =
                    self.ask_site(SiteQuery::Revocations { after }).await?
                else {
                    return Err(malformed());
                };
                Ok(Reply::Revocations(page, last))
            }
            Question::Buckets(after) => {
                self.site_buckets(&after).await.map(|(page, next)| Reply::Buckets(page, next))
            }
            Question::Lifecycle(bucket) => {
                Ok(Reply::Lifecycle(self.buckets.documents(&bucket).await?.remove("lifecycle")))
            }
            Question::Loss => {
                let status = self.site_status().await?;
                let is_covered = status.pending_versions == 0
                    && status.recovery_point_ms.is_some()
                    && status.not_covered.is_empty();
                Ok(Reply::Loss((!is_covered).then_some(status.verdict)))
            }
            Question::Join { site, is_dry_run } => self.join_site(site, is_dry_run).await.map(Reply::Joined),
        }
    }
}
