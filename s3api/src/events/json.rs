//! The JSON of events (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/notification-content-structure.html>).

use super::names::name;
use crate::{
    headers::{metadata::go_name, stored_text::to_text},
    http_date::format_iso,
};
use ashlar_types::{
    Timestamp,
    event::{EventName, EventObject, ObjectEvent},
};
use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde_json::{Value, json};
use std::{borrow::Cow, collections::BTreeMap};

/// As forms encode, except that a slash stays. A space becomes `+` afterwards.
const IN_KEY: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'*').remove(b'/').remove(b' ');
/// MinIO encodes a key like the value of a query parameter.
const IN_MINIO_KEY: &AsciiSet = &IN_KEY.add(b'/').add(b'*').remove(b'~');
/// The type that a read reports for an object without one.
const UNTYPED: &str = "binary/octet-stream";
/// AWS reports the MD5 of no bytes for a delete marker.
const MARKER_ETAG: &str = "d41d8cd98f00b204e9800998ecf8427e";
/// Stands for the user and the client in events of background work.
const SERVICE: &str = "s3.amazonaws.com";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Aws,
    Minio,
}

/// The node that sends an event.
pub struct Sender {
    /// The region of buckets without a location.
    pub region: String,
    pub cluster_id: String,
    pub s3_url: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Message<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    event_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    records: [Record<'a>; 1],
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Record<'a> {
    event_version: &'static str,
    event_source: &'static str,
    aws_region: &'a str,
    event_time: String,
    event_name: String,
    user_identity: Principal<'a>,
    request_parameters: Parameters<'a>,
    response_elements: Elements<'a>,
    s3: Subject<'a>,
    /// The fields that only some events have.
    #[serde(flatten)]
    more: BTreeMap<&'static str, Value>,
}

#[derive(Serialize)]
struct Principal<'a> {
    #[serde(rename = "principalId")]
    id: Cow<'a, str>,
}

#[derive(Serialize)]
struct Parameters<'a> {
    #[serde(rename = "sourceIPAddress")]
    client: &'a str,
    #[serde(rename = "principalId", skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    region: Option<&'a str>,
}

#[derive(Serialize)]
struct Elements<'a> {
    #[serde(rename = "x-amz-request-id")]
    request_id: &'a str,
    #[serde(rename = "x-amz-id-2")]
    host_id: &'a str,
    #[serde(rename = "x-minio-deployment-id", skip_serializing_if = "Option::is_none")]
    cluster_id: Option<&'a str>,
    #[serde(rename = "x-minio-origin-endpoint", skip_serializing_if = "Option::is_none")]
    s3_url: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Subject<'a> {
    s3_schema_version: &'static str,
    configuration_id: &'a str,
    bucket: Bucket<'a>,
    object: Object<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Bucket<'a> {
    name: &'a str,
    owner_identity: Principal<'a>,
    arn: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Object<'a> {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    e_tag: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_metadata: Option<BTreeMap<String, Cow<'a, str>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequencer: Option<String>,
}

/// Of fixed width. The time comes first, so that it also grows when a bucket is created again or metadata is restored.
fn sequencer(event: &ObjectEvent) -> String {
    // A version that arrives after a newer one sorts before every other event of its key.
    let time = if event.cause.name == Some(EventName::Superseded) { 0 } else { event.time.0 };
    format!("{time:012X}{:012X}", event.number)
}

/// The same in every delivery of an event, and different for every other event.
pub fn event_id(event: &ObjectEvent) -> String {
    format!("{:012X}{:012X}-{:X}", event.time.0, event.number, event.bucket_id.0)
}

/// The content that a target receives.
pub fn message(event: &ObjectEvent, dialect: Dialect, sender: &Sender) -> Bytes {
    let is_minio = dialect == Dialect::Minio;
    let encoded = if is_minio { IN_MINIO_KEY } else { IN_KEY };
    let key = utf8_percent_encode(&event.key, encoded).to_string().replace(' ', "+");
    let message = Message {
        event_name: is_minio.then(|| name(event.name, dialect)),
        key: is_minio.then(|| format!("{}/{}", event.bucket, event.key)),
        records: [record(event, key, dialect, sender)],
    };
    serde_json::to_vec(&message).expect("its maps have text keys").into()
}

/// Appends the line that a listener receives. Its key is not encoded.
pub(crate) fn listened(event: &ObjectEvent, sender: &Sender, lines: &mut Vec<u8>) {
    let records = [record(event, event.key.clone(), Dialect::Minio, sender)];
    serde_json::to_writer(&mut *lines, &Message { event_name: None, key: None, records })
        .expect("its maps have text keys");
    lines.push(b'\n');
}

