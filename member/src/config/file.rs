//! The keys of `node.toml` as they are written, and their validation into a `Config`.

use super::{
    AccessLogConfig, AccessLogTarget, CertificateFiles, Config, ConfigError, DriveConfig, MEMORY_LIMIT_MIN,
    SEGMENT_BYTES_MAX, Times, VaultConfig, check_advertised, console, default_memory_limit, parse_listen,
    website,
};
use crate::{
    size::parse_size,
    sizing::{Machine, Sizing, Tuning},
};
use ashlar_datapath::TagHashing;
use ashlar_placement::Labels;
use ashlar_s3api::{
    access_log::AccessLogFormat,
    proxies::{ProxySource, TrustedProxies},
};
use serde::{
    Deserialize, Deserializer,
    de::{self, DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor, value::MapAccessDeserializer},
};
use std::{
    fmt,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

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
    /// The header or protocol by which those proxies name the client. Default: `"x-forwarded-for"`.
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

/// Leaves out the lines of a syntax error that may quote the proxy's password.
fn without_passwords(message: &str) -> String {
    message.split_inclusive('\n').filter(|line| !line.contains('@')).collect()
}

impl Config {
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
