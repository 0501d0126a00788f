//! Encrypted key files: Argon2id derives a key from a passphrase, and AES-256-GCM uses that key once.
//!
//! The file is text. Its first non-comment line has seven words:
//! `passphrase argon2id MEMORY_KIB PASSES LANES SALT BYTES`.

use argon2::{Algorithm, Argon2, Block, Params, Version};
use ashlar_runtime::Rng;
use base64::{Engine, engine::general_purpose::STANDARD};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use zeroize::{Zeroize, Zeroizing};

const COMMENT: &str = "# Keys of an Ashlar store, encrypted. `ashlar key unlock` opens them for a node that runs, unless Vault is named below.";
const KIND: [&str; 2] = ["passphrase", "argon2id"];
/// KiB, passes and lanes: the second choice of RFC 9106, for machines that have other work.
const COST: [u32; 3] = [64 << 10, 3, 4];
/// Higher costs indicate a damaged file and must not stall the node.
const COST_MAX: [u32; 3] = [1 << 20, 100, 100];
const SALT: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    #[error("the passphrase is wrong, or the file is damaged")]
    OtherPassphrase,
    #[error("the file is damaged: restore the copy made by `ashlar key backup`")]
    Damaged,
}

/// The line with parameters and ciphertext; `None` if the file is not encrypted.
fn line(text: &str) -> Option<&str> {
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    // A key named `passphrase` is followed by a single word.
    lines.next().filter(|line| line.split_whitespace().take(2).eq(KIND))
}

pub(super) fn is_sealed(text: &str) -> bool {
    line(text).is_some()
}

pub(super) fn seal(rng: &dyn Rng, passphrase: &str, text: &str) -> Result<String, SealError> {
    let mut salt = [0; SALT];
    rng.fill(&mut salt);
    let mut bytes = Zeroizing::new(text.as_bytes().to_vec());
    key(passphrase, COST, &salt)?
        .seal_in_place_append_tag(nonce(), Aad::empty(), &mut *bytes)
        .map_err(|_| SealError::Damaged)?;
    let [memory, passes, lanes] = COST;
    let (kind, salt, bytes) = (KIND.join(" "), STANDARD.encode(salt), STANDARD.encode(bytes.as_slice()));
    Ok(format!("{COMMENT}\n{kind} {memory} {passes} {lanes} {salt} {bytes}\n"))
}

/// Returns the plain text.
pub(super) fn open(passphrase: &str, text: &str) -> Result<Zeroizing<String>, SealError> {
    let words: Vec<&str> =
        line(text).ok_or(SealError::Damaged)?.split_whitespace().skip(KIND.len()).collect();
    let [memory, passes, lanes, salt, bytes] = words[..] else { return Err(SealError::Damaged) };
    let mut cost = [0; 3];
    for ((cost, word), max) in cost.iter_mut().zip([memory, passes, lanes]).zip(COST_MAX) {
        *cost = word.parse().ok().filter(|cost| *cost <= max).ok_or(SealError::Damaged)?;
    }
    let decode = |word| STANDARD.decode(word).map_err(|_| SealError::Damaged);
    let (salt, mut bytes) = (decode(salt)?, Zeroizing::new(decode(bytes)?));
    let opened = key(passphrase, cost, &salt)?.open_in_place(nonce(), Aad::empty(), &mut bytes);
    let opened = opened.map_err(|_| SealError::OtherPassphrase)?;
    str::from_utf8(opened).map(|text| Zeroizing::new(text.to_owned())).map_err(|_| SealError::Damaged)
}

fn key(passphrase: &str, [memory, passes, lanes]: [u32; 3], salt: &[u8]) -> Result<LessSafeKey, SealError> {
    let mut key = Zeroizing::new([0; 32]);
    let params = Params::new(memory, passes, lanes, Some(key.len())).map_err(|_| SealError::Damaged)?;
    // The key follows from the last blocks, and the library does not wipe those that it allocates.
    let mut blocks = vec![Block::new(); params.block_count()];
    let hashed = Argon2::new(Algorithm::Argon2id, Version::V0x13, params).hash_password_into_with_memory(
        passphrase.as_bytes(),
        salt,
        &mut *key,
        &mut blocks,
    );
    for block in &mut blocks {
        block.as_mut().zeroize();
    }
    hashed.map_err(|_| SealError::Damaged)?;
    let key = UnboundKey::new(&AES_256_GCM, &*key).expect("the length is that of the algorithm");
    Ok(LessSafeKey::new(key))
}

/// Each salt makes another key, which encrypts one text.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::rng::RealRng;

    #[test]
    fn only_the_passphrase_opens_keys() {
        let text = "# of 2026\nAAAA\nphotos BBBB\n";
        let sealed = seal(&RealRng, "correct horse", text).unwrap();
        assert!(is_sealed(&sealed) && !sealed.contains("photos"));
        assert_ne!(seal(&RealRng, "correct horse", text).unwrap(), sealed);
        assert_eq!(*open("correct horse", &sealed).unwrap(), text);
        // As an editor saves it.
        assert_eq!(*open("correct horse", &sealed.replace('\n', "\r\n")).unwrap(), text);
        assert_eq!(open("Correct horse", &sealed), Err(SealError::OtherPassphrase));
        assert_eq!(open("correct horse", &sealed.replace("65536", "4294967295")), Err(SealError::Damaged));
        let end = sealed.len() - 6;
        assert_eq!(open("correct horse", &sealed[..end]), Err(SealError::Damaged));
        for open in ["", "# passphrase argon2id\n", text, "passphrase AAAA\n"] {
            assert!(!is_sealed(open), "{open}");
        }
    }
}