pub fn test_message(bucket: &str, now: Timestamp, request_id: &str, host_id: &str) -> Bytes {
    let event = json!({
        "Service": "Amazon S3",
        "Event": "s3:TestEvent",
        "Time": format_iso(now),
        "Bucket": bucket,
        "RequestId": request_id,
        "HostId": host_id,
    });
    event.to_string().into()
}

fn record<'a>(event: &'a ObjectEvent, key: String, dialect: Dialect, sender: &'a Sender) -> Record<'a> {
    use EventName::*;
    let ObjectEvent { cause, object, .. } = event;
    let (object, is_minio) = (object.as_ref(), dialect == Dialect::Minio);
    let is_property = matches!(event.name, PutTags | DeleteTags | PutAcl | PutRetention | PutLegalHold);
    let is_lifecycle = matches!(event.name, Expired | ExpiredWithMarker | Transition | RestoreEnded);
    let is_marker = matches!(event.name, DeleteMarker | ExpiredWithMarker);
    // AWS has neither a size nor a sequencer in events of properties.
    let is_brief = is_property && !is_minio;
    let of_minio = object.filter(|_| is_minio);
    let or_service = |text: &'a String| if text.is_empty() { SERVICE } else { text.as_str() };
    let user = if event.name == RestoreCompleted {
        format!("AmazonCustomer:{}", cause.bucket_owner).into()
    } else {
        or_service(&cause.user).into()
    };
    let region = if event.location.is_empty() { &sender.region } else { &event.location };
    Record {
        event_version: match dialect {
            Dialect::Minio => "2.0",
            Dialect::Aws if is_property || is_lifecycle => "2.3",
            Dialect::Aws => "2.1",
        },
        event_source: if is_minio { "minio:s3" } else { "aws:s3" },
        aws_region: region,
        event_time: format_iso(event.time),
        event_name: name(event.name, dialect),
        user_identity: Principal { id: user },
        request_parameters: Parameters {
            client: or_service(&cause.client),
            user: is_minio.then(|| or_service(&cause.user)),
            region: is_minio.then_some(region),
        },
        response_elements: Elements {
            request_id: &cause.request_id,
            host_id: &cause.host_id,
            cluster_id: is_minio.then_some(&sender.cluster_id),
            s3_url: is_minio.then_some(&sender.s3_url),
        },
        s3: Subject {
            s3_schema_version: "1.0",
            configuration_id: &event.rule,
            bucket: Bucket {
                name: event.bucket.as_str(),
                owner_identity: Principal { id: cause.bucket_owner.as_str().into() },
                arn: format!("arn:aws:s3:::{}", event.bucket),
            },
            object: Object {
                key,
                size: object.map(|object| object.size).filter(|_| !is_brief),
                e_tag: object.map(|object| object.etag.as_str()).or(is_marker.then_some(MARKER_ETAG)),
                content_type: of_minio.map(content_type),
                user_metadata: of_minio.map(user_metadata),
                version_id: event.version.map(|version| version.to_string()),
                sequencer: (!is_brief).then(|| sequencer(event)),
            },
        },
        more: more(event, dialect),
    }
}

fn content_type(object: &EventObject) -> Cow<'_, str> {
    to_text(object.content_type.as_deref().unwrap_or(UNTYPED))
}

fn user_metadata(object: &EventObject) -> BTreeMap<String, Cow<'_, str>> {
    let user = object.user_metadata.iter().map(|(name, value)| (go_name(name), to_text(value)));
    user.chain([("content-type".to_owned(), content_type(object))]).collect()
}

fn more(event: &ObjectEvent, dialect: Dialect) -> BTreeMap<&'static str, Value> {
    let mut more = BTreeMap::new();
    if dialect == Dialect::Minio {
        let cause = &event.cause;
        more.insert("source", json!({ "host": cause.client, "port": "", "userAgent": cause.user_agent }));
    }
    let Some(object) = &event.object else { return more };
    if event.name == EventName::RestoreCompleted {
        let restore = json!({
            "lifecycleRestorationExpiryTime": object.restored_until.map(format_iso),
            "lifecycleRestoreStorageClass": object.class,
        });
        more.insert("glacierEventData", json!({ "restoreEventData": restore }));
    } else if event.name == EventName::Transition {
        more.insert(
            "lifecycleEventData",
            json!({ "transitionEventData": { "destinationStorageClass": object.class } }),
        );
    }
    more
}
