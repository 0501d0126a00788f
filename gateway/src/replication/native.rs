//! Sends a version to a destination that is Ashlar, with all that it has.

use super::link::{Deletion, Failure, Link};
use ashlar_catalog::replication::{DeletedVersion, PendingKind};
use ashlar_datapath::{Outgoing, sent_len};
use ashlar_types::{
    Sealer, Timestamp, VersionInfo,
    lineage::{Details, Origin, Source},
    replication::{Changeable, Encryption, Envelope, Message, Piece, Presence, Receipt, Replica, Rule},
};
use futures_util::{StreamExt, TryStreamExt, stream};

/// Up to this size, sending a version twice costs less than asking first.
const SMALL_LEN_MAX: u64 = 1 << 20;
pub(super) const PARTS_AT_ONCE: usize = 4;

fn replica(info: &VersionInfo, rule: Option<&Rule>, is_resent: bool) -> Box<Replica> {
    let metadata = &info.metadata;
    let encryption = metadata.seal.as_ref().map_or(Encryption::None, |seal| match &seal.by {
        Sealer::Customer { .. } => Encryption::Customer(seal.clone()),
        Sealer::Store { .. } => Encryption::Store,
        Sealer::Named { chosen, .. } => Encryption::Named {
            id: rule.and_then(|rule| rule.key_name.clone()).unwrap_or_else(|| chosen.id.clone()),
            context: chosen.context.clone(),
        },
    });
    Box::new(Replica {
        origin: Origin {
            version_id: info.version_id,
            time: info.last_modified,
            size: info.size,
            etag: info.etag.clone(),
            crc64: info.crc64.unwrap_or_default(),
            checksum: info.checksum.clone(),
            is_resent,
        },
        is_delete_marker: info.delete_marker,
        changeable: Changeable::of(info),
        headers: metadata.headers.clone(),
        user: metadata.user.clone(),
        storage_class: rule
            .and_then(|rule| rule.storage_class.clone())
            .or_else(|| metadata.storage_class.clone()),
        encryption,
    })
}

impl Link<'_> {
    fn envelope(&self, info: &VersionInfo) -> Envelope {
        let (metadata, lineage) = (&info.metadata, info.metadata.lineage.clone().unwrap_or_default());
        let details = Details { access_changed: Timestamp(0), expired: None, ..lineage.details };
        let mut envelope = Envelope { details, then: metadata.lock.then, ..Envelope::default() };
        if self.rules.is_pair(self.destination) {
            envelope.details = Details { access_changed: lineage.access_changed(), ..lineage.details };
            envelope.access =
                (!metadata.owner.is_empty()).then(|| (metadata.owner.clone(), metadata.acl.clone()));
        }
        envelope
    }

    pub(super) async fn delete_native(
        &self,
        DeletedVersion { info, bypass, .. }: &DeletedVersion,
    ) -> Result<Deletion, Failure> {
        if !self.is_verified() {
            return Err(Failure::refused("the destination needs feature level 6 for deletes by version id"));
        }
        let receipt = self
            .exchange(
                &info.key,
                Message::Delete(replica(info, None, false), *bypass),
                self.envelope(info),
                None,
            )
            .await?;
        Ok(if receipt == Receipt::Protected { Deletion::Protected } else { Deletion::Done })
    }

    /// Sends the changes of a version, but not its bytes.
    #[ashlar_runtime::boxed]
    pub(super) async fn offer(&self, info: &VersionInfo) -> Result<Receipt, Failure> {
        self.exchange(&info.key, Message::Offer(replica(info, None, false)), self.envelope(info), None).await
    }

    /// Sends a version or its changes. One that the destination has deleted is not stored again, except that the paired
    /// site must have the current and the locked versions.
    pub(super) async fn send_native(
        &self,
        version: &Outgoing,
        rule: Option<&Rule>,
        is_sent: bool,
        kind: &PendingKind,
    ) -> Result<(), Failure> {
        let (info, route) = (&version.info, self.rules.route(self.destination));
        let is_locked =
            info.metadata.lock.holds(self.gateway.member.env.clock.wall(), ashlar_types::Bypass::Nothing);
        let is_needed = self.rules.is_pair(self.destination)
            && (info.is_latest || is_locked)
            && (is_sent || *kind == PendingKind::Existing);
        let replica = replica(info, rule, is_needed || *kind == PendingKind::Resent && !is_sent);
        let send = |message| self.exchange(&info.key, message, self.envelope(info), None);
        let may_be_there = *kind == PendingKind::Existing && route.began.is_some()
            || info.metadata.lineage.as_ref().is_some_and(|lineage| lineage.source == Source::Replica);
        if info.delete_marker || is_sent || may_be_there || info.size > SMALL_LEN_MAX {
            let receipt = send(Message::Offer(replica.clone())).await?;
            if receipt != Receipt::Version(Presence::Absent) || is_sent && !is_needed {
                return Ok(());
            }
        }
        let pieces = version.pieces()?;
        if let [whole @ Piece { number: 0, .. }] = &pieces[..] {
            return self.send_piece(version, whole, Message::Put(replica, whole.clone())).await;
        }
        let Receipt::Upload(upload) = send(Message::Begin(replica.clone())).await? else {
            return Err(Failure::refused("the destination did not begin an upload"));
        };
        let tags = pieces.iter().map(|piece| (piece.number, piece.tag)).collect();
        let parts = stream::iter(pieces).map(|piece| async move {
            self.send_piece(version, &piece, Message::Part(upload, piece.clone())).await
        });
        let sent = async {
            parts.buffer_unordered(PARTS_AT_ONCE).boxed().try_collect::<()>().await?;
            send(Message::Complete(upload, tags)).await
        };
        match sent.await {
            Ok(Receipt::Done) => Ok(()),
            // Another attempt was faster, possibly with older tags.
            Ok(_) => send(Message::Offer(replica)).await.map(drop),
            Err(failure) => {
                // If this fails too, the next attempt's Begin aborts it.
                drop(send(Message::Abort(upload)).await);
                Err(failure)
            }
        }
    }

    async fn send_piece(&self, version: &Outgoing, piece: &Piece, message: Message) -> Result<(), Failure> {
        let bytes = self.gateway.member.store.read_piece(self.source.bucket(), version, piece).await?;
        self.exchange(
            &version.info.key,
            message,
            self.envelope(&version.info),
            Some((bytes, sent_len(piece))),
        )
        .await
        .map(drop)
    }
}
