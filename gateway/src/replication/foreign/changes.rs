//! Changes and deletes versions that another store has, and reads the result back.

use super::{ANSWER_LEN_MAX, keys::check_dots, set, uuid, with_md5};
use crate::{
    remotes::{Kind, Remote, path},
    replication::link::{Deletion, Failure, Link},
};
use ashlar_catalog::replication::DeletedVersion;
use ashlar_hashing::EtagHasher;
use ashlar_s3api::replication::plain::{self, encoded};
use ashlar_s3client::Error;
use ashlar_types::{Bypass, VersionInfo, lineage::LaneId, replication::Changeable};
use bytes::Bytes;
use http::{HeaderMap, Method};

fn is_gone(error: &Error) -> bool {
    error.has_code("NoSuchVersion") || error.has_code("NoSuchKey")
}

/// S3 refuses this header from keys without the right to it, so only a second attempt has it.
fn headers(bypass: Bypass) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if bypass == Bypass::Governance {
        set(&mut headers, "x-amz-bypass-governance-retention", "true");
    }
    headers
}

impl Link<'_> {
    /// Sends each change, even if another is refused. A version that is gone there needs none.
    #[ashlar_runtime::boxed]
    pub(in crate::replication) async fn change_foreign(
        &self,
        remote: &Remote,
        info: &VersionInfo,
        id: &str,
    ) -> Result<(), Failure> {
        check_dots(info.key.as_str())?;
        let (own, bucket, mut refusal) = (Changeable::of(info), &self.destination.bucket, None);
        let changes = plain::changes(&own, self.gateway.member.env.clock.wall());
        if changes.is_empty() {
            return Ok(());
        }
        for (resource, document) in changes {
            let target = format!("{}?{resource}=&versionId={}", path(bucket, &info.key), encoded(id));
            let mut result = put(remote, &target, &document, Bypass::Nothing).await;
            if resource == "retention" && result.as_ref().is_err_and(|error| !error.is_outage()) {
                result = put(remote, &target, &document, Bypass::Governance).await;
            }
            match result {
                Err(error) if is_gone(&error) => return Ok(()),
                Err(error) if error.is_outage() => return Err(error.into()),
                result => refusal = refusal.or(result.err().map(Failure::from)),
            }
        }
        let changed =
            [own.changed.tags, own.changed.retention, own.changed.legal_hold].map(|time| time.0 > 0);
        let failure = match remote.changeable(bucket, &info.key, id, changed[1] || changed[2]).await {
            Err(error) if is_gone(&error) || error.has_code("AccessDenied") => refusal,
            theirs => self.differing(info, &theirs?, changed).map(|what| match refusal {
                Some(refusal) => Failure::refused(format!("cannot change {what}: {refusal}")),
                None => Failure::refused(format!(
                    "the remote has confirmed a change of {what}, and does not show it"
                )),
            }),
        };
        failure.map_or(Ok(()), Err)
    }

    #[ashlar_runtime::boxed]
    pub(in crate::replication) async fn delete_foreign(
        &self,
        remote: &Remote,
        deleted: &DeletedVersion,
        lane: LaneId,
    ) -> Result<Deletion, Failure> {
        let (info, id) = (&deleted.info, deleted.remote_id.clone());
        if id.is_none() && remote.kind != Kind::Minio {
            return Ok(Deletion::Done);
        }
        if let Some(why) = self.key_refusal(remote, &info.key).await? {
            return id.map_or(Ok(Deletion::Done), |_| Err(why));
        }
        let ids = match remote.kind == Kind::Minio && info.delete_marker {
            true => self.marker_ids(remote, info, id).await?,
            false => vec![id.unwrap_or_else(|| uuid(info))],
        };
        for id in ids {
            if self.delete_by_id(remote, info, &id, Bypass::Nothing).await? == Deletion::Done {
                continue;
            }
            // The delete has overtaken a change of the lock. Without one, the lock is the destination's own.
            if info.metadata.lineage.as_ref().and_then(|lineage| lineage.delivery(lane)?.pending).is_some()
                && let Err(failure) = self.change_foreign(remote, info, &id).await
                && failure.is_outage
            {
                return Err(failure);
            }
            match self.delete_by_id(remote, info, &id, deleted.bypass).await {
                Ok(Deletion::Done) => {}
                Err(failure) if failure.is_outage => return Err(failure),
                Ok(Deletion::Protected) | Err(_) => return Ok(Deletion::Protected),
            }
        }
        Ok(Deletion::Done)
    }

    async fn delete_by_id(
        &self,
        remote: &Remote,
        info: &VersionInfo,
        id: &str,
        bypass: Bypass,
    ) -> Result<Deletion, Failure> {
        let target = format!("{}?versionId={}", path(&self.destination.bucket, &info.key), encoded(id));
        match remote.client.retrying(Method::DELETE, &target, headers(bypass), Bytes::new()).await {
            Err(error) if error.is_outage() => return Err(error.into()),
            Err(error) if is_gone(&error) => {}
            // The words of MinIO and of S3.
            Err(Error::Refused { message, .. })
                if !info.metadata.lock.is_unset()
                    || Changeable::of(info).changed.retention.0 > 0
                    || message.contains("WORM")
                    || message.contains("object lock") =>
            {
                return Ok(Deletion::Protected);
            }
            reply => drop(reply?.bytes(ANSWER_LEN_MAX).await?),
        }
        match self.has_foreign(remote, info, id).await? {
            true => Err(Failure::refused("the remote has confirmed the delete, and still has the version")),
            false => Ok(Deletion::Done),
        }
    }
}

async fn put(remote: &Remote, target: &str, document: &[u8], bypass: Bypass) -> Result<(), Error> {
    let mut md5 = EtagHasher::new();
    md5.update(document);
    let (headers, body) = (with_md5(md5.finish(), headers(bypass)), Bytes::copy_from_slice(document));
    remote.client.retrying(Method::PUT, target, headers, body).await?.bytes(ANSWER_LEN_MAX).await.map(drop)
}
