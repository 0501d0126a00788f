//! Pairs the buckets of two sites by id, copies their settings to the standby, and links them for replication.

use super::exchange::{Head, Question, Reply};
use crate::{gateway::Gateway, replication::Failure};
use ashlar_catalog::{
    command::{PartitionCommand, SystemCommand},
    encoding::encode,
    notify::NotifyCommand,
    replication::{Pairing, ReplicationCommand},
    rights::RightsChange,
    site::Site,
};
use ashlar_datapath::object_error;
use ashlar_runtime::{ClockExt, sync::lock};
use ashlar_types::{
    Versioning,
    event::EventRule,
    replication::{Destination, Peer},
    service::{BucketInfo, CreateBucket, FOREIGN_IDS, LEFT_OVER, PAIR_ID, Quota},
};
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

const PAGE: usize = 1000;
const PAGE_BYTES: usize = 2 << 20;
pub(super) const AT_ONCE: usize = 16;
const GROUP_TIME_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SiteBucket {
    pub(super) info: BucketInfo,
    pub(super) peer: Peer,
    pub(super) documents: BTreeMap<String, String>,
    /// `None`: its metadata group does not answer.
    pub(super) home: Option<Home>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Home {
    pub(super) versioning: Versioning,
    quota: Quota,
    events: (Vec<EventRule>, Option<String>),
    pairing: Option<Pairing>,
    /// The buckets that it replicates to.
    peers: Vec<Peer>,
}

impl SiteBucket {
    fn pair_id(&self) -> String {
        self.documents
            .get(PAIR_ID)
            .cloned()
            .unwrap_or_else(|| format!("{}/{}", self.peer.cluster, self.peer.bucket))
    }

    /// Whether the standby's bucket of the same name is this one's copy. So is one that it replicates to already.
    pub(super) fn is_copied_to(&self, other: &Self) -> bool {
        self.pair_id() == other.pair_id()
            || self.home.iter().flat_map(|home| &home.peers).any(|peer| peer.is_same_bucket(other.peer))
    }

    pub(super) fn paired_to(&self) -> Option<&Destination> {
        Some(&self.home.as_ref()?.pairing.as_ref()?.destination)
    }

    fn home(&self) -> Result<&Home, Failure> {
        self.home.as_ref().ok_or_else(|| Failure::outage("its metadata group does not answer"))
    }

    pub(super) fn is_left_over(&self) -> bool {
        self.documents.contains_key(LEFT_OVER)
    }

    /// Whether its policy may forbid to destroy versions, which a lifecycle rule would do all the same.
    fn guards_versions(&self) -> bool {
        let policy = self.documents.get("policy").map(|text| text.to_ascii_lowercase());
        policy.is_some_and(|text| text.contains("\"deny\"") && text.contains("deleteobjectv"))
    }

    /// Why it cannot be replicated.
    pub(super) fn obstacle(&self) -> Option<&'static str> {
        if self.info.name.is_directory() {
            Some("a directory bucket has no versions")
        } else if self.is_left_over() {
            Some("the former primary did not have it; delete it, or run `ashlar site add` again to pair it")
        } else {
            let is_versioned = self.home.as_ref().is_none_or(|home| home.versioning == Versioning::Enabled);
            (!is_versioned && crate::mfa_delete::is_set(&self.documents))
                .then_some("it has MFA delete, so its owner must enable versioning")
        }
    }

    pub(super) fn has_settings_of(&self, other: &Self) -> bool {
        let of = |bucket: &Self| {
            let documents = Vec::from_iter(bucket.documents.iter().filter(|(name, _)| *name != PAIR_ID));
            encode(&(
                &bucket.info.owner,
                bucket.info.etags,
                documents,
                bucket.home.as_ref().map(|home| (home.quota, &home.events)),
            ))
        };
        of(self) == of(other)
    }
}

pub(super) const CLASH: &str = "the standby has another bucket of this name; copy the objects that you need out of it, and delete it there";

