//! Who gets in: ACLs, ownership, the block of public access, policies of buckets and of users.

use crate::client::{
    Ask, Client,
    Signer::{self, Main, Nobody, Other},
    texts,
};
use ashlar_s3api::{S3Config, connection::ClientAddress};

const ALL_USERS: &str = "uri=http://acs.amazonaws.com/groups/global/AllUsers";

/// A statement about `bucket`. `who`: a user's id, or `*`; `resource`: what follows the bucket's name.
pub(crate) fn statement(effect: &str, who: &str, action: &str, resource: &str) -> String {
    format!(
        r#"{{"Effect":"{effect}","Principal":{{"AWS":"{who}"}},"Action":"s3:{action}",
            "Resource":"arn:aws:s3:::bucket{resource}"}}"#
    )
}

/// The same under a condition.
pub(crate) fn conditional(statement: &str, condition: &str) -> String {
    format!(r#"{},"Condition":{condition}}}"#, statement.strip_suffix('}').unwrap())
}

pub(crate) fn policy(statements: &[String]) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{}]}}"#, statements.join(","))
}

async fn with_ownership(ownership: &str) -> Client {
    let client = Client::new();
    client.put("/bucket").header("x-amz-object-ownership", ownership).ok().await;
    client
}

async fn set_acl(client: &Client, target: &str, (name, value): (&'static str, &str)) {
    client.put(format!("{target}?acl")).header(name, value).ok().await;
}

/// The names of the requests that are let in, whatever becomes of them then.
async fn authorize<'a>(asks: impl IntoIterator<Item = (&'static str, Ask<'a>)>) -> String {
    let mut names = Vec::new();
    for (name, ask) in asks {
        let reply = ask.send().await;
        if reply.status == 403 {
            assert_eq!(reply.code(), "AccessDenied", "{name}");
        } else {
            assert!(reply.status.as_u16() < 500, "{name}: {reply:?}");
            names.push(name);
        }
    }
    names.join(" ")
}

/// What ACLs give at `target`. Without a list to put, `write-acp` is let in and changes nothing.
async fn rights(client: &Client, target: &str, who: Signer) -> String {
    let acl = format!("{target}?acl");
    let mut asks =
        vec![("read", client.get(target)), ("read-acp", client.get(&acl)), ("write-acp", client.put(&acl))];
    let new = format!("/bucket/by-{who:?}-{}", client.backend.count());
    if target == "/bucket" {
        asks.push(("write", client.put(new).body("x")));
    }
    authorize(asks.into_iter().map(|(name, ask)| (name, ask.signed_by(who)))).await
}

#[tokio::test]
async fn the_acl_of_a_bucket_opens_what_it_names_to_whom_it_names() {
    let client = with_ownership("ObjectWriter").await;
    let everything = "read read-acp write-acp write";
    for (acl, nobody, other) in [
        (("x-amz-acl", "private"), "", ""),
        (("x-amz-acl", "public-read"), "read", "read"),
        (("x-amz-acl", "public-read-write"), "read write", "read write"),
        (("x-amz-acl", "authenticated-read"), "", "read"),
        (("x-amz-grant-read", "id=other"), "", "read"),
        (("x-amz-grant-write", "emailAddress=\"other@example.com\""), "", "write"),
        (("x-amz-grant-read-acp", ALL_USERS), "read-acp", "read-acp"),
        (("x-amz-grant-write-acp", "id=main, id=other"), "", "write-acp"),
        (("x-amz-grant-full-control", "id=other"), "", everything),
    ] {
        set_acl(&client, "/bucket", acl).await;
        for (who, expected) in [(Main, everything), (Nobody, nobody), (Other, other)] {
            assert_eq!(rights(&client, "/bucket", who).await, expected, "{acl:?} for {who:?}");
        }
    }
}

