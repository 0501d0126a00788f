//! Forms as clients send them, cut, changed and signed in every way.

use super::*;
use crate::{
    auth::{
        AuthConfig, AuthMode, Verified,
        sign::{SigV2Signer, SigV4Signer},
        tests::{KEY_ID, OneKey, SECRET, StoppedClock},
        verify_form,
    },
    document_memory::DocumentMemory,
    http_date,
};
use ashlar_runtime::{ByteBudget, RealClock};
use ashlar_types::{BodyError, BodyFrame, BucketName, Timestamp};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use proptest::{prelude::*, sample::select};
use std::sync::Arc;

const CONTENT_TYPE: &str = "multipart/form-data; boundary=b-b";

/// A form as `requests` and browsers write it.
fn form(fields: &[(&str, &str)], filename: &str, file: &[u8], behind: &[(&str, &str)]) -> Vec<u8> {
    let part = |(name, value): &(&str, &str)| {
        format!("--b-b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n").into_bytes()
    };
    let mut out: Vec<u8> = fields.iter().flat_map(part).collect();
    let head = format!("form-data; name=\"file\"; filename=\"{filename}\"\r\nContent-Type: text/plain");
    out.extend_from_slice(format!("--b-b\r\nContent-Disposition: {head}\r\n\r\n").as_bytes());
    out.extend_from_slice(file);
    out.extend_from_slice(b"\r\n");
    out.extend(behind.iter().flat_map(part));
    out.extend_from_slice(b"--b-b--\r\n");
    out
}

fn body(pieces: Vec<Bytes>) -> BodyStream {
    Box::pin(stream::iter(pieces.into_iter().map(|piece| Ok(BodyFrame::Data(piece)))))
}

fn documents() -> Charge {
    DocumentMemory::new(ByteBudget::new(1 << 20), Arc::new(RealClock::new())).charge("")
}

fn read(pieces: Vec<Bytes>) -> S3Result<Form> {
    Form::read(CONTENT_TYPE, body(pieces), documents()).now_or_never().expect("the body is all there")
}

/// All frames of a file.
fn frames(body: BodyStream) -> Result<Vec<Bytes>, BodyError> {
    let items: Vec<_> = body.collect().now_or_never().expect("the body is all there");
    let data = |item| match item {
        Ok(BodyFrame::Data(data)) => Ok(data),
        Ok(BodyFrame::Trailers(_)) => panic!("a file has no trailers"),
        Err(error) => Err(error),
    };
    items.into_iter().map(data).collect()
}

/// Cuts `whole` at the given distances, again and again.
fn cut(whole: &[u8], sizes: &[usize]) -> Vec<Bytes> {
    let whole = Bytes::copy_from_slice(whole);
    let (mut pieces, mut at) = (Vec::new(), 0);
    for size in sizes.iter().cycle() {
        if at == whole.len() {
            break;
        }
        let end = (at + size).min(whole.len());
        pieces.push(whole.slice(at..end));
        at = end;
    }
    pieces
}

/// What almost ends the file.
const TRICKY: &[u8] = b"\r\n--b-\r\n--b-bx\r\n--b-b-x\r\n--b-b\r\r\n\r\n--b-b\r--b-b--\r\n--B-B--\r";

#[test]
fn fields_and_file_are_read() {
    let fields =
        [("kEy", "a/${filename}"), ("acl", "private"), ("tagging", "<Key>${filename}</Key>"), ("x", "")];
    let form = read(vec![form(&fields, "C:\\d\\f.txt", TRICKY, &[("key", "b")]).into()]).unwrap();
    assert_eq!(form.key().unwrap().as_str(), "a/f.txt");
    // A document would need the name escaped.
    let read = [("key", "a/f.txt"), ("acl", "private"), ("tagging", "<Key>${filename}</Key>"), ("x", "")];
    assert_eq!(form.fields.iter().collect::<Vec<_>>(), read);
    assert_eq!(
        (form.file.filename.as_str(), form.file.content_type.as_deref()),
        ("f.txt", Some("text/plain"))
    );
    assert_eq!(frames(form.file.body).unwrap().concat(), TRICKY);
}

