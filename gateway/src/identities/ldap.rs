//! LDAP providers: finds a user, checks the password by a bind, and reads the user's groups.
//!
//! Each login has its own connection. `ldap://` uses StartTLS, except to loopback. If a server fails, the login
//! starts again at the next one. A wrong password is no failure, so it reaches only one server.

use super::provider::{Person, TIME_MAX, normal_dn};
use anyhow::Context;
use ashlar_outbound::{Outbound, Trust, dial, is_loopback};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, ClockExt, sync::lock};
use futures_util::future::try_join_all;
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapResult, Scope, SearchEntry, StdStream, ldap_escape};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::net::TcpStream;

/// Asks for no attributes.
const DN_ONLY: &str = "1.1";
/// The attributes that identify an entry, in RFC 4530 and in Active Directory.
const ENTRY_IDS: [&str; 2] = ["entryUUID", "objectGUID"];
const NO_SUCH_OBJECT: u32 = 32;
/// The results of a bind that say nothing about the password (RFC 4511, appendix A): operationsError, protocolError,
/// timeLimitExceeded, authMethodNotSupported, strongerAuthRequired, referral, adminLimitExceeded,
/// confidentialityRequired, busy, unavailable, loopDetect and other. Servers use several others for locked accounts.
const SERVER_FAILURES: [u32; 12] = [1, 2, 3, 7, 8, 10, 11, 13, 51, 52, 54, 80];

/// The time of each URL's last failure on this node. Servers are tried in that order, so a dead one delays few logins.
#[derive(Default)]
pub(super) struct Failures(Mutex<BTreeMap<String, Duration>>);

pub(super) struct Directory<'a> {
    pub(super) config: &'a wire::LdapProvider,
    pub(super) ca: &'a str,
    pub(super) bind_password: &'a str,
    pub(super) outbound: &'a Outbound,
    pub(super) clock: &'a dyn Clock,
    pub(super) failures: &'a Failures,
}

