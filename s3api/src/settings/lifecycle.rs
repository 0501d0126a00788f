//! When objects expire, as a bucket's owner sets it
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/intro-lifecycle-rules.html>).
//!
//! Owns the document and the answer to "when will this object expire". Nothing is deleted here.

mod calendar;
mod check;
pub mod expiry;
mod json;

use super::{Document, word};
use crate::{
    error::{ErrorCode, S3Error, S3Result},
    headers::tagging::{self, Tagged},
    http_date,
    xml::{Element, XmlWriter},
};
use ashlar_types::{ObjectKey, Timestamp, VersionInfo};
use calendar::Calendar;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const RULES_MAX: usize = 1000;
const ID_LEN_MAX: usize = 255;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lifecycle {
    rules: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    id: String,
    enabled: bool,
    filter: Filter,
    expiration: Option<Expiration>,
    noncurrent_expiration: Option<Noncurrent>,
    abort_uploads_after_days: Option<u32>,
    transitions: Vec<Transition>,
    noncurrent_transitions: Vec<NoncurrentTransition>,
}

/// Which objects a rule is about: all that fit every part of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Filter {
    form: FilterForm,
    prefix: Option<String>,
    tags: Vec<(String, String)>,
    size_greater_than: Option<u64>,
    size_less_than: Option<u64>,
}

/// How the document says it; answered the same way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FilterForm {
    /// A `Prefix` beside `Status`, as older clients send it.
    #[default]
    Prefix,
    Filter,
    And,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Expiration {
    when: Option<When>,
    /// A delete marker without versions behind it goes.
    delete_marker: Option<bool>,
}

/// The order means something only between two of the same kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum When {
    Days(u32),
    /// Midnight, UTC.
    Date(Timestamp),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Noncurrent {
    days: u32,
    newer: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Transition {
    when: When,
    class: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct NoncurrentTransition {
    at: Noncurrent,
    class: String,
}

/// What rules ask of an object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiring<'a> {
    pub(crate) key: &'a ObjectKey,
    pub(crate) tags: &'a [(String, String)],
    pub(crate) size: u64,
    pub(crate) last_modified: Timestamp,
}

impl<'a> Expiring<'a> {
    pub(crate) fn of(info: &'a VersionInfo) -> Self {
        let VersionInfo { key, size, last_modified, metadata, .. } = info;
        Self { key, tags: &metadata.tags, size: *size, last_modified: *last_modified }
    }
}

/// A rule's id in a header.
pub(crate) fn encoded_id(id: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(id, ENCODED).to_string()
}

impl Lifecycle {
    /// The value of `x-amz-expiration`: the rule that expires the object first, and when.
    pub(crate) fn expiration(&self, object: Expiring<'_>) -> Option<String> {
        let expiring = self.rules.iter().filter(|rule| rule.enabled && rule.filter.fits(object));
        let dated = expiring.filter_map(|rule| {
            let date = match rule.expiration?.when? {
                When::Date(date) => date,
                When::Days(days) => Calendar::REAL.after(object.last_modified, days),
            };
            Some((date, rule))
        });
        let (date, rule) = dated.min_by_key(|(date, _)| *date)?;
        // The id is any text of its author's; a header takes less.
        let id = encoded_id(&rule.id);
        Some(format!("expiry-date=\"{}\", rule-id=\"{id}\"", http_date::format_http(date)))
    }
}

impl Filter {
    fn has_prefix(&self, key: &ObjectKey) -> bool {
        self.prefix.as_ref().is_none_or(|prefix| key.as_str().starts_with(prefix.as_str()))
    }

    /// Asks for nothing but a prefix.
    fn is_about_keys(&self) -> bool {
        self.tags.is_empty() && self.size_greater_than.is_none() && self.size_less_than.is_none()
    }

    fn names_sizes(&self) -> bool {
        self.size_greater_than.is_some() || self.size_less_than.is_some()
    }

    fn fits(&self, object: Expiring<'_>) -> bool {
        self.has_prefix(object.key)
            && self.tags.iter().all(|tag| object.tags.contains(tag))
            && self.size_greater_than.is_none_or(|size| object.size > size)
            && self.size_less_than.is_none_or(|size| object.size < size)
    }
}

impl Document for Lifecycle {
    const NAME: &'static str = "lifecycle";
    const ROOT: &'static str = "LifecycleConfiguration";
    const ABSENT: ErrorCode = ErrorCode::NoSuchLifecycleConfiguration;

    fn read(root: &Element) -> S3Result<Self> {
        Self::read_as(root, Parts::InAnd)
    }

    fn write(&self, xml: &mut XmlWriter) {
        for rule in &self.rules {
            rule.write(xml);
        }
    }
}

/// Where several parts of a filter may stand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Parts {
    InAnd,
    /// Beside each other too, as the conformance suite has them.
    Anywhere,
}

