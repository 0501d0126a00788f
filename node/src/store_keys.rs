//! `key_file`: the keys with which the store encrypts objects, a line each in Base64, after a name if clients choose it by one. The
//! first of a name encrypts, all decrypt. The file may lie encrypted with a passphrase, which a person or Vault keeps.

mod fingerprints;
mod keeper;
mod of_nodes;
mod report;
mod sealed;
mod vault;

pub(crate) use fingerprints::{Fingerprint, Fingerprints};
pub(crate) use keeper::{Keeper, Secret};
pub(crate) use of_nodes::{KeysOfNodes, NodeKeys};
pub(crate) use report::KeyReport;
pub(crate) use vault::{TransitKey, Vault};

use crate::{cluster::identity::write_durably, config::VaultConfig, text_file};
use ashlar_datapath::{Keyring, StoreKey};
use ashlar_runtime::{Disk, OpenMode, Rng, RngExt, rng::RealRng};
use base64::{Engine, engine::general_purpose::STANDARD};
use sealed::SealError;
use std::{
    fs, io,
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    #[error("cannot read {}; it must be a file that this user can read. `ashlar key new` makes one", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{}: line {line} is no key; each is 32 bytes in Base64, maybe after a name, as `ashlar key new` writes them", path.display())]
    Line { path: PathBuf, line: usize },
    #[error("{} has no key; `ashlar key new` adds one", path.display())]
    Empty { path: PathBuf },
    #[error(
        "the service has no credentials; {name:?} has to be named by LoadCredential= or LoadCredentialEncrypted= of its unit"
    )]
    NoCredentials { name: String },
    #[error(
        "{name:?} cannot be the name of a key: names have 1 to {NAME_MAX_LEN} letters, digits and `/_:.-`"
    )]
    Name { name: String },
    #[error("{} has no key {}", path.display(), name.as_ref().map_or_else(|| "without a name".into(), |name| format!("named {name}")))]
    NoSuchKey { path: PathBuf, name: Option<String> },
    #[error("these are the last keys of {}: remove the file, and `key_file` from the configuration", path.display())]
    LastKeys { path: PathBuf },
    #[error("cannot open {}", path.display())]
    Sealed { path: PathBuf, source: SealError },
    #[error("cannot read the token for Vault, {}", path.display())]
    Token { path: PathBuf, source: io::Error },
    #[error("no passphrase was taken")]
    Passphrase(#[source] io::Error),
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

/// Begins the name of something that systemd hands to the service, decrypted if need be: `LoadCredentialEncrypted=`.
const CREDENTIAL: &str = "credential:";

fn located(path: &Path) -> Result<PathBuf, KeyFileError> {
    let Some(name) = path.to_str().and_then(|path| path.strip_prefix(CREDENTIAL)) else {
        return Ok(path.to_owned());
    };
    let dir = std::env::var_os("CREDENTIALS_DIRECTORY");
    let dir = dir.ok_or_else(|| KeyFileError::NoCredentials { name: name.to_owned() })?;
    Ok(Path::new(&dir).join(name))
}

/// As long as the longest that S3 takes.
const NAME_MAX_LEN: usize = 2048;

/// What a key file says, and with which passphrase it is encrypted.
#[derive(Default)]
struct Opened {
    text: String,
    secret: Option<Secret>,
}

fn text_of(path: &Path) -> Result<String, KeyFileError> {
    text_file::read(path).map_err(|source| KeyFileError::Read { path: path.to_owned(), source })
}

async fn opened(path: &Path, keeper: &dyn Keeper) -> Result<Opened, KeyFileError> {
    let text = text_of(path)?;
    if !sealed::is_sealed(&text) {
        return Ok(Opened { text, secret: None });
    }
    let secret = keeper.recall(&text).await.map_err(KeyFileError::Passphrase)?;
    Ok(Opened { text: decrypted(path, text, &secret.passphrase)?, secret: Some(secret) })
}

fn decrypted(path: &Path, text: String, passphrase: &str) -> Result<String, KeyFileError> {
    if !sealed::is_sealed(&text) {
        return Ok(text);
    }
    sealed::open(passphrase, &text).map_err(|source| KeyFileError::Sealed { path: path.to_owned(), source })
}

/// Keeps owner and mode: root changes the file, and the user of the service reads it. Durable on return.
fn write(disk: &dyn Disk, path: &Path, text: &str) -> Result<(), KeyFileError> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let (temporary, failed) =
        (Path::new(&temporary), |source| KeyFileError::Write { path: path.to_owned(), source });
    if let Ok(before) = fs::metadata(path) {
        disk.open(temporary, OpenMode::Create).map_err(failed)?;
        chown(temporary, Some(before.uid()), Some(before.gid())).map_err(failed)?;
        // The owner must be able to write it below.
        fs::set_permissions(temporary, fs::Permissions::from_mode(before.mode() | 0o200)).map_err(failed)?;
    }
    write_durably(disk, temporary, path, text.as_bytes()).map_err(failed)
}

