//! `ashlar apply`: makes settings, policies, groups, users and buckets match a document.
//!
//! The whole document is checked and planned before the first change. Each step is an ordinary admin call, so an
//! interrupted run is completed by the next one. Nothing is deleted, except history that the document shortens.

mod access;
mod document;

use crate::{
    Admin, bucket, buckets,
    history::settings,
    running::Running,
    tenants::{self, Subject},
};
use ashlar_member::cluster::{credentials::ROOT_USER, settings::preview};
use ashlar_placement::Phase;
use ashlar_proto::admin::{self as wire};
use document::{Bucket, Document};
use futures_util::{FutureExt, TryFutureExt, future::BoxFuture};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};
use tonic::Status;

/// The order of the steps. A run can stop after any of them, so a Deny is attached in its new place before it is detached,
/// and a user is enabled only with their final rights.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    /// The limits of new users, which the file's own new users get too.
    Defaults,
    Add,
    Remove,
    Enable,
}

type Call<'a> = BoxFuture<'a, Result<(), Status>>;

struct Plan<'a> {
    running: &'a Running,
    admin: &'a Admin,
    /// Descriptions with their calls, which run only when they are awaited.
    steps: Vec<(Turn, String, Call<'a>)>,
    warnings: Vec<String>,
}

pub(crate) async fn apply(admin: &Admin, request: wire::ApplyRequest) -> Result<wire::ApplyReply, Status> {
    let document = Document::parse(&request.document)?;
    let running = admin.running()?;
    if running.map.borrow().phase == Phase::Forming {
        return Err(Status::failed_precondition("run `ashlar cluster bootstrap` first"));
    }
    let mut plan = Plan { running, admin, steps: Vec::new(), warnings: Vec::new() };
    plan.settings(document.settings)?;
    let policies = plan.policies(document.policies).await?;
    let groups = plan.groups(document.groups, &policies).await?;
    let users = plan.users(document.users, &policies, &groups).await?;
    plan.buckets(document.buckets, &users).await?;
    plan.limits(document.limits).await?;

    let mut reply =
        wire::ApplyReply { dry_run: request.dry_run, warnings: plan.warnings, ..Default::default() };
    plan.steps.sort_by_key(|(turn, ..)| *turn);
    for (_, description, call) in plan.steps {
        if !request.dry_run
            && let Err(error) = call.await
        {
            reply.error = format!("{description}: {}", error.message());
            break;
        }
        reply.changes.push(description);
    }
    Ok(reply)
}

fn invalid(entry: &str, problem: impl Display) -> Status {
    Status::invalid_argument(format!("{entry}: {problem}"))
}

/// Refuses a reference to something that is neither in the cluster nor in the document.
fn require<'a>(
    entry: &str,
    kind: &str,
    names: impl IntoIterator<Item = &'a String>,
    known: &BTreeSet<String>,
) -> Result<(), Status> {
    match names.into_iter().find(|name| !known.contains(*name)) {
        Some(name) => Err(invalid(entry, format!("there is no {kind} `{name}` in the cluster or the file"))),
        None => Ok(()),
    }
}