#[tokio::test]
async fn an_object_is_its_writers_unless_given_to_the_owner_of_the_bucket() {
    let everything = "read read-acp write-acp";
    for (ownership, acl, main, nobody, other) in [
        ("ObjectWriter", "private", "", "", everything),
        ("ObjectWriter", "public-read", "read", "read", everything),
        ("ObjectWriter", "authenticated-read", "read", "", everything),
        ("ObjectWriter", "bucket-owner-read", "read", "", everything),
        ("ObjectWriter", "bucket-owner-full-control", everything, "", everything),
        ("BucketOwnerPreferred", "private", "", "", everything),
        ("BucketOwnerPreferred", "bucket-owner-full-control", everything, "", ""),
    ] {
        let client = with_ownership(ownership).await;
        set_acl(&client, "/bucket", ("x-amz-grant-write", "id=other")).await;
        client.put("/bucket/key").header("x-amz-acl", acl).signed_by(Other).body("x").ok().await;
        for (who, expected) in [(Main, main), (Nobody, nobody), (Other, other)] {
            assert_eq!(rights(&client, "/bucket/key", who).await, expected, "{ownership}, {acl} for {who:?}");
        }
    }
}

#[tokio::test]
async fn an_acl_can_be_a_document() {
    let client = with_ownership("ObjectWriter").await;
    client.put_object("/bucket/key", "x").await;
    let document = |owner: &str, grantee: &str, permission: &str| {
        format!(
            "<AccessControlPolicy><Owner><ID>{owner}</ID></Owner><AccessControlList><Grant>\
             <Grantee>{grantee}</Grantee><Permission>{permission}</Permission></Grant></AccessControlList>\
             </AccessControlPolicy>"
        )
    };
    let other = "<EmailAddress>other@example.com</EmailAddress>";
    for target in ["/bucket?acl", "/bucket/key?acl"] {
        for (owner, grantee, permission, status, code) in [
            ("other", other, "READ", 403, "AccessDenied"),
            ("main", "<ID>stranger</ID>", "READ", 400, "InvalidArgument"),
            ("main", "<EmailAddress>a@b</EmailAddress>", "READ", 400, "UnresolvableGrantByEmailAddress"),
            ("main", "<URI>http://everybody</URI>", "READ", 400, "InvalidArgument"),
            ("main", "<ID>main</ID><URI>x</URI>", "READ", 400, "MalformedACLError"),
            ("main", other, "EVERYTHING", 400, "MalformedACLError"),
        ] {
            let put = client.put(target).body(document(owner, grantee, permission));
            assert_eq!(put.refused().await, (status, code.to_owned()), "{target} {grantee}");
        }
        let put = || client.put(target).body(document("main", other, "READ"));
        assert_eq!(put().header("x-amz-acl", "private").refused().await, (400, "UnexpectedContent".into()));
        assert_eq!(client.put(target).refused().await, (400, "MissingSecurityHeader".into()));
        let listed = |xml: &ashlar_s3api::xml::Element| {
            let grants = xml.child("AccessControlList").unwrap();
            let ids = grants.children("Grant").map(|grant| grant.child("Grantee").unwrap().child_text("ID"));
            let ids: Vec<String> = ids.map(|id| id.unwrap().to_owned()).collect();
            (ids.join(" "), texts(grants, "Grant", "Permission").join(" "))
        };
        let before = client.get(target).ok().await.xml();
        assert_eq!(listed(&before), ("main".into(), "FULL_CONTROL".into()), "none was set");
        put().ok().await;
        let after = client.get(target).ok().await.xml();
        assert_eq!(listed(&after), ("other".into(), "READ".into()));
        assert_eq!(after.child("Owner").unwrap().child_text("DisplayName"), Some("Name of main"));
        assert_eq!(rights(&client, target.trim_end_matches("?acl"), Other).await, "read");
    }
}

