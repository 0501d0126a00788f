//! Every right that AWS lists for an operation, taken away alone, against every operation.
//!
//! `tests/reference/rights.tsv` has the rights. Its conditions are words for what a request says; a right is needed where
//! all of them hold.

use crate::{
    access::policy,
    client::{
        Ask, Client, Reply,
        Signer::{Nobody, Other},
        signer,
    },
    forms::{Form, tagging},
    matrix::selecting,
    memory::START,
};
use ashlar_s3api::table::{Level, Row, TABLE};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request};
use http_body_util::Full;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::{collections::BTreeSet, time::Duration};

/// Words for what headers say.
const HEADERS: [(&str, &str, &str); 8] = [
    ("acl", "x-amz-acl", "public-read"),
    ("tags", "x-amz-tagging", "a=b"),
    ("ownership", "x-amz-object-ownership", "ObjectWriter"),
    ("etag", "if-match", "\"x\""),
    ("lock", "x-amz-bucket-object-lock-enabled", "true"),
    ("retention", "x-amz-object-lock-mode", "GOVERNANCE"),
    ("legal hold", "x-amz-object-lock-legal-hold", "ON"),
    ("governance", GOVERNANCE, "true"),
];
const GOVERNANCE: &str = "x-amz-bypass-governance-retention";

struct Right {
    operation: &'static str,
    action: &'static str,
    resource: &'static str,
    conditions: Vec<&'static str>,
}

/// All that refuse a request where they are missing. Without the others something is left out of the answer.
fn rights() -> Vec<Right> {
    let read = |line: &'static str| {
        let fields: Vec<&str> = line.split('\t').collect();
        let [operation, action, resource, conditions, _] = fields[..] else { panic!("{line}") };
        let conditions = conditions.split(',').filter(|word| !word.is_empty()).collect();
        Right { operation, action, resource, conditions }
    };
    let refuses = |right: &Right| !right.conditions.iter().any(|word| word.starts_with("to show "));
    let of_extensions = [
        "ListenBucketNotification\tListenBucketNotification\tbucket\t\t",
        "GetObjectLambda\tGetObject\tobject\tno version\t",
        "GetObjectLambda\tGetObjectVersion\tobject\tversion\t",
        "PutReplica\tReplicateObject\tobject\t\t",
        "ListTagsForResource\tGetBucketTagging\tbucket\t\t",
        "TagResource\tPutBucketTagging\tbucket\t\t",
        "UntagResource\tPutBucketTagging\tbucket\t\t",
    ];
    include_str!("../reference/rights.tsv")
        .lines()
        .skip(2)
        .chain(of_extensions)
        .map(read)
        .filter(refuses)
        .collect()
}

/// A request for an operation.
pub(crate) struct Case {
    pub(crate) row: &'static Row,
    /// What it says besides, in the words of the reference.
    says: BTreeSet<&'static str>,
    /// Headers for which the operation needs no right.
    others: Vec<(&'static str, &'static str)>,
}

impl Case {
    /// Each set of words that the reference has for the operation, and all that mean nothing to it.
    fn all(row: &'static Row, rights: &[Right]) -> Vec<Self> {
        let sets = rights.iter().filter(|right| right.operation == row.name).map(|right| {
            right.conditions.iter().copied().filter(|word| !word.starts_with("no ")).collect::<BTreeSet<_>>()
        });
        let sets: BTreeSet<_> = sets.chain([BTreeSet::new()]).collect();
        // A copy has the source's tags unless they are replaced, and a bucket's tags are in its document. A
        // write that evaluates no condition refuses one from any sender.
        let means_nothing = |word: &str| match (row.name, word) {
            ("CopyObject" | "CreateBucket", "tags") => true,
            // Lock headers that do not apply are likewise refused for any sender.
            (_, "lock" | "retention" | "legal hold") => false,
            (_, "etag") if !matches!(row.method, Method::GET | Method::HEAD) => false,
            _ => !sets.iter().any(|set| set.contains(word)),
        };
        let others = HEADERS.iter().filter(|(word, ..)| means_nothing(word));
        let others = others.map(|(_, name, value)| (*name, *value)).collect();
        let others = Self { others, ..Self::plain(row) };
        sets.into_iter().map(|says| Self { says, ..Self::plain(row) }).chain([others]).collect()
    }

    /// With nothing besides.
    pub(crate) fn plain(row: &'static Row) -> Self {
        Self { row, says: BTreeSet::new(), others: Vec::new() }
    }

    fn needs(&self, right: &Right) -> bool {
        let holds = |word: &&str| match word.strip_prefix("no ") {
            Some(word) => !self.says.contains(word),
            None => self.says.contains(*word),
        };
        right.operation == self.row.name && right.conditions.iter().all(holds)
    }

