//! Sends a version to a destination that is Ashlar, with all that it has.

use super::link::{Failure, Link};
use ashlar_datapath::{Outgoing, sent_len};
use ashlar_types::{
    Sealer, VersionInfo,
    lineage::Origin,
    replication::{Changeable, Encryption, Message, Piece, Presence, Receipt, Replica, Rule},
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
    /// A version that `is_sent` is not stored again: the destination may have deleted it.
    pub(super) async fn send_native(
        &self,
        version: &Outgoing,
        rule: Option<&Rule>,
        is_sent: bool,
        is_resent: bool,
    ) -> Result<(), Failure> {
        let (key, replica) = (&version.info.key, replica(&version.info, rule, is_resent && !is_sent));
        if version.info.delete_marker || is_sent || version.info.size > SMALL_LEN_MAX {
            let receipt = self.exchange(key, Message::Offer(replica.clone()), None).await?;
            if receipt != Receipt::Version(Presence::Absent) || is_sent {
                return Ok(());
            }
        }
        let pieces = version.pieces()?;
        if let [whole @ Piece { number: 0, .. }] = &pieces[..] {
            return self.send_piece(version, whole, Message::Put(replica, whole.clone())).await;
        }
        let Receipt::Upload(upload) = self.exchange(key, Message::Begin(replica.clone()), None).await? else {
            return Err(Failure::refused("the destination did not begin an upload"));
        };
        let tags = pieces.iter().map(|piece| (piece.number, piece.tag)).collect();
        let parts = stream::iter(pieces).map(|piece| async move {
            self.send_piece(version, &piece, Message::Part(upload, piece.clone())).await
        });
        let sent = async {
            parts.buffer_unordered(PARTS_AT_ONCE).boxed().try_collect::<()>().await?;
            self.exchange(key, Message::Complete(upload, tags), None).await
        };
        match sent.await {
            Ok(Receipt::Done) => Ok(()),
            // Another attempt was faster, possibly with older tags.
            Ok(_) => self.exchange(key, Message::Offer(replica), None).await.map(drop),
            Err(failure) => {
                // If this fails too, the next attempt's Begin aborts it.
                drop(self.exchange(key, Message::Abort(upload), None).await);
                Err(failure)
            }
        }
    }

    async fn send_piece(&self, version: &Outgoing, piece: &Piece, message: Message) -> Result<(), Failure> {
        let bytes = self.gateway.member.store.read_piece(self.source.bucket(), version, piece).await?;
        self.exchange(&version.info.key, message, Some((bytes, sent_len(piece)))).await.map(drop)
    }
}