impl<'a> Plan<'a> {
    fn step<T: 'a>(
        &mut self,
        description: String,
        call: impl Future<Output = Result<T, Status>> + Send + 'a,
    ) {
        self.step_at(Turn::Add, description, call);
    }

    fn step_at<T: 'a>(
        &mut self,
        turn: Turn,
        description: String,
        call: impl Future<Output = Result<T, Status>> + Send + 'a,
    ) {
        self.steps.push((turn, description, call.map_ok(drop).boxed()));
    }

    fn settings(&mut self, wanted: Vec<(String, String)>) -> Result<(), Status> {
        let mut keys = BTreeSet::new();
        for (key, value) in wanted {
            let entry = format!("setting {key}");
            let (now, value) = preview(self.running, &key, &value).map_err(|error| {
                invalid(&entry, error.to_string().replace("--force", "`ashlar cluster set --force`"))
            })?;
            if !keys.insert(now.key) {
                return Err(invalid(&entry, "is given twice"));
            }
            if now.value != value {
                let description = format!("{entry}: change from {} to {value}", now.value);
                self.step(description, self.admin.call(wire::SetSettingRequest { key, value, force: false }));
            }
        }
        Ok(())
    }

    async fn limits(&mut self, wanted: Vec<wire::SetLimitsRequest>) -> Result<(), Status> {
        for request in wanted {
            self.admin.check_rule(&<wire::SetLimitsRequest as wire::Call>::RULE)?;
            let (entry, subject, exists) = if request.new_users {
                ("new_users".to_owned(), Subject::User(ashlar_catalog::tenants::NEW_USERS.to_owned()), true)
            } else if request.bucket.is_empty() {
                let known =
                    self.running.system_query(ashlar_catalog::ask::User { id: request.user.clone() }).await?;
                (format!("user {}", request.user), Subject::User(request.user.clone()), known.is_some())
            } else {
                let name = bucket(&request.bucket)?;
                let exists = self.running.gateway.buckets.get(&name).await.is_ok();
                (format!("bucket {name}"), Subject::Bucket(name), exists)
            };
            let mut changes = tenants::changes(&request).map_err(|problem| invalid(&entry, problem))?;
            if exists {
                let now = self.admin.stored_limits(&subject).await?;
                changes.retain(|(limit, value)| now.get(*limit) != *value);
            }
            let shown = changes.iter().map(|(limit, value)| {
                format!("{} to {}", limit.name(), value.map_or("none".into(), |value| value.to_string()))
            });
            let description = format!("{entry}: set {}", Vec::from_iter(shown).join(", "));
            if !changes.is_empty() {
                self.step_at(
                    if request.new_users { Turn::Defaults } else { Turn::Add },
                    description,
                    self.admin.call(request),
                );
            }
        }
        Ok(())
    }

    async fn history(&mut self, request: wire::ShortenHistoryRequest, exists: bool) -> Result<(), Status> {
        self.admin.check_rule(&<wire::ShortenHistoryRequest as wire::Call>::RULE)?;
        let entry = format!("bucket {}", request.bucket);
        let now = if exists { self.admin.history(&request.bucket).await?.status } else { Default::default() };
        let edits = settings::edits(&now.settings, &request).map_err(|problem| invalid(&entry, problem))?;
        let mut plan = settings::plan(&now, &edits);
        // A new bucket begins with the cluster's default, which `off` must override.
        if !exists && edits.is_empty() && request.keep.is_some() {
            plan.changes.push("keep no history".into());
        }
        self.warnings.extend(plan.warnings.iter().map(|warning| format!("{entry}: {warning}")));
        if !plan.changes.is_empty() {
            self.step(format!("{entry}: {}", plan.changes.join(", ")), self.admin.call(request));
        }
        Ok(())
    }

    async fn buckets(
        &mut self,
        wanted: BTreeMap<String, Bucket>,
        users: &BTreeSet<String>,
    ) -> Result<(), Status> {
        let existing = buckets::list(self.running).await?;
        let owners: BTreeMap<_, _> = existing.into_iter().map(|bucket| (bucket.name, bucket.owner)).collect();
        for (name, wanted) in wanted {
            let entry = format!("bucket {name}");
            bucket(&name).map_err(|error| invalid(&entry, error.message()))?;
            let mut stats = wire::BucketStatsReply::default();
            let history = wanted.history(&name);
            require(&entry, "user", &wanted.owner, users)?;
            if let Some(now) = owners.get(&name) {
                stats = self.admin.call(wire::BucketStatsRequest { bucket: name.clone() }).await?;
                if let Some(owner) = wanted.owner.filter(|owner| owner != now) {
                    let description = format!("{entry}: change the owner from {now} to {owner}");
                    let request = wire::SetBucketOwnerRequest { bucket: name.clone(), owner };
                    self.step(description, self.admin.call(request));
                }
            } else {
                let owner = wanted.owner.unwrap_or_else(|| ROOT_USER.into());
                let description = format!("{entry}: create for {owner}");
                let request = wire::CreateBucketRequest { name: name.clone(), owner };
                self.step(description, self.admin.call(request));
            }
            let bytes = wanted.quota_bytes.filter(|quota| quota.limit != stats.quota_bytes);
            let objects = wanted.quota_objects.filter(|quota| quota.limit != stats.quota_objects);
            for (key, bytes, objects) in [("quota_bytes", bytes, None), ("quota_objects", None, objects)] {
                let Some(quota) = bytes.or(objects) else { continue };
                let limit = quota.limit.map_or_else(|| "none".into(), |limit| limit.to_string());
                let request = wire::ChangeBucketQuotaRequest { bucket: name.clone(), bytes, objects };
                self.step(format!("{entry}: set {key} to {limit}"), self.admin.call(request));
            }
            if let Some(request) = history {
                self.history(request, owners.contains_key(&name)).await?;
            }
        }
        Ok(())
    }
}
