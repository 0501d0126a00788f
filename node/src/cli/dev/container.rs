//! The store of the container image. Unlike a terminal, its output ends up in logs, and its environment defines the keys.

use super::{Dev, Keys, S3Profile};
use ashlar_admin::running::Running;
use ashlar_types::BucketName;
use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

impl Dev {
    pub(in crate::cli) fn for_container(
        dir: PathBuf,
        ready_file: PathBuf,
        keys: Option<Keys>,
        bucket: Option<BucketName>,
        console_port: Option<u16>,
    ) -> Self {
        let (access_key, secret_key) = keys.map(|keys| (keys.access_key, keys.secret_key)).unzip();
        Self {
            dir,
            nodes: None,
            drives: None,
            listen: (Ipv4Addr::UNSPECIFIED, 9000).into(),
            bucket,
            access_key,
            secret_key,
            ready_file: Some(ready_file),
            profile: None,
            read_grace: None,
            lifecycle_day: None,
            tls: false,
            s3_profile: S3Profile::Default,
            md5_alone: false,
            in_container: true,
            console_port,
        }
    }

    pub(super) fn greet_in_container(&self, keys: &Keys, is_new: bool) {
        println!("Ashlar is up on port {}, with its data in {}.", self.listen.port(), self.dir.display());
        if let Some(port) = self.console_port {
            println!("The console is at https://localhost:{port}, with a self-signed certificate.");
        }
        println!("access key  {}", keys.access_key);
        if is_new && self.secret_key.is_none() {
            println!("secret key  {}    (shown once)", keys.secret_key);
        }
        if self.secret_key.is_none() {
            println!("To replace these keys, set ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY.");
        }
    }
}

/// Revokes root's former key. The file changes last, so that the next start completes an interrupted change.
pub(super) async fn replace_key(running: &Running, dir: &Path, old: &Keys, new: &Keys) -> anyhow::Result<()> {
    if old.access_key != new.access_key && running.gateway.stored_key(&old.access_key).await?.is_some() {
        running.gateway.delete_access_key(old.access_key.clone()).await?;
    }
    new.store(&*running.env.disk, dir)
}
