//! Every row of the operation table, asked by those who may not.

use crate::{
    access::policy,
    client::{Client, Signer, signer},
    memory::{START, USERS},
};
use ashlar_s3api::{
    S3Config,
    action::Action,
    auth::{
        AuthConfig,
        sign::{SigV2Signer, SignedPayload, encode_signed_chunks, encode_unsigned_chunks},
    },
    table::{BodyKind, Level, Row, Selector, TABLE, When},
};
use bytes::Bytes;
use http::{HeaderValue, Method, Request};
use http_body_util::Full;
use std::time::Duration;

/// A request that selects a row: target and headers.
pub(crate) fn selecting(row: &Row) -> (String, Vec<(&'static str, &'static str)>) {
    let mut query = Vec::new();
    let mut headers = Vec::new();
    for selector in row.selectors {
        match *selector {
            Selector::Parameter("partNumber") => query.push("partNumber=1".to_owned()),
            Selector::Parameter(name) => query.push(name.to_owned()),
            Selector::Value(name, value) => query.push(format!("{name}={value}")),
            Selector::Header(name) => headers.push((name, "/bucket/key")),
        }
    }
    let path = match row.level {
        Level::Service => "/",
        Level::Bucket => "/bucket",
        Level::Object => "/bucket/key",
    };
    (format!("{path}?{}", query.join("&")), headers)
}

/// Rows that judge who sends a request by its head. A preflight is nobody's, and a form tells in its body; both have
/// tests of their own.
fn rows() -> impl Iterator<Item = &'static Row> {
    TABLE.iter().filter(|row| !row.operation.is_preflight() && row.body != BodyKind::Form)
}

/// How the head of a request is signed.
#[derive(Clone, Copy, Debug)]
enum Mode {
    Header,
    Presigned,
    HeaderV2,
    PresignedV2,
}

impl Mode {
    const ALL: [Self; 4] = [Self::Header, Self::Presigned, Self::HeaderV2, Self::PresignedV2];

    fn sign(self, request: &mut Request<Full<Bytes>>) {
        let (id, secret, _) = USERS[0];
        let (new, old) = (signer(Signer::Main).unwrap(), SigV2Signer::new(id, secret));
        match self {
            Self::Header => drop(new.sign(request, START, &SignedPayload::of(b"")).unwrap()),
            Self::Presigned => new.presign(request, START, Duration::from_secs(60)).unwrap(),
            Self::HeaderV2 => old.sign(request, START).unwrap(),
            Self::PresignedV2 => old.presign(request, START.plus(Duration::from_secs(60))).unwrap(),
        }
    }

    /// The text that ends with the signature.
    fn signature(self, request: &mut Request<Full<Bytes>>, change: impl Fn(&str) -> String) {
        match self {
            Self::Header | Self::HeaderV2 => {
                let header = request.headers_mut().get_mut("authorization").unwrap();
                *header = change(header.to_str().unwrap()).parse().unwrap();
            }
            Self::Presigned | Self::PresignedV2 => {
                *request.uri_mut() = change(&request.uri().to_string()).parse().unwrap();
            }
        }
    }
}

/// `text` with another character at `at`.
pub(crate) fn changed(text: &str, at: usize) -> String {
    let other = if text.as_bytes()[at] == b'0' { "1" } else { "0" };
    format!("{}{other}{}", &text[..at], &text[at + 1..])
}

