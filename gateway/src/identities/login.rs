//! Logins at identity providers: chooses the provider, and maps what it says about the user to policies.

use super::{
    binding::NO_ENTRY_ID,
    claims::{self, CLAIM_LEN_MAX, RECORDED_GROUPS_LEN_MAX},
    issuer::is_same_issuer,
    jwt::{Jwt, invalid},
    ldap::Lookup,
    oidc::accepted_audience,
    provider::{self, Person, unreachable},
    sessions::{denied, not_changed},
    store::{Identities, Read, WRONG_ANSWER},
    token::{Parent, Token},
};
use ashlar_catalog::rights::{
    Binding, ExternalUser, Provider, RightsAnswer, RightsChange, RightsQuery, UserRights,
};
use ashlar_proto::admin as wire;
use ashlar_s3api::{
    error::{ErrorCode, S3Error, S3Result},
    sts::Proof,
};
use ashlar_types::{
    Feature, Timestamp,
    identity::{CredentialKind, EVERYONE, Login},
    service::User,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::{net::IpAddr, sync::OnceLock};
use unicode_normalization::UnicodeNormalization;

/// Wrong passwords in five minutes, on one node.
pub(super) const WRONG_OF_NAME_MAX: u32 = 10;
pub(super) const WRONG_OF_ADDRESS_MAX: u32 = 100;
/// A `/` would put one user's `${aws:username}/*` inside another's.
const ENCODED_IN_ID: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'+')
    .remove(b'=')
    .remove(b',')
    .remove(b'.')
    .remove(b'@')
    .remove(b'_')
    .remove(b'-')
    .remove(b':');

/// A provider as it is stored, and its parsed configuration.
type Configured = (Provider, wire::Provider);

/// What a login gets, and why.
pub struct Mapped {
    pub user: User,
    pub login: Login,
    /// Each policy with its source.
    pub policies: Vec<(String, String)>,
    /// Groups and policy names from the provider that give nothing.
    pub ignored: Vec<String>,
    /// `None` before the first login.
    known: Option<UserRights>,
    pub warning: Option<&'static str>,
    /// As it is stored, and as this login leaves it.
    external: [ExternalUser; 2],
}

impl Mapped {
    /// Why the login gets no session.
    pub fn refusal(&self) -> Option<S3Error> {
        if self.external[0].is_blocked || self.known.as_ref().is_some_and(|known| known.state.disabled) {
            return Some(denied("The user is disabled."));
        }
        self.policies.is_empty().then(|| {
            let groups = if self.ignored.is_empty() { "none".to_owned() } else { self.ignored.join("; ") };
            let why = format!("The login of {} maps to no policy. Its groups: {groups:.1000}", self.user.id);
            S3Error::new(ErrorCode::IDPRejectedClaim).message(why)
        })
    }
}

pub(super) fn user_id(kind: &str, provider: &str, subject: &str) -> String {
    format!("{kind}:{provider}:{}", utf8_percent_encode(subject, ENCODED_IN_ID))
}

fn wrong_password() -> S3Error {
    denied("The user name or the password is wrong.")
}

impl Identities {
    /// A token for the login, without an expiry yet; and the subject, audience and issuer of a web identity.
    pub(super) async fn log_in(
        &self,
        proof: &Proof,
        client: Option<IpAddr>,
    ) -> S3Result<(Token, Option<[String; 3]>)> {
        let (mapped, web_identity) = match proof {
            Proof::WebIdentity { token, role } => {
                let (mapped, names) = self.web_identity(token, role.as_deref()).await?;
                (mapped, Some(names))
            }
            Proof::Ldap { username, password } => (self.ldap_login(username, password, client).await?, None),
            Proof::Signed { .. } => return Err(denied("This is no login.")),
        };
        if let Some(refusal) = mapped.refusal() {
            return Err(refusal);
        }
        let Mapped { user, login, mut known, warning, external: [before, after], .. } = mapped;
        if let Some(warning) = warning.filter(|_| known.is_none()) {
            tracing::warn!(user = user.id, "{warning}");
        }
        if after.binding.is_some() && after.binding != before.binding {
            let (provider, user) = (login.provider.clone(), user.id.clone());
            let bind =
                RightsChange::BindUser { provider, user, expected: before.binding, binding: after.binding };
            self.change(bind).await.map_err(not_changed)?;
        }
        if known
            .as_ref()
            .is_none_or(|known| known.user != user || known.state.provider.as_ref() != Some(&login.provider))
        {
            let register =
                RightsChange::RegisterUser { user: user.clone(), provider: login.provider.clone() };
            self.change(register).await.map_err(not_changed)?;
            known = self.read_user(&user.id, None, Read::Linearizable).await?;
        }
        if let Some(login) = after.login.filter(|login| before.login.as_ref() != Some(login)) {
            self.change(RightsChange::RecordLogin { user: user.id.clone(), login: Box::new(login) })
                .await
                .map_err(not_changed)?;
        }
        let generation = known.ok_or(WRONG_ANSWER)?.state.sessions_from;
        let (kind, expires, parent) =
            (CredentialKind::Login, Timestamp(u64::MAX), Parent::Login(claims::for_token(login)));
        Ok((Token { kind, user: user.id, generation, expires, parent, limits: Vec::new() }, web_identity))
    }

