//! How objects are encrypted: by the store, or with keys that clients bring
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/serv-side-encryption.html>).

use super::{has, plain, text};
use crate::error::{ErrorCode, S3Error, S3Result};
use ashlar_hashing::EtagHasher;
use ashlar_types::{CustomerKey, NamedKey, ObjectMetadata, SealWith, Sealer};
use base64::{Engine, engine::general_purpose::STANDARD};
use http::HeaderMap;
use std::collections::BTreeMap;

/// The three headers of a key.
struct Names {
    algorithm: &'static str,
    key: &'static str,
    md5: &'static str,
}

const OF_OBJECT: Names = Names {
    algorithm: "x-amz-server-side-encryption-customer-algorithm",
    key: "x-amz-server-side-encryption-customer-key",
    md5: "x-amz-server-side-encryption-customer-key-md5",
};

const OF_SOURCE: Names = Names {
    algorithm: "x-amz-copy-source-server-side-encryption-customer-algorithm",
    key: "x-amz-copy-source-server-side-encryption-customer-key",
    md5: "x-amz-copy-source-server-side-encryption-customer-key-md5",
};

/// Asks the store to encrypt. S3 names it too where a refusal is about a client's key.
pub(crate) const METHOD: &str = "x-amz-server-side-encryption";
const ALGORITHM: &str = "AES256";
/// The method of keys that are chosen by name.
pub(crate) const NAMED: &str = "aws:kms";
pub(crate) const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CONTEXT: &str = "x-amz-server-side-encryption-context";
const BUCKET_KEY: &str = "x-amz-server-side-encryption-bucket-key-enabled";
/// The refusal of a part, completion or copy with another key than its upload or source has.
pub(crate) const MISMATCH: &str =
    "The provided encryption parameters did not match the ones used originally.";
/// As the longest that a key management service takes.
const CONTEXT_MAX_LEN: usize = 8192;

/// Whether a key must come with its MD5. A damaged key makes a write unreadable, but only fails a read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Md5 {
    Required,
    Optional,
}

pub(crate) fn of_object(headers: &HeaderMap) -> S3Result<Option<CustomerKey>> {
    read(headers, &OF_OBJECT, Md5::Required)
}

/// The same for a request that writes nothing.
pub(crate) fn of_reader(headers: &HeaderMap) -> S3Result<Option<CustomerKey>> {
    read(headers, &OF_OBJECT, Md5::Optional)
}

/// Of what is copied.
pub(crate) fn of_source(headers: &HeaderMap) -> S3Result<Option<CustomerKey>> {
    read(headers, &OF_SOURCE, Md5::Optional)
}

fn read(headers: &HeaderMap, names: &Names, need: Md5) -> S3Result<Option<CustomerKey>> {
    let Names { algorithm, key, md5 } = *names;
    if ![algorithm, key, md5].into_iter().any(|name| has(headers, name)) {
        return Ok(None);
    }
    let refuse =
        |why: &str| S3Error::new(ErrorCode::InvalidArgument).message(why).element("ArgumentName", METHOD);
    match text(headers, algorithm)? {
        Some(ALGORITHM) => {}
        None => {
            return Err(refuse(
                "Requests specifying Server Side Encryption with Customer provided keys must provide a valid encryption algorithm.",
            ));
        }
        Some(other) => {
            return Err(S3Error::new(ErrorCode::InvalidEncryptionAlgorithmError)
                .message("The Encryption request you specified is not valid. Supported value: AES256.")
                .element("ArgumentName", METHOD)
                .element("ArgumentValue", other));
        }
    }
    let key = text(headers, key)?.ok_or_else(|| {
        refuse(
            "Requests specifying Server Side Encryption with Customer provided keys must provide an appropriate secret key.",
        )
    })?;
    let key: [u8; 32] = STANDARD
        .decode(key)
        .ok()
        .and_then(|key| key.try_into().ok())
        .ok_or_else(|| refuse("The secret key was invalid for the specified algorithm."))?;
    let md5_sent = text(headers, md5)?;
    if md5_sent.is_none() && need == Md5::Required {
        return Err(refuse(
            "Requests specifying Server Side Encryption with Customer provided keys must provide the client calculated MD5 of the secret key.",
        ));
    }
    let mut hasher = EtagHasher::new();
    hasher.update(&key);
    let md5 = hasher.finish();
    if md5_sent.is_some_and(|sent| !STANDARD.decode(sent).is_ok_and(|sent| sent == md5)) {
        return Err(refuse("The calculated MD5 hash of the key did not match the hash that was provided."));
    }
    Ok(Some(CustomerKey { key, md5 }))
}

