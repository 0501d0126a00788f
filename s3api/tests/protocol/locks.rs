//! Object lock: buckets, retentions, legal holds, and who may bypass them.

use crate::{
    client::{Ask, Client, Reply, Signer::Other},
    multipart,
    rights::statement,
};

const UNTIL: &str = "2030-01-01T00:00:00.000Z";
const LATER: &str = "2031-01-01T00:00:00.000Z";

async fn locked() -> Client {
    let client = Client::new();
    client.put("/bucket").header("x-amz-bucket-object-lock-enabled", "true").ok().await;
    client
}

fn retained<'a>(client: &'a Client, mode: &str, until: &str) -> Ask<'a> {
    let ask = client.put("/bucket/key").header("x-amz-object-lock-mode", mode);
    ask.header("x-amz-object-lock-retain-until-date", until)
}

fn retention(mode: &str, until: &str) -> String {
    format!("<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>")
}

fn hold(status: &str) -> String {
    format!("<LegalHold><Status>{status}</Status></LegalHold>")
}

fn version(reply: &Reply) -> String {
    format!("/bucket/key?versionId={}", reply.header("x-amz-version-id"))
}

#[tokio::test]
async fn a_bucket_is_made_for_locks_or_becomes_one_with_versions() {
    let client = locked().await;
    assert_eq!(client.get("/bucket?versioning").ok().await.xml().child_text("Status"), Some("Enabled"));
    let enabled =
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
    let told = client.get("/bucket?object-lock").ok().await.xml();
    assert_eq!(told.child_text("ObjectLockEnabled"), Some("Enabled"));
    let suspended = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
    let refused = client.put("/bucket?versioning").body(suspended).refused().await;
    assert_eq!(refused, (409, "InvalidBucketState".into()));

    client.put("/other").ok().await;
    let absent = client.get("/other?object-lock").refused().await;
    assert_eq!(absent, (404, "ObjectLockConfigurationNotFoundError".into()));
    let lock = || client.put("/other?object-lock").body(enabled);
    assert_eq!(lock().refused().await, (409, "InvalidBucketState".into()));
    client.put("/other?versioning").body(suspended.replace("Suspended", "Enabled")).ok().await;
    lock().ok().await;
    for (term, code) in [
        ("<Days>0</Days>", "InvalidRetentionPeriod"),
        ("<Years>101</Years>", "InvalidArgument"),
        ("<Days>1</Days><Years>1</Years>", "MalformedXML"),
        ("", "MalformedXML"),
    ] {
        let rule = format!("<Rule><DefaultRetention><Mode>GOVERNANCE</Mode>{term}</DefaultRetention></Rule>");
        let document = enabled.replace("</ObjectLockEnabled>", &format!("</ObjectLockEnabled>{rule}"));
        assert_eq!(
            client.put("/other?object-lock").body(document).refused().await,
            (400, code.into()),
            "{term}"
        );
    }
}

#[tokio::test]
async fn a_bucket_keeps_new_versions_for_its_days() {
    let client = locked().await;
    let rule = "<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>2</Days></DefaultRetention></Rule>";
    let document = format!(
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>"
    );
    client.put("/bucket?object-lock").body(document).ok().await;
    client.put_object("/bucket/key", "x").await;
    let shown = client.head("/bucket/key").ok().await;
    assert_eq!(shown.header("x-amz-object-lock-mode"), "COMPLIANCE");
    assert!(shown.header("x-amz-object-lock-retain-until-date").starts_with("2026-09-23T"));
    let copied = client.put("/bucket/copy").header("x-amz-copy-source", "/bucket/key");
    copied
        .header("x-amz-object-lock-mode", "GOVERNANCE")
        .header("x-amz-object-lock-retain-until-date", UNTIL)
        .ok()
        .await;
    let shown = client.head("/bucket/copy").ok().await;
    assert_eq!(shown.header("x-amz-object-lock-retain-until-date"), UNTIL, "its own, not the source's");
}

