//! `ashlar policy check`: collects the stored policies, and has `s3api` compare their meaning with that under
//! older builds.
//!
//! The check is paged, so neither a call nor its memory grows with the cluster. A page resumes after the
//! position where the previous one ended, whatever was put or deleted meanwhile.

use crate::gateway::Gateway;
use ashlar_catalog::{ask, query::BucketPhase};
use ashlar_member::cluster::error::ChangeError;
use ashlar_proto::admin as wire;
use ashlar_s3api::policy_check::{Acls, Finding, Outcome, Policies, check, check_indirect};
use ashlar_types::{
    BucketName, ObjectError,
    service::{BucketInfo, BucketSettings},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A page ends after this many policies, or once it has this many findings.
const POLICIES_MAX: usize = 64;
const FINDINGS_MAX: usize = 500;

/// Stand-in user for a policy that is attached to nobody.
const PLACEHOLDER_USER: &str = "ann";

/// A unit of the check. Units are checked in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Position {
    /// Policies that a user has together, by name.
    OfUsers(BTreeSet<String>),
    Bucket(BucketName),
}

/// The findings after a position, which is empty or `next` of a page.
#[ashlar_runtime::boxed]
pub async fn page(gateway: &Gateway, after: &str) -> Result<wire::CheckPoliciesReply, ChangeError> {
    // A position from another build cannot be parsed; the check then starts over.
    let after: Option<Position> = serde_json::from_str(after).ok();
    let buckets = buckets(gateway).await?;
    let mut reply = wire::CheckPoliciesReply::default();
    let mut checked = 0;
    let mut is_full = |reply: &mut wire::CheckPoliciesReply, done: Position| {
        checked += 1;
        let is_full = checked >= POLICIES_MAX || reply.findings.len() >= FINDINGS_MAX;
        if is_full {
            reply.next = serde_json::to_string(&done).expect("names are text");
        }
        is_full
    };
    if !matches!(after, Some(Position::Bucket(_))) {
        let documents = documents(gateway).await?;
        let acls = acls_anywhere(gateway, &buckets).await?;
        for (names, user) in policy_sets(gateway, &documents).await? {
            let position = Position::OfUsers(names);
            if after.as_ref().is_some_and(|after| position <= *after) {
                continue;
            }
            let Position::OfUsers(names) = &position else { continue };
            let together: Vec<(&String, &String)> =
                names.iter().filter_map(|name| documents.get_key_value(name)).collect();
            let texts: Vec<&str> = together.iter().map(|(_, text)| text.as_str()).collect();
            let policies = Policies::OfUser { user: &user, documents: &texts };
            for finding in check(policies, acls).into_iter().chain(check_indirect(policies)) {
                let name = together.get(finding.policy).map(|(name, _)| (*name).clone());
                let found = wire::PolicyFinding { policy: name.unwrap_or_default(), ..to_wire(finding) };
                reply.findings.push(found);
            }
            if is_full(&mut reply, position) {
                return Ok(reply);
            }
        }
    }
    for (name, info) in buckets {
        let position = Position::Bucket(name);
        if after.as_ref().is_some_and(|after| position <= *after) {
            continue;
        }
        let Some(settings) = settings(gateway, &info).await? else { continue };
        let Some(policies) = Policies::of_bucket(&info, &settings) else { continue };
        let findings =
            check(policies, Acls::of(&settings)).into_iter().chain(check_indirect(policies)).map(to_wire);
        reply
            .findings
            .extend(findings.map(|found| wire::PolicyFinding { bucket: info.name.to_string(), ..found }));
        if is_full(&mut reply, position) {
            return Ok(reply);
        }
    }
    reply.findings.extend(of_service_accounts(gateway).await?);
    gateway.member.earlier_policies.check();
    Ok(reply)
}

/// Accounts with the same policy are reported once.
async fn of_service_accounts(gateway: &Gateway) -> Result<Vec<wire::PolicyFinding>, ChangeError> {
    // By the hash of a text: its first account, the number of accounts, and its findings.
    let (mut by_text, mut after) = (BTreeMap::new(), Some(String::new()));
    while let Some(keys) = gateway.identities.next_keys(None, &mut after).await? {
        for (text, id) in keys.into_iter().filter_map(|(id, _, state)| Some((state.service?.policy?, id))) {
            let hash = *blake3::hash(text.as_bytes()).as_bytes();
            by_text.entry(hash).or_insert_with(|| (id, 0, of_service_account(&text))).1 += 1;
        }
    }
    let findings = by_text.into_values().flat_map(|(id, count, found)| {
        let policy = format!("of service account {id} ({count} with this text)");
        found.into_iter().map(move |found| wire::PolicyFinding { policy: policy.clone(), ..found })
    });
    Ok(findings.collect())
}