    /// What it says in a document, it does not say in headers.
    fn document(&self) -> Option<String> {
        let element = |word, element| if self.says.contains(word) { element } else { "" };
        match self.row.name {
            "DeleteObjects" => Some(format!(
                "<Delete><Object><Key>key</Key>{}{}</Object></Delete>",
                element("version", "<VersionId>null</VersionId>"),
                element("etag", "<ETag>x</ETag>")
            )),
            "CreateBucket" if self.says.contains("tags") => {
                let tags = "<Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags>";
                Some(format!("<CreateBucketConfiguration>{tags}</CreateBucketConfiguration>"))
            }
            _ => None,
        }
    }

    pub(crate) fn ask<'a>(&self, client: &'a Client) -> Ask<'a> {
        let says = |word| self.says.contains(word);
        let (target, selectors) = selecting(self.row);
        let document = self.document();
        // What one operation does to its key, no other one sees.
        let mut target = target.replace("/key", &format!("/{}", self.row.name));
        if says("unversioned") {
            target = target.replace("/bucket", "/unversioned");
        }
        if says("version") && !self.row.copies && document.is_none() {
            target.push_str("&versionId=null");
        }
        let mut ask = client.ask(self.row.method.clone(), target);
        if !selectors.is_empty() {
            let key = if says("source tags") { "tagged" } else { "key" };
            let version = if says("version") { "?versionId=null" } else { "" };
            ask = ask.header("x-amz-copy-source", format!("/source/{key}{version}"));
        }
        let in_head = |name: &str| document.is_none() || name == GOVERNANCE;
        for (_, name, value) in HEADERS.iter().filter(|(word, name, _)| says(word) && in_head(name)) {
            ask = ask.header(name, value);
        }
        if says("tags") {
            ask = ask.header("x-amz-tagging-directive", "REPLACE");
        }
        for (name, value) in &self.others {
            ask = ask.header(name, value);
        }
        match document {
            Some(document) => ask.document(document),
            None => ask,
        }
    }
}

/// The form that says the same as a case of PostObject.
fn form<'a>(case: &Case, client: &'a Client) -> Ask<'a> {
    let form = Form::new(client, "PostObject").signed_by(Other);
    let form = if case.says.contains("acl") { form.field("acl", "public-read") } else { form };
    let form = if case.says.contains("tags") { form.field("tagging", tagging("a", "b")) } else { form };
    form.ask()
}

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The same request as a presigned URL, with the headers in its query that S3 takes there.
pub(crate) fn presigned(ask: Ask<'_>) -> Request<Full<Bytes>> {
    let (_, mut request) = ask.signed_by(Nobody).request();
    let headers = std::mem::take(request.headers_mut());
    let pairs = headers.iter().map(|(name, value)| (name.clone(), value.clone()));
    let (moved, kept): (HeaderMap, HeaderMap) =
        pairs.partition(|(name, _)| name.as_str().starts_with("x-amz-"));
    let parameter = |(name, value): (&HeaderName, &HeaderValue)| {
        format!("{name}={}", utf8_percent_encode(value.to_str().unwrap(), ENCODED))
    };
    let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
    let query = [query.to_owned()].into_iter().filter(|query| !query.is_empty());
    let query: Vec<String> = query.chain(moved.iter().map(parameter)).collect();
    *request.uri_mut() = format!("{path}?{}", query.join("&")).parse().unwrap();
    *request.headers_mut() = kept;
    signer(Other).unwrap().presign(&mut request, START, Duration::from_secs(60)).unwrap();
    request
}

/// Whether a right was missing. DeleteObjects tells it of each key.
pub(crate) fn is_refused(reply: &Reply) -> bool {
    reply.status == 403 || (reply.status == 200 && reply.text().contains("<Code>AccessDenied</Code>"))
}

/// A statement about what the user `other` may do in a bucket.
pub(crate) fn statement(effect: &str, action: &str, bucket: &str) -> String {
    format!(
        r#"{{"Effect":"{effect}","Principal":{{"AWS":"other"}},"Action":"s3:{action}",
            "Resource":["arn:aws:s3:::{bucket}","arn:aws:s3:::{bucket}/*"]}}"#
    )
}

/// Buckets with and without versions, and one to copy from. Every operation has a key of its own.
pub(crate) async fn world() -> Client {
    let client = Client::new();
    for bucket in ["bucket", "unversioned", "source"] {
        let target = format!("/{bucket}");
        client.put(target).header("x-amz-object-ownership", "ObjectWriter").ok().await;
        client.put_object(&format!("/{bucket}/key"), "x").await;
        client.put(format!("/{bucket}/tagged")).header("x-amz-tagging", "a=b").body("x").ok().await;
    }
    for row in TABLE.iter().filter(|row| row.level == Level::Object) {
        client.put_object(&format!("/bucket/{}", row.name), "x").await;
    }
    client.enable_versioning("Enabled").await;
    client
}

