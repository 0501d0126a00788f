//! `node.toml`: the configuration of one node. Parsed, validated, then immutable; unknown keys fail.
//!
//! Cluster-wide settings are in `cluster::settings`.

mod console;
mod s3_port;
mod times;
mod website;

pub use console::ConsoleConfig;
pub use s3_port::{AccessLogConfig, AccessLogTarget, CertificateFiles, CertificateFilesError};
pub use times::Times;
pub use website::WebsiteConfig;

use crate::{
    size::parse_size,
    sizing::{Machine, Sizing, Tuning},
    text_file,
};
use ashlar_datapath::TagHashing;
use ashlar_placement::Labels;
use ashlar_preflight::system::System;
use ashlar_s3api::{
    access_log::AccessLogFormat,
    proxies::{ProxySource, TrustedProxies},
};
use ashlar_types::limits::{GIB, MIB};
use serde::{
    Deserialize, Deserializer,
    de::{self, DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor, value::MapAccessDeserializer},
};
use std::{
    fmt,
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

/// The comments of these fields, and of the tables below them, are the text of `docs/reference/settings.md`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    /// Holds the node's identity, its metadata and its admin socket, `admin.sock`.
    data_dir: PathBuf,
    /// The directories that store shards: at least one, and ideally one per device. Each is a table, or a plain path.
    #[serde(deserialize_with = "drives")]
    drives: Vec<FileDrive>,
    /// The address for S3 clients.
    s3_listen: Listen,
    /// The address for other nodes, with mutual TLS. See `docs/operations/tls.md`.
    rpc_listen: Listen,
    /// The `HOST:PORT` that other nodes connect to. Required if `rpc_listen` is `0.0.0.0` or `[::]`. Default:
    /// `rpc_listen`.
    rpc_advertise: Option<String>,
    /// The `HOST:PORT` of other nodes, for when all addresses change at once. See `docs/operations/disaster.md`.
    #[serde(default)]
    rpc_peers: Vec<String>,
    /// The URL that `ashlar status` and tools show. Default: `s3_listen`, with the host of `rpc_advertise` in place
    /// of `0.0.0.0` or `[::]`.
    s3_advertise: Option<String>,
    /// Serves `/metrics` and the health checks at `/health/...`, without authentication: keep it on an internal
    /// network. See `docs/operations/metrics.md`. Default: off.
    metrics_listen: Option<Listen>,
    /// Serves static websites. See `docs/operations/websites.md`. Default: off.
    website_listen: Option<Listen>,
    /// The port of `website_listen`.
    #[serde(default)]
    website: website::FileWebsite,
    /// Serves the web console. See `docs/operations/console.md`. Default: off.
    console_listen: Option<Listen>,
    /// The port of `console_listen`.
    #[serde(default)]
    console: console::FileConsole,
    /// The node's failure domains. See `docs/operations/racks.md`.
    #[serde(default)]
    labels: FileLabels,
    /// The store keys for encryption at rest, the same on all nodes. See `docs/operations/encryption.md`. Default:
    /// none, so only SSE-C is available.
    key_file: Option<PathBuf>,
    /// Access to the Vault that `key_file` names. See `docs/operations/encryption.md`.
    #[serde(default)]
    vault: VaultConfig,
    /// Connections to remotes, identity providers, event targets and Vault. See `docs/operations/configuration.md`.
    #[serde(default)]
    outbound: ashlar_outbound::Settings,
    /// The limit for all buffers of the process, at least 256 MiB. Requests beyond it wait or are refused. See
    /// `docs/operations/sizing.md`. Default: a quarter of the memory of the machine or cgroup.
    memory_limit: Option<Size>,
    /// Overrides counts that the node derives from its processors (P), its open file limit (F) and `memory_limit`.
    /// Every value is at least 1. Thread counts and `peer_connections` are at most 255. See
    /// `docs/operations/sizing.md`.
    #[serde(default)]
    tuning: Tuning,
    /// The port of `s3_listen`. See `docs/operations/s3-port.md`.
    #[serde(default)]
    s3: FileS3,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileDrive {
    /// The drive's directory.
    path: PathBuf,
    /// Keeps two directories on one disk from counting its space twice. Default: the device's size, divided among
    /// this node's directories on it.
    capacity: Option<Size>,
}

/// Accepts `{ path = "/mnt/d1" }` or the bare path. An untagged enum would hide errors inside the table.
fn drives<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<FileDrive>, D::Error> {
    struct Drive;

    impl<'de> DeserializeSeed<'de> for Drive {
        type Value = FileDrive;

        fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<FileDrive, D::Error> {
            deserializer.deserialize_any(self)
        }
    }

    impl<'de> Visitor<'de> for Drive {
        type Value = FileDrive;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a directory such as \"/mnt/d1\" or { path = \"/mnt/d1\" }")
        }

        fn visit_str<E: de::Error>(self, path: &str) -> Result<FileDrive, E> {
            Ok(FileDrive { path: path.into(), capacity: None })
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<FileDrive, A::Error> {
            FileDrive::deserialize(MapAccessDeserializer::new(map))
        }
    }

    struct Drives;

    impl<'de> Visitor<'de> for Drives {
        type Value = Vec<FileDrive>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list of directories such as [\"/mnt/d1\", \"/mnt/d2\"]")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<FileDrive>, A::Error> {
            let mut drives = Vec::new();
            while let Some(drive) = list.next_element_seed(Drive)? {
                drives.push(drive);
            }
            Ok(drives)
        }
    }

    deserializer.deserialize_seq(Drives)
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct FileLabels {
    /// The name of the node's rack.
    #[serde(default)]
    rack: String,
    /// The name of the node's zone.
    #[serde(default)]
    zone: String,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct FileS3 {
    /// Enables virtual-hosted style: with `"s3.example.com"`, `photos.s3.example.com` is the bucket `photos`. Needs a
    /// wildcard in DNS and in the certificate. Path style keeps working. Default: path style only.
    domain: Option<String>,
    /// The region reported to clients. Signatures may use any region. Default: `us-east-1`.
    region: Option<String>,
    /// Signature Version 2 covers neither the body nor most headers. boto3 and AWS CLI 1 use it for presigned URLs
    /// and forms. `false` refuses those too; `true` also accepts it in headers, for old clients. Default: presigned
    /// URLs and forms only.
    sigv2: Option<bool>,
    /// Accepts SSE-C keys over plain HTTP. See `docs/operations/encryption.md`.
    #[serde(default)]
    customer_keys_over_http: bool,
    /// Issues temporary credentials to other machines over plain HTTP. See `docs/operations/logins.md`.
    #[serde(default)]
    sts_over_http: bool,
    /// The addresses and networks of proxies that may name the client and its transport. See
    /// `docs/operations/proxies.md`.
    #[serde(default)]
    trusted_proxies: Vec<String>,
    /// How those proxies name the client. Default: `"x-forwarded-for"`.
    proxy_source: Option<ProxySource>,
    /// The server certificate followed by its chain, as PEM. Needs `tls_key`. Default: plain HTTP.
    tls_cert: Option<PathBuf>,
    /// The unencrypted private key, as PEM (PKCS #8, PKCS #1 or SEC1). Needs `tls_cert`.
    tls_key: Option<PathBuf>,
    /// The file that gets one line per request, or `"-"` for standard output.
    access_log: Option<PathBuf>,
    /// The format of those lines. Default: `"json"`.
    access_log_format: Option<FileFormat>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum FileFormat {
    Json,
    Common,
}

impl FileS3 {
    fn certificate(&self) -> Result<Option<CertificateFiles>, (&'static str, String)> {
        match (&self.tls_cert, &self.tls_key) {
            (None, None) => Ok(None),
            (Some(chain), Some(key)) => Ok(Some(CertificateFiles { chain: chain.clone(), key: key.clone() })),
            (None, Some(_)) => Err(("s3.tls_cert", "is required when s3.tls_key is set".into())),
            (Some(_), None) => Err(("s3.tls_key", "is required when s3.tls_cert is set".into())),
        }
    }

    fn proxies(&self) -> Result<TrustedProxies, String> {
        if self.proxy_source.is_some() && self.trusted_proxies.is_empty() {
            return Err("is required when s3.proxy_source is set".into());
        }
        TrustedProxies::new(&self.trusted_proxies, self.proxy_source.unwrap_or_default())
    }

    fn domain(&self) -> Result<Option<String>, String> {
        let Some(domain) = &self.domain else { return Ok(None) };
        let label =
            |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        if domain.contains('.') && domain.split('.').all(label) {
            return Ok(Some(domain.to_ascii_lowercase()));
        }
        Err(format!("`{domain}` is not a domain such as \"s3.example.com\", without scheme and port"))
    }

    fn access_log(&self) -> Result<Option<AccessLogConfig>, (&'static str, String)> {
        let format = match &self.access_log_format {
            Some(FileFormat::Common) => AccessLogFormat::Common,
            Some(FileFormat::Json) | None => AccessLogFormat::Json,
        };
        match &self.access_log {
            Some(path) if path.as_os_str() == "-" => {
                Ok(Some(AccessLogConfig { to: AccessLogTarget::StandardOutput, format }))
            }
            Some(path) => Ok(Some(AccessLogConfig { to: AccessLogTarget::File(path.clone()), format })),
            None if self.access_log_format.is_some() => Err((
                "s3.access_log",
                "is required when s3.access_log_format is set: give a path, or \"-\" for standard output"
                    .into(),
            )),
            None => Ok(None),
        }
    }
}

/// Bytes as a number or as text with a unit: `1073741824`, `"512 MiB"`, `"4GB"`.
#[derive(Deserialize)]
#[serde(untagged)]
enum Size {
    Bytes(u64),
    Text(String),
}

impl Size {
    fn bytes(&self) -> Result<u64, String> {
        match self {
            Self::Bytes(bytes) => Ok(*bytes),
            Self::Text(text) => parse_size(text).map_err(|error| error.to_string()),
        }
    }
}

/// An address to listen on: `0.0.0.0:9000`, `:9000` for all addresses of the machine, or `localhost:9000`.
struct Listen(SocketAddr);

impl<'de> Deserialize<'de> for Listen {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        parse_listen(&text, Ipv4Addr::UNSPECIFIED).map(Self).map_err(D::Error::custom)
    }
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

/// Leaves out the lines of a syntax error that may quote the proxy's password.
fn without_passwords(message: &str) -> String {
    message.split_inclusive('\n').filter(|line| !line.contains('@')).collect()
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

    /// `path` only names the file in errors.
    pub fn parse(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let file: File = toml::from_str(text).map_err(|error| ConfigError::Syntax {
            path: path.to_owned(),
            message: without_passwords(&error.to_string()),
        })?;
        let wrong = |key, problem: String| ConfigError::Value { path: path.to_owned(), key, problem };
        let (s3_listen, rpc_listen) = (file.s3_listen.0, file.rpc_listen.0);

        let trusted_proxies = file.s3.proxies().map_err(|problem| wrong("s3.trusted_proxies", problem))?;
        file.outbound.check().map_err(|problem| wrong("outbound", problem.to_string()))?;
        if file.drives.is_empty() {
            return Err(wrong(
                "drives",
                "list at least one directory: drives = [{ path = \"/mnt/d1\" }]".into(),
            ));
        }
        let mut drives = Vec::new();
        for drive in file.drives {
            if drives.iter().any(|other: &DriveConfig| other.path == drive.path) {
                return Err(wrong("drives", format!("{} is listed twice", drive.path.display())));
            }
            let capacity = match drive.capacity {
                Some(size) => Some(size.bytes().map_err(|problem| wrong("drives", problem))?),
                None => None,
            };
            drives.push(DriveConfig { path: drive.path, capacity });
        }
        match &file.rpc_advertise {
            Some(address) => check_advertised(address).map_err(|problem| wrong("rpc_advertise", problem))?,
            None if rpc_listen.ip().is_unspecified() => {
                return Err(wrong(
                    "rpc_advertise",
                    format!(
                        "is required when rpc_listen is {rpc_listen}: give the host:port at which other \
                         nodes reach this one"
                    ),
                ));
            }
            None => {}
        }
        for address in &file.rpc_peers {
            check_advertised(address).map_err(|problem| wrong("rpc_peers", problem))?;
        }
        let s3_schemes = ["http://", "https://"];
        if let Some(url) = &file.s3_advertise
            && !s3_schemes.iter().any(|scheme| url.len() > scheme.len() && url.starts_with(scheme))
        {
            return Err(wrong("s3_advertise", format!("`{url}` is not a URL such as \"http://n1:9000\"")));
        }
        let s3_certificate = file.s3.certificate().map_err(|(key, problem)| wrong(key, problem))?;
        let s3_domain = file.s3.domain().map_err(|problem| wrong("s3.domain", problem))?;
        let access_log = file.s3.access_log().map_err(|(key, problem)| wrong(key, problem))?;
        let memory_limit = match file.memory_limit {
            Some(size) => size.bytes().map_err(|problem| wrong("memory_limit", problem))?,
            None => default_memory_limit(),
        };
        if memory_limit < MEMORY_LIMIT_MIN {
            return Err(wrong("memory_limit", format!("is {memory_limit} bytes; give at least 256 MiB")));
        }
        Ok(Self {
            sizing: Sizing::new(Machine::real(), memory_limit, drives.len(), file.tuning),
            data_dir: file.data_dir,
            drives,
            s3_listen,
            rpc_listen,
            rpc_advertise: file.rpc_advertise,
            rpc_peers: file.rpc_peers,
            s3_advertise: file.s3_advertise,
            metrics_listen: file.metrics_listen.map(|listen| listen.0),
            console: file
                .console
                .read(file.console_listen.map(|listen| listen.0))
                .map_err(|(key, problem)| wrong(key, problem))?,
            website: file
                .website
                .read(file.website_listen.map(|listen| listen.0))
                .map_err(|(key, problem)| wrong(key, problem))?,
            labels: Labels { rack: file.labels.rack, zone: file.labels.zone },
            key_file: file.key_file,
            vault: file.vault,
            outbound: file.outbound,
            memory_limit,
            segment_bytes_max: SEGMENT_BYTES_MAX,
            region: file.s3.region.unwrap_or_else(|| "us-east-1".into()),
            s3_certificate,
            access_log,
            s3_domain,
            sigv2: file.s3.sigv2,
            customer_keys_over_http: file.s3.customer_keys_over_http,
            sts_over_http: file.s3.sts_over_http,
            trusted_proxies,
            conformance: false,
            tag_hashing: TagHashing::default(),
            times: Times::default(),
        })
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
