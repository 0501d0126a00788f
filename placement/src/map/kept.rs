//! The encoding of a map. One without classes has the bytes that the first release reads; later fields travel in further variants of
//! the phase, which older releases refuse rather than overlook.

use super::{Classes, ClusterMap, Drive, Group, Growth, Node, Phase, PlacementGroup};
use ashlar_types::{ClusterId, DriveId, GroupId, MapEpoch, NodeId, PgId, Profile, ProfileId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{borrow::Cow, collections::BTreeMap};

#[derive(Serialize, Deserialize)]
struct Kept<'a> {
    cluster: ClusterId,
    epoch: MapEpoch,
    phase: KeptPhase<'a>,
    nodes: Cow<'a, BTreeMap<NodeId, Node>>,
    drives: Cow<'a, BTreeMap<DriveId, Drive>>,
    profiles: Cow<'a, BTreeMap<ProfileId, Profile>>,
    default_profile: Option<ProfileId>,
    pgs: Cow<'a, BTreeMap<PgId, PlacementGroup>>,
    groups: Cow<'a, BTreeMap<GroupId, Group>>,
    feature_level: u32,
    read_grace_ms: u64,
}

#[derive(Serialize, Deserialize)]
enum KeptPhase<'a> {
    Forming,
    Ready,
    WithClasses(Phase, Cow<'a, Classes>),
    WithGrowth(Phase, Cow<'a, Classes>, Cow<'a, Growth>),
}

impl Serialize for ClusterMap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let phase = match self.phase {
            phase if self.growth != Growth::default() => {
                KeptPhase::WithGrowth(phase, Cow::Borrowed(&self.classes), Cow::Borrowed(&self.growth))
            }
            phase if self.classes != Classes::default() => {
                KeptPhase::WithClasses(phase, Cow::Borrowed(&self.classes))
            }
            Phase::Forming => KeptPhase::Forming,
            Phase::Ready => KeptPhase::Ready,
        };
        let kept = Kept {
            cluster: self.cluster,
            epoch: self.epoch,
            phase,
            nodes: Cow::Borrowed(&self.nodes),
            drives: Cow::Borrowed(&self.drives),
            profiles: Cow::Borrowed(&self.profiles),
            default_profile: self.default_profile,
            pgs: Cow::Borrowed(&self.pgs),
            groups: Cow::Borrowed(&self.groups),
            feature_level: self.feature_level,
            read_grace_ms: self.read_grace_ms,
        };
        kept.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ClusterMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let kept = Kept::deserialize(deserializer)?;
        let (phase, classes, growth) = match kept.phase {
            KeptPhase::Forming => (Phase::Forming, Cow::default(), Cow::default()),
            KeptPhase::Ready => (Phase::Ready, Cow::default(), Cow::default()),
            KeptPhase::WithClasses(phase, classes) => (phase, classes, Cow::default()),
            KeptPhase::WithGrowth(phase, classes, growth) => (phase, classes, growth),
        };
        Ok(Self {
            cluster: kept.cluster,
            epoch: kept.epoch,
            phase,
            nodes: kept.nodes.into_owned(),
            drives: kept.drives.into_owned(),
            profiles: kept.profiles.into_owned(),
            default_profile: kept.default_profile,
            pgs: kept.pgs.into_owned(),
            groups: kept.groups.into_owned(),
            feature_level: kept.feature_level,
            read_grace_ms: kept.read_grace_ms,
            classes: classes.into_owned(),
            growth: growth.into_owned(),
        })
    }
}