    /// Whether the provider can be reached with this configuration.
    #[ashlar_runtime::boxed]
    pub async fn probe(&self, config: &wire::Provider, bind_password: &str) -> anyhow::Result<()> {
        if let Some(oidc) = &config.oidc {
            let issuer = self.issuer(oidc, &config.ca);
            issuer.keys().await?;
            if oidc.console {
                issuer.discover("token_endpoint").await?;
            }
        }
        if let Some(directory) = self.directory(config, bind_password) {
            directory.probe().await?;
        }
        Ok(())
    }

    /// What a token or an LDAP user would get from this provider. Changes nothing.
    #[ashlar_runtime::boxed]
    pub async fn try_login(
        &self,
        provider: Provider,
        token: &str,
        username: &str,
        password: &str,
    ) -> S3Result<Mapped> {
        let config = provider::parse(&provider.config).ok_or(WRONG_ANSWER)?;
        let configured = (provider, config);
        let Some(directory) = self.directory(&configured.1, &configured.0.secret.0) else {
            return Ok(self.check_token(token, vec![configured]).await?.0);
        };
        let lookup = if password.is_empty() {
            Lookup::User(username)
        } else {
            Lookup::Login { username, password, may_try: &|_| true }
        };
        let found = directory.look_up(lookup).await;
        let person =
            found.map_err(|error| unreachable(&configured.0.name, error))?.ok_or_else(|| match password {
                "" => denied("The user filter matches no entry, or more than one."),
                _ => wrong_password(),
            })?;
        self.map(&configured, person).await
    }

    pub(super) async fn configured(&self) -> S3Result<Vec<Configured>> {
        let providers = self.providers().await?.into_iter();
        Ok(providers
            .filter_map(|stored| provider::parse(&stored.config).map(|config| (stored, config)))
            .collect())
    }

    /// A role that is the name of a provider selects it. Any other role is ignored: clients must send one.
    async fn web_identity(&self, token: &str, role: Option<&str>) -> S3Result<(Mapped, [String; 3])> {
        let mut providers = self.configured().await?;
        if providers.iter().any(|(stored, config)| config.oidc.is_some() && Some(&*stored.name) == role) {
            providers.retain(|(stored, _)| Some(&*stored.name) == role);
        }
        self.check_token(token, providers).await
    }

    async fn check_token(&self, token: &str, providers: Vec<Configured>) -> S3Result<(Mapped, [String; 3])> {
        let jwt = Jwt::parse(token.trim())?;
        let (issuer, audiences) = (jwt.claims["iss"].as_str().unwrap_or_default(), jwt.texts("aud"));
        let of_issuer = || {
            let oidc =
                providers.iter().filter_map(|configured| Some((configured, configured.1.oidc.as_ref()?)));
            oidc.filter(|(_, oidc)| is_same_issuer(&oidc.issuer, issuer))
        };
        let mut accepting = of_issuer()
            .filter_map(|(configured, oidc)| Some((configured, oidc, accepted_audience(&jwt, oidc)?)));
        let (configured, oidc, audience) = match (accepting.next(), accepting.next()) {
            (Some(only), None) => only,
            (Some(_), Some(_)) => {
                return Err(invalid("Several providers accept the token: end RoleArn with the name of one."));
            }
            (None, _) if of_issuer().next().is_none() => {
                return Err(invalid(format!(
                    "No identity provider has the token's issuer, `{issuer:.200}`."
                )));
            }
            (None, _) => {
                let party = jwt.claims["azp"]
                    .as_str()
                    .map(|party| format!(" for its authorized party (azp), `{party:.200}`"));
                return Err(invalid(format!(
                    "The token's audience, `{:.200}`, is not accepted{}.",
                    audiences.join(", "),
                    party.unwrap_or_default()
                )));
            }
        };
        let source = self.issuer(oidc, &configured.1.ca);
        let person = self.key_sets.check(&jwt, &configured.1, &source, &*self.member.env.clock).await?;
        let names = [person.subject.clone(), audience, issuer.to_owned()];
        Ok((self.map(configured, person).await?, names))
    }

