//! The document of PutBucketReplication, and the rules that it stands for.

use crate::{
    documents,
    error::{ErrorCode, S3Error, S3Result},
    table::Operation,
    xml::{self, Element, XmlWriter},
};
use ashlar_types::{
    BucketName, StorageClass,
    limits::KEY_MAX_LEN,
    replication::{Author, Destination, Rule, Rules},
};
use std::collections::BTreeSet;

const ROOT: &str = "ReplicationConfiguration";
/// Every write of the bucket reads them all.
const RULES_MAX: usize = 100;
const ID_LEN_MAX: usize = 255;

fn invalid(message: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::InvalidRequest).message(message)
}

pub fn arn(destination: &Destination) -> String {
    match &destination.remote {
        Some(remote) => format!("arn:minio:replication::{remote}:{}", destination.bucket),
        None => format!("arn:aws:s3:::{}", destination.bucket),
    }
}

fn destination(arn: &str) -> S3Result<Destination> {
    let found = match arn.split(':').collect::<Vec<_>>()[..] {
        ["arn", _, "s3", "", "", bucket] => Some((None, bucket)),
        ["arn", _, "replication", _, remote, bucket] => Some((Some(remote.to_owned()), bucket)),
        _ => None,
    };
    found.and_then(|(remote, bucket)| Some(Destination { remote, bucket: BucketName::parse(bucket).ok()? })).ok_or_else(|| {
        let why = "Invalid bucket ARN: write arn:aws:s3:::BUCKET, or arn:minio:replication::REMOTE:BUCKET for a remote.";
        S3Error::invalid_argument("Bucket", arn, why)
    })
}

/// `None`: the element is absent.
fn is_enabled(element: Option<&Element>) -> S3Result<Option<bool>> {
    match element.map(|element| element.child("Status").map(Element::trimmed)) {
        None => Ok(None),
        Some(Some("Enabled")) => Ok(Some(true)),
        Some(Some("Disabled")) => Ok(Some(false)),
        Some(_) => Err(S3Error::new(ErrorCode::MalformedXML).message("Status must be Enabled or Disabled.")),
    }
}

fn priority(rule: &Element) -> S3Result<Option<i64>> {
    let number = |text: &Element| {
        text.trimmed().parse::<i32>().map(i64::from).map_err(|_| ErrorCode::MalformedXML.into())
    };
    rule.child("Priority").map(number).transpose()
}

fn rule(rule: &Element) -> S3Result<Rule> {
    let (filter, markers) = (rule.child("Filter"), is_enabled(rule.child("DeleteMarkerReplication"))?);
    if filter.is_some_and(|filter| filter.elements().len() > 1 || rule.child("Prefix").is_some()) {
        let why = "A rule has either Prefix or Filter, and a filter joins several conditions with And.";
        return Err(S3Error::new(ErrorCode::MalformedXML).message(why));
    }
    for name in ["Priority", "DeleteMarkerReplication"].into_iter().filter(|_| filter.is_some()) {
        // minio-go reads no Prefix outside Filter, and would send such a rule back as one for the whole bucket.
        rule.child(name).ok_or_else(|| {
            invalid(format!(
                "{name} must be specified in a rule with a Filter. If the stored rule has no Filter, give it one \
                 before you change the rules with mc."
            ))
        })?;
    }
    let conditions = filter.map_or(rule, |filter| filter.child("And").unwrap_or(filter));
    let tag = |tag: &Element| Some((tag.child_text("Key")?.to_owned(), tag.child_text("Value")?.to_owned()));
    let tags: Vec<_> =
        conditions.children("Tag").map(tag).collect::<Option<_>>().ok_or(ErrorCode::MalformedXML)?;
    let prefix = conditions.child_text("Prefix").unwrap_or_default().to_owned();
    let to = rule.child("Destination").ok_or(ErrorCode::MalformedXML)?;
    let class = to.child("StorageClass").map(Element::trimmed).filter(|class| !class.is_empty());
    if let Some(class) = class.filter(|class| StorageClass::parse(class).is_none()) {
        return Err(S3Error::new(ErrorCode::InvalidStorageClass).element("StorageClassRequested", class));
    }
    let why = if markers == Some(true) && !tags.is_empty() {
        "Delete marker replication is not supported if any Tag filter is specified."
    } else if prefix.len() >= KEY_MAX_LEN || rule.child_text("ID").is_some_and(|id| id.len() > ID_LEN_MAX) {
        "The ID or the prefix of a rule is too long."
    } else {
        let changes =
            rule.child("SourceSelectionCriteria").and_then(|criteria| criteria.child("ReplicaModifications"));
        let key_name = to.child("EncryptionConfiguration").and_then(|key| key.child("ReplicaKmsKeyID"));
        return Ok(Rule {
            destination: destination(to.child("Bucket").ok_or(ErrorCode::MalformedXML)?.trimmed())?,
            prefix,
            tags,
            // As in S3, the old form without a filter replicates them.
            delete_markers: markers.unwrap_or(true),
            existing: is_enabled(rule.child("ExistingObjectReplication"))?.unwrap_or(false),
            replica_changes: is_enabled(changes)?.unwrap_or(true),
            storage_class: class.map(str::to_owned),
            key_name: key_name.map(|name| name.trimmed().to_owned()),
            deletes: is_enabled(rule.child("DeleteReplication"))?.unwrap_or(false),
            is_pair: false,
        });
    };
    Err(invalid(why))
}