/// Sends a request in each way that there is, and tells where the outcome is another than the reference has.
async fn wrong(case: &Case, client: &Client, without: &str, expected: bool) -> Vec<String> {
    let replies = if case.row.name == "PostObject" {
        vec![("form", form(case, client).send().await)]
    } else {
        let signed = case.ask(client).signed_by(Other).send().await;
        vec![("header", signed), ("query", client.send(presigned(case.ask(client))).await)]
    };
    let (name, says) = (case.row.name, &case.says);
    let others = if case.others.is_empty() { "" } else { " and more" };
    let wrong = replies.into_iter().filter(|(_, reply)| is_refused(reply) != expected);
    wrong
        .map(|(mode, reply)| format!("{name} {says:?}{others} by {mode} without {without}: {reply:?}"))
        .collect()
}

#[tokio::test]
async fn an_operation_is_refused_exactly_where_one_of_its_rights_is_missing() {
    let rights = rights();
    let in_buckets =
        TABLE.iter().filter(|row| !matches!(row.name, "ListBuckets" | "ListenNotification" | "CreateBucket"));
    // CORS preflight requests need no right.
    let in_buckets = in_buckets.filter(|row| !row.operation.is_preflight());
    let cases: Vec<Case> = in_buckets.flat_map(|row| Case::all(row, &rights)).collect();
    let actions: BTreeSet<&str> = rights.iter().map(|right| right.action).collect();
    let mut found = Vec::new();
    for action in actions.into_iter().filter(|action| *action != "ListAllMyBuckets") {
        for at_source in [false, true] {
            let client = world().await;
            for bucket in ["bucket", "unversioned", "source"] {
                let denied = (bucket == "source") == at_source;
                let denied = denied.then(|| statement("Deny", action, bucket));
                let statements: Vec<String> =
                    [statement("Allow", "*", bucket)].into_iter().chain(denied).collect();
                client.put(format!("/{bucket}?policy")).body(policy(&statements)).ok().await;
            }
            let missing =
                |right: &&Right| right.action == action && (right.resource == "source") == at_source;
            for case in cases.iter().filter(|case| case.row.copies || !at_source) {
                // A bucket's policy is its owner's alone, whatever it says.
                let expected = case.row.name.ends_with("BucketPolicy")
                    || rights.iter().filter(missing).any(|right| case.needs(right));
                let without = format!("{action} at the {}", if at_source { "source" } else { "target" });
                found.extend(wrong(case, &client, &without, expected).await);
            }
        }
    }
    assert!(found.is_empty(), "{} of them:\n{}", found.len(), found.join("\n"));
}

/// No bucket has a policy about these yet. The user's own has.
#[tokio::test]
async fn buckets_are_made_and_listed_by_whoever_has_all_rights_for_it() {
    let rights = rights();
    let outside = TABLE.iter().filter(|row| matches!(row.name, "ListBuckets" | "CreateBucket"));
    let cases: Vec<Case> = outside.flat_map(|row| Case::all(row, &rights)).collect();
    let statement =
        |effect, action| format!(r#"{{"Effect":"{effect}","Action":"s3:{action}","Resource":"*"}}"#);
    let mut found = Vec::new();
    for action in rights.iter().map(|right| right.action).collect::<BTreeSet<_>>() {
        let client = Client::new();
        client.backend.set_policy(&policy(&[statement("Allow", "*"), statement("Deny", action)]));
        for case in &cases {
            let expected = rights.iter().any(|right| right.action == action && case.needs(right));
            found.extend(wrong(case, &client, action, expected).await);
        }
    }
    assert!(found.is_empty(), "{} of them:\n{}", found.len(), found.join("\n"));
}

/// `*` asks only whether there is an object.
#[tokio::test]
async fn an_etag_is_compared_for_those_who_may_read_the_object() {
    let client = world().await;
    let write = ["PutObject", "DeleteObject"].map(|action| statement("Allow", action, "unversioned"));
    let read = statement("Allow", "GetObject", "unversioned");
    for (statements, may_read) in [(write.to_vec(), false), ([&write[..], &[read]].concat(), true)] {
        client.put("/unversioned?policy").body(policy(&statements)).ok().await;
        for name in ["if-match", "if-none-match"] {
            for value in ["*", "\"x\""] {
                for ask in [client.put("/unversioned/key"), client.delete("/unversioned/key")] {
                    let reply = ask.header(name, value).signed_by(Other).send().await;
                    assert_eq!(reply.status == 403, value != "*" && !may_read, "{name}: {value}: {reply:?}");
                }
                client.put_object("/unversioned/key", "x").await;
            }
        }
    }
}

#[tokio::test]
async fn the_tag_count_is_shown_to_those_who_may_read_tags() {
    let client = world().await;
    for (action, count) in [("GetObject", ""), ("GetObject*", "1")] {
        let allow = statement("Allow", action, "source");
        client.put("/source?policy").body(policy(&[allow])).ok().await;
        for ask in [client.get("/source/tagged"), client.head("/source/tagged")] {
            let reply = ask.signed_by(Other).ok().await;
            assert_eq!(reply.header("x-amz-tagging-count"), count, "{action}");
        }
    }
}
