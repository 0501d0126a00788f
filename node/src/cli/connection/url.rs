//! Endpoints without a scheme, such as `localhost:9000`.

use http::uri::Authority;
use std::net::IpAddr;

/// An endpoint as the user gave it, completed to a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cli) struct Url {
    pub(in crate::cli) text: String,
    /// `Some` if the user gave no scheme.
    pub(in crate::cli) assumed: Option<Scheme>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Scheme {
    Http,
    Https,
}

impl Url {
    /// Assumes `http` for loopback and `https` for all other hosts, so that signed requests never leave the
    /// machine unencrypted by default. Anything but a host and a port is left for the caller to parse.
    pub(in crate::cli) fn complete(endpoint: &str) -> Self {
        let endpoint = endpoint.trim();
        let Ok(authority) = endpoint.strip_suffix('/').unwrap_or(endpoint).parse::<Authority>() else {
            return Self { text: endpoint.to_owned(), assumed: None };
        };
        let host = authority.host().trim_matches(['[', ']']);
        if host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()) {
            Self { text: format!("http://{authority}"), assumed: Some(Scheme::Http) }
        } else {
            Self { text: format!("https://{authority}"), assumed: Some(Scheme::Https) }
        }
    }

    /// The same endpoint with the other scheme.
    pub(in crate::cli) fn alternative(&self) -> String {
        match self.text.strip_prefix("https://") {
            Some(rest) => format!("http://{rest}"),
            None => self.text.replacen("http://", "https://", 1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_is_assumed_to_be_unencrypted() {
        for (endpoint, url) in [
            ("localhost:9000", "http://localhost:9000"),
            (" 127.0.0.2:9000/ ", "http://127.0.0.2:9000"),
            ("[::1]:9000", "http://[::1]:9000"),
            ("n1:9000", "https://n1:9000"),
            ("192.0.2.7:9000", "https://192.0.2.7:9000"),
            ("localhost.example.net", "https://localhost.example.net"),
            ("localhost:1@n1:9000", "https://localhost:1@n1:9000"),
        ] {
            let completed = Url::complete(endpoint);
            let scheme = if url.starts_with("https") { Scheme::Https } else { Scheme::Http };
            assert_eq!((&*completed.text, completed.assumed), (url, Some(scheme)));
        }
        assert_eq!(Url::complete("localhost:9000").alternative(), "https://localhost:9000");
        assert_eq!(Url::complete("n1:9000").alternative(), "http://n1:9000");
    }

    #[test]
    fn everything_else_is_unchanged() {
        for endpoint in ["https://localhost:9000", "http://n1:9000/", "s3://photos", "n1:9000/photos", ""] {
            assert_eq!(Url::complete(endpoint), Url { text: endpoint.to_owned(), assumed: None });
        }
    }
}