#[tokio::test]
async fn no_write_gets_through_with_another_signature_or_a_header_that_is_not_signed() {
    for mode in Mode::ALL {
        let auth = AuthConfig { sigv2: ashlar_s3api::auth::Version2::Everywhere, ..AuthConfig::default() };
        let client = Client::with(S3Config { auth, ..S3Config::default() });
        client.put("/bucket").ok().await;
        client.put_object("/bucket/key", "kept").await;
        for row in rows().filter(|row| !matches!(row.method, Method::GET | Method::HEAD)) {
            let (target, headers) = selecting(row);
            let mut ask = client.ask(row.method.clone(), &target).signed_by(Signer::Nobody);
            for (name, value) in headers {
                ask = ask.header(name, value);
            }
            let (_, mut good) = ask.request();
            mode.sign(&mut good);
            let mut mutants = Vec::new();
            // Before the padding of version 2.
            for from_end in [5, 20] {
                let mut mutant = good.clone();
                mode.signature(&mut mutant, |text| changed(text, text.len() - from_end));
                mutants.push(mutant);
            }
            for name in ["x-amz-meta-late", "x-amz-copy-source", "x-amz-acl"] {
                let mut mutant = good.clone();
                mutant.headers_mut().append(name, HeaderValue::from_static("/bucket/key"));
                mutants.push(mutant);
            }
            let before = client.backend.snapshot();
            for mutant in mutants {
                let what = format!("{mode:?} {} {} {:?}", row.name, mutant.uri(), mutant.headers());
                let reply = client.send(mutant).await;
                assert_eq!(reply.status, 403, "{what}: {reply:?}");
            }
            assert_eq!(client.backend.snapshot(), before, "{mode:?} {}", row.name);
            let reply = client.send(good).await;
            assert_ne!(reply.status, 403, "{mode:?} {}: {reply:?}", row.name);
        }
    }
}

/// A body that the operation takes.
pub(crate) fn body(row: &Row) -> &'static str {
    match row.name {
        "PutObject" | "UploadPart" | "PutReplica" => "body",
        "CreateBucket" => "<CreateBucketConfiguration/>",
        "DeleteObjects" => "<Delete><Object><Key>key</Key></Object></Delete>",
        "PutBucketVersioning" => {
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        }
        "PutBucketAcl" | "PutObjectAcl" => "<AccessControlPolicy><AccessControlList/></AccessControlPolicy>",
        "PutBucketPolicy" => {
            r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::bucket"}}"#
        }
        "PutPublicAccessBlock" => "<PublicAccessBlockConfiguration/>",
        "PutBucketOwnershipControls" => {
            "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>"
        }
        "PutBucketCors" => {
            "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>\
             </CORSConfiguration>"
        }
        "PutBucketTagging" | "PutObjectTagging" => "<Tagging><TagSet/></Tagging>",
        "TagResource" => "<TagResourceRequest><Tags/></TagResourceRequest>",
        "PutBucketLifecycleConfiguration" => {
            "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration>\
             </Rule></LifecycleConfiguration>"
        }
        "PutBucketRequestPayment" => {
            "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>"
        }
        "PutBucketEncryption" => {
            "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256\
             </SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
        }
        "PutBucketNotificationConfiguration" => "<NotificationConfiguration/>",
        "PutBucketWebsite" => {
            "<WebsiteConfiguration><IndexDocument><Suffix>i</Suffix></IndexDocument></WebsiteConfiguration>"
        }
        "PutBucketReplication" => {
            "<ReplicationConfiguration><Rule><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::other</Bucket>\
             </Destination></Rule></ReplicationConfiguration>"
        }
        "PutBucketLogging" => "<BucketLoggingStatus/>",
        "PutBucketAccelerateConfiguration" => {
            "<AccelerateConfiguration><Status>Suspended</Status></AccelerateConfiguration>"
        }
        "PutObjectLockConfiguration" => {
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"
        }
        "RestoreObject" => "<RestoreRequest><Days>1</Days></RestoreRequest>",
        "PutObjectRetention" => "<Retention/>",
        "PutObjectLegalHold" => "<LegalHold><Status>OFF</Status></LegalHold>",
        "CompleteMultipartUpload" => {
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>841a2d689ad86bd1611447453c22c6fc</ETag>\
             </Part></CompleteMultipartUpload>"
        }
        other => panic!("{other} needs a body here"),
    }
}

