//! Which pages of other origins may use a bucket from a browser
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/ManageCorsUsing.html>).

use super::Document;
use crate::{
    error::{ErrorCode, S3Error, S3Result},
    xml::{Element, XmlWriter},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cors {
    rules: Vec<CorsRule>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CorsRule {
    id: Option<String>,
    /// Each with at most one `*`, which stands for anything.
    allowed_origins: Vec<String>,
    pub(crate) allowed_methods: Vec<String>,
    /// As origins; compared without case.
    allowed_headers: Vec<String>,
    pub(crate) expose_headers: Vec<String>,
    pub(crate) max_age_seconds: Option<u32>,
}

const RULES_MAX: usize = 100;
const METHODS: [&str; 5] = ["GET", "PUT", "HEAD", "POST", "DELETE"];

/// The time for which browsers may cache a preflight response of the setting `cors-origins`.
const STORE_MAX_AGE_SECONDS: u32 = 600;

impl Cors {
    /// Rules that allow everything to a list of origins, which is separated by commas.
    pub(crate) fn for_origins(origins: &str, expose_headers: Vec<String>) -> Self {
        let rule = |origin: &str| CorsRule {
            id: None,
            allowed_origins: vec![origin.to_owned()],
            allowed_methods: METHODS.map(str::to_owned).into(),
            allowed_headers: vec!["*".to_owned()],
            expose_headers: expose_headers.clone(),
            max_age_seconds: Some(STORE_MAX_AGE_SECONDS),
        };
        // A listed origin may send cookies, which `*` may not.
        let (any, listed): (Vec<_>, Vec<_>) = origins.split(',').partition(|origin| *origin == "*");
        Self { rules: listed.into_iter().chain(any).map(rule).collect() }
    }

    /// The first rule that lets a page of `origin` send such a request, `headers` being those that a preflight asks for.
    pub(crate) fn rule(&self, origin: &str, method: &str, headers: &[&str]) -> Option<&CorsRule> {
        self.rules.iter().find(|rule| {
            let allows = |header: &&str| {
                let header = header.to_ascii_lowercase();
                rule.allowed_headers.iter().any(|allowed| matches(&allowed.to_ascii_lowercase(), &header))
            };
            rule.allowed_methods.iter().any(|allowed| allowed == method)
                && rule.allowed_origins.iter().any(|allowed| matches(allowed, origin))
                && headers.iter().all(allows)
        })
    }
}

impl CorsRule {
    /// What `Access-Control-Allow-Origin` says to a page of `origin`, and whether it depends on who asks.
    pub(crate) fn allow_origin<'a>(&'a self, origin: &'a str) -> (&'a str, bool) {
        if self.allowed_origins.iter().any(|allowed| allowed == "*") { ("*", false) } else { (origin, true) }
    }
}

fn matches(allowed: &str, text: &str) -> bool {
    match allowed.split_once('*') {
        None => allowed == text,
        Some((begin, end)) => {
            text.len() >= begin.len() + end.len() && text.starts_with(begin) && text.ends_with(end)
        }
    }
}

impl Document for Cors {
    const NAME: &'static str = "cors";
    const ROOT: &'static str = "CORSConfiguration";
    const ABSENT: ErrorCode = ErrorCode::NoSuchCORSConfiguration;

    fn read(root: &Element) -> S3Result<Self> {
        let rules = root.children("CORSRule").map(rule).collect::<S3Result<Vec<_>>>()?;
        if rules.is_empty() || rules.len() > RULES_MAX {
            return Err(ErrorCode::MalformedXML.into());
        }
        Ok(Self { rules })
    }

    fn write(&self, xml: &mut XmlWriter) {
        for rule in &self.rules {
            xml.open("CORSRule").optional("ID", rule.id.as_ref());
            for (name, texts) in [
                ("AllowedOrigin", &rule.allowed_origins),
                ("AllowedMethod", &rule.allowed_methods),
                ("AllowedHeader", &rule.allowed_headers),
                ("ExposeHeader", &rule.expose_headers),
            ] {
                for text in texts {
                    xml.element(name, text);
                }
            }
            xml.optional("MaxAgeSeconds", rule.max_age_seconds).close();
        }
    }
}

fn rule(element: &Element) -> S3Result<CorsRule> {
    let all = |name: &str| element.children(name).map(|text| text.trimmed().to_owned()).collect::<Vec<_>>();
    let rule = CorsRule {
        id: element.child("ID").map(|id| id.trimmed().to_owned()),
        allowed_origins: all("AllowedOrigin"),
        allowed_methods: all("AllowedMethod"),
        allowed_headers: all("AllowedHeader"),
        expose_headers: all("ExposeHeader"),
        max_age_seconds: element
            .child("MaxAgeSeconds")
            .map(|age| age.trimmed().parse().map_err(|_| ErrorCode::MalformedXML))
            .transpose()?,
    };
    let invalid = |message: String| Err(S3Error::new(ErrorCode::InvalidRequest).message(message));
    if rule.allowed_origins.is_empty() || rule.allowed_methods.is_empty() {
        return Err(ErrorCode::MalformedXML.into());
    }
    if let Some(method) = rule.allowed_methods.iter().find(|method| !METHODS.contains(&method.as_str())) {
        return invalid(format!(
            "Found unsupported HTTP method in CORS config. Unsupported method is {method}"
        ));
    }
    let patterns = rule.allowed_origins.iter().chain(&rule.allowed_headers);
    if let Some(text) = patterns.into_iter().find(|text| text.matches('*').count() > 1) {
        return invalid(format!(
            "AllowedOrigin and AllowedHeader can not have more than one wildcard: {text}"
        ));
    }
    if rule.expose_headers.iter().any(|name| http::HeaderName::try_from(name.as_str()).is_err()) {
        return invalid("ExposeHeader is a header's name; wildcards are not supported.".to_owned());
    }
    Ok(rule)
}
