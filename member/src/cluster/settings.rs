//! Cluster-wide settings that can be changed at run time: showing and changing them. `table` has their rows.
//!
//! Some are fields of the cluster map, the others are stored as text (see `upkeep`). Group 0 replicates both
//! to every node.

pub mod duration;
mod table;

use crate::{
    cluster::{
        classes::{self, ClassError},
        error::ChangeError,
        group_count, inline,
        upkeep::{AES256, ClusterSettings, DEFAULT_ENCRYPTION, LIST_BUCKETS, NEW_BUCKET_HISTORY},
    },
    member::Member,
};
use ashlar_placement::ClusterMap;
use ashlar_s3api::settings::of_store::StoreSetting;
use ashlar_types::{DriveId, Feature, StorageClass};
use duration::DurationError;
use table::{SETTINGS, Spec, Storage};

pub const FAILURE_DOMAIN: &str = "failure-domain";
pub const LOG_LEVEL: &str = "log-level";

/// Whether a harmful value is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caution {
    Careful,
    Forced,
}

/// A setting as it is now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub key: String,
    pub value: String,
    pub default: String,
    pub meaning: &'static str,
}

#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    #[error("there is no setting `{key}`; the settings are: {known}")]
    Unknown { key: String, known: String },
    #[error(transparent)]
    Duration(#[from] DurationError),
    #[error(transparent)]
    Class(#[from] ClassError),
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Map(#[from] ChangeError),
}

/// In the order of the table, then the storage classes.
pub fn settings(map: &ClusterMap, upkeep: &ClusterSettings) -> Vec<Setting> {
    SETTINGS
        .iter()
        .map(|spec| spec.of(map, upkeep))
        .chain(StorageClass::ALL.map(|class| of_class(map, class)))
        .collect()
}

fn class_key(class: StorageClass) -> String {
    format!("class.{}", class.name())
}

fn find_class(key: &str) -> Option<StorageClass> {
    StorageClass::parse(key.trim().to_ascii_uppercase().replace('-', "_").strip_prefix("CLASS.")?)
}

fn of_class(map: &ClusterMap, class: StorageClass) -> Setting {
    let shown = |profile: Option<_>| {
        profile.map_or_else(|| classes::NONE.to_owned(), |id| classes::show_profile(map, id))
    };
    let (default, meaning) = if class == StorageClass::Standard {
        (map.profiles.keys().next().copied(), "profile of new objects: K+M, or K+M on LABEL")
    } else if class.can_archive() {
        (None, "profile of the storage class, which makes it an archive; none: stored like STANDARD")
    } else {
        (None, "profile of the storage class; none: stored like STANDARD")
    };
    Setting {
        key: class_key(class),
        value: shown(map.class_profile(class)),
        default: shown(default),
        meaning,
    }
}

/// Labels drives; `none` removes their label.
pub async fn label(
    member: &Member,
    drives: &[DriveId],
    label: &str,
    caution: Caution,
) -> Result<(), SettingError> {
    change_classes(member, caution, |map| classes::set_label(map, drives, label)).await?;
    tracing::info!(?drives, label, "changed the label of drives");
    Ok(())
}

async fn change_classes(
    member: &Member,
    caution: Caution,
    change: impl Fn(&mut ClusterMap) -> Result<(), ClassError>,
) -> Result<ClusterMap, SettingError> {
    let checked = |map: &mut ClusterMap| {
        let before = map.clone();
        change(map)?;
        if caution == Caution::Careful {
            classes::check_sturdy(&before, map)?;
        }
        Ok(())
    };
    member.change_map(checked).await
}

/// Changes a setting and returns its new state. The key is case-insensitive, and `_` equals `-`.
#[ashlar_runtime::boxed]
pub async fn set(member: &Member, key: &str, value: &str, caution: Caution) -> Result<Setting, SettingError> {
    if let Some(class) = find_class(key) {
        let map = change_classes(member, caution, |map| classes::set_class(map, class, value)).await?;
        tracing::info!(class = class.name(), value, "changed the profile of a storage class");
        return Ok(of_class(&map, class));
    }
    let spec = find(key)?;
    let setting = match &spec.storage {
        Storage::InMap { set, .. } => {
            let map = member.change_map(|map| set(map, value, caution)).await?;
            spec.of(&map, &member.upkeep)
        }
        Storage::AsText { check } => {
            let value = check(value, caution)?;
            check_supported(member, spec, &value, caution)?;
            member.put_setting(spec.key.to_owned(), Some(value.clone())).await?;
            Setting { value, ..spec.of(&member.map.borrow(), &member.upkeep) }
        }
    };
    tracing::info!(key = setting.key, value = setting.value, "setting changed");
    Ok(setting)
}

/// Checks a value without setting it. Returns the present setting, and the value in the form that it would show.
/// An unsafe value passes only if it is already set.
pub fn preview(member: &Member, key: &str, value: &str) -> Result<(Setting, String), SettingError> {
    let before = ClusterMap::clone(&member.map.borrow());
    if let Some(class) = find_class(key) {
        let mut after = before.clone();
        classes::set_class(&mut after, class, value)?;
        classes::check_sturdy(&before, &after)?;
        return Ok((of_class(&before, class), of_class(&after, class).value));
    }
    let spec = find(key)?;
    let shown = |caution| match &spec.storage {
        Storage::InMap { set, show } => {
            let mut after = before.clone();
            set(&mut after, value, caution).map(|()| show(&after))
        }
        Storage::AsText { check } => check(value, caution),
    };
    let (present, wanted) = (spec.of(&before, &member.upkeep), shown(Caution::Forced)?);
    if wanted != present.value {
        check_supported(member, spec, &shown(Caution::Careful)?, Caution::Careful)?;
    }
    Ok((present, wanted))
}

fn check_supported(member: &Member, spec: &Spec, value: &str, caution: Caution) -> Result<(), SettingError> {
    if spec.key == group_count::SETTING {
        return group_count::check(&member.map.borrow(), value, caution).map_err(SettingError::Refused);
    }
    if spec.key == inline::SETTING {
        member.require(Feature::InlineLimit).map_err(ChangeError::from)?;
    }
    if StoreSetting::ALL.iter().any(|setting| setting.key() == spec.key) {
        member.require(Feature::ClientSettings).map_err(ChangeError::from)?;
    }
    if spec.key == NEW_BUCKET_HISTORY {
        member.require(Feature::History).map_err(ChangeError::from)?;
    }
    if spec.key == LIST_BUCKETS {
        member.require(Feature::ListUsableBuckets).map_err(ChangeError::from)?;
    }
    if (spec.key, value) == (DEFAULT_ENCRYPTION, AES256) && !member.store.has_keys() {
        return Err(SettingError::Refused(
            "this node has no encryption keys and would refuse all new objects: configure a \
                     `key_file` on every node first; `ashlar key new` creates one"
                .into(),
        ));
    }
    Ok(())
}

fn find(key: &str) -> Result<&'static Spec, SettingError> {
    let wanted = key.trim().to_ascii_lowercase().replace('_', "-");
    SETTINGS.iter().find(|spec| spec.key == wanted).ok_or_else(|| SettingError::Unknown {
        key: key.to_owned(),
        known: SETTINGS
            .iter()
            .map(|spec| spec.key.to_owned())
            .chain(StorageClass::ALL.map(class_key))
            .collect::<Vec<_>>()
            .join(", "),
    })
}