#[tokio::test]
async fn where_the_owner_of_the_bucket_owns_everything_acls_mean_nothing() {
    let client = with_ownership("ObjectWriter").await;
    client.put("/bucket/key").header("x-amz-acl", "public-read").body("x").ok().await;
    let enforce = "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>\
                   </OwnershipControls>";
    let put = || client.put("/bucket?ownershipControls").body(enforce);
    set_acl(&client, "/bucket", ("x-amz-acl", "public-read")).await;
    let in_use = (400, "InvalidBucketAclWithObjectOwnership".to_owned());
    assert_eq!(put().refused().await, in_use, "the bucket's own ACL is in use");
    set_acl(&client, "/bucket", ("x-amz-acl", "private")).await;
    assert_eq!(rights(&client, "/bucket/key", Nobody).await, "read");
    put().ok().await;
    assert_eq!(rights(&client, "/bucket/key", Nobody).await, "");

    let unsupported = (400, "AccessControlListNotSupported".to_owned());
    let before = client.backend.snapshot();
    for (target, value) in [
        ("/bucket?acl", "public-read"),
        ("/bucket?acl", "private"),
        ("/bucket/key?acl", "public-read"),
        ("/bucket/new", "public-read"),
        ("/bucket/new", "private"),
    ] {
        let ask = client.put(target).header("x-amz-acl", value);
        assert_eq!(ask.refused().await, unsupported, "{target} {value}");
    }
    let public = client.put("/public").header("x-amz-acl", "public-read");
    assert_eq!(public.refused().await, in_use);
    assert_eq!(client.backend.snapshot(), before);
    client.put("/bucket/new").header("x-amz-acl", "bucket-owner-full-control").ok().await;

    // What others write is the bucket owner's, too.
    let allow = policy(&[statement("Allow", "other", "PutObject", "/*")]);
    client.put("/bucket?policy").body(allow).ok().await;
    client.put("/bucket/gift").signed_by(Other).body("x").ok().await;
    assert_eq!(rights(&client, "/bucket/gift", Other).await, "");
    assert_eq!(client.get("/bucket/gift").ok().await.text(), "x");
}

#[tokio::test]
async fn a_list_that_says_what_is_so_anyway_is_taken_where_nobody_chose() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "x").await;
    for target in ["/bucket?acl", "/bucket/key?acl"] {
        let read = client.get(target).ok().await.text().to_owned();
        client.put(target).body(read.clone()).ok().await;
        client.put(target).header("x-amz-acl", "private").ok().await;
        let more = read.replace("FULL_CONTROL", "READ");
        for refused in [client.put(target).body(more), client.put(target).header("x-amz-acl", "public-read")]
        {
            assert_eq!(refused.refused().await, (400, "AccessControlListNotSupported".into()), "{target}");
        }
    }
}

#[tokio::test]
async fn each_switch_of_the_public_access_block_closes_its_own_door() {
    let client = with_ownership("ObjectWriter").await;
    client.put("/bucket/by-acl").header("x-amz-acl", "public-read").body("x").ok().await;
    client.put("/bucket/by-grant").header("x-amz-grant-read", "id=other").body("x").ok().await;
    client.put_object("/bucket/by-policy", "x").await;
    let public = policy(&[statement("Allow", "*", "GetObject", "/by-policy")]);
    client.put("/bucket?policy").body(public.clone()).ok().await;
    let absent = (404, "NoSuchPublicAccessBlockConfiguration".to_owned());
    assert_eq!(client.get("/bucket?publicAccessBlock").refused().await, absent);
    for (switch, open) in [
        ("", "put-acl put-object put-policy by-acl by-policy by-grant"),
        ("BlockPublicAcls", "put-policy by-acl by-policy by-grant"),
        ("IgnorePublicAcls", "put-acl put-object put-policy by-policy by-grant"),
        ("BlockPublicPolicy", "put-acl put-object by-acl by-policy by-grant"),
        ("RestrictPublicBuckets", "put-acl put-object put-policy by-acl by-grant"),
    ] {
        if !switch.is_empty() {
            let block = format!(
                "<PublicAccessBlockConfiguration><{switch}>true</{switch}></PublicAccessBlockConfiguration>"
            );
            client.put("/bucket?publicAccessBlock").body(block).ok().await;
            let kept = client.get("/bucket?publicAccessBlock").ok().await.xml();
            let on = kept.elements().iter().filter(|element| element.text() == "true");
            assert_eq!(on.map(|element| element.name()).collect::<Vec<_>>(), [switch]);
        }
        let asks = [
            ("put-acl", client.put("/bucket?acl").header("x-amz-acl", "public-read")),
            ("put-object", client.put("/bucket/new").header("x-amz-acl", "public-read")),
            ("put-policy", client.put("/bucket?policy").body(public.clone())),
            ("by-acl", client.get("/bucket/by-acl").signed_by(Nobody)),
            ("by-policy", client.get("/bucket/by-policy").signed_by(Nobody)),
            ("by-grant", client.get("/bucket/by-grant").signed_by(Other)),
        ];
        assert_eq!(authorize(asks).await, open, "{switch}");
    }
    client.delete("/bucket?publicAccessBlock").ok().await;
    client.get("/bucket/by-policy").signed_by(Nobody).ok().await;
}