impl Lifecycle {
    /// A new rule says which objects it is for. One that does not, and was kept by an earlier build, stays readable.
    pub(crate) fn read_new(root: &Element, parts: Parts) -> S3Result<Self> {
        let says_for_which = |rule: &Element| rule.child("Filter").or_else(|| rule.child("Prefix")).is_some();
        if !root.children("Rule").all(says_for_which) {
            return Err(S3Error::new(ErrorCode::MalformedXML).message(
                "A rule needs a Filter or a Prefix. For all objects of the bucket it is an empty one: <Filter/>",
            ));
        }
        let read = Self::read_as(root, parts)?;
        read.rules.iter().try_for_each(check::new_rule)?;
        Ok(read)
    }

    pub(crate) fn read_as(root: &Element, parts: Parts) -> S3Result<Self> {
        if !(1..=RULES_MAX).contains(&root.children("Rule").count()) {
            return Err(ErrorCode::MalformedXML.into());
        }
        let mut rules = Vec::new();
        for (element, number) in root.children("Rule").zip(1..) {
            let rule = rule(element, number, parts)?;
            if rules.iter().any(|known: &Rule| known.id == rule.id) {
                return Err(invalid("Rule ID must be unique. Found same ID for more than one rule"));
            }
            rules.push(rule);
        }
        Ok(Self { rules })
    }
}

fn invalid(message: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::InvalidArgument).message(message)
}

fn rule(element: &Element, number: usize, parts: Parts) -> S3Result<Rule> {
    let id = match element.child("ID").map(Element::trimmed) {
        None | Some("") => format!("rule-{number}"),
        Some(id) if id.chars().count() > ID_LEN_MAX => {
            return Err(invalid("ID length should not exceed allowed limit of 255"));
        }
        Some(id) => id.to_owned(),
    };
    let enabled = match word(element, "Status")? {
        "Enabled" => true,
        "Disabled" => false,
        _ => return Err(ErrorCode::MalformedXML.into()),
    };
    let rule = Rule {
        id,
        enabled,
        filter: filter(element, parts)?,
        expiration: element.child("Expiration").map(expiration).transpose()?,
        noncurrent_expiration: element
            .child("NoncurrentVersionExpiration")
            .map(|element| noncurrent(element, 1))
            .transpose()?,
        abort_uploads_after_days: element
            .child("AbortIncompleteMultipartUpload")
            .map(|element| days(element, "DaysAfterInitiation", 1))
            .transpose()?,
        transitions: element.children("Transition").map(transition).collect::<S3Result<_>>()?,
        noncurrent_transitions: element
            .children("NoncurrentVersionTransition")
            .map(|element| Ok(NoncurrentTransition { at: noncurrent(element, 0)?, class: class(element)? }))
            .collect::<S3Result<_>>()?,
    };
    let acts = rule.expiration.is_some()
        || rule.noncurrent_expiration.is_some()
        || rule.abort_uploads_after_days.is_some()
        || !rule.transitions.is_empty()
        || !rule.noncurrent_transitions.is_empty();
    if acts { Ok(rule) } else { Err(invalid("At least one action needs to be specified in a rule")) }
}

