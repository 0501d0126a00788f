//! Compares a bucket with a destination, version by version, a page of keys at a time.

use super::{
    foreign::uuid,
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
    ListEntry, ObjectKey, OpenWith, Sealer, VersionInfo, VersionQuery,
    lineage::{LaneId, Source},
    replication::{Destination, Rules},
    service::{BucketInfo, GetObject, Selection},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{collections::BTreeMap, sync::Arc};

/// The destination never got it.
pub const MISSING: &str = "missing";
/// It was replicated, and is not there any more.
pub const DELETED_THERE: &str = "deleted-there";
pub const PENDING: &str = "pending";
pub const DIFFERS: &str = "differs";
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

fn difference(kind: &str, key: &str, version: String, detail: &str) -> wire::Difference {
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
        let (id, mut pairs) = (lane.as_ref().map(|state| state.id), Vec::new());
        let mut there: BTreeMap<_, _> =
            there.into_iter().map(|listed| ((listed.key.clone(), listed.version.clone()), listed)).collect();
        let found: Vec<_> =
            here.iter().map(|info| there.remove(&(info.key.to_string(), link.id_there(info, id)))).collect();
        for (info, found) in here.into_iter().zip(found) {
            match found.or_else(|| link.take_alike(&info, id, &mut there)) {
                Some(listed) => pairs.push((info, listed)),
                None => match absence(&info, &rules, lane.as_ref()) {
                    Some((kind, detail)) => reply.differences.push(difference(
                        kind,
                        info.key.as_str(),
                        info.version_id.to_string(),
                        detail,
                    )),
                    None => reply.excluded += 1,
                },
            }
        }
        let checks = stream::iter(pairs).map(|(info, listed)| async move {
            Box::pin(link.check(&info, &listed, reads)).await.map(|verdict| (info, verdict))
        });
        for (info, verdict) in checks.buffered(READS_AT_ONCE).boxed().try_collect::<Vec<_>>().await? {
            match verdict {
                Ok(is_read) => {
                    (reply.same, reply.same_bytes, reply.read) =
                        (reply.same + 1, reply.same_bytes + info.size, reply.read + u64::from(is_read))
                }
                Err(why) => reply.differences.push(difference(
                    DIFFERS,
                    info.key.as_str(),
                    info.version_id.to_string(),
                    why,
                )),
            }
        }
        reply
            .differences
            .extend(there.into_keys().map(|(key, version)| difference(ONLY_THERE, &key, version, "")));
        Ok(reply)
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

/// Why the destination lacks a version. `None`: it is not meant to have it.
fn absence(
    info: &VersionInfo,
    rules: &Rules,
    lane: Option<&ashlar_catalog::replication::LaneState>,
) -> Option<(&'static str, &'static str)> {
    let lineage = info.metadata.lineage.clone().unwrap_or_default();
    let Some(state) = lane else { return (lineage.source != Source::Lifecycle).then_some((MISSING, "")) };
    let rule = rules.deciding(&state.lane.destination, info.key.as_str(), &info.metadata.tags);
    match (lineage.delivery(state.id), lineage.source) {
        (Some(delivery), _) if !delivery.is_sent => {
            Some((PENDING, if delivery.has_failed { "failed" } else { "" }))
        }
        (Some(_), Source::Client | Source::Import { .. }) => Some((DELETED_THERE, "")),
        _ if rule.is_none_or(|rule| info.delete_marker && !rule.delete_markers) => None,
        (_, Source::Lifecycle) => None,
        (_, Source::Replica) => Some((DELETED_THERE, "a replica, which may also be from another site")),
        (None, Source::Client | Source::Import { .. }) => Some((MISSING, "")),
    }
}

impl Link<'_> {
    async fn page(&self, marker: Marker, limit: u32) -> Result<(Vec<Listed>, Option<Marker>), Failure> {
        let rights = match &self.peer {
            Peer::Remote(remote) => {
                return Ok(remote.versions(self.destination.bucket.as_str(), &marker, limit, "").await?);
            }
            Peer::Local(rights) => rights,
        };
        let (versions, next) = self.gateway.page(rights.bucket(), marker, limit).await?;
        let listed = |info: VersionInfo| Listed {
            key: info.key.to_string(),
            version: info.version_id.to_string(),
            is_delete_marker: info.delete_marker,
            size: info.size,
            etag: info.etag,
            time: info.last_modified,
            is_latest: info.is_latest,
            changeable: None,
        };
        Ok((versions.into_iter().map(listed).collect(), next))
    }

    fn id_there(&self, info: &VersionInfo, lane: Option<LaneId>) -> String {
        match self.foreign().map(|remote| remote.kind) {
            None => info.version_id.to_string(),
            Some(kind) => lane
                .and_then(|lane| info.metadata.lineage.as_ref()?.delivery(lane)?.remote_id.clone())
                .or_else(|| (kind == Kind::Minio).then(|| uuid(info)))
                .unwrap_or_default(),
        }
    }

    /// For another store, where the id that it gave the version is not known.
    fn take_alike(
        &self,
        info: &VersionInfo,
        lane: Option<LaneId>,
        there: &mut BTreeMap<(String, String), Listed>,
    ) -> Option<Listed> {
        let delivery = lane.and_then(|lane| info.metadata.lineage.as_ref()?.delivery(lane));
        self.foreign()
            .filter(|_| delivery.is_none_or(|delivery| delivery.is_sent && delivery.remote_id.is_none()))?;
        let mut of_key = there
            .range((info.key.to_string(), String::new())..)
            .take_while(|((key, _), _)| key == info.key.as_str());
        let is_alike = |listed: &Listed| {
            listed.is_delete_marker == info.delete_marker && (info.delete_marker || listed.etag == info.etag)
        };
        let id = of_key.find(|(_, listed)| is_alike(listed))?.0.clone();
        there.remove(&id)
    }

    /// Whether the content was read, or what differs.
    async fn check(
        &self,
        info: &VersionInfo,
        listed: &Listed,
        reads: bool,
    ) -> Result<Result<bool, &'static str>, Failure> {
        let is_native = self.foreign().is_none();
        let is_unreadable =
            info.metadata.seal.as_ref().is_some_and(|seal| matches!(seal.by, Sealer::Customer { .. }));
        Ok(if (listed.is_delete_marker, listed.size) != (info.delete_marker, info.size) {
            Err("the size")
        } else if is_native && listed.time.seconds() != info.last_modified.seconds() {
            Err("the time")
        } else if info.delete_marker || listed.etag == info.etag && (!reads || is_unreadable) {
            Ok(false)
        } else if is_native && listed.etag != info.etag {
            Err("the ETag")
        } else {
            // Other stores give encrypted objects ETags of their own.
            let digest = self.digest(&info.key, &listed.version).await;
            let digest = digest.map_err(|failure| Failure {
                why: format!("cannot read {}: {failure}", info.key),
                ..failure
            })?;
            if Some(digest) == info.crc64.map(|crc64| (info.size, crc64)) {
                Ok(true)
            } else {
                Err("the content")
            }
        })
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
