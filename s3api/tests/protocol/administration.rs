//! The operators' door in the S3 port: who gets in, and what an answer looks like.

use crate::{
    client::{Ask, Client, Signer, signer},
    memory::START,
};
use ashlar_s3api::{
    S3Config,
    administration::{Administration, Caller, MinioCall, MinioReply, Refusal},
    auth::sign::SignedPayload,
    connection::{ClientAddress, Security},
    policy::{Policy, PolicyOf},
};
use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full};
use std::{net::SocketAddr, sync::Arc};

/// Answers with what it was asked. Everybody is as any user.
#[derive(Debug)]
struct Echo {
    root: &'static str,
}

#[async_trait]
impl Administration for Echo {
    fn is_root(&self, user: &str) -> bool {
        user == self.root
    }

    async fn administer(
        &self,
        caller: Caller,
        _: ashlar_s3api::administration::Signer,
        method: &str,
        document: Bytes,
    ) -> Result<Vec<u8>, Refusal> {
        if method == "Status" {
            Ok([b"{\"was\": ", &document[..], b"}"].concat())
        } else if ashlar_proto::admin::METHODS.iter().any(|known| known.name == method) {
            Ok(format!("{caller:?}").into_bytes())
        } else {
            let message = format!("there is no method {method}");
            Err(Refusal { status: StatusCode::NOT_FOUND, code: "NotFound".to_owned(), message })
        }
    }

    async fn translate(&self, call: MinioCall) -> Result<MinioReply, Refusal> {
        Ok(MinioReply::Document(call.route.into()))
    }
}

fn client(root: &'static str) -> Client {
    Client::with(S3Config { administration: Some(Arc::new(Echo { root })), ..S3Config::default() })
}

const HERE: &str = "127.0.0.1:4000";
const ELSEWHERE: &str = "192.0.2.7:4000";

async fn send(ask: Ask<'_>, from: &str, security: Security) -> (u16, String) {
    let (client, request) = ask.header("host", "localhost:9000").request();
    hand_over(client, request, from, security).await
}

async fn hand_over(
    client: &Client,
    mut request: Request<Full<Bytes>>,
    from: &str,
    security: Security,
) -> (u16, String) {
    request.extensions_mut().insert(ClientAddress(from.parse::<SocketAddr>().unwrap()));
    request.extensions_mut().insert(security);
    let (parts, body) = client.service.handle(request).await.into_parts();
    assert_eq!(parts.headers["content-type"], "application/json");
    assert_eq!(parts.headers["cache-control"], "no-store");
    let body = body.collect().await.unwrap().to_bytes();
    (parts.status.as_u16(), String::from_utf8(body.to_vec()).unwrap())
}

fn status(client: &Client) -> Ask<'_> {
    client.post("/-/admin/Status").body("{}")
}

fn allow(action: &str, more: &str) -> String {
    format!(
        r#"{{"Version": "2012-10-17", "Statement": [{{"Effect": "Allow", {action}, "Resource": "*"{more}}}]}}"#
    )
}

