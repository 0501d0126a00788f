//! The configuration of identity providers, as group 0 stores it, and what a provider says about a user.

use ashlar_outbound::{Trust, is_private};
use ashlar_proto::admin as wire;
use ashlar_s3api::{
    error::{ErrorCode, S3Error},
    without_credentials,
};
use http::Uri;
use serde_json::Value;
use std::time::Duration;

/// For each exchange with a provider.
pub(super) const TIME_MAX: Duration = Duration::from_secs(5);
const KEY_LIFE_DEFAULT_MS: u64 = 30 * 86_400_000;
const KEY_LIFE_MAX_MS: u64 = 366 * 86_400_000;
const KEY_FILE_LEN_MAX: usize = 64 << 10;
/// LDAP servers of one provider. A login may wait for each in turn.
const URLS_MAX: usize = 8;

/// A user whom a provider has authenticated.
#[derive(Clone, Debug, Default)]
pub(super) struct Person {
    /// Unique within the provider: `sub`, or a DN.
    pub(super) subject: String,
    /// The `entryUUID` or `objectGUID`, which stays when the DN changes.
    pub(super) entry: Option<String>,
    pub(super) name: String,
    pub(super) groups: Vec<String>,
    pub(super) policies: Vec<String>,
    pub(super) claims: Vec<(String, Option<Vec<String>>)>,
}

pub(super) fn unreachable(provider: &str, why: impl std::fmt::Display) -> S3Error {
    S3Error::new(ErrorCode::IDPCommunicationError)
        .message(format!("The identity provider {provider} cannot be used: {why:#}"))
}

/// `None`: it was stored by a newer release.
pub fn parse(config: &str) -> Option<wire::Provider> {
    let mut provider: wire::Provider = serde_json::from_str(config).ok()?;
    // Release dd5d760 stored such passwords, but never used them.
    let issuer = provider.oidc.iter_mut().map(|oidc| &mut oidc.issuer);
    for url in issuer.chain(provider.ldap.iter_mut().map(|ldap| &mut ldap.url)) {
        *url = without_credentials(url);
    }
    Some(provider)
}

/// Whether the configuration has a setting that nodes below feature level 6 would ignore.
pub fn needs_outside_services(provider: &wire::Provider) -> bool {
    provider.ldap.as_ref().is_some_and(|ldap| !ldap.other_urls.is_empty())
        || provider.oidc.as_ref().is_some_and(|oidc| {
            !oidc.authorized_parties.is_empty()
                || [&oidc.discovery_url, &oidc.keys_url, &oidc.keys].iter().any(|text| !text.is_empty())
        })
}

/// The client id with which the console signs users in.
pub(super) fn console_client(oidc: &wire::OidcProvider) -> Option<&String> {
    oidc.audiences.first().or(oidc.authorized_parties.first())
}

/// The keys of a JWK set (RFC 7517).
pub(super) fn key_set(document: &[u8]) -> Option<Vec<Value>> {
    serde_json::from_slice::<Value>(document).ok()?["keys"].as_array().cloned()
}

