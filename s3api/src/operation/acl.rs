//! What operations on ACLs share: the users that a list names are asked for here, to take it and to show it.

use super::people;
use crate::{
    acl::{self, AskedAcl, AskedGrantee, Owners},
    call::Call,
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result},
    xml::{Element, XmlWriter},
};
use ashlar_types::{Acl, Grant, Grantee};

/// The list that the headers of a request set; `None` if they say nothing of one.
pub(super) async fn of_headers(call: &Call<'_>, owners: Owners<'_>) -> S3Result<Option<Acl>> {
    match acl::of_headers(&call.headers, owners)? {
        Some(asked) => known(call, asked).await.map(Some),
        None => Ok(None),
    }
}

/// The list of an `AccessControlPolicy`.
pub(super) async fn of_document(call: &Call<'_>, root: &Element, owner: &str) -> S3Result<Acl> {
    known(call, acl::of_document(root, owner)?).await
}

async fn known(call: &Call<'_>, asked: AskedAcl) -> S3Result<Acl> {
    let asked = match asked {
        AskedAcl::Canned(acl) => return Ok(acl),
        AskedAcl::Grants(grants) => grants,
    };
    let mut grants = Vec::with_capacity(asked.len());
    for (grantee, permission) in asked {
        let grantee = match grantee {
            AskedGrantee::UserId(id) => user(call, &id).await?,
            AskedGrantee::Email(email) => user_of_email(call, &email).await?,
            AskedGrantee::Group(group) => group,
        };
        grants.push(Grant { grantee, permission });
    }
    Ok(Acl::Grants(grants))
}

async fn user(call: &Call<'_>, id: &str) -> S3Result<Grantee> {
    match call.shared.backend.user(id).await? {
        Some(user) => Ok(Grantee::User(user.id)),
        None => Err(S3Error::invalid_argument("CanonicalUser/ID", id, "Invalid id")),
    }
}

async fn user_of_email(call: &Call<'_>, email: &str) -> S3Result<Grantee> {
    let mut users = call.shared.backend.users_by_email(email).await?.into_iter();
    match (users.next(), users.next()) {
        (Some(user), None) => Ok(Grantee::User(user.id)),
        (None, _) => Err(ErrorCode::UnresolvableGrantByEmailAddress.into()),
        (Some(_), Some(_)) => Err(ErrorCode::AmbiguousGrantByEmailAddress.into()),
    }
}

/// The answer of GetBucketAcl and GetObjectAcl.
pub(super) async fn show(call: &Call<'_>, acl: &Acl, owner: &str) -> S3Result<XmlWriter> {
    let people = people::ask(call, acl::users(acl).chain([owner])).await?;
    Ok(acl::show(acl, owner, &people, call.shared.config.has(Difference::GroupGrantsFirst)))
}