#[tokio::test]
async fn root_gets_an_answer_over_tls_or_from_the_same_machine() {
    let client = client("main");
    assert_eq!(send(status(&client), HERE, Security::None).await, (200, r#"{"was": {}}"#.to_owned()));
    assert_eq!(send(status(&client), ELSEWHERE, Security::Tls13).await.0, 200);
    let (code, told) = send(status(&client), ELSEWHERE, Security::None).await;
    assert!(code == 403 && told.contains("over TLS"), "{code} {told}");
    let proxied = status(&client).header("x-real-ip", "192.0.2.7");
    assert_eq!(send(proxied, HERE, Security::None).await.0, 403, "through a proxy on this machine");
    let (_, for_another_name) = status(&client).request();
    assert_eq!(
        hand_over(&client, for_another_name, HERE, Security::None).await.0,
        403,
        "through one that adds no header"
    );
    let (code, told) = send(client.post("/-/admin/Other"), HERE, Security::None).await;
    assert_eq!((code, told.as_str()), (404, r#"{"code":"NotFound","message":"there is no method Other"}"#));
    assert_eq!(send(client.get("/-/admin/Status"), HERE, Security::None).await.0, 405);
}

#[tokio::test]
async fn a_signature_has_to_be_there_and_to_cover_the_body() {
    // The sender may do everything, so only its signature can cause the refusal.
    let client = client("main");
    let unsigned = || status(&client).header("host", "localhost").signed_by(Signer::Nobody).request().1;
    let mut without_body = unsigned();
    signer(Signer::Main).unwrap().sign(&mut without_body, START, &SignedPayload::Unsigned).unwrap();
    for request in [unsigned(), without_body] {
        let (code, told) = hand_over(&client, request, HERE, Security::None).await;
        assert!(code == 403 && told.contains("the body included"), "{code} {told}");
    }
}

#[tokio::test]
async fn only_policies_that_name_a_method_with_its_prefix_give_it() {
    let client = client("nobody");
    assert_eq!(send(status(&client), HERE, Security::None).await.0, 403);
    for (policy, expected) in [
        (allow(r#""Action": "*""#, ""), 403),
        (allow(r#""Action": "s3:*""#, ""), 403),
        (allow(r#""NotAction": "s3:GetObject""#, ""), 403),
        (allow(r#""Action": "admin:Groups""#, ""), 403),
        (allow(r#""Action": "admin:Status""#, ""), 200),
        (allow(r#""Action": "Admin:stat*""#, ""), 200),
        (allow(r#""Action": ["s3:GetObject", "admin:*"]"#, ""), 200),
        (
            allow(
                r#""Action": "admin:*""#,
                r#", "Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}"#,
            ),
            403,
        ),
        (
            allow(
                r#""Action": "admin:*""#,
                r#", "Condition": {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}"#,
            ),
            200,
        ),
    ] {
        client.backend.set_policy(&policy);
        let (code, told) = send(status(&client), HERE, Security::None).await;
        assert_eq!(code, expected, "{policy}: {told}");
    }
    let denied = r#"{"Statement": [{"Effect": "Allow", "Action": "admin:*", "Resource": "*"},
        {"Effect": "Deny", "Action": "admin:Status", "Resource": "*"}]}"#;
    client.backend.set_policy(denied);
    let (code, told) = send(status(&client), HERE, Security::None).await;
    assert!(code == 403 && told.contains("admin:Status"), "{code} {told}");
}

#[tokio::test]
async fn rights_of_administration_open_no_object() {
    let client = client("nobody");
    client.put("/bucket").ok().await;
    client.put_object("/bucket/key", "text").await;
    client.backend.set_policy(&allow(r#""Action": "admin:*""#, ""));
    assert_eq!(client.get("/bucket/key").send().await.status, 403);
}

#[tokio::test]
async fn a_key_that_looks_like_the_door_is_an_object() {
    let mut config =
        S3Config { administration: Some(Arc::new(Echo { root: "nobody" })), ..S3Config::default() };
    config.auth.domains = vec!["s3.test".to_owned()];
    let client = Client::with(config);
    client.put("/bucket").ok().await;
    client.put_object("/bucket/-/admin/Status", "an object").await;
    let (_, mut request) = client.get("/-/admin/Status").signed_by(Signer::Nobody).request();
    request.headers_mut().insert("host", "bucket.s3.test".parse().unwrap());
    let response = client.service.handle(request).await;
    // An object that strangers may not read.
    assert_eq!(response.status(), 403);
    assert_eq!(response.headers()["content-type"], "application/xml");
}

#[test]
fn a_policy_that_would_give_or_forbid_nothing_is_refused() {
    for (statement, told) in [
        (r#""Action": "admin:Statsu", "Resource": "*""#, "no method of administration"),
        (r#""Action": "admin:Status", "Resource": "arn:aws:s3:::bucket""#, "their Resource is"),
        (
            r#""Action": "admin:*", "Resource": "*", "Condition": {"StringLike": {"s3:prefix": "a"}}"#,
            "never have the condition key s3:prefix",
        ),
    ] {
        let policy = format!(r#"{{"Statement": [{{"Effect": "Deny", {statement}}}]}}"#);
        let refused = Policy::accept(&policy, PolicyOf::User).unwrap_err().to_string();
        assert!(refused.contains(told), "{refused}");
    }
    let of_bucket = r#"{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "admin:Status",
        "Resource": "arn:aws:s3:::bucket"}]}"#;
    let refused = Policy::accept(of_bucket, PolicyOf::Bucket("bucket")).unwrap_err().to_string();
    assert!(refused.contains("given to users only"), "{refused}");
}

#[tokio::test]
async fn a_right_gives_its_method_and_no_more() {
    let user = client("nobody");
    let policy = |allowed: &str, denied: &str| {
        format!(
            r#"{{"Statement": [{{"Effect": "Allow", "Action": "admin:{allowed}", "Resource": "*"}},
            {{"Effect": "Deny", "Action": "admin:{denied}", "Resource": "*"}}]}}"#
        )
    };
    for (allowed, denied, method, expected) in [
        ("CreateUser", "Init", "CreateUser", Some("User")),
        ("CreateUser", "Init", "AddAccessKey", None),
        ("*", "Init", "CreateUser", Some("KeyIssuer")),
        ("*", "CreateUser", "AddAccessKey", None),
        ("*", "Init", "ReceiveBackup", None),
        ("ReceiveBackup", "Init", "ReceiveBackup", None),
        ("SetUserPolicies", "Init", "AttachPolicy", Some("User")),
        ("AttachPolicy", "Init", "SetUserPolicies", None),
        ("*", "SetUserPolicies", "DetachPolicy", None),
        ("*", "SetBucketQuota", "ChangeBucketQuota", None),
    ] {
        user.backend.set_policy(&policy(allowed, denied));
        let (code, body) =
            send(user.post(format!("/-/admin/{method}")).body("{}"), HERE, Security::None).await;
        let caller = (code != 403).then_some(body.as_str());
        assert_eq!(caller, expected, "{method} with {allowed} but not {denied}");
    }
    let root = client("main");
    let answer = send(root.post("/-/admin/ReceiveBackup").body("{}"), HERE, Security::None).await;
    assert_eq!(answer, (200, "Root".to_owned()));
}
