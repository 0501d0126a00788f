//! The features that a seed of the swarm can switch on.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

macro_rules! features {
    ($($name:ident)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Feature {
            $($name,)+
        }

        pub const ALL: &[Feature] = &[$(Feature::$name,)+];
    };
}

features! {
    Versions Locks Multipart Appends Encryption Rewrap Quota Expiration Transitions Splits Restripe Racks Events
    Replication Restores Archive History FewRows LongWrites
}

pub type Features = BTreeSet<Feature>;

/// The name of each pair, such as `Locks+Quota`.
pub fn pairs(features: &Features) -> impl Iterator<Item = String> {
    features.iter().flat_map(|a| features.range(a..).skip(1).map(move |b| format!("{a:?}+{b:?}")))
}
