//! Users. MinIO's user is its own access key, and has no rights without a policy.

use super::{
    calls::{Calls, Failure},
    policies::shown_names,
    request::{DONE, Reply, Request, is_disabled, plain, status},
};
use ashlar_member::cluster::{credentials::ROOT_USER, error::ChangeError};
use ashlar_proto::admin as wire;
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Map, Value, json};

const ACCESS_KEY_LEN_MIN: usize = 3;
const SECRET_KEY_LEN_MIN: usize = 8;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NewUser {
    secret_key: String,
    status: Option<String>,
}

/// MinIO's root is no user. Here a script that adds or prunes users would otherwise change root.
pub(super) fn ordinary(user: String) -> Result<String, Failure> {
    if user == ROOT_USER { Err(ChangeError::NoSuchUser.into()) } else { Ok(user) }
}

pub(super) fn check_keys(access_key: Option<&str>, secret_key: Option<&str>) -> Result<(), Failure> {
    for (key, what, code, len_min) in [
        (access_key, "access", "XMinioAdminInvalidAccessKey", ACCESS_KEY_LEN_MIN),
        (secret_key, "secret", "XMinioAdminInvalidSecretKey", SECRET_KEY_LEN_MIN),
    ] {
        if key.is_some_and(|key| key.len() < len_min) {
            let why = format!("The {what} key must have at least {len_min} characters.");
            return Err(Failure::new(StatusCode::BAD_REQUEST, code, why));
        }
    }
    Ok(())
}

/// Also gives an existing user a new secret, and enables it.
pub(super) async fn add(request: &mut Request) -> Reply {
    request.check::<wire::CreateUserRequest>()?;
    let id = ordinary(request.required("accessKey")?)
        .map_err(|_| Failure::invalid("The name root is reserved for the owner of the cluster."))?;
    if id == request.session.user() && id != request.session.access_key() {
        let why = "Only the user's own key can replace that key's secret.";
        return Err(Failure::new(StatusCode::FORBIDDEN, "AccessDenied", why));
    }
    let NewUser { secret_key, status } = request.unsealed().await?;
    check_keys(Some(&id), Some(&secret_key))?;
    let disabled =
        status.filter(|status| !status.is_empty()).map_or(Ok(false), |status| is_disabled(&status))?;
    let state =
        wire::SetUserStateRequest { user: id.clone(), disabled: Some(disabled), default_rights: None };
    if disabled {
        request.check::<wire::SetUserStateRequest>()?;
    }
    let create = wire::CreateUserRequest {
        access_key: id.clone(),
        id,
        secret_key,
        no_default_rights: true,
        ..Default::default()
    };
    match request.call(create.clone()).await {
        Err(failure) if matches!(failure.cause(), Some(ChangeError::UserWasDeleted)) => {
            request.call(wire::CreateUserRequest { restore: true, ..create }).await
        }
        created => created,
    }?;
    request.call_if_allowed(state).await?;
    DONE
}

pub(super) async fn all(calls: &Calls) -> Result<Vec<wire::User>, Failure> {
    let mut users = calls.call(wire::ListUsersRequest::default()).await?.users;
    users.retain(|user| user.id != ROOT_USER && user.provider.is_empty());
    Ok(users)
}

fn describe(user: &wire::User) -> Value {
    json!({
        "status": status(user.disabled || user.disabled_keys.contains(&user.id)),
        "policyName": shown_names(&user.policies).join(","),
        "memberOf": user.groups,
    })
}

pub(super) async fn show(request: &Request) -> Reply {
    let id = request.required("accessKey")?;
    let users = all(request).await?;
    plain(&describe(users.iter().find(|user| user.id == id).ok_or(ChangeError::NoSuchUser)?))
}

pub(super) async fn list(request: &mut Request) -> Reply {
    let users: Map<_, _> = all(request).await?.iter().map(|user| (user.id.clone(), describe(user))).collect();
    request.sealed(&users.into()).await
}

pub(super) async fn set_status(request: &Request) -> Reply {
    request.check::<wire::SetUserStateRequest>()?;
    let (user, disabled) =
        (ordinary(request.required("accessKey")?)?, is_disabled(&request.required("status")?)?);
    if user == request.session.user() {
        return Err(Failure::invalid("Users cannot disable or enable themselves."));
    }
    request.call(wire::SetUserStateRequest { user, disabled: Some(disabled), default_rights: None }).await?;
    DONE
}

/// MinIO's buckets have no owner, so root gets those of the user.
pub(super) async fn remove(request: &Request) -> Reply {
    request.check::<wire::DeleteUserRequest>()?;
    let id = ordinary(request.required("accessKey")?)?;
    if id == request.session.user() {
        return Err(Failure::invalid("Users cannot remove themselves."));
    }
    loop {
        let Err(failure) = request.call(wire::DeleteUserRequest { id: id.clone() }).await else {
            return DONE;
        };
        if failure.is_not_found() {
            return Err(ChangeError::NoSuchUser.into());
        }
        let Some(ChangeError::OwnsBucket { bucket }) = failure.cause() else { return Err(failure) };
        let handover =
            wire::SetBucketOwnerRequest { bucket: bucket.to_string(), owner: ROOT_USER.to_owned() };
        if !request.call_if_allowed(handover).await?.is_some_and(|updated| updated.changed) {
            return Err(failure);
        }
    }
}
