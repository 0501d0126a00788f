//! Lifecycle rules, as far as requests see them.

use crate::{client::Client, multipart};
use ashlar_s3api::{S3Config, expiry::ExpiryRules};

fn rules(rule: &str) -> String {
    format!(
        "<LifecycleConfiguration><Rule><ID>a rule</ID><Status>Enabled</Status>{rule}</Rule></LifecycleConfiguration>"
    )
}

#[tokio::test]
async fn rules_come_back_as_they_were_put() {
    let client = Client::with_bucket().await;
    let abort = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
    client
        .put("/bucket?lifecycle")
        .body(rules(&format!("<Filter><Prefix>logs/</Prefix></Filter>{abort}")))
        .ok()
        .await;
    let kept = client.get("/bucket?lifecycle").ok().await;
    assert!(kept.text().ends_with("</LifecycleConfiguration>"), "{}", kept.text());
    let ask = |key: &str| client.post(format!("/bucket/{key}?uploads"));
    let reply = ask("logs/a").ok().await;
    assert_eq!(reply.header("x-amz-abort-rule-id"), "a%20rule");
    assert!(reply.header("x-amz-abort-date").ends_with(" 00:00:00 GMT"));
    assert!(!ask("other").ok().await.headers.contains_key("x-amz-abort-date"));
    let upload = multipart::create(&client, "logs/b").await;
    let parts = client.get(format!("/bucket/logs/b?uploadId={upload}")).ok().await;
    assert_eq!(parts.header("x-amz-abort-rule-id"), "a%20rule");
}

#[tokio::test]
async fn rules_that_s3_refuses_are_refused() {
    let client = Client::with_bucket().await;
    let tag = "<Tag><Key>k</Key><Value>v</Value></Tag>";
    let days = "<Expiration><Days>1</Days></Expiration>";
    let marker = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
    for (rule, code) in [
        (days.to_owned(), "MalformedXML"),
        (format!("<Filter><Prefix>a</Prefix>{tag}</Filter>{days}"), "MalformedXML"),
        (format!("<Filter>{tag}</Filter>{marker}"), "InvalidRequest"),
    ] {
        let refused = client.put("/bucket?lifecycle").body(rules(&rule)).refused().await;
        assert_eq!(refused, (400, code.into()), "{rule}");
    }
    assert_eq!(client.get("/bucket?lifecycle").refused().await, (404, "NoSuchLifecycleConfiguration".into()));
}

/// `when`: days, or a date.
fn at(when: &str) -> String {
    if when.contains('-') { format!("<Date>{when}T00:00:00Z</Date>") } else { format!("<Days>{when}</Days>") }
}

fn expire(when: &str) -> String {
    format!("<Expiration>{}</Expiration>", at(when))
}

fn transit(when: &str, class: &str) -> String {
    format!("<Transition>{}<StorageClass>{class}</StorageClass></Transition>", at(when))
}

/// The same actions for noncurrent versions.
fn noncurrent(actions: &str) -> String {
    actions
        .replace("Days>", "NoncurrentDays>")
        .replace("Expiration>", "NoncurrentVersionExpiration>")
        .replace("Transition>", "NoncurrentVersionTransition>")
}

fn keeping(versions: u32) -> String {
    let newer = format!("</Days><NewerNoncurrentVersions>{versions}</NewerNoncurrentVersions>");
    noncurrent(&expire("1").replace("</Days>", &newer))
}

fn between(above: u64, below: u64) -> String {
    format!(
        "<Filter><And><ObjectSizeGreaterThan>{above}</ObjectSizeGreaterThan>\
         <ObjectSizeLessThan>{below}</ObjectSizeLessThan></And></Filter>"
    )
}

