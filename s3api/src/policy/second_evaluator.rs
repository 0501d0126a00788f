//! A second evaluator of policies, straight from AWS's prose and over plain JSON, to hold the first one against.
//!
//! It shares nothing with it but the question, and is slow on purpose.

use super::*;
use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::{Value, json};
use std::collections::BTreeMap;

type Facts = BTreeMap<&'static str, Vec<&'static str>>;

struct Table(Facts);

impl Context for Table {
    fn values(&self, key: &str) -> Values<'_> {
        self.0.get(key).map_or(Values::Absent, |values| {
            Values::Are(values.iter().map(|value| Cow::Borrowed(*value)).collect())
        })
    }
}

fn like(pattern: &[u8], text: &[u8]) -> bool {
    match (pattern.first(), text.first()) {
        (None, None) => true,
        (Some(b'*'), _) => like(&pattern[1..], text) || (!text.is_empty() && like(pattern, &text[1..])),
        (Some(b'?'), Some(_)) => like(&pattern[1..], &text[1..]),
        (Some(a), Some(b)) if a == b => like(&pattern[1..], &text[1..]),
        _ => false,
    }
}

fn texts(value: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    value.as_array().map_or_else(|| vec![text(value)], |values| values.iter().map(text).collect())
}

fn any_like(patterns: &Value, text: &str) -> bool {
    texts(patterns)
        .iter()
        .any(|pattern| like(pattern.to_lowercase().as_bytes(), text.to_lowercase().as_bytes()))
}

fn applies(statement: &Value, user: &str, action: &str, resource: &str, facts: &Facts) -> bool {
    let listed = |names: &Value| match names.as_str() {
        Some(everybody) => everybody == "*",
        None => texts(&names["AWS"]).iter().any(|name| name == "*" || name == user),
    };
    let principal = match (&statement["Principal"], &statement["NotPrincipal"]) {
        (Value::Null, names) => !listed(names),
        (names, _) => listed(names),
    };
    let action = match (&statement["Action"], &statement["NotAction"]) {
        (Value::Null, patterns) => !any_like(patterns, action),
        (patterns, _) => any_like(patterns, action),
    };
    let conditions = statement["Condition"].as_object().into_iter().flatten();
    principal
        && action
        && any_like(&statement["Resource"], resource)
        && conditions.into_iter().all(|(operator, keys)| {
            let mut keys = keys.as_object().unwrap().iter();
            keys.all(|(key, wanted)| holds(operator, facts.get(key.as_str()), &texts(wanted)))
        })
}

fn holds(operator: &str, values: Option<&Vec<&'static str>>, wanted: &[String]) -> bool {
    let fits =
        |value: &str| match operator.trim_start_matches("ForAllValues:").trim_start_matches("ForAnyValue:") {
            "StringLike" | "StringLikeIfExists" => {
                wanted.iter().any(|text| like(text.as_bytes(), value.as_bytes()))
            }
            "StringEquals" => wanted.iter().any(|text| text == value),
            "StringNotEquals" => wanted.iter().all(|text| text != value),
            other => panic!("{other}"),
        };
    match (operator, values) {
        ("Null", values) => wanted[0] == values.is_none().to_string(),
        (operator, None) => {
            !operator.starts_with("ForAny")
                && (operator.starts_with("ForAll")
                    || operator.contains("Not")
                    || operator.ends_with("IfExists"))
        }
        (operator, Some(values)) if operator.starts_with("ForAll") => values.iter().all(|value| fits(value)),
        (operator, Some(values)) if operator.starts_with("ForAny") => values.iter().any(|value| fits(value)),
        (operator, Some(values)) if operator.contains("Not") => values.iter().all(|value| fits(value)),
        (_, Some(values)) => values.iter().any(|value| fits(value)),
    }
}

fn condition() -> impl Strategy<Value = Value> {
    let operator = select(vec![
        "StringEquals",
        "StringNotEquals",
        "StringLike",
        "StringLikeIfExists",
        "ForAllValues:StringEquals",
        "ForAnyValue:StringEquals",
        "ForAnyValue:StringNotEquals",
        "ForAllValues:StringNotEquals",
        "Null",
    ]);
    let key = select(vec!["aws:referer", "s3:prefix", "aws:username"]);
    (operator, key, vec(select(vec!["a", "b", "a*", "ab"]), 1..3), any::<bool>()).prop_map(
        |(operator, key, values, truth)| match operator {
            "Null" => json!({ "Null": { key: truth } }),
            operator => json!({ operator: { key: values } }),
        },
    )
}

