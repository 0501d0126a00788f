//! Policies by MinIO's names, and their attachment to users and groups.

use super::{
    calls::{Calls, Failure},
    groups, policy_text,
    request::{DONE, Reply, Request, plain, time},
    users,
};
use ashlar_member::cluster::error::ChangeError;
use ashlar_proto::admin as wire;
use ashlar_s3api::policy::{POLICY_LEN_MAX, minio::Holder};
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// MinIO's names, and the names here. Our built-in `readonly` also lists buckets, and our `admin` is MinIO's `consoleAdmin`.
const RENAMED: [(&str, &str); 4] = [
    ("readonly", "minio-readonly"),
    ("ashlar-readonly", "readonly"),
    ("admin", "minio-admin"),
    ("consoleAdmin", "admin"),
];
/// The names that `ashlar import identities` gives MinIO's built-in policies, whose texts differ from ours.
const IMPORTED: [(&str, &str); 3] =
    [("readonly", "minio-readonly-2"), ("readwrite", "minio-readwrite"), ("writeonly", "minio-writeonly")];

/// The actions of the built-in policies that only MinIO has. Each is stored when it is first attached.
const BUILT_IN: [(&str, &[&str]); 2] = [
    ("readonly", &["s3:GetBucketLocation", "s3:GetObject"]),
    ("diagnostics", &["admin:ServerInfo", "admin:ServerTrace"]),
];

fn stored_name(name: &str) -> String {
    RENAMED.iter().find(|(there, _)| *there == name).map_or(name, |(_, here)| here).to_owned()
}

fn shown_name(name: &str) -> &str {
    RENAMED.iter().chain(&IMPORTED).find(|(_, here)| *here == name).map_or(name, |(there, _)| there)
}

pub(super) fn shown_names(stored: &[String]) -> Vec<&str> {
    stored.iter().map(|name| shown_name(name)).collect::<BTreeSet<_>>().into_iter().collect()
}

fn built_in(name: &str) -> Option<Value> {
    let (_, actions) = BUILT_IN.iter().find(|(known, _)| *known == name)?;
    let statement = json!({ "Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::*"] });
    Some(json!({ "Version": "2012-10-17", "Statement": [statement] }))
}

/// The stored texts, by MinIO's names.
async fn all(calls: &Calls) -> Result<BTreeMap<String, String>, Failure> {
    let wire::ListPoliciesReply { policies, built_in: ours, .. } =
        calls.call(wire::ListPoliciesRequest::default()).await?;
    let theirs =
        BUILT_IN.iter().filter_map(|(name, _)| Some(((*name).to_owned(), built_in(name)?.to_string())));
    let reachable =
        ours.into_iter().chain(policies).filter(|it| stored_name(shown_name(&it.name)) == it.name);
    Ok(theirs.chain(reachable.map(|it| (shown_name(&it.name).to_owned(), it.document))).collect())
}

async fn put(request: &Request, name: &str, policy: Value) -> Result<(), Failure> {
    let subject = name.to_owned();
    let document = request
        .compute(move || policy_text::stored(&policy, Holder::User, POLICY_LEN_MAX, &subject))
        .await??;
    request.call(wire::Policy { name: stored_name(name), document }).await.map(drop)
}

pub(super) async fn add(request: &Request) -> Reply {
    request.check::<wire::Policy>()?;
    let name = request.required("name")?;
    if name.contains(',') {
        return Err(Failure::invalid("The name of a policy must not contain a comma."));
    }
    put(request, &name, request.json()?).await?;
    DONE
}

pub(super) async fn show(request: &Request) -> Reply {
    let name = request.required("name")?;
    let text = all(request).await?.remove(&name).ok_or(ChangeError::NoSuchPolicy)?;
    let policy = request.compute(move || policy_text::shown(&text)).await?;
    plain(&if request.optional("v").is_some() {
        json!({ "PolicyName": name, "Policy": policy })
    } else {
        policy
    })
}

pub(super) async fn list(request: &Request) -> Reply {
    let mut policies = Map::new();
    for (name, text) in all(request).await? {
        policies.insert(name, request.compute(move || policy_text::shown(&text)).await?);
    }
    plain(&policies.into())
}

