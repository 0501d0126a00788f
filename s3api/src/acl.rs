//! Access control lists as clients send and see them: a canned name, grants in headers, or a document
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/acl-overview.html>).

use crate::{
    error::{ErrorCode, S3Error, S3Result, denied},
    headers::{has, list, text},
    people::People,
    xml::{self, Element, XmlWriter},
};
use ashlar_types::{Acl, Grant, Grantee, Permission};
use http::HeaderMap;

const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
const AUTHENTICATED_USERS: &str = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers";
const LOG_DELIVERY: &str = "http://acs.amazonaws.com/groups/s3/LogDelivery";
const XSI: &str = "http://www.w3.org/2001/XMLSchema-instance";

const GRANT_HEADERS: [(&str, Permission); 5] = [
    ("x-amz-grant-read", Permission::Read),
    ("x-amz-grant-write", Permission::Write),
    ("x-amz-grant-read-acp", Permission::ReadAcp),
    ("x-amz-grant-write-acp", Permission::WriteAcp),
    ("x-amz-grant-full-control", Permission::FullControl),
];

const GRANTS_MAX: usize = 100;

/// Who owns what a list is for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Owners<'a> {
    /// Of the object, or of the bucket if the list is its.
    pub(crate) resource: &'a str,
    pub(crate) bucket: &'a str,
}