/// A signed request with its body as `payload` says, encoded.
fn carrying(mut request: Request<Full<Bytes>>, body: &str, payload: &SignedPayload) -> (Request<()>, String) {
    const CHECKSUM: &str = "x-amz-checksum-crc32";
    let crc = ashlar_hashing::checksum(ashlar_types::ChecksumAlgorithm::Crc32, body.as_bytes()).to_base64();
    let trailer = [(CHECKSUM, crc.as_str())];
    let is_chunked = !matches!(payload, SignedPayload::Sha256(_) | SignedPayload::Unsigned);
    let has_trailer = is_chunked && *payload != SignedPayload::ChunkedSigned;
    let headers = request.headers_mut();
    headers.remove("content-length");
    if is_chunked {
        headers.insert("content-encoding", HeaderValue::from_static("aws-chunked"));
        headers.insert("x-amz-decoded-content-length", HeaderValue::from(body.len()));
    }
    if has_trailer {
        headers.insert("x-amz-trailer", HeaderValue::from_static(CHECKSUM));
    }
    let chunks = signer(Signer::Main).unwrap().sign(&mut request, START, payload).unwrap();
    let encoded = match payload {
        SignedPayload::Sha256(_) | SignedPayload::Unsigned => body.as_bytes().to_vec(),
        SignedPayload::ChunkedSigned => encode_signed_chunks(body.as_bytes(), 1 << 20, chunks, None),
        SignedPayload::ChunkedSignedTrailer => {
            encode_signed_chunks(body.as_bytes(), 1 << 20, chunks, Some(&trailer))
        }
        SignedPayload::ChunkedUnsignedTrailer => encode_unsigned_chunks(body.as_bytes(), 1 << 20, &trailer),
    };
    request.headers_mut().insert("content-length", HeaderValue::from(encoded.len()));
    (request.map(drop), String::from_utf8(encoded).unwrap())
}

#[tokio::test]
async fn every_handler_that_takes_a_body_takes_only_the_one_that_was_signed() {
    let chunked = [
        SignedPayload::ChunkedSigned,
        SignedPayload::ChunkedSignedTrailer,
        SignedPayload::ChunkedUnsignedTrailer,
    ];
    for mode in [None].into_iter().chain(chunked.map(Some)) {
        let client = Client::new();
        client.put("/bucket").header("x-amz-object-ownership", "ObjectWriter").ok().await;
        client.put_object("/bucket/key", "kept").await;
        let upload = client.post("/bucket/key?uploads").ok().await.xml();
        let upload = format!("uploadId={}", upload.child_text("UploadId").unwrap());
        // A signed header and CRCs protect the body of a replica: see `replication`.
        for row in rows().filter(|row| row.body != BodyKind::None && row.name != "PutReplica") {
            let body = body(row);
            let payload = mode.clone().unwrap_or_else(|| SignedPayload::of(body.as_bytes()));
            let target = selecting(row).0.replace("uploadId", &upload);
            let mut ask = client.ask(row.method.clone(), target).signed_by(Signer::Nobody);
            if row.name == "DeleteObjects" {
                ask = ask.document(body);
            }
            if row.name == "RestoreObject" {
                client.backend.archive(ashlar_types::Archived::Stored);
            }
            let (head, encoded) = carrying(ask.request().1, body, &payload);
            let send =
                async |body: String| client.send(head.clone().map(|()| Full::new(Bytes::from(body)))).await;
            let before = client.backend.snapshot();
            let proofs = ["chunk-signature=", "x-amz-checksum-crc32:", "x-amz-trailer-signature:"];
            let places = proofs.iter().filter_map(|name| encoded.find(name).map(|at| at + name.len()));
            for at in places.chain(encoded.find(body)) {
                let reply = send(changed(&encoded, at)).await;
                let expected = ["SignatureDoesNotMatch", "XAmzContentSHA256Mismatch", "BadDigest"];
                assert!(expected.contains(&&*reply.code()), "{} {mode:?} at {at}: {reply:?}", row.name);
            }
            assert_eq!(client.backend.snapshot(), before, "{} {mode:?}", row.name);
            let reply = send(encoded.clone()).await;
            assert!(reply.status.is_success(), "{} {mode:?}: {reply:?}", row.name);
        }
    }
}