pub(super) async fn remove(request: &Request) -> Reply {
    request.check::<wire::DeletePolicyRequest>()?;
    let name = request.required("name")?;
    if built_in(&name).is_some() {
        return Err(Failure::invalid("A built-in policy cannot be deleted."));
    }
    match request.call(wire::DeletePolicyRequest { name: stored_name(&name) }).await {
        Err(failure) if !failure.is_not_found() => Err(failure),
        // As at MinIO, a policy that does not exist is deleted.
        Ok(_) | Err(_) => DONE,
    }
}

enum Holding {
    User(String),
    Group(String),
}

impl Holding {
    /// Returns whether anything changed.
    async fn attach(&self, calls: &Calls, policy: String) -> Result<bool, Failure> {
        Ok(match self {
            Self::User(user) => {
                !calls.call(wire::AttachPolicyRequest { user: user.clone(), policy }).await?.already
            }
            Self::Group(group) => {
                calls
                    .call(wire::SetGroupPolicyRequest { group: group.clone(), policy, remove: false })
                    .await?
                    .changed
            }
        })
    }

    async fn detach(&self, calls: &Calls, policy: String) -> Result<bool, Failure> {
        let detached = match self {
            Self::User(user) => {
                calls.call(wire::DetachPolicyRequest { user: user.clone(), policy }).await.map(|_| true)
            }
            Self::Group(group) => {
                let change = wire::SetGroupPolicyRequest { group: group.clone(), policy, remove: true };
                calls.call(change).await.map(|updated| updated.changed)
            }
        };
        detached.or_else(|failure| {
            let is_absent =
                matches!(failure.cause(), Some(ChangeError::PolicyNotAttached | ChangeError::NoSuchPolicy));
            if is_absent { Ok(false) } else { Err(failure) }
        })
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Association {
    policies: Option<Vec<String>>,
    user: Option<String>,
    group: Option<String>,
}

async fn association(request: &mut Request) -> Result<(Holding, Vec<String>), Failure> {
    let Association { policies, user, group } = request.unsealed().await?;
    let [user, group] = [user, group].map(|name| name.filter(|name| !name.is_empty()));
    match (policies.filter(|policies| !policies.is_empty()), user, group) {
        (Some(policies), Some(user), None) => Ok((Holding::User(users::ordinary(user)?), policies)),
        (Some(policies), None, Some(group)) => Ok((Holding::Group(group), policies)),
        _ => Err(Failure::invalid("Give policies, and either a user or a group.")),
    }
}

/// Fails for a mistyped name before anything is attached, and stores the built-in policies that are needed.
async fn prepare(request: &Request, names: &[String]) -> Result<(), Failure> {
    let Some(known) = request.call_if_allowed(wire::ListPoliciesRequest::default()).await? else {
        return Ok(());
    };
    let exists =
        |name: &&String| known.policies.iter().chain(&known.built_in).any(|it| it.name == stored_name(name));
    let missing =
        names.iter().filter(|name| !exists(name)).map(|name| built_in(name).map(|policy| (name, policy)));
    for (name, policy) in missing.collect::<Option<Vec<_>>>().ok_or(ChangeError::NoSuchPolicy)? {
        put(request, name, policy).await?;
    }
    Ok(())
}

async fn changed(request: &mut Request, field: &str, policies: Vec<String>) -> Reply {
    if policies.is_empty() {
        let why = "The specified policy change is already in effect.";
        return Err(Failure::new(StatusCode::BAD_REQUEST, "XMinioAdminPolicyChangeAlreadyApplied", why));
    }
    let reply = json!({ field: policies, "updatedAt": time(request.now().0) });
    request.sealed(&reply).await
}

pub(super) async fn attach(request: &mut Request) -> Reply {
    request
        .check::<wire::SetGroupPolicyRequest>()
        .or_else(|_| request.check::<wire::AttachPolicyRequest>())?;
    let ((holding, names), mut attached) = (association(request).await?, Vec::new());
    if let Holding::Group(group) = &holding
        && request.check::<wire::ListUserGroupsRequest>().is_ok()
        && groups::find(request, group).await?.disabled
    {
        let why = "The specified group is disabled.";
        return Err(Failure::new(StatusCode::BAD_REQUEST, "XMinioAdminGroupDisabled", why));
    }
    prepare(request, &names).await?;
    for name in names {
        if holding.attach(request, stored_name(&name)).await? {
            attached.push(name);
        }
    }
    changed(request, "policiesAttached", attached).await
}

pub(super) async fn detach(request: &mut Request) -> Reply {
    request
        .check::<wire::SetGroupPolicyRequest>()
        .or_else(|_| request.check::<wire::DetachPolicyRequest>())?;
    let ((holding, names), mut detached) = (association(request).await?, Vec::new());
    for name in names {
        let mut was_attached = false;
        // Several policies can be shown under one name.
        let others = RENAMED.iter().chain(&IMPORTED).map(|(_, here)| (*here).to_owned());
        for stored in others.chain([name.clone()]).collect::<BTreeSet<_>>() {
            was_attached |= shown_name(&stored) == name && holding.detach(request, stored).await?;
        }
        detached.extend(was_attached.then_some(name));
    }
    changed(request, "policiesDetached", detached).await
}

/// The older call, which sets all policies of a user or group.
pub(super) async fn replace(request: &Request) -> Reply {
    let is_group = request.is_true("isGroup");
    if is_group {
        request.check::<wire::SetGroupPolicyRequest>()
    } else {
        request.check::<wire::SetUserPoliciesRequest>()
    }?;
    let (holder, given) =
        (request.required("userOrGroup")?, request.optional("policyName").unwrap_or_default());
    let names: Vec<_> =
        given.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect();
    prepare(request, &names).await?;
    let policies: Vec<_> = names.iter().map(|name| stored_name(name)).collect();
    if !is_group {
        request.call(wire::SetUserPoliciesRequest { user: users::ordinary(holder)?, policies }).await?;
        return DONE;
    }
    let (before, group) = (groups::find(request, &holder).await?.policies, Holding::Group(holder));
    for policy in &policies {
        group.attach(request, policy.clone()).await?;
    }
    for policy in before.into_iter().filter(|policy| !policies.contains(policy)) {
        group.detach(request, policy).await?;
    }
    DONE
}

/// `mc admin policy entities`.
pub(super) async fn holders(request: &mut Request) -> Reply {
    let (users, groups) = (users::all(request).await?, groups::all(request).await?);
    let [of_users, of_groups, of_policies] = ["user", "group", "policy"].map(|name| request.all(name));
    let group_rows = |names: &[String]| -> Vec<Value> {
        let named = groups.iter().filter(|group| names.contains(&group.name) && !group.policies.is_empty());
        named.map(|group| json!({ "group": group.name, "policies": shown_names(&group.policies) })).collect()
    };
    let user_rows = users.iter().filter(|user| of_users.contains(&user.id)).map(|user| {
        json!({ "user": user.id, "policies": shown_names(&user.policies), "memberOfMappings": group_rows(&user.groups) })
    });
    let mut by_policy: BTreeMap<&str, [Vec<&str>; 2]> = BTreeMap::new();
    let holdings = users.iter().map(|user| (0, &user.id, &user.policies));
    for (kind, holder, policies) in
        holdings.chain(groups.iter().map(|group| (1, &group.name, &group.policies)))
    {
        shown_names(policies)
            .into_iter()
            .for_each(|name| by_policy.entry(name).or_default()[kind].push(holder));
    }
    let wants_all = of_users.is_empty() && of_groups.is_empty() && of_policies.is_empty();
    by_policy.retain(|name, _| wants_all || of_policies.iter().any(|wanted| wanted == name));
    let policy_rows = by_policy
        .iter()
        .map(|(name, [users, groups])| json!({ "policy": name, "users": users, "groups": groups }));
    let reply = json!({
        "timestamp": time(request.now().0),
        "userMappings": Vec::from_iter(user_rows),
        "groupMappings": group_rows(&of_groups),
        "policyMappings": Vec::from_iter(policy_rows),
    });
    request.sealed(&reply).await
}