fn statement() -> impl Strategy<Value = Value> {
    let principal = select(vec![json!("*"), json!({"AWS": "ann"}), json!({"AWS": ["bob", "ann"]})]);
    let action = select(vec![
        json!("s3:GetObject"),
        json!("s3:*"),
        json!(["s3:Get*", "s3:ListBucket"]),
        json!("*"),
        json!("s3:putobject"),
    ]);
    let resource = select(vec![
        json!("arn:aws:s3:::bucket/*"),
        json!("arn:aws:s3:::bucket"),
        json!("arn:aws:s3:::b*/a?"),
    ]);
    let negations = (any::<bool>(), any::<bool>(), any::<bool>());
    (principal, action, resource, negations, proptest::option::of(condition())).prop_map(
        |(principal, action, resource, (deny, not_principal, not_action), condition)| {
            let mut statement =
                json!({ "Effect": if deny { "Deny" } else { "Allow" }, "Resource": resource });
            statement[if deny && not_principal { "NotPrincipal" } else { "Principal" }] = principal;
            statement[if not_action { "NotAction" } else { "Action" }] = action;
            if let Some(condition) = condition {
                statement["Condition"] = condition;
            }
            statement
        },
    )
}

fn facts() -> impl Strategy<Value = Facts> {
    let values = || vec(select(vec!["a", "b", "ab"]), 1..3);
    let key = || proptest::option::of(values());
    (key(), key(), key()).prop_map(|(referer, prefix, username)| {
        let named = [("aws:referer", referer), ("s3:prefix", prefix), ("aws:username", username)];
        named.into_iter().filter_map(|(key, values)| values.map(|values| (key, values))).collect()
    })
}

fn verdict(statements: &[Value], facts: &Facts, user: &str, action: &str, resource: &str) -> Verdict {
    let text = json!({ "Version": "2012-10-17", "Statement": statements }).to_string();
    let policy = Policy::parse(&text, PolicyOf::Bucket("bucket")).unwrap();
    let principal = if user.is_empty() { Principal::Anonymous } else { Principal::User(user) };
    policy.evaluate(&Question { principal, action, resource, context: &Table(facts.clone()) })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn both_evaluators_agree(
        statements in vec(statement(), 1..5),
        facts in facts(),
        user in select(vec!["ann", "bob", "eve", ""]),
        action in select(vec!["s3:GetObject", "s3:PutObject", "s3:ListBucket"]),
        resource in select(vec!["arn:aws:s3:::bucket", "arn:aws:s3:::bucket/ab", "arn:aws:s3:::bucket/x/y"]),
    ) {
        let of = |effect: &str| statements.iter().any(|statement| {
            statement["Effect"] == effect && applies(statement, user, action, resource, &facts)
        });
        let found = verdict(&statements, &facts, user, action, resource);
        prop_assert_eq!(found, Verdict { denied: of("Deny").into(), allowed: of("Allow").into() });
    }

    #[test]
    fn statements_in_any_order_say_the_same_and_a_deny_allows_nothing(
        mut statements in vec(statement(), 1..5),
        facts in facts(),
        added in statement(),
    ) {
        let ask = |statements: &[Value]| {
            verdict(statements, &facts, "ann", "s3:GetObject", "arn:aws:s3:::bucket/ab")
        };
        let before = ask(&statements);
        statements.reverse();
        prop_assert_eq!(ask(&statements), before);
        let mut added = added;
        if added["Effect"] == "Allow" {
            added["Effect"] = json!("Deny");
        }
        statements.push(added);
        let after = ask(&statements);
        prop_assert_eq!(after.allowed, before.allowed);
        prop_assert!(after.denied >= before.denied);
    }
}

