//! POST forms: a browser upload, with the fields first and then the file
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-HTTPPOSTForms.html>).
//!
//! Handles `multipart/form-data` parsing, the form's policy, and the mapping of fields to headers. Stores
//! nothing. The steps of PostObject:
//!  1. [`crate::body::decode`] turns the body into a stream, and [`Form::read`] reads the fields before the
//!     file;
//!  2. [`crate::auth::verify_form`] identifies the signer and checks the form against its policy;
//!  3. that identity, not the one in the request head, needs the right to put [`Form::key`] into the bucket;
//!  4. [`headers`] are read like those of a PutObject, and [`FormFile::body`] is the object's bytes.
//!     `success_action_redirect`, `success_action_status` and `x-minio-fanout-list` are read from the fields.
//!
//! Invariants:
//!  - the file's stream ends without an error only if the whole form was received and the policy allows the
//!    file's size; so the reader must act only after it ends;
//!  - the file's bytes are passed on as slices of the received data; only fields are buffered, up to a limit.

mod delimiter;
pub(crate) mod fan_out_list;
mod fields;
mod file;
mod headers;
mod part;
mod policy;
mod reader;

#[cfg(test)]
mod tests;

pub use fields::Fields;
pub(crate) use fields::required;
pub use file::FormFile;
pub use headers::headers;
pub use policy::{PostPolicy, Sizes};

use crate::{
    document_memory::Charge,
    error::{ErrorCode, S3Error, S3Result},
    target::parse_key,
};
use ashlar_types::{BodyStream, ObjectKey};
use delimiter::Next;
use file::FileStream;
use reader::Reader;

/// All that comes before the file's bytes, but for [`FANOUT_LIST`].
const FIELDS_LEN_MAX: usize = 20 << 10;
const FIELDS_COUNT_MAX: usize = 100;
/// Names the keys that one file is stored under.
pub(crate) const FANOUT_LIST: &str = "x-minio-fanout-list";
const FANOUT_LIST_LEN_MAX: usize = 1 << 20;

/// The part that is the object.
const FILE: &str = "file";

/// A form, read up to the first byte of its file.
#[derive(Debug)]
pub struct Form {
    pub fields: Fields,
    pub file: FormFile,
    /// Of a long list, for as long as the form is there.
    _memory: Charge,
}

impl Form {
    /// Reads the fields in front of the part named `file`. Those behind it are ignored, as S3 does.
    ///
    /// `content_type` is the request's, `body` its decoded body; `memory` is charged for a long list.
    pub async fn read(content_type: &str, body: BodyStream, mut memory: Charge) -> S3Result<Self> {
        let boundary = part::boundary(content_type)?;
        let mut reader = Reader::new(&boundary, body);
        let mut fields = Fields::default();
        let mut next = reader.preamble().await?;
        let file = loop {
            if next == Next::End {
                return Err(S3Error::invalid_argument(
                    FILE,
                    "0",
                    "POST requires exactly one file upload per request.",
                ));
            }
            let part = reader.part_head().await?;
            if part.name == FILE {
                break part;
            }
            if fields.len() == FIELDS_COUNT_MAX {
                return Err(S3Error::new(ErrorCode::MaxPostPreDataLengthExceededError));
            }
            let value;
            (value, next) = if part.name == FANOUT_LIST {
                reader.long_value(FANOUT_LIST_LEN_MAX, &mut memory).await?
            } else {
                reader.value().await?
            };
            fields.add(part.name, value)?;
        };
        let filename = file.filename.as_deref().map(part::last_component).unwrap_or_default().to_owned();
        fields.expand_filename(&filename, FIELDS_LEN_MAX)?;
        let body = Box::pin(FileStream::new(reader));
        Ok(Self {
            fields,
            file: FormFile { filename, content_type: file.content_type, body },
            _memory: memory,
        })
    }

    /// The key that the form names, with `${filename}` replaced. Beside an unsigned list that field is a placeholder, which
    /// the signer need not be allowed to write, so the list's first key stands in.
    pub fn key(&self) -> S3Result<ObjectKey> {
        match self.fields.get(FANOUT_LIST).filter(|_| self.has_unsigned_list()) {
            Some(list) => parse_key(&fan_out_list::parse(list)?[0].key),
            None => parse_key(required(&self.fields, "key")?),
        }
    }

    /// Whether the form has a fan-out list that its policy does not name. The form's holder may have added it, so
    /// each of its keys needs [`crate::action::FAN_OUT`].
    pub(crate) fn has_unsigned_list(&self) -> bool {
        let omits_list = |text: &str| !PostPolicy::parse(text).is_ok_and(|policy| policy.names(FANOUT_LIST));
        self.fields.get(FANOUT_LIST).is_some() && self.fields.get("policy").is_some_and(omits_list)
    }
}
