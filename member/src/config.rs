//! `node.toml`: the configuration of one node. Parsed, validated, then immutable; unknown keys fail.
//!
//! Cluster-wide settings are in `cluster::settings`.

mod console;
mod file;
mod s3_port;
mod times;
mod website;

pub use console::ConsoleConfig;
pub use s3_port::{AccessLogConfig, AccessLogTarget, CertificateFiles, CertificateFilesError};
pub use times::Times;
pub use website::WebsiteConfig;

use crate::{sizing::Sizing, text_file};
use ashlar_datapath::TagHashing;
use ashlar_placement::Labels;
use ashlar_preflight::system::System;
use ashlar_s3api::proxies::TrustedProxies;
use ashlar_types::limits::{GIB, MIB};
use serde::Deserialize;
use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

/// Segment size of a drive, unless the drive is too small to have enough of them.
const SEGMENT_BYTES_MAX: u64 = 1 << 30;
/// Assumed where the machine's memory cannot be read.
const MEMORY_UNKNOWN: u64 = 4 * GIB;
/// Below this a node cannot hold its metadata and the rows of a few concurrent requests.
pub const MEMORY_LIMIT_MIN: u64 = 256 * MIB;

/// A validated node configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Identity, metadata groups and the admin socket.
    pub data_dir: PathBuf,
    pub drives: Vec<DriveConfig>,
    pub s3_listen: SocketAddr,
    pub rpc_listen: SocketAddr,
    /// `host:port` under which other nodes reach this one; default: `rpc_listen`.
    pub rpc_advertise: Option<String>,
    /// `host:port` of other nodes, for when all addresses have changed at once.
    pub rpc_peers: Vec<String>,
    /// URL under which clients reach this node, for status and tools; default: the host of `rpc_advertise`
    /// and the port of `s3_listen`.
    pub s3_advertise: Option<String>,
    pub metrics_listen: Option<SocketAddr>,
    /// `None`: this node serves no websites.
    pub website: Option<WebsiteConfig>,
    /// `None`: this node serves no console.
    pub console: Option<ConsoleConfig>,
    pub labels: Labels,
    /// Keys for encryption at rest; `None` disables it.
    pub key_file: Option<PathBuf>,
    pub vault: VaultConfig,
    pub outbound: ashlar_outbound::Settings,
    /// Bytes of buffers of this process, all roles together.
    pub memory_limit: u64,
    pub sizing: Sizing,
    /// Upper bound of the segment size when a drive is formatted.
    pub segment_bytes_max: u64,
    /// Region name reported to clients. Signatures may use any region.
    pub region: String,
    /// TLS certificate of the S3 port; `None` means plain HTTP.
    pub s3_certificate: Option<CertificateFiles>,
    /// A line for each S3 request, besides the log of the process.
    pub access_log: Option<AccessLogConfig>,
    /// Domain for virtual-hosted-style requests; `None` allows path-style only.
    pub s3_domain: Option<String>,
    /// Whether requests may be signed by Signature Version 2, which is weak; `None`: URLs and forms alone.
    pub sigv2: Option<bool>,
    /// Whether clients may send keys for their objects over HTTP.
    pub customer_keys_over_http: bool,
    /// Whether other machines get temporary credentials over HTTP.
    pub sts_over_http: bool,
    pub trusted_proxies: TrustedProxies,
    /// Answers as the conformance suite wants them where it differs from AWS; `dev` only.
    pub conformance: bool,
    /// For comparative measurements; `dev` only.
    pub tag_hashing: TagHashing,
    /// Only simulations change the defaults.
    pub times: Times,
}

#[derive(Clone, Debug)]
pub struct DriveConfig {
    pub path: PathBuf,
    /// Bytes; default: the device's size, divided between the directories that share it.
    pub capacity: Option<u64>,
}

/// Access to the Vault that `key_file` names, if it names one.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VaultConfig {
    /// `credential:NAME` reads the token from systemd. Default: no token is sent, for an agent that adds its own.
    pub token_file: Option<PathBuf>,
    /// Vault's CA or its own certificate, as PEM or DER. Default: the system's CA certificates.
    pub ca_file: Option<PathBuf>,
}

