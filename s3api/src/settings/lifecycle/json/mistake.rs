//! Finds the rule and the field for which a lifecycle JSON file was refused.
//!
//! This only words the error. The XML reader alone decides what is accepted.

use super::{LISTS, element_name, items, read_object, schema};
use crate::{
    error::{ErrorCode, S3Error},
    http_date,
    settings::lifecycle::RULES_MAX,
    xml::schema::{Content, Schema, Times, meant},
};
use ashlar_types::StorageClass;
use serde_json::{Map, Value};

/// Characters of a name or a value that a message repeats.
const SHOWN_LEN_MAX: usize = 64;

type Fields = Map<String, Value>;

/// `error` is the XML reader's refusal of the whole file.
pub(super) fn find(root: &Fields, error: &S3Error) -> String {
    check_file(root).err().unwrap_or_else(|| reason(error))
}

fn check_file(root: &Fields) -> Result<(), String> {
    let mut rules = Vec::new();
    for (field, value) in root {
        let rule_schema = field_schema(schema(), "", field)?;
        rules.extend(items(value).iter().map(|rule| (rule_schema, rule)));
    }
    if !(1..=RULES_MAX).contains(&rules.len()) {
        return Err(format!("`Rules` must be a list of 1 to {RULES_MAX} rules"));
    }
    let mut ids = Vec::new();
    for ((rule_schema, rule), number) in rules.into_iter().zip(1..) {
        let id = rule.get("ID").and_then(Value::as_str).map(str::trim).filter(|id| !id.is_empty());
        let name = match id {
            Some(id) => format!("rule {number} ({:?})", shown(id)),
            None => format!("rule {number}"),
        };
        check_rule(rule_schema, rule).map_err(|problem| format!("{name}: {problem}"))?;
        if let Some(first) = ids.iter().position(|known| id.is_some() && *known == id) {
            return Err(format!("{name}: `ID` must be unique, but rule {} has the same one", first + 1));
        }
        ids.push(id);
    }
    Ok(())
}

fn check_rule(rule_schema: &Schema, rule: &Value) -> Result<(), String> {
    let Err(error) = read_object(&Fields::from_iter([("Rules".to_owned(), rule.clone())])) else {
        return Ok(());
    };
    check_object(rule_schema, "", rule)?;
    Err(reason(&error))
}

/// The XML reader's own message, where it says more than that the XML is malformed.
fn reason(error: &S3Error) -> String {
    if error.code == ErrorCode::MalformedXML {
        return "a field has a value that is not allowed".to_owned();
    }
    // The caller names the rule.
    error.message.split(" (rule \"").next().unwrap_or_default().to_owned()
}

/// `path` leads from the rule to the object, as in `Transitions[0]`; it is empty for the rule itself.
fn check_object(schema: &Schema, path: &str, object: &Value) -> Result<(), String> {
    let subject = if path.is_empty() { "the rule".to_owned() } else { format!("`{path}`") };
    let fields = object.as_object().ok_or_else(|| format!("{subject} must be an object: {{...}}"))?;
    for (field, value) in fields {
        let (child, path) = (field_schema(schema, path, field)?, joined(path, field));
        if child.times == Times::Once && items(value).len() > 1 {
            return Err(format!("`{path}` cannot have several values"));
        }
        for (index, item) in items(value).iter().enumerate() {
            let path = if value.is_array() { format!("{path}[{index}]") } else { path.clone() };
            if matches!(child.content, Content::Elements(_)) {
                check_object(child, &path, item)?;
            } else if let Some(expected) = expected_instead(schema.name, child.name, item) {
                return Err(format!("`{path}` must be {expected}, not {}", shown(&item.to_string())));
            }
        }
    }
    match missing(schema.name, fields) {
        Some(requirement) => Err(format!("{subject} {requirement}")),
        None => Ok(()),
    }
}

