//! Address translation for nodes whose ports all changed at once.
//!
//! The cluster map has the addresses of the first run, and no node could announce its new one, because its
//! peers are not at their old addresses either. This process knows where each node listens now. The map's
//! addresses therefore stay as names, and connections to them are redirected.

use ashlar_runtime::{Connection, Listener, Net};
use async_trait::async_trait;
use std::{collections::BTreeMap, io, net::SocketAddr, path::Path, sync::Arc};

#[derive(Debug)]
pub(super) struct Moved {
    pub(super) net: Arc<dyn Net>,
    /// Current addresses, by the address in the cluster map.
    pub(super) now: BTreeMap<SocketAddr, SocketAddr>,
}

#[async_trait]
impl Net for Moved {
    async fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        self.net.listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Box<dyn Connection>> {
        self.net.connect(*self.now.get(&address).unwrap_or(&address)).await
    }

    async fn listen_unix(&self, path: &Path) -> io::Result<Box<dyn Listener>> {
        self.net.listen_unix(path).await
    }

    async fn connect_unix(&self, path: &Path) -> io::Result<Box<dyn Connection>> {
        self.net.connect_unix(path).await
    }
}
