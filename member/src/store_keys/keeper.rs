//! The keeper of a key file's passphrase: a person, or Vault.

use async_trait::async_trait;
use std::io;
use zeroize::Zeroizing;

/// The passphrase of a key file.
pub struct Secret {
    pub passphrase: Zeroizing<String>,
    /// A plain-text line in the file from which the keeper recovers the passphrase. A person needs none.
    pub receipt: Option<String>,
}

#[async_trait]
pub trait Keeper: Send + Sync {
    /// The passphrase of a file with this text.
    async fn recall(&self, file: &str) -> io::Result<Secret>;

    /// A passphrase for a file that is to be encrypted.
    async fn choose(&self) -> io::Result<Secret>;
}
