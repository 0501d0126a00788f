//! Realistic policies and the findings reported for them.

use super::*;

const PHOTOS: &str = r#"["arn:aws:s3:::photos","arn:aws:s3:::photos/*"]"#;

fn told(findings: &[Finding]) -> Vec<String> {
    let tell = |finding: &Finding| match &finding.example {
        None => finding.reason.to_string(),
        Some(Change { request, was: Outcome::Allowed }) => format!("{request}: no more. {}", finding.reason),
        Some(Change { request, was: Outcome::Denied }) => format!("{request}: now. {}", finding.reason),
    };
    findings.iter().map(tell).collect()
}

fn of_user(policies: &[&str]) -> Vec<String> {
    told(&check(Policies::OfUser { user: "ann", documents: policies }, Acls::Off))
}

fn of_bucket(policy: &str, acls: Acls) -> Vec<String> {
    let bucket = BucketName::parse("photos").unwrap();
    told(&check(Policies::OfBucket { bucket: &bucket, owner: "olivia", document: policy }, acls))
}

/// A statement of a user's policy, and of a bucket's.
fn user(effect: &str, action: &str, resource: &str, condition: &str) -> String {
    format!(
        r#"{{"Version":"2012-10-17","Statement":[
        {{"Effect":"{effect}","Action":{action},"Resource":{resource},"Condition":{condition}}}]}}"#
    )
}