impl Gateway {
    /// A page of all buckets, and the name after which the next one begins.
    #[ashlar_runtime::boxed]
    pub(super) async fn site_buckets(
        &self,
        after: &str,
    ) -> Result<(Vec<SiteBucket>, Option<String>), Failure> {
        let (listed, silent) = (self.buckets.list_all("", after, PAGE).await?, &Mutex::new(BTreeSet::new()));
        let end = listed.get(PAGE - 1).map(|last| last.name.to_string());
        let reading = listed.into_iter().map(|info| async move {
            let mut documents = if info.settings.0 == 0 {
                BTreeMap::new()
            } else {
                match self.buckets.settings(info.id).await {
                    // It was deleted meanwhile.
                    Err(ashlar_types::ObjectError::BucketBusy) => return Ok(None),
                    settings => settings?.documents,
                }
            };
            documents.remove(FOREIGN_IDS);
            let mut settings = None;
            if !lock(silent).contains(&info.group) {
                let read =
                    self.member.env.clock.timeout(GROUP_TIME_MAX, Box::pin(self.home_settings(&info))).await;
                lock(silent).extend(read.is_err().then_some(info.group));
                settings = read.ok().and_then(Result::ok);
            }
            let home = settings.map(|settings| {
                let (rules, to) = (&settings.rules, settings.rules.pair());
                let pairing = to.and_then(|rule| {
                    Some(Pairing {
                        peer: rules.route(&rule.destination).peer?,
                        destination: rule.destination.clone(),
                        deletes: rule.deletes,
                        own_restore: self.member.restore_count(),
                    })
                });
                let peers = rules.routes.iter().filter_map(|route| route.peer).collect();
                Home {
                    versioning: settings.versioning,
                    quota: settings.quota,
                    events: settings.events,
                    pairing,
                    peers,
                }
            });
            Ok::<_, Failure>(Some(SiteBucket { peer: self.peer(&info), info, documents, home }))
        });
        let (mut reading, mut page, mut bytes) =
            (stream::iter(Vec::from_iter(reading)).buffered(AT_ONCE), Vec::<SiteBucket>::new(), 0);
        while bytes < PAGE_BYTES
            && let Some(bucket) = reading.next().await.transpose()?
        {
            bytes += encode(&bucket).len();
            page.extend(bucket);
        }
        let next = page.last().filter(|_| bytes >= PAGE_BYTES).map(|last| last.info.name.to_string());
        Ok((page, next.or(end)))
    }

    /// Prepares a bucket of the primary, and links it once the standby has its copy.
    #[ashlar_runtime::boxed]
    pub(super) async fn lead_bucket(
        &self,
        site: &Site,
        own: &SiteBucket,
        theirs: Option<&SiteBucket>,
    ) -> Result<(), Failure> {
        own.obstacle().map_or(Ok(()), |why| Err(Failure::refused(why)))?;
        if theirs.is_some_and(|theirs| own.home.is_some() && !own.is_copied_to(theirs)) {
            return Err(Failure::refused(CLASH));
        }
        if own.home()?.versioning != Versioning::Enabled {
            // A suspended bucket has noncurrent versions that its owner wants.
            if site.options.noncurrent_days.is_some()
                && !own.guards_versions()
                && self.buckets.versioning(&own.info).await? == Versioning::Unversioned
            {
                self.buckets.set_site_rule(&own.info, site.options.noncurrent_days).await?;
                if self.buckets.versioning(&own.info).await? != Versioning::Unversioned {
                    self.buckets.set_site_rule(&own.info, None).await?;
                }
            }
            self.buckets.set_versioning(&own.info, Versioning::Enabled).await?;
        }
        if !own.documents.contains_key(PAIR_ID) {
            self.buckets.set_document(&own.info, PAIR_ID, Some(own.pair_id())).await?;
        }
        match theirs.filter(|theirs| theirs.documents.get(PAIR_ID) == Some(&own.pair_id())) {
            Some(theirs) => self.link(site, (&own.info, own.home()?), theirs).await,
            None => Ok(()),
        }
    }

