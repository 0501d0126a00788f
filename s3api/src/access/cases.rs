//! Decisions held against what AWS's documents say, case by case.

use super::{tests::world, *};
use crate::{auth::AuthMode, headers::copy_source, http_date, policy::PolicyOf, table::TABLE};
use ashlar_types::{ObjectMetadata, Timestamp, service::User};
use http::HeaderName;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    page: String,
    says: String,
    bucket_policy: Option<Value>,
    #[serde(default)]
    user_policies: Vec<Value>,
    user: Option<String>,
    owner: Option<String>,
    operation: Option<String>,
    key: Option<String>,
    #[serde(default)]
    version: bool,
    #[serde(default)]
    query: BTreeMap<String, String>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    client: Option<IpAddr>,
    tls: Option<String>,
    time: Option<String>,
    signature: Option<String>,
    signature_age_seconds: Option<u64>,
    #[serde(default)]
    object_tags: BTreeMap<String, String>,
    request_tags: Option<BTreeMap<String, String>>,
    outcome: String,
}

/// Policies that S3 takes and that are refused here when they are put. Those that were kept before decide as S3 does.
const REFUSED_HERE: &[(std::ops::RangeInclusive<usize>, &str)] = &[
    (57..=58, "Action does not apply to any resource(s) in statement"),
    (81..=84, "Variables such as"),
    (141..=150, "never has a value in this store"),
    (90..=91, "users have no tags"),
    (93..=94, "users have no tags"),
    (257..=257, "Conditions do not apply to combination of actions and resources"),
    (259..=259, "Conditions do not apply to combination of actions and resources"),
];

fn allowed(case: &Case) -> Result<bool, String> {
    if case.tls.as_deref() == Some("1.1") {
        // The server speaks no TLS older than 1.2: there is no such request.
        return Ok(false);
    }
    let row = TABLE.iter().find(|row| Some(row.name) == case.operation.as_deref()).unwrap();
    let documents: Vec<_> =
        case.bucket_policy.iter().map(|policy| (crate::settings::POLICY, policy.to_string())).collect();
    let owner = case.owner.as_deref().unwrap_or("olivia");
    let mut world = world(Ownership::BucketOwnerEnforced, &documents);
    owner.clone_into(&mut std::sync::Arc::make_mut(&mut world.bucket.info).owner);
    let parse = |text: &Value| Policy::parse(&text.to_string(), PolicyOf::User).map(Arc::new);
    let policies: Vec<_> =
        case.user_policies.iter().map(parse).collect::<Result<_, _>>().map_err(|error| error.to_string())?;
    let now = case.time.as_deref().map_or(Timestamp(1_767_225_600_000), |t| http_date::parse_iso(t).unwrap());
    let mode = match (&case.user, case.signature.as_deref()) {
        (None, _) => AuthMode::Anonymous,
        (_, None | Some("header")) => AuthMode::Header,
        (_, Some("presigned")) => AuthMode::Presigned,
        (_, Some("form")) => AuthMode::Form,
        (_, Some(other)) => panic!("{other}"),
    };
    let age = case.signature_age_seconds.unwrap_or(0) * 1000;
    let id = case.user.clone().unwrap_or_else(|| crate::auth::ANONYMOUS_USER_ID.to_owned());
    let identity = Identity {
        user: User { id, display_name: String::new(), email: String::new() },
        access_key_id: String::new(),
        mode,
        signed_at: (mode != AuthMode::Anonymous).then_some(Timestamp(now.0 - age)),
        policies: Vec::new(),
        scope: Default::default(),
        is_express: false,
    };
    let headers: HeaderMap = case
        .headers
        .iter()
        .map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap()))
        .collect();
    let mut query: Vec<String> = case.query.iter().map(|(name, value)| format!("{name}={value}")).collect();
    if case.version && !case.query.contains_key("versionId") {
        query.push("versionId=v1".to_owned());
    }
    let query = Query::parse(&query.join("&")).unwrap();
    let tags = |tags: &BTreeMap<String, String>| -> Vec<(String, String)> {
        tags.iter().map(|(name, value)| (name.clone(), value.clone())).collect()
    };
    let request_tags = case.request_tags.as_ref().map(tags);
    let key = case.key.as_deref().map(|key| ObjectKey::parse(key).unwrap());
    let request = Request {
        identity: &identity,
        policies: &policies,
        limits: &[],
        bucket: (row.level != crate::table::Level::Service).then_some(&world.bucket),
        key: key.as_ref(),
        operation: row.operation,
        version: query.get("versionId"),
        key_is_free: false,
        is_initiator: false,
        origin: super::Origin::Request,
        headers: &headers,
        query: &query,
        tags: request_tags.as_deref().map_or(RequestTags::InHeaders, RequestTags::Are),
        client: case.client,
        security: match case.tls.as_deref() {
            None => Security::None,
            Some("1.3") => Security::Tls13,
            Some(_) => Security::Tls12,
        },
        now,
        writers_overwrite: false,
    };
    let object = super::tests::object(owner, Acl::Private);
    let object = VersionInfo {
        metadata: ObjectMetadata { tags: tags(&case.object_tags), ..object.metadata },
        ..object
    };
    let permitted = |request: &Request<'_>| {
        let rights: Vec<Right> = request.rights().collect();
        match request.permit(&rights, None) {
            Ok(None) => request.permit(&rights, Some(&object)).is_ok_and(|permit| permit.is_some()),
            decided => decided.is_ok(),
        }
    };
    let may_read_source = !row.copies || {
        let source = copy_source::parse(&headers, Timestamp(0)).unwrap();
        let request =
            Request { key: Some(&source.key), operation: Operation::GetObject, version: None, ..request };
        permitted(&request)
    };
    Ok(permitted(&request) && may_read_source)
}

