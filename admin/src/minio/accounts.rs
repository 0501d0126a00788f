//! Service accounts, which `mc` also calls access keys. MinIO's name of one is kept as `[NAME] ` before its description.

use super::{
    calls::{Calls, Failure},
    policy_text,
    request::{Reply, Request, is_disabled, time},
    users::{self, check_keys},
};
use crate::users::service_accounts::POLICY_LEN_MAX;
use ashlar_member::cluster::{credentials::ROOT_USER, error::ChangeError};
use ashlar_proto::admin as wire;
use ashlar_s3api::{administration::MinioReply, http_date, policy::minio::Holder};
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// An update has the same fields with `new` before their names.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Fields {
    target_user: Option<String>,
    access_key: Option<String>,
    #[serde(alias = "newSecretKey")]
    secret_key: Option<String>,
    #[serde(alias = "newPolicy")]
    policy: Option<Value>,
    #[serde(alias = "newName")]
    name: Option<String>,
    #[serde(alias = "newDescription")]
    description: Option<String>,
    #[serde(alias = "newExpiration")]
    expiration: Option<String>,
    new_status: Option<String>,
}

impl Fields {
    async fn of(request: &mut Request) -> Result<Self, Failure> {
        let mut fields: Self = request.unsealed().await?;
        let Self {
            target_user,
            access_key,
            secret_key,
            name,
            description,
            expiration,
            new_status,
            policy: _,
        } = &mut fields;
        for text in [target_user, access_key, secret_key, name, description, expiration, new_status] {
            text.take_if(|text| text.is_empty());
        }
        check_keys(fields.access_key.as_deref(), fields.secret_key.as_deref())?;
        if fields.name.as_ref().is_some_and(|name| name.contains(']')) {
            return Err(Failure::invalid("The name of a service account must not contain `]`."));
        }
        Ok(fields)
    }

    /// Empty for a blank policy, which stands for the rights of the parent.
    async fn document(&self, request: &Request, user: &str) -> Result<Option<String>, Failure> {
        let Some(policy) = self.policy.clone() else { return Ok(None) };
        let is_blank = |field: &Value| field.is_null() || *field == "" || *field == json!([]);
        if policy.as_object().is_some_and(|fields| fields.values().all(is_blank)) {
            return Ok(Some(String::new()));
        }
        let holder = if user == ROOT_USER { Holder::ServiceAccountOfRoot } else { Holder::ServiceAccount };
        request
            .compute(move || policy_text::stored(&policy, holder, POLICY_LEN_MAX, "of a service account"))
            .await?
            .map(Some)
    }

    /// Clients write "never" as the beginning of 1970 or of the year 1.
    fn life_ms(&self, request: &Request) -> Result<Option<u64>, Failure> {
        let Some(text) = &self.expiration else { return Ok(None) };
        let expires = http_date::parse_iso(text)
            .ok_or_else(|| Failure::invalid("The expiration is not an RFC 3339 time."))?;
        match expires.0.checked_sub(request.now().0) {
            // Earlier times are read as 0 too. The dates are those of all time zones.
            _ if expires.0 == 0
                && ["1970", "1969-12-31", "000"].iter().any(|date| text.starts_with(date)) =>
            {
                Ok(Some(0))
            }
            Some(life_ms @ 1..) => Ok(Some(life_ms)),
            _ => Err(Failure::invalid("The expiration is in the past.")),
        }
    }
}

fn joined(name: &str, description: &str) -> String {
    if name.is_empty() && !description.starts_with('[') {
        description.to_owned()
    } else {
        format!("[{name}] {description}")
    }
}

fn split(text: &str) -> (&str, &str) {
    text.strip_prefix('[').and_then(|rest| rest.split_once("] ")).unwrap_or(("", text))
}

/// Scripts name MinIO's root by its access key.
fn user_named(calls: &Calls, name: Option<&str>) -> String {
    name.filter(|name| *name != calls.session.access_key()).unwrap_or(calls.session.user()).to_owned()
}

/// The Terraform provider compares the whole message.
fn of_account(failure: Failure) -> Failure {
    if !failure.is_not_found() {
        return failure;
    }
    let why = "The specified service account is not found (Specified service account does not exist)";
    Failure::new(StatusCode::NOT_FOUND, "XMinioInvalidIAMCredentials", why)
}

async fn find(request: &Request) -> Result<wire::ServiceAccount, Failure> {
    let one =
        wire::ListServiceAccountsRequest { access_key: request.required("accessKey")?, ..Default::default() };
    Ok(request.call(one).await.map_err(of_account)?.accounts.pop().expect("the method finds it or fails"))
}

fn describe(account: &wire::ServiceAccount) -> Value {
    let (name, description) = split(&account.description);
    json!({
        "accessKey": account.access_key,
        "parentUser": account.user,
        "accountStatus": if account.disabled { "off" } else { "on" },
        "impliedPolicy": account.document.is_empty(),
        "name": name,
        "description": description,
        "expiration": time(account.expires_ms.unwrap_or(0)),
    })
}