fn number<N: std::str::FromStr>(element: &Element, name: &str) -> S3Result<N> {
    word(element, name)?.parse().map_err(|_| ErrorCode::MalformedXML.into())
}

fn days(element: &Element, name: &str, min: u32) -> S3Result<u32> {
    match number::<i64>(element, name)? {
        days if days >= i64::from(min) => {
            u32::try_from(days).map_err(|_| invalid(format!("'{name}' is too large")))
        }
        _ if min == 0 => Err(invalid(format!("'{name}' must not be negative"))),
        _ => Err(invalid(format!("'{name}' must be a positive integer"))),
    }
}

fn noncurrent(element: &Element, days_min: u32) -> S3Result<Noncurrent> {
    let newer = element.child("NewerNoncurrentVersions").map(|_| days(element, "NewerNoncurrentVersions", 1));
    Ok(Noncurrent { days: days(element, "NoncurrentDays", days_min)?, newer: newer.transpose()? })
}

fn when(element: &Element, days_min: u32) -> S3Result<Option<When>> {
    match (element.child("Days"), element.child("Date").map(Element::trimmed)) {
        (None, None) => Ok(None),
        (Some(_), None) => days(element, "Days", days_min).map(|days| Some(When::Days(days))),
        (None, Some(text)) => {
            let date =
                http_date::parse_iso(text).or_else(|| http_date::parse_iso(&format!("{text}T00:00:00Z")));
            let date = date.ok_or(ErrorCode::MalformedXML)?;
            if Calendar::REAL.latest(date) != date {
                return Err(invalid("'Date' must be at midnight GMT"));
            }
            Ok(Some(When::Date(date)))
        }
        (Some(_), Some(_)) => Err(ErrorCode::MalformedXML.into()),
    }
}

fn expiration(element: &Element) -> S3Result<Expiration> {
    let delete_marker = match element.child("ExpiredObjectDeleteMarker").map(Element::trimmed) {
        None => None,
        Some(text) if text.eq_ignore_ascii_case("true") => Some(true),
        Some(text) if text.eq_ignore_ascii_case("false") => Some(false),
        Some(_) => return Err(ErrorCode::MalformedXML.into()),
    };
    let when = when(element, 1)?;
    if when.is_some() == delete_marker.is_some() {
        return Err(ErrorCode::MalformedXML.into());
    }
    Ok(Expiration { when, delete_marker })
}

fn class(element: &Element) -> S3Result<String> {
    word(element, "StorageClass").map(str::to_owned)
}

fn transition(element: &Element) -> S3Result<Transition> {
    let when = when(element, 0)?.ok_or(ErrorCode::MalformedXML)?;
    Ok(Transition { when, class: class(element)? })
}

fn filter(rule: &Element, allowed: Parts) -> S3Result<Filter> {
    let Some(filter) = rule.child("Filter") else {
        // Without either, S3 takes the rule for all objects.
        return Ok(Filter { prefix: rule.child_text("Prefix").map(str::to_owned), ..Filter::default() });
    };
    if rule.child("Prefix").is_some() {
        return Err(ErrorCode::MalformedXML.into());
    }
    let (element, form) = match filter.child("And") {
        Some(and) if filter.elements().len() == 1 => (and, FilterForm::And),
        Some(and) if allowed == Parts::Anywhere => {
            let (mut whole, beside) = (parts_of(and, FilterForm::And)?, parts_of(filter, FilterForm::And)?);
            whole.tags.extend(beside.tags);
            whole.prefix = whole.prefix.max(beside.prefix);
            whole.size_greater_than = whole.size_greater_than.max(beside.size_greater_than);
            whole.size_less_than = whole.size_less_than.into_iter().chain(beside.size_less_than).min();
            return Ok(whole);
        }
        Some(_) => return Err(ErrorCode::MalformedXML.into()),
        None => (filter, FilterForm::Filter),
    };
    let read = parts_of(element, form)?;
    let parts = usize::from(read.prefix.is_some())
        + read.tags.len()
        + usize::from(read.size_greater_than.is_some())
        + usize::from(read.size_less_than.is_some());
    if form == FilterForm::Filter && parts > 1 {
        return match allowed {
            Parts::InAnd => Err(ErrorCode::MalformedXML.into()),
            Parts::Anywhere => Ok(Filter { form: FilterForm::And, ..read }),
        };
    }
    Ok(read)
}

