//! The destination's side: stores what a source sends. A replica belongs to the bucket's owner and has no grants, unless
//! it comes from the paired site.

use crate::gateway::Gateway;
use ashlar_catalog::{
    command::Done,
    replication::{Offer, ReplicationCommand},
};
use ashlar_datapath::Arriving;
use ashlar_s3api::{
    replication::{Arrival, Terms},
    settings::FOREIGN_IDS,
};
use ashlar_types::{
    Bypass, CompletedPart, Feature, Lock, NamedKey, ObjectError, ObjectKey, ObjectMetadata, PieceTag,
    SealWith, UploadId, UploadQuery, VersionId,
    lineage::{Fingerprint, Lineage, Source},
    replication::{Changeable, Encryption, Envelope, Message, Presence, Receipt, Replica},
    service::{BucketInfo, CompleteUpload},
};

const NO_LOCKS: ObjectError =
    ObjectError::Replication("The source has object lock, and the destination bucket does not.");

fn check(replica: &Replica, terms: &Terms) -> Result<(), ObjectError> {
    let Changeable { retention, legal_hold, .. } = replica.changeable;
    if (retention.is_some() || legal_hold.is_some()) && !terms.has_object_lock {
        Err(NO_LOCKS)
    } else if matches!(replica.encryption, Encryption::Customer(_)) && !terms.takes_customer_keys {
        Err(ObjectError::Replication("The destination bucket blocks objects with SSE-C."))
    } else {
        Ok(())
    }
}

impl Gateway {
    pub(super) async fn receive(&self, arrival: Arrival) -> Result<Receipt, ObjectError> {
        let (Arrival { bucket, key, terms, message, envelope, body }, store) = (arrival, &self.member.store);
        let has_level = self.member.has(Feature::VerifiedReplication);
        if let Some(envelope) = &envelope {
            if envelope.details.is_of_pair && self.site_nearby().await?.is_none() {
                return Err(ObjectError::Replication("This cluster is not paired with another site."));
            }
            if !matches!(message, Message::Probe { .. })
                && envelope.to.is_some()
                && !(has_level && self.is_peer(&bucket, envelope.to).await)
            {
                return Ok(Receipt::OtherPeer);
            }
        }
        let sent = envelope.filter(|_| has_level);
        let envelope = &sent.clone().unwrap_or_default();
        if let Message::Offer(replica) | Message::Put(replica, _) | Message::Begin(replica) = &message
            && replica.origin.version_id.is_foreign()
            && !terms.has_foreign_ids
        {
            self.allow_foreign_ids(&bucket).await?;
        }
        match message {
            Message::Probe { has_locks } if has_locks && !terms.has_object_lock => return Err(NO_LOCKS),
            Message::Probe { .. } if sent.is_some() => {
                return self.handshake(&bucket, envelope.to).await.map(Receipt::Handshake);
            }
            Message::Describe(version) => {
                return self.describe(&bucket, (&key, version), envelope.details.from).await;
            }
            Message::Delete(..) if terms.has_mfa_delete => return Ok(Receipt::Protected),
            Message::Delete(replica, bypass) => {
                self.member.require(Feature::VerifiedReplication)?;
                let bypass = if terms.grants.shorten_governance { bypass } else { Bypass::Nothing };
                return self.offer(&bucket, key, &terms, (*replica, envelope), Some(bypass)).await;
            }
            Message::Probe { .. } => drop(self.replicate(&bucket, ReplicationCommand::Receive).await?),
            Message::Offer(replica) => {
                return self.offer(&bucket, key, &terms, (*replica, envelope), None).await;
            }
            Message::Put(replica, piece) => {
                match Box::pin(store.put_replica(
                    self.arriving(&bucket, &key, &terms, &replica, envelope)?,
                    &piece,
                    body,
                ))
                .await
                {
                    Err(ObjectError::ConditionalConflict) => {
                        return self.offer(&bucket, key, &terms, (*replica, envelope), None).await;
                    }
                    put => put?,
                }
            }
            Message::Begin(replica) => {
                self.abort_attempts(&bucket, &key, replica.origin.version_id).await?;
                return store
                    .begin_replica(self.arriving(&bucket, &key, &terms, &replica, envelope)?)
                    .await
                    .map(Receipt::Upload);
            }
            Message::Part(upload, piece) => {
                store.put_replica_part((&bucket, &key, upload), &piece, body).await?
            }
            Message::Complete(upload, parts) => {
                store.replica_upload(&bucket, &key, upload).await?;
                match self.complete_replica((&bucket, &key, upload), parts).await {
                    Err(ObjectError::ConditionalConflict) => {
                        return store
                            .abort_upload(&bucket, &key, upload)
                            .await
                            .map(|()| Receipt::Version(Presence::Present));
                    }
                    completed => completed?,
                }
            }
            Message::Abort(upload) => {
                store.replica_upload(&bucket, &key, upload).await?;
                store.abort_upload(&bucket, &key, upload).await?;
            }
        }
        Ok(Receipt::Done)
    }

    pub(crate) async fn allow_foreign_ids(&self, bucket: &BucketInfo) -> Result<(), ObjectError> {
        if self.buckets.documents(&bucket.name).await?.contains_key(FOREIGN_IDS) {
            return Ok(());
        }
        self.buckets.set_document(bucket, FOREIGN_IDS, Some(String::new())).await
    }