#[test]
fn a_field_that_looks_like_a_file_is_a_field() {
    // As `requests` writes all fields of a form.
    let sent = "--b-b\r\nContent-Disposition: form-data; name=\"key\"; filename=\"key\"\r\n\r\nfoo.txt\r\n\
                --b-b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"file\"\r\n\r\nbar\r\n--b-b--\r\n";
    let form = read(vec![sent.into()]).unwrap();
    assert_eq!(form.key().unwrap().as_str(), "foo.txt");
    assert_eq!((form.file.filename.as_str(), form.file.content_type), ("file", None));
    assert_eq!(frames(form.file.body).unwrap(), ["bar"]);
}

const ALMOST: &[&[u8]] = &[b"\r\n--b-b", b"\r\n--b-", b"\r\n", b"\r", b"-", b"x", b"\0\xFF"];

/// What forms are made of, and what they are not.
const PIECES: &[&[u8]] = &[
    b"--b-b",
    b"\r\n",
    b"--",
    b"\r",
    b"\r\n\r\n",
    b"\r\n--b-b\r\n",
    b"\r\n--b-b--",
    b"Content-Disposition: form-data; name=\"file\"",
    b"Content-Disposition: form-data; name=file\r\n\r\n",
    b"Content-Disposition: form-data; name=key\r\n\r\n",
    b"; filename=\"a\\",
    b"Content-Type: a",
    b"name=",
    b"\"",
    b";",
    b":",
    b"x",
    b"\xFF\0",
];

proptest! {
    #[test]
    fn a_form_is_the_same_wherever_it_is_cut(
        values in proptest::collection::vec("((\r|\n|\r\n|\r\n--b-b)[a-z]|\\PC){0,8}", 0..4),
        file in proptest::collection::vec(select(ALMOST), 0..8),
        behind in any::<bool>(),
        sizes in proptest::collection::vec(1_usize..40, 1..6),
    ) {
        // A letter behind each piece, so that none is a whole delimiter.
        let file: Vec<u8> = file.into_iter().flat_map(|piece| [piece, b"y"].concat()).collect();
        let names: Vec<String> = (0..values.len()).map(|index| format!("n{index}")).collect();
        let fields: Vec<(&str, &str)> = names.iter().map(String::as_str).zip(values.iter().map(String::as_str)).collect();
        let sent = form(&fields, "f", &file, if behind { &[("key", "\r\n")] } else { &[] });
        let form = read(cut(&sent, &sizes)).unwrap();
        prop_assert_eq!(form.fields.iter().collect::<Vec<_>>(), fields);
        prop_assert_eq!(frames(form.file.body).unwrap().concat(), file);
    }

    #[test]
    fn no_sequence_of_pieces_panics_or_ends_a_file_early(
        pieces in proptest::collection::vec(select(PIECES), 0..24),
        begins in any::<bool>(),
        sizes in proptest::collection::vec(1_usize..40, 1..4),
    ) {
        let mut sent = if begins { b"--b-b\r\n".to_vec() } else { Vec::new() };
        sent.extend(pieces.concat());
        if let Ok(form) = read(cut(&sent, &sizes))
            && frames(form.file.body).is_ok()
        {
            prop_assert!(sent.windows(9).any(|window| window == b"\r\n--b-b--"));
        }
    }
}

#[test]
fn a_truncated_form_is_an_error_and_never_a_short_file() {
    for behind in [&[][..], &[("submit", "Upload")]] {
        let sent = form(&[("key", "k")], "f", TRICKY, behind);
        for len in 0..sent.len() - 2 {
            for sizes in [&[usize::MAX >> 1][..], &[7]] {
                let result = read(cut(&sent[..len], sizes)).map(|form| frames(form.file.body));
                match result {
                    Ok(frames) => assert_eq!(frames, Err(BodyError::Incomplete), "{len}"),
                    Err(error) => assert_eq!(error.code, ErrorCode::MalformedPOSTRequest, "{len}"),
                }
            }
        }
        // Only the end of the last line may be missing.
        assert!(frames(read(vec![sent[..sent.len() - 2].to_vec().into()]).unwrap().file.body).is_ok());
    }
}

#[test]
fn an_error_behind_the_file_is_an_error_of_the_file() {
    let sent = form(&[], "f", b"bar", &[]);
    let items = [Ok(BodyFrame::Data(Bytes::from(sent))), Err(BodyError::ContentSha256)];
    let form =
        Form::read(CONTENT_TYPE, Box::pin(stream::iter(items)), documents()).now_or_never().unwrap().unwrap();
    assert_eq!(frames(form.file.body), Err(BodyError::ContentSha256));
}

