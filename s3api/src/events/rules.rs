//! The document of PutBucketNotificationConfiguration: its checks, the rules that it stands for, and its stored form.

use super::{Dialect, TargetInfo, names};
use crate::{
    error::{ErrorCode, S3Error, S3Result},
    xml::{Element, XmlWriter},
};
use ashlar_runtime::{Rng, RngExt};
use ashlar_types::{event::EventRule, limits::KEY_MAX_LEN};
use std::collections::BTreeSet;

pub(crate) const ROOT: &str = "NotificationConfiguration";
/// As in S3. Every write of the bucket reads them all.
const RULES_MAX: usize = 100;
const ID_LEN_MAX: usize = 255;

/// The element of each kind of entry, that of its destination, and the word for the destination.
const KINDS: [(&str, &str, &str); 3] = [
    ("TopicConfiguration", "Topic", "topic"),
    ("QueueConfiguration", "Queue", "queue"),
    ("CloudFunctionConfiguration", "CloudFunction", "function"),
];

/// The names of the numbered elements of an error. Further destinations are not listed.
const ARGUMENTS: [(&str, &str); 3] = [
    ("ArgumentName1", "ArgumentValue1"),
    ("ArgumentName2", "ArgumentValue2"),
    ("ArgumentName3", "ArgumentValue3"),
];

pub(crate) struct Configuration<'a> {
    /// Each with its destination as the client wrote it.
    pub(crate) rules: Vec<(EventRule, &'a TargetInfo, String)>,
    pub(crate) document: String,
    /// The targets that expect a test event. Functions and receivers of MinIO's dialect do not know it.
    pub(crate) tested: BTreeSet<&'a str>,
    /// The parts that are accepted, but have no effect.
    pub(crate) warnings: BTreeSet<String>,
}

/// Each destination with what is wrong with it.
pub(crate) fn invalid_destinations(destinations: Vec<(String, String)>) -> S3Error {
    let mut message = "Unable to validate the following destination configurations".to_owned();
    // Command-line clients print only the message. For the ARNs of AWS it stays exactly that of AWS.
    if let Some((destination, why)) = destinations.iter().find(|(shown, _)| !shown.starts_with("arn:aws:")) {
        message = format!("{message}: {destination}: {why}");
    }
    let error = invalid(message);
    let numbered = ARGUMENTS.into_iter().zip(destinations);
    numbered.fold(error, |error, ((name, value), (destination, why))| {
        error.element(name, destination).element(value, why)
    })
}

pub(crate) fn read<'a>(
    root: &Element,
    targets: &'a [TargetInfo],
    rng: &dyn Rng,
) -> S3Result<Configuration<'a>> {
    if root.elements().len() > RULES_MAX {
        return Err(invalid(format!("A bucket can have at most {RULES_MAX} notification configurations.")));
    }
    let (mut xml, mut rules, mut unknown) = (XmlWriter::new(ROOT), Vec::new(), Vec::new());
    let (mut tested, mut warnings) = (BTreeSet::new(), BTreeSet::new());
    for (kind, field, word) in KINDS {
        for entry in root.children(kind) {
            let destination = entry.child(field).ok_or(ErrorCode::MalformedXML)?.trimmed();
            let target = find(targets, field, destination)?;
            let id = entry.child_text("Id").filter(|id| !id.is_empty());
            let id = id.map_or_else(|| format!("{:032x}", rng.u128()), str::to_owned);
            if id.len() > ID_LEN_MAX {
                return Err(invalid(format!("The Id of a configuration has at most {ID_LEN_MAX} bytes.")));
            }
            entry.child("Event").ok_or(ErrorCode::MalformedXML)?;
            let patterns = || entry.children("Event").map(Element::trimmed);
            let events = names::select(patterns(), target.map_or(Dialect::Aws, |target| target.dialect))?;
            // A URL with a query may hold a secret, so its ARN takes its place.
            let shown = target
                .filter(|_| destination.contains('?'))
                .map_or_else(|| destination.to_owned(), TargetInfo::arn);
            xml.open(kind).element("Id", &id).element(field, &shown);
            for pattern in patterns() {
                xml.element("Event", pattern);
                warnings.extend(names::never_sent(pattern));
            }
            let (prefix, suffix) = filter(entry, &mut xml)?;
            let only_filter =
                EventRule { prefix: prefix.clone(), suffix: suffix.clone(), ..EventRule::default() };
            if !only_filter.is_plain() && !only_filter.may_be_pattern() {
                let len = ashlar_types::event::PATTERN_LEN_MAX;
                warnings.insert(format!(
                    "a filter with several stars or over {len} bytes matches only literally"
                ));
            }
            if prefix.contains('?') || suffix.contains('?') {
                warnings.insert("? in a filter matches only a question mark".to_owned());
            }
            xml.close();
            match target {
                Some(target) => {
                    if target.dialect == Dialect::Aws && field != "CloudFunction" {
                        tested.insert(target.name.as_str());
                    }
                    rules.push((
                        EventRule { id, target: target.name.clone(), events, prefix, suffix },
                        target,
                        shown,
                    ));
                }
                None => unknown.push((shown, format!("The destination {word} does not exist"))),
            }
        }
    }
    if !unknown.is_empty() {
        return Err(invalid_destinations(unknown));
    }
    check_pairs(&rules)?;
    Ok(Configuration {
        rules,
        tested,
        warnings,
        document: String::from_utf8(xml.finish()).expect("the writer makes text of text"),
    })
}

