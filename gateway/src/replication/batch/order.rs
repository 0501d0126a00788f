//! Keeps the order of a key's versions at a store that orders them by their arrival.

use super::{Batch, copies::Copies, delivery};
use crate::{
    remotes::{Kind, Remote},
    replication::{
        foreign::{is_id_of, keys::check_dots},
        link::{Failure, Link, Peer},
    },
};
use ashlar_catalog::replication::Pending;
use ashlar_s3api::replication::plain;
use ashlar_types::{
    ListEntry, Sealer, VersionId, VersionInfo, VersionQuery,
    lineage::{Delivery, Source},
};
use std::sync::Arc;

impl Link<'_> {
    /// The next older versions of the same key at the source, the newest first.
    pub(in crate::replication) async fn older(
        &self,
        info: &VersionInfo,
        max_entries: u32,
    ) -> Result<Vec<VersionInfo>, Failure> {
        let (prefix, version_after) = (info.key.to_string(), Some(info.version_id));
        let query = VersionQuery {
            key_after: prefix.clone(),
            prefix,
            version_after,
            max_entries,
            ..VersionQuery::default()
        };
        let page = self.gateway.member.store.list_versions(self.source.bucket(), query).await?.entries;
        let versions = page
            .into_iter()
            .filter_map(|entry| if let ListEntry::Object(older) = entry { Some(*older) } else { None });
        Ok(versions.filter(|older| older.key == info.key).collect())
    }
}

impl Batch {
    /// The remote, if only the order of arrival makes this version current there. That includes one that got an older
    /// version under its former kind `s3`, after this one was written.
    #[ashlar_runtime::boxed]
    pub(super) async fn ordered_by_arrival<'a>(
        &'a self,
        link: &'a Link<'a>,
        info: &'a VersionInfo,
    ) -> Result<Option<&'a Arc<Remote>>, Failure> {
        let Peer::Remote(remote) = &link.peer else { return Ok(None) };
        let depth = match remote.kind {
            Kind::S3 => return Ok(Some(remote)),
            _ if check_dots(info.key.as_str()).is_err() => return Ok(None),
            // A rule that forwards is younger than the recognition of Ashlar by a request.
            Kind::Ashlar if link.rules.forwards(&self.destination, None) => return Ok(None),
            Kind::Ashlar => 1,
            Kind::Minio => 16,
        };
        let mut newest = None;
        for older in link.older(info, depth).await? {
            let Some(id) = Copies::of(&older, self.lane).id else { continue };
            if is_id_of(&older, &id) {
                return Ok(None);
            }
            newest.get_or_insert(id);
            // MinIO chooses the ids of most markers under either kind, so the version below them decides.
            if !older.delete_marker {
                break;
            }
        }
        let Some(id) = newest else { return Ok(None) };
        Ok(link.may_be_later(remote, info, &id).await?.then_some(remote))
    }

    /// Whether the store has one of the newest versions of the key. If they are all unsent, they follow this one.
    pub(super) async fn has_sent_newer(&self, link: &Link<'_>, row: &Pending) -> Result<bool, Failure> {
        let query = VersionQuery { prefix: row.key.to_string(), max_entries: 100, ..VersionQuery::default() };
        let page = link.gateway.member.store.list_versions(&self.bucket, query).await?.entries;
        let versions = page
            .iter()
            .filter_map(|entry| if let ListEntry::Object(info) = entry { Some(info) } else { None });
        let mut newer = versions.take_while(|info| info.key == row.key && info.version_id != row.version_id);
        Ok(newer.any(|info| {
            delivery(info, self.lane).is_some_and(|delivery| {
                delivery.remote_id.is_some() || delivery.is_sent && info.delete_marker
            })
        }))
    }

    /// The older versions of the row's key that are still to be sent, the newest first.
    pub(super) async fn unsent_before(
        &self,
        link: &Link<'_>,
        row: &Pending,
    ) -> Result<Vec<VersionId>, Failure> {
        let (prefix, mut unsent) = (row.key.as_str().to_owned(), Vec::new());
        let mut marker = Some((prefix.clone(), Some(row.version_id)));
        while let Some((key_after, version_after)) = marker.filter(|(key, _)| *key == prefix) {
            let query = VersionQuery {
                prefix: prefix.clone(),
                key_after,
                version_after,
                max_entries: 16,
                ..VersionQuery::default()
            };
            let page = link.gateway.member.store.list_versions(&self.bucket, query).await?;
            for entry in page.entries {
                let ListEntry::Object(info) = entry else { continue };
                let can_travel = info
                    .metadata
                    .seal
                    .as_ref()
                    .is_none_or(|seal| !matches!(seal.by, Sealer::Customer { .. }))
                    && plain::instruction(&info.metadata).is_none();
                let source = info.metadata.lineage.as_ref().map(|lineage| lineage.source);
                match delivery(&info, self.lane) {
                    _ if info.key != row.key => return Ok(unsent),
                    // A changed replica counts as sent, which proves nothing about older versions.
                    Some(Delivery { is_sent: true, remote_id: None, .. })
                        if source == Some(Source::Replica) && !info.delete_marker => {}
                    Some(Delivery { is_sent: true, .. }) => return Ok(unsent),
                    Some(delivery) if can_travel && !delivery.is_skipped() => unsent.push(info.version_id),
                    Some(_) | None => {}
                }
            }
            marker = page.next;
        }
        Ok(unsent)
    }
}