#[tokio::test]
async fn a_bucket_keeps_new_versions_for_calendar_years() {
    let client = locked().await;
    let rule = "<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Years>5</Years></DefaultRetention></Rule>";
    let document = format!(
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>"
    );
    client.put("/bucket?object-lock").body(document).ok().await;
    let until = async || {
        let shown = client.head("/bucket/key").ok().await;
        shown.header("x-amz-object-lock-retain-until-date")[..10].to_owned()
    };
    client.put_object("/bucket/key", "x").await;
    assert_eq!(until().await, "2031-09-21");

    // Five years from the second completion contain two leap days, and only one from the upload's beginning.
    for (days_open, expected) in [(0, "2031-09-21"), (200, "2032-04-09")] {
        let upload = multipart::create(&client, "key").await;
        let etag = multipart::part(&client, "key", &upload, 1, "x").await;
        client.backend.skip_days(days_open);
        client
            .post(format!("/bucket/key?uploadId={upload}"))
            .body(multipart::document(&[(1, &etag)]))
            .ok()
            .await;
        assert_eq!(until().await, expected);
    }
}

#[tokio::test]
async fn a_locked_version_stays_until_somebody_may_delete_it() {
    let client = locked().await;
    let put = retained(&client, "GOVERNANCE", UNTIL).body("x").ok().await;
    let version = version(&put);
    client.delete("/bucket/key").ok().await;
    assert_eq!(client.delete(&version).refused().await, (403, "AccessDenied".into()));
    let id = put.header("x-amz-version-id");
    let list = format!("<Delete><Object><Key>key</Key><VersionId>{id}</VersionId></Object></Delete>");
    assert!(
        client.post("/bucket?delete").document(&list).ok().await.text().contains("<Code>AccessDenied</Code>")
    );
    let bypassing = || client.delete(&version).header("x-amz-bypass-governance-retention", "true");

    let held = version.replace('?', "?legal-hold&");
    assert_eq!(client.get(&held).refused().await, (404, "NoSuchObjectLockConfiguration".into()));
    client.put(&held).body(hold("ON")).ok().await;
    assert_eq!(client.get(&held).ok().await.xml().child_text("Status"), Some("ON"));
    assert_eq!(bypassing().refused().await, (403, "AccessDenied".into()));
    client.put(&held).body(hold("OFF")).ok().await;
    assert_eq!(client.put(&held).body(hold("on")).refused().await, (400, "MalformedXML".into()));
    bypassing().ok().await;
    assert_eq!(client.get(&version).refused().await, (404, "NoSuchVersion".into()));
}

#[tokio::test]
async fn a_retention_is_changed_by_its_rules() {
    let client = locked().await;
    let put = retained(&client, "GOVERNANCE", UNTIL).body("x").ok().await;
    let target = version(&put).replace('?', "?retention&");
    let change = |document: String| client.put(&target).body(document);
    change(retention("GOVERNANCE", LATER)).ok().await;
    assert_eq!(change(retention("GOVERNANCE", UNTIL)).refused().await, (403, "AccessDenied".into()));
    assert_eq!(change(retention("COMPLIANCE", LATER)).refused().await, (403, "AccessDenied".into()));
    let bypassing = |document| change(document).header("x-amz-bypass-governance-retention", "true");
    bypassing(retention("COMPLIANCE", UNTIL)).ok().await;
    let told = client.get(&target).ok().await.xml();
    assert_eq!(
        (told.child_text("Mode"), told.child_text("RetainUntilDate")),
        (Some("COMPLIANCE"), Some(UNTIL))
    );
    assert_eq!(bypassing("<Retention/>".into()).refused().await, (403, "AccessDenied".into()));
    for (document, code) in [
        (retention("compliance", LATER), "MalformedXML"),
        (retention("COMPLIANCE", "tomorrow"), "MalformedXML"),
        (retention("COMPLIANCE", "2020-01-01T00:00:00Z"), "InvalidArgument"),
    ] {
        assert_eq!(change(document.clone()).refused().await, (400, code.into()), "{document}");
    }
}

#[tokio::test]
async fn headers_of_locks_are_whole_and_for_buckets_that_have_them() {
    let client = locked().await;
    let put = || client.put("/bucket/key");
    for ask in [
        put().header("x-amz-object-lock-mode", "GOVERNANCE"),
        put().header("x-amz-object-lock-retain-until-date", UNTIL),
        put().header("x-amz-object-lock-legal-hold", "on"),
        retained(&client, "governance", UNTIL),
        retained(&client, "GOVERNANCE", "1.1.2030"),
        retained(&client, "GOVERNANCE", "2020-01-01T00:00:00Z"),
    ] {
        assert_eq!(ask.refused().await, (400, "InvalidArgument".into()));
    }
    client.put("/plain").ok().await;
    client.put_object("/plain/key", "x").await;
    for ask in [
        client.put("/plain/key").header("x-amz-object-lock-legal-hold", "ON"),
        client.put("/plain/key?legal-hold").body(hold("ON")),
        client.put("/plain/key?retention").body(retention("GOVERNANCE", UNTIL)),
        client.get("/plain/key?retention"),
        client.get("/plain/key?legal-hold"),
    ] {
        assert_eq!(ask.refused().await, (400, "InvalidRequest".into()));
    }
}

