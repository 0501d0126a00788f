//! Settings of the website port: `website_listen` and the table `[website]`.

use super::CertificateFiles;
use serde::Deserialize;
use std::{net::SocketAddr, path::PathBuf};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebsiteConfig {
    pub listen: SocketAddr,
    /// Below which each bucket has a host. Any other host is itself the name of a bucket.
    pub domain: Option<String>,
    /// `None` means plain HTTP.
    pub certificate: Option<CertificateFiles>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FileWebsite {
    /// With `"web.example.com"`, `blog.web.example.com` is the bucket `blog`. Default: the whole host name is the
    /// bucket.
    domain: Option<String>,
    /// A PEM file, as for the S3 port. Needs `tls_key`. Default: plain HTTP.
    tls_cert: Option<PathBuf>,
    /// A PEM file. Needs `tls_cert`.
    tls_key: Option<PathBuf>,
}

impl FileWebsite {
    /// An error is the key and its problem.
    pub(super) fn read(
        self,
        listen: Option<SocketAddr>,
    ) -> Result<Option<WebsiteConfig>, (&'static str, String)> {
        let Some(listen) = listen else {
            let missing = ("website_listen", "is required when [website] has settings".to_owned());
            return if self == Self::default() { Ok(None) } else { Err(missing) };
        };
        let certificate = match (self.tls_cert, self.tls_key) {
            (None, None) => None,
            (Some(chain), Some(key)) => Some(CertificateFiles { chain, key }),
            (None, Some(_)) => {
                return Err(("website.tls_cert", "is required when website.tls_key is set".into()));
            }
            (Some(_), None) => {
                return Err(("website.tls_key", "is required when website.tls_cert is set".into()));
            }
        };
        let label =
            |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        if let Some(domain) = self.domain.as_ref().filter(|domain| !domain.split('.').all(label)) {
            let problem = format!(
                "`{domain}` is not a domain such as \"web.example.com\", without scheme, port and `*`"
            );
            return Err(("website.domain", problem));
        }
        Ok(Some(WebsiteConfig {
            listen,
            domain: self.domain.map(|domain| domain.to_ascii_lowercase()),
            certificate,
        }))
    }
}
