//! Copies one object within the cluster: with one request, or as a multipart upload that takes several steps.

use super::selection::Unfinished;
use crate::{
    client::field,
    format::{name, size},
    guard::text,
    params::{link, query},
    problem::{Problem, Result},
    visit::{Visit, bucket_path, object_path},
};
use ashlar_s3api::{replication::plain::encoded, xml::Element};
use ashlar_types::limits::{MIB, PART_NUMBER_MAX, PUT_MAX_LEN};
use futures_util::future::try_join_all;
use http::{HeaderMap, Request, StatusCode, request::Builder};
use maud::{Markup, PreEscaped, html};

const PART_BYTES_MIN: u64 = 64 * MIB;
const PARTS_AT_ONCE: usize = 4;
/// A copy gets these from its request, not from its source.
const KEPT_HEADERS: [&str; 4] = [
    "x-amz-storage-class",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-website-redirect-location",
];
/// A multipart upload also needs these, the user's metadata and the tags.
const CONTENT_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

pub(super) struct ObjectCopy<'a> {
    pub(super) visit: &'a Visit,
    /// An S3 path, which may name a version.
    pub(super) from: &'a str,
    pub(super) bucket: &'a str,
    pub(super) key: &'a str,
    pub(super) replaces: bool,
}

pub(super) enum Outcome {
    /// With the ETag of the source.
    Copied(String),
    /// The object is too large for one request, and nothing has been done.
    NeedsParts,
    Partly(Unfinished),
}

/// A multipart copy between two steps. The browser holds it.
struct Parts {
    upload: String,
    source_etag: String,
    /// The digest of the source's headers and tags, which can change while its ETag stays.
    digest: String,
    /// The algorithm of the source's checksum, such as `SHA256`. May be empty.
    algorithm: String,
    len: u64,
    /// The ETag of each copied part, a comma, and its checksum.
    copied: Vec<String>,
}

/// The source of a multipart copy, as it is now.
struct Description {
    headers: HeaderMap,
    /// As in `x-amz-tagging`.
    tags: String,
}

fn is_copied_header(name: &str) -> bool {
    KEPT_HEADERS.contains(&name) || CONTENT_HEADERS.contains(&name) || name.starts_with("x-amz-meta-")
}

impl Description {
    fn digest(&self) -> String {
        let copied = self.headers.iter().filter(|(name, _)| is_copied_header(name.as_str()));
        let mut lines = Vec::from_iter(copied.map(|(name, value)| format!("{name}: {value:?}")));
        lines.sort();
        lines.push(self.tags.clone());
        ashlar_hashing::sha256(lines.join("\n").as_bytes()).map(|byte| format!("{byte:02x}")).concat()
    }

    /// Empty for CRC64NVME, which every object has.
    fn algorithm(&self) -> String {
        let mut names = self.headers.keys().filter_map(|name| name.as_str().strip_prefix("x-amz-checksum-"));
        names.find(|name| !["type", "crc64nvme"].contains(name)).unwrap_or_default().to_ascii_uppercase()
    }
}

impl Parts {
    fn completion(&self) -> String {
        let element = |sum: &str| -> Markup {
            let tag = |slash: &str| PreEscaped(format!("<{slash}Checksum{}>", self.algorithm));
            html! { @if !sum.is_empty() { (tag("")) (sum) (tag("/")) } }
        };
        let parts = self.copied.iter().map(|part| part.split_once(',').unwrap_or((part, "")));
        super::transfer::completion(parts.map(|(etag, sum)| (etag, element(sum))))
    }
}

/// The first and the last byte of each part.
fn ranges(len: u64) -> impl Iterator<Item = (u64, u64)> {
    let part_len = len.div_ceil(PART_NUMBER_MAX.into()).max(PART_BYTES_MIN);
    (0..len.div_ceil(part_len))
        .map(move |index| (index * part_len, (index * part_len).saturating_add(part_len).min(len) - 1))
}

fn len_of(headers: &HeaderMap) -> u64 {
    text(headers, "content-length").parse().unwrap_or(0)
}

fn with_headers(request: Builder, source: &HeaderMap, is_kept: impl Fn(&str) -> bool) -> Builder {
    let kept = source.iter().filter(|(name, _)| is_kept(name.as_str()));
    kept.fold(request, |request, (name, value)| request.header(name, value))
}

