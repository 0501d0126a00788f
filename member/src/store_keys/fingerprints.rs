//! Fingerprints identify store keys without revealing them. Versions carry the fingerprint of their key.

use ashlar_datapath::Keyring;
use ashlar_proto::node as wire;
use ashlar_types::Sealer;
use std::{collections::BTreeSet, fmt, str::FromStr};

/// Starts the comment in which a sealed file lists its fingerprints.
const COMMENT: &str = "# fingerprints:";
/// Follows the fingerprint of a key that encrypts, in that comment.
const ENCRYPTS: char = '*';

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(u64);

#[derive(Debug, thiserror::Error)]
#[error("a key fingerprint must be 16 hexadecimal digits")]
pub struct NoFingerprint;

impl Fingerprint {
    /// `None`: the client has the key.
    pub fn of(sealer: &Sealer) -> Option<Self> {
        match sealer {
            Sealer::Customer { .. } => None,
            Sealer::Store { key } | Sealer::Named { key, .. } => Some(Self::from(*key)),
        }
    }
}

impl From<[u8; 8]> for Fingerprint {
    fn from(mark: [u8; 8]) -> Self {
        Self(u64::from_be_bytes(mark))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for Fingerprint {
    type Err = NoFingerprint;

    fn from_str(text: &str) -> Result<Self, NoFingerprint> {
        let is_valid = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        u64::from_str_radix(text, 16).ok().filter(|_| is_valid).map(Self).ok_or(NoFingerprint)
    }
}

/// The keys of a file or of a running node. The order of the lines does not count beyond which keys encrypt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fingerprints {
    pub all: BTreeSet<Fingerprint>,
    /// The first key of each name.
    pub encrypting: BTreeSet<Fingerprint>,
}

impl Fingerprints {
    pub fn of(keyring: &Keyring) -> Self {
        Self {
            all: keyring.marks().map(Fingerprint::from).collect(),
            encrypting: keyring.encrypting_marks().map(Fingerprint::from).collect(),
        }
    }

    /// A line for a sealed file, so that a node can compare the file with its keys without the passphrase.
    pub(super) fn to_comment(&self) -> String {
        let mut line = COMMENT.to_owned();
        for key in &self.all {
            line += &format!(" {key}");
            line.extend(self.encrypting.contains(key).then_some(ENCRYPTS));
        }
        line
    }

    /// `None`: the file has no such line, or it is damaged.
    pub(super) fn from_comment(file: &str) -> Option<Self> {
        let mut found = Self::default();
        for word in file.lines().find_map(|line| line.strip_prefix(COMMENT))?.split_whitespace() {
            let key = word.trim_end_matches(ENCRYPTS).parse().ok()?;
            found.all.insert(key);
            found.encrypting.extend(word.ends_with(ENCRYPTS).then_some(key));
        }
        Some(found)
    }
}

impl From<Fingerprints> for wire::KeyFingerprints {
    fn from(keys: Fingerprints) -> Self {
        let numbers = |keys: BTreeSet<Fingerprint>| keys.into_iter().map(|key| key.0).collect();
        Self { all: numbers(keys.all), encrypting: numbers(keys.encrypting) }
    }
}

impl From<wire::KeyFingerprints> for Fingerprints {
    fn from(keys: wire::KeyFingerprints) -> Self {
        let set = |numbers: Vec<u64>| numbers.into_iter().map(Fingerprint).collect();
        Self { all: set(keys.all), encrypting: set(keys.encrypting) }
    }
}
