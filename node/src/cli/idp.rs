//! `ashlar idp`: identity providers, for logins with OpenID Connect and LDAP.

use super::{
    Admin, joined, parse_duration, print_json, print_taken, print_updated, print_warnings,
    retire::ask,
    service_account::{millis, read_text},
};
use ashlar_gateway::identities::provider::needs_outside_services;
use ashlar_member::{cluster::settings::duration::show_duration, text_file::read_certificates};
use ashlar_proto::admin as wire;
use ashlar_types::identity::EVERYONE;
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use std::{path::PathBuf, time::Duration};

#[derive(Subcommand)]
pub(super) enum Idp {
    /// Add an OpenID Connect provider. Its users get nothing until a group or claim gives them a policy.
    AddOidc(Box<AddOidc>),
    /// Add an LDAP directory. Its users get nothing until a group is mapped to a policy.
    AddLdap(Box<AddLdap>),
    /// List all providers with their settings and mapped groups, without passwords.
    #[command(visible_alias = "ls")]
    List(Admin),
    /// Remove a provider and its mappings. The sessions and service accounts of its users stop working.
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Provider name.
        name: String,
        /// Succeed even if the provider does not exist.
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        admin: Admin,
    },
    /// Give a policy to a group of a provider.
    Map(Mapping),
    /// Take a policy from a group of a provider, also in current sessions.
    Unmap {
        #[command(flatten)]
        mapping: Mapping,
        /// Succeed even if the group does not have the policy.
        #[arg(long)]
        if_exists: bool,
    },
    /// Show what a token or an LDAP user would get, and why. Without either, test the connection.
    ///
    /// Exit code 1 if the login would be refused.
    Test(Test),
    /// After an LDAP directory was rebuilt, bind its users to the new entries at their DNs.
    Rebind(Rebind),
}

