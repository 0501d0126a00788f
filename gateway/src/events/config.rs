//! The configuration of a target: checks a new one, and separates what may be shown from what is secret.

use ashlar_catalog::{
    notify::{TARGET_NAME_LEN_MAX, Target},
    rights::Secret,
};
use ashlar_outbound::Trust;
use ashlar_proto::admin as wire;
use http::{HeaderValue, Uri};
use serde::{Deserialize, Serialize};

pub const WEBHOOK: &str = "webhook";
pub const KAFKA: &str = "kafka";
pub const NATS: &str = "nats";

/// Stored as JSON in the target's secret field.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Secrets {
    /// The whole URL of a webhook.
    pub(super) url: String,
    /// The user's password, or a token.
    pub(super) secret: String,
}

/// Checks a new target and fills in its defaults. No message repeats a secret.
pub fn to_stored(given: wire::Target, secret: String) -> Result<Target, String> {
    let wire::Target { name, kind, address, topic, dialect, user, sasl, tls, ca, events_only, .. } = given;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if !(1..=TARGET_NAME_LEN_MAX).contains(&name.len()) || !name.chars().all(is_plain) {
        return Err(format!(
            "a target name has 1 to {TARGET_NAME_LEN_MAX} letters, digits, dots, hyphens and underscores"
        ));
    }
    let choice = |given: &str, what: &str, known: &[&str]| match given.to_ascii_lowercase() {
        given if given.is_empty() => Ok(known[0].to_owned()),
        given if known.contains(&given.as_str()) => Ok(given),
        _ => Err(format!("the {what} is one of: {}", known.join(", "))),
    };
    let dialect = choice(&dialect, "dialect", &["aws", "minio"])?;
    if address.contains('@')
        && (kind != WEBHOOK || address.split('/').nth(2).is_some_and(|host| host.contains('@')))
    {
        return Err(
            "the address has a password or token in it: give that with --user and --secret-file".into()
        );
    }
    if !user.is_empty() && secret.is_empty() || kind == KAFKA && user.is_empty() && !secret.is_empty() {
        return Err("a user needs a password, and a password for Kafka needs a user".into());
    }
    let has_sasl = kind == KAFKA && !user.is_empty();
    let sasl = if has_sasl {
        choice(&sasl, "SASL mechanism", &["plain", "scram-sha-256", "scram-sha-512"])?
    } else {
        String::new()
    };
    Trust::parse(&ca).map_err(|error| format!("cannot use the CA file: {error:#}"))?;
    let (address, mut secrets) = (address.trim(), Secrets { url: String::new(), secret });
    let (address, tls) = match kind.as_str() {
        WEBHOOK if address.ends_with("?...") => {
            return Err("`ashlar target list` hides the query of a URL: give the whole URL".into());
        }
        WEBHOOK => {
            secrets.url = address.to_owned();
            (webhook(address, &secrets.secret)?, address.starts_with("https:"))
        }
        KAFKA if topic.is_empty() || !topic.chars().all(is_plain) => {
            return Err(
                "a Kafka target needs a topic of letters, digits, dots, hyphens and underscores".into()
            );
        }
        KAFKA => (servers(address, &[], 9092)?, tls || !ca.is_empty()),
        NATS if topic.split('.').any(str::is_empty)
            || !topic.chars().all(|c| c.is_ascii_graphic() && !"*>".contains(c)) =>
        {
            return Err(
                "a NATS target needs a subject without spaces and wildcards, such as s3.events".into()
            );
        }
        NATS => (
            servers(address, &["nats://", "tls://"], 4222)?,
            tls || !ca.is_empty() || address.contains("tls://"),
        ),
        _ => return Err(format!("the kind of a target is {WEBHOOK}, {KAFKA} or {NATS}")),
    };
    let config = wire::Target {
        name: name.clone(),
        kind,
        address,
        topic,
        dialect,
        user,
        sasl,
        tls,
        ca,
        events_only,
        ..Default::default()
    };
    let json = |text: serde_json::Result<String>| text.map_err(|error| error.to_string());
    Ok(Target {
        name,
        config: json(serde_json::to_string(&config))?,
        secret: Secret(json(serde_json::to_string(&secrets))?),
    })
}

/// The URL as it is shown.
fn webhook(url: &str, secret: &str) -> Result<String, String> {
    let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    let has_valid_port =
        |uri: &Uri| uri.port_u16().is_some() || uri.authority().map(|all| all.as_str()) == uri.host();
    uri.filter(|uri| uri.host().is_some_and(|host| !host.is_empty()) && has_valid_port(uri))
        .ok_or("the address of a webhook is a URL such as https://host:8443/path")?;
    HeaderValue::from_bytes(secret.as_bytes()).map_err(|_| "the secret must be one line of text")?;
    Ok(url.split_once('?').map_or_else(|| url.to_owned(), |(shown, _)| format!("{shown}?...")))
}

/// As `host:port,host:port`.
fn servers(list: &str, schemes: &[&str], default_port: u16) -> Result<String, String> {
    let server = |text: &str| {
        let text = text.trim();
        let bare = schemes.iter().find_map(|scheme| text.strip_prefix(scheme)).unwrap_or(text);
        let authority = bare.trim_end_matches('/').parse::<http::uri::Authority>().ok();
        let valid = authority
            .filter(|all| !all.host().is_empty() && (all.port_u16().is_some() || all.as_str() == all.host()));
        let valid = valid.ok_or_else(|| format!("`{text}` is not a server such as host:{default_port}"))?;
        Ok(format!("{}:{}", valid.host(), valid.port_u16().unwrap_or(default_port)))
    };
    Ok(list.split(',').map(server).collect::<Result<Vec<_>, String>>()?.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(kind: &str, address: &str) -> Result<Target, String> {
        let (name, topic) = ("n".to_owned(), "t".to_owned());
        to_stored(
            wire::Target { name, topic, kind: kind.into(), address: address.into(), ..Default::default() },
            String::new(),
        )
    }

    #[test]
    fn no_secret_of_an_address_is_shown_or_repeated() {
        let target = stored(WEBHOOK, " https://h/a@b?code=canary ").unwrap();
        assert!(target.config.contains("\"https://h/a@b?...\"") && !format!("{target:?}").contains("canary"));
        assert!(target.secret.0.contains("https://h/a@b?code=canary"));
        for (kind, address) in
            [(WEBHOOK, "https://u:canary@h/"), (WEBHOOK, "h/?canary"), (NATS, "nats://canary@h")]
        {
            assert!(!stored(kind, address).unwrap_err().contains("canary"), "{address}");
        }
    }

    #[test]
    fn the_secret_of_a_webhook_is_any_one_line() {
        assert!(webhook("https://h/", "grüße").is_ok());
        assert!(webhook("https://h/", "a\nb").is_err());
    }

    #[test]
    fn servers_get_their_default_port_and_mistyped_ones_are_refused() {
        assert!(stored(NATS, "nats://a/, [::1]:5").unwrap().config.contains("\"a:4222,[::1]:5\""));
        for (kind, address) in
            [(KAFKA, "kafka://a"), (KAFKA, "a,"), (KAFKA, "a:99999"), (WEBHOOK, "http://a:80x/")]
        {
            assert!(stored(kind, address).is_err(), "{address}");
        }
    }
}
