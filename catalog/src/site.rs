//! A pair of sites in group 0: which one is the primary, the identities that the standby copies, and the revocations
//! that both exchange. All of it exists from feature level 6 on: `docs/formats/sites.md`.

use crate::{
    encoding::Row,
    rights::{Binding, KeyState, Secret, UserState},
};
use ashlar_types::{BucketId, ClusterId, Timestamp, service::User};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The most changes in one answer.
pub const CHANGES_LISTED: u32 = 1000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Site {
    /// The remote that leads to the other site.
    pub remote: String,
    pub other: ClusterId,
    pub is_primary: bool,
    /// The primary with the higher number wins.
    pub promotion: u64,
    /// The other site has not answered since this one was promoted.
    pub is_unannounced: bool,
    /// The [`Peer::restore`](ashlar_types::replication::Peer::restore) under which this site became the primary.
    pub restore: u64,
    pub options: SiteOptions,
    /// The last change of the other site that this one has copied. `None`: it has not completed a copy yet.
    pub followed: Option<u64>,
    /// The primary's last change when the newest pass under this promotion began. Older passes can write no more.
    pub copying: u64,
    /// The restore count of the other site, and the number of its last revocation that this one has taken.
    pub revocations: (u64, u64),
    /// Since it became the standby, it has copied every user, key and bucket that the primary had at some time.
    pub is_complete: bool,
    /// The last change of this site that the other one has copied.
    pub shared: u64,
    /// The items that the last pass could not copy or link.
    pub problems: Vec<String>,
}

impl Site {
    /// The number of the last revocation taken from the other site, whose numbers go back when its `restore` count changes.
    pub fn revocations_taken(&self, restore: u64) -> u64 {
        if self.revocations.0 == restore { self.revocations.1 } else { 0 }
    }

    /// The pass that may change this site, if it is the standby.
    pub fn pass(&self) -> Option<Pass> {
        (!self.is_primary).then_some(Pass { promotion: self.promotion, change: self.copying })
    }
}

/// The state of the primary when the standby began to copy it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    pub promotion: u64,
    pub change: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteOptions {
    /// A bucket that is versioned only for the standby expires its noncurrent versions after so many days.
    pub noncurrent_days: Option<u32>,
    /// Deletes by version id cross.
    pub deletes: bool,
}

/// A change of identities or settings on the primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub time: Timestamp,
    /// In words, such as `user ann`.
    pub subject: String,
}

/// The kinds of rows that cross. Each depends only on those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    Policy,
    Group,
    /// Before the users, so that a new member never gets the rights of a disabled group.
    DisabledGroup,
    Mapping,
    User,
    DeletedUser,
    External,
    Key,
    Limits,
}

/// The subject of a [`Revocation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Revoked {
    User(String),
    /// The key's id, a zero byte, and a hash of its secret and rights unless the key was only disabled.
    Key(String),
    /// The empty name stands for all users.
    Sessions(String),
}

impl fmt::Display for Revoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => Name(Kind::User, name.clone()).fmt(f),
            Self::Key(name) => Name(Kind::Key, name.clone()).fmt(f),
            Self::Sessions(name) if name.is_empty() => f.write_str("sessions of all users"),
            Self::Sessions(name) => write!(f, "sessions of {name:.200}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Name(pub Kind, pub String);

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, rest) = self.1.split_once('\0').unwrap_or((&self.1, ""));
        match self.0 {
            Kind::Policy => write!(f, "policy {name:.200}"),
            Kind::Group | Kind::DisabledGroup => write!(f, "group {name:.200}"),
            Kind::Mapping => write!(f, "mapping of group {rest:.200} of provider {name}"),
            Kind::User | Kind::External => write!(f, "user {name:.200}"),
            Kind::DeletedUser => write!(f, "deleted user {name:.200}"),
            Kind::Limits if name.is_empty() => f.write_str("limits of new users"),
            Kind::Limits => write!(f, "limits of user {name:.200}"),
            Kind::Key => write!(f, "access key {name:.200}"),
        }
    }
}

/// A row without the numbers that each cluster counts for itself, so that equal rows of two sites compare equal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Item {
    Policy(String),
    /// The policies of a group or a mapping.
    Policies(Vec<String>),
    User(Box<(User, Vec<String>, UserState)>),
    DeletedUser,
    External {
        binding: Option<Binding>,
        is_blocked: bool,
    },
    /// The `provider_created` of its login is 1, or 0 if that provider was removed.
    Key {
        secret: Secret,
        user: String,
        state: Box<KeyState>,
    },
    Limits(ashlar_types::tenant::Limits),
    DisabledGroup,
}

/// When a user or key was last disabled, deleted or enabled again, on either site. The greater one wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Revocation {
    pub time: Timestamp,
    pub is_revoked: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteCommand {
    /// Refused with `Conflict` unless the record is as expected. `None` also removes all changes and revocations.
    Set { expected: Option<Box<Site>>, site: Option<Box<Site>> },
    /// Records that the group of a bucket has changed the setting of this name.
    Changed(BucketId, String),
    /// Takes the revocations of the other site that are newer.
    Revoke(Vec<(Revoked, Revocation)>),
    /// Writes or deletes rows, only within `SystemCommand::Following`. Answers `Filled`: whether each was possible.
    Copy(Vec<(Name, Option<Item>)>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteQuery {
    Record,
    /// The first changes after the one with this number.
    Changes {
        after: u64,
    },
    /// A page from one snapshot. Root and its keys are left out.
    Items {
        from: Name,
    },
    /// The first revocations after the one with this number.
    Revocations {
        after: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteAnswer {
    /// With the number of this site's last change.
    Record(Option<Box<Site>>, u64),
    Changes(Vec<Change>),
    /// With the beginning of the next page.
    Items(Vec<(Name, Item)>, Option<Name>),
    /// A page, and the number of its last revocation.
    Revocations(Vec<(Revoked, Revocation)>, u64),
}

impl Row for Site {}
impl Row for Change {}
impl Row for (Revoked, Revocation) {}
impl Row for ashlar_types::Revision {}
