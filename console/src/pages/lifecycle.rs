//! One lifecycle rule: in words, as the fields of a form, and as XML.

use crate::{
    client::{field, parse},
    format::{counted, iso_time, name, size},
    problem::{Problem, Result},
    view::{badge, form},
    visit::Visit,
};
use ashlar_member::size::parse_size;
use ashlar_s3api::xml::Element;
use ashlar_types::StorageClass;
use maud::{Markup, html};
use std::collections::BTreeMap;

/// The texts of a form, by field. None is empty.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Values(BTreeMap<&'static str, String>);

/// The fields, with their paths in a rule whose filter is flattened. `#1` is the second element of its name.
const FIELDS: [(&str, &str); 16] = [
    ("id", "ID"),
    ("prefix", "Prefix"),
    ("larger", "ObjectSizeGreaterThan"),
    ("smaller", "ObjectSizeLessThan"),
    ("move", "Transition/Days"),
    ("class", "Transition/StorageClass"),
    ("move2", "Transition#1/Days"),
    ("class2", "Transition#1/StorageClass"),
    ("days", "Expiration/Days"),
    ("markers", "Expiration/ExpiredObjectDeleteMarker"),
    ("move3", "NoncurrentVersionTransition/NoncurrentDays"),
    ("class3", "NoncurrentVersionTransition/StorageClass"),
    ("older", "NoncurrentVersionExpiration/NoncurrentDays"),
    ("newer", "NoncurrentVersionExpiration/NewerNoncurrentVersions"),
    ("uploads", "AbortIncompleteMultipartUpload/DaysAfterInitiation"),
    ("status", "Status"),
];
const MOVES: [(&str, &str); 3] = [("move", "class"), ("move2", "class2"), ("move3", "class3")];

impl Values {
    fn get(&self, field: &str) -> &str {
        self.0.get(field).map_or("", String::as_str)
    }

    fn has(&self, field: &str) -> bool {
        self.0.contains_key(field)
    }

    fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        self.get("tags")
            .lines()
            .filter(|line| !line.trim().is_empty())
            .map(|line| line.split_once('=').unwrap_or((line, "")))
    }
}

/// The elements of a rule, with the conditions of its filter in place of the filter.
fn parts(rule: &Element) -> Vec<&Element> {
    let flat = |part| if matches!(Element::name(part), "Filter" | "And") { parts(part) } else { vec![part] };
    rule.elements().iter().flat_map(flat).collect()
}

/// Every text of a rule with its path, sorted.
fn leaves(rule: &Element) -> Vec<(String, String)> {
    let (mut all, mut seen) = (Vec::new(), BTreeMap::<&str, usize>::new());
    for part in parts(rule) {
        let count = seen.entry(part.name()).or_default();
        let path = if *count == 0 { part.name().to_owned() } else { format!("{}#{count}", part.name()) };
        *count += 1;
        all.extend(
            part.elements().iter().map(|leaf| (format!("{path}/{}", leaf.name()), leaf.text().to_owned())),
        );
        all.extend(part.elements().is_empty().then(|| (path, part.text().to_owned())));
    }
    all.retain(|(_, text)| !text.is_empty());
    all.sort();
    all
}

/// `None` if saving the form would change the rule.
pub(super) fn values(original: &Element) -> Option<Values> {
    let found = leaves(original);
    let known = FIELDS
        .into_iter()
        .filter_map(|(name, path)| Some((name, found.iter().find(|(own, _)| own == path)?.1.clone())));
    let mut values = Values(known.filter(|(name, text)| (*name, &**text) != ("markers", "false")).collect());
    let tags = parts(original).into_iter().filter(|part| part.name() == "Tag");
    let tags: String = tags.map(|tag| format!("{}={}\n", field(tag, "Key"), field(tag, "Value"))).collect();
    values.0.extend((!tags.is_empty()).then_some(("tags", tags)));
    let is_typeable = found.iter().all(|(path, text)| {
        !text.contains(char::is_control) && (!path.starts_with("Tag") || text.trim() == text)
    });
    let rebuilt = leaves(&parse(rule(&values).0.as_bytes()).ok()?);
    (is_typeable
        && rebuilt.iter().eq(found.iter().filter(|(path, text)| text != "false" || path != FIELDS[9].1)))
    .then_some(values)
}

