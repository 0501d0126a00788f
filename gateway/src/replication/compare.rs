//! Compares a bucket with a destination, version by version, a page of keys at a time.

use super::{
    batch::copies::{Copies, repeated_id},
    foreign::{keys, uuid},
    link::{Failure, Link, Peer},
};
use crate::{
    gateway::Gateway,
    remotes::{
        Kind,
        listing::{Listed, Marker, extended},
    },
};
use ashlar_proto::admin as wire;
use ashlar_types::{
    ListEntry, ObjectKey, OpenWith, Sealer, VersionId, VersionInfo, VersionQuery,
    lineage::{LaneId, Source},
    replication::{Changeable, Destination},
    service::{BucketInfo, GetObject, Selection},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The destination never got it.
pub const MISSING: &str = "missing";
/// It was replicated, and is not there any more.
pub const DELETED_THERE: &str = "deleted-there";
pub const PENDING: &str = "pending";
pub const DIFFERS: &str = "differs";
/// Clients read something else under the key.
pub const CURRENT: &str = "current";
pub const UNREADABLE: &str = "unreadable";
pub const ONLY_THERE: &str = "only-there";

const PAGE: u32 = 1000;
const READ_PAGE: u32 = 50;
const READS_AT_ONCE: usize = 8;
/// All versions of one key are compared together.
const KEY_VERSIONS_MAX: usize = 200_000;

/// The versions of whole keys, and the last of these keys if there are more.
async fn whole_keys<T, F: Future<Output = Result<(Vec<T>, Option<Marker>), Failure>>>(
    after: &str,
    key_of: fn(&T) -> &str,
    page: impl Fn(Marker) -> F,
) -> Result<(Vec<T>, Option<String>), Failure> {
    let (mut all, mut marker) = (Vec::new(), (after.to_owned(), None));
    loop {
        let (entries, next) = page(marker).await?;
        all.extend(entries);
        let Some(next) = next else { return Ok((all, None)) };
        let whole = all.last().map_or(0, |last| all.partition_point(|entry| key_of(entry) < key_of(last)));
        if whole > 0 {
            all.truncate(whole);
            let last = all.last().map(|last| key_of(last).to_owned());
            return Ok((all, last));
        }
        if all.len() > KEY_VERSIONS_MAX {
            return Err(Failure::refused(format!("the key {} has over {KEY_VERSIONS_MAX} versions", next.0)));
        }
        marker = next;
    }
}

pub(super) fn difference(kind: &str, key: &str, version: String, detail: &str) -> wire::Difference {
    wire::Difference { kind: kind.to_owned(), key: key.to_owned(), version, detail: detail.to_owned() }
}

impl Gateway {
    /// The keys after `after`. With a lane, versions that its rules leave out are only counted.
    #[ashlar_runtime::boxed]
    pub async fn compare(
        &self,
        bucket: &BucketInfo,
        to: &Destination,
        after: &str,
        reads: bool,
    ) -> Result<wire::CompareBucketReply, Failure> {
        let lane = self.lanes(bucket).await?.into_iter().find(|state| state.lane.destination == *to);
        let rules = self.replication_rules(bucket).await?.unwrap_or_default();
        let link = &Link::to_compare(self, bucket, &rules, to).await?;
        if after.is_empty() && link.leads_back().await {
            return Err(Failure::refused(format!("{to} is this very bucket of this cluster")));
        }
        let limit = if reads { READ_PAGE } else { PAGE };
        let (mut here, here_last) = whole_keys(
            after,
            |info: &VersionInfo| info.key.as_str(),
            |marker| self.page(bucket, marker, limit),
        )
        .await?;
        let (mut there, there_last) =
            whole_keys(after, |listed: &Listed| &listed.key, |marker| link.page(marker, limit)).await?;
        let last = here_last.into_iter().chain(there_last).min();
        here.retain(|info| last.as_ref().is_none_or(|last| info.key.as_str() <= last.as_str()));
        there.retain(|listed| last.as_ref().is_none_or(|last| listed.key <= *last));

        let mut reply = wire::CompareBucketReply { next: last.unwrap_or_default(), ..Default::default() };
        let mut keys: BTreeMap<String, (Vec<VersionInfo>, Vec<Listed>)> = BTreeMap::new();
        here.into_iter().for_each(|info| keys.entry(info.key.to_string()).or_default().0.push(info));
        there.into_iter().for_each(|listed| keys.entry(listed.key.clone()).or_default().1.push(listed));
        let lane = lane.as_ref().map(|state| state.id);
        let checks = stream::iter(keys)
            .map(|(key, (here, there))| Box::pin(link.compare_key(key, here, there, lane, reads)));
        for of_key in checks.buffered(READS_AT_ONCE).boxed().try_collect::<Vec<_>>().await? {
            (reply.same, reply.same_bytes) = (reply.same + of_key.same, reply.same_bytes + of_key.same_bytes);
            (reply.read, reply.excluded) = (reply.read + of_key.read, reply.excluded + of_key.excluded);
            reply.differences.extend(of_key.differences);
        }
        Ok(reply)
    }

    pub(super) async fn latest(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
    ) -> Result<Option<VersionInfo>, Failure> {
        let query = VersionQuery { prefix: key.to_string(), max_entries: 1, ..VersionQuery::default() };
        let first = self.member.store.list_versions(bucket, query).await?.entries.pop();
        Ok(if let Some(ListEntry::Object(info)) = first {
            Some(*info).filter(|info| info.key == *key)
        } else {
            None
        })
    }

    pub(crate) async fn page(
        &self,
        bucket: &BucketInfo,
        (key_after, version): Marker,
        limit: u32,
    ) -> Result<(Vec<VersionInfo>, Option<Marker>), Failure> {
        let version_after = version.and_then(|id| id.parse().ok());
        let query = VersionQuery { key_after, version_after, max_entries: limit, ..VersionQuery::default() };
        let page = self.member.store.list_versions(bucket, query).await?;
        let versions = page
            .entries
            .into_iter()
            .filter_map(|entry| if let ListEntry::Object(info) = entry { Some(*info) } else { None });
        Ok((versions.collect(), page.next.map(|(key, id)| (key, id.map(|id| id.to_string())))))
    }
}

/// The kind of a difference, and its detail.
type Found = (&'static str, String);

fn remote_id(info: &VersionInfo, lane: Option<LaneId>) -> Option<String> {
    Copies::of(info, lane?).id
}

fn pending(info: &VersionInfo, lane: Option<LaneId>) -> Option<Found> {
    let delivery =
        info.metadata.lineage.as_ref()?.delivery(lane?).filter(|delivery| delivery.pending.is_some())?;
    Some((
        PENDING,
        if delivery.is_skipped() {
            "skipped"
        } else if delivery.has_failed {
            "failed"
        } else {
            ""
        }
        .into(),
    ))
}

pub(super) fn is_expiry(info: &VersionInfo) -> bool {
    info.metadata.lineage.as_ref().is_some_and(|lineage| lineage.source == Source::Lifecycle)
}

/// Whether a repair or an undelete has put the version here. Its sender has it under another id.
fn is_added_copy(info: &VersionInfo) -> bool {
    info.version_id == repeated_id(&info.key, info.last_modified)
}

impl Link<'_> {
    async fn compare_key(
        &self,
        key: String,
        here: Vec<VersionInfo>,
        mut there: Vec<Listed>,
        lane: Option<LaneId>,
        reads: bool,
    ) -> Result<wire::CompareBucketReply, Failure> {
        let mut reply = wire::CompareBucketReply::default();
        let theirs = match self.complete_listing(&here, &mut there, lane).await {
            Ok(theirs) => theirs,
            Err(Failure { why, .. }) => {
                let version = here.first().map(|info| info.version_id.to_string()).unwrap_or_default();
                reply.differences.push(difference(UNREADABLE, &key, version, &why));
                return Ok(reply);
            }
        };
        let mut there: BTreeMap<_, _> =
            there.into_iter().map(|listed| (listed.version.clone(), listed)).collect();
        let by_id: Vec<_> = here.iter().map(|info| self.take_by_id(info, lane, &mut there)).collect();
        // Whether the comparison of the latest version says what clients read.
        let mut is_settled = false;
        for (info, found) in here.iter().zip(by_id) {
            let found = found.or_else(|| self.take_alike(info, lane, &mut there));
            let verdict = match &found {
                Some(listed) => self
                    .check(info, listed, self.plain(remote_id(info, lane).as_ref()).is_none(), reads)
                    .await?
                    .map(Some),
                None => self.absence(info, lane).map_or(Ok(None), Err),
            };
            let is_covered = info.is_latest && found.is_some() && found != theirs;
            is_settled |= info.is_latest && !is_covered && !is_expiry(info) && !is_added_copy(info);
            match verdict.map_err(|found| pending(info, lane).unwrap_or(found)) {
                Ok(Some(is_read)) => {
                    (reply.same, reply.same_bytes, reply.read) =
                        (reply.same + 1, reply.same_bytes + info.size, reply.read + u64::from(is_read));
                }
                Ok(None) => reply.excluded += 1,
                // A repair has put a good copy above it, or the next check reports the key.
                Err((DIFFERS | UNREADABLE, _)) if is_covered => {}
                Err((kind, detail)) => {
                    reply.differences.push(difference(kind, &key, info.version_id.to_string(), &detail))
                }
            }
        }
        if !is_settled
            && self.selects(&key, here.first(), lane)
            && let Some(detail) = self.current_differs(here.first(), theirs.as_ref(), reads).await?
        {
            reply.differences.push(difference(
                CURRENT,
                &key,
                theirs.map(|listed| listed.version).unwrap_or_default(),
                &detail,
            ));
        }
        reply.differences.extend(there.into_keys().map(|version| difference(ONLY_THERE, &key, version, "")));
        Ok(reply)
    }

    /// Adds the versions of a key that another store has, but has left out of its listing. Returns its latest version.
    #[ashlar_runtime::boxed]
    async fn complete_listing(
        &self,
        here: &[VersionInfo],
        there: &mut Vec<Listed>,
        lane: Option<LaneId>,
    ) -> Result<Option<Listed>, Failure> {
        let (first, len) = (there.first().cloned(), there.len());
        let (Some(remote), Some(VersionInfo { key, .. })) = (self.foreign(), here.first()) else {
            return Ok(first);
        };
        // A HEAD could find it under another key.
        if !keys::is_ordinary(key.as_str()) {
            return first.map(|first| keys::check_dots(key.as_str()).map(|()| first)).transpose();
        }
        let mut seen: BTreeSet<_> = there.iter().map(|listed| listed.version.clone()).collect();
        let mut lacks_marker = false;
        for info in here {
            let id = remote_id(info, lane)
                .or_else(|| (remote.kind == Kind::Minio && lane.is_none()).then(|| uuid(info)));
            if let Some(id) = id.filter(|id| seen.insert(id.clone())) {
                let found = self.head(remote, key, Some(&id)).await?.filter(|found| found.version == id);
                lacks_marker |= found.is_none() && info.delete_marker;
                there.extend(found);
            }
        }
        // SeaweedFS answers a HEAD of a marker like one of an absent version.
        if lacks_marker {
            let since = here.last().map(|oldest| oldest.last_modified).unwrap_or_default();
            there.extend(
                remote
                    .versions_since(&self.destination.bucket, key, since)
                    .await?
                    .into_iter()
                    .filter(|listed| listed.is_delete_marker),
            );
        }
        if there.len() == len {
            return Ok(first);
        }
        Ok(self.head(remote, key, None).await?.map(|current| {
            there.iter().find(|listed| listed.version == current.version).cloned().unwrap_or(current)
        }))
    }

    /// Whether the rules ask for this version, or without one for the absence of the key.
    pub(super) fn selects(&self, key: &str, info: Option<&VersionInfo>, lane: Option<LaneId>) -> bool {
        let rule = self.rules.deciding(self.destination, key, info.map_or(&[], |info| &info.metadata.tags));
        lane.is_none()
            || rule.is_some_and(|rule| rule.delete_markers || info.is_some_and(|info| !info.delete_marker))
    }

    /// Compares the latest versions of both sides as a client reads them, whatever their ids.
    pub(super) async fn current_differs(
        &self,
        own: Option<&VersionInfo>,
        theirs: Option<&Listed>,
        reads: bool,
    ) -> Result<Option<String>, Failure> {
        Ok(match (own.filter(|own| !own.delete_marker), theirs.filter(|theirs| !theirs.is_delete_marker)) {
            (None, None) => None,
            (None, Some(_)) if own.is_some_and(is_expiry) => {
                Some("it has expired here, and is readable there".into())
            }
            (None, Some(_)) => Some("it is readable only there".into()),
            (Some(_), None) => Some("it is deleted there".into()),
            (Some(own), Some(theirs)) => match self.check(own, theirs, false, reads).await? {
                Err((_, what)) => Some(what.to_string()),
                Ok(_) => {
                    self.lacks_metadata(own).await?.then(|| "its content type or metadata differs".to_owned())
                }
            }
            .map(|what| format!("another version is current there: {what}")),
        })
    }

    /// Whether the destination's current version, which a client may have written, lacks metadata of this one.
    #[ashlar_runtime::boxed]
    async fn lacks_metadata(&self, own: &VersionInfo) -> Result<bool, Failure> {
        let theirs = match &self.peer {
            Peer::Local(to) => self.gateway.latest(to.bucket(), &own.key).await?.map(|info| info.metadata),
            Peer::Remote(remote) => {
                let target = crate::remotes::path(&self.destination.bucket, &own.key);
                match remote
                    .client
                    .retrying(http::Method::HEAD, &target, Default::default(), Default::default())
                    .await
                {
                    Err(error) if error.is_outage() => return Err(error.into()),
                    // An object with SSE-C shows nothing without its key.
                    reply => reply
                        .ok()
                        .and_then(|reply| ashlar_s3api::import::object::metadata(&reply.headers, "").ok()),
                }
            }
        };
        let (content_type, user) = (&own.metadata.headers.content_type, &own.metadata.user);
        Ok(theirs.is_some_and(|theirs| {
            content_type.is_some() && *content_type != theirs.headers.content_type
                || user.iter().any(|pair| !theirs.user.contains(pair))
        }))
    }

    /// Why the destination lacks a version. `None`: it is not meant to have it.
    fn absence(&self, info: &VersionInfo, lane: Option<LaneId>) -> Option<Found> {
        let lineage = info.metadata.lineage.clone().unwrap_or_default();
        let (kind, detail) = match (lane.and_then(|lane| lineage.delivery(lane)), lineage.source) {
            (_, Source::Lifecycle) => return None,
            _ if is_added_copy(info) => return None,
            _ if lane.is_none() => (MISSING, ""),
            // The store has confirmed that it has nothing under the key to mark as deleted.
            (Some(sent), _)
                if info.delete_marker
                    && sent.is_sent
                    && remote_id(info, lane).is_none()
                    && self.foreign().is_some() =>
            {
                return None;
            }
            (Some(_), Source::Client | Source::Import { .. }) => (DELETED_THERE, ""),
            _ if !self.selects(info.key.as_str(), Some(info), lane) => return None,
            (_, Source::Replica) => (DELETED_THERE, "a replica, which may also be from another site"),
            (None, Source::Client | Source::Import { .. }) => (MISSING, ""),
        };
        Some((kind, detail.to_owned()))
    }

    /// The latest version of a key at the destination.
    pub(super) async fn latest(&self, key: &ObjectKey) -> Result<Option<Listed>, Failure> {
        Ok(match &self.peer {
            Peer::Remote(remote) => remote
                .versions_since(&self.destination.bucket, key, ashlar_types::Timestamp(u64::MAX))
                .await?
                .into_iter()
                .next(),
            Peer::Local(rights) => {
                self.gateway.latest(rights.bucket(), key).await?.map(|info| self.listed(info))
            }
        })
    }

    async fn page(&self, marker: Marker, limit: u32) -> Result<(Vec<Listed>, Option<Marker>), Failure> {
        let rights = match &self.peer {
            Peer::Remote(remote) => {
                let more = if remote.kind == Kind::S3 { "" } else { "&metadata=true" };
                return Ok(remote.versions(self.destination.bucket.as_str(), &marker, limit, more).await?);
            }
            Peer::Local(rights) => rights,
        };
        let (versions, next) = self.gateway.page(rights.bucket(), marker, limit).await?;
        Ok((versions.into_iter().map(|info| self.listed(info)).collect(), next))
    }

    fn listed(&self, info: VersionInfo) -> Listed {
        Listed {
            changeable: Some(self.changeable(&info)),
            key: info.key.to_string(),
            version: info.version_id.to_string(),
            is_delete_marker: info.delete_marker,
            size: info.size,
            etag: info.etag,
            time: info.last_modified,
            is_latest: info.is_latest,
        }
    }

    fn changeable(&self, info: &VersionInfo) -> Changeable {
        let retention = info.metadata.lock.retention_at(self.gateway.member.env.clock.wall());
        let mut own = Changeable { retention, ..Changeable::of(info) };
        own.tags.sort();
        own
    }

    fn take_by_id(
        &self,
        info: &VersionInfo,
        lane: Option<LaneId>,
        there: &mut BTreeMap<String, Listed>,
    ) -> Option<Listed> {
        remote_id(info, lane).and_then(|id| there.remove(&id)).or_else(|| match self.foreign() {
            Some(_) => there.remove(&uuid(info)),
            // Either side may have renamed a `null` version.
            None => {
                let unique = info.version_id.unique(info.last_modified);
                let was_null = unique == VersionId::Null.unique(info.last_modified);
                let is_null = was_null
                    && there
                        .get("null")
                        .is_some_and(|null| null.time.seconds() == info.last_modified.seconds());
                there
                    .remove(&unique.to_string())
                    .or_else(|| if is_null { there.remove("null") } else { None })
            }
        })
    }

    /// For another store, where the id that it gave the version is not known.
    fn take_alike(
        &self,
        info: &VersionInfo,
        lane: Option<LaneId>,
        there: &mut BTreeMap<String, Listed>,
    ) -> Option<Listed> {
        let delivery = lane.and_then(|lane| info.metadata.lineage.as_ref()?.delivery(lane));
        self.foreign().filter(|_| {
            delivery.is_none_or(|delivery| delivery.is_sent && remote_id(info, lane).is_none())
        })?;
        let is_alike = |listed: &&Listed| {
            listed.is_delete_marker == info.delete_marker && (info.delete_marker || listed.etag == info.etag)
        };
        let id = there
            .values()
            .filter(is_alike)
            .max_by_key(|listed| (listed.is_latest, listed.time))?
            .version
            .clone();
        there.remove(&id)
    }

    /// Whether the content was read, or what differs. `is_exact`: the copy has kept its time and its ETag.
    #[ashlar_runtime::boxed]
    async fn check(
        &self,
        info: &VersionInfo,
        listed: &Listed,
        is_exact: bool,
        reads: bool,
    ) -> Result<Result<bool, Found>, Failure> {
        let is_sealed =
            info.metadata.seal.as_ref().is_some_and(|seal| matches!(seal.by, Sealer::Customer { .. }));
        // Other stores give encrypted objects ETags of their own.
        let reads = !info.delete_marker && !is_sealed && (reads || listed.etag != info.etag);
        let checking = async {
            Ok::<_, Failure>(if (listed.is_delete_marker, listed.size) != (info.delete_marker, info.size) {
                Some("the size")
            } else if is_exact && listed.time.seconds() != info.last_modified.seconds() {
                Some("the time")
            } else if info.delete_marker {
                None
            } else if (is_exact || is_sealed) && listed.etag != info.etag {
                Some("the ETag")
            } else if reads
                && Some(self.digest(&info.key, &listed.version).await?)
                    != info.crc64.map(|crc64| (info.size, crc64))
            {
                Some("the content")
            } else {
                self.check_changeable(info, listed).await?
            })
        };
        match checking.await {
            Ok(what) => Ok(what.map_or(Ok(reads), |what| Err((DIFFERS, what.to_owned())))),
            // If the destination still lists the key, it is not down.
            Err(failure) => self.latest(&info.key).await.map(|_| Err((UNREADABLE, failure.why))),
        }
    }

    /// Names the first of the chosen parts of a version that differs.
    pub(super) fn differing(
        &self,
        info: &VersionInfo,
        theirs: &Changeable,
        [tags, retention, hold]: [bool; 3],
    ) -> Option<&'static str> {
        let (own, now) = (self.changeable(info), self.gateway.member.env.clock.wall());
        let in_force = |of: &Changeable| {
            of.retention
                .map(|kept| (kept.mode, kept.until.seconds()))
                .filter(|(_, until)| *until > now.seconds())
        };
        let all = [
            (tags && own.tags != theirs.tags, "the tags"),
            (retention && in_force(&own) != in_force(theirs), "the retention"),
            (hold && own.legal_hold.unwrap_or(false) != theirs.legal_hold.unwrap_or(false), "the legal hold"),
        ];
        all.into_iter().find_map(|(differs, what)| differs.then_some(what))
    }

    async fn check_changeable(
        &self,
        info: &VersionInfo,
        listed: &Listed,
    ) -> Result<Option<&'static str>, Failure> {
        let has_locks = self.source.has_object_lock();
        let differing = |theirs: &Changeable| self.differing(info, theirs, [true, has_locks, has_locks]);
        let by_listing = listed.changeable.as_ref().map(differing);
        match &self.peer {
            // A listing leaves out what the keys may not read, and only that of MinIO has locks.
            Peer::Remote(remote) if by_listing != Some(None) || has_locks && remote.kind != Kind::Minio => {
                Ok(differing(
                    &remote
                        .changeable(&self.destination.bucket, &info.key, &listed.version, has_locks)
                        .await?,
                ))
            }
            Peer::Remote(_) | Peer::Local(_) => Ok(by_listing.flatten()),
        }
    }

    async fn digest(&self, key: &ObjectKey, version: &str) -> Result<(u64, u64), Failure> {
        let rights = match &self.peer {
            Peer::Remote(remote) => return Ok(remote.digest(&self.destination.bucket, key, version).await?),
            Peer::Local(rights) => rights,
        };
        let get = GetObject {
            bucket: Arc::clone(rights.bucket()),
            key: key.clone(),
            version: version.parse().ok(),
            selection: Selection::Whole,
            condition: Default::default(),
            head: false,
            key_of_bytes: OpenWith::Request(None),
        };
        let mut digest = (0, 0);
        if let Some(mut body) = self.gateway.member.store.get_object(get).await?.body {
            while let Some(bytes) = body.try_next().await? {
                digest = extended(digest, &bytes);
            }
        }
        Ok(digest)
    }
}