fn check_key_file(text: &str) -> Result<(), String> {
    if text.len() > KEY_FILE_LEN_MAX {
        return Err(format!("the key file has more than {KEY_FILE_LEN_MAX} bytes"));
    }
    let keys = key_set(text.as_bytes())
        .ok_or(r#"the key file must be a JWK set, {"keys": [...]}, as the provider's jwks_uri serves it"#)?;
    if keys.iter().any(|key| ["d", "k", "priv"].iter().any(|secret| key.get(secret).is_some())) {
        return Err("the key file has a private key: give only the public keys".into());
    }
    if !keys.iter().any(|key| key["n"].is_string() || key["x"].is_string()) {
        return Err("the key file has no RSA, ECDSA or Ed25519 key".into());
    }
    if keys.iter().any(super::jwt::is_cut) {
        return Err("the key file has an RSA key that is incomplete, or shorter than 2048 bits".into());
    }
    Ok(())
}

fn trim_or(field: &mut String, default: &str) {
    *field = if field.trim().is_empty() { default } else { field.trim() }.to_owned();
}

fn check_no_password(text: &str) -> Result<(), String> {
    // A password can have any character, so it may also be what keeps the URL from parsing.
    if text.contains('@')
        && !text.parse::<Uri>().is_ok_and(|uri| uri.scheme().is_some() && without_credentials(text) == text)
    {
        return Err("the URL must not contain a user name or a password".to_owned());
    }
    Ok(())
}

fn parse_url(text: &str, schemes: [&str; 2]) -> Result<Uri, String> {
    check_no_password(text)?;
    let uri = text
        .parse::<Uri>()
        .ok()
        .filter(|uri| uri.scheme_str().is_some_and(|scheme| schemes.contains(&scheme)));
    uri.ok_or_else(|| format!("`{text}` is not a URL that begins with {}://", schemes[0]))
}

fn complete_oidc(oidc: &mut wire::OidcProvider) -> Result<(), String> {
    for url in [&mut oidc.issuer, &mut oidc.discovery_url, &mut oidc.keys_url] {
        trim_or(url, "");
        check_no_password(url)?;
    }
    trim_or(&mut oidc.groups_claim, "groups");
    if let Some((issuer, _)) = oidc.issuer.split_once("/.well-known/") {
        oidc.issuer = issuer.to_owned();
    }
    if oidc.issuer.trim_end_matches('/').is_empty() {
        return Err("the issuer is required: the `iss` claim of the tokens".into());
    }
    // An issuer that is never contacted is only a name, such as AD FS's http://HOST/adfs/services/trust.
    let is_discovered = oidc.console || oidc.keys_url.is_empty() && oidc.keys.is_empty();
    let issuer = if is_discovered && oidc.discovery_url.is_empty() { &*oidc.issuer } else { "" };
    let urls = [("issuer", issuer), ("discovery URL", &oidc.discovery_url), ("key URL", &oidc.keys_url)];
    for (name, url) in urls.into_iter().filter(|(_, url)| !url.is_empty()) {
        if !is_private(&parse_url(url, ["https", "http"])?) {
            return Err(format!("the {name} needs https://, because its keys decide who can log in"));
        }
    }
    if !oidc.keys.is_empty() {
        if !oidc.keys_url.is_empty() {
            return Err("give a key URL or a key file, not both".into());
        }
        check_key_file(&oidc.keys)?;
    }
    let parties = &oidc.authorized_parties;
    let client = console_client(oidc).filter(|_| !oidc.audiences.iter().chain(parties).any(String::is_empty));
    let client = client.ok_or("an audience is required: the client id that tokens are issued for")?;
    if oidc.console && !parties.is_empty() && !parties.contains(client) {
        return Err(format!(
            "the console's client is the first audience, `{client}`, which is no authorized party"
        ));
    }
    Ok(())
}

fn complete_ldap(ldap: &mut wire::LdapProvider) -> Result<(), String> {
    trim_or(&mut ldap.user_filter, "(uid={username})");
    trim_or(&mut ldap.username_attribute, "uid");
    trim_or(&mut ldap.group_filter, "(|(member={dn})(uniqueMember={dn})(memberUid={username}))");
    if ldap.other_urls.len() >= URLS_MAX {
        return Err(format!("a provider can have at most {URLS_MAX} URLs"));
    }
    for url in std::iter::once(&mut ldap.url).chain(&mut ldap.other_urls) {
        trim_or(url, "");
        if url.matches("://").count() > 1 {
            return Err("give each server with a --url of its own".into());
        }
        parse_url(url, ["ldaps", "ldap"])?;
    }
    if ldap.user_base.trim().is_empty() {
        return Err("the base DN of users is required".into());
    }
    let has_name = |filter: &str| filter.contains("{username}");
    if !has_name(&ldap.user_filter) || !has_name(&ldap.group_filter) && !ldap.group_filter.contains("{dn}") {
        return Err("the user filter must contain {username}, and the group filter {dn} or {username}".into());
    }
    for filter in [&ldap.user_filter, &ldap.group_filter] {
        ldap3::parse_filter(filter).map_err(|_| format!("`{filter}` is not an LDAP filter"))?;
    }
    Ok(())
}

/// Checks a new configuration and fills in its defaults.
pub fn complete(mut provider: wire::Provider) -> Result<wire::Provider, String> {
    match (&mut provider.oidc, &mut provider.ldap) {
        (Some(oidc), None) => complete_oidc(oidc)?,
        (None, Some(ldap)) => complete_ldap(ldap)?,
        _ => return Err("give exactly one of `oidc` and `ldap`".into()),
    }
    Trust::parse(&provider.ca).map_err(|error| format!("cannot use the CA file: {error:#}"))?;
    match provider.key_life_ms {
        0 => provider.key_life_ms = KEY_LIFE_DEFAULT_MS,
        1..=KEY_LIFE_MAX_MS => {}
        _ => return Err("service accounts of external users can live at most 366d".into()),
    }
    provider.mappings.clear();
    Ok(provider)
}

/// A DN in the form in which it is compared: lower case, no spaces around separators, one spelling of each escape.
pub fn normal_dn(dn: &str) -> String {
    const SPECIAL: &[u8] = b",+=\\\"<>;";
    let (mut normal, mut part, mut rest) = (Vec::new(), Vec::new(), dn.as_bytes());
    let mut in_value = false;
    while let [byte, after @ ..] = rest {
        rest = after;
        let literal = match byte {
            b',' | b'+' | b'=' if *byte != b'=' || !in_value => {
                in_value = *byte == b'=';
                normal.extend([part.trim_ascii(), &[*byte]].concat());
                part.clear();
                continue;
            }
            b'\\' => {
                let hex = rest.get(..2).filter(|hex| hex.iter().all(u8::is_ascii_hexdigit));
                let coded = hex.and_then(|hex| u8::from_str_radix(std::str::from_utf8(hex).ok()?, 16).ok());
                let literal = coded.or(rest.first().copied()).unwrap_or(*byte);
                rest = rest.get(if coded.is_some() { 2 } else { 1 }..).unwrap_or_default();
                literal
            }
            _ => *byte,
        };
        if SPECIAL.contains(&literal) {
            part.push(b'\\');
        }
        part.push(literal);
    }
    normal.extend(part.trim_ascii());
    String::from_utf8_lossy(&normal).to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_issuer_that_is_never_contacted_may_lack_tls() {
        let (plain, secure) = ("http://sso.example.net/", "https://sso.example.net/");
        let accepts = |urls: [&str; 3], console| {
            let [issuer, discovery_url, keys_url] = urls.map(str::to_owned);
            let audiences = vec!["app".into()];
            complete_oidc(&mut wire::OidcProvider {
                issuer,
                discovery_url,
                keys_url,
                audiences,
                console,
                ..Default::default()
            })
            .is_ok()
        };
        assert!(accepts([plain, secure, ""], true) && accepts([plain, "", secure], false));
        assert!(!accepts([plain, "", secure], true));
        for urls in [[plain, "", ""], [secure, plain, ""], [secure, "", plain], ["", secure, ""]] {
            assert!(!accepts(urls, false), "{urls:?}");
        }
    }

    #[test]
    fn spellings_of_one_dn_are_equal_and_others_are_not() {
        for dn in [r"CN=Lee\, Zoë , OU = People,dc=x", r"cn=lee\2C zo\C3\AB,ou=people, DC=X"] {
            assert_eq!(normal_dn(dn), r"cn=lee\, zoë,ou=people,dc=x");
        }
        assert_ne!(normal_dn(r"cn=a\,ou=admins,dc=x"), normal_dn("cn=a,ou=admins,dc=x"));
    }
}