/// Returns the rules, and the document as it is stored.
pub(crate) fn read(root: &Element, author: Author) -> S3Result<(Rules, String)> {
    if !(1..=RULES_MAX).contains(&root.children("Rule").count()) {
        return Err(
            S3Error::new(ErrorCode::MalformedXML).message(format!("There must be 1 to {RULES_MAX} rules."))
        );
    }
    let document = to_text(root);
    let root = xml::parse(document.as_bytes(), &xml::Limits::default())?;
    let (mut enabled, mut ids, mut priorities) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for element in root.children("Rule") {
        let (rule, priority) = (rule(element)?, priority(element)?);
        if element.child_text("ID").is_some_and(|id| !id.is_empty() && !ids.insert(id)) {
            return Err(S3Error::invalid_argument(
                "ID",
                element.child_text("ID").unwrap_or_default(),
                "Rule Id must be unique",
            ));
        }
        if priority.is_some_and(|priority| !priorities.insert(priority)) {
            return Err(invalid("Found duplicate priority: each rule needs its own."));
        }
        if is_enabled(Some(element))? == Some(true) {
            enabled.push((priority, rule));
        }
    }
    enabled.sort_by_key(|(priority, _)| std::cmp::Reverse(*priority));
    let rules =
        Rules { rules: enabled.into_iter().map(|(_, rule)| rule).collect(), author, routes: Vec::new() };
    Ok((rules, document))
}

/// The document in S3's form, which every release can read.
fn to_text(root: &Element) -> String {
    let mut xml = XmlWriter::new(ROOT);
    // SDKs expect the element.
    xml.element("Role", root.child_text("Role").unwrap_or_default());
    let mut document = xml.finish();
    let end = document.split_off(document.len() - ROOT.len() - "</>".len());
    let mut document = String::from_utf8_lossy(&document).into_owned();
    root.children("Rule").for_each(|rule| write(rule, &mut document));
    document + &String::from_utf8_lossy(&end)
}

/// The destinations of all rules, also of disabled ones.
pub fn destinations(stored: &str) -> BTreeSet<Destination> {
    let root = documents::of(Operation::PutBucketReplication).read(stored.as_bytes());
    let rules = root.iter().flat_map(|root| root.children("Rule"));
    rules.filter_map(|rule| destination(rule.child("Destination")?.child("Bucket")?.trimmed()).ok()).collect()
}

/// The values of `Account` in the enabled rules for a destination.
pub fn accounts(stored: &str, of: &Destination) -> Vec<String> {
    let Ok(root) = documents::of(Operation::PutBucketReplication).read(stored.as_bytes()) else {
        return Vec::new();
    };
    let enabled = root.children("Rule").filter(|rule| is_enabled(Some(rule)) == Ok(Some(true)));
    let accounts = enabled.filter_map(|rule| {
        let to = rule.child("Destination")?;
        destination(to.child("Bucket")?.trimmed()).ok().filter(|to| to == of)?;
        Some(to.child("Account")?.trimmed().to_owned()).filter(|account| !account.is_empty())
    });
    accounts.collect::<BTreeSet<_>>().into_iter().collect()
}

/// The schema has checked the names.
fn write(element: &Element, out: &mut String) {
    *out += &format!("<{}>", element.name());
    if element.elements().is_empty() {
        *out += &quick_xml::escape::escape(element.text());
    }
    element.elements().iter().filter(|child| !is_unset(child, element)).for_each(|child| write(child, out));
    // minio-go leaves out an empty value.
    if element.name() == "Tag" && element.child("Value").is_none() {
        *out += "<Value></Value>";
    }
    *out += &format!("</{}>", element.name());
}

/// minio-go writes the parts of a rule that are not set as empty elements.
fn is_unset(element: &Element, parent: &Element) -> bool {
    let is_spare = element.elements().is_empty() && element.text().is_empty() && parent.elements().len() > 1;
    match element.name() {
        "Prefix" => is_spare && parent.name() == "Filter",
        "And" | "Tag" => is_spare,
        "DeleteMarkerReplication"
        | "DeleteReplication"
        | "ExistingObjectReplication"
        | "ReplicaModifications" => element.child_text("Status") == Some(""),
        "SourceSelectionCriteria" => matches!(element.elements(), [only] if is_unset(only, element)),
        _ => false,
    }
}