/// Of objects and their bucket, as policies tell them apart.
async fn actions(client: &Client, who: Signer) -> String {
    let asks = [
        ("list", client.get("/bucket")),
        ("get", client.get("/bucket/key")),
        ("put", client.put("/bucket/new").body("x")),
        ("delete", client.delete("/bucket/absent")),
    ];
    authorize(asks.map(|(name, ask)| (name, ask.signed_by(who)))).await
}

#[tokio::test]
async fn the_policy_of_a_bucket_allows_and_denies() {
    let client = Client::with_bucket().await;
    client.put("/bucket/key").header("x-amz-tagging", "open=yes").body("x").ok().await;
    let everything = "list get put delete";
    let tagged = |value: &str| format!(r#"{{"StringEquals":{{"s3:ExistingObjectTag/open":"{value}"}}}}"#);
    let read = statement("Allow", "*", "GetObject", "/*");
    for (statements, main, nobody, other) in [
        (vec![read.clone()], everything, "get", "get"),
        (vec![statement("Allow", "other", "ListBucket", "")], everything, "", "list"),
        (vec![statement("Allow", "arn:aws:iam:::user/other", "*", "/*")], everything, "", "get put delete"),
        (
            vec![statement("Allow", "other", "*", "/*"), statement("Deny", "other", "PutObject", "/new")],
            everything,
            "",
            "get delete",
        ),
        (vec![read.clone(), statement("Deny", "*", "GetObject", "/k*")], "list put delete", "", ""),
        (vec![read.clone(), statement("Deny", "*", "GetObject", "/other")], everything, "get", "get"),
        (vec![conditional(&read, &tagged("yes"))], everything, "get", "get"),
        (vec![conditional(&read, &tagged("no"))], everything, "", ""),
        (vec![statement("Deny", "*", "*", ""), statement("Deny", "*", "*", "/*")], "", "", ""),
    ] {
        let text = policy(&statements);
        client.put("/bucket?policy").body(text.clone()).ok().await;
        assert_eq!(client.get("/bucket?policy").ok().await.text(), text, "as it was put");
        for (who, expected) in [(Main, main), (Nobody, nobody), (Other, other)] {
            assert_eq!(actions(&client, who).await, expected, "{text} for {who:?}");
        }
    }
    client.delete("/bucket?policy").ok().await;
    assert_eq!(client.get("/bucket?policy").refused().await, (404, "NoSuchBucketPolicy".into()));
    assert_eq!(actions(&client, Main).await, everything, "nobody locks himself out");
}

/// S3 knows the tags of an object where it is read or described, not where it is replaced or deleted.
#[tokio::test]
async fn a_tag_guards_what_an_object_says_and_not_its_key() {
    let client = Client::with_bucket().await;
    client.put("/bucket/locked").header("x-amz-tagging", "locked=yes").body("x").ok().await;
    client.put_object("/bucket/free", "x").await;
    let locked = r#"{"StringEquals":{"s3:ExistingObjectTag/locked":"yes"}}"#;
    let deny = conditional(&statement("Deny", "*", "*", "/*"), locked);
    client.put("/bucket?policy").body(policy(&[deny])).ok().await;
    let asks = [
        ("get locked", client.get("/bucket/locked")),
        ("get free", client.get("/bucket/free")),
        ("tag locked", client.delete("/bucket/locked?tagging")),
        ("tag free", client.delete("/bucket/free?tagging")),
        ("put new", client.put("/bucket/new").body("x")),
        ("put locked", client.put("/bucket/locked").body("y")),
        ("delete absent", client.delete("/bucket/absent")),
        ("delete locked", client.delete("/bucket/locked")),
    ];
    assert_eq!(authorize(asks).await, "get free tag free put new put locked delete absent delete locked");
}

#[tokio::test]
async fn who_may_write_into_a_bucket_replaces_and_deletes_only_what_is_his() {
    for conformance in [false, true] {
        let client = Client::with(S3Config { conformance, ..S3Config::default() });
        client.put("/bucket").header("x-amz-object-ownership", "ObjectWriter").ok().await;
        set_acl(&client, "/bucket", ("x-amz-acl", "public-read-write")).await;
        client.put_object("/bucket/mains", "x").await;
        client.put("/bucket/others").signed_by(Other).body("x").ok().await;
        let asks = [
            ("new", client.put("/bucket/new").body("x")),
            ("own", client.put("/bucket/others").body("y")),
            ("main's", client.put("/bucket/mains").body("y")),
            ("delete main's", client.delete("/bucket/mains")),
            ("delete own", client.delete("/bucket/others")),
        ];
        let expected =
            if conformance { "new own main's delete main's delete own" } else { "new own delete own" };
        assert_eq!(authorize(asks.map(|(name, ask)| (name, ask.signed_by(Other)))).await, expected);
    }
}

#[tokio::test]
async fn requesters_who_pay_say_so_and_are_known() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "x").await;
    let allow = [statement("Allow", "*", "GetObject", "/*"), statement("Allow", "*", "ListBucket", "")];
    client.put("/bucket?policy").body(policy(&allow)).ok().await;
    let payer = "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>";
    client.put("/bucket?requestPayment").body(payer).ok().await;
    for (who, header, expected) in [
        (Main, false, "get list copy"),
        (Other, false, ""),
        (Other, true, "get list copy"),
        (Nobody, false, ""),
        (Nobody, true, ""),
    ] {
        client.put("/others").signed_by(Other).ok().await;
        let target = if who == Main { "/bucket/copy" } else { "/others/copy" };
        let asks = [
            ("get", client.get("/bucket/key")),
            ("list", client.get("/bucket?list-type=2")),
            ("copy", client.put(target).header("x-amz-copy-source", "/bucket/key")),
        ];
        let asks = asks.map(|(name, ask)| {
            let ask = ask.signed_by(who);
            (name, if header { ask.header("x-amz-request-payer", "requester") } else { ask })
        });
        assert_eq!(authorize(asks).await, expected, "{who:?} {header}");
    }
}

