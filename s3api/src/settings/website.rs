//! The website configuration of a bucket (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketWebsite.html>).

use super::Document;
use crate::{
    error::{ErrorCode, S3Error, S3Result},
    target::parse_key,
    xml::{Element, XmlWriter},
};
use ashlar_types::ObjectKey;
use http::{StatusCode, Uri};

const RULES_MAX: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Website {
    RedirectAll(Redirect),
    Pages { index: String, error: Option<ObjectKey>, rules: Vec<RoutingRule> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RoutingRule {
    pub(crate) prefix: Option<String>,
    pub(crate) error: Option<StatusCode>,
    pub(crate) redirect: Redirect,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Redirect {
    pub(crate) protocol: Option<String>,
    pub(crate) host: Option<String>,
    /// 200 and 404 are an extension: the new key is served in place, with this status.
    pub(crate) code: Option<StatusCode>,
    pub(crate) prefix: Option<String>,
    pub(crate) key: Option<String>,
}

fn invalid(message: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::InvalidRequest).message(message)
}

fn text(parent: &Element, name: &str) -> Option<String> {
    parent.child_text(name).map(str::to_owned)
}

fn status(
    parent: &Element,
    name: &str,
    is_valid: fn(u16) -> bool,
    valid: &str,
) -> S3Result<Option<StatusCode>> {
    let Some(text) = parent.child(name).map(Element::trimmed) else { return Ok(None) };
    let code = text.parse::<StatusCode>().ok().filter(|code| is_valid(code.as_u16()));
    code.map(Some).ok_or_else(|| {
        invalid(format!("The provided {name} ({text}) is not valid. Valid codes are {valid}."))
    })
}

impl Document for Website {
    const NAME: &'static str = "website";
    const ROOT: &'static str = "WebsiteConfiguration";
    const ABSENT: ErrorCode = ErrorCode::NoSuchWebsiteConfiguration;

    fn read(root: &Element) -> S3Result<Self> {
        if let Some(all) = root.child("RedirectAllRequestsTo") {
            if root.elements().len() > 1 {
                let why = "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules.";
                return Err(S3Error::invalid_argument("RedirectAllRequestsTo", "not null", why));
            }
            all.child("HostName").ok_or(ErrorCode::MalformedXML)?;
            return Redirect::read(all).map(Self::RedirectAll);
        }
        let index = root.child("IndexDocument").and_then(|index| text(index, "Suffix")).ok_or_else(|| {
            let why = "A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty";
            S3Error::invalid_argument("IndexDocument", "null", why)
        })?;
        if index.contains('/') || ObjectKey::parse(&index).is_err() {
            return Err(S3Error::invalid_argument(
                "IndexDocument",
                index,
                "The IndexDocument Suffix is not well formed",
            ));
        }
        let error =
            root.child("ErrorDocument").map(|error| parse_key(error.child_text("Key").unwrap_or_default()));
        let rules = root.child("RoutingRules").map(Element::elements);
        match rules.map(<[Element]>::len) {
            Some(0) => return Err(ErrorCode::MalformedXML.into()),
            Some(count) if count > RULES_MAX => {
                return Err(invalid(format!(
                    "{count} routing rules provided, the number of routing rules in a website configuration is limited to {RULES_MAX}."
                )));
            }
            _ => {}
        }
        let rules = rules.unwrap_or_default().iter().map(RoutingRule::read).collect::<S3Result<_>>()?;
        Ok(Self::Pages { index, error: error.transpose()?, rules })
    }

    fn write(&self, xml: &mut XmlWriter) {
        let (index, error, rules) = match self {
            Self::RedirectAll(redirect) => return redirect.write("RedirectAllRequestsTo", xml),
            Self::Pages { index, error, rules } => (index, error, rules),
        };
        xml.open("IndexDocument").element("Suffix", index).close();
        if let Some(error) = error {
            xml.open("ErrorDocument").element("Key", error).close();
        }
        if rules.is_empty() {
            return;
        }
        xml.open("RoutingRules");
        for RoutingRule { prefix, error, redirect } in rules {
            xml.open("RoutingRule");
            if prefix.is_some() || error.is_some() {
                xml.open("Condition")
                    .optional("HttpErrorCodeReturnedEquals", error.map(|code| code.as_u16()));
                xml.optional("KeyPrefixEquals", prefix.as_ref()).close();
            }
            redirect.write("Redirect", xml);
            xml.close();
        }
        xml.close();
    }
}

impl RoutingRule {
    fn read(rule: &Element) -> S3Result<Self> {
        let redirect = Redirect::read(rule.child("Redirect").ok_or(ErrorCode::MalformedXML)?)?;
        let Some(condition) = rule.child("Condition") else {
            return Ok(Self { prefix: None, error: None, redirect });
        };
        if condition.elements().is_empty() {
            return Err(invalid(
                "Condition cannot be empty. To redirect all requests without a condition, the condition element shouldn't be present.",
            ));
        }
        let error = status(
            condition,
            "HttpErrorCodeReturnedEquals",
            |code| (400..600).contains(&code),
            "4XX or 5XX",
        )?;
        Ok(Self { prefix: text(condition, "KeyPrefixEquals"), error, redirect })
    }

    /// The key that the rule makes of a requested one. `None`: it does not apply. `error` is `None` before the lookup.
    pub(crate) fn apply(&self, key: &str, error: Option<StatusCode>) -> Option<String> {
        let rest =
            key.strip_prefix(self.prefix.as_deref().unwrap_or_default()).filter(|_| self.error == error)?;
        let Redirect { prefix, key: whole, .. } = &self.redirect;
        Some(whole.clone().unwrap_or_else(|| {
            prefix.as_ref().map_or_else(|| key.to_owned(), |prefix| format!("{prefix}{rest}"))
        }))
    }
}

impl Redirect {
    fn read(element: &Element) -> S3Result<Self> {
        let is_valid = |code| matches!(code, 200 | 301..=305 | 307 | 308 | 404);
        let redirect = Self {
            protocol: text(element, "Protocol"),
            host: text(element, "HostName"),
            code: status(
                element,
                "HttpRedirectCode",
                is_valid,
                "3XX except 300, and 200 or 404 to serve another key",
            )?,
            prefix: text(element, "ReplaceKeyPrefixWith"),
            key: text(element, "ReplaceKeyWith"),
        };
        // S3 allows a path after the host.
        let is_host = |host: &str| {
            !host.contains("://")
                && format!("http://{host}")
                    .parse::<Uri>()
                    .is_ok_and(|uri| uri.host().is_some_and(|host| !host.is_empty()))
        };
        let why = match &redirect {
            Self { protocol: Some(protocol), .. } if protocol != "http" && protocol != "https" => {
                "Invalid protocol, protocol can be http or https. If not defined the protocol will be selected automatically."
            }
            Self { prefix: Some(_), key: Some(_), .. } => {
                "You can only define ReplaceKeyPrefix or ReplaceKey but not both."
            }
            Self { host: Some(host), .. } if !is_host(host) => {
                "HostName must be a host such as www.example.com, without a protocol."
            }
            Self { host, protocol, .. }
                if redirect.serves_in_place() && (host.is_some() || protocol.is_some()) =>
            {
                "A rule with the code 200 or 404 serves another key of this bucket, so it has neither HostName nor Protocol."
            }
            Self { prefix: Some(key), .. } | Self { key: Some(key), .. }
                if redirect.serves_in_place() && key.starts_with('/') =>
            {
                "A rule with the code 200 or 404 names a key, not a path: write index.html instead of /index.html."
            }
            _ if redirect == Self::default() => "Redirect cannot be empty.",
            _ => return Ok(redirect),
        };
        Err(invalid(why))
    }

    pub(crate) fn serves_in_place(&self) -> bool {
        self.code.is_some_and(|code| !code.is_redirection())
    }

    fn write(&self, name: &'static str, xml: &mut XmlWriter) {
        xml.open(name).optional("HostName", self.host.as_ref());
        xml.optional("HttpRedirectCode", self.code.map(|code| code.as_u16()))
            .optional("Protocol", self.protocol.as_ref());
        xml.optional("ReplaceKeyPrefixWith", self.prefix.as_ref())
            .optional("ReplaceKeyWith", self.key.as_ref())
            .close();
    }
}