/// The stored document, or a new one, with a rule that sends everything to this destination.
/// With `deletes`, also deletes by version id.
pub fn with_destination(
    stored: Option<&str>,
    to: &Destination,
    author: Author,
    deletes: bool,
) -> S3Result<(Rules, String)> {
    let schema = documents::of(Operation::PutBucketReplication);
    let stored = stored.map_or_else(|| format!("<{ROOT}></{ROOT}>"), str::to_owned);
    let highest =
        schema.read(stored.as_bytes())?.children("Rule").filter_map(|rule| priority(rule).ok()?).max();
    let on = "<Status>Enabled</Status>";
    let deletes =
        if deletes { format!("<DeleteReplication>{on}</DeleteReplication>") } else { String::new() };
    let rule = format!(
        "<Rule><ID>{to}</ID>{on}<Priority>{}</Priority><Filter></Filter><DeleteMarkerReplication>{on}\
         </DeleteMarkerReplication>{deletes}<ExistingObjectReplication>{on}</ExistingObjectReplication><Destination><Bucket>{}\
         </Bucket></Destination></Rule></{ROOT}>",
        highest.unwrap_or(0) + 1,
        arn(to)
    );
    read(&schema.read(stored.replace(&format!("</{ROOT}>"), &rule).as_bytes())?, author)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ON: &str = "<Status>Enabled</Status>";
    const OFF: &str = "<Status>Disabled</Status>";
    const UNSET: &str = "<Status></Status>";
    const EVERYTHING: &str = "<Prefix></Prefix><And></And><Tag></Tag>";

    /// With all elements, as minio-go writes a rule.
    fn of_minio(priority: u8, filter: &str, markers: &str, others: &str) -> String {
        format!(
            "<Rule><ID>r{priority}</ID>{ON}<Priority>{priority}</Priority>\
             <DeleteMarkerReplication>{markers}</DeleteMarkerReplication><DeleteReplication>{others}</DeleteReplication>\
             <Destination><Bucket>arn:minio:replication::far:copy</Bucket></Destination><Filter>{filter}</Filter>\
             <SourceSelectionCriteria><ReplicaModifications>{others}</ReplicaModifications></SourceSelectionCriteria>\
             <ExistingObjectReplication>{others}</ExistingObjectReplication></Rule>"
        )
    }

    fn put(document: &str) -> S3Result<(Vec<Rule>, String)> {
        let root = documents::of(Operation::PutBucketReplication).read(document.as_bytes())?;
        read(&root, Author::default()).map(|(rules, stored)| (rules.rules, stored))
    }

    fn document(rules: &str) -> String {
        format!("<{ROOT}>{rules}<Role></Role></{ROOT}>")
    }

    #[test]
    fn rules_of_minio_go_are_stored_without_their_empty_elements() {
        let rules = [
            of_minio(4, EVERYTHING, ON, ON),
            of_minio(3, "<Prefix>a/</Prefix><And></And><Tag></Tag>", ON, UNSET),
            of_minio(2, "<Prefix></Prefix><And><Prefix>b/</Prefix><Tag></Tag></And><Tag></Tag>", OFF, OFF),
            of_minio(1, "<Prefix></Prefix><And></And><Tag><Key>k</Key></Tag>", OFF, OFF),
        ];
        let (rules, stored) = put(&document(&rules.concat())).unwrap();
        let found: Vec<_> = rules
            .iter()
            .map(|rule| {
                (rule.prefix.as_str(), rule.tags.len(), rule.deletes, rule.existing, rule.replica_changes)
            })
            .collect();
        assert_eq!(
            found,
            [
                ("", 0, true, true, true),
                ("a/", 0, false, false, true),
                ("b/", 0, false, false, false),
                ("", 1, false, false, false)
            ]
        );
        assert_eq!(rules[0].destination.remote.as_deref(), Some("far"));
        assert!(
            ![UNSET, "<And></And>", "<Tag></Tag>"].iter().any(|empty| stored.contains(*empty)),
            "{stored}"
        );
        assert_eq!(put(&stored).unwrap().1, stored);
    }

    #[test]
    fn no_empty_element_widens_a_rule_to_the_whole_bucket() {
        // The first is what minio-go makes of a stored rule with a Prefix and no Filter.
        for rule in [of_minio(0, EVERYTHING, UNSET, UNSET), of_minio(0, "<Tag></Tag>", OFF, OFF)] {
            assert!(put(&document(&rule)).is_err(), "{rule}");
        }
    }
}
