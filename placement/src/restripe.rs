//! The retirement of profiles, whose data is re-encoded with another one.
//!
//! ```text
//! open -close-> Closed -(no data left)-> Sealed -(all groups refuse it, and still no data)-> Retired
//!   '---<----------'  a class gets the profile again
//! ```

use crate::{
    map::{ClusterMap, Retiring, Stage},
    planted::{Plant, planted},
};
use ashlar_types::{Profile, ProfileId, StorageClass};

impl ClusterMap {
    /// `None`: it is open.
    pub fn stage(&self, profile: ProfileId) -> Option<Stage> {
        self.growth.retiring.get(&profile).map(|retiring| retiring.stage)
    }

    /// The profiles that have placement groups.
    pub fn live_profiles(&self) -> impl Iterator<Item = (ProfileId, Profile)> {
        let live = self.profiles.iter().filter(|(id, _)| self.stage(**id) != Some(Stage::Retired));
        live.map(|(id, profile)| (*id, *profile))
    }

    /// Whether the data of the profile is being re-encoded.
    pub fn is_closed(&self, profile: ProfileId) -> bool {
        matches!(self.stage(profile), Some(Stage::Closed | Stage::Sealed))
    }

    pub fn closed_profiles(&self) -> impl Iterator<Item = ProfileId> {
        self.growth.retiring.keys().copied().filter(|id| self.is_closed(*id))
    }

    /// The classes whose new objects get the profile.
    pub fn classes_of(&self, profile: ProfileId) -> impl Iterator<Item = StorageClass> {
        StorageClass::ALL.into_iter().filter(move |class| self.class_profile(*class) == Some(profile))
    }

    /// Metadata has to survive what the best protected data survives.
    pub fn largest_parity(&self) -> Option<u8> {
        let counts = |id| !planted(Plant::VotersByStandard) || self.default_profile == Some(id);
        self.live_profiles().filter(|(id, _)| counts(*id)).map(|(_, profile)| profile.m()).max()
    }

    /// Of the profiles that can be rebuilt at all.
    pub fn smallest_parity(&self) -> Option<u8> {
        self.live_profiles().map(|(_, profile)| profile.m()).filter(|m| *m > 0).min()
    }
}

/// Closes the profiles that no class has, on the drives of `successor` or of the profile that it `replaces`. Data on
/// other drives stays there.
pub fn close_unused_profiles(map: &mut ClusterMap, replaces: ProfileId, successor: ProfileId) {
    let label = |id| map.classes.profile_labels.get(&id);
    let is_unused = |id: &ProfileId| {
        map.classes_of(*id).next().is_none() && [label(replaces), label(successor)].contains(&label(*id))
    };
    for id in map.live_profiles().map(|(id, _)| id).filter(is_unused).collect::<Vec<_>>() {
        let stage = map.stage(id).unwrap_or(Stage::Closed);
        map.growth.retiring.insert(id, Retiring { stage, successor });
    }
}

/// Does nothing unless the profile is `Closed`.
pub fn seal_profile(map: &mut ClusterMap, profile: ProfileId) {
    if let Some(retiring) = map.growth.retiring.get_mut(&profile).filter(|is| is.stage == Stage::Closed) {
        retiring.stage = Stage::Sealed;
    }
}

/// Removes the placement groups of a `Sealed` profile. Their numbers are never given again, because fences and garbage
/// still name them.
pub fn retire_profile(map: &mut ClusterMap, profile: ProfileId) {
    let last = map.last_pg().0;
    if let Some(retiring) = map.growth.retiring.get_mut(&profile).filter(|is| is.stage == Stage::Sealed) {
        retiring.stage = Stage::Retired;
        map.growth.last_pg = if planted(Plant::PgNumbersComeBack) { 0 } else { last };
        map.pgs.retain(|_, pg| pg.profile != profile);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        assign_class, label_drives, plan, release_class,
        testing::{PROFILE, cluster, with_pgs},
    };
    use ashlar_types::DriveId;

    fn restripe(map: &mut ClusterMap, profile: &str) -> ProfileId {
        let old = map.default_profile.unwrap();
        let new = assign_class(map, StorageClass::Standard, profile.parse().unwrap(), None).unwrap();
        close_unused_profiles(map, old, new);
        new
    }

    #[test]
    fn a_closed_profile_can_be_opened_again_and_a_sealed_one_cannot() {
        let mut map = with_pgs(cluster(8, 1), "2+2".parse().unwrap(), 200);
        let wide = restripe(&mut map, "4+3");
        assert_eq!((map.smallest_parity(), map.largest_parity()), (Some(2), Some(3)));
        assert_eq!(restripe(&mut map, "2+2"), PROFILE);
        assert_eq!(Vec::from_iter(map.closed_profiles()), [wide]);
        let last = map.last_pg();
        retire_profile(&mut map, wide);
        assert_eq!(map.stage(wide), Some(Stage::Closed), "it has to be sealed first");
        seal_profile(&mut map, wide);
        retire_profile(&mut map, wide);
        assert_eq!((map.pgs.len(), map.largest_parity(), plan(&map)), (200, Some(2), Default::default()));
        let again = restripe(&mut map, "4+3");
        assert!(again > wide && map.pgs.iter().all(|(id, pg)| (pg.profile == again) == (*id > last)));
    }

    #[test]
    fn data_on_other_drives_is_not_re_encoded() {
        let mut map = with_pgs(cluster(8, 1), "2+2".parse().unwrap(), 200);
        label_drives(&mut map, &[DriveId(7), DriveId(8)], Some("hdd")).unwrap();
        assign_class(&mut map, StorageClass::Glacier, "1+1".parse().unwrap(), Some("hdd")).unwrap();
        release_class(&mut map, StorageClass::Glacier);
        restripe(&mut map, "4+2");
        assert_eq!(Vec::from_iter(map.closed_profiles()), [PROFILE]);
    }
}
