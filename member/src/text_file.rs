//! Reads text files written by people: UTF-8 with or without a byte-order mark, or UTF-16 with one, as
//! Windows saves them.

use anyhow::Context;
use ashlar_outbound::{Trust, TrustError};
use base64::{Engine, engine::general_purpose::STANDARD};
use std::{io, path::Path};
use zeroize::Zeroizing;

pub fn read(path: &Path) -> io::Result<String> {
    decode(&std::fs::read(path)?)
}

/// Leaves no copy of the text in memory.
pub fn read_secret(path: &Path) -> io::Result<Zeroizing<String>> {
    decode(&Zeroizing::new(std::fs::read(path)?)).map(Zeroizing::new)
}

/// Reads certificates in PEM or DER format, and returns them as PEM. A private key in the same file is left out.
pub fn read_certificates(path: &Path) -> anyhow::Result<String> {
    let pem = |der: &[u8]| {
        let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
        format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
    };
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let trust = match bytes[..] {
        // A sequence of at least 128 bytes.
        [0x30, 0x81..=0x83, ..] => Trust::parse(&pem(&bytes)).map_err(|_| TrustError::Empty),
        // The line end keeps an empty file from meaning the system's certificates.
        _ => {
            Trust::parse(&(decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into()) + "\n"))
        }
    };
    Ok(trust
        .with_context(|| format!("cannot use the CA file {}", path.display()))?
        .certificates()
        .map(pem)
        .collect())
}

pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (units, []) = bytes.as_chunks::<2>() else { return None };
        // A unit takes three bytes at most, so the string never moves.
        let mut text = String::with_capacity(3 * units.len());
        for character in char::decode_utf16(units.iter().map(|pair| unit(*pair))) {
            text.push(character.ok()?);
        }
        Some(text)
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => str::from_utf8(rest).ok().map(str::to_owned),
    };
    text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8 text: save it as UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_however_an_editor_saved_it() {
        let text = "zone = \"Köln\"";
        let wide = |unit: fn(u16) -> [u8; 2]| {
            std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(unit).collect::<Vec<u8>>()
        };
        let marked = [&[0xef, 0xbb, 0xbf], text.as_bytes()].concat();
        for bytes in [text.into(), marked, wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
            assert_eq!(decode(&bytes).unwrap(), text);
        }
        for bytes in [b"K\xf6ln".to_vec(), vec![0xff, 0xfe, b'a']] {
            assert!(decode(&bytes).unwrap_err().to_string().contains("UTF-8"));
        }
    }
}