#[test]
fn the_bytes_of_a_file_are_not_copied() {
    let file = vec![b'x'; 1 << 20];
    let sent = Bytes::from(form(&[("key", "k")], "f", &file, &[]));
    let received = sent.as_ptr_range();
    let frames = frames(read(vec![sent.slice(..500_000), sent.slice(500_000..)]).unwrap().file.body).unwrap();
    assert_eq!(frames.concat(), file);
    assert_eq!(frames.len(), 2);
    assert!(frames.iter().all(|frame| received.contains(&frame.as_ptr())));
}

#[test]
fn limits_at_and_past_their_ends() {
    let code = |sent: Vec<u8>| read(cut(&sent, &[4096])).err().map(|error| error.code);
    // What the parts' headers of this form count.
    let heads = form(&[("key", "")], "f", b"", &[]).len() - "--b-b\r\n\r\n--b-b\r\n\r\n--b-b--\r\n".len();
    let value = |len: usize| "v".repeat(len);
    assert_eq!(code(form(&[("key", &value(FIELDS_LEN_MAX - heads))], "f", b"", &[])), None);
    let too_long = Some(ErrorCode::MaxPostPreDataLengthExceededError);
    assert_eq!(code(form(&[("key", &value(FIELDS_LEN_MAX - heads + 1))], "f", b"", &[])), too_long);
    assert_eq!(code(form(&[("key", &value(FIELDS_LEN_MAX))], "f", b"", &[])), too_long);
    assert_eq!(code(form(&[(&value(FIELDS_LEN_MAX), "")], "f", b"", &[])), too_long);
    assert_eq!(
        code(form(&[], "f", &vec![0; FIELDS_LEN_MAX * 2], &[("long", &value(FIELDS_LEN_MAX * 2))])),
        None
    );

    assert_eq!(
        code(form(&[("X-Minio-Fanout-List", &value(FANOUT_LIST_LEN_MAX)), ("key", "k")], "f", b"", &[])),
        None
    );
    assert_eq!(code(form(&[(FANOUT_LIST, &value(FANOUT_LIST_LEN_MAX + 1))], "f", b"", &[])), too_long);

    let names: Vec<String> = (0..=FIELDS_COUNT_MAX).map(|index| index.to_string()).collect();
    let fields: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    assert_eq!(code(form(&fields[1..], "f", b"", &[])), None);
    assert_eq!(code(form(&fields, "f", b"", &[])), too_long);

    let names = "${filename}".repeat(100);
    assert_eq!(code(form(&[("key", &names)], &value(204), b"", &[])), None);
    assert_eq!(code(form(&[("key", &names)], &value(205), b"", &[])), too_long);
}

#[test]
fn a_form_that_is_not_an_upload_is_refused_with_a_reason() {
    let code = |sent: &[u8]| read(vec![Bytes::copy_from_slice(sent)]).map(|_| ()).map_err(|error| error.code);
    let field = "--b-b\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n";
    assert_eq!(code(format!("{field}--b-b--").as_bytes()), Err(ErrorCode::InvalidArgument));
    assert_eq!(code(b"--b-b--\r\n"), Err(ErrorCode::InvalidArgument));
    assert_eq!(code(&form(&[("a", "1"), ("A", "1")], "f", b"", &[])), Err(ErrorCode::InvalidArgument));
    assert_eq!(code(b""), Err(ErrorCode::MalformedPOSTRequest));
    assert_eq!(code(b"key=value"), Err(ErrorCode::MalformedPOSTRequest));
    let other = Form::read("text/plain", body(Vec::new()), documents()).now_or_never().unwrap().unwrap_err();
    assert_eq!(other.status().as_u16(), 412);
    let keyless = read(vec![form(&[("acl", "private")], "f", b"", &[]).into()]).unwrap();
    assert_eq!(keyless.key().unwrap_err().code, ErrorCode::InvalidArgument);
}