#[test]
fn what_would_not_be_enforced_is_refused() {
    let statement = |field: &str, value: Value| {
        let mut statement = json!({
            "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*"
        });
        statement[field] = value;
        Policy::parse(&json!({ "Statement": statement }).to_string(), PolicyOf::Bucket("bucket")).is_ok()
    };
    assert!(statement("Sid", json!("a")));
    for (field, value) in [
        ("Effect", json!("allow")),
        ("Unknown", json!(1)),
        ("Principal", json!("ann")),
        ("Principal", json!({"AWS": "a*"})),
        ("Principal", json!({"Robot": "ann"})),
        ("NotPrincipal", json!("*")),
        ("Action", json!("GetObject")),
        ("Action", json!([])),
        ("Resource", json!("arn:aws:s3:::other/*")),
        ("Resource", json!("bucket/*")),
        ("Condition", json!({"StringEqual": {"aws:referer": "a"}})),
        ("Condition", json!({"IpAddress": {"aws:SourceIp": "10.0.0.0/33"}})),
        ("Condition", json!({"StringEquals": {"aws:referer": []}})),
    ] {
        assert!(!statement(field, value.clone()), "{field}: {value}");
    }
    let twice = r#"{"Statement":{"Effect":"Deny","Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::bucket"}}"#;
    let condition = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::bucket",
        "Condition":{"Bool":{"aws:SecureTransport":true,"aws:SecureTransport":false}}}}"#;
    for text in [twice, condition, "", "[]", "{}", r#"{"Version":"2030-01-01","Statement":[]}"#] {
        assert!(Policy::parse(text, PolicyOf::Bucket("bucket")).is_err(), "{text}");
    }
}

#[test]
fn numbers_dates_networks_and_truths() {
    let holds = |operator: &str, key: &'static str, wanted: &str, value: &'static str| {
        let condition =
            condition::Condition::parse(operator, key, vec![wanted.to_owned()], pattern::Variables::Filled)
                .unwrap();
        condition.holds(&Table(Facts::from([(key, vec![value])]))) == Known::Yes
    };
    for (operator, wanted, value, expected) in [
        ("NumericLessThanEquals", "10", "10", true),
        ("NumericLessThan", "10", "10", false),
        ("NumericGreaterThan", "10", "11", true),
        ("NumericNotEquals", "10", "10", false),
        ("NumericEquals", "10", "ten", false),
        ("DateGreaterThan", "2026-01-01T00:00:00Z", "2026-01-01T00:00:01.000Z", true),
        ("DateLessThan", "2026-01-01", "2026-01-01T00:00:01.000Z", false),
        ("Bool", "true", "true", true),
        ("Bool", "false", "true", false),
        ("IpAddress", "10.1.0.0/16", "10.1.200.7", true),
        ("IpAddress", "10.1.0.0/16", "10.2.0.7", false),
        ("IpAddress", "10.1.0.0/16", "::ffff:10.1.0.7", true),
        ("IpAddress", "0.0.0.0/0", "2001:db8::1", false),
        ("IpAddress", "2001:db8::/32", "2001:db8::1", true),
        ("NotIpAddress", "10.1.0.0/16", "10.2.0.7", true),
        ("StringEqualsIgnoreCase", "Ann", "aNN", true),
        ("StringEquals", "a*", "ab", false),
        ("ArnLike", "arn:aws:s3:*", "arn:aws:s3:::x", true),
    ] {
        assert_eq!(holds(operator, "aws:x", wanted, value), expected, "{operator} {wanted} {value}");
    }
}

#[test]
fn public_is_what_names_nobody() {
    let public = |principal: Value, condition: Value| {
        let text = json!({ "Statement": {
            "Effect": "Allow", "Principal": principal, "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::bucket/*", "Condition": condition,
        }});
        Policy::parse(&text.to_string(), PolicyOf::Bucket("bucket")).unwrap().is_public()
    };
    assert!(public(json!("*"), json!({})));
    assert!(public(json!({"AWS": ["ann", "*"]}), json!({"StringLike": {"aws:referer": "http://a/*"}})));
    assert!(public(json!("*"), json!({"IpAddress": {"aws:SourceIp": "0.0.0.0/1"}})));
    assert!(public(json!("*"), json!({"StringLike": {"aws:username": "a*"}})));
    assert!(!public(json!("*"), json!({"IpAddress": {"aws:SourceIp": "10.0.0.0/32"}})));
    assert!(!public(json!({"AWS": "ann"}), json!({})));
}