/// The sender adds to a request what a condition asks for. Only where S3 reads it there does that count.
#[tokio::test]
async fn a_condition_is_fulfilled_by_what_a_request_does_not_by_what_it_carries() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/pub/key", "x").await;
    let prefix = r#"{"StringLike":{"s3:prefix":"pub/*"}}"#;
    let delimiter = r#"{"StringEquals":{"s3:delimiter":"/","s3:max-keys":"7"}}"#;
    let acl = r#"{"StringEquals":{"s3:x-amz-acl":"private"}}"#;
    for (condition, addition, header, expected) in [
        (prefix, "prefix=pub%2F", None, "list"),
        (delimiter, "delimiter=%2F&max-keys=7", None, "list"),
        (acl, "", Some(("x-amz-acl", "private")), "put"),
    ] {
        let allow =
            ["", "/*"].map(|resource| conditional(&statement("Allow", "other", "*", resource), condition));
        client.put("/bucket?policy").body(policy(&allow)).ok().await;
        let asks = [
            ("list", client.get(format!("/bucket?list-type=2&{addition}"))),
            ("get", client.get(format!("/bucket/pub/key?{addition}"))),
            ("put", client.put(format!("/bucket/new?{addition}")).body("x")),
            ("delete", client.delete(format!("/bucket/pub/key?{addition}"))),
            ("take the bucket", client.put(format!("/bucket?policy&{addition}")).body(policy(&allow))),
            ("read the policy", client.get(format!("/bucket?policy&{addition}"))),
            ("open the bucket", client.delete(format!("/bucket?publicAccessBlock&{addition}"))),
        ];
        let asks = asks.map(|(name, ask)| {
            let ask = ask.signed_by(Other);
            (name, if let Some((name, value)) = header { ask.header(name, value) } else { ask })
        });
        assert_eq!(authorize(asks).await, expected, "{condition}");
    }
}

