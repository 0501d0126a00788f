//! The table of cluster-wide settings: the key, meaning and default of each, and the values that it accepts.

use super::{
    Caution, FAILURE_DOMAIN, LOG_LEVEL, Setting, SettingError,
    duration::{parse_duration, show_duration},
};
use crate::{
    archive,
    cluster::{
        domains, group_count, inline, split_limits,
        upkeep::{
            AES256, AUDIT_BUCKET, BACKGROUND, BACKUP_GRACE, BACKUP_GRACE_DEFAULT, ClusterSettings,
            DEFAULT_ENCRYPTION, EVENT_QUEUE, LIST_BUCKETS, NEW_BUCKET_ACCESS, NEW_BUCKET_HISTORY, NO_BUCKET,
            NewBuckets, OUT_AFTER, OWNED, Pace, USABLE,
        },
    },
    config::Times,
    size::parse_size,
};
use ashlar_catalog::{history::KEEP_RANGE, notify::QUEUE_BYTES_DEFAULT};
use ashlar_placement::{ClusterMap, map::READ_GRACE_MS};
use ashlar_s3api::settings::of_store::{OFF, StoreSetting};
use ashlar_types::{BucketName, FailureDomain, limits::INLINE_MAX};
use std::time::Duration;

/// With less, deleting or replacing an object would break downloads in progress.
const READ_GRACE_MIN: Duration = Duration::from_secs(1);
/// Space is freed only after the grace period, so more than a year is a mistake.
const GRACE_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// Longer than a backup takes, plus clock skew.
const BACKUP_GRACE_MIN: Duration = Duration::from_secs(3600);

/// With less than the time of a restart, every restart would move data.
const OUT_AFTER_MIN: Duration = Duration::from_secs(60);
const OUT_AFTER_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// A row of the table.
pub(super) struct Spec {
    pub(super) key: &'static str,
    meaning: &'static str,
    default: fn() -> String,
    pub(super) storage: Storage,
}

pub(super) enum Storage {
    InMap {
        show: fn(&ClusterMap) -> String,
        set: fn(&mut ClusterMap, &str, Caution) -> Result<(), SettingError>,
    },
    /// Stored as text; `check` returns the normalised value.
    AsText { check: fn(&str, Caution) -> Result<String, SettingError> },
}

impl Spec {
    pub(super) fn of(&self, map: &ClusterMap, upkeep: &ClusterSettings) -> Setting {
        let Self { key, meaning, default, storage } = self;
        let value = match storage {
            Storage::InMap { show, .. } => show(map),
            Storage::AsText { .. } => upkeep.get(key).unwrap_or_else(default),
        };
        Setting { key: (*key).to_owned(), value, default: default(), meaning }
    }
}

/// The row of a setting whose values the S3 front end checks.
macro_rules! of_s3_port {
    ($setting:expr, $meaning:literal $(,)?) => {
        Spec {
            key: $setting.key(),
            meaning: $meaning,
            default: || OFF.to_owned(),
            storage: Storage::AsText {
                check: |value, _| $setting.check(value).map_err(SettingError::Refused),
            },
        }
    };
}

