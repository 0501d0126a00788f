//! ListObjects, both versions: XML, pages, encodings.

use crate::client::{Client, Reply, Signer, texts};
use ashlar_s3api::{S3Config, xml::Element};

async fn with_keys(keys: &[&str]) -> Client {
    let client = Client::with_bucket().await;
    for key in keys {
        let encoded: String = key.bytes().map(|byte| format!("%{byte:02X}")).collect();
        client.put_object(&format!("/bucket/{encoded}"), "x").await;
    }
    client
}

fn keys(reply: &Reply) -> Vec<String> {
    texts(&reply.xml(), "Contents", "Key")
}

fn prefixes(reply: &Reply) -> Vec<String> {
    texts(&reply.xml(), "CommonPrefixes", "Prefix")
}

#[tokio::test]
async fn a_listing_shows_objects_and_groups() {
    let client = with_keys(&["foo+1/bar", "foo/bar/xyzzy", "quux ab/thud", "asdf+b"]).await;
    for list_type in ["", "&list-type=2"] {
        let plain = client.get(format!("/bucket?delimiter=/{list_type}")).ok().await;
        assert_eq!(keys(&plain), ["asdf+b"]);
        assert_eq!(prefixes(&plain), ["foo+1/", "foo/", "quux ab/"]);
        let encoded = client.get(format!("/bucket?delimiter=/&encoding-type=url{list_type}")).ok().await;
        assert_eq!(keys(&encoded), ["asdf%2Bb"]);
        assert_eq!(prefixes(&encoded), ["foo%2B1/", "foo/", "quux%20ab/"]);
        assert_eq!(encoded.xml().child_text("EncodingType"), Some("url"));
        assert_eq!(encoded.xml().child_text("Delimiter"), Some("/"));
        let below = client.get(format!("/bucket?prefix=foo/&delimiter=/{list_type}")).ok().await;
        assert_eq!((keys(&below), prefixes(&below)), (vec![], vec!["foo/bar/".to_owned()]));
        let odd = client.get(format!("/bucket?encoding-type=base64{list_type}"));
        assert_eq!(odd.refused().await, (400, "InvalidArgument".into()));
    }
    let xml = client.get("/bucket?prefix=asdf").ok().await.xml();
    let object = xml.child("Contents").unwrap();
    for (name, value) in [
        ("Key", "asdf+b"),
        ("ETag", "\"9dd4e461268c8034f5c8564e155c67a6\""),
        ("Size", "1"),
        ("StorageClass", "STANDARD"),
        ("LastModified", "2026-09-21T14:13:25.000Z"),
    ] {
        assert_eq!(object.child_text(name), Some(value), "{name}");
    }
    assert_eq!(object.child("Owner").unwrap().child_text("DisplayName"), Some("Name of main"));
    for (name, value) in [
        ("Name", "bucket"),
        ("Prefix", "asdf"),
        ("Marker", ""),
        ("MaxKeys", "1000"),
        ("IsTruncated", "false"),
    ] {
        assert_eq!(xml.child_text(name), Some(value), "{name}");
    }
    assert_eq!((xml.child("NextMarker"), xml.child("Delimiter")), (None, None));
}

/// With `encoding-type=url` every name is encoded; the Java SDK 1 decodes them all. Botocore leaves this one as it comes.
#[tokio::test]
async fn an_encoded_listing_has_an_encoded_prefix_but_for_the_conformance_suite() {
    for (conformance, shown) in [(false, "a%2Bb/"), (true, "a+b/")] {
        let client = Client::with(S3Config { conformance, ..S3Config::default() });
        client.put("/bucket").ok().await;
        let page = client.get("/bucket?encoding-type=url&prefix=a%2Bb/").ok().await;
        assert_eq!(page.xml().child_text("Prefix"), Some(shown));
    }
}

