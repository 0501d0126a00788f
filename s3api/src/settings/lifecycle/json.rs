//! Lifecycle rules in the JSON format of the AWS CLI.
//!
//! The JSON is translated to XML and read like a request, so both formats accept the same rules. The XML reader
//! answers most mistakes with S3's generic `MalformedXML`; for a refused file, `mistake` finds the rule and the
//! field instead.

mod mistake;

use super::{Lifecycle, Parts};
use crate::{
    documents,
    error::{ErrorCode, S3Result},
    json_text,
    table::Operation,
    xml::schema::Schema,
};
use quick_xml::escape::escape;
use serde_json::{Map, Value};

/// JSON lists, and the repeated XML elements that they stand for.
const LISTS: [(&str, &str); 4] = [
    ("Rules", "Rule"),
    ("Tags", "Tag"),
    ("Transitions", "Transition"),
    ("NoncurrentVersionTransitions", "NoncurrentVersionTransition"),
];

/// The error is a message for the author of the file.
pub(super) fn read(text: &str) -> Result<Lifecycle, String> {
    let root = serde_json::from_str(text)
        .map_err(|error| format!("the file is not valid JSON: {}", json_text::cause(text, &error)))?;
    let Value::Object(root) = root else {
        return Err(r#"the file must hold an object: {"Rules": [...]}"#.to_owned());
    };
    read_object(&root).map_err(|error| mistake::find(&root, &error))
}

/// Reads a document as `PutBucketLifecycleConfiguration` does.
pub(super) fn read_xml(xml: &str) -> S3Result<Lifecycle> {
    Lifecycle::read_new(&schema().read(xml.as_bytes())?, Parts::InAnd)
}

fn schema() -> &'static Schema {
    documents::of(Operation::PutBucketLifecycleConfiguration)
}

fn read_object(root: &Map<String, Value>) -> S3Result<Lifecycle> {
    let mut xml = String::new();
    root.iter().try_for_each(|(field, value)| write(field, value, &mut xml))?;
    read_xml(&format!("<LifecycleConfiguration>{xml}</LifecycleConfiguration>"))
}

fn element_name(field: &str) -> &str {
    LISTS.iter().find(|(list, _)| *list == field).map_or(field, |(_, element)| element)
}

/// The items of a list, or a single value as a list of one.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn write(field: &str, value: &Value, xml: &mut String) -> S3Result<()> {
    let name = element_name(field);
    if !name.chars().all(|c| c.is_ascii_alphanumeric()) {
        return Err(ErrorCode::MalformedXML.into());
    }
    for value in items(value) {
        *xml += &format!("<{name}>");
        match value {
            Value::Object(fields) => {
                fields.iter().try_for_each(|(field, value)| write(field, value, xml))?;
            }
            Value::String(text) => *xml += &escape(text),
            Value::Null => return Err(ErrorCode::MalformedXML.into()),
            Value::Bool(_) | Value::Number(_) | Value::Array(_) => *xml += &value.to_string(),
        }
        *xml += &format!("</{name}>");
    }
    Ok(())
}
