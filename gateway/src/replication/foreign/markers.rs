//! Delete markers at MinIO.
//!
//! A DELETE without an id is safe to repeat, but gives a proper marker only while an object with an id is current.
//! A DELETE with an id always gives one, but removes it when it is repeated. So no such id is sent twice: its stem
//! follows from the marker, and its end is random.

use super::{STEM_LEN, given_id, is_id_of, of_minio, uuid};
use crate::{
    remotes::{Remote, listing::Listed, path},
    replication::link::{Failure, Link},
};
use ashlar_runtime::RngExt;
use ashlar_types::VersionInfo;
use bytes::Bytes;
use http::Method;

impl Link<'_> {
    /// Stores the marker unless it is there, and returns its id.
    #[ashlar_runtime::boxed]
    pub(super) async fn store_marker(&self, remote: &Remote, info: &VersionInfo) -> Result<String, Failure> {
        let listed = self.listed_since(remote, info).await?;
        if let Some(id) = self.find_marker(&listed, info).await? {
            return Ok(id);
        }
        let needs_id = info.key.as_str().ends_with('/')
            || listed.first().is_none_or(|current| current.is_delete_marker || current.version == "null");
        let mut target = path(&self.destination.bucket, &info.key);
        if needs_id {
            let end = self.gateway.member.env.rng.u64() >> 16;
            target = format!("{target}?versionId={}{end:012x}", &uuid(info)[..STEM_LEN]);
        }
        let reply = remote.client.send(Method::DELETE, &target, of_minio(info), Bytes::new().into()).await?;
        // A proxy may have repeated the request, or another marker may have become current before it.
        let stored = match given_id(&reply) {
            None => self.check_without_id(remote, info).await.map(|()| None)?,
            Some(id) if needs_id => self.has_foreign(remote, info, id).await?.then(|| id.to_owned()),
            Some(id) => self
                .listed_since(remote, info)
                .await?
                .into_iter()
                .find(|listed| listed.version == id && listed.time == info.last_modified)
                .map(|listed| listed.version),
        };
        stored.ok_or_else(|| {
            Failure::refused("the remote has confirmed the delete marker, and does not show it")
        })
    }

    /// All ids of a marker. Two senders may have stored it once each.
    #[ashlar_runtime::boxed]
    pub(super) async fn marker_ids(
        &self,
        remote: &Remote,
        info: &VersionInfo,
        known: Option<String>,
    ) -> Result<Vec<String>, Failure> {
        let listed = self.listed_since(remote, info).await?;
        let first = match known {
            Some(id) => id,
            None => self.find_marker(&listed, info).await?.unwrap_or_else(|| uuid(info)),
        };
        if first == "null" {
            return Err(Failure::refused(
                "MinIO cannot delete a marker with the id null, and would make it current",
            ));
        }
        let others =
            listed.into_iter().map(|listed| listed.version).filter(|id| *id != first && is_id_of(info, id));
        Ok(others.chain([first.clone()]).collect())
    }

    /// The versions of the key back to this marker, or none if the keys may not list them.
    async fn listed_since(&self, remote: &Remote, info: &VersionInfo) -> Result<Vec<Listed>, Failure> {
        match remote.versions_since(&self.destination.bucket, &info.key, info.last_modified).await {
            Err(error) if error.has_code("AccessDenied") => Ok(Vec::new()),
            listed => Ok(listed?),
        }
    }

    /// Finds a marker by its id or its time. In doubt it is `None`: a second marker does no harm.
    async fn find_marker(&self, listed: &[Listed], info: &VersionInfo) -> Result<Option<String>, Failure> {
        let mut alike = listed
            .iter()
            .rev()
            .filter(|listed| listed.is_delete_marker && listed.time == info.last_modified)
            .map(|listed| &listed.version);
        let by_id = alike.clone().find(|id| is_id_of(info, id));
        if by_id.is_some() || alike.clone().next().is_none() {
            return Ok(by_id.cloned());
        }
        // Older markers of the same millisecond come first.
        let older = self.older(info, 100).await?;
        let before =
            older.iter().filter(|own| own.delete_marker && own.last_modified == info.last_modified).count();
        Ok(alike.nth(before).cloned())
    }
}