fn parts_of(element: &Element, form: FilterForm) -> S3Result<Filter> {
    let prefix = element.child_text("Prefix").map(str::to_owned);
    let mut tags = Vec::new();
    for tag in element.children("Tag") {
        let text = |name: &str| tag.child_text(name).map(str::to_owned).ok_or(ErrorCode::MalformedXML);
        tagging::add(&mut tags, text("Key")?, text("Value")?, Tagged::Object)?;
    }
    let size = |name: &str| element.child(name).map(|_| number(element, name)).transpose();
    Ok(Filter {
        form,
        prefix,
        tags,
        size_greater_than: size("ObjectSizeGreaterThan")?,
        size_less_than: size("ObjectSizeLessThan")?,
    })
}

impl Rule {
    fn write(&self, xml: &mut XmlWriter) {
        xml.open("Rule").element("ID", &self.id);
        self.filter.write(xml);
        xml.element("Status", if self.enabled { "Enabled" } else { "Disabled" });
        if let Some(Expiration { when, delete_marker }) = self.expiration {
            xml.open("Expiration");
            write_when(when, xml);
            xml.optional("ExpiredObjectDeleteMarker", delete_marker).close();
        }
        for Transition { when, class } in &self.transitions {
            xml.open("Transition");
            write_when(Some(*when), xml);
            xml.element("StorageClass", class).close();
        }
        for NoncurrentTransition { at, class } in &self.noncurrent_transitions {
            xml.open("NoncurrentVersionTransition");
            at.write(xml);
            xml.element("StorageClass", class).close();
        }
        if let Some(at) = self.noncurrent_expiration {
            xml.open("NoncurrentVersionExpiration");
            at.write(xml);
            xml.close();
        }
        if let Some(days) = self.abort_uploads_after_days {
            xml.open("AbortIncompleteMultipartUpload").element("DaysAfterInitiation", days).close();
        }
        xml.close();
    }
}

impl Noncurrent {
    fn write(self, xml: &mut XmlWriter) {
        xml.element("NoncurrentDays", self.days).optional("NewerNoncurrentVersions", self.newer);
    }
}

impl Filter {
    fn write(&self, xml: &mut XmlWriter) {
        match self.form {
            FilterForm::Prefix => {
                xml.optional("Prefix", self.prefix.as_ref());
                return;
            }
            FilterForm::Filter => xml.open("Filter"),
            FilterForm::And => xml.open("Filter").open("And"),
        };
        xml.optional("Prefix", self.prefix.as_ref());
        for (key, value) in &self.tags {
            xml.open("Tag").element("Key", key).element("Value", value).close();
        }
        xml.optional("ObjectSizeGreaterThan", self.size_greater_than)
            .optional("ObjectSizeLessThan", self.size_less_than)
            .close();
        if self.form == FilterForm::And {
            xml.close();
        }
    }
}

fn write_when(when: Option<When>, xml: &mut XmlWriter) {
    match when {
        Some(When::Days(days)) => xml.element("Days", days),
        Some(When::Date(date)) => xml.element("Date", http_date::format_iso(date)),
        None => xml,
    };
}
