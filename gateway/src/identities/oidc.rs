//! OpenID Connect providers: their signing keys, and the check of a token against them.
//!
//! Each node caches the keys of each provider, so a provider that is down delays only logins that need a new key.

use super::{
    issuer::Issuer,
    jwt::{Jwt, invalid},
    provider::{Person, unreachable},
};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, sync::lock};
use ashlar_s3api::error::{ErrorCode, S3Error, S3Result};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

/// Tokens that no known key verifies cause at most one fetch in this time.
const FETCH_PAUSE: Duration = Duration::from_secs(10);
const FRESH: Duration = Duration::from_mins(10);
/// How long keys are used while the provider cannot be reached.
const USABLE: Duration = Duration::from_hours(24);
const CLAIMS: [&str; 8] = ["sub", "iss", "aud", "azp", "email", "name", "preferred_username", "upn"];

/// The keys by every setting that says where they come from, so that a changed provider starts with no keys.
#[derive(Default)]
pub(super) struct KeySets(Mutex<BTreeMap<[String; 5], SharedKeySet>>);

/// Locked during a fetch, so that concurrent logins share it.
type SharedKeySet = Arc<tokio::sync::Mutex<KeySet>>;

#[derive(Default)]
struct KeySet {
    keys: Vec<Value>,
    fetched: Option<Duration>,
    tried: Option<Duration>,
    failure: Option<String>,
}

/// The audience or client for which the provider accepts a token. It must match each list that is configured.
pub(super) fn accepted_audience(jwt: &Jwt<'_>, oidc: &wire::OidcProvider) -> Option<String> {
    let party = oidc.authorized_parties.iter().find(|party| jwt.claims["azp"] == **party);
    if party.is_none() && !oidc.authorized_parties.is_empty() {
        None
    } else if oidc.audiences.is_empty() {
        party.cloned()
    } else {
        jwt.texts("aud").into_iter().find(|audience| oidc.audiences.contains(audience))
    }
}

impl KeySets {
    /// The caller has chosen the provider by the token's issuer and audience.
    pub(super) async fn check(
        &self,
        jwt: &Jwt<'_>,
        provider: &wire::Provider,
        issuer: &Issuer<'_>,
        clock: &dyn Clock,
    ) -> S3Result<Person> {
        let oidc = issuer.oidc;
        let source =
            [&oidc.issuer, &oidc.discovery_url, &oidc.keys_url, &oidc.keys, &provider.ca].map(String::clone);
        let set = Arc::clone(lock(&self.0).entry(source).or_default());
        let mut set = set.lock().await;
        let within = |time: Option<Duration>, limit| {
            time.is_some_and(|time| clock.monotonic().saturating_sub(time) < limit)
        };
        let mut is_signed = jwt.is_signed_by(&set.keys);
        if !(is_signed && within(set.fetched, FRESH) || within(set.tried, FETCH_PAUSE)) {
            // Before the fetch too: its client may hang up meanwhile.
            (set.tried, set.failure) =
                (Some(clock.monotonic()), Some("its keys could not be fetched in time".into()));
            match issuer.keys().await {
                Ok(keys) => (set.keys, set.fetched, set.failure) = (keys, Some(clock.monotonic()), None),
                Err(error) => {
                    tracing::warn!(
                        provider = provider.name,
                        error = format!("{error:#}"),
                        "cannot fetch the keys of an identity provider"
                    );
                    set.failure = Some(format!("{error:#}"));
                }
            }
            set.tried = Some(clock.monotonic());
            is_signed = jwt.is_signed_by(&set.keys);
        }
        if !(is_signed && within(set.fetched, USABLE)) {
            return Err(match &set.failure {
                Some(failure) => unreachable(&provider.name, failure),
                None => {
                    invalid(format!("The token is not signed by a key of the provider {}.", provider.name))
                }
            });
        }
        jwt.check_times(clock.wall())?;
        person(jwt, oidc)
    }
}

fn person(jwt: &Jwt<'_>, oidc: &wire::OidcProvider) -> S3Result<Person> {
    let subject = jwt.claims["sub"].as_str().filter(|subject| (1..=255).contains(&subject.len()));
    let subject = subject.ok_or_else(|| invalid("The token has no subject (sub) of 1 to 255 characters."))?;
    let groups = jwt.texts(&oidc.groups_claim);
    // Entra ID sends one of these instead of a long list of groups.
    let is_elsewhere = |claim: &String| !jwt.claims["_claim_names"][claim].is_null();
    let has_groups = jwt.claims["hasgroups"] == true || jwt.claims["hasgroups"] == "true";
    if is_elsewhere(&oidc.groups_claim)
        || is_elsewhere(&oidc.policy_claim)
        || has_groups && oidc.groups_claim == "groups" && groups.is_empty()
    {
        return Err(S3Error::new(ErrorCode::IDPRejectedClaim).message(
            "The provider left the user's groups out of the token, so their Denies cannot be applied. Let it send \
             only the groups that are assigned to this application, or configure another --groups-claim.",
        ));
    }
    let verified = &jwt.claims["email_verified"];
    let is_verified = verified.is_null() || *verified == true || *verified == "true";
    let is_withheld = |key: &str| {
        key == "jwt:email" && !is_verified || key != "jwt:groups" && is_elsewhere(&key.replace("jwt:", ""))
    };
    let named = if oidc.policy_claim.is_empty() { Vec::new() } else { jwt.texts(&oidc.policy_claim) };
    let claims = CLAIMS
        .iter()
        .map(|name| (format!("jwt:{name}"), jwt.texts(name)))
        .chain([("jwt:groups".into(), groups.clone())]);
    Ok(Person {
        subject: subject.to_owned(),
        entry: None,
        name: ["preferred_username", "email", "sub"]
            .iter()
            .find_map(|name| jwt.texts(name).pop())
            .unwrap_or_default(),
        policies: named
            .iter()
            .flat_map(|names| names.split(','))
            .map(|name| name.trim().to_owned())
            .collect(),
        claims: claims
            .map(|(key, values)| (key.clone(), (!is_withheld(&key)).then_some(values)))
            .filter(|(_, values)| !values.as_ref().is_some_and(Vec::is_empty))
            .collect(),
        groups,
    })
}