/// `docs/reference/settings.md` shows each row's meaning, followed by the comment that begins with its key.
pub(super) const SETTINGS: &[Spec] = &[
    // `read-grace`: Longer values hold space longer. At most `366d`; less than `1s` interrupts such downloads and
    // needs `--force`. See `docs/operations/drives.md`.
    Spec {
        key: "read-grace",
        meaning: "how long the data of deleted and replaced objects is kept for downloads in progress",
        default: || show_duration(Duration::from_millis(READ_GRACE_MS)),
        storage: Storage::InMap {
            show: |map| show_duration(Duration::from_millis(map.read_grace_ms)),
            set: set_read_grace,
        },
    },
    // `backup-grace`: A longer `archive-window` takes the place of the default. At most `366d`; less than `1h` needs
    // `--force`. See `docs/operations/disaster.md`.
    Spec {
        key: BACKUP_GRACE,
        meaning: "how much older than the newest metadata backup another may be and still find objects \
            that transitions or re-striping have moved",
        default: || show_duration(BACKUP_GRACE_DEFAULT),
        storage: Storage::AsText { check: check_backup_grace },
    },
    // `archive-window`: `0s` keeps only the newest state. At most `366d`; `off` needs `--force`. See
    // `docs/operations/disaster.md`.
    Spec {
        key: archive::WINDOW,
        meaning: "how far back the metadata can be restored from the drives; off keeps no archive",
        default: || show_duration(archive::WINDOW_DEFAULT),
        storage: Storage::AsText { check: check_archive_window },
    },
    // `out-after`: It also applies to nodes. At most `7d`; less than `1min` needs `--force`. For planned work, use
    // `ashlar maintenance`. See `docs/operations/drives.md`.
    Spec {
        key: OUT_AFTER,
        meaning: "how long a drive may be down before its shards are rebuilt on other drives",
        default: || show_duration(Times::default().lost_after),
        storage: Storage::AsText { check: check_out_after },
    },
    // `background`: It sets how much all background jobs may slow down clients. See `docs/operations/drives.md`.
    Spec {
        key: BACKGROUND,
        meaning: "pace of repair and rebalancing while clients are busy: gentle, normal or fast",
        default: || Pace::default().name().to_owned(),
        storage: Storage::AsText {
            check: |value, _| {
                let pace = Pace::parse(value).ok_or_else(|| {
                    SettingError::Refused(format!("`{value}` is not a pace: use gentle, normal or fast"))
                })?;
                Ok(pace.name().to_owned())
            },
        },
    },
    // `new-bucket-access`: The owner of a blocked bucket can allow public access later. See
    // `docs/operations/buckets.md`.
    Spec {
        key: NEW_BUCKET_ACCESS,
        meaning: "whether policies and ACLs can make a new bucket public: open, or blocked as on AWS",
        default: || NewBuckets::default().name().to_owned(),
        storage: Storage::AsText {
            check: |value, _| {
                let access = NewBuckets::parse(value).ok_or_else(|| {
                    SettingError::Refused(format!("invalid value `{value}`: use open or blocked"))
                })?;
                Ok(access.name().to_owned())
            },
        },
    },
    // `new-bucket-history`: For example `7d`. Existing buckets do not change. See `docs/operations/history.md`.
    Spec {
        key: NEW_BUCKET_HISTORY,
        meaning: "how long a new bucket keeps deleted and overwritten objects, or off",
        default: || OFF.to_owned(),
        storage: Storage::AsText {
            check: |value, _| {
                let is_off = value.trim().eq_ignore_ascii_case(OFF);
                let keep = if is_off { Duration::ZERO } else { parse_duration(value)? };
                if !keep.is_zero() && !KEEP_RANGE.contains(&keep) {
                    return Err(SettingError::Refused(format!(
                        "`{value}` must be from 1s to 36500d, or `off`"
                    )));
                }
                Ok(if keep.is_zero() { OFF.to_owned() } else { show_duration(keep) })
            },
        },
    },
    // `new-bucket-acls`: See `docs/operations/buckets.md`.
    of_s3_port!(
        StoreSetting::NewBucketAcls,
        "whether new buckets accept ACLs such as public-read: on or off",
    ),
    // `cors-origins`: See `docs/operations/buckets.md`.
    of_s3_port!(
        StoreSetting::CorsOrigins,
        "origins whose web pages may use buckets without CORS rules, ListBuckets and STS: a list, *, or off",
    ),
    // `minio-admin-over-http`: See `docs/operations/minio.md`.
    of_s3_port!(
        StoreSetting::MinioAdminOverHttp,
        "whether mc admin works from other machines without TLS: on or off",
    ),
    // `account-id`: They appear as `Account` and in `Arn`, for Terraform's AWS provider. Policies, ACLs and
    // `x-amz-expected-bucket-owner` still name users by their ids.
    of_s3_port!(
        StoreSetting::AccountId,
        "12 digits that GetCallerIdentity reports as the account; off reports the user's id",
    ),
    // `default-encryption`: `aes256` uses a store key. See `docs/operations/encryption.md`.
    Spec {
        key: DEFAULT_ENCRYPTION,
        meaning: "encryption of new objects when neither the request nor the bucket specifies one: none \
            or aes256",
        default: || NO_ENCRYPTION.to_owned(),
        storage: Storage::AsText {
            check: |value, _| match value.trim().to_ascii_lowercase().as_str() {
                known @ (NO_ENCRYPTION | AES256) => Ok(known.to_owned()),
                _ => Err(SettingError::Refused(format!("invalid value `{value}`: use none or aes256"))),
            },
        },
    },
    // `audit-bucket`: See `docs/operations/audit.md`.
    Spec {
        key: AUDIT_BUCKET,
        meaning: "bucket that receives a copy of each node's audit log, or none",
        default: || NO_BUCKET.to_owned(),
        storage: Storage::AsText {
            check: |value, _| match value.trim() {
                NO_BUCKET => Ok(NO_BUCKET.to_owned()),
                name => match BucketName::parse(name) {
                    Ok(name) => Ok(name.to_string()),
                    Err(error) => Err(SettingError::Refused(error.to_string())),
                },
            },
        },
    },
    // `inline-max`: At most `16 KiB`. See `docs/operations/metadata-groups.md`.
    Spec {
        key: inline::SETTING,
        meaning: "size up to which new objects are stored in the metadata instead of on the drives",
        default: || inline::show(INLINE_MAX),
        storage: Storage::AsText { check: |value, _| inline::check(value).map_err(SettingError::Refused) },
    },
    // `list-buckets`: Upgraded clusters keep `owned`. See `docs/operations/users.md`.
    Spec {
        key: LIST_BUCKETS,
        meaning: "buckets that ListBuckets shows: owned, or usable, which adds those that the user's policies allow \
            listing. New clusters set usable",
        default: || OWNED.to_owned(),
        storage: Storage::AsText {
            check: |value, _| match value.trim().to_ascii_lowercase().as_str() {
                known @ (OWNED | USABLE) => Ok(known.to_owned()),
                _ => Err(SettingError::Refused(format!("invalid value `{value}`: use usable or owned"))),
            },
        },
    },
    // `event-queue`: Less than `1 MiB` needs `--force`. See `docs/operations/events.md`.
    Spec {
        key: EVENT_QUEUE,
        meaning: "size of the event notifications that may wait in each metadata group; beyond it the oldest are lost",
        default: || exact_size(QUEUE_BYTES_DEFAULT),
        storage: Storage::AsText { check: check_event_queue },
    },
    // `log-level`: It needs no restart. Libraries, and modules that `ASHLAR_LOG` names, keep their levels.
    Spec {
        key: LOG_LEVEL,
        meaning: "log level of all nodes: error, warn, info or debug; default follows ASHLAR_LOG",
        default: || "default".to_owned(),
        storage: Storage::AsText {
            check: |value, _| match value.trim().to_ascii_lowercase().as_str() {
                known @ ("error" | "warn" | "info" | "debug" | "default") => Ok(known.to_owned()),
                _ => Err(SettingError::Refused(format!(
                    "invalid value `{value}`: use error, warn, info, debug or default"
                ))),
            },
        },
    },
    // `failure-domain`: Bootstrap chooses it. See `docs/operations/racks.md`.
    Spec {
        key: FAILURE_DOMAIN,
        meaning: "what shards and metadata voters are spread over: node, rack or zone",
        default: || FailureDomain::Node.to_string(),
        storage: Storage::InMap {
            show: |map| map.failure_domain().to_string(),
            set: |map, value, _| Ok(domains::set(map, domains::parse(value)?)?),
        },
    },
    // `metadata-groups`: See `docs/operations/metadata-groups.md`.
    Spec {
        key: group_count::SETTING,
        meaning: "number of metadata groups besides group 0, which can only rise; auto adds groups as the cluster grows",
        default: || group_count::AUTO.to_owned(),
        storage: Storage::AsText {
            check: |value, _| group_count::parse(value).map_err(SettingError::Refused),
        },
    },
    // `split-size`: At least `1 MiB`. See `docs/operations/split-buckets.md`.
    Spec {
        key: split_limits::SIZE,
        meaning: "metadata of one bucket in one group at which its keys are split automatically, or off",
        default: || exact_size(split_limits::SIZE_DEFAULT),
        storage: Storage::AsText {
            check: |value, _| {
                let size = split_limits::parse_size_limit(value).map_err(SettingError::Refused)?;
                Ok(size.map_or(split_limits::OFF.to_owned(), exact_size))
            },
        },
    },
    // `split-rate`: At least `50`. See `docs/operations/split-buckets.md`.
    Spec {
        key: split_limits::RATE,
        meaning: "writes a second to one bucket in one group at which its keys are split automatically, or off",
        default: || split_limits::RATE_DEFAULT.to_string(),
        storage: Storage::AsText {
            check: |value, _| {
                let rate = split_limits::parse_rate_limit(value).map_err(SettingError::Refused)?;
                Ok(rate.map_or(split_limits::OFF.to_owned(), |rate| rate.to_string()))
            },
        },
    },
];