/// Why a configuration is not usable; the text says what to do.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read {}; pass --config PATH of a readable file", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{}: {message}", path.display())]
    Syntax { path: PathBuf, message: String },
    #[error("{}: `{key}`: {problem}", path.display())]
    Value { path: PathBuf, key: &'static str, problem: String },
}

/// `all` is used when the text has no host.
pub fn parse_listen(text: &str, all: Ipv4Addr) -> Result<SocketAddr, String> {
    let text = text.trim();
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let wrong =
        || format!("`{text}` is not an address to listen on, such as 0.0.0.0:9000, :9000 or localhost:9000");
    let (host, port) = text.rsplit_once(':').unwrap_or(("", text));
    let port = port.parse::<u16>().map_err(|_| wrong())?;
    match host.to_ascii_lowercase().as_str() {
        "" | "*" => Ok(SocketAddr::new(all.into(), port)),
        "localhost" => Ok(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port)),
        _ => Err(wrong()),
    }
}

impl Config {
    /// The addresses to listen on, each with its configuration key.
    pub fn listeners(&self) -> Vec<(&'static str, SocketAddr)> {
        [("s3_listen", self.s3_listen), ("rpc_listen", self.rpc_listen)]
            .into_iter()
            .chain(self.metrics_listen.map(|address| ("metrics_listen", address)))
            .chain(self.website.as_ref().map(|website| ("website_listen", website.listen)))
            .chain(self.console.as_ref().map(|console| ("console_listen", console.listen)))
            .collect()
    }

    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text =
            text_file::read(path).map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
        Self::parse(path, &text)
    }
}

/// `host:port` that others can connect to.
pub fn check_advertised(address: &str) -> Result<(), String> {
    if let Ok(literal) = address.parse::<SocketAddr>() {
        if literal.ip().is_unspecified() || literal.port() == 0 {
            return Err(format!("other nodes cannot connect to {address}: give a specific address and port"));
        }
        return Ok(());
    }
    let name = |host: &str| {
        !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '.')
    };
    match address.rsplit_once(':') {
        Some((host, port)) if name(host) && port.parse().is_ok_and(|port: u16| port != 0) => Ok(()),
        Some(_) | None => Err(format!("`{address}` is not an address of the form host:port")),
    }
}

