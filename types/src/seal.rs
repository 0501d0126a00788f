//! Encryption of a version's bytes: what is kept of it with the version, and how long encrypted bytes are.

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Plain bytes that are encrypted and authenticated together. With their tag they fill 64 KiB, as units of a shard do.
pub const SEGMENT_LEN: u64 = (64 << 10) - TAG_LEN;
pub const TAG_LEN: u64 = 16;
/// Before the first segment of a version, or of a part.
pub const SALT_LEN: u64 = 32;

/// Bytes that are kept of so many plain ones. Of none, none are.
pub fn sealed_len(len: u64) -> u64 {
    if len == 0 { 0 } else { SALT_LEN + segments_len(len) }
}

/// The same without the salt.
pub fn segments_len(len: u64) -> u64 {
    len + TAG_LEN * len.div_ceil(SEGMENT_LEN)
}

/// The plain bytes in segments of this length.
pub fn opened_len(segments_len: u64) -> u64 {
    segments_len.saturating_sub(TAG_LEN * segments_len.div_ceil(SEGMENT_LEN + TAG_LEN))
}

/// A key that a client brings with each request, and that is kept nowhere.
#[derive(Clone, PartialEq, Eq)]
pub struct CustomerKey {
    pub key: [u8; 32],
    /// By which clients know it.
    pub md5: [u8; 16],
}

impl fmt::Debug for CustomerKey {
    /// The key is never shown.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CustomerKey").finish_non_exhaustive()
    }
}

/// A key of the store that clients choose by its name, and what they say with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedKey {
    /// As the client wrote it.
    pub id: String,
    /// Canonical JSON of texts by their names. Who changes it on a drive makes the version unreadable.
    pub context: Option<String>,
    /// Whether the client asked for a key of the bucket, which spares requests to a key service. There are none here: it is kept to
    /// be shown again.
    pub bucket_key: bool,
}

impl NamedKey {
    /// The key of clients who name none.
    pub const DEFAULT: &str = "default";

    /// `aws/s3` is what AWS calls that key.
    pub fn is_default(name: &str) -> bool {
        matches!(name, Self::DEFAULT | "aws/s3")
    }

    /// The name in an alias or an ARN, as tools write them: `arn:aws:kms:us-east-1:111122223333:key/NAME`.
    /// The keyring and policies both use it, so that no spelling finds a key and passes a Deny of it.
    pub fn bare(id: &str) -> &str {
        let resource = if id.starts_with("arn:") { id.rsplit(':').next().unwrap_or(id) } else { id };
        resource.strip_prefix("key/").or_else(|| resource.strip_prefix("alias/")).unwrap_or(resource)
    }
}

/// How a new version is to be encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SealWith {
    #[default]
    Nothing,
    Customer(CustomerKey),
    /// With a key that the nodes have.
    Store,
    /// With the one of that name.
    Named(NamedKey),
}

/// What a reader has to open a version with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum OpenWith {
    /// What is said about the version is wanted, and not its bytes.
    #[default]
    Nothing,
    /// What the request for the bytes brings: a key, or none.
    Request(Option<CustomerKey>),
}

/// Whose key opens the key of a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sealer {
    Customer {
        md5: [u8; 16],
    },
    /// One of those that the nodes have.
    Store {
        key: [u8; 8],
    },
    /// One of those that clients know by name.
    Named {
        key: [u8; 8],
        chosen: NamedKey,
    },
}

/// How a version is encrypted. Kept as text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Seal {
    pub by: Sealer,
    /// The key of the version's bytes, encrypted itself.
    pub wrapped_key: Vec<u8>,
}

impl From<Seal> for String {
    fn from(seal: Seal) -> Self {
        seal.to_text()
    }
}

impl TryFrom<String> for Seal {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("the version's encryption metadata was written by a newer release")
    }
}

