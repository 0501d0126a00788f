//! Settings of the console: `console_listen` and the table `[console]`.

use super::CertificateFiles;
use serde::Deserialize;
use std::{net::SocketAddr, path::PathBuf};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleConfig {
    pub listen: SocketAddr,
    /// `None`: that of the S3 port, if it has one.
    pub certificate: Option<CertificateFiles>,
    /// The address in shared links. `None`: this node's S3 address.
    pub s3_url: Option<String>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FileConsole {
    /// A PEM file, as for the S3 port. Needs `tls_key`. Default: that of the S3 port.
    tls_cert: Option<PathBuf>,
    /// A PEM file. Needs `tls_cert`. Default: that of the S3 port.
    tls_key: Option<PathBuf>,
    /// The URL in shared links and commands, without a path. Default: this node's S3 address.
    s3_url: Option<String>,
}

impl FileConsole {
    /// An error is the key and its problem.
    pub(super) fn read(
        self,
        listen: Option<SocketAddr>,
    ) -> Result<Option<ConsoleConfig>, (&'static str, String)> {
        let is_origin = |url: &String| {
            url.parse().is_ok_and(|url: http::Uri| {
                matches!(url.scheme_str(), Some("http" | "https")) && url.path() == "/"
            })
        };
        let (key, problem) = match listen {
            None if self == Self::default() => return Ok(None),
            None => ("console_listen", "is required when [console] has settings"),
            _ if self.tls_cert.is_some() != self.tls_key.is_some() => {
                ("console.tls_cert", "must be set together with console.tls_key")
            }
            _ if !self.s3_url.iter().all(is_origin) => {
                ("console.s3_url", "must be an address such as \"https://s3.example.net\", without a path")
            }
            Some(listen) => {
                let certificate =
                    self.tls_cert.zip(self.tls_key).map(|(chain, key)| CertificateFiles { chain, key });
                return Ok(Some(ConsoleConfig { listen, certificate, s3_url: self.s3_url }));
            }
        };
        Err((key, problem.to_owned()))
    }
}
