//! Passphrases: typed at a terminal without echo, read as a line of standard input, or kept by Vault.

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

/// Shorter passphrases can be guessed by brute force.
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

/// Vault, configured by the variables of its own CLI; without a transit key, the user.
pub(super) fn keeper(key: Option<TransitKey>) -> Box<dyn Keeper> {
    let Some(key) = key else { return Box::new(Person) };
    Box::new(Vault {
        outbound: ashlar_outbound::Outbound::direct(&ashlar_runtime::Env::real()),
        key,
        token: env::var("VAULT_TOKEN").ok().map(Zeroizing::new),
        ca_file: env::var_os("VAULT_CACERT").map(PathBuf::from),
    })
}

/// Asks for the passphrase of an encrypted key file.
pub(super) fn known() -> io::Result<Zeroizing<String>> {
    read("Key file passphrase: ")
}

/// Asks for a new passphrase, twice on a terminal.
fn new() -> io::Result<Zeroizing<String>> {
    let passphrase = read("New passphrase: ")?;
    if passphrase.chars().count() < LEN_MIN {
        return Err(io::Error::other(format!(
            "it must have at least {LEN_MIN} characters; use several words"
        )));
    }
    if stdin().is_terminal() && read("Repeat the passphrase: ")? != passphrase {
        return Err(io::Error::other("the passphrases do not match"));
    }
    Ok(passphrase)
}

fn read(prompt: &str) -> io::Result<Zeroizing<String>> {
    if stdin().is_terminal() {
        return rpassword::prompt_password(prompt).map(Zeroizing::new);
    }
    // Bypasses the buffer of `Stdin`, which cannot be wiped. Reads single bytes: another passphrase may
    // follow.
    let mut input = File::from(stdin().as_fd().try_clone_to_owned()?);
    let (mut line, mut byte) = (Zeroizing::new(Vec::with_capacity(LINE_CAPACITY)), [0]);
    while input.read(&mut byte)? == 1 && byte != *b"\n" {
        line.extend(byte);
    }
    let line = str::from_utf8(&line).map_err(io::Error::other)?.trim_end_matches('\r');
    if line.is_empty() {
        return Err(io::Error::other("standard input is empty; pass the passphrase as one line"));
    }
    Ok(Zeroizing::new(line.to_owned()))
}