#[tokio::test]
async fn nobody_gets_through_any_row_without_a_signature() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "kept").await;
    let before = client.backend.count();
    for row in rows() {
        let (target, headers) = selecting(row);
        let mut ask = client.ask(row.method.clone(), &target).signed_by(Signer::Nobody);
        for (name, value) in headers {
            ask = ask.header(name, value);
        }
        let reply = ask.send().await;
        assert_eq!(reply.status, 403, "{}: {reply:?}", row.name);
        if row.method != Method::HEAD {
            assert_eq!(reply.code(), "AccessDenied", "{}", row.name);
        }
    }
    assert_eq!((client.backend.count(), client.backend.bucket_count()), (before, 1));
}

#[tokio::test]
async fn strangers_get_the_same_refusal_whether_or_not_a_key_exists() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "kept").await;
    let before = client.backend.count();
    for row in rows().filter(|row| row.level != Level::Service && row.name != "CreateBucket") {
        let mut refusals = Vec::new();
        for key in ["key", "absent"] {
            let (target, headers) = selecting(row);
            let target = target.replace("/bucket/key", &format!("/bucket/{key}"));
            for condition in ["", "if-match", "if-none-match"] {
                let mut ask = client.ask(row.method.clone(), &target).signed_by(Signer::Other);
                for (name, value) in &headers {
                    ask = ask.header(name, value);
                }
                if !condition.is_empty() {
                    ask = ask.header(condition, "*");
                }
                let reply = ask.send().await;
                refusals.push((reply.status.as_u16(), reply.headers.len(), reply.code()));
            }
        }
        let (with_key, without) = refusals.split_at(refusals.len() / 2);
        assert_eq!(with_key, without, "{}", row.name);
        let first = &refusals[0];
        assert_eq!(first.0, 403, "{}", row.name);
        // A write that looks at no conditions says so to everybody.
        let is_alike = |refusal: &(u16, usize, String)| refusal == first || refusal.2 == "NotImplemented";
        assert!(refusals.iter().all(is_alike), "{}: {refusals:?}", row.name);
    }
    assert_eq!(client.backend.count(), before);
}

/// Another user is allowed one action at a time.
#[tokio::test]
async fn each_row_authorizes_only_those_who_may_do_its_action() {
    let judged = rows().filter(|row| row.level != Level::Service);
    // The first is asked of no bucket, the second of each key in its list.
    let judged = judged.filter(|row| !matches!(row.name, "CreateBucket" | "DeleteObjects"));
    let asks: Vec<(&Row, Action, String)> = judged
        .flat_map(|row| {
            let (target, _) = selecting(row);
            let of_version =
                row.version_action.map(|action| (row, action, format!("{target}&versionId=null")));
            [(row, row.action, target)].into_iter().chain(of_version)
        })
        .collect();
    // What one bucket's policy cannot give.
    let of_others = [
        Action::ListAllMyBuckets,
        Action::GetBucketPolicy,
        Action::PutBucketPolicy,
        Action::DeleteBucketPolicy,
    ];
    for action in Action::ALL.iter().filter(|action| !of_others.contains(action)) {
        let client = Client::with_bucket().await;
        client.put_object("/bucket/key", "x").await;
        client.put("/others").signed_by(Signer::Other).ok().await;
        client.put("/others/key").signed_by(Signer::Other).ok().await;
        let name = action.name().trim_start_matches("s3:");
        let allow = format!(
            r#"{{"Effect":"Allow","Principal":{{"AWS":"other"}},"Action":"s3:{name}",
                "Resource":["arn:aws:s3:::bucket","arn:aws:s3:::bucket/*"]}}"#
        );
        client.put("/bucket?policy").body(policy(&[allow])).ok().await;
        for (row, needed, target) in &asks {
            let mut ask = client.ask(row.method.clone(), target).signed_by(Signer::Other);
            for (name, _) in selecting(row).1 {
                ask = ask.header(name, "/others/key");
            }
            let reply = ask.send().await;
            let is_enough = needed == action && row.also_needs.iter().all(|also| also.when != When::Always);
            assert_eq!(reply.status != 403, is_enough, "{} {target} with {name}: {reply:?}", row.name);
        }
    }
}

