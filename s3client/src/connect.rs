//! Opens connections, and keeps idle ones.

use crate::body::Sending;
use ashlar_runtime::{Connection, Env, TaskHandle, sync::lock};
use http::uri::Authority;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use std::{io, net::SocketAddr, sync::Mutex, time::Duration};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

const IDLE_MAX: usize = 256;
/// Shorter than the time after which stores close an idle connection.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15);

/// An S3 address.
#[derive(Clone)]
pub struct Endpoint {
    pub host: Authority,
    /// `None`: in the clear.
    pub tls: Option<TlsConnector>,
}

/// Dropping it closes the connection.
pub(crate) struct Open {
    pub(crate) sender: SendRequest<Sending>,
    _driver: TaskHandle,
}

pub(crate) struct Pool {
    pub(crate) env: Env,
    pub(crate) endpoint: Endpoint,
    /// Each with the time of its last use, the newest last.
    idle: Mutex<Vec<(Duration, Open)>>,
}

impl Pool {
    pub(crate) fn new(env: Env, endpoint: Endpoint) -> Self {
        Self { env, endpoint, idle: Mutex::default() }
    }

    pub(crate) async fn take(&self) -> io::Result<Open> {
        while let Some(mut open) = self.newest_idle() {
            if open.sender.ready().await.is_ok() {
                return Ok(open);
            }
        }
        let connection = self.dial().await?;
        let Some(tls) = &self.endpoint.tls else { return self.handshake(connection).await };
        let name = ServerName::try_from(self.name().to_owned()).map_err(io::Error::other)?;
        self.handshake(Box::pin(tls.connect(name, connection)).await?).await
    }

    pub(crate) fn give_back(&self, open: Open) {
        let mut idle = lock(&self.idle);
        if idle.len() < IDLE_MAX {
            idle.push((self.env.clock.monotonic(), open));
        }
    }

    fn newest_idle(&self) -> Option<Open> {
        let (mut idle, now) = (lock(&self.idle), self.env.clock.monotonic());
        idle.retain(|(used, _)| now < *used + IDLE_TIME_MAX);
        idle.pop().map(|(_, open)| open)
    }

    fn name(&self) -> &str {
        self.endpoint.host.host().trim_matches(['[', ']'])
    }

    async fn dial(&self) -> io::Result<Box<dyn Connection>> {
        let port =
            self.endpoint.host.port_u16().unwrap_or(if self.endpoint.tls.is_some() { 443 } else { 80 });
        let addresses: Vec<SocketAddr> = match self.name().parse() {
            Ok(address) => vec![SocketAddr::new(address, port)],
            Err(_) => tokio::net::lookup_host((self.name(), port)).await?.collect(),
        };
        let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
        for address in addresses {
            match self.env.net.connect(address).await {
                Ok(connection) => return Ok(connection),
                // A refusal says more than a later address that has no route.
                Err(_) if last.kind() == io::ErrorKind::ConnectionRefused => {}
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn handshake(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> io::Result<Open> {
        let (mut sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        // It reports its errors to the request that uses it.
        let _driver = self.env.tasks.spawn("s3-client", async move { drop(driver.await) });
        sender.ready().await.map_err(io::Error::other)?;
        Ok(Open { sender, _driver })
    }
}