fn field_schema(parent: &Schema, path: &str, field: &str) -> Result<&'static Schema, String> {
    let known: &'static [Schema] = if let Content::Elements(known) = parent.content { known } else { &[] };
    let named = |name: &str| known.iter().find(|schema| schema.name == name);
    named(element_name(field)).ok_or_else(|| {
        let advice = match meant(field, known).and_then(named) {
            Some(schema) => format!("did you mean `{}`?", field_name(schema)),
            None => format!("expected one of {}", Vec::from_iter(known.iter().map(field_name)).join(", ")),
        };
        format!("unknown field `{}`; {advice}", joined(path, &shown(field)))
    })
}

fn field_name(schema: &Schema) -> &'static str {
    let list = LISTS.iter().find(|(_, element)| schema.times == Times::Often && *element == schema.name);
    list.map_or(schema.name, |(list, _)| list)
}

/// What a field must hold, if it holds something else.
fn expected_instead(parent: &str, field: &str, value: &Value) -> Option<String> {
    let text = value.as_str().map_or_else(|| value.to_string(), |text| text.trim().to_owned());
    let is_at_least = |min| text.parse::<u32>().is_ok_and(|number| number >= min);
    let (is_valid, expected) = match field {
        "Status" => (matches!(&*text, "Enabled" | "Disabled"), r#""Enabled" or "Disabled""#),
        "Days" | "NoncurrentDays" if parent.ends_with("Transition") => (is_at_least(0), "a whole number"),
        "Days" | "NoncurrentDays" | "DaysAfterInitiation" | "NewerNoncurrentVersions" => {
            (is_at_least(1), "a whole number of at least 1")
        }
        "ObjectSizeGreaterThan" | "ObjectSizeLessThan" => (text.parse::<u64>().is_ok(), "a number of bytes"),
        "ExpiredObjectDeleteMarker" => (text.to_ascii_lowercase().parse::<bool>().is_ok(), "true or false"),
        "Date" => {
            let midnight = format!("{text}T00:00:00Z");
            let date = http_date::parse_iso(&text).or_else(|| http_date::parse_iso(&midnight));
            (date.is_some(), r#"a date such as "2030-01-31""#)
        }
        "StorageClass" => {
            let targets = || StorageClass::ALL.into_iter().filter(|class| *class != StorageClass::Standard);
            let is_target = targets().any(|class| StorageClass::parse(&text) == Some(class));
            let names = Vec::from_iter(targets().map(|class| class.name())).join(", ");
            return (!is_target).then(|| format!("one of {names}"));
        }
        _ => (!value.is_object() && !value.is_null(), "a string"),
    };
    (!is_valid).then(|| expected.to_owned())
}

/// The requirement on the combination of its fields that an object does not meet.
fn missing(element: &str, fields: &Fields) -> Option<&'static str> {
    let has = |name: &str| fields.contains_key(name);
    let has_one = |names: &[&str]| names.iter().filter(|name| has(name)).count() == 1;
    Some(match element {
        "Rule" if !has("Status") => r#"needs `Status`: "Enabled" or "Disabled""#,
        "Rule" if has("Filter") && has("Prefix") => "cannot have both `Filter` and `Prefix`",
        "Rule" if !has("Filter") && !has("Prefix") => r#"needs `Filter`; "Filter": {} matches all objects"#,
        "Filter" if fields.len() > 1 => "can have only one field; combine several conditions in `And`",
        "Tag" if !has("Key") || !has("Value") => "needs `Key` and `Value`",
        "Expiration" if !has_one(&["Days", "Date", "ExpiredObjectDeleteMarker"]) => {
            "needs exactly one of `Days`, `Date` and `ExpiredObjectDeleteMarker`"
        }
        "Transition" if !has_one(&["Days", "Date"]) => "needs exactly one of `Days` and `Date`",
        "Transition" | "NoncurrentVersionTransition" if !has("StorageClass") => "needs `StorageClass`",
        "NoncurrentVersionExpiration" | "NoncurrentVersionTransition" if !has("NoncurrentDays") => {
            "needs `NoncurrentDays`"
        }
        "AbortIncompleteMultipartUpload" if !has("DaysAfterInitiation") => "needs `DaysAfterInitiation`",
        _ => return None,
    })
}

fn joined(path: &str, field: &str) -> String {
    if path.is_empty() { field.to_owned() } else { format!("{path}.{field}") }
}

fn shown(text: &str) -> String {
    text.chars().take(SHOWN_LEN_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::super::read;
    use serde_json::{Value, json};

    /// The error for a file of two valid rules, with one field of the second replaced or, by `null`, removed.
    fn error_with(field: &str, value: &Value) -> String {
        let rule = |id| json!({ "ID": id, "Status": "Enabled", "Filter": {}, "Expiration": { "Days": 30 } });
        let mut second = rule("logs");
        second[field] = value.clone();
        second.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        read(&json!({ "Rules": [rule("first"), second] }).to_string()).unwrap_err()
    }

    #[test]
    fn an_error_names_the_rule_and_the_field() {
        let to = |class, days| json!([{ "Days": days, "StorageClass": class }]);
        for (field, value, expected) in [
            ("Status", json!("on"), r#"`Status` must be "Enabled" or "Disabled", not "on""#),
            ("Status", Value::Null, "the rule needs `Status`"),
            ("Filter", Value::Null, "the rule needs `Filter`"),
            ("Prefix", json!("a/"), "the rule cannot have both `Filter` and `Prefix`"),
            ("Filter", json!({ "Prefix": "a", "ObjectSizeLessThan": 9 }), "`Filter` can have only one"),
            ("Filter", json!({ "And": { "Tags": [{ "Key": "k" }] } }), "`Filter.And.Tags[0]` needs `Key`"),
            ("Filter", json!({ "Prefix": ["a", "b"] }), "`Filter.Prefix` cannot have several values"),
            (
                "Filter",
                json!({ "ObjectSizeLessThan": "1MB" }),
                "`Filter.ObjectSizeLessThan` must be a number",
            ),
            ("Expiration", json!(30), "`Expiration` must be an object"),
            ("Expiration", json!({}), "`Expiration` needs exactly one of"),
            ("Expiration", json!({ "days": 1 }), "unknown field `Expiration.days`; did you mean `Days`?"),
            ("Expiration", json!({ "Days": 1.5 }), "`Expiration.Days` must be a whole number of at least 1"),
            ("Expiration", json!({ "Days": 0 }), "`Expiration.Days` must be a whole number of at least 1"),
            ("Expiration", json!({ "Date": "soon" }), "`Expiration.Date` must be a date"),
            ("Expiration", Value::Null, "At least one action"),
            ("transitions", json!([{}]), "unknown field `transitions`; did you mean `Transitions`?"),
            ("a b", json!(1), "unknown field `a b`; expected one of ID, Status"),
            ("Transitions", to("COLD", 1), "`Transitions[0].StorageClass` must be one of"),
            ("Transitions", to("GLACIER", 60), "'Days' in the Expiration action must be greater"),
            (
                "NoncurrentVersionExpiration",
                json!({}),
                "`NoncurrentVersionExpiration` needs `NoncurrentDays`",
            ),
        ] {
            let error = error_with(field, &value);
            assert!(error.starts_with(&format!("rule 2 (\"logs\"): {expected}")), "{field} {value}: {error}");
            assert!(!error.contains("XML") && !error.contains("(rule "), "{error}");
        }
        assert_eq!(
            error_with("ID", &json!("first")),
            r#"rule 2 ("first"): `ID` must be unique, but rule 1 has the same one"#
        );
    }

    #[test]
    fn an_error_outside_the_rules_describes_the_file() {
        for (file, expected) in [
            ("{", "the file is not valid JSON"),
            ("[]", "the file must hold an object"),
            ("{}", "`Rules` must be a list of 1 to 1000 rules"),
            (r#"{"rules": [{}]}"#, "unknown field `rules`; "),
            (r#"{"Rules": [7]}"#, "rule 1: the rule must be an object"),
        ] {
            let error = read(file).unwrap_err();
            assert!(error.starts_with(expected), "{file}: {error}");
        }
    }
}
