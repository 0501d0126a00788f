//! Identity providers: their configuration, the mapping of their groups, and test logins.

use super::given;
use crate::{Admin, replication::Fate};
use ashlar_catalog::rights::{Provider, RightsChange, RightsQuery, RightsRefusal, Secret};
use ashlar_gateway::{identities::provider, users::syntax};
use ashlar_member::cluster::error::ChangeError;
use ashlar_proto::admin as wire;
use ashlar_types::{Feature, identity::EVERYONE, replication::Author};
use tonic::Status;

impl Admin {
    pub(crate) async fn provider(&self, name: &str) -> Result<Provider, ChangeError> {
        let found = self.identities()?.providers().await?.into_iter().find(|provider| provider.name == name);
        found.ok_or(ChangeError::Rights(RightsRefusal::NoSuchProvider))
    }

    pub(crate) async fn providers(&self) -> Result<wire::ListProvidersReply, Status> {
        let (identities, mut providers) = (self.identities()?, Vec::new());
        for Provider { name, config, .. } in identities.providers().await.map_err(ChangeError::from)? {
            let mapped =
                identities.groups(RightsQuery::Mappings { provider: name.clone(), groups: None }).await;
            let mappings = mapped.map_err(ChangeError::from)?.into_iter();
            let mappings = mappings.map(|(name, policies)| wire::UserGroup {
                disabled: false,
                name,
                policies: policies.0,
                members: Vec::new(),
            });
            providers.push(wire::Provider {
                name,
                mappings: mappings.collect(),
                ..provider::parse(&config).unwrap_or_default()
            });
        }
        Ok(wire::ListProvidersReply { providers, next: String::new() })
    }

    pub(crate) async fn store_provider(
        &self,
        request: wire::PutProviderRequest,
    ) -> Result<wire::Provider, Status> {
        let wire::PutProviderRequest { provider, bind_password, replace, force } = request;
        let config = provider::complete(provider.unwrap_or_default()).map_err(Status::invalid_argument)?;
        syntax::provider_name(&config.name)?;
        if config.ldap.as_ref().is_some_and(|ldap| ldap.bind_dn.is_empty() != bind_password.is_empty()) {
            return Err(Status::invalid_argument(
                "a bind DN needs a password that is not empty, and a password needs a bind DN",
            ));
        }
        if provider::needs_outside_services(&config) {
            self.running()?.require(Feature::OutsideServices).map_err(ChangeError::from)?;
        }
        if !force {
            self.identities()?.probe(&config, &bind_password).await.map_err(|error| {
                Status::failed_precondition(format!(
                    "the provider cannot be used: {error:#}. With --force it is stored anyway"
                ))
            })?;
        }
        let text = serde_json::to_string(&config).map_err(|error| Status::internal(error.to_string()))?;
        self.update(RightsChange::PutProvider {
            name: config.name.clone(),
            config: text,
            secret: Secret(bind_password),
            replace,
        })
        .await?;
        Ok(config)
    }

    pub(crate) async fn remove_provider(
        &self,
        request: wire::DeleteProviderRequest,
    ) -> Result<wire::Updated, Status> {
        let prefixes = ["oidc", "ldap"].map(|kind| format!("{kind}:{}:", request.name));
        let updated = self.update(RightsChange::DeleteProvider { name: request.name }).await?;
        let is_of_provider = |author: &Author| prefixes.iter().any(|prefix| author.user.starts_with(prefix));
        Ok(wire::Updated { warnings: self.rules_by(&is_of_provider, Fate::Removed).await, ..updated })
    }

    pub(crate) async fn change_mapping(
        &self,
        request: wire::MapProviderGroupRequest,
    ) -> Result<wire::Updated, Status> {
        let wire::MapProviderGroupRequest { provider, mut group, policy, remove } = request;
        given(&group, "the group")?;
        let is_ldap = provider::parse(&self.provider(&provider).await?.config)
            .is_some_and(|config| config.ldap.is_some());
        if is_ldap && group != EVERYONE && !remove && !group.contains('=') {
            return Err(Status::invalid_argument(
                "give an LDAP group by its DN, such as cn=staff,ou=groups,dc=example,dc=net",
            ));
        }
        if is_ldap {
            group = provider::normal_dn(&group);
        }
        self.update(RightsChange::MapProviderGroup { provider, group, policy, mapped: !remove }).await
    }

    pub(crate) async fn try_provider(
        &self,
        request: wire::TestProviderRequest,
    ) -> Result<wire::TestProviderReply, Status> {
        let wire::TestProviderRequest { name, token, username, password } = request;
        let (identities, stored) = (self.identities()?, self.provider(&name).await?);
        let config = provider::parse(&stored.config).unwrap_or_default();
        let refused = |reason: String| Ok(wire::TestProviderReply { reason, ..Default::default() });
        if token.is_empty() && username.is_empty() {
            let has_key_file =
                config.oidc.as_ref().is_some_and(|oidc| !oidc.keys.is_empty() && !oidc.console);
            if has_key_file {
                return Err(Status::invalid_argument(
                    "a provider with a key file is never contacted: test it with a token",
                ));
            }
            return match identities.probe(&config, &stored.secret.0).await {
                Ok(()) => Ok(wire::TestProviderReply { accepted: true, ..Default::default() }),
                Err(error) => refused(format!("{error:#}")),
            };
        }
        if config.ldap.is_some() == username.is_empty() {
            return Err(Status::invalid_argument(
                "test an OIDC provider with a token, and an LDAP provider with a user name",
            ));
        }
        let mapped = match identities.try_login(stored, &token, &username, &password).await {
            Ok(mapped) => mapped,
            Err(error) => return refused(error.message),
        };
        let refusal = mapped.refusal();
        let claims = mapped.login.claims.iter().map(|(key, values)| {
            format!(
                "{key}={}",
                values.as_ref().map_or_else(
                    || "(unverified, or too many to keep)".to_owned(),
                    |values| values.join("; ")
                )
            )
        });
        Ok(wire::TestProviderReply {
            warnings: mapped.warning.into_iter().map(str::to_owned).collect(),
            accepted: refusal.is_none(),
            reason: refusal.map(|refusal| refusal.message).unwrap_or_default(),
            claims: claims.collect(),
            user: mapped.user.id,
            policies: mapped
                .policies
                .into_iter()
                .map(|(policy, source)| wire::GrantedPolicy { policy, source })
                .collect(),
            ignored: mapped.ignored,
        })
    }
}