/// What the user has entered.
pub(super) fn typed(visit: &Visit) -> Result<Values> {
    let mut values = Values::default();
    for name in FIELDS.map(|(name, _)| name).into_iter().chain(["tags"]).filter(|name| visit.has(name)) {
        let text = match name {
            "tags" => {
                let lines = visit.get(name).lines().filter(|line| !line.trim().is_empty());
                let tag = |line: &str| {
                    line.split_once('=').map(|(key, value)| format!("{}={}\n", key.trim(), value.trim()))
                };
                lines
                    .map(tag)
                    .collect::<Option<_>>()
                    .ok_or_else(|| Problem::invalid("Write each tag as `NAME=VALUE`."))?
            }
            "id" | "prefix" | "class" | "class2" | "class3" | "status" => visit.get(name).to_owned(),
            "markers" => "true".to_owned(),
            "larger" | "smaller" => {
                let text = visit.typed(name);
                text.parse().or_else(|_| parse_size(&text)).map_err(Problem::invalid)?.to_string()
            }
            _ if visit.typed(name).is_empty() => continue,
            _ => visit.number::<u32>(name)?.to_string(),
        };
        values.0.insert(name, text);
    }
    if values.has("days") && values.has("markers") {
        return Err(Problem::invalid(
            "A rule that deletes objects removes those delete markers anyway. Choose one of the two.",
        ));
    } else if values.has("newer") && !values.has("older") {
        return Err(Problem::invalid(
            "To keep the newest older versions, also say after how many days the others are deleted.",
        ));
    }
    Ok(values)
}

pub(super) fn rule(of: &Values) -> Markup {
    let conditions = html! {
        @if of.has("prefix") { Prefix { (of.get("prefix")) } }
        @for (key, value) in of.tags() { Tag { Key { (key) } Value { (value) } } }
        @if of.has("larger") { ObjectSizeGreaterThan { (of.get("larger")) } }
        @if of.has("smaller") { ObjectSizeLessThan { (of.get("smaller")) } }
    };
    let count =
        of.tags().count() + ["prefix", "larger", "smaller"].into_iter().filter(|name| of.has(name)).count();
    html! {
        Rule {
            @if of.has("id") { ID { (of.get("id")) } }
            Filter { @match count { 0 => Prefix {}, 1 => (conditions), _ => And { (conditions) }, } }
            Status { (if of.has("status") { of.get("status") } else { "Enabled" }) }
            @for (days, class) in MOVES[..2].iter().filter(|(days, _)| of.has(days)) {
                Transition { Days { (of.get(days)) } StorageClass { (of.get(class)) } }
            }
            @if of.has("days") || of.has("markers") {
                Expiration {
                    @if of.has("days") { Days { (of.get("days")) } }
                    @if of.has("markers") { ExpiredObjectDeleteMarker { "true" } }
                }
            }
            @if of.has("move3") {
                NoncurrentVersionTransition { NoncurrentDays { (of.get("move3")) } StorageClass { (of.get("class3")) } }
            }
            @if of.has("older") || of.has("newer") {
                NoncurrentVersionExpiration {
                    @if of.has("older") { NoncurrentDays { (of.get("older")) } }
                    @if of.has("newer") { NewerNoncurrentVersions { (of.get("newer")) } }
                }
            }
            @if of.has("uploads") { AbortIncompleteMultipartUpload { DaysAfterInitiation { (of.get("uploads")) } } }
        }
    }
}