#[tokio::test]
async fn each_key_of_a_list_needs_its_own_permission() {
    let client = Client::with_bucket().await;
    for key in ["drop/a", "drop/b", "key"] {
        client.put_object(&format!("/bucket/{key}"), "x").await;
    }
    let list = "<Delete><Object><Key>drop/a</Key></Object><Object><Key>key</Key></Object>\
                <Object><Key>drop/b</Key><VersionId>null</VersionId></Object></Delete>";
    let delete = || client.post("/bucket?delete").document(list).signed_by(Other);
    assert_eq!(delete().refused().await, (403, "AccessDenied".into()), "there is no key that he may delete");
    let allow = policy(&[statement("Allow", "other", "DeleteObject", "/drop/*")]);
    client.put("/bucket?policy").body(allow).ok().await;
    let result = delete().ok().await.xml();
    assert_eq!(texts(&result, "Deleted", "Key"), ["drop/a"]);
    assert_eq!(texts(&result, "Error", "Key"), ["key", "drop/b"], "a version has an action of its own");
    assert_eq!(texts(&result, "Error", "Code"), ["AccessDenied"; 2]);
    assert_eq!(client.backend.count(), 2);
}

#[tokio::test]
async fn the_address_of_a_client_is_that_of_its_connection() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "x").await;
    let inside = r#"{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}"#;
    let allow = conditional(&statement("Allow", "*", "GetObject", "/*"), inside);
    client.put("/bucket?policy").body(policy(&[allow])).ok().await;
    for (address, said, status) in [
        (Some("10.1.2.3:50000"), "192.0.2.1", 200),
        (Some("192.0.2.1:50000"), "10.1.2.3", 403),
        (Some("[2001:db8::1]:50000"), "10.1.2.3", 403),
        (None, "10.1.2.3", 403),
    ] {
        let ask = client.get("/bucket/key").signed_by(Nobody).header("x-forwarded-for", said);
        let ask = ask.header("x-real-ip", said).header("forwarded", format!("for={said}"));
        let (_, mut request) = ask.header("aws-sourceip", said).request();
        if let Some(address) = address {
            request.extensions_mut().insert(ClientAddress(address.parse().unwrap()));
        }
        assert_eq!(client.send(request).await.status, status, "{address:?}, {said}");
    }
}

