//! Conditions of statements
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_elements_condition_operators.html>).

use super::{
    Context, Known, Values,
    pattern::{Case, Pattern, Variables},
};
use crate::{http_date, network::Network};
use ashlar_types::Timestamp;
use std::cmp::Ordering;

/// The condition key whose values have several spellings.
const KEY_ID: &str = "s3:x-amz-server-side-encryption-aws-kms-key-id";

/// One condition key under one operator.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Condition {
    /// As it was written.
    pub(super) name: String,
    /// In lower case.
    key: String,
    quantifier: Quantifier,
    /// The negated form of the test, such as `StringNotEquals`.
    pub(super) negated: bool,
    if_exists: bool,
    tests: Vec<Test>,
}

/// How the values of a request that has several count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quantifier {
    /// None was written: one that fits is enough, and a negated test wants none to fit.
    Plain,
    ForAllValues,
    ForAnyValue,
}

/// One value of the policy, ready to be held against one of the request.
#[derive(Clone, Debug, PartialEq)]
enum Test {
    Text { pattern: Pattern, case: Case },
    KeyId { pattern: Pattern, case: Case },
    Number { order: Order, number: f64 },
    Date { order: Order, date: Timestamp },
    Truth(bool),
    Network(Network),
    Absent(bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    Is(Ordering),
    IsNot(Ordering),
}

/// Fixed values of these name few enough people for a policy not to be public.
const KEYS_THAT_NAME_FEW: [&str; 13] = [
    "aws:sourceip",
    "aws:sourcearn",
    "aws:sourceaccount",
    "aws:sourcevpc",
    "aws:sourcevpce",
    "aws:sourceowner",
    "aws:principalorgid",
    "aws:principalaccount",
    "aws:principalarn",
    "aws:userid",
    "aws:username",
    "s3:dataaccesspointarn",
    "s3:dataaccesspointaccount",
];

impl Condition {
    /// The error tells what is wrong.
    pub(super) fn parse(
        operator: &str,
        key: &str,
        values: Vec<String>,
        variables: Variables,
    ) -> Result<Self, String> {
        let (quantifier, name) = match operator.split_once(':') {
            None => (Quantifier::Plain, operator),
            Some(("ForAllValues", name)) => (Quantifier::ForAllValues, name),
            Some(("ForAnyValue", name)) => (Quantifier::ForAnyValue, name),
            Some(_) => return Err(format!("Invalid condition type: {operator}")),
        };
        let (name, if_exists) = match name.strip_suffix("IfExists") {
            // Whether a key exists is what it asks.
            Some("Null") => return Err(format!("Invalid condition type: {operator}")),
            Some(name) => (name, true),
            None => (name, false),
        };
        if values.is_empty() {
            return Err(format!("The condition on {key} has no value"));
        }
        let (kind, negated) = kind(name).ok_or_else(|| format!("Invalid condition type: {operator}"))?;
        let tests = values.into_iter().map(|value| {
            test(kind, &value, variables)
                .ok_or_else(|| format!("Invalid value for {operator} of {key}: {value}"))
        });
        let is_key_id = key.eq_ignore_ascii_case(KEY_ID);
        let tests = tests.map(|test| match test {
            Ok(Test::Text { pattern, case }) if is_key_id => Ok(Test::KeyId { pattern, case }),
            other => other,
        });
        let tests = tests.collect::<Result<_, _>>()?;
        Ok(Self {
            name: key.to_owned(),
            key: key.to_ascii_lowercase(),
            quantifier,
            negated,
            if_exists,
            tests,
        })
    }

    pub(super) fn holds(&self, context: &dyn Context) -> Known {
        let (values, rest) = match context.values(&self.key) {
            Values::Unknown => return Known::Unknown,
            Values::Are(values) => (values, None),
            Values::Include(values) => (values, Some(Known::Unknown)),
            Values::Absent => return self.holds_without_values().into(),
        };
        if let [Test::Absent(absent), ..] = self.tests.as_slice() {
            return (!absent).into();
        }
        let satisfied = values.iter().map(|value| {
            let fits = Known::any(self.tests.iter().map(|test| test.fits(value, context)));
            if self.negated { !fits } else { fits }
        });
        let satisfied = satisfied.chain(rest);
        match (self.quantifier, self.negated) {
            (Quantifier::ForAllValues, _) | (Quantifier::Plain, true) => {
                satisfied.min().unwrap_or(Known::Yes)
            }
            (Quantifier::ForAnyValue, _) | (Quantifier::Plain, false) => Known::any(satisfied),
        }
    }

    /// The condition keys of the variables in its values.
    pub(super) fn variables(&self) -> impl Iterator<Item = &str> {
        let patterns = self.tests.iter().filter_map(|test| {
            if let Test::Text { pattern, .. } | Test::KeyId { pattern, .. } = test {
                Some(pattern)
            } else {
                None
            }
        });
        patterns.flat_map(Pattern::variables)
    }