#[derive(Args)]
pub(super) struct Rebind {
    /// Provider name.
    name: String,
    /// Bind only the user with this ID, even if the entry is bound to another one.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// The DN of that user's entry, if it has changed since the last login.
    #[arg(long, requires = "user")]
    dn: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Rebind {
    async fn run(self) -> anyhow::Result<()> {
        let mut reply = self.pages(!self.yes).await?;
        print_warnings(&reply.warnings);
        anyhow::ensure!(!reply.users.is_empty(), "nothing changed: no user can be bound to a new entry");
        if !self.yes {
            reply.users.iter().for_each(|user| eprintln!("{user}"));
            ask("The directory entry now at each user's DN gets that user's policies and buckets.")?;
            reply = self.pages(false).await?;
        }
        if self.admin.json {
            return print_json(&reply);
        }
        reply.users.iter().for_each(|user| println!("{user} was rebound"));
        Ok(())
    }

    async fn pages(&self, dry_run: bool) -> anyhow::Result<wire::RebindUsersReply> {
        let mut all = wire::RebindUsersReply::default();
        loop {
            let (provider, user) = (self.name.clone(), self.user.clone().unwrap_or_default());
            let page = self
                .admin
                .change(wire::RebindUsersRequest {
                    provider,
                    user,
                    dn: self.dn.clone().unwrap_or_default(),
                    dry_run,
                    after: all.next,
                })
                .await?;
            all.users.extend(page.users);
            all.warnings.extend(page.warnings);
            all.next = page.next;
            if all.next.is_empty() {
                return Ok(all);
            }
            eprintln!("looked up the users until {}", all.next);
        }
    }
}

#[derive(Args)]
pub(super) struct Common {
    /// Provider name, which becomes a part of its users' IDs.
    name: String,
    /// Trust these certificates (PEM or DER) instead of the system's.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Limit the life of its users' service accounts. Default: 30d.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    key_life: Option<Duration>,
    /// Replace all settings of an existing provider. Its users and mappings stay.
    #[arg(long)]
    replace: bool,
    /// Store the provider even if it cannot be reached now.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct AddOidc {
    /// Issuer URL, as in the `iss` claim.
    #[arg(long, value_name = "URL")]
    issuer: String,
    /// Accept tokens with this `aud` claim, usually the client ID. Can be repeated.
    #[arg(long, required_unless_present = "authorized_party", visible_alias = "client-id")]
    audience: Vec<String>,
    /// Accept only tokens with this `azp` claim, where Keycloak names the client. Can be repeated.
    #[arg(long, value_name = "CLIENT")]
    authorized_party: Vec<String>,
    /// URL of the discovery document. Default: ISSUER/.well-known/openid-configuration.
    #[arg(long, value_name = "URL", value_parser = NonEmptyStringValueParser::new())]
    discovery_url: Option<String>,
    /// URL of the signing keys. Default: the discovery document's jwks_uri.
    #[arg(long, value_name = "URL", value_parser = NonEmptyStringValueParser::new())]
    keys_url: Option<String>,
    /// Store the public keys of this JWK set instead of fetching them.
    #[arg(long, value_name = "FILE", conflicts_with = "keys_url")]
    keys_file: Option<PathBuf>,
    /// Claim with the user's groups; dots select nested claims. Default: groups.
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// Claim whose values are names of policies, such as `policy`. Default: none.
    #[arg(long, value_name = "CLAIM")]
    policy_claim: Option<String>,
    /// Offer it on the console's sign-in page. The client ID is the first audience, or else authorized party.
    #[arg(long)]
    console: bool,
    /// Read that client's secret from this file. Default: it is a public client.
    #[arg(long, value_name = "FILE", requires = "console")]
    client_secret_file: Option<PathBuf>,
    /// Make the console ask for this scope besides openid, profile and email. Can be repeated.
    #[arg(long, requires = "console")]
    scope: Vec<String>,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub(super) struct AddLdap {
    /// ldaps://HOST, or ldap://HOST for StartTLS. Repeat it for replicas of the directory.
    #[arg(long, required = true)]
    url: Vec<String>,
    /// Search as this account. Default: anonymously.
    #[arg(long, value_name = "DN", requires = "bind_password_file")]
    bind_dn: Option<String>,
    /// Read that account's password from this file.
    #[arg(long, value_name = "FILE", requires = "bind_dn")]
    bind_password_file: Option<PathBuf>,
    /// Search for users below this DN.
    #[arg(long, value_name = "DN")]
    user_base: String,
    /// Filter that finds one user. Default: (uid={username}).
    #[arg(long, value_name = "FILTER")]
    user_filter: Option<String>,
    /// Attribute with the user's name. Default: uid.
    #[arg(long, value_name = "NAME")]
    username_attribute: Option<String>,
    /// Search for groups below this DN. Default: use only the user's memberOf attribute.
    #[arg(long, value_name = "DN")]
    group_base: Option<String>,
    /// Filter that finds a user's groups, with {dn} or {username}. Default: by member, uniqueMember or memberUid.
    #[arg(long, value_name = "FILTER", requires = "group_base")]
    group_filter: Option<String>,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub(super) struct Mapping {
    /// Provider name.
    name: String,
    /// A value of the groups claim, or the DN of an LDAP group.
    #[arg(long, required_unless_present = "everyone", conflicts_with = "everyone")]
    group: Option<String>,
    /// Every user of the provider.
    #[arg(long)]
    everyone: bool,
    /// Policy name.
    #[arg(long)]
    policy: String,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Test {
    /// Provider name.
    name: String,
    /// Test the OIDC token in this file.
    #[arg(long, value_name = "FILE", conflicts_with = "user")]
    token_file: Option<PathBuf>,
    /// Test this LDAP user name.
    #[arg(long)]
    user: Option<String>,
    /// Also check the password in this file.
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    admin: Admin,
}

/// A password or token, without the file's line break.
fn secret(file: Option<PathBuf>) -> anyhow::Result<String> {
    let text = file.map(|file| read_text(&file)).transpose()?.unwrap_or_default();
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

impl Idp {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::AddOidc(add) => add.run().await,
            Self::AddLdap(add) => {
                let mut urls = add.url.into_iter();
                let ldap = wire::LdapProvider {
                    url: urls.next().unwrap_or_default(),
                    other_urls: urls.collect(),
                    bind_dn: add.bind_dn.unwrap_or_default(),
                    user_base: add.user_base,
                    user_filter: add.user_filter.unwrap_or_default(),
                    username_attribute: add.username_attribute.unwrap_or_default(),
                    group_base: add.group_base.unwrap_or_default(),
                    group_filter: add.group_filter.unwrap_or_default(),
                };
                add.common
                    .put(
                        wire::Provider { ldap: Some(ldap), ..Default::default() },
                        secret(add.bind_password_file)?,
                    )
                    .await
            }
            Self::Rebind(rebind) => rebind.run().await,
            Self::List(admin) => {
                let reply = admin.ask(wire::ListProvidersRequest::default()).await?;
                if admin.json {
                    return print_json(&reply);
                }
                reply.providers.iter().for_each(print_provider);
                Ok(())
            }
            Self::Remove { name, if_exists, admin } => print_taken(
                &admin,
                admin.change(wire::DeleteProviderRequest { name }).await,
                if_exists,
                "no such provider",
            ),
            Self::Map(mapping) => {
                print_updated(&mapping.admin, &mapping.set(false).await?, "the group already has the policy")
            }
            Self::Unmap { mapping, if_exists } => print_taken(
                &mapping.admin,
                mapping.set(true).await,
                if_exists,
                "the group does not have the policy",
            ),
            Self::Test(test) => test.run().await,
        }
    }
}

impl AddOidc {
    async fn run(self) -> anyhow::Result<()> {
        if self.authorized_party.is_empty() && self.audience.iter().any(|audience| audience == "account") {
            let warning =
                "all clients of a Keycloak realm have the audience `account`: add --authorized-party";
            print_warnings(&[warning.to_owned()]);
        }
        let oidc = wire::OidcProvider {
            issuer: self.issuer,
            audiences: self.audience,
            authorized_parties: self.authorized_party,
            discovery_url: self.discovery_url.unwrap_or_default(),
            keys_url: self.keys_url.unwrap_or_default(),
            keys: self.keys_file.as_deref().map(read_text).transpose()?.unwrap_or_default(),
            groups_claim: self.groups_claim.unwrap_or_default(),
            policy_claim: self.policy_claim.unwrap_or_default(),
            console: self.console,
            scopes: self.scope,
        };
        let provider = wire::Provider { oidc: Some(oidc), ..Default::default() };
        self.common.put(provider, secret(self.client_secret_file)?).await
    }
}

impl Common {
    async fn put(self, provider: wire::Provider, bind_password: String) -> anyhow::Result<()> {
        let Self { name, ca_file, key_life, replace, force, admin } = self;
        let ca = ca_file.map(|file| read_certificates(&file)).transpose()?.unwrap_or_default();
        let has_new_options = needs_outside_services(&provider);
        let provider = Some(wire::Provider { name, ca, key_life_ms: millis(key_life)?, ..provider });
        let stored =
            admin.change(wire::PutProviderRequest { provider, bind_password, replace, force }).await?;
        anyhow::ensure!(
            !has_new_options || needs_outside_services(&stored),
            "the node runs an older release, and stored the provider without the options that need feature level 6: \
             replace or remove it"
        );
        if admin.json {
            return print_json(&stored);
        }
        print_provider(&stored);
        Ok(())
    }
}

fn print_provider(provider: &wire::Provider) {
    let line =
        |name: &str, value: &str| println!("  {name:<19} {}", if value.is_empty() { "none" } else { value });
    println!("{}", provider.name);
    if let Some(oidc) = &provider.oidc {
        line("issuer", &oidc.issuer);
        line("audiences", &joined(&oidc.audiences));
        let optional = [
            ("authorized parties", &*oidc.authorized_parties.join(", ")),
            ("discovery URL", &oidc.discovery_url),
            ("key URL", &oidc.keys_url),
            ("keys", if oidc.keys.is_empty() { "" } else { "from a file" }),
        ];
        optional.iter().filter(|(_, value)| !value.is_empty()).for_each(|(name, value)| line(name, value));
        line("groups claim", &oidc.groups_claim);
        line("policy claim", &oidc.policy_claim);
    }
    if let Some(ldap) = &provider.ldap {
        line("URL", &ldap.url);
        ldap.other_urls.iter().for_each(|url| line("URL", url));
        line("bind DN", &ldap.bind_dn);
        line("user base", &ldap.user_base);
        line("user filter", &ldap.user_filter);
        line("username attribute", &ldap.username_attribute);
        line("group base", &ldap.group_base);
        line("group filter", &ldap.group_filter);
    }
    line("CA", if provider.ca.is_empty() { "the system's" } else { "its own" });
    line("key life", &show_duration(Duration::from_millis(provider.key_life_ms)));
    for wire::UserGroup { name, policies, .. } in &provider.mappings {
        line(
            "mapping",
            &format!("{} -> {}", if name == EVERYONE { "everyone" } else { name }, joined(policies)),
        );
    }
}

impl Mapping {
    async fn set(&self, remove: bool) -> anyhow::Result<wire::Updated> {
        let group = self.group.clone().unwrap_or_else(|| EVERYONE.to_owned());
        let (provider, policy) = (self.name.clone(), self.policy.clone());
        self.admin.change(wire::MapProviderGroupRequest { provider, group, policy, remove }).await
    }
}

impl Test {
    async fn run(self) -> anyhow::Result<()> {
        let Self { name, token_file, user, password_file, admin } = self;
        let (token, password) = (secret(token_file)?, secret(password_file)?);
        let reply = admin
            .ask(wire::TestProviderRequest { name, token, username: user.unwrap_or_default(), password })
            .await?;
        print_warnings(&reply.warnings);
        if admin.json {
            print_json(&reply)?;
        } else if !reply.user.is_empty() {
            println!("user     {}", reply.user);
            reply
                .policies
                .iter()
                .for_each(|granted| println!("policy   {}, from {}", granted.policy, granted.source));
            reply.ignored.iter().for_each(|name| println!("ignored  {name}: maps to no policy"));
            reply.claims.iter().for_each(|claim| println!("claim    {claim}"));
        } else if reply.accepted {
            println!("the provider answers");
        }
        anyhow::ensure!(reply.accepted, "{}", reply.reason);
        Ok(())
    }
}
