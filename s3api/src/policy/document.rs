//! From JSON to a policy.
//!
//! Strict: fields that nobody knows, fields that are there twice (two readers would take different ones), and
//! unknown operators are refused. Actions and resources that match nothing here are noted for `objection`.

use super::{
    Effect, Foreign, Known, POLICY_LEN_MAX, Patterns, Policy, PolicyOf, Statement,
    condition::Condition,
    objection::{self, Objections},
    pattern::{Case, Pattern, Variables},
    principal::{Names, Principals},
};
use crate::{action::Action, admin_action, json_text};
use ashlar_proto::admin::{METHODS, Method};
use serde::{
    Deserialize, Deserializer,
    de::{
        Error, IntoDeserializer, MapAccess, SeqAccess, Visitor,
        value::{MapAccessDeserializer, StringDeserializer},
    },
};
use std::{fmt, marker::PhantomData};

/// Why a policy cannot be used; the text tells its author what to change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PolicyError(String);

const VERSIONS: [&str; 2] = ["2012-10-17", "2008-10-17"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct Document {
    version: Option<String>,
    pub(super) id: Option<String>,
    pub(super) statement: Many<StatementDocument>,
}

impl Document {
    pub(super) fn variables(&self) -> Variables {
        match self.version.as_deref() {
            Some("2012-10-17") => Variables::Filled,
            _ => Variables::PlainText,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct StatementDocument {
    pub(super) sid: Option<String>,
    #[serde(deserialize_with = "effect")]
    pub(super) effect: Effect,
    pub(super) principal: Option<PrincipalDocument>,
    pub(super) not_principal: Option<PrincipalDocument>,
    action: Option<Many<String>>,
    not_action: Option<Many<String>>,
    pub(super) resource: Option<Many<String>>,
    pub(super) not_resource: Option<Many<String>>,
    pub(super) condition: Option<Fields<Fields<Many<Scalar>>>>,
}

pub(super) enum PrincipalDocument {
    Everybody,
    Named(Fields<Many<String>>),
    /// Another string, or a list: as JSON.
    Invalid(String),
}

impl PrincipalDocument {
    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Named(kinds) if kinds.0.iter().all(|(_, ids)| ids.0.is_empty()))
    }
}

/// One or an array of them.
pub(super) struct Many<T>(pub(super) Vec<T>);

/// An object whose names are data, each there once.
pub(super) struct Fields<T>(pub(super) Vec<(String, T)>);

/// Text, a number or a truth value, as text.
pub(super) struct Scalar(pub(super) String);

fn effect<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Effect, D::Error> {
    let given = serde_json::Value::deserialize(deserializer)?;
    Effect::deserialize(&given)
        .map_err(|_| D::Error::custom(format!(r#"Effect must be exactly "Allow" or "Deny", not {given}"#)))
}

fn error(text: impl Into<String>) -> PolicyError {
    PolicyError(text.into())
}

/// A policy as it is kept: what it says counts as far as it can be enforced.
pub(super) fn parse(text: &str, of: PolicyOf<'_>) -> Result<Policy, PolicyError> {
    let document = read(text)?;
    let variables = document.variables();
    let statements = document.statement.0.into_iter().map(|document| statement(document, of, variables));
    let statements = statements.collect::<Result<_, _>>().map_err(|problems| error(problems.join("; ")))?;
    Ok(Policy { statements })
}

/// A policy that is new, with warnings. Refuses it if some of it would not be enforced, and names every problem.
pub(super) fn review(text: &str, of: PolicyOf<'_>) -> Result<(Policy, Vec<String>), PolicyError> {
    let document = read(text)?;
    let (mut all, variables) = (objection::to_document(&document, of), document.variables());
    let (count, mut statements) = (document.statement.0.len(), Vec::new());
    for (number, document) in (1..).zip(document.statement.0) {
        let name = document
            .sid
            .clone()
            .filter(|sid| !sid.is_empty())
            .or_else(|| (count > 1).then(|| format!("{number}")));
        let own = match statement(document, of, variables) {
            Ok(statement) => {
                let own = objection::to_statement(&statement);
                statements.push(statement);
                own
            }
            Err(errors) => Objections { errors, warnings: Vec::new() },
        };
        let about = |why: String| {
            name.as_ref().map_or_else(|| why.clone(), |name| format!("{why} (statement {name})"))
        };
        all.errors.extend(own.errors.into_iter().map(about));
        all.warnings.extend(own.warnings.into_iter().map(about));
    }
    if all.errors.is_empty() {
        return Ok((Policy { statements }, all.warnings));
    }
    all.errors.extend(all.warnings.iter().map(|warning| format!("warning: {warning}")));
    Err(error(all.errors.join("; ")))
}

fn read(text: &str) -> Result<Document, PolicyError> {
    if text.len() > POLICY_LEN_MAX {
        return Err(error(format!("Policies must be smaller than {POLICY_LEN_MAX} bytes")));
    }
    let document: Document = serde_json::from_str(text).map_err(|problem| {
        error(if problem.is_data() {
            format!("Could not parse the policy: {problem}")
        } else {
            format!("Policies must be valid JSON: {}", json_text::cause(text, &problem))
        })
    })?;
    if let Some(version) = &document.version
        && !VERSIONS.contains(&version.as_str())
    {
        return Err(error(format!("The policy must have a version of 2012-10-17, not {version}")));
    }
    if document.statement.0.is_empty() {
        return Err(error("Could not parse the policy: Statement is empty!"));
    }
    Ok(document)
}

/// The error has every problem that keeps the statement from being read.
fn statement(
    document: StatementDocument,
    of: PolicyOf<'_>,
    variables: Variables,
) -> Result<Statement, Vec<String>> {
    let StatementDocument { sid, effect, principal, not_principal, .. } = document;
    let (mut errors, mut foreign) = (Vec::new(), Vec::new());
    let principals = principals(of, effect, principal, not_principal).unwrap_or_else(|problem| {
        errors.push(problem.0);
        None
    });
    let mut patterns =
        |these: Option<Many<String>>, all_but: Option<Many<String>>, field: &str, parse: Parse| {
            let (texts, is_exception) = match (these, all_but) {
                (Some(texts), None) if !texts.0.is_empty() => (texts.0, false),
                (None, Some(texts)) if !texts.0.is_empty() => (texts.0, true),
                (these, all_but) => {
                    errors.push(match these.and(all_but) {
                        Some(_) => format!("{field} and Not{field} exclude each other"),
                        None => format!("Missing required field {field}"),
                    });
                    (Vec::new(), false)
                }
            };
            let mut patterns = Vec::new();
            for text in texts {
                match parse(&text, of, variables) {
                    Ok(pattern) => patterns.push(pattern),
                    Err(Unusable::Wrong(why)) => errors.push(why),
                    Err(Unusable::Foreign { why, is_of_other_service }) => {
                        foreign.push(Foreign { why, is_exception, is_of_other_service });
                    }
                }
            }
            if is_exception { Patterns::NoneOf(patterns) } else { Patterns::AnyOf(patterns) }
        };
    let actions = patterns(document.action, document.not_action, "Action", action);
    let resources = patterns(document.resource, document.not_resource, "Resource", resource);
    let mut conditions = Vec::new();
    for (operator, keys) in document.condition.into_iter().flat_map(|condition| condition.0) {
        for (key, values) in keys.0 {
            let values = values.0.into_iter().map(|value| value.0).collect();
            match Condition::parse(&operator, &key, values, variables) {
                Ok(condition) => conditions.push(condition),
                Err(why) => errors.push(why),
            }
        }
    }
    if errors.is_empty() {
        return Ok(Statement { sid, foreign, effect, principals, actions, resources, conditions });
    }
    Err(errors.into_iter().chain(foreign.into_iter().map(|foreign| foreign.why)).collect())
}

fn principals(
    of: PolicyOf<'_>,
    effect: Effect,
    these: Option<PrincipalDocument>,
    all_but: Option<PrincipalDocument>,
) -> Result<Option<Principals>, PolicyError> {
    match (of, these, all_but) {
        (PolicyOf::User, None, None) => Ok(None),
        (PolicyOf::User, _, _) => Err(error("A user's policy has no Principal")),
        (PolicyOf::Bucket(_), Some(principal), None) => Ok(Some(Principals::These(names(principal)?))),
        (PolicyOf::Bucket(_), None, Some(_)) if effect == Effect::Allow => {
            Err(error("Allow with NotPrincipal is not supported: it would include people not yet known"))
        }
        (PolicyOf::Bucket(_), None, Some(principal)) => Ok(Some(Principals::AllBut(names(principal)?))),
        (PolicyOf::Bucket(_), None, None) => Err(error("Missing required field Principal")),
        (PolicyOf::Bucket(_), Some(_), Some(_)) => {
            Err(error("Principal and NotPrincipal exclude each other"))
        }
    }
}

fn names(document: PrincipalDocument) -> Result<Names, PolicyError> {
    let mut names = Names::default();
    match document {
        PrincipalDocument::Everybody => names.everybody = true,
        PrincipalDocument::Invalid(text) => {
            return Err(error(format!("Invalid principal in policy: {text}; write {{\"AWS\": {text}}}")));
        }
        PrincipalDocument::Named(kinds) => {
            for (kind, ids) in kinds.0 {
                match kind.as_str() {
                    "AWS" | "CanonicalUser" => {
                        for id in ids.0 {
                            names
                                .add(&id)
                                .ok_or_else(|| error(format!("Invalid principal in policy: {id}")))?;
                        }
                    }
                    "Service" => names.services.extend(ids.0),
                    // Nobody here is one of them, so they are allowed nothing.
                    "Federated" => {}
                    _ => return Err(error(format!("Invalid principal in policy: {kind}"))),
                }
            }
        }
    }
    Ok(names)
}

/// Why an action or resource gives no pattern.
enum Unusable {
    Wrong(String),
    /// It is well-formed, and matches nothing here.
    Foreign {
        why: String,
        is_of_other_service: bool,
    },
}

type Parse = fn(&str, PolicyOf<'_>, Variables) -> Result<Pattern, Unusable>;

fn action(text: &str, of: PolicyOf<'_>, variables: Variables) -> Result<Pattern, Unusable> {
    if admin_action::is_one(text) {
        return admin_action_of(text, of, variables).map_err(|error| Unusable::Wrong(error.0));
    }
    let why = || format!("Policy has invalid action: {text} is no action of S3");
    let pattern = Pattern::parse(text, variables).ok_or_else(|| Unusable::Wrong(why()))?;
    if Action::names().any(|name| is_good_for(&pattern, name, Case::Ignored)) {
        return Ok(pattern);
    }
    match text.split_once(':') {
        Some((service, _))
            if !service.is_empty()
                && service.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') =>
        {
            Err(Unusable::Foreign { why: why(), is_of_other_service: !service.eq_ignore_ascii_case("s3") })
        }
        _ => Err(Unusable::Wrong(why())),
    }
}

fn admin_action_of(text: &str, of: PolicyOf<'_>, variables: Variables) -> Result<Pattern, PolicyError> {
    if of != PolicyOf::User {
        return Err(error(format!(
            "Policy has invalid action: {text} is about the cluster, and can be given to users only"
        )));
    }
    let pattern = Pattern::parse(text, variables).filter(|pattern| methods(pattern).next().is_some());
    pattern.ok_or_else(|| error(format!("Policy has invalid action: {text} is no method of administration")))
}

/// The admin methods that a pattern matches.
pub(super) fn methods(pattern: &Pattern) -> impl Iterator<Item = &'static Method> {
    METHODS.iter().filter(|method| is_good_for(pattern, &admin_action::named(method.name), Case::Ignored))
}

fn resource(text: &str, of: PolicyOf<'_>, variables: Variables) -> Result<Pattern, Unusable> {
    let why = || format!("Policy has invalid resource: {text}");
    if let ["arn", _, service, _, _, _] = text.splitn(6, ':').collect::<Vec<_>>()[..]
        && service != "s3"
        && !service.contains(['*', '?'])
    {
        return Err(Unusable::Foreign {
            why: format!("{} is no resource of S3", why()),
            is_of_other_service: true,
        });
    }
    let named = text.strip_prefix("arn:aws:s3:::").filter(|named| !named.is_empty());
    let allowed = match of {
        PolicyOf::User => text == "*" || named.is_some(),
        PolicyOf::Bucket(bucket) => {
            let of_bucket = named.map(|named| named.split_once('/').map_or(named, |(bucket, _)| bucket));
            let pattern = of_bucket.and_then(|bucket| Pattern::parse(bucket, variables));
            pattern.is_some_and(|pattern| is_good_for(&pattern, bucket, Case::Counts))
        }
    };
    Pattern::parse(text, variables).filter(|_| allowed).ok_or_else(|| Unusable::Wrong(why()))
}

/// Whether a pattern is good for a name, whatever the request.
pub(super) fn is_good_for(pattern: &Pattern, name: &str, case: Case) -> bool {
    pattern.matches(name, case, &NoContext) == Known::Yes
}

struct NoContext;

impl super::Context for NoContext {
    fn values(&self, _: &str) -> super::Values<'_> {
        super::Values::Absent
    }
}

impl<'de> Deserialize<'de> for PrincipalDocument {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;

        impl<'de> Visitor<'de> for Either {
            type Value = PrincipalDocument;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("\"*\" or an object such as {\"AWS\": \"ID\"}")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
                if text == "*" {
                    Ok(PrincipalDocument::Everybody)
                } else {
                    Ok(PrincipalDocument::Invalid(serde_json::Value::from(text).to_string()))
                }
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Self::Value, A::Error> {
                let list =
                    serde_json::Value::deserialize(serde::de::value::SeqAccessDeserializer::new(list))?;
                Ok(PrincipalDocument::Invalid(list.to_string()))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
                Fields::deserialize(MapAccessDeserializer::new(map)).map(PrincipalDocument::Named)
            }
        }
        deserializer.deserialize_any(Either)
    }
}

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;

        impl Visitor<'_> for Text {
            type Value = Scalar;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a text, a number or a truth value")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Scalar, E> {
                Ok(Scalar(text.to_owned()))
            }

            fn visit_bool<E: Error>(self, truth: bool) -> Result<Scalar, E> {
                Ok(Scalar(truth.to_string()))
            }

            fn visit_i64<E: Error>(self, number: i64) -> Result<Scalar, E> {
                Ok(Scalar(number.to_string()))
            }

            fn visit_u64<E: Error>(self, number: u64) -> Result<Scalar, E> {
                Ok(Scalar(number.to_string()))
            }

            fn visit_f64<E: Error>(self, number: f64) -> Result<Scalar, E> {
                Ok(Scalar(number.to_string()))
            }
        }
        deserializer.deserialize_any(Text)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Many<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct OneOrMore<T>(PhantomData<T>);

        impl<'de, T: Deserialize<'de>> OneOrMore<T> {
            fn one<E: Error>(text: String) -> Result<Many<T>, E> {
                let text: StringDeserializer<E> = text.into_deserializer();
                T::deserialize(text).map(|one| Many(vec![one]))
            }
        }

        impl<'de, T: Deserialize<'de>> Visitor<'de> for OneOrMore<T> {
            type Value = Many<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("one value or an array of them")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
                Self::one(text.to_owned())
            }

            fn visit_bool<E: Error>(self, truth: bool) -> Result<Self::Value, E> {
                Self::one(truth.to_string())
            }

            fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
                Self::one(number.to_string())
            }

            fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
                Self::one(number.to_string())
            }

            fn visit_f64<E: Error>(self, number: f64) -> Result<Self::Value, E> {
                Self::one(number.to_string())
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
                let mut all = Vec::new();
                while let Some(one) = array.next_element()? {
                    all.push(one);
                }
                Ok(Many(all))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
                T::deserialize(MapAccessDeserializer::new(map)).map(|one| Many(vec![one]))
            }
        }
        deserializer.deserialize_any(OneOrMore(PhantomData))
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Fields<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct EachOnce<T>(PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for EachOnce<T> {
            type Value = Fields<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut fields: Vec<(String, T)> = Vec::new();
                while let Some((name, value)) = map.next_entry::<String, T>()? {
                    if fields.iter().any(|(known, _)| *known == name) {
                        return Err(A::Error::custom(format!("duplicate field `{name}`")));
                    }
                    fields.push((name, value));
                }
                Ok(Fields(fields))
            }
        }
        deserializer.deserialize_map(EachOnce(PhantomData))
    }
}