/// From the examples of AWS for forms with Signature Version 4.
const PUBLISHED_POLICY: &str = "eyAiZXhwaXJhdGlvbiI6ICIyMDE1LTEyLTMwVDEyOjAwOjAwLjAwMFoiLA0KICAiY29uZGl0aW9ucyI6IFsNCiAgICB7ImJ1Y2tl\
     dCI6ICJzaWd2NGV4YW1wbGVidWNrZXQifSwNCiAgICBbInN0YXJ0cy13aXRoIiwgIiRrZXkiLCAidXNlci91c2VyMS8iXSwNCiAg\
     ICB7ImFjbCI6ICJwdWJsaWMtcmVhZCJ9LA0KICAgIHsic3VjY2Vzc19hY3Rpb25fcmVkaXJlY3QiOiAiaHR0cDovL3NpZ3Y0ZXhh\
     bXBsZWJ1Y2tldC5zMy5hbWF6b25hd3MuY29tL3N1Y2Nlc3NmdWxfdXBsb2FkLmh0bWwifSwNCiAgICBbInN0YXJ0cy13aXRoIiwg\
     IiRDb250ZW50LVR5cGUiLCAiaW1hZ2UvIl0sDQogICAgeyJ4LWFtei1tZXRhLXV1aWQiOiAiMTQzNjUxMjM2NTEyNzQifSwNCiAg\
     ICB7IngtYW16LXNlcnZlci1zaWRlLWVuY3J5cHRpb24iOiAiQUVTMjU2In0sDQogICAgWyJzdGFydHMtd2l0aCIsICIkeC1hbXot\
     bWV0YS10YWciLCAiIl0sDQoNCiAgICB7IngtYW16LWNyZWRlbnRpYWwiOiAiQUtJQUlPU0ZPRE5ON0VYQU1QTEUvMjAxNTEyMjkv\
     dXMtZWFzdC0xL3MzL2F3czRfcmVxdWVzdCJ9LA0KICAgIHsieC1hbXotYWxnb3JpdGhtIjogIkFXUzQtSE1BQy1TSEEyNTYifSwN\
     CiAgICB7IngtYW16LWRhdGUiOiAiMjAxNTEyMjlUMDAwMDAwWiIgfQ0KICBdDQp9";

const NOW: &str = "20151229T000000Z";

fn now() -> Timestamp {
    http_date::parse_amz(NOW).unwrap()
}

fn verify(
    fields: &[(&str, &str)],
    file: &[u8],
    bucket: &str,
    config: &AuthConfig,
) -> S3Result<Verified<Form>> {
    let form = read(vec![form(fields, "foo.txt", file, &[]).into()])?;
    let bucket = BucketName::parse(bucket).unwrap();
    verify_form(form, &bucket, &OneKey, &StoppedClock(now()), config).now_or_never().unwrap()
}

fn both_versions() -> AuthConfig {
    AuthConfig { sigv2: crate::auth::Version2::Everywhere, ..AuthConfig::default() }
}

#[test]
fn the_published_form_is_verified() {
    let published = [
        ("key", "user/user1/${filename}"),
        ("acl", "public-read"),
        ("success_action_redirect", "http://sigv4examplebucket.s3.amazonaws.com/successful_upload.html"),
        ("Content-Type", "image/jpeg"),
        ("x-amz-meta-uuid", "14365123651274"),
        ("x-amz-server-side-encryption", "AES256"),
        ("X-Amz-Credential", "AKIAIOSFODNN7EXAMPLE/20151229/us-east-1/s3/aws4_request"),
        ("X-Amz-Algorithm", "AWS4-HMAC-SHA256"),
        ("X-Amz-Date", "20151229T000000Z"),
        ("x-amz-meta-tag", ""),
        ("Policy", PUBLISHED_POLICY),
        ("X-Amz-Signature", "8afdbf4008c03f22c2cd3cdb72e4afbb1f6a588f3255ac628749a66d7f09699e"),
    ];
    let verified = verify(&published, b"bar", "sigv4examplebucket", &AuthConfig::default()).unwrap();
    assert_eq!((verified.identity().user.id.as_str(), verified.identity().mode), ("u1", AuthMode::Form));
    assert_eq!(verified.request().key().unwrap().as_str(), "user/user1/foo.txt");
    // The same policy by version 2, computed with another HMAC. It says nothing of the fields of version 4.
    let signature = SigV2Signer::new(KEY_ID, SECRET).sign_policy(PUBLISHED_POLICY);
    assert_eq!(signature, "QyigO3Da7gYxPW1IXllc6C7gI74=");

    for (index, (name, _)) in published.iter().enumerate() {
        let mut fewer = published.to_vec();
        fewer.remove(index);
        let error = verify(&fewer, b"bar", "sigv4examplebucket", &AuthConfig::default()).unwrap_err();
        assert!(matches!(error.status().as_u16(), 400 | 403), "{name}: {error}");
        let mut other = published.to_vec();
        other[index].1 = "other";
        let result = verify(&other, b"bar", "sigv4examplebucket", &AuthConfig::default());
        assert_eq!(result.is_ok(), *name == "x-amz-meta-tag", "{name}");
    }
    let error = verify(&published, b"bar", "otherbucket", &AuthConfig::default()).unwrap_err();
    assert_eq!(
        error.message,
        "Invalid according to Policy: Policy Condition failed: [\"eq\",\"$bucket\",\"sigv4examplebucket\"]"
    );
}

