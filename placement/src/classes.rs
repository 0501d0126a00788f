//! Changes of the map for storage classes: a class gets a profile, drives get a label.
//!
//! Profiles are only added here: versions name them until `restripe` has re-encoded their data. Slots on a drive whose
//! label has changed are moved by the plan.

use crate::{
    default_profile::pg_count,
    map::{ClusterMap, Domain, Stage},
    more_pgs,
};
use ashlar_types::{DriveId, Profile, ProfileId, StorageClass};
use std::collections::BTreeMap;

/// A change would leave a profile with fewer drives than it has slots. The map that was changed is to be dropped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "profile {profile} needs {} drives {}, but would have only {found}",
    profile.slots(),
    label.as_ref().map_or_else(|| "without a label".to_owned(), |label| format!("with the label `{label}`"))
)]
pub struct TooFewDrives {
    pub profile: Profile,
    pub label: Option<String>,
    pub found: usize,
}

/// Has new versions of a class stored with this profile, on the drives with this label. Classes that ask for the same share it.
pub fn assign_class(
    map: &mut ClusterMap,
    class: StorageClass,
    profile: Profile,
    label: Option<&str>,
) -> Result<ProfileId, TooFewDrives> {
    let label_of = |id| map.classes.profile_labels.get(id).map(String::as_str);
    let mut open =
        map.profiles.iter().filter(|(id, _)| matches!(map.stage(**id), None | Some(Stage::Closed)));
    let known = open.find(|(id, known)| **known == profile && label_of(*id) == label);
    let id = match known {
        Some((id, _)) => *id,
        None => add_profile(map, profile, label),
    };
    check_drives(map, id, profile)?;
    map.growth.retiring.remove(&id);
    if class == StorageClass::Standard {
        map.default_profile = Some(id);
    } else {
        map.classes.profiles.insert(class, Some(id));
    }
    Ok(id)
}

fn add_profile(map: &mut ClusterMap, profile: Profile, label: Option<&str>) -> ProfileId {
    let id = ProfileId(map.profiles.last_key_value().map_or(1, |(last, _)| last.0 + 1));
    map.profiles.insert(id, profile);
    map.classes.profile_labels.extend(label.map(|label| (id, label.to_owned())));
    let count = pg_count(map.drives_of(id).count(), &profile);
    more_pgs::add(map, id, count);
    id
}

/// Makes a class a name again, for new versions.
pub fn release_class(map: &mut ClusterMap, class: StorageClass) {
    if let Some(profile) = map.classes.profiles.get_mut(&class) {
        *profile = None;
    }
}

/// Gives drives a label, or takes theirs.
pub fn label_drives(
    map: &mut ClusterMap,
    drives: &[DriveId],
    label: Option<&str>,
) -> Result<(), TooFewDrives> {
    let before: Vec<usize> = map.live_profiles().map(|(id, _)| map.drives_of(id).count()).collect();
    for drive in drives {
        match label {
            Some(label) => map.classes.drive_labels.insert(*drive, label.to_owned()),
            None => map.classes.drive_labels.remove(drive),
        };
    }
    // A profile that was short of drives before is no reason to refuse the one that mends it.
    let mut shrunk =
        map.live_profiles().zip(before).filter(|((id, _), had)| map.drives_of(*id).count() < *had);
    shrunk.try_for_each(|((id, profile), _)| check_drives(map, id, profile))
}

fn check_drives(map: &ClusterMap, id: ProfileId, profile: Profile) -> Result<(), TooFewDrives> {
    let found = map.drives_of(id).count();
    if found < usize::from(profile.slots()) {
        return Err(TooFewDrives { profile, label: map.classes.profile_labels.get(&id).cloned(), found });
    }
    Ok(())
}

/// Whether the drives of a profile can hold its slots with no more than m in one failure domain.
pub fn survives_a_domain(map: &ClusterMap, id: ProfileId) -> bool {
    map.profiles.get(&id).is_some_and(|profile| can_spread(map, profile, map.drives_of(id)))
}

pub(crate) fn can_spread(map: &ClusterMap, profile: &Profile, drives: impl Iterator<Item = DriveId>) -> bool {
    let mut domains: BTreeMap<Option<Domain>, usize> = BTreeMap::new();
    for drive in drives {
        *domains.entry(map.domain_of(drive, profile.domain)).or_default() += 1;
    }
    let held: usize = domains.into_values().map(|drives| drives.min(profile.m().into())).sum();
    held >= usize::from(profile.slots())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        choose_pg, handoff, plan_moves,
        testing::{PROFILE, cluster, moved, with_pgs},
    };
    use std::collections::BTreeSet;

    /// The last drive of each of four nodes.
    const SLOW: [DriveId; 4] = [DriveId(3), DriveId(6), DriveId(9), DriveId(12)];

    fn labelled() -> ClusterMap {
        let mut map = with_pgs(cluster(4, 3), "2+2".parse().unwrap(), 100);
        label_drives(&mut map, &SLOW, Some("hdd")).unwrap();
        map
    }

    fn used(map: &ClusterMap, profile: ProfileId) -> BTreeSet<DriveId> {
        let pgs = map.pgs.values().filter(|pg| pg.profile == profile);
        pgs.flat_map(|pg| &pg.slots).map(|slot| slot.current.unwrap()).collect()
    }

    #[test]
    fn profiles_keep_to_the_drives_with_their_label() {
        let mut map = labelled();
        let cold =
            assign_class(&mut map, StorageClass::Glacier, "2+1".parse().unwrap(), Some("hdd")).unwrap();
        let moves = plan_moves(&map);
        let map = moved(map, &moves);
        assert_eq!(plan_moves(&map), []);
        assert_eq!(used(&map, cold), SLOW.into());
        assert!(used(&map, PROFILE).is_disjoint(&SLOW.into()));
        for (id, pg) in &map.pgs {
            let other = handoff(&map, *id, &BTreeSet::new(), |_| true, id.0.into()).unwrap();
            assert_eq!(SLOW.contains(&other), pg.profile == cold);
        }
        assert_eq!(
            choose_pg(&map, cold, |drive| !SLOW[..2].contains(&drive), 1),
            None,
            "no other drive stands in"
        );
    }

    #[test]
    fn only_a_cold_class_with_a_profile_is_an_archive() {
        let mut map = labelled();
        assert!(!map.is_archive(StorageClass::Glacier));
        for class in [StorageClass::GlacierIr, StorageClass::Glacier] {
            assert_eq!(assign_class(&mut map, class, "2+2".parse().unwrap(), None), Ok(PROFILE));
        }
        assert!(map.is_archive(StorageClass::Glacier) && !map.is_archive(StorageClass::GlacierIr));
        release_class(&mut map, StorageClass::Glacier);
        assert!(!map.is_archive(StorageClass::Glacier));
    }

    #[test]
    fn no_profile_is_left_without_drives() {
        let wide = assign_class(&mut labelled(), StorageClass::Glacier, "4+2".parse().unwrap(), Some("hdd"));
        assert_eq!(
            wide.unwrap_err().to_string(),
            "profile 4+2 needs 6 drives with the label `hdd`, but would have only 4"
        );
        let most = [1, 2, 4, 5, 7].map(DriveId);
        assert_eq!(label_drives(&mut labelled(), &most, Some("hdd")).unwrap_err().found, 3);
        let mut map = labelled();
        for (profile, survives) in [("6+2", true), ("4+1", false), ("2+0", false)] {
            let id =
                assign_class(&mut map, StorageClass::StandardIa, profile.parse().unwrap(), None).unwrap();
            assert_eq!(survives_a_domain(&map, id), survives, "{profile}");
        }
    }
}
