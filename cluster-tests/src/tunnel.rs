//! TLS around a client that speaks in the clear: what goes in at one end comes out secured at the other, and only at a
//! server that shows the certificate which the tunnel trusts.

use anyhow::{Context, Result};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use std::{net::SocketAddr, path::Path, sync::Arc};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

/// Trusts the certificates of one file, as they are when it is made.
#[derive(Clone)]
pub struct Trust {
    connector: TlsConnector,
    server: SocketAddr,
}

impl Trust {
    /// `url`: as the server tells it, `https://` and an address.
    pub fn of(url: &str, certificates: &Path) -> Result<Self> {
        let address = url.strip_prefix("https://").with_context(|| format!("{url} is not secured"))?;
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_file_iter(certificates)? {
            roots.add(certificate?)?;
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self { connector: Arc::new(config).into(), server: address.parse()? })
    }

    /// Fails if the server shows another certificate.
    pub async fn connect(&self) -> Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(self.server).await?;
        Ok(self.connector.connect(ServerName::from(self.server.ip()), stream).await?)
    }
}

/// Open until it is dropped.
pub struct Tunnel {
    url: String,
    accepting: JoinHandle<()>,
}

impl Tunnel {
    pub async fn open(trust: Trust) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let accepting = tokio::spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                let trust = trust.clone();
                // Ends with its connection.
                tokio::spawn(async move {
                    if let Ok(mut far) = trust.connect().await {
                        let _ = copy_bidirectional(&mut near, &mut far).await;
                    }
                });
            }
        });
        Ok(Self { url, accepting })
    }

    /// The end in the clear.
    pub fn url(&self) -> &str {
        &self.url
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}