/// A quarter of the memory available to this process, within the limit of its cgroup.
pub fn default_memory_limit() -> u64 {
    let usable = System::real().memory().usable_bytes().unwrap_or(MEMORY_UNKNOWN);
    (usable / 4).max(MEMORY_LIMIT_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_s3api::access_log::AccessLogFormat;
    use ashlar_types::limits::TIB;

    const GOOD: &str = r#"
        data_dir = "/var/lib/ashlar"
        drives = [{ path = "/mnt/d1" }, { path = "/mnt/d2", capacity = "1 TiB" }]
        s3_listen = "0.0.0.0:9000"
        rpc_listen = "127.0.0.1:9100"
        labels = { rack = "r1" }
        memory_limit = "1GiB"
    "#;

    fn parse(text: &str) -> Result<Config, ConfigError> {
        Config::parse(Path::new("node.toml"), text)
    }

    #[test]
    fn a_good_file_is_taken_as_written() {
        let config = parse(GOOD).unwrap();
        assert_eq!(config.drives[1].capacity, Some(TIB));
        assert_eq!((config.labels.rack.as_str(), config.memory_limit), ("r1", GIB));
    }

    #[test]
    fn a_file_may_be_as_short_as_people_write_it() {
        let config = parse(
            r#"
            data_dir = "d"
            drives = ["/mnt/d1", { path = "/mnt/d2", capacity = "10GB" }]
            s3_listen = ":9000"
            rpc_listen = "localhost:9100"
            "#,
        )
        .unwrap();
        let drives: Vec<_> =
            config.drives.iter().map(|drive| (drive.path.to_str(), drive.capacity)).collect();
        assert_eq!(drives, [(Some("/mnt/d1"), None), (Some("/mnt/d2"), Some(10_000_000_000))]);
        let addresses = [config.s3_listen, config.rpc_listen].map(|address| address.to_string());
        assert_eq!(addresses, ["0.0.0.0:9000", "127.0.0.1:9100"]);
    }

    #[test]
    fn mistakes_are_named() {
        for (change, expected) in [
            (GOOD.replace("labels", "lables"), "lables"),
            (GOOD.replace("rack", "rak"), "rak"),
            (GOOD.replace("\"1GiB\"", "\"1GX\""), "`gx` is not a unit"),
            (GOOD.replace("\"1GiB\"", "1000"), "at least 256 MiB"),
            (GOOD.replace("/mnt/d2", "/mnt/d1"), "listed twice"),
            (GOOD.replace("9000\"", "9000x\""), "s3_listen"),
            (GOOD.replace("0.0.0.0:9000", "n1:9000"), "localhost:9000"),
            (GOOD.replace("capacity", "capasity"), "capasity"),
            (GOOD.replace("[{ path = \"/mnt/d1\" }", "[1"), "/mnt/d1"),
            (format!("{GOOD}\ns3 = {{ domain = \"s3.example.com:9000\" }}"), "s3.domain"),
            (format!("{GOOD}\ns3 = {{ domain = \"s3\" }}"), "s3.domain"),
            (format!("{GOOD}\ns3 = {{ tls_cert = \"c.pem\" }}"), "s3.tls_key"),
            (format!("{GOOD}\ns3 = {{ tls_key = \"k.pem\" }}"), "s3.tls_cert"),
            (format!("{GOOD}\ns3 = {{ access_log_format = \"json\" }}"), "s3.access_log"),
            (format!("{GOOD}\ns3 = {{ access_log = \"-\", access_log_format = \"clf\" }}"), "clf"),
            (GOOD.replace("127.0.0.1:9100", "0.0.0.0:9100"), "rpc_advertise"),
            (GOOD.replace("127.0.0.1:9100", "[::]:9100"), "rpc_advertise"),
            (format!("{GOOD}\ntuning = {{ md5_threads = 4 }}"), "coding_threads"),
            (format!("{GOOD}\ntuning = {{ coding_threads = 0 }}"), "from 1 to 255"),
            (format!("{GOOD}\nrpc_peers = [\"n1\"]"), "rpc_peers"),
            (format!("{GOOD}\ns3_advertise = \"n1:9000\""), "s3_advertise"),
        ] {
            let error = parse(&change).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn tls_and_the_access_log_of_s3_are_turned_on_by_their_paths() {
        let config = parse(GOOD).unwrap();
        assert_eq!((config.s3_certificate, config.access_log), (None, None));
        let with = |keys: &str| parse(&format!("{GOOD}\ns3 = {{ {keys} }}")).unwrap();
        let config = with("tls_cert = \"c.pem\", tls_key = \"k.pem\", access_log = \"-\"");
        assert_eq!(
            config.s3_certificate,
            Some(CertificateFiles { chain: "c.pem".into(), key: "k.pem".into() })
        );
        let log = |to, format| Some(AccessLogConfig { to, format });
        assert_eq!(config.access_log, log(AccessLogTarget::StandardOutput, AccessLogFormat::Json));
        let config = with("access_log = \"a.log\", access_log_format = \"common\"");
        assert_eq!(config.access_log, log(AccessLogTarget::File("a.log".into()), AccessLogFormat::Common));
    }

    #[test]
    fn buckets_get_hosts_and_old_signatures_are_taken_only_where_it_is_said() {
        let config = parse(GOOD).unwrap();
        assert_eq!((config.s3_domain, config.sigv2), (None, None));
        let config = parse(&format!("{GOOD}\ns3 = {{ domain = \"S3.example.com\", sigv2 = true }}")).unwrap();
        assert_eq!((config.s3_domain.as_deref(), config.sigv2), (Some("s3.example.com"), Some(true)));
    }

    #[test]
    fn an_advertised_address_is_one_that_others_can_connect_to() {
        let listen = GOOD.replace("127.0.0.1:9100", "0.0.0.0:9100");
        let config = parse(&format!("{listen}\nrpc_advertise = \"n1.example:9100\"")).unwrap();
        assert_eq!(config.rpc_advertise.as_deref(), Some("n1.example:9100"));
        for good in ["10.0.0.1:9100", "[fd00::1]:9100", "n1:1"] {
            assert_eq!(check_advertised(good), Ok(()), "{good}");
        }
        for bad in
            ["", ":9100", "n1", "n1:", "n1:0", "n1:65536", "0.0.0.0:9100", "[::]:1", "10.0.0.1:0", "a b:1"]
        {
            assert!(check_advertised(bad).is_err(), "{bad}");
        }
    }
}