#[tokio::test]
async fn pages_of_both_versions_join_to_the_whole() {
    let all = ["a", "b/1", "b/2", "c d", "d\u{e9}", "e"];
    let client = with_keys(&all).await;
    for size in 1..=6 {
        let (mut marker, mut found) = (String::new(), Vec::new());
        loop {
            let page =
                client.get(format!("/bucket?max-keys={size}&encoding-type=url&marker={marker}")).ok().await;
            found.extend(keys(&page));
            match page.xml().child_text("NextMarker") {
                Some(next) => marker = next.to_owned(),
                None => break,
            }
        }
        assert_eq!(found, ["a", "b/1", "b/2", "c%20d", "d%C3%A9", "e"]);

        let (mut token, mut found, mut counted) = (String::new(), Vec::new(), 0);
        loop {
            let more = if token.is_empty() { String::new() } else { format!("&continuation-token={token}") };
            let page = client.get(format!("/bucket?list-type=2&max-keys={size}{more}")).ok().await;
            found.extend(keys(&page));
            let xml: Element = page.xml();
            counted += xml.child_text("KeyCount").unwrap().parse::<usize>().unwrap();
            assert_eq!(xml.child_text("ContinuationToken").unwrap_or_default(), token);
            match xml.child_text("NextContinuationToken") {
                Some(next) => token = next.to_owned(),
                None => break,
            }
        }
        assert_eq!((found.as_slice(), counted), (all.map(str::to_owned).as_slice(), 6));
    }
}

#[tokio::test]
async fn page_sizes_owners_and_starts() {
    let client = with_keys(&["a", "b", "c"]).await;
    for list_type in ["", "&list-type=2"] {
        let none = client.get(format!("/bucket?max-keys=0{list_type}")).ok().await;
        assert_eq!((keys(&none).len(), none.xml().child_text("IsTruncated")), (0, Some("false")));
        let many = client.get(format!("/bucket?max-keys=5000{list_type}")).ok().await;
        assert_eq!(many.xml().child_text("MaxKeys"), Some("1000"));
        for bad in ["blah", "-1"] {
            let refused = client.get(format!("/bucket?max-keys={bad}{list_type}")).refused().await;
            assert_eq!(refused, (400, "InvalidArgument".into()));
        }
    }
    let after = client.get("/bucket?list-type=2&start-after=a").ok().await;
    assert_eq!(
        (keys(&after), after.xml().child_text("StartAfter")),
        (vec!["b".into(), "c".into()], Some("a"))
    );
    assert_eq!(keys(&client.get("/bucket?marker=b").ok().await), ["c"]);
    let has_owner = |reply: &Reply| reply.xml().child("Contents").unwrap().child("Owner").is_some();
    assert!(!has_owner(&after));
    assert!(has_owner(&client.get("/bucket?list-type=2&fetch-owner=true").ok().await));
    let forged = client.get("/bucket?list-type=2&continuation-token=forged").refused().await;
    assert_eq!(forged, (400, "InvalidArgument".into()));
    // The token wins over the start.
    let page = client.get("/bucket?list-type=2&max-keys=1&start-after=a").ok().await.xml();
    let token = page.child_text("NextContinuationToken").unwrap();
    let next = client.get(format!("/bucket?list-type=2&start-after=a&continuation-token={token}")).ok().await;
    assert_eq!(keys(&next), ["c"]);
}

/// A `+` is what the sender signed it as; browsers, which sign nothing, mean a space.
#[tokio::test]
async fn a_plus_in_a_query_is_a_space_unless_a_plus_was_signed() {
    let client = with_keys(&["a b", "a+b"]).await;
    let public = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:ListBucket","Resource":"arn:aws:s3:::bucket"}}"#;
    client.put("/bucket?policy").body(public).ok().await;
    for (signed, found) in [("a%20b", "a b"), ("a%2Bb", "a+b"), ("a+b", "a+b")] {
        let (_, mut request) = client.get(format!("/bucket?prefix={signed}")).request();
        *request.uri_mut() = "/bucket?prefix=a+b".parse().unwrap();
        assert_eq!(keys(&client.send(request).await), [found], "{signed}");
    }
    let unsigned = client.get("/bucket?prefix=a+b").signed_by(Signer::Nobody).ok().await;
    assert_eq!(keys(&unsigned), ["a b"]);
    let (_, mut forged) = client.get("/bucket?prefix=a%20b").request();
    *forged.uri_mut() = "/bucket?prefix=a+c".parse().unwrap();
    assert_eq!(client.send(forged).await.code(), "SignatureDoesNotMatch");
}

#[tokio::test]
async fn a_key_with_control_characters_is_deleted_by_the_name_that_is_listed() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/a%01b%00", "x").await;
    let key = "<Key>a&#x1;b&#x0;</Key>";
    for target in ["/bucket", "/bucket?list-type=2", "/bucket?versions"] {
        assert!(client.get(target).ok().await.text().contains(key), "{target}");
    }
    let delete = client.post("/bucket?delete").document(format!("<Delete><Object>{key}</Object></Delete>"));
    assert!(delete.ok().await.text().contains(&format!("<Deleted>{key}")));
    assert_eq!(client.backend.count(), 0);
}