#[tokio::test]
async fn a_policy_says_how_long_others_may_keep_objects_and_who_sees_it() {
    let client = locked().await;
    let days = r#"{"Effect":"Deny","Principal":{"AWS":"other"},"Action":"s3:PutObjectRetention","Resource":"arn:aws:s3:::bucket/*",
        "Condition":{"NumericGreaterThan":{"s3:object-lock-remaining-retention-days":"10"}}}"#;
    let allow = |action| statement("Allow", action, "bucket");
    let set = async |statements: &[String]| {
        client.put("/bucket?policy").body(crate::access::policy(statements)).ok().await;
    };
    set(&[allow("*"), days.to_owned()]).await;
    for (until, status) in [("2026-09-25T00:00:00Z", 200), (UNTIL, 403)] {
        let put = retained(&client, "GOVERNANCE", until).signed_by(Other).send().await;
        assert_eq!(put.status, status, "{until}");
        let change = client.put("/bucket/key?retention").body(retention("GOVERNANCE", until));
        assert_eq!(change.signed_by(Other).send().await.status, status, "{until}");
    }
    let mode = async || {
        client.head("/bucket/key").signed_by(Other).ok().await.header("x-amz-object-lock-mode").to_owned()
    };
    assert_eq!(mode().await, "GOVERNANCE");
    set(&[allow("GetObject")]).await;
    assert_eq!(mode().await, "");

    let long = days.replace("Deny", "Allow");
    set(&[long]).await;
    client.put_object("/bucket/free", "x").await;
    let end = client.put("/bucket/free?retention").body("<Retention/>").signed_by(Other);
    let end = end.header("x-amz-object-lock-retain-until-date", UNTIL);
    assert_eq!(
        end.refused().await,
        (403, "AccessDenied".into()),
        "a header says nothing beside the document"
    );
}

#[tokio::test]
async fn a_retention_without_a_zone_is_in_utc() {
    let client = locked().await;
    client.put_object("/bucket/key", "x").await;
    let put = |until: &str| client.put("/bucket/key?retention").body(retention("GOVERNANCE", until));
    assert_eq!(put("2030-01-01").refused().await, (400, "MalformedXML".into()));
    put("2030-01-01T00:00:00").ok().await;
    assert_eq!(
        client.get("/bucket/key?retention").ok().await.xml().child_text("RetainUntilDate"),
        Some(UNTIL)
    );
}

#[tokio::test]
async fn locks_of_versions_are_answered_as_s3_does() {
    let client = locked().await;
    let written = client.put_object("/bucket/key", "x").await;
    let changed = client.put("/bucket/key?retention").body(retention("GOVERNANCE", UNTIL)).ok().await;
    assert_eq!(changed.header("x-amz-version-id"), written.header("x-amz-version-id"));
    let marker = client.delete("/bucket/key").ok().await;
    let target = format!("/bucket/key?legal-hold&versionId={}", marker.header("x-amz-version-id"));
    let refused = client.get(target).send().await;
    assert_eq!((refused.status.as_u16(), refused.header("allow")), (405, "DELETE"));
    client.put("/plain").ok().await;
    assert_eq!(client.get("/plain/absent?retention").refused().await, (400, "InvalidRequest".into()));
}

#[tokio::test]
async fn event_holds_are_not_implemented() {
    let client = locked().await;
    client.put_object("/bucket/key", "x").await;
    let of_version = "<Retention><Mode>GOVERNANCE</Mode><EventHold>ON</EventHold>\
                      <EventHoldDuration><Days>1</Days></EventHoldDuration></Retention>";
    let of_bucket = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                     <Mode>GOVERNANCE</Mode><DefaultEventHold><Days>1</Days></DefaultEventHold>\
                     </DefaultRetention></Rule></ObjectLockConfiguration>";
    for ask in [
        client.put("/bucket/key?retention").body(of_version),
        client.put("/bucket?object-lock").body(of_bucket),
        client.put("/bucket/key").header("x-amz-object-lock-event-hold", "ON"),
    ] {
        assert_eq!(ask.refused().await, (501, "NotImplemented".into()));
    }
}