/// In the largest unit that loses nothing.
fn exact_size(bytes: u64) -> String {
    let unit =
        [(30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(bits, _)| bytes.trailing_zeros() >= *bits);
    unit.map_or_else(|| bytes.to_string(), |(bits, unit)| format!("{} {unit}", bytes >> bits))
}

fn check_event_queue(value: &str, caution: Caution) -> Result<String, SettingError> {
    let bytes = parse_size(value).map_err(|error| SettingError::Refused(error.to_string()))?;
    if bytes < 1 << 20 && caution == Caution::Careful {
        return Err(SettingError::Refused(
            "with less than 1 MiB, a burst of writes loses events even if their target is up; use --force to set it anyway".into(),
        ));
    }
    Ok(exact_size(bytes))
}

const NO_ENCRYPTION: &str = "none";

fn parse_grace(value: &str) -> Result<Duration, SettingError> {
    let grace = parse_duration(value)?;
    if grace > GRACE_MAX {
        return Err(SettingError::Refused(
            "the grace period can be at most 366d, because space is freed only after it".into(),
        ));
    }
    Ok(grace)
}

fn set_read_grace(map: &mut ClusterMap, value: &str, caution: Caution) -> Result<(), SettingError> {
    let grace = parse_grace(value)?;
    if grace < READ_GRACE_MIN && caution == Caution::Careful {
        return Err(SettingError::Refused(
            "with less than 1s, deleting or replacing an object breaks downloads in progress; use --force \
             to set it anyway"
                .into(),
        ));
    }
    map.read_grace_ms = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
    Ok(())
}

fn check_backup_grace(value: &str, caution: Caution) -> Result<String, SettingError> {
    let grace = parse_grace(value)?;
    if grace < BACKUP_GRACE_MIN && caution == Caution::Careful {
        return Err(SettingError::Refused(
            "with less than 1h, a restored backup may lose objects that transitions or re-striping have moved; use \
             --force to set it anyway"
                .into(),
        ));
    }
    Ok(show_duration(grace))
}

fn check_archive_window(value: &str, caution: Caution) -> Result<String, SettingError> {
    match (value.trim().eq_ignore_ascii_case(archive::OFF), caution) {
        (false, _) => Ok(show_duration(parse_grace(value)?)),
        (true, Caution::Forced) => Ok(archive::OFF.to_owned()),
        (true, Caution::Careful) => Err(SettingError::Refused(
            "this deletes the metadata archive, and a restore then needs a backup; use --force to do so, or 0s to \
             keep only the newest state"
                .into(),
        )),
    }
}

fn check_out_after(value: &str, caution: Caution) -> Result<String, SettingError> {
    let time = parse_duration(value)?;
    if time > OUT_AFTER_MAX {
        return Err(SettingError::Refused(
            "out-after can be at most 7d, because redundancy is reduced until the rebuild; use \
             `ashlar maintenance start` for planned downtime"
                .into(),
        ));
    }
    if time < OUT_AFTER_MIN && caution == Caution::Careful {
        return Err(SettingError::Refused(
            "with less than 1min, restarting a node starts a rebuild of its data; use --force to set it \
             anyway"
                .into(),
        ));
    }
    Ok(show_duration(time))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::settings::{find, settings};
    use ashlar_placement::{Labels, Node, NodeState};
    use ashlar_types::ClusterId;

    fn map() -> ClusterMap {
        let node = Node {
            rpc: String::new(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        ClusterMap::forming(ClusterId(1), node)
    }

    #[test]
    fn the_read_grace_is_changed_within_reason() {
        let mut map = map();
        let shown = |map: &ClusterMap| settings(map, &ClusterSettings::default())[0].clone();
        assert_eq!((&*shown(&map).value, &*shown(&map).default), ("1h", "1h"));
        assert_eq!(find("Read_Grace").unwrap().key, "read-grace");
        let set = set_read_grace;
        set(&mut map, "90 Min", Caution::Careful).unwrap();
        assert_eq!((map.read_grace_ms, &*shown(&map).value), (5_400_000, "90min"));
        for (value, words) in [("0s", "--force"), ("500ms", "--force"), ("400d", "366d"), ("soon", "30s")] {
            let refused = set(&mut map, value, Caution::Careful).unwrap_err().to_string();
            assert!(refused.contains(words), "{value}: {refused}");
        }
        assert_eq!(map.read_grace_ms, 5_400_000, "what was refused changed nothing");
        set(&mut map, "0s", Caution::Forced).unwrap();
        assert_eq!(map.read_grace_ms, 0);
        assert!(find("read-grase").err().unwrap().to_string().contains("read-grace"));
    }

    #[test]
    fn a_silent_drive_has_a_reasonable_time() {
        assert_eq!(check_out_after("1 hour", Caution::Careful).unwrap(), "1h");
        for (value, words) in [("10s", "--force"), ("30d", "maintenance"), ("never", "30s")] {
            let refused = check_out_after(value, Caution::Careful).unwrap_err().to_string();
            assert!(refused.contains(words), "{value}: {refused}");
        }
        assert_eq!(check_out_after("10s", Caution::Forced).unwrap(), "10s");
    }
}
