//! Every document: what is written is read again, what is not understood is refused.

use super::*;
use crate::settings::lifecycle::Expiring;
use ashlar_types::{ObjectKey, Timestamp};

fn refusal<D: Document>(children: &str) -> Option<ErrorCode> {
    let text = format!("<{0}>{children}</{0}>", D::ROOT);
    match D::of_text(&text) {
        Ok(document) => {
            let again = D::of_text(&document.to_text()).unwrap();
            assert_eq!(again.to_text(), document.to_text(), "{text}");
            None
        }
        Err(error) => Some(error.code),
    }
}

#[test]
fn ownership_payment_and_blocks() {
    let rule = |name: &str| format!("<Rule><ObjectOwnership>{name}</ObjectOwnership></Rule>");
    assert_eq!(refusal::<Ownership>(&rule("ObjectWriter")), None);
    for bad in [String::new(), rule("Nobody"), rule("ObjectWriter").repeat(2), "<Rule/>".into()] {
        assert_eq!(refusal::<Ownership>(&bad), Some(ErrorCode::MalformedXML), "{bad}");
    }
    assert_eq!(refusal::<RequestPayment>("<Payer>Requester</Payer>"), None);
    assert_eq!(refusal::<RequestPayment>("<Payer>Me</Payer>"), Some(ErrorCode::MalformedXML));
    assert_eq!(refusal::<PublicAccessBlock>("<BlockPublicAcls>TRUE</BlockPublicAcls>"), None);
    assert_eq!(
        refusal::<PublicAccessBlock>("<BlockPublicAcls>yes</BlockPublicAcls>"),
        Some(ErrorCode::MalformedXML)
    );
}

#[test]
fn tags_of_buckets() {
    let tag = |key: &str| format!("<Tag><Key>{key}</Key><Value>v</Value></Tag>");
    let set = |tags: &str| refusal::<BucketTags>(&format!("<TagSet>{tags}</TagSet>"));
    assert_eq!(set(""), None);
    assert_eq!(set(&(0..50).map(|n| tag(&n.to_string())).collect::<String>()), None);
    assert_eq!(set(&(0..51).map(|n| tag(&n.to_string())).collect::<String>()), Some(ErrorCode::InvalidTag));
    assert_eq!(set(&tag("a").repeat(2)), Some(ErrorCode::InvalidTag));
    assert_eq!(set("<Tag><Key>a</Key></Tag>"), Some(ErrorCode::MalformedXML));
    assert_eq!(refusal::<BucketTags>(""), None);
}

#[test]
fn origins_match_with_one_wildcard() {
    let rule = "<CORSRule><ID>a</ID><AllowedOrigin>http://*.a.example</AllowedOrigin><AllowedMethod>GET</AllowedMethod>\
                <AllowedHeader>x-amz-*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>9</MaxAgeSeconds>\
                </CORSRule>";
    assert_eq!(refusal::<Cors>(rule), None);
    let cors = Cors::of_text(&format!("<C>{rule}</C>")).unwrap();
    let allows = |origin: &str, method: &str, headers: &[&str]| cors.rule(origin, method, headers).is_some();
    assert!(allows("http://b.a.example", "GET", &["X-Amz-Date"]));
    assert!(!allows("http://a.example", "GET", &[]));
    assert!(!allows("http://b.a.example", "PUT", &[]));
    assert!(!allows("http://b.a.example", "GET", &["X-Amz-Date", "Range"]));
    let of = |children: &str| refusal::<Cors>(&format!("<CORSRule>{children}</CORSRule>"));
    let origin = "<AllowedOrigin>*</AllowedOrigin>";
    assert_eq!(of(origin), Some(ErrorCode::MalformedXML));
    assert_eq!(of(&format!("{origin}<AllowedMethod>PATCH</AllowedMethod>")), Some(ErrorCode::InvalidRequest));
    assert_eq!(
        of("<AllowedOrigin>*a*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>"),
        Some(ErrorCode::InvalidRequest)
    );
}

#[test]
fn lifecycle_rules_in_all_their_forms() {
    let of = |rule: &str| refusal::<Lifecycle>(&format!("<Rule><Status>Enabled</Status>{rule}</Rule>"));
    let days = "<Expiration><Days>1</Days></Expiration>";
    for good in [
        format!("<Prefix>a</Prefix>{days}"),
        format!("<Filter/>{days}"),
        format!("<Filter><Prefix/></Filter>{days}"),
        format!("<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>{days}"),
        format!(
            "<Filter><And><Prefix>a</Prefix><Tag><Key>a</Key><Value>b</Value></Tag>\
             <ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></And></Filter>{days}"
        ),
        "<Expiration><Date>2026-01-01T00:00:00.000Z</Date></Expiration>".into(),
        "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>".into(),
        "<Transition><Days>0</Days><StorageClass>GLACIER</StorageClass></Transition>".into(),
        "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays>\
         <NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>"
            .into(),
        "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation>\
         </AbortIncompleteMultipartUpload>"
            .into(),
    ] {
        assert_eq!(of(&good), None, "{good}");
    }
    for (bad, code) in [
        ("<Expiration><Days>0</Days></Expiration>", ErrorCode::InvalidArgument),
        ("<Expiration><Date>2026-01-01T01:00:00Z</Date></Expiration>", ErrorCode::InvalidArgument),
        ("<Expiration><Date>20260101</Date></Expiration>", ErrorCode::MalformedXML),
        ("<Expiration/>", ErrorCode::MalformedXML),
        ("", ErrorCode::InvalidArgument),
        ("<Prefix/><Filter/><Expiration><Days>1</Days></Expiration>", ErrorCode::MalformedXML),
        (
            "<Filter><Prefix>a</Prefix><And><Prefix>a</Prefix></And></Filter><Expiration><Days>1</Days></Expiration>",
            ErrorCode::MalformedXML,
        ),
    ] {
        assert_eq!(of(bad), Some(code), "{bad}");
    }
    let rule = format!("<Rule><ID>a</ID><Status>Enabled</Status>{days}</Rule>");
    assert_eq!(refusal::<Lifecycle>(&rule.repeat(2)), Some(ErrorCode::InvalidArgument));
    assert_eq!(refusal::<Lifecycle>(&rule.replace("Enabled", "enabled")), Some(ErrorCode::MalformedXML));
}

#[test]
fn the_first_expiration_is_rounded_to_the_next_midnight() {
    let rule = |id: &str, prefix: &str, days: u32| {
        format!(
            "<Rule><ID>{id}</ID><Prefix>{prefix}</Prefix><Status>Enabled</Status>\
             <Expiration><Days>{days}</Days></Expiration></Rule>"
        )
    };
    let rules = rule("late", "", 9) + &rule("a \"b\"", "a", 1) + &rule("other", "b", 0).replace(">0<", ">1<");
    let lifecycle = Lifecycle::of_text(&format!("<L>{rules}</L>")).unwrap();
    let expiration = |key: &str| {
        let key = ObjectKey::parse(key).unwrap();
        // Sunday, 06 Nov 1994 08:49:37.
        let last_modified = Timestamp(784_111_777_000);
        lifecycle.expiration(Expiring { key: &key, tags: &[], size: 1, last_modified })
    };
    assert_eq!(
        expiration("a1").as_deref(),
        Some("expiry-date=\"Tue, 08 Nov 1994 00:00:00 GMT\", rule-id=\"a%20%22b%22\"")
    );
    assert_eq!(
        expiration("c").as_deref(),
        Some("expiry-date=\"Wed, 16 Nov 1994 00:00:00 GMT\", rule-id=\"late\"")
    );
}