pub(super) fn fields(of: &Values) -> Vec<Markup> {
    let text = |label, name, hint| form::optional(label, name, of.get(name), hint);
    let class = |label, name| {
        let chosen = if of.has(name) { of.get(name) } else { StorageClass::StandardIa.name() };
        let known = StorageClass::ALL[2..].iter().map(|class| class.name());
        form::choice(
            label,
            name,
            known.clone().chain(Some(chosen).filter(|own| !known.clone().any(|name| name == *own))),
            chosen,
        )
    };
    let group = |title, names: &[&str], fields: Vec<Markup>| {
        form::further(title, names.iter().any(|name| of.has(name)), fields)
    };
    let filters = vec![
        form::lines("With these tags, one NAME=VALUE in each line", "tags", of.get("tags"), "any"),
        text("Larger than", "larger", "such as 1 MiB"),
        text("Smaller than", "smaller", "any size"),
    ];
    let moves = vec![
        text("Move objects after days", "move", "never"),
        class("To the class", "class"),
        text("Move them again after days", "move2", "never"),
        class("Then to the class", "class2"),
    ];
    let older = vec![
        text("Delete older versions after days", "older", "never"),
        text("But keep the newest", "newer", "none"),
        text("Move older versions after days", "move3", "never"),
        class("Older versions to the class", "class3"),
        form::ticked("Remove delete markers that have no versions left", "markers", of.has("markers")),
    ];
    vec![
        text("Key prefix", "prefix", "all keys"),
        text("Delete objects after days", "days", "never"),
        text("Abort uploads after days", "uploads", "never"),
        text("Name of the rule", "id", "generated"),
        form::choice(
            "State",
            "status",
            ["Enabled", "Disabled"],
            if of.has("status") { of.get("status") } else { "Enabled" },
        ),
        group("Only some objects", &["tags", "larger", "smaller"], filters),
        group("Move to a cheaper storage class", &["move"], moves),
        group("Older versions", &["older", "newer", "move3", "markers"], older),
    ]
}

fn when(action: &Element) -> Markup {
    let days = ["Days", "NoncurrentDays", "DaysAfterInitiation"]
        .into_iter()
        .find_map(|name| field(action, name).parse::<u64>().ok());
    html! {
        @if let Some(days) = days { " after " (counted(days, "day")) }
        @if action.child("Date").is_some() { " from " (iso_time(field(action, "Date"))) }
        @if let Some(newer) = action.child_text("NewerNoncurrentVersions") { ", but not the newest " (newer) }
    }
}

pub(super) fn described(rule: &Element) -> Markup {
    let (parts, bytes) = (parts(rule), |part: &Element| part.text().parse().map(size).unwrap_or_default());
    let conditions = html! {
        @for part in &parts {
            @match part.name() {
                "Prefix" if !part.text().is_empty() => { " that begin with " strong { (name(part.text())) } }
                "Tag" => { " with the tag " strong { (name(field(part, "Key"))) "=" (name(field(part, "Value"))) } }
                "ObjectSizeGreaterThan" => { " over " (bytes(part)) }
                "ObjectSizeLessThan" => { " under " (bytes(part)) }
                _ => {}
            }
        }
    };
    html! {
        @if conditions.0.is_empty() { "For all objects:" } @else { "For objects" (conditions) ":" }
        @if field(rule, "Status") != "Enabled" { " " (badge("disabled")) }
        ul {
            @for part in &parts {
                @let class = html! { strong { (name(field(part, "StorageClass"))) } };
                @match part.name() {
                    "Transition" => li { "Move them to " (class) (when(part)) "." },
                    "Expiration" if field(part, "ExpiredObjectDeleteMarker") == "true" => li { "Remove delete markers that have no versions left." },
                    "Expiration" if part.child("ExpiredObjectDeleteMarker").is_none() => li { "Delete them" (when(part)) "." },
                    "NoncurrentVersionTransition" => li { "Move older versions to " (class) (when(part)) "." },
                    "NoncurrentVersionExpiration" => li { "Delete older versions" (when(part)) "." },
                    "AbortIncompleteMultipartUpload" => li { "Abort unfinished uploads" (when(part)) "." },
                    _ => {}
                }
            }
        }
        small { (name(field(rule, "ID"))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_editable(parts: &str) -> bool {
        values(&parse(format!("<Rule><Status>Disabled</Status>{parts}</Rule>").as_bytes()).unwrap()).is_some()
    }

    #[test]
    fn only_a_rule_that_the_form_keeps_whole_can_be_edited() {
        let moved = |days| {
            format!("<Transition><Days>{days}</Days><StorageClass>GLACIER</StorageClass></Transition>")
        };
        let tagged = |key| {
            format!(
                "<Filter><And><Prefix> a</Prefix><Tag><Key>{key}</Key><Value>b=c</Value></Tag></And></Filter>"
            )
        };
        assert!(is_editable(&[tagged("k"), moved(1), moved(2)].concat()));
        assert!(is_editable("<Prefix></Prefix><Expiration><Days>3</Days></Expiration>"));
        assert!(!is_editable(&[moved(1), moved(2), moved(3)].concat()));
        assert!(!is_editable(&tagged("k=")));
        assert!(!is_editable("<Expiration><Date>2030-01-01T00:00:00Z</Date></Expiration>"));
    }
}