#[tokio::test]
async fn a_policy_that_would_not_be_enforced_is_not_taken() {
    let client = Client::with_bucket().await;
    let good = statement("Deny", "*", "GetObject", "/*");
    for bad in [
        String::new(),
        "{}".into(),
        policy(&[]),
        policy(std::slice::from_ref(&good)).replace("Principal", "Principle"),
        policy(std::slice::from_ref(&good)).replace(":::bucket", ":::another"),
        policy(std::slice::from_ref(&good)).replace("GetObject", "GetObjct"),
        policy(&[conditional(&good, r#"{"StringIsh":{"aws:UserAgent":"a"}}"#)]),
        policy(&[conditional(&good, r#"{"Bool":{"aws:SecureTransprt":"false"}}"#)]),
        policy(&[conditional(&good, r#"{"StringEquals":{"aws:SourceVpc":"vpc-1"}}"#)]),
        policy(&[conditional(&good, r#"{"StringEquals":{"s3:prefix":"a"}}"#)]),
        policy(&[conditional(&good, r#"{"StringEquals":{}}"#)]),
        policy(&[statement("Deny", "*", "ListBucket", "/*")]),
        policy(&[statement("Allow", "stranger", "GetObject", "/*")]),
        policy(&[statement("Allow", "*", "GetObject", "/${aws:username}/*")]).replace("2012", "2008"),
        policy(&vec![good.clone(); 200]),
    ] {
        let put = client.put("/bucket?policy").body(bad.clone());
        assert_eq!(put.refused().await, (400, "MalformedPolicy".into()), "{bad}");
    }
    assert_eq!(client.get("/bucket?policy").refused().await, (404, "NoSuchBucketPolicy".into()));
}

#[tokio::test]
async fn a_bucket_is_public_if_its_policy_or_its_acl_is() {
    let client = with_ownership("ObjectWriter").await;
    let status =
        async || client.get("/bucket?policyStatus").ok().await.xml().child_text("IsPublic") == Some("true");
    assert!(!status().await);
    let read = statement("Allow", "*", "GetObject", "/*");
    for (statement, public) in [
        (read.clone(), true),
        (conditional(&read, r#"{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}"#), false),
        (read.replace("Allow", "Deny"), false),
        (statement("Allow", "other", "GetObject", "/*"), false),
    ] {
        client.put("/bucket?policy").body(policy(std::slice::from_ref(&statement))).ok().await;
        assert_eq!(status().await, public, "{statement}");
    }
    set_acl(&client, "/bucket", ("x-amz-acl", "public-read")).await;
    assert!(status().await);
}

#[tokio::test]
async fn a_user_with_policies_may_do_what_they_say() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "x").await;
    let statement = |effect: &str, action: &str, resource: &str| {
        format!(r#"{{"Effect":"{effect}","Action":"s3:{action}","Resource":"arn:aws:s3:::{resource}"}}"#)
    };
    for (statements, allowed) in [
        (vec![statement("Allow", "GetObject", "bucket/*")], "get"),
        (vec![statement("Allow", "*", "*")], "list get put delete"),
        (vec![statement("Allow", "*", "*"), statement("Deny", "DeleteObject", "bucket/*")], "list get put"),
        (vec![statement("Deny", "GetObject", "another/*")], ""),
        (vec!["nonsense".to_owned()], ""),
    ] {
        client.backend.set_policy(&policy(&statements));
        assert_eq!(actions(&client, Main).await, allowed, "{statements:?}");
    }
    client.backend.set_policy(&policy(&[statement("Allow", "CreateBucket", "team-*")]));
    client.put("/team-a").ok().await;
    assert_eq!(client.put("/another").refused().await, (403, "AccessDenied".into()));
    assert_eq!(client.backend.bucket_count(), 2);
}

/// A caller who may read and write but not list does not learn which keys exist.
#[tokio::test]
async fn a_key_that_is_not_there_is_refused_to_those_who_may_not_list() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "x").await;
    let tags = "<Tagging><TagSet/></Tagging>";
    let copy = || client.put("/bucket/copy").header("x-amz-copy-source", "/bucket/absent");
    let on_objects = ["GetObject*", "PutObject*", "DeleteObject*"]
        .map(|action| statement("Allow", "other", action, "/*"))
        .to_vec();
    let and_list = [on_objects.clone(), vec![statement("Allow", "other", "ListBucket", "")]].concat();
    for (statements, expected) in [(on_objects, 403), (and_list, 404)] {
        client.put("/bucket?policy").body(policy(&statements)).ok().await;
        client.get("/bucket/key").signed_by(Other).ok().await;
        for (name, ask) in [
            ("get", client.get("/bucket/absent")),
            ("head", client.head("/bucket/absent")),
            ("range", client.get("/bucket/absent").header("range", "bytes=5-")),
            ("version", client.get("/bucket/absent?versionId=null")),
            ("acl", client.get("/bucket/absent?acl")),
            ("tagging", client.get("/bucket/absent?tagging")),
            ("torrent", client.get("/bucket/absent?torrent")),
            ("attributes", client.get("/bucket/absent?attributes").header("x-amz-object-attributes", "ETag")),
            ("put tagging", client.put("/bucket/absent?tagging").body(tags)),
            ("delete tagging", client.delete("/bucket/absent?tagging")),
            ("put acl", client.put("/bucket/absent?acl").header("x-amz-acl", "private")),
            ("put", client.put("/bucket/absent").header("if-match", "\"x\"")),
            ("copy", copy()),
            ("copy with other tags", copy().header("x-amz-tagging-directive", "REPLACE")),
        ] {
            let reply = ask.signed_by(Other).send().await;
            assert_eq!(reply.status, expected, "{name}: {reply:?}");
        }
    }
}

#[tokio::test]
async fn a_user_who_may_list_a_key_but_not_read_it_learns_that_it_is_absent() {
    for ownership in ["ObjectWriter", "BucketOwnerEnforced"] {
        let client = with_ownership(ownership).await;
        client.put_object("/bucket/public/there", "x").await;
        let lists = statement("Allow", "other", "ListBucket", "");
        let lists = conditional(&lists, r#"{"StringLike":{"s3:prefix":"public/*"}}"#);
        let denied = statement("Deny", "other", "GetObject", "/public/denied");
        client.put("/bucket?policy").body(policy(&[lists, denied])).ok().await;
        for (key, status) in
            [("public/absent", 404), ("public/there", 403), ("public/denied", 403), ("absent", 403)]
        {
            for ask in [client.get(format!("/bucket/{key}")), client.head(format!("/bucket/{key}"))] {
                assert_eq!(ask.signed_by(Other).refused().await.0, status, "{ownership} {key}");
            }
        }
    }
}
