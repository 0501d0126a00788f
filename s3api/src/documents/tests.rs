//! The schemas against the names that S3 has, and against the operation table.

use super::*;
use crate::{
    table::{BodyKind, TABLE},
    xml::schema::{Content, Times},
};
use std::collections::BTreeSet;

/// Elements as the table has them: where they stand, and whether more than one may stand there. `refused`: paths below which
/// nothing is looked at.
fn elements(schema: &Schema, above: &str, found: &mut BTreeSet<(String, bool)>, refused: &mut Vec<String>) {
    let path = format!("{above}{}", schema.name);
    found.insert((path.clone(), schema.times == Times::Often));
    match schema.content {
        Content::Elements(children) => {
            children.iter().for_each(|child| elements(child, &format!("{path}/"), found, refused));
        }
        Content::NotImplemented => refused.push(format!("{path}/")),
        Content::Text | Content::Key | Content::Idle => {}
    }
}

fn of_table(operation: Operation) -> BTreeSet<(String, bool)> {
    let lines = include_str!("../../tests/reference/elements.tsv").lines();
    let lines = lines.map(|line| line.split('\t').collect::<Vec<_>>());
    lines
        .filter(|line| line[0] == operation.name())
        // The kind of a grantee follows from what it holds, and is not asked for.
        .filter(|line| !line[1].contains('@'))
        .map(|line| (line[1].to_owned(), line.get(3) == Some(&"often")))
        .collect()
}

#[test]
fn the_schemas_have_all_elements_that_s3_has_and_no_others() {
    // The table does not cover S3 Control.
    for (operation, schema) in DOCUMENTS.iter().filter(|(known, _)| *known != Operation::TagResource) {
        let (mut here, mut refused) = (BTreeSet::new(), Vec::new());
        elements(schema, "", &mut here, &mut refused);
        // MinIO's clients always send it.
        here.retain(|(path, _)| !path.starts_with("ReplicationConfiguration/Rule/DeleteReplication"));
        let mut of_s3 = of_table(*operation);
        // Event holds are newer than the table.
        here.retain(|element| !element.0.contains("EventHold") || of_s3.contains(element));
        of_s3.retain(|(path, _)| !refused.iter().any(|above| path.starts_with(above)));
        assert_eq!(here, of_s3, "{}", operation.name());
    }
}

#[test]
fn every_operation_that_takes_xml_has_its_document() {
    let with_documents = TABLE.iter().filter(|row| matches!(row.body, BodyKind::Document { .. }));
    // A policy is JSON.
    let takes_xml =
        with_documents.map(|row| row.operation).filter(|known| *known != Operation::PutBucketPolicy);
    assert_eq!(takes_xml.collect::<Vec<_>>(), DOCUMENTS.iter().map(|(known, _)| *known).collect::<Vec<_>>());
}