fn of_service_account(text: &str) -> Vec<wire::PolicyFinding> {
    const NAMED: &str = "Naming a replication or listen action here gives it alone only if a policy of the user or the bucket names it too";
    let names =
        ["\"s3:replicate", "\"s3:listen"].iter().any(|action| text.to_ascii_lowercase().contains(action));
    let named = names.then(|| wire::PolicyFinding { reason: NAMED.into(), ..Default::default() });
    let found = check_indirect(Policies::OfUser { user: PLACEHOLDER_USER, documents: &[text] });
    found.into_iter().map(to_wire).chain(named).collect()
}

/// How many policies there are, of users and of buckets.
#[ashlar_runtime::boxed]
pub async fn stored(gateway: &Gateway) -> Result<usize, ChangeError> {
    let mut count = documents(gateway).await?.len();
    for info in buckets(gateway).await?.values() {
        let settings = settings(gateway, info).await?;
        count += usize::from(settings.is_some_and(|settings| Policies::of_bucket(info, &settings).is_some()));
    }
    Ok(count)
}

fn to_wire(finding: Finding) -> wire::PolicyFinding {
    let (request, was, is) = match finding.example {
        None => (String::new(), "", ""),
        Some(change) => match change.was {
            Outcome::Allowed => (change.request, "allowed", "denied"),
            Outcome::Denied => (change.request, "denied", "allowed"),
        },
    };
    let statement = finding.statement.map_or(0, |at| at.saturating_add(1));
    wire::PolicyFinding {
        statement: u32::try_from(statement).unwrap_or(u32::MAX),
        sid: finding.sid.unwrap_or_default(),
        reason: finding.reason.to_string(),
        request,
        was: was.to_owned(),
        is: is.to_owned(),
        ..wire::PolicyFinding::default()
    }
}

/// Policies of users, by name.
async fn documents(gateway: &Gateway) -> Result<BTreeMap<String, String>, ChangeError> {
    let policies = gateway.member.system_query(ask::Policies).await?;
    // No older build stored those of `bucket allow`.
    let written =
        policies.into_iter().filter(|policy| !crate::users::allow::is_generated(&policy.name, &policy.text));
    Ok(written.map(|policy| (policy.name, policy.text)).collect())
}

/// Sets of policies that apply together, each with a user who has them. An unattached policy is its own set.
async fn policy_sets(
    gateway: &Gateway,
    documents: &BTreeMap<String, String>,
) -> Result<BTreeMap<BTreeSet<String>, String>, ChangeError> {
    let users = gateway.member.system_query(ask::Users).await?;
    let mut held = BTreeMap::new();
    let mut unheld: BTreeSet<&String> = documents.keys().collect();
    for row in users.into_iter().filter(|row| !row.policies.is_empty()) {
        unheld.retain(|name| !row.policies.contains(name));
        held.entry(row.policies.into_iter().collect()).or_insert(row.user.id);
    }
    let alone = unheld.into_iter().map(|name| (BTreeSet::from([name.clone()]), PLACEHOLDER_USER.to_owned()));
    held.extend(alone);
    Ok(held)
}

/// Buckets that have settings, by name.
async fn buckets(gateway: &Gateway) -> Result<BTreeMap<BucketName, BucketInfo>, ChangeError> {
    let rows = gateway.member.system_query(ask::BucketRows).await?;
    let set = rows.into_iter().filter(|row| row.phase == BucketPhase::Active && row.info.settings.0 > 0);
    Ok(set.map(|row| (row.info.name.clone(), row.info)).collect())
}

/// `None` if the bucket was deleted meanwhile.
async fn settings(gateway: &Gateway, info: &BucketInfo) -> Result<Option<BucketSettings>, ChangeError> {
    match gateway.buckets.settings(info.id).await {
        Ok(settings) => Ok(Some(settings)),
        Err(ObjectError::BucketBusy) => Ok(None),
        Err(error) => Err(ChangeError::Metadata(error)),
    }
}

/// A user's policies may be about any bucket.
async fn acls_anywhere(
    gateway: &Gateway,
    buckets: &BTreeMap<BucketName, BucketInfo>,
) -> Result<Acls, ChangeError> {
    for info in buckets.values() {
        if settings(gateway, info).await?.is_some_and(|settings| Acls::of(&settings) == Acls::InForce) {
            return Ok(Acls::InForce);
        }
    }
    Ok(Acls::Off)
}
