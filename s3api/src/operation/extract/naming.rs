//! The key and the headers of the PutObject that a file of an archive stands for.

use crate::{
    archive::{File, Modified, invalid},
    error::S3Result,
    headers::{plain, text},
    target::parse_key,
};
use ashlar_types::{ObjectKey, limits::USER_METADATA_MAX_LEN};
use http::{HeaderMap, HeaderName, HeaderValue, header};

const PREFIX: &str = "x-amz-meta-minio-snowball-prefix";
const USER: &str = "x-amz-meta-";
/// The headers in which rclone and mc keep a file's time. `Last-Modified` cannot have it, because lifecycle and
/// retention count from that.
const RCLONE_TIME: &str = "x-amz-meta-mtime";
const MC_ATTRIBUTES: &str = "x-amz-meta-mc-attrs";
/// Beginnings of the headers that a file can bring in its PAX records. The request's encryption holds for all.
const OF_FILE: [&str; 12] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-acl",
    USER,
    "x-amz-object-lock-",
    "x-amz-storage-class",
    "x-amz-tagging",
    "x-amz-website-redirect-location",
];

pub(super) struct Naming {
    /// Empty, or ends with a slash.
    prefix: String,
    /// The request's headers without those that describe the archive itself.
    common: HeaderMap,
}

impl Naming {
    pub(super) fn of(request: &HeaderMap) -> S3Result<Self> {
        let is_of_archive = |name: &str| {
            name.starts_with("content-") && !matches!(name, "content-disposition" | "content-language")
                || name.contains("checksum")
                || name.starts_with(USER) && name.contains("snowball-")
                || [RCLONE_TIME, MC_ATTRIBUTES].contains(&name)
        };
        let common = request.iter().filter(|(name, _)| !is_of_archive(name.as_str()));
        let common = common.map(|(name, value)| (name.clone(), value.clone())).collect();
        let mut prefix = clean(text(request, PREFIX)?.unwrap_or_default())?;
        if !prefix.is_empty() {
            prefix.push('/');
        }
        Ok(Self { prefix, common })
    }

    pub(super) fn key(&self, file: &File) -> S3Result<ObjectKey> {
        let name = clean(&file.name)?;
        if name.is_empty() {
            return Err(invalid("a file has no name"));
        }
        parse_key(&format!("{}{name}", self.prefix))
    }

    pub(super) fn headers(&self, file: &File) -> S3Result<HeaderMap> {
        let mut headers = self.common.clone();
        if let Some(content_type) = mime_guess::from_path(&file.name).first_raw() {
            headers.insert(header::CONTENT_TYPE, plain(content_type));
        }
        for (record, value) in &file.records {
            add_record(&mut headers, record, value).ok_or_else(|| {
                invalid(format!("the PAX record {} is not supported", record.escape_debug()))
            })?;
        }
        if let Some(modified) = file.modified {
            add_time(&mut headers, modified);
        }
        Ok(headers)
    }
}

/// A path without empty components and `.`.
fn clean(path: &str) -> S3Result<String> {
    let components: Vec<&str> = path.split('/').filter(|component| !matches!(*component, "" | ".")).collect();
    if components.contains(&"..") {
        return Err(invalid(format!("the path {} contains \"..\"", path.escape_debug())));
    }
    Ok(components.join("/"))
}

/// `None`: the record asks for something that would not be done.
fn add_record(headers: &mut HeaderMap, record: &str, value: &[u8]) -> Option<()> {
    let Some(name) = record.strip_prefix("minio.metadata.") else {
        return (record != "minio.versionId").then_some(());
    };
    let name = HeaderName::try_from(name).ok()?;
    OF_FILE.iter().find(|known| name.as_str().starts_with(**known))?;
    headers.insert(name, HeaderValue::from_bytes(value).ok()?);
    Some(())
}

/// The file's own metadata comes first: it is not replaced, and not pushed over its limit.
fn add_time(headers: &mut HeaderMap, Modified { seconds, nanos }: Modified) {
    // mc restores a time only together with an access time, and takes a missing owner for root.
    let of_mc = format!("atime:{seconds}#{nanos}/gid:-1/mtime:{seconds}#{nanos}/uid:-1");
    let of_rclone = if nanos == 0 { seconds.to_string() } else { format!("{seconds}.{nanos:09}") };
    for (name, value) in [(RCLONE_TIME, of_rclone), (MC_ATTRIBUTES, of_mc)] {
        let used: usize = headers
            .iter()
            .filter_map(|(name, value)| Some(name.as_str().strip_prefix(USER)?.len() + value.len()))
            .sum();
        if used + name.len() - USER.len() + value.len() <= USER_METADATA_MAX_LEN {
            headers.entry(name).or_insert(plain(value));
        }
    }
}