/// The error has the refusal or the warnings. `protocol/brought_policies.rs` tests which is which.
fn accepted(case: &Case) -> Result<(), String> {
    let of_bucket = case.bucket_policy.iter().map(|text| (text, PolicyOf::Bucket("bucket")));
    of_bucket.chain(case.user_policies.iter().map(|text| (text, PolicyOf::User))).try_for_each(
        |(text, of)| {
            let (_, warnings) = Policy::review(&text.to_string(), of).map_err(|error| error.to_string())?;
            if warnings.is_empty() { Ok(()) } else { Err(warnings.join("; ")) }
        },
    )
}

#[test]
fn decisions_are_those_of_the_documents() {
    let mut wrong = Vec::new();
    let text = include_str!("../../tests/reference/policy_cases.jsonl");
    assert!(text.lines().count() >= 150);
    for (number, line) in text.lines().enumerate().map(|(at, line)| (at + 1, line)) {
        let case: Case = serde_json::from_str(line).unwrap();
        let accepted = accepted(&case);
        let refused_here = REFUSED_HERE.iter().find(|(lines, _)| lines.contains(&number));
        let found = match (case.outcome.as_str(), &accepted, refused_here) {
            ("refused", Err(_), None) => continue,
            ("refused", ..) => "accepted".to_owned(),
            (_, Err(why), None) => format!("refused when it is put: {why}"),
            (_, Err(why), Some((_, reason))) if !why.contains(reason) => format!("refused: {why}"),
            (_, Ok(()), Some((_, reason))) => format!("accepted, though {reason}"),
            (wanted, ..) => match allowed(&case) {
                Ok(allowed) if wanted == if allowed { "allow" } else { "deny" } => continue,
                other => format!("{other:?}"),
            },
        };
        wrong.push(format!(
            "line {number}: {} Wanted {}, found {found}. {}",
            case.says, case.outcome, case.page
        ));
    }
    assert!(wrong.is_empty(), "{} cases:\n{}", wrong.len(), wrong.join("\n"));
}