/// `post` sends a policy and its signature.
fn each_byte_counts(policy: &str, signature: &str, post: impl Fn(&str, &str) -> S3Result<Verified<Form>>) {
    let changed = |text: &str, at: usize| {
        let mut changed = text.as_bytes().to_vec();
        changed[at] = if changed[at] == b'a' { b'b' } else { b'a' };
        String::from_utf8(changed).unwrap()
    };
    post(policy, signature).unwrap();
    for at in 0..policy.len() {
        let error = post(&changed(policy, at), signature).unwrap_err();
        assert_eq!(error.code, ErrorCode::SignatureDoesNotMatch, "{at}");
    }
    for at in 0..signature.len() {
        let error = post(policy, &changed(signature, at)).unwrap_err();
        assert_eq!(error.code, ErrorCode::SignatureDoesNotMatch, "{at}");
    }
}

#[test]
fn every_byte_of_a_signed_policy_counts() {
    let conditions = "{\"bucket\": \"bucket\"}, {\"key\": \"k\"}";
    let signer = SigV2Signer::new(KEY_ID, SECRET);
    let signed = policy("2015-12-30T12:00:00Z", &format!("[{conditions}]"));
    each_byte_counts(&signed, &signer.sign_policy(&signed), |policy, signature| {
        let fields = [("key", "k"), ("AWSAccessKeyId", KEY_ID), ("signature", signature), ("policy", policy)];
        verify(&fields, b"", "bucket", &both_versions())
    });

    let signer = SigV4Signer::new(KEY_ID, SECRET, "us-east-1");
    let of_signer = signer.form_fields(now());
    let named = of_signer.iter().map(|(name, value)| format!(", {{\"{name}\": \"{value}\"}}"));
    let signed = policy("2015-12-30T12:00:00Z", &format!("[{conditions}{}]", named.collect::<String>()));
    each_byte_counts(&signed, &signer.sign_policy(&signed, now()), |policy, signature| {
        let mut fields = vec![("key", "k"), ("x-amz-signature", signature), ("policy", policy)];
        fields.extend(of_signer.iter().map(|(name, value)| (*name, value.as_str())));
        verify(&fields, b"", "bucket", &AuthConfig::default())
    });
}

fn policy(expiration: &str, conditions: &str) -> String {
    STANDARD.encode(format!("{{\"expiration\": \"{expiration}\", \"conditions\": {conditions}}}"))
}

/// Sends fields with a policy, signed by version 2 and by version 4, and tells what both say.
fn post_with(
    document: &str,
    fields: &[(&str, &str)],
    file: &[u8],
) -> Result<Result<(), BodyError>, (u16, ErrorCode)> {
    let sent = |fields: &[(&str, &str)]| match verify(fields, file, "bucket", &both_versions()) {
        Ok(verified) => {
            Ok(frames(verified.into_parts().0.file.body).map(|frames| assert_eq!(frames.concat(), file)))
        }
        Err(error) => Err((error.status().as_u16(), error.code)),
    };
    let encoded = STANDARD.encode(document);
    let signature = SigV2Signer::new(KEY_ID, SECRET).sign_policy(&encoded);
    let claim = [("AWSAccessKeyId", KEY_ID), ("signature", signature.as_str()), ("policy", encoded.as_str())];
    let first = sent(&[fields, &claim].concat());

    let signer = SigV4Signer::new(KEY_ID, SECRET, "us-east-1");
    let of_signer = signer.form_fields(now());
    let mut document = document.to_owned();
    if let Some(at) = document.rfind("]}") {
        let named = of_signer.iter().map(|(name, value)| format!(", {{\"{name}\": \"{value}\"}}"));
        document.insert_str(at, &named.collect::<String>());
    }
    let encoded = STANDARD.encode(document);
    let signature = signer.sign_policy(&encoded, now());
    let claim = of_signer.iter().map(|(name, value)| (*name, value.as_str()));
    let claim = claim.chain([("policy", encoded.as_str()), ("x-amz-signature", signature.as_str())]);
    assert_eq!(sent(&[fields, &claim.collect::<Vec<_>>()].concat()), first);
    first
}