    pub(crate) async fn complete_replica(
        &self,
        (bucket, key, upload): (&BucketInfo, &ObjectKey, UploadId),
        parts: Vec<(u16, PieceTag)>,
    ) -> Result<(), ObjectError> {
        let part = |(part_number, tag): (u16, PieceTag)| CompletedPart {
            part_number,
            etag: tag.into(),
            checksum: None,
        };
        let complete = CompleteUpload {
            bucket: bucket.clone().into(),
            key: key.clone(),
            upload,
            parts: parts.into_iter().map(part).collect(),
            condition: Default::default(),
            checksum: None,
            checksum_kind: None,
            size: None,
        };
        self.member.store.complete_upload(complete).await.map(drop)
    }

    async fn offer(
        &self,
        bucket: &BucketInfo,
        key: ObjectKey,
        terms: &Terms,
        (replica, envelope): (Replica, &Envelope),
        delete: Option<Bypass>,
    ) -> Result<Receipt, ObjectError> {
        check(&replica, terms)?;
        let Replica { origin, changeable, is_delete_marker, .. } = replica;
        let marker_of = is_delete_marker
            .then(|| envelope.access.as_ref().map_or(&bucket.owner, |(owner, _)| owner).clone());
        let offer = Offer { key, origin, marker_of, changeable, grants: terms.grants };
        let command = match self.member.has(Feature::VerifiedReplication) {
            true => ReplicationCommand::Arrive(Box::new((offer, envelope.clone())), delete),
            false => ReplicationCommand::Offer(Box::new(offer)),
        };
        match self.replicate(bucket, command).await {
            Ok(Done::Presence(presence)) => Ok(Receipt::Version(presence)),
            Ok(_) => Err(ObjectError::Internal("metadata returned an outcome of the wrong type")),
            Err(ObjectError::Locked) => Ok(Receipt::Protected),
            Err(error) => Err(error),
        }
    }

    #[ashlar_runtime::boxed]
    async fn describe(
        &self,
        bucket: &BucketInfo,
        version: (&ObjectKey, VersionId),
        sender: Option<Fingerprint>,
    ) -> Result<Receipt, ObjectError> {
        let (rules, mut back) =
            (self.replication_rules(bucket).await?.unwrap_or_default(), self.lanes(bucket).await?);
        back.retain(|state| {
            rules.route(&state.lane.destination).peer.is_some_and(|peer| Some(peer.fingerprint()) == sender)
        });
        let found = self.member.store.outgoing(bucket, version.0, version.1).await?;
        let lineage = found.and_then(|found| found.info.metadata.lineage).unwrap_or_default();
        let is_shared = match lineage.source {
            _ if back
                .iter()
                .filter_map(|state| lineage.delivery(state.id))
                .any(|delivery| delivery.is_sent) =>
            {
                Some(true)
            }
            Source::Replica => lineage.details.from.map(|from| Some(from) == sender),
            Source::Client | Source::Lifecycle | Source::Import { .. } => Some(false),
        };
        let has_pending = back.iter().any(|state| state.lane.pending > 0 || state.lane.walk.is_some());
        Ok(Receipt::Described { is_expiry: lineage.source == Source::Lifecycle, is_shared, has_pending })
    }

    /// The uploads of this version that a source left when it was killed.
    pub(crate) async fn abort_attempts(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        version: VersionId,
    ) -> Result<(), ObjectError> {
        let query =
            UploadQuery { prefix: key.as_str().to_owned(), max_entries: 100, ..UploadQuery::default() };
        for upload in self.member.store.list_uploads(bucket, query).await?.uploads {
            let id =
                upload.metadata.lineage.and_then(|lineage| lineage.origin).map(|origin| origin.version_id);
            if upload.key == *key && id == Some(version) {
                self.member.store.abort_upload(bucket, key, upload.upload).await?;
            }
        }
        Ok(())
    }

    fn arriving<'a>(
        &self,
        bucket: &'a BucketInfo,
        key: &'a ObjectKey,
        terms: &Terms,
        replica: &Replica,
        envelope: &Envelope,
    ) -> Result<Arriving<'a>, ObjectError> {
        check(replica, terms)?;
        let Replica { origin, changeable, headers, user, storage_class, encryption, .. } = replica.clone();
        let own = terms.seal.clone();
        let (seal, kept) = match encryption {
            Encryption::None => {
                (own.or_else(|| self.member.encrypts_by_default().then_some(SealWith::Store)), None)
            }
            Encryption::Store => (own.or(Some(SealWith::Store)), None),
            Encryption::Named { id, context } => {
                let same = Some(SealWith::Named(NamedKey { id, context, bucket_key: false }));
                let same = same.filter(|same| self.member.store.keyring().check_present(same).is_ok());
                if same.is_none() && !terms.may_change_key {
                    return Err(ObjectError::Replication(
                        "The destination lacks the named key, and a policy forbids its default encryption.",
                    ));
                }
                (same.or(own).or(Some(SealWith::Store)), None)
            }
            Encryption::Customer(seal) => (None, Some(seal)),
        };
        let Changeable { tags, retention, legal_hold, changed } = changeable;
        let (owner, acl) =
            envelope.access.clone().unwrap_or_else(|| (bucket.owner.clone(), Default::default()));
        let metadata = ObjectMetadata {
            headers,
            user,
            tags,
            storage_class: storage_class.filter(|class| class != "STANDARD"),
            owner,
            acl,
            lock: Lock { retention, legal_hold, period: terms.period, then: envelope.then },
            seal: kept,
            lineage: Some(Box::new(Lineage {
                origin: Some(origin),
                changed,
                details: envelope.details,
                ..Lineage::default()
            })),
            ..ObjectMetadata::default()
        };
        Ok(Arriving { bucket, key, metadata, seal: seal.unwrap_or_default() })
    }
}