impl Opened {
    /// Encrypted if it has a secret. Durable on return.
    fn save(&self, disk: &dyn Disk, rng: &dyn Rng, path: &Path) -> Result<(), KeyFileError> {
        let Some(Secret { passphrase, receipt }) = &self.secret else { return write(disk, path, &self.text) };
        let mut text = sealed::seal(rng, passphrase, &self.text)
            .map_err(|source| KeyFileError::Sealed { path: path.to_owned(), source })?;
        text += &Fingerprints::of(&Keyring::new(&parse(path, &self.text)?)).to_comment();
        text.push('\n');
        text.extend(receipt.iter().flat_map(|line| [line, "\n"]));
        write(disk, path, &text)
    }
}

/// The key of Vault that keeps the passphrase of a file. `None` also for a file that cannot be read: opening it says why.
pub(crate) fn transit_key(path: &Path) -> Option<TransitKey> {
    Some(vault::receipt(&text_of(&located(path).ok()?).ok()?)?.0)
}

/// Asks Vault for the passphrase of a file; `None`: a person keeps it. Reads the token each time, since agents replace it.
pub(crate) async fn ask_vault(path: &Path, config: &VaultConfig) -> Result<Option<String>, KeyFileError> {
    let text = text_of(&located(path)?)?;
    let Some((key, _)) = vault::receipt(&text) else { return Ok(None) };
    let token = config.token_file.as_deref().map(located).transpose()?;
    let token =
        token.map(|path| text_file::read(&path).map_err(|source| KeyFileError::Token { path, source }));
    let vault = Vault { key, token: token.transpose()?, ca_file: config.ca_file.clone() };
    Ok(Some(vault.recall(&text).await.map_err(KeyFileError::Passphrase)?.passphrase))
}

/// The keys of a file; locked if it lies encrypted.
pub(crate) fn read(path: &Path) -> Result<Keyring, KeyFileError> {
    let path = &located(path)?;
    let text = text_of(path)?;
    let keyring = Keyring::locked();
    if !sealed::is_sealed(&text) {
        keyring.unlock_from(&some_keys(path, &text)?, path.clone(), digest(&text), RealRng.u64());
    }
    Ok(keyring)
}

/// Gives a locked keyring the keys of its file.
pub(crate) fn unlock(keyring: &Keyring, path: &Path, passphrase: &str) -> Result<(), KeyFileError> {
    let path = located(path)?;
    let text = text_of(&path)?;
    let digest = digest(&text);
    let keys = some_keys(&path, &decrypted(&path, text, passphrase)?)?;
    keyring.unlock_from(&keys, path, digest, RealRng.u64());
    Ok(())
}

fn digest(text: &str) -> [u8; 32] {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    *digest.as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

fn read_sealed(path: &Path, passphrase: &str) -> Result<Vec<StoreKey>, KeyFileError> {
    let path = &located(path)?;
    some_keys(path, &decrypted(path, text_of(path)?, passphrase)?)
}

/// Encrypts the file with a passphrase, or with another one than before. Gives how many keys it has.
pub(crate) async fn seal(
    disk: &dyn Disk,
    rng: &dyn Rng,
    path: &Path,
    old: &dyn Keeper,
    new: &dyn Keeper,
) -> Result<usize, KeyFileError> {
    let Opened { text, .. } = opened(path, old).await?;
    let keys = some_keys(path, &text)?.len();
    Opened { text, secret: Some(new.choose().await.map_err(KeyFileError::Passphrase)?) }
        .save(disk, rng, path)?;
    Ok(keys)
}

/// Adds a key behind the others, or makes the file. Gives how many of its name, or without one, there are then. Durable on return.
pub(crate) async fn add(
    disk: &dyn Disk,
    rng: &dyn Rng,
    path: &Path,
    name: Option<&str>,
    keeper: &dyn Keeper,
) -> Result<usize, KeyFileError> {
    if let Some(name) = name.filter(|name| !is_name(name)) {
        return Err(KeyFileError::Name { name: name.to_owned() });
    }
    let Opened { mut text, secret } = match opened(path, keeper).await {
        Err(KeyFileError::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            Opened::default()
        }
        found => found?,
    };
    let known = parse(path, &text)?.iter().filter(|known| known.name.as_deref() == name).count();
    let mut key = [0; 32];
    rng.fill(&mut key);
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    if let Some(name) = name {
        text += name;
        text.push(' ');
    }
    text += &STANDARD.encode(key);
    text.push('\n');
    Opened { text, secret }.save(disk, rng, path)?;
    Ok(known + 1)
}

/// A change of the keys that have one name, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edit {
    /// The last becomes the first, and so encrypts.
    Promote,
    /// All but the first go.
    EraseOld,
    EraseAll,
}