/// The cases of `test_post_object_*` in ceph/s3-tests.
#[test]
fn policies_decide_as_the_conformance_tests_want() {
    let expiration = "\"expiration\": \"2015-12-30T12:00:00Z\"";
    let basic = "{\"bucket\": \"bucket\"}, [\"starts-with\", \"$key\", \"foo\"], {\"acl\": \"private\"}, \
                 [\"starts-with\", \"$Content-Type\", \"text/plain\"]";
    let with = |more: &str| format!("{{{expiration}, \"conditions\": [{basic}{more}]}}");
    let fields = [("key", "foo.txt"), ("acl", "private"), ("Content-Type", "text/plain")];
    let post = |document: &str, more: &[(&str, &str)]| post_with(document, &[&fields, more].concat(), b"bar");
    let denied = Err((403, ErrorCode::AccessDenied));
    let invalid = Err((400, ErrorCode::InvalidPolicyDocument));

    assert_eq!(post(&with(", [\"content-length-range\", 0, 1024]"), &[]), Ok(Ok(())));
    assert_eq!(post(&with(", [\"content-length-range\", \"3\", \"3\"]"), &[]), Ok(Ok(())));
    assert_eq!(post(&with(""), &[("x-ignore-foo", "bar")]), Ok(Ok(())));
    assert_eq!(post(&with(""), &[("x-amz-checksum-sha256", "any")]), Ok(Ok(())));
    assert_eq!(post(&with(""), &[("bucket", "bucket")]), Ok(Ok(())));
    assert_eq!(
        post(&with(", [\"starts-with\", \"$tagging\", \"\"]"), &[("tagging", "<Tagging/>")]),
        Ok(Ok(()))
    );
    let by_filename = [("key", "${filename}"), ("acl", "private"), ("Content-Type", "text/plain")];
    assert_eq!(post_with(&with(""), &by_filename, b"bar"), Ok(Ok(())));
    let odd_case = with("")
        .replace("bucket\":", "bUcKeT\":")
        .replace("$key", "$KeY")
        .replace("starts-with", "StArTs-WiTh");
    assert_eq!(post(&odd_case, &[]), Ok(Ok(())));

    // The size is known at the end only.
    assert_eq!(post(&with(", [\"content-length-range\", 0, 2]"), &[]), Ok(Err(BodyError::TooLarge)));
    assert_eq!(
        post(&with(", [\"content-length-range\", 4, 1000]"), &[]),
        Ok(Err(BodyError::TooSmall { len: 3, min: 4 }))
    );
    let two = ", [\"content-length-range\", 0, 9], [\"content-length-range\", 4, 1000]";
    assert_eq!(post(&with(two), &[]), Ok(Err(BodyError::TooSmall { len: 3, min: 4 })));

    for more in [
        ", [\"content-length-range\", 0]",
        ", [\"content-length-range\", -1, 0]",
        ", [\"content-length-range\", 0, 1.5]",
        ", [\"ends-with\", \"$key\", \"t\"]",
        ", {}",
        ", {\"acl\": \"private\", \"key\": \"foo.txt\"}",
        ", {\"acl\": 1}",
        ", \"acl\"",
        ", null",
    ] {
        assert_eq!(post(&with(more), &[]), invalid, "{more}");
    }
    for (from, to) in [
        ("conditions", "CONDITIONS"),
        ("expiration", "EXPIRATION"),
        ("2015-12-30T12:00:00Z", "2015-12-30 12:00:00+00:00"),
        ("2015-12-30T12:00:00Z", "2015-12-30 12:00:00Z"),
        ("2015-12-30T12:00:00Z", "soon"),
        (expiration, "\"conditions\": []"),
        ("{\"expiration", "[{\"expiration"),
    ] {
        assert_eq!(post(&with("").replacen(from, to, 1), &[]), invalid, "{to}");
    }
    assert_eq!(post(&format!("{{{expiration}}}"), &[]), invalid);

    assert_eq!(post(&with("").replace("2015-12-30", "2015-12-28"), &[]), denied);
    assert_eq!(post(&with("").replace("{\"bucket\": \"bucket\"}, ", ""), &[]), denied);
    assert_eq!(post(&with(", [\"starts-with\", \"$x-amz-meta-foo\", \"bar\"]"), &[]), denied);
    assert_eq!(post(&with(", [\"starts-with\", \"$x-amz-meta-foo\", \"\"]"), &[]), denied);
    assert_eq!(
        post(&with(", [\"eq\", \"$x-amz-meta-foo\", \"\"]"), &[("x-amz-meta-foo", "barclamp")]),
        denied
    );
    assert_eq!(post(&with(""), &[("x-amz-meta-foo", "bar")]), denied);
    // The operation decides on a list that the policy does not name.
    let (list, encryption) = ((FANOUT_LIST, "{}"), ("x-amz-server-side-encryption", "AES256"));
    assert_eq!(post(&with(""), &[list, encryption]), Ok(Ok(())));
    assert_eq!(post(&with(""), &[list, ("x-amz-meta-foo", "bar")]), denied);
    assert_eq!(post(&with(""), &[encryption]), denied);
    assert_eq!(post(&with(", {\"x-minio-fanout-list\": \"{}\"}"), &[list, encryption]), denied);
    assert_eq!(post(&with(""), &[("bucket", "other")]), denied);
    let types = |value| [("key", "foo.txt"), ("acl", "private"), ("Content-Type", value)];
    assert_eq!(post_with(&with(""), &types("text/plain, text/plainer"), b"bar"), Ok(Ok(())));
    assert_eq!(post_with(&with(""), &types("text/plain, text/html"), b"bar"), denied);
}

