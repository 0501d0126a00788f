//! What a source knows about each destination of its rules, and how the rules store it.

use super::{Author, Destination, Rule, Rules};
use crate::{BucketId, ClusterId, Timestamp, lineage::Fingerprint, object::LATER};
use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// One bucket of one cluster, between two restores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub cluster: ClusterId,
    pub bucket: BucketId,
    /// A number that every restore and every recovery of a group changes.
    pub restore: u64,
}

impl Peer {
    pub fn is_same_bucket(self, other: Self) -> bool {
        (self.cluster, self.bucket) == (other.cluster, other.bucket)
    }

    /// FNV-1a of all fields. It is stored with every replica, so it must never change.
    pub fn fingerprint(self) -> Fingerprint {
        let bytes = self
            .cluster
            .0
            .to_le_bytes()
            .into_iter()
            .chain([self.bucket.0, self.restore].into_iter().flat_map(u64::to_le_bytes));
        let hash = bytes.fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
        });
        Fingerprint(hash.to_le_bytes())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub destination: Destination,
    /// Replicas are sent on.
    pub forwards: bool,
    /// The bucket that was filled. `None`: it has never answered a handshake.
    pub peer: Option<Peer>,
    /// The last answer came from another bucket, from none, or during a restore.
    pub is_doubted: bool,
    /// After a refill: when the first lane to the destination was created.
    pub began: Option<Timestamp>,
    /// When the rules last began to select more.
    pub widened: Option<Timestamp>,
    /// For the paired site: the restore count of this cluster that the lane has taken into account.
    pub own_restore: u64,
    /// When it was recorded, if deletes crossed then. The paired site may have deleted older versions.
    pub restored: Option<Timestamp>,
}

impl Route {
    fn new(destination: &Destination) -> Self {
        Self {
            destination: destination.clone(),
            forwards: false,
            peer: None,
            is_doubted: false,
            began: None,
            widened: None,
            own_restore: 0,
            restored: None,
        }
    }
}

impl Rules {
    pub fn route(&self, to: &Destination) -> Cow<'_, Route> {
        self.routes
            .iter()
            .find(|route| route.destination == *to)
            .map_or_else(|| Cow::Owned(Route::new(to)), Cow::Borrowed)
    }

    pub fn route_mut(&mut self, to: &Destination) -> &mut Route {
        let index = self.routes.iter().position(|route| route.destination == *to).unwrap_or_else(|| {
            self.routes.push(Route::new(to));
            self.routes.len() - 1
        });
        &mut self.routes[index]
    }

    /// The rule that leads to the paired site.
    pub fn pair(&self) -> Option<&Rule> {
        self.rules.first().filter(|rule| rule.is_pair)
    }

    pub fn is_pair(&self, to: &Destination) -> bool {
        self.pair().is_some_and(|rule| rule.destination == *to)
    }

    /// Whether the destination gets what this sender has sent. A restore gives it a new fingerprint, and so its own
    /// versions back.
    pub fn forwards(&self, to: &Destination, from: Option<Fingerprint>) -> bool {
        let route = self.route(to);
        (route.forwards || self.is_pair(to)) && (from.is_none() || from != route.peer.map(Peer::fingerprint))
    }

    /// Whether the rules need feature level 6.
    pub fn has_later_fields(&self) -> bool {
        !self.routes.is_empty() || self.rules.iter().any(|rule| rule.deletes || rule.is_pair)
    }
}

/// [`Rules`] in the format of feature level 5. Later fields are one more limit of the author, which begins with [`LATER`].
#[derive(Serialize, Deserialize)]
pub(super) struct Stored {
    rules: Vec<Rule>,
    author: Author,
}

/// The routes, and `deletes` and `is_pair` of each rule.
type Later = (Vec<Route>, Vec<(bool, bool)>);

impl From<Rules> for Stored {
    fn from(all: Rules) -> Self {
        let (has_later_fields, Rules { rules, mut author, routes }) = (all.has_later_fields(), all);
        if has_later_fields {
            let later: Later = (routes, rules.iter().map(|rule| (rule.deletes, rule.is_pair)).collect());
            let bytes = postcard::to_vec(&later).expect("all its lengths are known");
            author.limits.push(format!("{LATER}{}", STANDARD_NO_PAD.encode(bytes)));
        }
        Self { rules, author }
    }
}

impl TryFrom<Stored> for Rules {
    type Error = &'static str;

    fn try_from(Stored { mut rules, mut author }: Stored) -> Result<Self, Self::Error> {
        let parse = |text: String| postcard::from_bytes(&STANDARD_NO_PAD.decode(&text[1..]).ok()?).ok();
        let later =
            author.limits.pop_if(|last| last.starts_with(LATER)).map_or(Some(Later::default()), parse);
        let (routes, flags) = later.ok_or("the replication rules were written by a newer release")?;
        rules.iter_mut().zip(flags).for_each(|(rule, flags)| (rule.deletes, rule.is_pair) = flags);
        Ok(Self { rules, author, routes })
    }
}
