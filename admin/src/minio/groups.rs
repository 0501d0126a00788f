//! Groups. MinIO creates one with its first members, and deletes it when asked to remove no member.

use super::{
    calls::{Calls, Failure},
    policies::shown_names,
    request::{DONE, Reply, Request, is_disabled, plain, status},
    users,
};
use ashlar_catalog::rights::RightsRefusal;
use ashlar_member::cluster::error::ChangeError;
use ashlar_proto::admin as wire;
use serde::Deserialize;
use serde_json::json;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Update {
    group: String,
    members: Option<Vec<String>>,
    is_remove: bool,
}

pub(super) async fn update(request: &Request) -> Reply {
    request.check::<wire::SetGroupMemberRequest>()?;
    let Update { group, members, is_remove: remove } = request.json()?;
    let members = members.unwrap_or_default();
    if remove && members.is_empty() {
        request.call(wire::DeleteUserGroupRequest { name: group }).await?;
        return DONE;
    }
    // A mistyped name changes nothing.
    if request.check::<wire::ListUsersRequest>().is_ok() {
        let known = users::all(request).await?;
        if !members.iter().all(|member| known.binary_search_by(|user| user.id.cmp(member)).is_ok()) {
            return Err(ChangeError::NoSuchUser.into());
        }
    }
    if !remove {
        let create = wire::CreateUserGroupRequest { name: group.clone() };
        if members.is_empty() {
            request.call(create).await.map(Some)
        } else {
            request.call_if_allowed(create).await
        }?;
    }
    for user in members {
        request.call(wire::SetGroupMemberRequest { group: group.clone(), user, remove }).await?;
    }
    DONE
}

pub(super) async fn all(calls: &Calls) -> Result<Vec<wire::UserGroup>, Failure> {
    Ok(calls.call(wire::ListUserGroupsRequest::default()).await?.groups)
}

pub(super) async fn find(calls: &Calls, name: &str) -> Result<wire::UserGroup, Failure> {
    let found = all(calls).await?.into_iter().find(|group| group.name == name);
    Ok(found.ok_or(ChangeError::Rights(RightsRefusal::NoSuchGroup))?)
}

pub(super) async fn show(request: &Request) -> Reply {
    let wire::UserGroup { name, policies, members, disabled } =
        find(request, &request.required("group")?).await?;
    let policy = shown_names(&policies).join(",");
    plain(&json!({ "name": name, "status": status(disabled), "members": members, "policy": policy }))
}

pub(super) async fn list(request: &Request) -> Reply {
    plain(&all(request).await?.into_iter().map(|group| group.name).collect())
}

pub(super) async fn set_status(request: &Request) -> Reply {
    let (name, disabled) = (request.required("group")?, is_disabled(&request.required("status")?)?);
    request.call(wire::SetUserGroupStateRequest { name, disabled }).await?;
    DONE
}