#[test]
fn claims_that_are_incomplete_double_or_not_allowed() {
    let policy = policy("2015-12-30T12:00:00Z", "[{\"bucket\": \"bucket\"}, {\"key\": \"k\"}]");
    let signature = SigV2Signer::new(KEY_ID, SECRET).sign_policy(&policy);
    let key = ("key", "k");
    let (id, signature, policy) =
        (("AWSAccessKeyId", KEY_ID), ("signature", signature.as_str()), ("policy", policy.as_str()));
    let post = |fields: &[(&str, &str)], config: &AuthConfig| {
        verify(fields, b"", "bucket", config)
            .map(|v| v.identity().mode)
            .map_err(|e| (e.status().as_u16(), e.code))
    };
    let all = &both_versions();
    assert_eq!(post(&[key, id, signature, policy], all), Ok(AuthMode::FormV2));
    assert_eq!(post(&[key], all), Ok(AuthMode::Anonymous));
    assert_eq!(post(&[key, ("bucket", "bucket")], all), Ok(AuthMode::Anonymous));
    assert_eq!(post(&[key, ("bucket", "other")], all), Err((403, ErrorCode::AccessDenied)));
    for fields in [
        &[key, id, policy][..],
        &[key, signature, policy],
        &[key, policy],
        &[key, id, signature],
        &[key, ("x-amz-signature", "0")],
        &[key, policy, ("x-amz-signature", "0")],
        &[key, policy, id, signature, ("x-amz-signature", "0")],
        &[key, ("policy", ""), id, signature],
    ] {
        assert_eq!(post(fields, all), Err((400, ErrorCode::InvalidArgument)), "{fields:?}");
    }
    let foo = ("AWSAccessKeyId", "foo");
    assert_eq!(post(&[key, foo, signature, policy], all), Err((403, ErrorCode::InvalidAccessKeyId)));
    let token = ("x-amz-security-token", "t");
    assert_eq!(post(&[key, id, signature, policy, token], all), Err((400, ErrorCode::InvalidToken)));
    let fields = [key, id, signature, policy];
    assert_eq!(post(&fields, &AuthConfig::default()), Ok(AuthMode::FormV2));
    let none = AuthConfig { sigv2: crate::auth::Version2::Nowhere, ..AuthConfig::default() };
    let refused = post(&fields, &none);
    assert_eq!(refused, Err((400, ErrorCode::InvalidRequest)));
}