pub(super) async fn add(request: &mut Request) -> Reply {
    request.check::<wire::CreateServiceAccountRequest>()?;
    let fields = Fields::of(request).await?;
    let user = user_named(request, fields.target_user.as_deref());
    let create = wire::CreateServiceAccountRequest {
        description: joined(
            fields.name.as_deref().unwrap_or_default(),
            fields.description.as_deref().unwrap_or_default(),
        ),
        document: fields.document(request, &user).await?.unwrap_or_default(),
        life_ms: fields.life_ms(request)?.unwrap_or(0),
        user,
        access_key: fields.access_key,
        secret_key: fields.secret_key,
    };
    let new = request.call(create).await.map_err(|failure| {
        if !matches!(failure.cause(), Some(ChangeError::AccessKeyTaken)) {
            return failure;
        }
        Failure::new(
            StatusCode::BAD_REQUEST,
            "XMinioIAMServiceAccountNotAllowed",
            "The access key is already taken",
        )
    })?;
    let expiration = time(new.expires_ms.unwrap_or(0));
    let credentials =
        json!({ "accessKey": new.access_key, "secretKey": new.secret_key, "expiration": expiration });
    request.sealed(&json!({ "credentials": credentials })).await
}

pub(super) async fn update(request: &mut Request) -> Reply {
    request
        .check::<wire::SetAccessKeyStateRequest>()
        .or_else(|_| request.check::<wire::UpdateServiceAccountRequest>())?;
    let (known, fields) = (find(request).await?, Fields::of(request).await?);
    let disabled = fields.new_status.as_deref().map(is_disabled).transpose()?;
    let disabled = disabled.filter(|disabled| *disabled != known.disabled);
    if disabled.is_some() {
        request.check::<wire::SetAccessKeyStateRequest>()?;
    }
    let (name, description) = split(&known.description);
    let description =
        joined(fields.name.as_deref().unwrap_or(name), fields.description.as_deref().unwrap_or(description));
    let unchanged =
        wire::UpdateServiceAccountRequest { access_key: known.access_key.clone(), ..Default::default() };
    let change = wire::UpdateServiceAccountRequest {
        description: Some(description).filter(|description| *description != known.description),
        document: fields.document(request, &known.user).await?,
        life_ms: fields.life_ms(request)?,
        secret_key: fields.secret_key,
        ..unchanged.clone()
    };
    if change != unchanged {
        request.call(change).await.map_err(of_account)?;
    }
    if let Some(disabled) = disabled {
        request
            .call(wire::SetAccessKeyStateRequest { id: known.access_key, disabled })
            .await
            .map_err(of_account)?;
    }
    Ok(MinioReply::NoContent)
}

pub(super) async fn show(request: &mut Request) -> Reply {
    let account = find(request).await?;
    let mut reply = describe(&account);
    if !account.document.is_empty() {
        let text = account.document;
        reply["policy"] = request.compute(move || policy_text::shown(&text)).await?.to_string().into();
    }
    if account.expires_ms.is_none() {
        reply["expiration"] = Value::Null;
    }
    (reply["userType"], reply["userProvider"]) = ("Service Account".into(), "builtin".into());
    request.sealed(&reply).await
}

/// `None`: there is no such user.
async fn of_user(calls: &Calls, user: String) -> Result<Option<Vec<Value>>, Failure> {
    match calls.call(wire::ListServiceAccountsRequest { user, ..Default::default() }).await {
        Ok(reply) => Ok(Some(reply.accounts.iter().map(describe).collect())),
        Err(failure) if matches!(failure.cause(), Some(ChangeError::NoSuchUser)) => Ok(None),
        Err(failure) => Err(failure),
    }
}

pub(super) async fn list(request: &mut Request) -> Reply {
    let accounts = of_user(request, user_named(request, request.optional("user"))).await?;
    request.sealed(&json!({ "accounts": accounts.unwrap_or_default() })).await
}

async fn of_all_users(calls: &Calls) -> Result<BTreeMap<String, Vec<Value>>, Failure> {
    let mut by_user: BTreeMap<_, _> =
        users::all(calls).await?.into_iter().map(|user| (user.id, Vec::new())).collect();
    let all = wire::ListServiceAccountsRequest { all_users: true, ..Default::default() };
    for account in calls.call(all).await?.accounts {
        by_user.entry(account.user.clone()).or_default().push(describe(&account));
    }
    Ok(by_user)
}

/// Sessions are stored nowhere, so none is listed.
pub(super) async fn list_by_user(request: &mut Request) -> Reply {
    let (mut by_user, names) = (BTreeMap::new(), request.all("users"));
    if request.is_true("all") {
        // After exactly this message, `mc` asks for the signer's own.
        let denied = || Failure::new(StatusCode::FORBIDDEN, "AccessDenied", "Access Denied.");
        by_user = of_all_users(request)
            .await
            .map_err(|failure| if failure.is_denial() { denied() } else { failure })?;
    } else {
        let own = names.is_empty().then(|| request.session.user().to_owned());
        for name in names.into_iter().chain(own).collect::<BTreeSet<_>>() {
            let accounts = of_user(request, user_named(request, Some(&name))).await?;
            by_user.extend(accounts.map(|accounts| (name, accounts)));
        }
    }
    let has_accounts = !matches!(request.optional("listType"), Some("users-only" | "sts-only"));
    let rows = by_user.into_iter().map(|(user, accounts)| {
        (user, json!({ "serviceAccounts": (has_accounts && !accounts.is_empty()).then_some(accounts), "stsKeys": null }))
    });
    request.sealed(&Value::Object(rows.collect())).await
}

pub(super) async fn remove(request: &Request) -> Reply {
    let delete = wire::DeleteServiceAccountRequest { access_key: request.required("accessKey")? };
    request.call(delete).await.map_err(of_account)?;
    Ok(MinioReply::NoContent)
}