/// What the request says of encryption with the store's keys, if anything. `of_bucket`: how the bucket has it for those who choose no
/// key.
pub(crate) fn method(headers: &HeaderMap, of_bucket: Option<&SealWith>) -> S3Result<Option<SealWith>> {
    let refuse = |name: &str, value: &str, why: &str| Err(S3Error::invalid_argument(name, value, why));
    let method = text(headers, METHOD)?;
    if method != Some(NAMED) {
        for name in [KEY_ID, CONTEXT, BUCKET_KEY] {
            let asks = text(headers, name)?
                .filter(|value| name != BUCKET_KEY || !value.eq_ignore_ascii_case("false"));
            if let Some(value) = asks {
                return refuse(
                    name,
                    value,
                    "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms",
                );
            }
        }
    }
    let Some(method) = method else { return Ok(None) };
    if method != ALGORITHM && method != NAMED {
        return refuse(METHOD, method, "The encryption method specified is not supported");
    }
    if has(headers, OF_OBJECT.algorithm) {
        let why = "Server Side Encryption with Customer provided key is incompatible with the encryption method specified";
        return refuse(METHOD, method, why);
    }
    if method == ALGORITHM {
        return Ok(Some(SealWith::Store));
    }
    let of_bucket = match of_bucket {
        Some(SealWith::Named(key)) => Some(key),
        Some(SealWith::Nothing | SealWith::Customer(_) | SealWith::Store) | None => None,
    };
    let id = text(headers, KEY_ID)?.or(of_bucket.map(|key| &*key.id)).unwrap_or(NamedKey::DEFAULT);
    let bucket_key = match text(headers, BUCKET_KEY)? {
        None => of_bucket.is_some_and(|key| key.bucket_key),
        Some(value) if value.eq_ignore_ascii_case("true") => true,
        Some(value) if value.eq_ignore_ascii_case("false") => false,
        Some(other) => return refuse(BUCKET_KEY, other, "The value must be true or false."),
    };
    let context = text(headers, CONTEXT)?.map(context).transpose()?;
    Ok(Some(SealWith::Named(NamedKey { id: id.to_owned(), context, bucket_key })))
}

/// Whether a header is about encryption with keys of the store.
pub(crate) fn is_about_store_keys(name: &str) -> bool {
    name.strip_prefix(METHOD).is_some_and(|rest| !rest.starts_with("-customer-"))
}

pub(crate) fn remove_store_keys(headers: &mut HeaderMap) {
    for name in [METHOD, KEY_ID, CONTEXT, BUCKET_KEY] {
        headers.remove(name);
    }
}

/// Refuses headers that describe another encryption than an upload has: the client would rely on what it did not get.
/// What they leave out is not compared.
pub(crate) fn check_repeated(headers: &HeaderMap, upload: Option<&Sealer>) -> S3Result<()> {
    let of_store = match (method(headers, None)?, upload) {
        (None, _) | (Some(SealWith::Store), Some(Sealer::Store { .. })) => true,
        (Some(SealWith::Named(said)), Some(Sealer::Named { chosen, .. })) => {
            (!has(headers, KEY_ID) || key_name(&said.id) == key_name(&chosen.id))
                && (said.context.is_none() || said.context == chosen.context)
        }
        (Some(_), _) => false,
    };
    let of_customer =
        of_object(headers)?.is_none_or(|key| upload == Some(&Sealer::Customer { md5: key.md5 }));
    if of_store && of_customer {
        return Ok(());
    }
    Err(S3Error::new(ErrorCode::InvalidRequest).message(MISMATCH))
}