impl Seal {
    /// As records keep it: words with a space between them.
    pub(crate) fn to_text(&self) -> String {
        let (whose, name) = match &self.by {
            Sealer::Customer { md5 } => ("customer", &md5[..]),
            Sealer::Store { key } => ("store", &key[..]),
            Sealer::Named { key, .. } => ("named", &key[..]),
        };
        let text =
            format!("{whose} {} {}", STANDARD_NO_PAD.encode(name), STANDARD_NO_PAD.encode(&self.wrapped_key));
        let Sealer::Named { chosen: NamedKey { id, context, bucket_key }, .. } = &self.by else {
            return text;
        };
        let context = context.as_ref().map_or_else(|| "-".to_owned(), |text| STANDARD_NO_PAD.encode(text));
        format!("{text} {} {context} {}", STANDARD_NO_PAD.encode(id), u8::from(*bucket_key))
    }

    /// `None`: a later release wrote it, or nobody did.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let whose = words.next()?;
        let bytes = |word: Option<&str>| STANDARD_NO_PAD.decode(word?).ok();
        let (name, wrapped_key) = (bytes(words.next())?, bytes(words.next())?);
        let text = |word| String::from_utf8(bytes(word)?).ok();
        let by = match whose {
            "customer" => Sealer::Customer { md5: name.try_into().ok()? },
            "store" => Sealer::Store { key: name.try_into().ok()? },
            "named" => {
                let id = text(words.next())?;
                let context = match words.next()? {
                    "-" => None,
                    word => Some(text(Some(word))?),
                };
                let bucket_key = match words.next()? {
                    "0" => false,
                    "1" => true,
                    _ => return None,
                };
                let chosen = NamedKey { id, context, bucket_key };
                Sealer::Named { key: name.try_into().ok()?, chosen }
            }
            _ => return None,
        };
        words.next().is_none().then_some(Self { by, wrapped_key })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seals_are_kept_as_text() {
        let seal = Seal { by: Sealer::Customer { md5: [7; 16] }, wrapped_key: vec![1, 2, 3] };
        let text = seal.to_text();
        assert_eq!(text, "customer BwcHBwcHBwcHBwcHBwcHBw AQID");
        assert_eq!(Seal::parse(&text), Some(seal));
        let seal = Seal { by: Sealer::Store { key: [7; 8] }, wrapped_key: vec![1, 2, 3] };
        assert_eq!(seal.to_text(), "store BwcHBwcHBwc AQID");
        assert_eq!(Seal::parse(&seal.to_text()), Some(seal));
        let named = |context: Option<&str>, bucket_key| {
            let chosen = NamedKey { id: "k".into(), context: context.map(str::to_owned), bucket_key };
            Seal { by: Sealer::Named { key: [7; 8], chosen }, wrapped_key: vec![1, 2, 3] }
        };
        assert_eq!(named(None, true).to_text(), "named BwcHBwcHBwc AQID aw - 1");
        for seal in [named(None, true), named(Some("{}"), false)] {
            assert_eq!(Seal::parse(&seal.to_text()), Some(seal));
        }
        for other in [
            "",
            "customer",
            "named BwcHBwcHBwc AQID",
            "named BwcHBwcHBwc AQID aw - 2",
            "named BwcHBwcHBwc AQID aw - 1 1",
            "customer BwcH AQID",
            "store BwcH AQID",
            "new BwcH AQID",
            &format!("{text} more"),
        ] {
            assert_eq!(Seal::parse(other), None, "{other}");
        }
    }

    #[test]
    fn encrypted_bytes_are_a_little_longer() {
        for (len, sealed) in [
            (0, 0),
            (1, 49),
            (SEGMENT_LEN, (64 << 10) + 32),
            (SEGMENT_LEN + 1, (64 << 10) + 32 + 17),
            (5 << 30, (5 << 30) + 32 + 16 * 81_941),
        ] {
            assert_eq!(sealed_len(len), sealed, "{len}");
            assert_eq!(opened_len(segments_len(len)), len);
        }
    }
}
