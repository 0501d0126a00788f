//! Opens the connections of the HTTP client: directly or through the proxy, with TLS for `https`.

use crate::{
    dial::{bare, dial},
    outbound::Outbound,
    trust::Trust,
};
use ashlar_runtime::{ClockExt, Connection};
use futures_util::future::BoxFuture;
use http::Uri;
use hyper_util::{
    client::legacy::connect::{self, Connected, proxy::Tunnel},
    rt::TokioIo,
};
use rustls::pki_types::ServerName;
use std::{
    error::Error,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio_rustls::TlsConnector;
use tower_service::Service;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Connector {
    pub(crate) outbound: Outbound,
    pub(crate) trust: Trust,
}

pub(crate) struct Stream {
    io: TokioIo<Box<dyn Connection>>,
    /// The proxy reads the requests, which therefore have whole URLs.
    is_proxied: bool,
}

pub(crate) fn is_secure(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

/// The innermost cause of an error. The outer ones of hyper say little.
pub(crate) fn cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    error.source().filter(|_| !error.is::<io::Error>()).map_or(error, cause)
}

impl Connector {
    async fn open(self, url: Uri) -> io::Result<Stream> {
        let (env, host) = (&self.outbound.env, url.host().unwrap_or_default());
        let mut stream = if let Some(proxy) = self.outbound.settings.proxy_for(&url) {
            let mut direct = Self { outbound: Outbound::direct(env), trust: Trust::default() };
            let failed = |error: &(dyn Error + 'static)| {
                io::Error::other(format!("the proxy {}: {}", proxy.uri(), cause(error)))
            };
            if is_secure(&url) {
                let tunnel = Tunnel::new(proxy.uri().clone(), direct);
                let mut tunnel = proxy.basic_auth().cloned().into_iter().fold(tunnel, Tunnel::with_auth);
                tunnel.call(url.clone()).await.map_err(|error| failed(&error))?
            } else {
                Stream {
                    is_proxied: true,
                    ..direct.call(proxy.uri().clone()).await.map_err(|error| failed(&error))?
                }
            }
        } else {
            let port = url.port_u16().unwrap_or(if is_secure(&url) { 443 } else { 80 });
            let connection = dial(&*env.clock, host, port, |address| env.net.connect(address)).await?;
            Stream { io: TokioIo::new(connection), is_proxied: false }
        };
        if is_secure(&url) {
            let name = ServerName::try_from(bare(host).to_owned()).map_err(io::Error::other)?;
            let tls = TlsConnector::from(Arc::new(self.outbound.tls(&self.trust, host)));
            stream.io = TokioIo::new(Box::new(tls.connect(name, stream.io.into_inner()).await?));
        }
        Ok(stream)
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Stream>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let (clock, opening) = (Arc::clone(&self.outbound.env.clock), self.clone().open(url));
        Box::pin(async move {
            clock.timeout(CONNECT_TIME_MAX, opening).await.map_err(|_| io::ErrorKind::TimedOut)?
        })
    }
}

impl connect::Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied)
    }
}

impl hyper::rt::Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: hyper::rt::ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl hyper::rt::Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    /// Does not wait: a server that has stopped reading would keep the connection of a cancelled request for ever.
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        drop(Pin::new(&mut self.io).poll_shutdown(context));
        Poll::Ready(Ok(()))
    }
}
