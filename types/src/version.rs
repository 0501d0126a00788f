//! S3 version ids.

use crate::{ids::Sequence, time::Timestamp};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// The id of an S3 version as clients see it: 32 characters `[A-Za-z0-9_-]` that carry the partition's sequence
/// (so that the version can be looked up) and a salt from the command (so that ids are not guessed), or `null`
/// for versions written while versioning was not enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum VersionId {
    Null,
    Id { sequence: Sequence, salt: u128 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a version id")]
pub struct VersionIdError;

/// Sequences that no bucket reaches. They mark an id of another store, whose 128 bits are the salt.
const UUID: Sequence = Sequence(u64::MAX - 1);
const HEX: Sequence = Sequence(u64::MAX - 2);

impl VersionId {
    /// Whether it is a UUID or 32 hexadecimal digits, which an import keeps.
    pub fn is_foreign(self) -> bool {
        matches!(self, Self::Id { sequence: UUID | HEX, .. })
    }

    /// The id that names a version of this time on every site. A `null` version takes it when a newer one arrives.
    #[must_use]
    pub fn unique(self, time: Timestamp) -> Self {
        if self == Self::Null { Self::Id { sequence: Sequence(0), salt: time.0.into() } } else { self }
    }

    pub fn is_uuid(self) -> bool {
        matches!(self, Self::Id { sequence: UUID, .. })
    }

    /// Our own ids begin with a capital letter, so none is taken for a foreign one.
    fn foreign(text: &str) -> Option<Self> {
        let (sequence, salt) = match text.len() {
            32 => (HEX, u128::from_str_radix(text, 16).ok()?),
            36 => (UUID, u128::from_str_radix(&text.replace('-', ""), 16).ok()?),
            _ => return None,
        };
        Some(Self::Id { sequence, salt }).filter(|id| id.to_string() == text)
    }
}

impl fmt::Display for VersionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Id { sequence: HEX, salt } => write!(f, "{salt:032x}"),
            Self::Id { sequence: UUID, salt } => {
                let hex = format!("{salt:032x}");
                write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
            }
            Self::Id { sequence, salt } => {
                let mut raw = [0; 24];
                raw[..8].copy_from_slice(&sequence.0.to_be_bytes());
                raw[8..].copy_from_slice(&salt.to_be_bytes());
                f.write_str(&URL_SAFE_NO_PAD.encode(raw))
            }
        }
    }
}

impl FromStr for VersionId {
    type Err = VersionIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "null" {
            return Ok(Self::Null);
        }
        if let Some(foreign) = Self::foreign(text) {
            return Ok(foreign);
        }
        let raw: [u8; 24] =
            URL_SAFE_NO_PAD.decode(text).ok().and_then(|v| v.try_into().ok()).ok_or(VersionIdError)?;
        let (sequence, salt) = raw.split_first_chunk::<8>().ok_or(VersionIdError)?;
        Ok(Self::Id {
            sequence: Sequence(u64::from_be_bytes(*sequence)),
            salt: u128::from_be_bytes(salt.try_into().map_err(|_| VersionIdError)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn ids_round_trip_as_32_safe_characters(sequence: u64, salt: u128) {
            let id = VersionId::Id { sequence: Sequence(sequence), salt };
            let text = id.to_string();
            prop_assert_eq!(text.len(), 32);
            prop_assert!(text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_'));
            prop_assert_eq!(text.parse(), Ok(id));
        }
    }

    #[test]
    fn ids_of_other_stores_keep_their_text() {
        for text in ["089a4a75-48ee-4f1b-af7b-0b7cc88c66aa", "070a9e9d35e5a1743e6fd89c8275c0f1"] {
            let id: VersionId = text.parse().unwrap();
            assert_eq!((id.is_foreign(), id.to_string().as_str()), (true, text));
        }
        assert!("089a4a7548ee-4f1b-af7b-0b7cc88c66aa-".parse::<VersionId>().is_err());
    }

    #[test]
    fn other_texts_are_refused() {
        for text in ["", "Null", "x", &"a".repeat(31), &"a".repeat(33), &"!".repeat(32)] {
            assert_eq!(text.parse::<VersionId>(), Err(VersionIdError), "{text}");
        }
        assert_eq!("null".parse(), Ok(VersionId::Null));
    }
}