fn bucket(effect: &str, action: &str, condition: &str) -> String {
    user(effect, action, PHOTOS, condition).replace(r#""Action""#, r#""Principal":"*","Action""#)
}

#[test]
fn each_change_is_reported_with_a_request() {
    let prefix = r#"{"StringLike":{"s3:prefix":"2026/*"}}"#;
    let tagged = r#"{"StringEquals":{"s3:ExistingObjectTag/class":"open"}}"#;
    let with_tag = r#"{"StringEquals":{"s3:RequestObjectTag/class":"open"}}"#;
    let private = r#"{"StringEquals":{"s3:x-amz-acl":"private"}}"#;
    let old = r#"{"NumericGreaterThan":{"s3:signatureAge":600000}}"#;
    let tls = r#"{"NumericLessThan":{"s3:TlsVersion":1.3}}"#;
    let without_version = r#"{"Statement":{"Effect":"Allow","Action":"s3:GetObject",
        "Resource":"arn:aws:s3:::homes/${aws:username}/*"}}"#;
    let one = |policy: String| of_user(&[&policy]);
    let no_secrets = r#"{"StringNotLike":{"s3:prefix":"secret/*"}}"#;
    for (found, expected) in [
        // Whatever a policy asked for could be added to any request.
        (
            one(user("Allow", r#""s3:PutBucketPolicy""#, PHOTOS, prefix)),
            "PUT /photos?policy&prefix=2026/ by ann: no more.",
        ),
        (
            one(user("Allow", r#""s3:DeleteObject""#, PHOTOS, with_tag)),
            "DELETE /photos/cat.jpg with x-amz-tagging: class=open by ann: no more.",
        ),
        (
            one(user("Allow", r#""s3:DeleteObject""#, PHOTOS, private)),
            "DELETE /photos/cat.jpg with x-amz-acl: private by ann: no more.",
        ),
        // An object's key was its prefix.
        (
            one(user("Allow", r#"["s3:ListBucket","s3:GetObject"]"#, PHOTOS, prefix)),
            "GET /photos/2026/cat.jpg by ann: no more.",
        ),
        (
            one(user("Allow", r#"["s3:ListBucket","s3:GetObject"]"#, PHOTOS, no_secrets)),
            "GET /photos/secret/cat.jpg by ann: now.",
        ),
        (
            one(user("Allow", r#"["s3:GetObject","s3:DeleteObject"]"#, PHOTOS, tagged)),
            "DELETE /photos/cat.jpg of an object tagged class=open by ann: no more.",
        ),
        (of_user(&[without_version]), "GET /homes/ann/cat.jpg by ann: no more. Variables"),
        (
            one(user("Allow", r#""s3:PutObject""#, PHOTOS, "{}")),
            "PUT /photos/cat.jpg with x-amz-tagging: a=b by ann: no more. Such a request needs s3:PutObjectTagging",
        ),
        (
            one(user("Deny", r#""s3:PutObjectTagging""#, PHOTOS, "{}")),
            "PUT /photos/cat.jpg with x-amz-tagging: a=b by ann: no more.",
        ),
        (
            one(user("Allow", r#"["s3:GetObject","s3:PutObject","s3:PutObjectTagging"]"#, PHOTOS, "{}")),
            "PUT /photos/cat.jpg with x-amz-copy-source: photos/cat.jpg of an object tagged a=b by ann: no more. Such a request needs s3:GetObjectTagging",
        ),
        (
            one(user("Allow", r#""s3:GetObjectAttributes""#, PHOTOS, "{}")),
            "GET /photos/cat.jpg?attributes by ann: no more. Such a request needs s3:GetObject as",
        ),
        (
            of_bucket(&bucket("Allow", r#"["s3:PutObject","s3:PutObjectTagging"]"#, "{}"), Acls::InForce),
            "PUT /photos/cat.jpg with x-amz-acl: public-read by ann: no more. Such a request needs s3:PutObjectAcl",
        ),
        (
            of_bucket(&bucket("Allow", r#""s3:*""#, "{}"), Acls::Off),
            "GET /photos?policy by ann: no more. A bucket policy cannot allow anyone",
        ),
        // The example is of a user whom the statement names.
        (
            of_bucket(&bucket("Allow", r#""s3:*""#, prefix).replace(r#""*""#, r#"{"AWS":"eve"}"#), Acls::Off),
            "DELETE /photos?prefix=2026/ by eve: no more.",
        ),
        (
            of_bucket(&bucket("Deny", r#""s3:*""#, old), Acls::Off),
            "signed 601 s ago by ann: no more. s3:signatureAge is enforced",
        ),
        (
            of_bucket(&bucket("Deny", r#""s3:*""#, tls), Acls::Off),
            "over TLS 1.2 by ann: no more. s3:TlsVersion is enforced",
        ),
    ] {
        assert!(found.iter().any(|told| told.contains(expected)), "{expected}\n{found:#?}");
        assert!(found.len() <= 3, "{found:#?}");
    }
}

#[test]
fn ordinary_policies_keep_their_meaning() {
    let readers = r#"{"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::photos",
         "Condition": {"StringLike": {"s3:prefix": "2026/*"}}},
        {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/2026/*"}]}"#;
    let homes = r#"{"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::homes",
         "Condition": {"StringLike": {"s3:prefix": "${aws:username}/*"}}},
        {"Effect": "Allow", "Action": ["s3:GetObject*", "s3:PutObject*", "s3:DeleteObject*"],
         "Resource": "arn:aws:s3:::homes/${aws:username}/*"}]}"#;
    let downloads = r#"{"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}]}"#;
    let only_tls = bucket("Deny", r#""s3:*""#, r#"{"Bool":{"aws:SecureTransport":false}}"#);
    let nothing = Vec::<String>::new();
    assert_eq!(of_user(&[readers]), nothing);
    assert_eq!(of_user(&[homes]), nothing);
    assert_eq!(of_user(&[readers, homes]), nothing);
    assert_eq!(of_bucket(downloads, Acls::InForce), nothing);
    assert_eq!(of_bucket(&only_tls, Acls::InForce), nothing);
    assert_eq!(of_user(&[&user("Allow", r#""s3:*""#, r#""*""#, "{}")]), nothing);
}

#[test]
fn policies_of_one_user_are_looked_at_together() {
    let write = user("Allow", r#""s3:PutObject""#, PHOTOS, "{}");
    let rest = r#"["s3:PutObjectTagging","s3:GetObjectTagging","s3:GetObject"]"#;
    let tag = user("Allow", rest, PHOTOS, "{}");
    // For its tags, and for a condition that names an ETag.
    assert_eq!(of_user(&[&write]).len(), 2);
    assert_eq!(of_user(&[&write, &tag]), Vec::<String>::new());
    // What another policy denies was denied before.
    let never = user("Deny", r#""s3:PutObject""#, r#""*""#, "{}");
    assert_eq!(of_user(&[&write, &never]), Vec::<String>::new());
}

#[test]
fn what_would_be_refused_today_is_reported_by_statement() {
    let policy = r#"{"Version":"2012-10-17","Statement":[
        {"Sid":"Fine","Effect":"Allow","Action":"s3:GetObject","Resource":"*"},
        {"Sid":"Misspelt","Effect":"Deny","Action":"s3:GetObject","Resource":"*",
         "Condition":{"Bool":{"aws:SecureTransprt":false}}}]}"#;
    let findings = check(Policies::OfUser { user: "ann", documents: &[policy] }, Acls::Off);
    let [finding] = &findings[..] else { panic!("{findings:#?}") };
    assert_eq!((finding.statement, finding.sid.as_deref()), (Some(1), Some("Misspelt")));
    assert!(matches!(&finding.reason, Reason::Refused(why) if why.contains("aws:SecureTransport is one")));
    // A repeated Sid is only a warning.
    let twice = policy.replace("Misspelt", "Fine").replace("Transprt", "Transport");
    let findings = check(Policies::OfUser { user: "ann", documents: &[&twice] }, Acls::Off);
    assert!(findings.is_empty(), "{findings:#?}");
    let unreadable = policy.replace("Bool", "NullIfExists");
    assert!(matches!(
        check(Policies::OfUser { user: "ann", documents: &[&unreadable] }, Acls::Off)[..],
        [Finding { statement: None, reason: Reason::Unreadable(_), .. }]
    ));
}