impl ObjectCopy<'_> {
    fn target(&self) -> Result<String> {
        object_path(&bucket_path(self.bucket)?, self.key)
    }

    async fn source(&self) -> Result<HeaderMap> {
        let head = Request::head(self.from).header("x-amz-checksum-mode", "ENABLED");
        match self.visit.client.send(head, String::new()).await {
            Err(problem) if problem.status == StatusCode::BAD_REQUEST => {
                Err(Problem::invalid("It cannot be read without a customer's key. Use an S3 client."))
            }
            head => Ok(head?.into_parts().0.headers),
        }
    }

    fn reading(&self, target: String, etag: &str) -> Builder {
        Request::put(target).header("x-amz-copy-source", self.from).header("x-amz-copy-source-if-match", etag)
    }

    /// Sends a request that must not replace the destination without permission.
    async fn write(&self, request: Builder, document: String) -> Result<Element> {
        let request = if self.replaces { request } else { request.header("if-none-match", "*") };
        self.visit.client.result(request, document).await.map_err(|problem| match &*problem.code {
            "PreconditionFailed" if !self.replaces => Problem::new(
                problem.status,
                "The destination exists. Select Replace existing objects to replace it.",
            ),
            _ => problem,
        })
    }

    pub(super) async fn whole(&self) -> Result<Outcome> {
        let source = self.source().await?;
        if len_of(&source) > PUT_MAX_LEN {
            return Ok(Outcome::NeedsParts);
        }
        let etag = text(&source, "etag");
        let request =
            with_headers(self.reading(self.target()?, etag), &source, |name| KEPT_HEADERS.contains(&name));
        self.write(request, String::new()).await.map(|_| Outcome::Copied(etag.to_owned()))
    }

    /// Begins a multipart copy, or continues the one that the request carries. A failure aborts it.
    pub(super) async fn in_parts(&self) -> Result<Outcome> {
        let visit = self.visit;
        if !visit.has("upload") {
            return self.begin().await.map(|parts| self.partly(&parts));
        }
        let parts = Parts {
            upload: visit.get("upload").to_owned(),
            source_etag: visit.get("source").to_owned(),
            digest: visit.get("digest").to_owned(),
            algorithm: visit.get("algorithm").chars().filter(char::is_ascii_alphanumeric).collect(),
            len: visit.number("len")?,
            copied: visit.get("copied").split_whitespace().map(str::to_owned).collect(),
        };
        let target = link(&self.target()?, &[("uploadId", &parts.upload)]);
        let outcome = self.advance(parts, &target).await;
        if outcome.is_err() {
            // The copy's failure is the one to report. An upload that stays is under Unfinished uploads.
            let _ = visit.client.delete(target).await;
        }
        outcome
    }

    async fn describe(&self) -> Result<Description> {
        let headers = self.source().await?;
        let separator = if self.from.contains('?') { '&' } else { '?' };
        let tags = self.visit.client.get(format!("{}{separator}tagging", self.from)).await?;
        let pair = |tag: &Element| ["Key", "Value"].map(|name| encoded(field(tag, name))).join("=");
        let tags = Vec::from_iter(tags.children("TagSet").flat_map(Element::elements).map(pair));
        Ok(Description { headers, tags: tags.join("&") })
    }

    async fn begin(&self) -> Result<Parts> {
        let source = self.describe().await?;
        let (headers, algorithm) = (&source.headers, source.algorithm());
        let mut request = with_headers(Request::post(self.target()? + "?uploads"), headers, is_copied_header);
        if !source.tags.is_empty() {
            request = request.header("x-amz-tagging", &source.tags);
        }
        if !algorithm.is_empty() {
            // Only CRCs of parts combine into that of the whole object.
            let has_type = |name: &str| name == "x-amz-checksum-type" && algorithm.starts_with("CRC");
            request = with_headers(request, headers, has_type).header("x-amz-checksum-algorithm", &algorithm);
        }
        let begun = self.write(request, String::new()).await?;
        Ok(Parts {
            upload: field(&begun, "UploadId").to_owned(),
            source_etag: text(headers, "etag").to_owned(),
            digest: source.digest(),
            algorithm,
            len: len_of(headers),
            copied: Vec::new(),
        })
    }

    async fn advance(&self, mut parts: Parts, target: &str) -> Result<Outcome> {
        let next = ranges(parts.len).enumerate().skip(parts.copied.len()).take(PARTS_AT_ONCE);
        let copies = Vec::from_iter(next.map(|(index, (first, last))| {
            let request = self.reading(format!("{target}&partNumber={}", index + 1), &parts.source_etag);
            let request = request.header("x-amz-copy-source-range", format!("bytes={first}-{last}"));
            self.visit.client.result(request, String::new())
        }));
        let copied = try_join_all(copies).await.map_err(|problem| match &*problem.code {
            "PreconditionFailed" => Problem::new(problem.status, "It was replaced during the copy."),
            "NoSuchUpload" => Problem::new(StatusCode::CONFLICT, "Its upload was aborted during the copy."),
            _ => problem,
        })?;
        let checksum = format!("Checksum{}", parts.algorithm);
        parts
            .copied
            .extend(copied.iter().map(|part| [field(part, "ETag"), field(part, &checksum)].join(",")));
        if parts.copied.len() < ranges(parts.len).count() {
            return Ok(self.partly(&parts));
        }
        if self.describe().await?.digest() != parts.digest {
            return Err(Problem::new(StatusCode::CONFLICT, "Its tags or metadata changed during the copy."));
        }
        self.write(Request::post(target), parts.completion()).await?;
        Ok(Outcome::Copied(parts.source_etag))
    }

    fn partly(&self, parts: &Parts) -> Outcome {
        let copied = ranges(parts.len).nth(parts.copied.len()).map_or(parts.len, |(first, _)| first);
        Outcome::Partly(Unfinished {
            carried: query(&[
                ("upload", &parts.upload),
                ("source", &parts.source_etag),
                ("len", &parts.len.to_string()),
                ("digest", &parts.digest),
                ("algorithm", &parts.algorithm),
                ("copied", &parts.copied.join(" ")),
            ]),
            abort: link(
                "upload-abort",
                &[("bucket", self.bucket), ("key", self.key), ("upload", &parts.upload)],
            ),
            progress: html! {
                p { "Copying " strong { (name(self.key)) } ": " (size(copied)) " of " (size(parts.len)) "." }
                progress aria-label="Progress of this object" value=(copied) max=(parts.len) {}
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_cover_an_object_within_the_limits_of_s3() {
        for len in [PUT_MAX_LEN + 1, 100 * PART_BYTES_MIN, (5 << 40) + 1, 10_000 * PUT_MAX_LEN] {
            let end = ranges(len).fold(0, |next, (first, last)| {
                assert!(first == next && last - first < PUT_MAX_LEN);
                last + 1
            });
            assert!(end == len && ranges(len).count() <= PART_NUMBER_MAX.into());
        }
    }
}
