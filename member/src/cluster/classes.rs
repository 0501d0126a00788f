//! Storage classes and drive labels in operator syntax: `class.GLACIER` is `8+2 on hdd`.

use ashlar_placement::{
    ClusterMap, DriveState, TooFewDrives, assign_class, close_unused_profiles, label_drives, release_class,
    survives_a_domain,
};
use ashlar_types::{
    DriveId, FailureDomain, Feature, MissingFeature, Profile, ProfileError, ProfileId, StorageClass,
};

/// Clears the profile of a class or the label of a drive.
pub(crate) const NONE: &str = "none";
const LABEL_MAX_LEN: usize = 32;
/// Until it is retired, each profile adds about 100 slots per drive to the map.
const PROFILES_MAX: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum ClassError {
    #[error("storage classes and labels are not available yet: run `ashlar cluster bootstrap`")]
    NotBootstrapped,
    #[error("{0}; write `4+2 on LABEL` to use the drives with that label")]
    Profile(#[from] ProfileError),
    #[error("`{0}` is not a valid label: use a letter followed by up to 31 letters, digits, `-` and `_`")]
    Label(String),
    #[error("there is no drive {0}; `ashlar status` lists the drives")]
    NoDrive(DriveId),
    #[error("{0}. Add drives with `ashlar drive add`, or label existing ones with `ashlar drive label`")]
    Drives(#[from] TooFewDrives),
    #[error("objects in {0} would not survive the loss of one {1}; use --force to proceed anyway")]
    Fragile(String, FailureDomain),
    #[error("a cluster can have at most {PROFILES_MAX} profiles: reuse one that `ashlar status` lists")]
    TooMany,
    #[error(transparent)]
    OldLevel(#[from] MissingFeature),
    #[error(
        "{profile} cannot be retired while storage class {class} uses it too: give that class a profile first with \
         `ashlar cluster set class.{class} K+M`"
    )]
    Shared { profile: String, class: &'static str },
    #[error(
        "storage class {0} has no profile of its own and is stored like STANDARD: re-stripe STANDARD, or give new \
         objects of the class a profile with `ashlar cluster set class.{0} K+M`"
    )]
    NoProfile(&'static str),
}

/// A profile as it is written, with its label.
pub fn show_profile(map: &ClusterMap, id: ProfileId) -> String {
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
    let profile = profile.ok_or(ClassError::NotBootstrapped)?;
    map.require(Feature::StorageClasses)?;
    Ok(profile)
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
    if map.live_profiles().count() > PROFILES_MAX { Err(ClassError::TooMany) } else { Ok(()) }
}

/// Gives a class a profile, and has the data of its earlier ones re-encoded.
pub fn restripe(
    map: &mut ClusterMap,
    class: StorageClass,
    value: &str,
    force: bool,
) -> Result<(), ClassError> {
    let before = map.clone();
    let old = map.class_profile(class).or(map.default_profile).ok_or(ClassError::NotBootstrapped)?;
    map.require(Feature::Restripe)?;
    set_class(map, class, value)?;
    let new = map.class_profile(class).or(map.default_profile).ok_or(ClassError::NotBootstrapped)?;
    if let Some(other) = map.classes_of(old).next().filter(|_| old != new) {
        if before.class_profile(class).is_none() {
            return Err(ClassError::NoProfile(class.name()));
        }
        return Err(ClassError::Shared { profile: show_profile(map, old), class: other.name() });
    }
    close_unused_profiles(map, old, new);
    if force { Ok(()) } else { check_sturdy(&before, map) }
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
    match after
        .live_profiles()
        .map(|(id, _)| id)
        .find(|id| !survives_a_domain(after, *id) && !was_fragile(id))
    {
        Some(id) => Err(ClassError::Fragile(show_profile(after, id), after.failure_domain())),
        None => Ok(()),
    }
}
