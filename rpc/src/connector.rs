//! Opens connections for tonic's channels over the sockets of the environment.

use crate::{
    RpcIdentity,
    refusals::Refusals,
    tls::stream::{Established, reason},
    tuning::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT},
};
use ashlar_runtime::{ClockExt, Connection, Elapsed, Env};
use http::Uri;
use hyper_util::rt::TokioIo;
use std::{
    future::Future,
    io,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::io::BufReader;
use tower_service::Service;

/// A connection attempt checks this often whether it is still polled: well before the server ends a stalled handshake.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay past a check after which an attempt counts as abandoned, not just late on a busy machine.
const ABANDONED_AFTER: Duration = Duration::from_millis(500);

/// No connection: whatever was to be sent over it has not reached the peer.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("invalid address {0}: expected host:port")]
    BadAddress(String),
    #[error("cannot resolve the host name of {address}")]
    Resolve {
        address: String,
        #[source]
        source: io::Error,
    },
    #[error("cannot connect to {address}")]
    Refused {
        address: String,
        #[source]
        source: io::Error,
    },
    #[error("timed out connecting to {0}")]
    Timeout(String),
    /// The peer is not one of this cluster, or does not take this node for one.
    #[error("cannot establish a TLS connection to {address}: {reason}")]
    Unsecured {
        address: String,
        reason: String,
        #[source]
        source: io::Error,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Connector {
    pub(crate) env: Env,
    pub(crate) identity: RpcIdentity,
    pub(crate) refusals: Arc<Refusals>,
}

type Stream = TokioIo<Box<dyn Connection>>;

impl Connector {
    /// A channel stops polling its attempt when the call is cancelled, and resumes it with the next call. By then
    /// the peer may be back, so the outcome of such an attempt is discarded.
    async fn connect(self, address: String) -> Result<Stream, ConnectError> {
        loop {
            if let Some(connection) = self.attempt(address.clone()).await? {
                return Ok(TokioIo::new(connection));
            }
        }
    }

    /// `None`: the attempt was abandoned for a while.
    async fn attempt(&self, address: String) -> Result<Option<Box<dyn Connection>>, ConnectError> {
        let connecting = self.env.net.connect(resolve(&address).await?);
        let connection = match self.attended(CONNECT_TIMEOUT, connecting).await {
            None => return Ok(None),
            Some(Ok(Ok(connection))) => connection,
            Some(Ok(Err(source))) => return Err(ConnectError::Refused { address, source }),
            Some(Err(Elapsed)) => return Err(ConnectError::Timeout(address)),
        };
        let Some(tls) = self.identity.tls() else { return Ok(Some(connection)) };
        let securing = tls.connect(connection, &address, &self.refusals);
        match self.attended(HANDSHAKE_TIMEOUT, securing).await {
            None => Ok(None),
            Some(Ok(Ok(connection))) => Ok(Some(connection)),
            Some(Ok(Err(source))) => {
                let reason = reason(&source);
                // Anything else is a broken connection, which passes.
                if source.kind() == io::ErrorKind::InvalidData {
                    self.refusals.refused_peer(&address, &reason);
                }
                Err(ConnectError::Unsecured { address, reason, source })
            }
            Some(Err(Elapsed)) => Err(ConnectError::Timeout(address)),
        }
    }

    /// The caller sets the deadline.
    pub(crate) async fn connect_for_payloads(&self, address: &str) -> Option<Established> {
        let connection = self.env.net.connect(resolve(address).await.ok()?).await.ok()?;
        match self.identity.tls() {
            Some(tls) => tls.connect_for_payloads(connection).await.ok(),
            None => Some(Established { tcp: BufReader::new(connection), tls: None }),
        }
    }

    /// `None`: the step was not polled for a while, so nobody was waiting for it.
    async fn attended<T>(
        &self,
        limit: Duration,
        step: impl Future<Output = T> + Send,
    ) -> Option<Result<T, Elapsed>> {
        let clock = &self.env.clock;
        let mut step = pin!(clock.timeout(limit, step));
        loop {
            let began = clock.monotonic();
            let result = clock.timeout(CHECK_INTERVAL, &mut step).await;
            if clock.monotonic() > began + CHECK_INTERVAL + ABANDONED_AFTER {
                return None;
            }
            if let Ok(result) = result {
                return Some(result);
            }
        }
    }
}

/// Literal addresses need no resolver, which keeps simulated networks free of it.
pub(crate) async fn resolve(address: &str) -> Result<SocketAddr, ConnectError> {
    if let Ok(literal) = address.parse() {
        return Ok(literal);
    }
    let failed = |source| ConnectError::Resolve { address: address.to_owned(), source };
    let mut found = tokio::net::lookup_host(address).await.map_err(failed)?;
    found.next().ok_or_else(|| ConnectError::BadAddress(address.to_owned()))
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = ConnectError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, ConnectError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            match uri.authority() {
                Some(authority) => connector.connect(authority.as_str().to_owned()).await,
                None => Err(ConnectError::BadAddress(uri.to_string())),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use tokio::net::TcpSocket;

    #[tokio::test]
    async fn an_abandoned_attempt_does_not_fail_the_next_call() {
        let env = Env::real();
        let refusals = Arc::new(Refusals::new(Arc::clone(&env.clock)));
        let connector = Connector { env, identity: RpcIdentity::unformed(), refusals };
        let peer = TcpSocket::new_v4().unwrap();
        peer.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let mut connecting = pin!(connector.connect(peer.local_addr().unwrap().to_string()));
        assert!(connecting.as_mut().now_or_never().is_none());
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(60)).await;
        tokio::time::resume();
        let _listening = peer.listen(1).unwrap();
        assert!(connecting.await.is_ok());
    }
}