    /// Makes a bucket of the standby equal to the primary's. One that the primary lacks stays, and is no longer paired.
    #[ashlar_runtime::boxed]
    pub(super) async fn follow_bucket(
        &self,
        site: &Site,
        own: Option<&SiteBucket>,
        theirs: Option<&SiteBucket>,
    ) -> Result<(), Failure> {
        if let Some(own) = own.filter(|own| theirs.is_none_or(|theirs| !theirs.is_copied_to(own))) {
            if own.home()?.pairing.is_some() {
                self.replicate(&own.info, ReplicationCommand::Pair(None)).await?;
            }
            if own.documents.contains_key(PAIR_ID) {
                self.buckets.set_document(&own.info, LEFT_OVER, Some(String::new())).await?;
                self.buckets.set_document(&own.info, PAIR_ID, None).await?;
            }
            return Ok(());
        }
        // The primary writes that document last.
        let Some(theirs) = theirs.filter(|theirs| theirs.documents.contains_key(PAIR_ID)) else {
            return Ok(());
        };
        let BucketInfo { name, owner, location, etags, .. } = theirs.info.clone();
        let info = match own {
            Some(own) => own.info.clone(),
            None => {
                self.buckets
                    .create(CreateBucket {
                        name,
                        owner: owner.clone(),
                        location,
                        documents: theirs.documents.clone(),
                    })
                    .await?
            }
        };
        let documents = own.map_or(&theirs.documents, |own| &own.documents);
        for name in BTreeSet::from_iter(documents.keys().chain(theirs.documents.keys())) {
            // Object lock cannot be turned off.
            let text = theirs.documents.get(name).or(documents.get(name).filter(|_| name == "object-lock"));
            if text != documents.get(name) {
                self.buckets.set_document(&info, name, text.cloned()).await?;
            }
        }
        if info.owner != owner {
            self.member
                .propose_system(SystemCommand::Rights(RightsChange::SetBucketOwner {
                    bucket: info.id,
                    owner,
                }))
                .await?
                .map_err(object_error)?;
        }
        if info.etags != etags {
            self.buckets.set_etag_policy(&info.name, etags).await?;
        }
        let (new, wanted) = (Home::default(), theirs.home()?);
        let home = own.map_or(Ok(&new), SiteBucket::home)?;
        if home.quota != wanted.quota {
            self.propose_guarded(
                info.group,
                PartitionCommand::SetQuota { bucket: info.id, quota: wanted.quota },
                true,
            )
            .await?;
        }
        if home.events != wanted.events {
            let (rules, document) = wanted.events.clone();
            self.notify(info.group, NotifyCommand::SetRules { bucket: info.id, rules, document }).await?;
        }
        if home.versioning != Versioning::Enabled {
            self.buckets.set_versioning(&info, Versioning::Enabled).await?;
        }
        self.link(site, (&info, home), theirs).await
    }

    /// Makes the buckets that a former primary did not have ordinary ones again, and returns a line about each.
    pub(super) async fn reopen_buckets(&self, is_dry_run: bool) -> Result<Vec<String>, Failure> {
        let mut lines = Vec::new();
        for (name, bucket) in
            self.here().buckets().await?.into_iter().filter(|(_, bucket)| bucket.is_left_over())
        {
            if !is_dry_run {
                self.buckets.set_document(&bucket.info, LEFT_OVER, None).await?;
            }
            lines.push(format!("the bucket {name}, which was deleted there or never existed, is open to its former users again"));
        }
        Ok(lines)
    }

    /// Fails on a standby unless its primary confirms the bucket's lifecycle rules, which may have been withdrawn there.
    #[ashlar_runtime::boxed]
    pub async fn confirm_lifecycle(&self, info: &BucketInfo) -> Result<(), Failure> {
        let Some(site) = self.site_nearby().await?.filter(|site| !site.is_primary) else { return Ok(()) };
        let own = self.buckets.documents(&info.name).await?;
        if !own.contains_key(PAIR_ID) {
            return Ok(());
        }
        let reply = self.there(&site.remote).await?.ask(Question::Lifecycle(info.name.clone())).await?;
        let is_same = matches!(reply, Reply::Lifecycle(theirs) if theirs.as_ref() == own.get("lifecycle"));
        if is_same { Ok(()) } else { Err(Failure::outage("the primary site has other lifecycle rules")) }
    }

    async fn link(
        &self,
        site: &Site,
        (info, home): (&BucketInfo, &Home),
        theirs: &SiteBucket,
    ) -> Result<(), Failure> {
        // The handshake notices a restore.
        let known =
            home.pairing.as_ref().map(|pairing| pairing.peer).filter(|peer| peer.is_same_bucket(theirs.peer));
        let destination = Destination { remote: Some(site.remote.clone()), bucket: info.name.clone() };
        let (deletes, own_restore) = (site.options.deletes, self.member.restore_count());
        let pairing = Some(Pairing { destination, peer: known.unwrap_or(theirs.peer), deletes, own_restore });
        if pairing != home.pairing && theirs.home()?.versioning == Versioning::Enabled {
            self.replicate(info, ReplicationCommand::Pair(pairing)).await?;
        }
        Ok(())
    }
}

/// The providers and event targets that the other site lacks, and the providers that only it has.
pub(super) fn lacking(own: &Head, theirs: &Head, remote: &str) -> Vec<String> {
    let kinds = [
        ("identity provider", &own.providers, &theirs.providers),
        ("event target", &own.targets, &theirs.targets),
    ];
    let absent = kinds.into_iter().flat_map(|(kind, own, theirs)| {
        own.iter().filter(|name| !theirs.contains(name)).map(move |name| (kind, name))
    });
    let extra = theirs.providers.iter().filter(|name| !own.providers.contains(name));
    absent.map(|(kind, name)| format!("the {kind} {name}: add it on {remote}"))
        .chain(extra.map(|name| format!("the identity provider {name}: its users can log in only on {remote}; remove it there, or add it here"))).collect()
}