    /// Whether its key is one that a request sets when it begins an object.
    pub(super) fn is_about_new_object(&self) -> bool {
        const BEGINNINGS: [&str; 8] = [
            "s3:x-amz-server-side-encryption",
            "s3:x-amz-acl",
            "s3:x-amz-grant-",
            "s3:x-amz-storage-class",
            "s3:x-amz-website-",
            "s3:x-amz-object-lock-",
            "s3:object-lock-",
            "s3:requestobjecttag",
        ];
        BEGINNINGS.iter().any(|beginning| self.key.starts_with(beginning))
    }

    pub(super) fn holds_without_values(&self) -> bool {
        if let [Test::Absent(absent), ..] = self.tests.as_slice() {
            return *absent;
        }
        self.if_exists
            || match self.quantifier {
                Quantifier::Plain => self.negated,
                Quantifier::ForAllValues => true,
                Quantifier::ForAnyValue => false,
            }
    }

    /// Whether only a few callers, known to the author, can satisfy the condition.
    pub(super) fn names_few(&self) -> bool {
        let fixed = |test: &Test| match test {
            Test::Text { pattern, .. } => !pattern.has_wildcards(),
            // Half of the Internet is not a few.
            Test::Network(network) => network.prefix_len >= 8,
            Test::KeyId { .. }
            | Test::Number { .. }
            | Test::Date { .. }
            | Test::Truth(_)
            | Test::Absent(_) => false,
        };
        KEYS_THAT_NAME_FEW.contains(&self.key.as_str())
            && !self.negated
            && !self.if_exists
            && self.quantifier != Quantifier::ForAllValues
            && self.tests.iter().all(fixed)
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Text(Case),
    Like,
    Number(Order),
    Date(Order),
    Truth,
    Network,
    Null,
}

/// The kind of an operator and whether it is negated.
fn kind(name: &str) -> Option<(Kind, bool)> {
    let order = |name: &str| {
        Some(match name {
            "Equals" | "NotEquals" => Order::Is(Ordering::Equal),
            "LessThan" => Order::Is(Ordering::Less),
            "LessThanEquals" => Order::IsNot(Ordering::Greater),
            "GreaterThan" => Order::Is(Ordering::Greater),
            "GreaterThanEquals" => Order::IsNot(Ordering::Less),
            _ => return None,
        })
    };
    let kind = match name {
        "StringEquals" | "StringNotEquals" | "BinaryEquals" => Kind::Text(Case::Counts),
        "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => Kind::Text(Case::Ignored),
        "StringLike" | "StringNotLike" | "ArnEquals" | "ArnNotEquals" | "ArnLike" | "ArnNotLike" => {
            Kind::Like
        }
        "Bool" => Kind::Truth,
        "IpAddress" | "NotIpAddress" => Kind::Network,
        "Null" => Kind::Null,
        name => match (name.strip_prefix("Numeric"), name.strip_prefix("Date")) {
            (Some(rest), _) => Kind::Number(order(rest)?),
            (None, Some(rest)) => Kind::Date(order(rest)?),
            (None, None) => return None,
        },
    };
    Some((kind, name.contains("Not")))
}

fn test(kind: Kind, value: &str, variables: Variables) -> Option<Test> {
    Some(match kind {
        Kind::Text(case) => Test::Text { pattern: Pattern::literal(value, variables)?, case },
        Kind::Like => Test::Text { pattern: Pattern::parse(value, variables)?, case: Case::Counts },
        Kind::Number(order) => Test::Number { order, number: value.trim().parse().ok()? },
        Kind::Date(order) => Test::Date { order, date: date(value)? },
        Kind::Truth => Test::Truth(truth(value)?),
        Kind::Network => Test::Network(Network::parse(value)?),
        Kind::Null => Test::Absent(truth(value)?),
    })
}

fn truth(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" => Some(true),
        "false" => Some(false),
        _ => None,
    }
}

/// ISO 8601, a day of it, or seconds since 1970.
fn date(value: &str) -> Option<Timestamp> {
    let seconds = value.parse::<u64>().ok().map(|seconds| Timestamp(seconds.saturating_mul(1000)));
    seconds
        .or_else(|| http_date::parse_iso(value))
        .or_else(|| http_date::parse_iso(&format!("{value}T00:00:00Z")))
}

impl Order {
    fn fits(self, order: Option<Ordering>) -> bool {
        match self {
            Self::Is(wanted) => order == Some(wanted),
            Self::IsNot(unwanted) => order.is_some_and(|order| order != unwanted),
        }
    }
}

impl Test {
    /// A value of the wrong kind fits nothing.
    fn fits(&self, value: &str, context: &dyn Context) -> Known {
        match self {
            Self::Text { pattern, case } => return pattern.matches(value, *case, context),
            Self::KeyId { pattern, case } => return pattern.matches_key(value, *case, context),
            Self::Number { order, number } => {
                order.fits(value.parse::<f64>().ok().and_then(|value| value.partial_cmp(number)))
            }
            Self::Date { order, date: wanted } => order.fits(date(value).map(|value| value.cmp(wanted))),
            Self::Truth(wanted) => truth(value) == Some(*wanted),
            Self::Network(network) => value.parse().is_ok_and(|value| network.contains(value)),
            Self::Absent(_) => false,
        }
        .into()
    }
}
