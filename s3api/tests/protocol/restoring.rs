//! RestoreObject, and what clients see of an archived object.

use crate::client::{Ask, Client};
use ashlar_types::{Archived, Timestamp};

fn restore<'a>(client: &'a Client, inside: &str) -> Ask<'a> {
    client.post("/bucket/key?restore").body(format!("<RestoreRequest>{inside}</RestoreRequest>"))
}

#[tokio::test]
async fn an_archived_object_says_how_far_it_is_restored() {
    let client = Client::with_bucket().await;
    let (days, refused) = ("<Days>2</Days>", (403, "InvalidObjectState".to_owned()));
    assert_eq!(restore(&client, days).refused().await, (404, "NoSuchKey".into()));
    client.put("/bucket/key").header("x-amz-storage-class", "GLACIER").body("cold").ok().await;
    assert_eq!(restore(&client, days).refused().await, refused, "its class is a name");

    client.backend.archive(Archived::Stored);
    assert!(!client.head("/bucket/key").ok().await.headers.contains_key("x-amz-restore"));
    assert_eq!(
        client.put("/bucket/copy").header("x-amz-copy-source", "/bucket/key").refused().await,
        refused
    );
    assert_eq!(restore(&client, days).send().await.status, 202);
    assert_eq!(restore(&client, days).refused().await, (409, "RestoreAlreadyInProgress".into()));
    assert_eq!(client.get("/bucket/key").refused().await, refused);
    assert_eq!(client.head("/bucket/key").ok().await.header("x-amz-restore"), r#"ongoing-request="true""#);

    client.backend.archive(Archived::Restored { until: Timestamp(86_400_000) });
    let got = client.get("/bucket/key").ok().await;
    assert_eq!(
        got.header("x-amz-restore"),
        r#"ongoing-request="false", expiry-date="Fri, 02 Jan 1970 00:00:00 GMT""#
    );
    let listed = client
        .get("/bucket?list-type=2")
        .header("x-amz-optional-object-attributes", "RestoreStatus")
        .ok()
        .await;
    let status =
        "<IsRestoreInProgress>false</IsRestoreInProgress><RestoreExpiryDate>1970-01-02T00:00:00.000Z<";
    assert!(listed.text().contains(status), "{listed:?}");
    assert_eq!(restore(&client, days).send().await.status, 200);
}

#[tokio::test]
async fn days_and_tiers_of_a_restore_are_checked() {
    let client = Client::with_bucket().await;
    client.put("/bucket/key").header("x-amz-storage-class", "DEEP_ARCHIVE").body("cold").ok().await;
    client.backend.archive(Archived::Stored);
    let tier =
        |name| format!("<Days>7</Days><GlacierJobParameters><Tier>{name}</Tier></GlacierJobParameters>");
    for (inside, code) in [
        ("", "InvalidArgument"),
        ("<Days>0</Days>", "InvalidArgument"),
        (&tier("Expedited"), "InvalidArgument"),
        (&tier("Soon"), "MalformedXML"),
        ("<Days>1</Days><Type>SELECT</Type>", "NotImplemented"),
    ] {
        assert_eq!(restore(&client, inside).refused().await.1, code, "{inside}");
    }
    assert_eq!(restore(&client, &tier("Standard")).send().await.status, 202);
}