/// The id of the named key that a new object would be encrypted with, be it the request's, the bucket's or the default one.
pub(crate) fn effective_key(headers: &HeaderMap, of_bucket: Option<&SealWith>) -> Option<String> {
    let with = match method(headers, of_bucket) {
        Ok(None) if has(headers, OF_OBJECT.algorithm) => None,
        Ok(chosen) => chosen.or_else(|| of_bucket.cloned()),
        // The request is refused later, if policies allow it.
        Err(_) => return text(headers, KEY_ID).ok().flatten().map(str::to_owned),
    };
    match with? {
        SealWith::Named(key) => Some(key.id),
        SealWith::Nothing | SealWith::Customer(_) | SealWith::Store => None,
    }
}

/// The name that all spellings of a key share.
///
/// A key's own name may look like an alias or an ARN, and can be wrapped in another. So prefixes are removed until none
/// is left: whichever key the store finds for an id has the same name by this function.
pub(crate) fn key_name(mut id: &str) -> &str {
    loop {
        let bare = NamedKey::bare(id);
        if bare.len() == id.len() {
            return if NamedKey::is_default(id) { NamedKey::DEFAULT } else { id };
        }
        id = bare;
    }
}

/// The same JSON for the same texts, whatever their order was.
fn context(sent: &str) -> S3Result<String> {
    let parse = |sent: &str| {
        let json = STANDARD.decode(sent).ok().filter(|json| json.len() <= CONTEXT_MAX_LEN)?;
        let texts: BTreeMap<String, String> = serde_json::from_slice(&json).ok()?;
        serde_json::to_string(&texts).ok()
    };
    parse(sent).ok_or_else(|| {
        let why = "The encryption context must be a JSON object of texts in Base64, of at most 8 KiB.";
        S3Error::invalid_argument(CONTEXT, sent, why)
    })
}

/// Whether a request may see checksums of the plain text. With SSE-C they would let anybody confirm a guess of it.
pub(crate) fn shows_checksums(metadata: &ObjectMetadata, given: Option<&CustomerKey>) -> bool {
    match metadata.seal.as_ref().map(|seal| &seal.by) {
        Some(Sealer::Customer { md5 }) => given.is_some_and(|key| key.md5 == *md5),
        Some(Sealer::Store { .. } | Sealer::Named { .. }) | None => true,
    }
}

/// Of an object that is there.
pub(crate) fn show(metadata: &ObjectMetadata, out: &mut HeaderMap) {
    show_sealer(metadata.seal.as_ref().map(|seal| &seal.by), out);
}

/// Of what was just written.
pub(crate) fn show_written(seal: &SealWith, out: &mut HeaderMap) {
    match seal {
        SealWith::Nothing => {}
        SealWith::Customer(key) => show_sealer(Some(&Sealer::Customer { md5: key.md5 }), out),
        SealWith::Store => show_store(out),
        SealWith::Named(key) => {
            show_named(key, out);
            if let Some(context) = &key.context {
                out.insert(CONTEXT, plain(STANDARD.encode(context)));
            }
        }
    }
}

pub(crate) fn show_sealer(sealer: Option<&Sealer>, out: &mut HeaderMap) {
    match sealer {
        None => {}
        Some(Sealer::Customer { md5 }) => {
            out.insert(OF_OBJECT.algorithm, plain(ALGORITHM));
            out.insert(OF_OBJECT.md5, plain(STANDARD.encode(md5)));
        }
        Some(Sealer::Store { .. }) => show_store(out),
        Some(Sealer::Named { chosen, .. }) => show_named(chosen, out),
    }
}

/// S3 always answers with the ARN of a key. One that the client wrote stays.
pub(crate) fn show_key_as_arn(region: &str, out: &mut HeaderMap) {
    let Ok(Some(id)) = text(out, KEY_ID) else { return };
    if !(id.starts_with("arn:") && id.contains(":key/")) {
        out.insert(KEY_ID, plain(format!("arn:aws:kms:{region}:000000000000:key/{}", key_name(id))));
    }
}

fn show_store(out: &mut HeaderMap) {
    out.insert(METHOD, plain(ALGORITHM));
}

fn show_named(key: &NamedKey, out: &mut HeaderMap) {
    out.insert(METHOD, plain(NAMED));
    out.insert(KEY_ID, plain(&*key.id));
    if key.bucket_key {
        out.insert(BUCKET_KEY, plain("true"));
    }
}
