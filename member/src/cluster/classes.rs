//! Storage classes and drive labels in operator syntax: `class.GLACIER` is `8+2 on hdd`.

use ashlar_catalog::command::FEATURE_LEVEL_SETTINGS;
use ashlar_placement::{
    ClusterMap, DriveState, TooFewDrives, assign_class, label_drives, release_class, survives_a_domain,
};
use ashlar_types::{DriveId, Profile, ProfileError, ProfileId, StorageClass};

/// Clears the profile of a class or the label of a drive.
pub(crate) const NONE: &str = "none";
const LABEL_MAX_LEN: usize = 32;
/// Each profile permanently adds about 100 slots per drive to the map.
const PROFILES_MAX: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum ClassError {
    #[error(
        "storage classes and labels are not available yet: run `ashlar cluster bootstrap`, or \
         `ashlar upgrade finalize` after an upgrade"
    )]
    TooEarly,
    #[error("{0}; write `4+2 on LABEL` to use the drives with that label")]
    Profile(#[from] ProfileError),
    #[error("`{0}` is not a valid label: use a letter followed by up to 31 letters, digits, `-` and `_`")]
    Label(String),
    #[error("there is no drive {0}; `ashlar status` lists the drives")]
    NoDrive(DriveId),
    #[error("{0}. Add drives with `ashlar drive add`, or label existing ones with `ashlar drive label`")]
    Drives(#[from] TooFewDrives),
    #[error(
        "objects in {0} would not survive the loss of one node (one drive in a single-node cluster); use \
         --force to proceed anyway"
    )]
    Fragile(String),
    #[error("a cluster can have at most {PROFILES_MAX} profiles: reuse one that `ashlar status` lists")]
    TooMany,
}

/// A profile as it is written, with its label.
pub(crate) fn show_profile(map: &ClusterMap, id: ProfileId) -> String {
    let profile = map.profiles.get(&id).map(ToString::to_string).unwrap_or_default();
    match map.classes.profile_labels.get(&id) {
        Some(label) => format!("{profile} on {label}"),
        None => profile,
    }
}

/// Letter case does not matter. `None`: no label.
fn parse_label(text: &str) -> Result<Option<String>, ClassError> {
    let label = text.trim().to_ascii_lowercase();
    let is_label = label.len() <= LABEL_MAX_LEN
        && label.starts_with(|first: char| first.is_ascii_alphabetic())
        && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    if is_label { Ok((label != NONE).then_some(label)) } else { Err(ClassError::Label(text.to_owned())) }
}

/// The profile of STANDARD. Fails unless all nodes can read a map with classes.
fn standard(map: &ClusterMap) -> Result<Profile, ClassError> {
    let profile = map.default_profile.and_then(|id| map.profiles.get(&id)).copied();
    profile.filter(|_| map.feature_level >= FEATURE_LEVEL_SETTINGS).ok_or(ClassError::TooEarly)
}

pub(crate) fn set_class(map: &mut ClusterMap, class: StorageClass, value: &str) -> Result<(), ClassError> {
    let domain = standard(map)?.domain;
    let value = value.trim().to_ascii_lowercase();
    if value == NONE && class != StorageClass::Standard {
        release_class(map, class);
        return Ok(());
    }
    let (code, label) = value.split_once(" on ").unwrap_or((&value, NONE));
    let mut profile: Profile = code.replace(' ', "").parse()?;
    profile.domain = domain;
    assign_class(map, class, profile, parse_label(label)?.as_deref())?;
    if map.profiles.len() > PROFILES_MAX { Err(ClassError::TooMany) } else { Ok(()) }
}

/// A label that drives of this cluster can be given.
pub(crate) fn new_label(map: &ClusterMap, text: &str) -> Result<Option<String>, ClassError> {
    standard(map)?;
    parse_label(text)
}

pub(crate) fn set_label(map: &mut ClusterMap, drives: &[DriveId], label: &str) -> Result<(), ClassError> {
    let label = new_label(map, label)?;
    let is_gone = |id: &&DriveId| map.drives.get(id).is_none_or(|drive| drive.state == DriveState::Out);
    if let Some(drive) = drives.iter().find(is_gone) {
        return Err(ClassError::NoDrive(*drive));
    }
    Ok(label_drives(map, drives, label.as_deref())?)
}

/// Refuses a change after which a profile does not survive the loss of a failure domain, unless that was so
/// before.
pub(crate) fn check_sturdy(before: &ClusterMap, after: &ClusterMap) -> Result<(), ClassError> {
    let was_fragile = |id: &ProfileId| before.profiles.contains_key(id) && !survives_a_domain(before, *id);
    match after.profiles.keys().find(|id| !survives_a_domain(after, **id) && !was_fragile(id)) {
        Some(id) => Err(ClassError::Fragile(show_profile(after, *id))),
        None => Ok(()),
    }
}