/// What to do on the connection.
#[derive(Clone, Copy)]
pub(super) enum Lookup<'a> {
    /// Only checks the configuration.
    Nobody,
    /// For operators: without the password.
    User(&'a str),
    /// Only the id of the entry at a DN.
    Entry(&'a str),
    Login {
        username: &'a str,
        password: &'a str,
        /// Counts a guess at the entry with this DN. If it returns false, the password counts as wrong.
        may_try: &'a (dyn Fn(&str) -> bool + Sync),
    },
}

impl Directory<'_> {
    fn urls(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.config.url).chain(&self.config.other_urls)
    }

    /// Checks the configuration at every server.
    pub(super) async fn probe(&self) -> anyhow::Result<()> {
        let probes: Vec<_> = self.urls().map(|url| self.look_up_at(url, Lookup::Nobody)).collect();
        try_join_all(probes).await.map(drop)
    }

    /// `None`: the user is unknown or ambiguous, or the password is wrong.
    pub(super) async fn look_up(&self, lookup: Lookup<'_>) -> anyhow::Result<Option<Person>> {
        let (mut urls, mut errors) = (Vec::from_iter(self.urls()), Vec::new());
        urls.sort_by_cached_key(|url| lock(&self.failures.0).get(*url).copied());
        for url in urls {
            match self.look_up_at(url, lookup).await {
                Ok(found) => {
                    if !errors.is_empty() {
                        tracing::warn!(url, error = errors.join("; "), "switched to another LDAP server");
                    }
                    return Ok(found);
                }
                Err(error) => errors.push(format!("{error:#}")),
            }
            lock(&self.failures.0).insert(url.clone(), self.clock.monotonic());
        }
        anyhow::bail!(errors.join("; "))
    }

    async fn look_up_at(&self, url: &str, lookup: Lookup<'_>) -> anyhow::Result<Option<Person>> {
        let silent = || format!("{url} does not answer");
        let connect_time_max = if self.config.other_urls.is_empty() { 2 * TIME_MAX } else { TIME_MAX };
        let exchange = async {
            let connected = self
                .clock
                .timeout(connect_time_max, Box::pin(self.connect(url)))
                .await
                .ok()
                .with_context(silent)?;
            let (connection, mut ldap) =
                connected.map_err(|error| anyhow::anyhow!("cannot connect to {url}: {error}"))?;
            tokio::select! {
                biased;
                found = self.search(&mut ldap, lookup) => found.with_context(|| url.to_owned()),
                _ = connection.drive() => anyhow::bail!("{url} closed the connection"),
            }
        };
        self.clock.timeout(2 * TIME_MAX, Box::pin(exchange)).await.ok().with_context(silent)?
    }

    async fn connect(&self, url: &str) -> anyhow::Result<(LdapConnAsync, Ldap)> {
        let (uri, is_plain) = (url.parse::<http::Uri>()?, url.starts_with("ldap://"));
        let host = uri.host().context("the URL has no host")?;
        let port = uri.port_u16().unwrap_or(if is_plain { 389 } else { 636 });
        let stream = dial(self.clock, host, port, TcpStream::connect).await?;
        let settings = LdapConnSettings::new()
            .set_std_stream(StdStream::Tcp(stream.into_std()?))
            .set_config(Arc::new(self.outbound.tls(&Trust::parse(self.ca)?, host)))
            .set_starttls(is_plain && (!is_loopback(host) || !self.ca.is_empty()));
        Ok(LdapConnAsync::with_settings(settings, url).await?)
    }

    async fn search(&self, ldap: &mut Ldap, lookup: Lookup<'_>) -> anyhow::Result<Option<Person>> {
        let config = self.config;
        if !config.bind_dn.is_empty() {
            let bound = bind(ldap, &config.bind_dn, self.bind_password).await?.success();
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
            Lookup::Entry(dn) => return self.entry_at(ldap, dn).await,
            Lookup::User(username) => (username, None),
            // An empty password is an anonymous bind, which succeeds.
            Lookup::Login { password: "", .. } => return Ok(None),
            Lookup::Login { username, password, may_try } => (username, Some((password, may_try))),
        };
        let filter = fill(&config.user_filter, username, "");
        let mut users = entries(
            ldap,
            &config.user_base,
            Scope::Subtree,
            &filter,
            &[
                &config.username_attribute,
                "memberOf",
                ENTRY_IDS[0],
                ENTRY_IDS[1],
                "objectSid",
                "primaryGroupID",
            ],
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
        // The search needs the rights of the bind DN, but only a user with the password may learn of a failure.
        let primary = primary_group(ldap, user.as_ref()).await;
        let is_refused = match password {
            Some((_, may_try)) if user.is_some() && !may_try(&normal_dn(&dn)) => true,
            Some((password, _)) => bind(ldap, &dn, password).await?.rc != 0,
            None => false,
        };
        let Some(user) = user.as_ref().filter(|_| !is_refused) else { return Ok(None) };
        groups.extend(primary?);
        anyhow::ensure!(
            !has_more_groups(user),
            "it sends only some of the user's groups (memberOf;range=), so their Denies cannot be applied"
        );
        Ok(Some(person(user, name, &groups)))
    }

    async fn entry_at(&self, ldap: &mut Ldap, dn: &str) -> anyhow::Result<Option<Person>> {
        // An empty or unreadable directory must not count as the departure of all users.
        entries(ldap, &self.config.user_base, Scope::Base, "(objectClass=*)", &[DN_ONLY]).await?;
        let found = ldap.search(dn, Scope::Base, "(objectClass=*)", ENTRY_IDS.to_vec()).await?;
        if found.1.rc == NO_SUCH_OBJECT {
            return Ok(None);
        }
        let found = found.success()?.0.into_iter().find(|entry| !entry.is_ref() && !entry.is_intermediate());
        let entry = SearchEntry::construct(found.with_context(|| format!("it does not show `{dn}`"))?);
        Ok(Some(Person { entry: entry_id(&entry), ..Person::default() }))
    }
}

/// The server's verdict on a password. It is an error if the server could not check it.
async fn bind(ldap: &mut Ldap, dn: &str, password: &str) -> anyhow::Result<LdapResult> {
    let result = ldap.simple_bind(dn, password).await?;
    if SERVER_FAILURES.contains(&result.rc) {
        // The server's own words may name the entry, and the client has not logged in.
        let code = LdapResult { matched: String::new(), text: String::new(), ..result }.to_string();
        anyhow::bail!("it cannot check passwords now: {}", code.split(',').next().unwrap_or_default());
    }
    Ok(result)
}