#[tokio::test]
async fn a_stranger_neither_copies_from_nor_into_a_bucket() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "secret").await;
    client.put("/others").signed_by(Signer::Other).ok().await;
    let copy =
        |target: &str| client.put(target).header("x-amz-copy-source", "/bucket/key").signed_by(Signer::Other);
    let denied = (403, "AccessDenied".to_owned());
    assert_eq!(copy("/others/stolen").refused().await, denied);
    let upload = client.post("/others/stolen?uploads").signed_by(Signer::Other).ok().await;
    let upload = upload.xml().child_text("UploadId").unwrap().to_owned();
    assert_eq!(copy(&format!("/others/stolen?partNumber=1&uploadId={upload}")).refused().await, denied);
    let into = client.put("/others/gift").header("x-amz-copy-source", "/bucket/key");
    assert_eq!(into.refused().await, denied);
}

#[tokio::test]
async fn a_foreign_subresource_is_501_for_every_method_and_changes_nothing() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "kept").await;
    let before = client.backend.count();
    let names = "abac accelerate analytics cors encryption inventory intelligent-tiering legal-hold lifecycle logging \
                 metrics notification object-lock policy publicAccessBlock renameObject replication restore retention \
                 select session tagging website";
    let mut refused = 0;
    for name in names.split_whitespace() {
        for (level, path) in [(Level::Bucket, "/bucket"), (Level::Object, "/bucket/key")] {
            for method in [Method::GET, Method::HEAD, Method::PUT, Method::POST, Method::DELETE] {
                let selects = |row: &Row| row.selectors.contains(&Selector::Parameter(name));
                if TABLE.iter().any(|row| row.level == level && row.method == method && selects(row)) {
                    continue;
                }
                for target in [format!("{path}?{name}"), format!("{path}?{name}=1")] {
                    let reply = client.ask(method.clone(), &target).send().await;
                    assert_eq!(reply.status, 501, "{method} {target}");
                    refused += 1;
                }
            }
        }
    }
    assert!(refused > 300, "{refused}");
    for target in ["/bucket?foo", "/bucket/key?foo", "/bucket?foo=", "/bucket/key?versionid"] {
        for method in [Method::PUT, Method::POST, Method::DELETE] {
            let refused = client.ask(method.clone(), target).refused().await;
            assert_eq!(refused, (501, "NotImplemented".to_owned()), "{method} {target}");
        }
    }
    assert_eq!((client.backend.count(), client.backend.bucket_count()), (before, 1));
}

#[tokio::test]
async fn every_row_checks_the_expected_owner() {
    let client = Client::with_bucket().await;
    client.get("/bucket").header("x-amz-expected-bucket-owner", "main").ok().await;
    client.put_object("/bucket/key", "x").await;
    let before = client.backend.snapshot();
    let on_buckets = |row: &&Row| row.level != Level::Service && row.name != "CreateBucket";
    for row in TABLE.iter().filter(|row| !row.operation.is_preflight()).filter(on_buckets) {
        let (target, headers) = selecting(row);
        let mut ask = client.ask(row.method.clone(), target).header("x-amz-expected-bucket-owner", "mainfoo");
        for (name, value) in headers {
            ask = ask.header(name, value);
        }
        assert_eq!(ask.send().await.status, 403, "{}", row.name);
    }
    assert_eq!(client.backend.snapshot(), before);
    let copy = client
        .put("/bucket/copy")
        .header("x-amz-copy-source", "/bucket/key")
        .header("x-amz-source-expected-bucket-owner", "other");
    assert_eq!(copy.refused().await, (403, "AccessDenied".to_owned()));
}