    /// With several LDAP providers, the name is `PROVIDER\\USER`.
    async fn ldap_login(&self, username: &str, password: &str, client: Option<IpAddr>) -> S3Result<Mapped> {
        let mut providers = self.configured().await?;
        providers.retain(|(_, config)| config.ldap.is_some());
        let named = username.split_once('\\').and_then(|(name, username)| {
            Some((providers.iter().find(|(stored, _)| stored.name == name)?, username))
        });
        let (configured, username) = match (named, &providers[..]) {
            (Some(named), _) => named,
            (None, [only]) => (only, username),
            (None, []) => {
                return Err(
                    S3Error::new(ErrorCode::XMinioLDAPNotEnabled).message("No LDAP provider is configured.")
                );
            }
            (None, _) => {
                return Err(denied(
                    "There are several LDAP providers: give the user name as PROVIDER\\USER.",
                ));
            }
        };
        let clock = &*self.member.env.clock;
        // Directories ignore case, width and most white space. An entry can have several names, so it is counted too.
        // A login that moves to another server is still one guess.
        let (of_entry, is_allowed) = (OnceLock::new(), OnceLock::new());
        let may_try = |dn: &str| {
            let subject = of_entry.get_or_init(|| format!("ldap entry {} {dn}", configured.0.name));
            *is_allowed.get_or_init(|| self.attempts.begin(subject, WRONG_OF_NAME_MAX, clock.monotonic()))
        };
        let plain: String =
            username.nfkd().flat_map(char::to_lowercase).filter(|sign| sign.is_alphanumeric()).collect();
        let (of_address, of_name) =
            (format!("ldap from {client:?}"), format!("ldap {} {plain}", configured.0.name));
        if !self.attempts.begin(&of_address, WRONG_OF_ADDRESS_MAX, clock.monotonic())
            || !self.attempts.begin(&of_name, WRONG_OF_NAME_MAX, clock.monotonic())
        {
            return Err(denied("Too many failed logins; try again in five minutes."));
        }
        let found = self
            .directory(&configured.1, &configured.0.secret.0)
            .ok_or(WRONG_ANSWER)?
            .look_up(Lookup::Login { username, password, may_try: &may_try })
            .await;
        if !matches!(found, Ok(None)) {
            self.attempts.refund(&of_address);
            self.attempts.refund(&of_name);
            of_entry.get().into_iter().for_each(|subject| self.attempts.refund(subject));
        }
        let person =
            found.map_err(|error| unreachable(&configured.0.name, error))?.ok_or_else(wrong_password)?;
        self.map(configured, person).await
    }

    async fn map(&self, (stored, config): &Configured, person: Person) -> S3Result<Mapped> {
        let is_recorded = self.member.has(Feature::ExternalUsers);
        let id = match config.ldap {
            Some(_) => self.id_of_entry(&stored.name, &person).await?,
            None => user_id("oidc", &stored.name, &person.subject),
        };
        let Person { subject, entry, name, groups, policies: named, mut claims } = person;
        let asked = groups.iter().cloned().chain([EVERYONE.to_owned()]).collect();
        let mapped =
            self.groups(RightsQuery::Mappings { provider: stored.name.clone(), groups: Some(asked) }).await?;
        let RightsAnswer::Policies(existing) =
            self.ask(RightsQuery::Policies { names: named.clone() }).await?
        else {
            return Err(WRONG_ANSWER.into());
        };
        let known = self.user(&id).await?;

        let mut policies: Vec<(String, String)> = Vec::new();
        for (group, names) in &mapped {
            let source = if group == EVERYONE {
                "everyone of this provider".to_owned()
            } else {
                format!("group {group}")
            };
            policies.extend(names.0.iter().map(|name| (name.clone(), source.clone())));
        }
        policies.extend(existing.iter().map(|name| (name.clone(), "the policy claim".to_owned())));
        let attached = known.iter().flat_map(|known| &known.policies);
        policies.extend(attached.map(|policy| (policy.name.clone(), "the user or a local group".to_owned())));
        let mapped: Vec<String> = mapped.into_iter().map(|(group, _)| group).collect();
        let unmapped = groups.iter().filter(|group| !mapped.contains(group)).cloned();
        let ignored = unmapped.chain(named.into_iter().filter(|name| !existing.contains(name))).collect();
        let keeps_groups = is_recorded && self.member.has(Feature::OutsideServices);
        claims::limit(&mut claims, if keeps_groups { RECORDED_GROUPS_LEN_MAX } else { CLAIM_LEN_MAX });
        // No email address: ACL grants find users by it, and providers do not always verify it.
        let display_name = name.chars().filter(|sign| !sign.is_control()).take(128).collect();
        let login = Login {
            provider: stored.name.clone(),
            provider_created: stored.created,
            groups: mapped,
            policies: existing,
            claims,
        };
        let warning = (config.ldap.is_some() && entry.is_none()).then_some(NO_ENTRY_ID);
        let after = is_recorded.then(|| ExternalUser {
            login: Some(Login { groups, ..login.clone() }),
            binding: entry.is_some().then_some(Binding { entry, dn: subject }),
            is_blocked: false,
        });
        Ok(Mapped {
            external: [self.external(&id).await?, after.unwrap_or_default()],
            user: User { id, display_name, email: String::new() },
            login,
            warning,
            policies,
            ignored,
            known,
        })
    }
}