fn person(user: &SearchEntry, name: Option<String>, groups: &[String]) -> Person {
    let mut groups: Vec<String> = groups.iter().map(|group| normal_dn(group)).collect();
    groups.sort();
    groups.dedup();
    let subject = normal_dn(&user.dn);
    let claims = [
        ("ldap:user", vec![subject.clone()]),
        ("ldap:username", name.iter().cloned().collect()),
        ("ldap:groups", groups.clone()),
    ];
    let claims = claims
        .into_iter()
        .filter(|(_, values)| !values.is_empty())
        .map(|(key, values)| (key.to_owned(), Some(values)));
    Person {
        name: name.unwrap_or_else(|| user.dn.clone()),
        subject,
        groups,
        policies: Vec::new(),
        claims: claims.collect(),
        entry: entry_id(user),
    }
}

/// The first value of an attribute. The library files a binary one as text if it happens to be UTF-8.
fn value<'a>(entry: &'a SearchEntry, name: &str) -> Option<&'a [u8]> {
    let text = entry.attrs.iter().filter_map(|(known, values)| Some((known, values.first()?.as_bytes())));
    let binary =
        entry.bin_attrs.iter().filter_map(|(known, values)| Some((known, values.first()?.as_slice())));
    text.chain(binary)
        .find(|(known, value)| known.eq_ignore_ascii_case(name) && !value.is_empty())
        .map(|(_, value)| value)
}

fn entry_id(entry: &SearchEntry) -> Option<String> {
    let [uuid, guid] = ENTRY_IDS.map(|name| value(entry, name));
    let uuid = uuid.map(|uuid| String::from_utf8_lossy(uuid).to_ascii_lowercase());
    uuid.or_else(|| Some(guid?.iter().map(|byte| format!("{byte:02x}")).collect()))
}

/// Active Directory renames an attribute of which it sends only the first 1,500 values.
fn has_more_groups(user: &SearchEntry) -> bool {
    user.attrs.keys().any(|name| name.to_ascii_lowercase().starts_with("memberof;range="))
}

/// Active Directory lists a user's primary group in neither `memberOf` nor `member`. The group's SID is the user's,
/// with `primaryGroupID` as its last four bytes.
async fn primary_group(ldap: &mut Ldap, user: Option<&SearchEntry>) -> anyhow::Result<Option<String>> {
    let Some((user, id)) = user.and_then(|user| Some((user, value(user, "primaryGroupID")?))) else {
        return Ok(None);
    };
    let id: u32 = std::str::from_utf8(id)?.parse()?;
    let hidden =
        || format!("it does not show the user's primary group {id}, so its Denies cannot be applied");
    let (domain, _) =
        value(user, "objectSid").and_then(<[u8]>::split_last_chunk::<4>).with_context(hidden)?;
    let sid: String = domain.iter().chain(&id.to_le_bytes()).map(|byte| format!("\\{byte:02x}")).collect();
    let dn = normal_dn(&user.dn);
    let base = &dn[dn.find(",dc=").with_context(hidden)? + 1..];
    let mut found = entries(ldap, base, Scope::Subtree, &format!("(objectSid={sid})"), &[DN_ONLY]).await?;
    Ok(Some(found.pop().with_context(hidden)?.dn))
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
    use super::*;

    #[test]
    fn an_entry_of_active_directory_shows_its_id_and_a_partial_list() {
        let mut entry = SearchEntry {
            dn: String::new(),
            attrs: [("memberOf".into(), vec![])].into(),
            bin_attrs: [].into(),
        };
        assert_eq!((entry_id(&entry), has_more_groups(&entry)), (None, false));
        entry.bin_attrs.insert("objectGUID".into(), vec![vec![0xff, 1]]);
        entry.attrs.insert("memberOf;range=0-1499".into(), vec!["cn=first".into()]);
        assert_eq!((entry_id(&entry).as_deref(), has_more_groups(&entry)), (Some("ff01"), true));
    }

    #[test]
    fn a_name_cannot_change_the_filter() {
        let filled = super::fill("(|(uid={username})(member={dn}))", "*)(uid={dn}", "cn={username}");
        assert_eq!(filled, r"(|(uid=\2a\29\28uid={dn})(member=cn={username}))");
    }
}