/// A list as a request says it: whether there are such users is not known yet.
#[derive(Clone, Debug)]
pub(crate) enum AskedAcl {
    Canned(Acl),
    Grants(Vec<(AskedGrantee, Permission)>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AskedGrantee {
    UserId(String),
    Email(String),
    Group(Grantee),
}

/// Whether the request says anything about an ACL.
pub(crate) fn is_asked_for(headers: &HeaderMap) -> bool {
    has(headers, "x-amz-acl") || GRANT_HEADERS.iter().any(|(name, _)| has(headers, name))
}

/// Whether the list of a request gives something to anybody but some users. One that cannot be read does: it is refused
/// where it is used.
pub(crate) fn gives_to_others(headers: &HeaderMap, users: &[&str]) -> bool {
    let own = Owners {
        resource: users.first().copied().unwrap_or_default(),
        bucket: users.last().copied().unwrap_or_default(),
    };
    let is_one = |id: &str| users.contains(&id);
    match of_headers(headers, own) {
        Ok(None | Some(AskedAcl::Canned(Acl::Private))) => false,
        Ok(Some(AskedAcl::Canned(Acl::Grants(grants)))) => {
            !grants.iter().all(|grant| matches!(&grant.grantee, Grantee::User(id) if is_one(id)))
        }
        Ok(Some(AskedAcl::Grants(grants))) => {
            !grants.iter().all(|(grantee, _)| matches!(grantee, AskedGrantee::UserId(id) if is_one(id)))
        }
        Err(_) => true,
    }
}

/// The list of `x-amz-acl` or `x-amz-grant-*`; `None` if there is neither.
pub(crate) fn of_headers(headers: &HeaderMap, owners: Owners<'_>) -> S3Result<Option<AskedAcl>> {
    let mut grants = Vec::new();
    for (name, permission) in GRANT_HEADERS {
        let Some(value) = list(headers, name)? else { continue };
        for grantee in value.split(',') {
            let invalid = || S3Error::invalid_argument(name, grantee, "Argument format not recognized");
            let (kind, id) = grantee.trim_ascii().split_once('=').ok_or_else(invalid)?;
            let id = id.trim_matches('"');
            let grantee = match kind {
                "id" => AskedGrantee::UserId(id.to_owned()),
                "emailAddress" => AskedGrantee::Email(id.to_owned()),
                "uri" => AskedGrantee::Group(group(id).ok_or_else(invalid)?),
                _ => return Err(invalid()),
            };
            grants.push((grantee, permission));
        }
    }
    match (text(headers, "x-amz-acl")?, grants.is_empty()) {
        (None, true) => Ok(None),
        (None, false) => checked(grants).map(Some),
        (Some(_), false) => Err(S3Error::new(ErrorCode::InvalidRequest)
            .message("Specifying both Canned ACLs and Header Grants is not allowed")),
        (Some(name), true) => match canned(name, owners) {
            Some(acl) => Ok(Some(AskedAcl::Canned(acl))),
            None => Err(S3Error::invalid_argument("x-amz-acl", name, "")),
        },
    }
}

/// The sets of headers that give a new object this ACL.
pub(crate) fn possible_headers(acl: &Acl, owners: Owners<'_>) -> Vec<HeaderMap> {
    const CANNED: [&str; 7] = [
        "private",
        "bucket-owner-full-control",
        "bucket-owner-read",
        "public-read",
        "public-read-write",
        "authenticated-read",
        "log-delivery-write",
    ];
    // Empty for a private object.
    let mut granted = HeaderMap::new();
    for (name, permission) in GRANT_HEADERS {
        let grantees = acl.grants().iter().filter(|grant| grant.permission == permission).map(|grant| {
            match &grant.grantee {
                Grantee::User(id) => format!("id={id}"),
                Grantee::AllUsers => format!("uri={ALL_USERS}"),
                Grantee::AuthenticatedUsers => format!("uri={AUTHENTICATED_USERS}"),
                Grantee::LogDelivery => format!("uri={LOG_DELIVERY}"),
            }
        });
        let value = grantees.collect::<Vec<_>>().join(",");
        if let Some(value) =
            http::HeaderValue::from_bytes(value.as_bytes()).ok().filter(|value| !value.is_empty())
        {
            granted.insert(name, value);
        }
    }
    let names = CANNED.into_iter().filter(|name| canned(name, owners).as_ref() == Some(acl));
    let header = |name| {
        HeaderMap::from_iter([(
            http::HeaderName::from_static("x-amz-acl"),
            http::HeaderValue::from_static(name),
        )])
    };
    let mut sets: Vec<HeaderMap> = names.map(header).collect();
    // Grants that equal a canned ACL count as that, so that a Deny of `public-read` holds.
    if sets.is_empty() || granted.is_empty() {
        sets.insert(0, granted);
    }
    sets
}

fn canned(name: &str, owners: Owners<'_>) -> Option<Acl> {
    let to = |grantee, permission| Grant { grantee, permission };
    let others = match name {
        "private" => return Some(Acl::Private),
        "public-read" => vec![to(Grantee::AllUsers, Permission::Read)],
        "public-read-write" => {
            vec![to(Grantee::AllUsers, Permission::Read), to(Grantee::AllUsers, Permission::Write)]
        }
        "authenticated-read" => vec![to(Grantee::AuthenticatedUsers, Permission::Read)],
        "log-delivery-write" => {
            vec![to(Grantee::LogDelivery, Permission::Write), to(Grantee::LogDelivery, Permission::ReadAcp)]
        }
        "bucket-owner-read" | "bucket-owner-full-control" if owners.bucket == owners.resource => {
            return Some(Acl::Private);
        }
        "bucket-owner-read" => vec![to(Grantee::User(owners.bucket.to_owned()), Permission::Read)],
        "bucket-owner-full-control" => {
            vec![to(Grantee::User(owners.bucket.to_owned()), Permission::FullControl)]
        }
        _ => return None,
    };
    let own = to(Grantee::User(owners.resource.to_owned()), Permission::FullControl);
    Some(Acl::Grants(others.into_iter().chain([own]).collect()))
}

fn checked(grants: Vec<(AskedGrantee, Permission)>) -> S3Result<AskedAcl> {
    if grants.len() > GRANTS_MAX {
        return Err(S3Error::new(ErrorCode::MalformedACLError).message(format!(
            "The request contained more than the {GRANTS_MAX} grants that a list may have"
        )));
    }
    Ok(AskedAcl::Grants(grants))
}

fn group(uri: &str) -> Option<Grantee> {
    Some(match uri {
        ALL_USERS => Grantee::AllUsers,
        AUTHENTICATED_USERS => Grantee::AuthenticatedUsers,
        LOG_DELIVERY => Grantee::LogDelivery,
        _ => return None,
    })
}

/// The list of an `AccessControlPolicy`. The owner named in it must be the real one.
pub(crate) fn of_document(root: &Element, owner: &str) -> S3Result<AskedAcl> {
    let malformed = || S3Error::new(ErrorCode::MalformedACLError);
    let named = root.child("Owner").and_then(|owner| owner.child("ID")).map(Element::trimmed);
    if named.is_some_and(|named| named != owner) {
        return Err(denied());
    }
    let mut grants = Vec::new();
    for grant in root.child("AccessControlList").ok_or_else(malformed)?.children("Grant") {
        let (grantee, permission) = parts(grant)?;
        let text = |name: &str| grantee.child(name).map(Element::trimmed);
        let grantee = match (text("ID"), text("EmailAddress"), text("URI")) {
            (Some(id), None, None) => AskedGrantee::UserId(id.to_owned()),
            (None, Some(email), None) => AskedGrantee::Email(email.to_owned()),
            (None, None, Some(uri)) => {
                let group = group(uri);
                AskedGrantee::Group(
                    group.ok_or_else(|| S3Error::invalid_argument("Group/URI", uri, "Invalid group uri"))?,
                )
            }
            _ => return Err(malformed()),
        };
        grants.push((grantee, permission));
    }
    checked(grants)
}

fn parts(grant: &Element) -> S3Result<(&Element, Permission)> {
    let permission = grant.child("Permission").and_then(|name| Permission::from_name(name.trimmed()));
    grant.child("Grantee").zip(permission).ok_or_else(|| ErrorCode::MalformedACLError.into())
}

/// As [`to_text`] wrote it.
pub(crate) fn of_text(text: &str) -> S3Result<Acl> {
    let root = xml::parse(text.as_bytes(), &xml::Limits::default())?;
    let list = root.child("AccessControlList").ok_or(ErrorCode::MalformedACLError)?;
    let grant = |grant: &Element| {
        let (grantee, permission) = parts(grant)?;
        let grantee = match (grantee.child_text("ID"), grantee.child_text("URI")) {
            (Some(id), None) => Grantee::User(id.to_owned()),
            (None, Some(uri)) => group(uri).ok_or(ErrorCode::MalformedACLError)?,
            _ => return Err(ErrorCode::MalformedACLError.into()),
        };
        Ok(Grant { grantee, permission })
    };
    list.children("Grant").map(grant).collect::<S3Result<_>>().map(Acl::Grants)
}

/// As a bucket's list is kept. `None`: the default is.
pub(crate) fn to_text(acl: &Acl) -> Option<String> {
    let Acl::Grants(grants) = acl else { return None };
    let mut xml = XmlWriter::new("AccessControlPolicy");
    write_grants(grants, &People::default(), &mut xml);
    Some(String::from_utf8(xml.finish()).expect("the writer makes text of text"))
}

/// Whether two lists for something of `owner` give the same, in whatever order.
pub(crate) fn is_same(one: &Acl, other: &Acl, owner: &str) -> bool {
    let own = Grant { grantee: Grantee::User(owner.to_owned()), permission: Permission::FullControl };
    let grants = |acl: &Acl| match acl {
        Acl::Private => vec![own.clone()],
        Acl::Grants(grants) => grants.clone(),
    };
    let (one, other) = (grants(one), grants(other));
    one.iter().all(|grant| other.contains(grant)) && other.iter().all(|grant| one.contains(grant))
}

/// The users that a list names, besides its owner.
pub(crate) fn users(acl: &Acl) -> impl Iterator<Item = &str> {
    acl.grants().iter().filter_map(|grant| match &grant.grantee {
        Grantee::User(id) => Some(id.as_str()),
        Grantee::AllUsers | Grantee::AuthenticatedUsers | Grantee::LogDelivery => None,
    })
}

/// The answer of GetBucketAcl and GetObjectAcl: what the owner may first, as in S3, or groups first.
pub(crate) fn show(acl: &Acl, owner: &str, people: &People, groups_first: bool) -> XmlWriter {
    let mut grants = match acl {
        Acl::Private => {
            vec![Grant { grantee: Grantee::User(owner.to_owned()), permission: Permission::FullControl }]
        }
        Acl::Grants(grants) => grants.clone(),
    };
    grants.sort_by_key(|grant| match &grant.grantee {
        Grantee::User(id) => groups_first || id != owner,
        Grantee::AllUsers | Grantee::AuthenticatedUsers | Grantee::LogDelivery => !groups_first,
    });
    let mut xml = XmlWriter::new("AccessControlPolicy");
    people.write(&mut xml, "Owner", owner);
    write_grants(&grants, people, &mut xml);
    xml
}

fn write_grants(grants: &[Grant], people: &People, xml: &mut XmlWriter) {
    xml.open("AccessControlList");
    for Grant { grantee, permission } in grants {
        let kind = if matches!(grantee, Grantee::User(_)) { "CanonicalUser" } else { "Group" };
        xml.open("Grant").open_with("Grantee", &[("xmlns:xsi", XSI), ("xsi:type", kind)]);
        match grantee {
            Grantee::User(id) => xml.element("ID", id).element("DisplayName", people.name(id)),
            Grantee::AllUsers => xml.element("URI", ALL_USERS),
            Grantee::AuthenticatedUsers => xml.element("URI", AUTHENTICATED_USERS),
            Grantee::LogDelivery => xml.element("URI", LOG_DELIVERY),
        };
        xml.close().element("Permission", permission.name()).close();
    }
    xml.close();
}