fn invalid(message: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::InvalidArgument).message(message)
}

fn find<'a>(targets: &'a [TargetInfo], field: &str, destination: &str) -> S3Result<Option<&'a TargetInfo>> {
    // JD Cloud writes `NS:` before the URL.
    let url = destination.strip_prefix("NS:").unwrap_or(destination);
    if field == "Topic" && (url.starts_with("http://") || url.starts_with("https://")) {
        return Ok(targets.iter().find(|target| target.url.as_deref() == Some(url)));
    }
    if !destination.starts_with("arn:") || destination.split(':').count() < 6 {
        return Err(S3Error::invalid_argument(field, destination, "The ARN could not be parsed"));
    }
    Ok(targets.iter().find(|target| target.has_arn(destination)))
}

/// Returns the prefix and the suffix, and writes the filter.
fn filter(entry: &Element, xml: &mut XmlWriter) -> S3Result<(String, String)> {
    let Some(key) = entry.child("Filter").and_then(|filter| filter.child("S3Key")) else {
        return Ok(Default::default());
    };
    let (mut prefix, mut suffix) = (None, None);
    xml.open("Filter").open("S3Key");
    for rule in key.children("FilterRule") {
        let (Some(name), Some(value)) = (rule.child_text("Name"), rule.child_text("Value")) else {
            return Err(ErrorCode::MalformedXML.into());
        };
        let (slot, shown) = match name.to_ascii_lowercase().as_str() {
            "prefix" => (&mut prefix, "Prefix"),
            "suffix" => (&mut suffix, "Suffix"),
            _ => {
                let why = "filter rule name must be either prefix or suffix";
                return Err(S3Error::invalid_argument("FilterRule.Name", name, why));
            }
        };
        if value.len() > KEY_MAX_LEN {
            return Err(invalid(
                "Size of filter rule value cannot exceed 1024 bytes in UTF-8 representation",
            ));
        }
        if slot.replace(value.to_owned()).is_some() {
            return Err(invalid(format!(
                "Cannot specify more than one {} rule in a filter.",
                shown.to_lowercase()
            )));
        }
        // `mc` finds its filters only under the names that it sent.
        let is_minio = entry.elements().iter().any(|field| field.trimmed().starts_with("arn:minio:"));
        xml.open("FilterRule")
            .element("Name", if is_minio { name } else { shown })
            .element("Value", value)
            .close();
    }
    xml.close().close();
    Ok((prefix.unwrap_or_default(), suffix.unwrap_or_default()))
}

/// S3 refuses every overlap. MinIO allows it between different targets, and so do targets in its dialect.
fn check_pairs(rules: &[(EventRule, &TargetInfo, String)]) -> S3Result<()> {
    for (index, (rule, target, _)) in rules.iter().enumerate() {
        for (other, other_target, _) in &rules[..index] {
            if rule.id == other.id {
                return Err(S3Error::invalid_argument(
                    "Id",
                    &rule.id,
                    "Same ID used for multiple configurations. IDs must be unique.",
                ));
            }
            let may_overlap = rule.target != other.target
                && [target, other_target].iter().any(|target| target.dialect == Dialect::Minio);
            if rule.overlaps(other) && !may_overlap {
                // `mc event add --ignore-existing` looks for MinIO's words.
                return Err(invalid(if target.dialect == Dialect::Minio {
                    "An object key name filtering rule defined with overlapping prefixes, overlapping suffixes, or \
                     overlapping combinations of prefixes and suffixes for the same event types."
                } else {
                    "Configuration is ambiguously defined. Cannot have overlapping suffixes in two rules if the prefixes \
                     are overlapping for the same event type."
                }));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_the_url_of_a_registered_webhook() {
        let targets = [TargetInfo {
            name: "hook".to_owned(),
            kind: "webhook",
            dialect: Dialect::Aws,
            url: Some("https://example.com/hook".to_owned()),
            events_only: false,
        }];
        let is_found = |topic: &str| find(&targets, "Topic", topic).unwrap().is_some();
        assert!(is_found("https://example.com/hook") && is_found("NS:https://example.com/hook"));
        assert!(!is_found("NS:https://example.com/other"));
    }
}
