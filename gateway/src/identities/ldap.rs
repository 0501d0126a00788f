//! LDAP providers: finds a user, checks the password by a bind, and reads the user's groups.
//!
//! Each login has its own connection. `ldap://` uses StartTLS, except to loopback.

use super::provider::{Person, TIME_MAX, is_loopback, normal_dn};
use anyhow::Context;
use ashlar_member::http_client::trust_pem;
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, ClockExt};
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, Scope, SearchEntry, ldap_escape};
use std::sync::Arc;

/// Asks for no attributes.
const DN_ONLY: &str = "1.1";

pub(super) struct Directory<'a> {
    pub(super) config: &'a wire::LdapProvider,
    pub(super) ca: &'a str,
    pub(super) bind_password: &'a str,
}

/// What to do on the connection.
#[derive(Clone, Copy)]
pub(super) enum Lookup<'a> {
    /// Only checks the configuration.
    Nobody,
    /// For operators: without the password.
    User(&'a str),
    Login {
        username: &'a str,
        password: &'a str,
    },
}

impl Directory<'_> {
    /// `None`: the user is unknown or ambiguous, or the password is wrong.
    pub(super) async fn look_up(
        &self,
        lookup: Lookup<'_>,
        clock: &dyn Clock,
    ) -> anyhow::Result<Option<Person>> {
        let url = &self.config.url;
        let exchange = async {
            let is_remote = !url.parse::<http::Uri>()?.host().is_some_and(is_loopback);
            let settings = LdapConnSettings::new()
                .set_config(Arc::new(trust_pem(self.ca)?))
                .set_starttls(url.starts_with("ldap://") && (is_remote || !self.ca.is_empty()));
            let (connection, mut ldap) = LdapConnAsync::with_settings(settings, url)
                .await
                .map_err(|error| anyhow::anyhow!("cannot connect to {url}: {error}"))?;
            tokio::select! {
                biased;
                found = self.search(&mut ldap, lookup) => found,
                _ = connection.drive() => anyhow::bail!("{url} closed the connection"),
            }
        };
        clock
            .timeout(2 * TIME_MAX, Box::pin(exchange))
            .await
            .ok()
            .with_context(|| format!("{url} does not answer"))?
    }

    async fn search(&self, ldap: &mut Ldap, lookup: Lookup<'_>) -> anyhow::Result<Option<Person>> {
        let config = self.config;
        if !config.bind_dn.is_empty() {
            let bound = ldap.simple_bind(&config.bind_dn, self.bind_password).await?.success();
            bound.map_err(|error| anyhow::anyhow!("it refuses the bind DN or its password: {error}"))?;
        }
        let (username, password) = match lookup {
            Lookup::Nobody => {
                for base in
                    [&config.user_base, &config.group_base].into_iter().filter(|base| !base.is_empty())
                {
                    entries(ldap, base, Scope::Base, "(objectClass=*)", &[DN_ONLY]).await?;
                }
                return Ok(None);
            }
            Lookup::User(username) => (username, None),
            // An empty password is an anonymous bind, which succeeds.
            Lookup::Login { password: "", .. } => return Ok(None),
            Lookup::Login { username, password } => (username, Some(password)),
        };
        let filter = fill(&config.user_filter, username, "");
        let mut users = entries(
            ldap,
            &config.user_base,
            Scope::Subtree,
            &filter,
            &[&config.username_attribute, "memberOf"],
        )
        .await?;
        let user = users.pop().filter(|_| users.is_empty());
        let values = |name: &str| {
            let mut attributes = user.iter().flat_map(|user| &user.attrs);
            attributes
                .find(|(known, _)| known.eq_ignore_ascii_case(name))
                .map(|(_, values)| values.clone())
                .unwrap_or_default()
        };
        // An unknown user takes the same steps, so that the time of the answer does not tell it from a wrong password.
        let dn = user
            .as_ref()
            .map_or_else(|| format!("cn=no such user,{}", config.user_base), |user| user.dn.clone());
        let name = values(&config.username_attribute).into_iter().next();
        let mut groups = values("memberOf");
        if !config.group_base.is_empty() {
            let filter = fill(&config.group_filter, name.as_deref().unwrap_or(&dn), &dn);
            let found = entries(ldap, &config.group_base, Scope::Subtree, &filter, &[DN_ONLY]).await?;
            groups.extend(found.into_iter().map(|group| group.dn));
        }
        let is_refused = match password {
            Some(password) => ldap.simple_bind(&dn, password).await?.rc != 0,
            None => false,
        };
        if is_refused || user.is_none() {
            return Ok(None);
        }
        let mut groups: Vec<String> = groups.iter().map(|group| normal_dn(group)).collect();
        groups.sort();
        groups.dedup();
        let subject = normal_dn(&dn);
        let claims = [
            ("ldap:user", vec![subject.clone()]),
            ("ldap:username", name.iter().cloned().collect()),
            ("ldap:groups", groups.clone()),
        ];
        let claims = claims
            .into_iter()
            .filter(|(_, values)| !values.is_empty())
            .map(|(key, values)| (key.to_owned(), Some(values)));
        Ok(Some(Person {
            name: name.unwrap_or(dn),
            subject,
            groups,
            policies: Vec::new(),
            claims: claims.collect(),
        }))
    }
}

async fn entries(
    ldap: &mut Ldap,
    base: &str,
    scope: Scope,
    filter: &str,
    attributes: &[&str],
) -> anyhow::Result<Vec<SearchEntry>> {
    let found = ldap.search(base, scope, filter, attributes.to_vec()).await?.success();
    let (entries, _) = found.map_err(|error| anyhow::anyhow!("the search in `{base}` failed: {error}"))?;
    Ok(entries
        .into_iter()
        .filter(|entry| !entry.is_ref() && !entry.is_intermediate())
        .map(SearchEntry::construct)
        .collect())
}

/// In one pass, so that a value cannot bring a placeholder in.
fn fill(filter: &str, username: &str, dn: &str) -> String {
    let parts: Vec<String> =
        filter.split("{username}").map(|part| part.replace("{dn}", &ldap_escape(dn))).collect();
    parts.join(&ldap_escape(username))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_cannot_change_the_filter() {
        let filled = super::fill("(|(uid={username})(member={dn}))", "*)(uid={dn}", "cn={username}");
        assert_eq!(filled, r"(|(uid=\2a\29\28uid={dn})(member=cn={username}))");
    }
}
