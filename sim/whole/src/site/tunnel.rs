//! A tunnel between two sites with both ends on loopback, as SSH has. Secrets may cross it, so the run needs no TLS.

use ashlar_runtime::{Connection, Env, Listener, TaskHandle, sync::lock};
use async_trait::async_trait;
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
};

pub(crate) const ENTRY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9001);

/// A listener whose connections all come from loopback.
#[derive(Debug)]
pub(super) struct Exit(pub(super) Box<dyn Listener>);

#[async_trait]
impl Listener for Exit {
    async fn accept(&self) -> io::Result<(Box<dyn Connection>, SocketAddr)> {
        Ok((self.0.accept().await?.0, ENTRY))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// The link is down while `other` has no address.
pub(super) async fn open(env: &Env, other: Arc<Mutex<Option<SocketAddr>>>) -> io::Result<TaskHandle> {
    let (listener, net, clock) = (env.net.listen(ENTRY).await?, Arc::clone(&env.net), Arc::clone(&env.clock));
    Ok(env.tasks.spawn("tunnel", async move {
        let (mut open, net) = (FuturesUnordered::new(), &net);
        loop {
            let accepted = tokio::select! {
                biased;
                accepted = listener.accept() => accepted.ok(),
                Some(_) = open.next() => None,
                () = clock.sleep(std::time::Duration::from_millis(200)) => None,
            };
            if lock(&other).is_none() {
                open.clear();
            }
            let Some(((mut client, _), other)) = accepted.zip(*lock(&other)) else { continue };
            open.push(async move {
                tokio::io::copy_bidirectional(&mut client, &mut net.connect(other).await?).await
            });
        }
    }))
}