/// Rules with the code of their refusal.
fn contradictions() -> Vec<(String, &'static str)> {
    let by_days = [
        (expire("1") + &transit("2", "GLACIER"), "InvalidArgument"),
        (expire("2") + &transit("2", "GLACIER"), "InvalidArgument"),
        (expire("5") + &transit("9", "GLACIER") + &transit("1", "STANDARD_IA"), "InvalidArgument"),
        (transit("1", "GLACIER") + &transit("2", "STANDARD_IA"), "InvalidArgument"),
        (transit("1", "STANDARD_IA") + &transit("1", "GLACIER"), "InvalidArgument"),
        (transit("1", "GLACIER") + &transit("2", "GLACIER"), "InvalidRequest"),
        (transit("1", "ARCHIVE") + &transit("2", "GLACIER"), "InvalidRequest"),
        (transit("1", "STANDARD"), "MalformedXML"),
    ];
    let others = [
        (expire("2030-01-01") + &transit("2030-01-02", "GLACIER"), "InvalidArgument"),
        (transit("2030-01-02", "STANDARD_IA") + &transit("2030-01-01", "GLACIER"), "InvalidArgument"),
        (expire("2030-01-01") + &transit("1", "GLACIER"), "InvalidRequest"),
        (transit("1", "STANDARD_IA") + &transit("2030-01-01", "GLACIER"), "InvalidRequest"),
        (keeping(101), "InvalidArgument"),
    ];
    let of_noncurrent = by_days.clone().map(|(actions, code)| (noncurrent(&actions), code));
    let for_all = by_days.into_iter().chain(of_noncurrent).chain(others);
    let abort = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation>\
                 </AbortIncompleteMultipartUpload>";
    let marker = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
    let by_size = [
        between(100, 10) + &expire("1"),
        between(10, 10) + &expire("1"),
        format!("<Filter><ObjectSizeLessThan>0</ObjectSizeLessThan></Filter>{}", expire("1")),
        between(1, 9) + abort,
        between(1, 9) + marker,
    ];
    let for_all = for_all.map(|(actions, code)| (format!("<Filter/>{actions}"), code));
    for_all.chain(by_size.map(|rule| (rule, "InvalidRequest"))).collect()
}

#[tokio::test]
async fn a_rule_that_contradicts_itself_is_refused() {
    let client = Client::with_bucket().await;
    for (rule, code) in contradictions() {
        let reply = client.put("/bucket?lifecycle").body(rules(&rule)).send().await;
        assert_eq!((reply.status.as_u16(), reply.code()), (400, code.into()), "{rule}");
        assert!(reply.xml().child_text("Message").unwrap().contains("a rule"), "{}", reply.text());
        assert!(ExpiryRules::of_client(&rules(&rule)).is_err(), "`lifecycle plan` refuses it too: {rule}");
    }
    assert_eq!(client.get("/bucket?lifecycle").refused().await.0, 404);
    let in_order = expire("3") + &transit("2", "GLACIER") + &transit("0", "STANDARD_IA");
    for actions in [
        noncurrent(&in_order),
        in_order,
        expire("2030-01-02") + &transit("2030-01-01", "GLACIER") + &noncurrent(&expire("1")),
        expire("1") + &noncurrent(&transit("9", "GLACIER")),
        keeping(100),
    ] {
        client.put("/bucket?lifecycle").body(rules(&(between(1, 9) + &actions))).ok().await;
    }
}

#[test]
fn stored_rules_load_even_if_they_contradict_themselves() {
    for (rule, _) in contradictions() {
        let stored = ExpiryRules::of(&ExpiryRules::begun(&rules(&rule)));
        assert!(stored.is_some_and(|rules| rules.are_in_force()), "{rule}");
    }
}

#[tokio::test]
async fn the_conformance_profile_drops_no_part_of_a_filter() {
    let client = Client::with(S3Config { conformance: true, ..S3Config::default() });
    client.put("/bucket").ok().await;
    let size = "<ObjectSizeLessThan>9</ObjectSizeLessThan>";
    let rule = format!("<Filter>{size}<And><Prefix>a</Prefix></And></Filter>{}", expire("1"));
    client.put("/bucket?lifecycle").body(rules(&rule)).ok().await;
    assert!(client.get("/bucket?lifecycle").ok().await.text().contains(size));
}

#[tokio::test]
async fn a_noncurrent_version_has_no_date_of_expiration() {
    let client = Client::with_bucket().await;
    client.enable_versioning("Enabled").await;
    client.put("/bucket?lifecycle").body(rules(&format!("<Filter/>{}", expire("3")))).ok().await;
    let old = client.put_object("/bucket/key", "old").await;
    let new = client.put_object("/bucket/key", "new").await;
    for (written, expires) in [(old, false), (new, true)] {
        let target = format!("/bucket/key?versionId={}", written.header("x-amz-version-id"));
        assert_eq!(client.head(target).ok().await.headers.contains_key("x-amz-expiration"), expires);
    }
}
