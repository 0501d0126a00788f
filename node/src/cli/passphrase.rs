//! Passphrases: typed by a person and not shown, or a line of standard input, as programs give them, or kept by Vault.

use ashlar_member::store_keys::{self, Keeper, Secret, TransitKey, Vault};
use async_trait::async_trait;
use std::{
    env,
    fs::File,
    io::{self, IsTerminal, Read, stdin},
    os::fd::AsFd,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

/// Shorter ones are found by trying.
const LEN_MIN: usize = 12;
/// A buffer that grows leaves a copy behind.
const LINE_CAPACITY: usize = 4096;

struct Person;

#[async_trait]
impl Keeper for Person {
    async fn recall(&self, _: &str) -> io::Result<Secret> {
        Ok(Secret { passphrase: known()?, receipt: None })
    }

    async fn choose(&self) -> io::Result<Secret> {
        Ok(Secret { passphrase: new()?, receipt: None })
    }
}

/// The keeper that a key file names.
pub(super) fn keeper_of(file: &Path) -> Box<dyn Keeper> {
    keeper(store_keys::transit_key(file))
}

/// Vault, with the variables of its own command line; without a key of it, the person who runs this.
pub(super) fn keeper(key: Option<TransitKey>) -> Box<dyn Keeper> {
    let Some(key) = key else { return Box::new(Person) };
    Box::new(Vault {
        key,
        token: env::var("VAULT_TOKEN").ok().map(Zeroizing::new),
        ca_file: env::var_os("VAULT_CACERT").map(PathBuf::from),
    })
}

/// That with which keys lie encrypted.
pub(super) fn known() -> io::Result<Zeroizing<String>> {
    said("Passphrase of the keys: ")
}

/// One for keys that are to lie encrypted, typed twice by people.
fn new() -> io::Result<Zeroizing<String>> {
    let passphrase = said("New passphrase: ")?;
    if passphrase.chars().count() < LEN_MIN {
        return Err(io::Error::other(format!("it needs {LEN_MIN} characters: take a few words")));
    }
    if stdin().is_terminal() && said("The same again: ")? != passphrase {
        return Err(io::Error::other("the two are not the same"));
    }
    Ok(passphrase)
}

fn said(prompt: &str) -> io::Result<Zeroizing<String>> {
    if stdin().is_terminal() {
        return rpassword::prompt_password(prompt).map(Zeroizing::new);
    }
    // Past the buffer of `Stdin`, which cannot be wiped, and byte by byte, since another passphrase may follow.
    let mut input = File::from(stdin().as_fd().try_clone_to_owned()?);
    let (mut line, mut byte) = (Zeroizing::new(Vec::with_capacity(LINE_CAPACITY)), [0]);
    while input.read(&mut byte)? == 1 && byte != *b"\n" {
        line.extend(byte);
    }
    let line = str::from_utf8(&line).map_err(io::Error::other)?.trim_end_matches('\r');
    if line.is_empty() {
        return Err(io::Error::other("standard input has none"));
    }
    Ok(Zeroizing::new(line.to_owned()))
}
