//! Entity tags.

use serde::{Deserialize, Serialize};
use std::fmt;

/// What tags a bucket gives to new objects and parts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ETagPolicy {
    /// The MD5 of the bytes, as clients expect it of S3.
    #[default]
    Md5,
    /// An opaque tag for bytes that came with a CRC-64/NVME or SHA-256 checksum: MD5 is then not computed, which is most of
    /// what a write costs the processor. Other bytes are tagged with their MD5 all the same.
    Opaque,
}

impl ETagPolicy {
    pub const ALL: [Self; 2] = [Self::Md5, Self::Opaque];

    /// As operators write it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Md5 => "md5",
            Self::Opaque => "opaque",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|policy| policy.name() == name)
    }
}

/// The tag of bytes that were written in one piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PieceTag {
    Md5([u8; 16]),
    /// Random: no two writes share it.
    Opaque([u8; 16]),
}

impl PieceTag {
    /// What the tag of a multipart object is computed from.
    pub fn bytes(self) -> [u8; 16] {
        match self {
            Self::Md5(bytes) | Self::Opaque(bytes) => bytes,
        }
    }
}

impl From<PieceTag> for ETag {
    /// An opaque tag ends in `-0`: clients take a tag with a dash for that of a multipart object and compare it with no MD5,
    /// and no multipart object has 0 parts.
    fn from(tag: PieceTag) -> Self {
        match tag {
            PieceTag::Md5(digest) => Self::from_md5(digest),
            PieceTag::Opaque(bytes) => Self::from_parts_md5(bytes, 0),
        }
    }
}

/// An entity tag without its quotes: the MD5 of the bytes in hex, `<md5 of part tags>-<parts>`, or opaque.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ETag(String);

impl ETag {
    pub fn from_md5(digest: [u8; 16]) -> Self {
        Self(format!("{:032x}", u128::from_be_bytes(digest)))
    }

    /// The tag of a multipart object from the MD5 over its parts' binary MD5s.
    pub fn from_parts_md5(digest: [u8; 16], parts: usize) -> Self {
        Self(format!("{:032x}-{parts}", u128::from_be_bytes(digest)))
    }

    /// Takes a tag as clients send it, with or without quotes; a weak prefix is dropped, because S3 compares tags
    /// strongly and stores no weak ones.
    pub fn parse(text: &str) -> Self {
        let text = text.trim();
        let text = text.strip_prefix("W/").unwrap_or(text);
        Self(text.trim_matches('"').to_owned())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The 16 bytes of a plain MD5 tag; `None` for a multipart or opaque one.
    pub fn md5(&self) -> Option<[u8; 16]> {
        if self.0.len() != 32 {
            return None;
        }
        let mut out = [0; 16];
        for (byte, pair) in out.iter_mut().zip(self.0.as_bytes().chunks(2)) {
            *byte = u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()?;
        }
        Some(out)
    }

    /// As HTTP wants it: in quotes.
    pub fn quoted(&self) -> String {
        ["\"", &self.0, "\""].concat()
    }
}

impl fmt::Display for ETag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_keeps_its_byte_order_and_leading_zeros() {
        let (digest, text) = (0x0102_u128.to_be_bytes(), "00000000000000000000000000000102");
        assert_eq!(ETag::from_md5(digest).as_str(), text);
        assert_eq!(ETag::from_parts_md5(digest, 3).as_str(), format!("{text}-3"));
    }

    #[test]
    fn tags_keep_their_digest_and_lose_their_quotes() {
        let tag = ETag::from_md5([0xab; 16]);
        assert_eq!(tag.quoted(), format!("\"{}\"", "ab".repeat(16)));
        assert_eq!(ETag::parse(&tag.quoted()), tag);
        assert_eq!(ETag::parse(&format!("W/{}", tag.quoted())), tag);
        assert_eq!(tag.md5(), Some([0xab; 16]));
        assert_eq!(ETag::from_parts_md5([1; 16], 3).md5(), None);
        assert_eq!(ETag::from(PieceTag::Md5([0xab; 16])), tag);
        let opaque = ETag::from(PieceTag::Opaque([0xab; 16]));
        assert_eq!((opaque.as_str(), opaque.md5()), (format!("{}-0", "ab".repeat(16)).as_str(), None));
    }
}