/// Changes a file, which an editor cannot where it lies encrypted. Gives how many keys of the name are left. Durable on return.
pub(crate) async fn edit(
    disk: &dyn Disk,
    rng: &dyn Rng,
    path: &Path,
    name: Option<&str>,
    edit: Edit,
    keeper: &dyn Keeper,
) -> Result<usize, KeyFileError> {
    let Opened { text, secret } = opened(path, keeper).await?;
    let is_meant = |line: &&str| key_of(line.trim()).is_some_and(|key| key.name.as_deref() == name);
    let (mut meant, others): (Vec<&str>, Vec<&str>) = text.lines().partition(is_meant);
    match edit {
        _ if meant.is_empty() => {
            return Err(KeyFileError::NoSuchKey { path: path.to_owned(), name: name.map(str::to_owned) });
        }
        Edit::Promote => meant.rotate_right(1),
        Edit::EraseOld => meant.truncate(1),
        Edit::EraseAll => meant.clear(),
    }
    let text: String = others.iter().chain(&meant).flat_map(|line| [line, "\n"]).collect();
    if parse(path, &text)?.is_empty() {
        return Err(KeyFileError::LastKeys { path: path.to_owned() });
    }
    Opened { text, secret }.save(disk, rng, path)?;
    Ok(meant.len())
}

/// Copies the keys to a file that is not there yet, encrypted if they are, and tells the mark of what the copy has. Durable on return.
pub(crate) async fn copy(
    disk: &dyn Disk,
    from: &Path,
    to: &Path,
    keeper: &dyn Keeper,
) -> Result<String, KeyFileError> {
    let from = &located(from)?;
    let Opened { text, secret } = opened(from, keeper).await?;
    some_keys(from, &text)?;
    let not_written = |source| KeyFileError::Write { path: to.to_owned(), source };
    if to.exists() {
        return Err(not_written(io::ErrorKind::AlreadyExists.into()));
    }
    let to = std::path::absolute(to).map_err(not_written)?;
    write(disk, &to, &text_of(from)?)?;
    let keys = read_sealed(&to, &secret.map(|secret| secret.passphrase).unwrap_or_default())?;
    Keyring::new(&keys).mark().ok_or(KeyFileError::Empty { path: to })
}

fn some_keys(path: &Path, text: &str) -> Result<Vec<StoreKey>, KeyFileError> {
    let keys = parse(path, text)?;
    if keys.is_empty() { Err(KeyFileError::Empty { path: path.to_owned() }) } else { Ok(keys) }
}

/// Lines that are empty or begin with `#` are no keys.
fn parse(path: &Path, text: &str) -> Result<Vec<StoreKey>, KeyFileError> {
    let lines = (1..).zip(text.lines().map(str::trim));
    let lines = lines.filter(|(_, text)| !text.is_empty() && !text.starts_with('#'));
    lines
        .map(|(line, text)| key_of(text).ok_or_else(|| KeyFileError::Line { path: path.to_owned(), line }))
        .collect()
}

fn key_of(line: &str) -> Option<StoreKey> {
    let (name, key) = match line.split_once(char::is_whitespace) {
        Some((name, key)) => (Some(name), key.trim_start()),
        None => (None, line),
    };
    let key = STANDARD.decode(key).ok()?.try_into().ok()?;
    name.is_none_or(is_name).then(|| StoreKey { name: name.map(str::to_owned), key })
}

fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/_:.-".contains(c);
    (1..=NAME_MAX_LEN).contains(&name.len()) && name.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealDisk;

    /// Says one passphrase, or none.
    struct Says(Option<&'static str>);

    #[async_trait::async_trait]
    impl Keeper for Says {
        async fn recall(&self, _: &str) -> io::Result<Secret> {
            self.choose().await
        }

        async fn choose(&self) -> io::Result<Secret> {
            Ok(Secret { passphrase: self.0.ok_or(io::ErrorKind::Unsupported)?.into(), receipt: None })
        }
    }

    #[tokio::test]
    async fn a_file_that_lies_encrypted_stays_so() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        let (first, second) = (&Says(Some("first one")), &Says(Some("second one")));
        add(&RealDisk, &RealRng, &path, None, &Says(None)).await.unwrap();
        let open = read(&path).unwrap();
        assert_eq!(seal(&RealDisk, &RealRng, &path, &Says(None), first).await.unwrap(), 1);
        assert!(read(&path).unwrap().is_locked());
        assert_eq!(Keyring::new(read_sealed(&path, "first one").unwrap()).mark(), open.mark());
        assert!(read_sealed(&path, "second one").is_err());
        assert!(add(&RealDisk, &RealRng, &path, Some("photos"), &Says(None)).await.is_err());
        add(&RealDisk, &RealRng, &path, Some("photos"), first).await.unwrap();
        seal(&RealDisk, &RealRng, &path, first, second).await.unwrap();
        let keys = Keyring::new(read_sealed(&path, "second one").unwrap());
        let copy_of = dir.path().join("copy");
        assert_eq!(copy(&RealDisk, &path, &copy_of, second).await.ok(), keys.mark());
        assert!(read(&copy_of).unwrap().is_locked());
    }

    #[tokio::test]
    async fn the_service_can_read_a_file_that_root_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        let access = || fs::metadata(&path).map(|file| (file.uid(), file.gid(), file.mode())).unwrap();
        add(&RealDisk, &RealRng, &path, None, &Says(None)).await.unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        if access().0 == 0 {
            chown(&path, Some(12), Some(34)).unwrap();
        }
        let before = access();
        add(&RealDisk, &RealRng, &path, None, &Says(None)).await.unwrap();
        assert_eq!(access(), before);
    }

    #[tokio::test]
    async fn keys_of_one_name_are_promoted_and_erased() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        let [one, two, three] = [1, 2, 3].map(|byte| STANDARD.encode([byte; 32]));
        fs::write(&path, format!("{one}\r\nphotos {two}\r\n{three}")).unwrap();
        for (name, change, is_done, left) in [
            (None, Edit::Promote, true, &[2, 3, 1][..]),
            (Some("fotos"), Edit::EraseAll, false, &[2, 3, 1]),
            (None, Edit::EraseOld, true, &[2, 3]),
            (Some("photos"), Edit::EraseAll, true, &[3]),
            (None, Edit::EraseAll, false, &[3]),
        ] {
            assert_eq!(edit(&RealDisk, &RealRng, &path, name, change, &Says(None)).await.is_ok(), is_done);
            assert_eq!(
                read_sealed(&path, "").unwrap().iter().map(|known| known.key[0]).collect::<Vec<_>>(),
                left
            );
        }
    }

    #[tokio::test]
    async fn keys_are_added_behind_those_that_are_there() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        assert!(matches!(read(&path), Err(KeyFileError::Read { .. })));
        assert_eq!(add(&RealDisk, &RealRng, &path, None, &Says(None)).await.unwrap(), 1);
        let first = fs::read_to_string(&path).unwrap();
        // As people save it.
        fs::write(&path, format!("\u{feff}# of 2026\r\n{}", first.trim())).unwrap();
        assert_eq!(add(&RealDisk, &RealRng, &path, None, &Says(None)).await.unwrap(), 2);
        assert_eq!(add(&RealDisk, &RealRng, &path, Some("photos"), &Says(None)).await.unwrap(), 1);
        for name in ["", "two words", "#photos"] {
            assert!(add(&RealDisk, &RealRng, &path, Some(name), &Says(None)).await.is_err(), "{name}");
        }
        let both = fs::read_to_string(&path).unwrap();
        let (keys, old) = (parse(&path, &both).unwrap(), parse(&path, &first).unwrap());
        assert_eq!(keys[0].key, old[0].key);
        assert_eq!(keys[2].name.as_deref(), Some("photos"));
        read(&path).unwrap();
        let copy_of = dir.path().join("copy");
        assert_eq!(copy(&RealDisk, &path, &copy_of, &Says(None)).await.ok(), read(&path).unwrap().mark());
        assert!(copy(&RealDisk, &path, &copy_of, &Says(None)).await.is_err(), "it is there already");
        fs::write(&path, format!("{both}c2hvcnQ=\n")).unwrap();
        assert!(read(&path).unwrap_err().to_string().contains("line 5"));
        assert!(add(&RealDisk, &RealRng, &path, None, &Says(None)).await.is_err());
        fs::write(&path, "# none\n").unwrap();
        assert!(matches!(read(&path), Err(KeyFileError::Empty { .. })));
    }
}
