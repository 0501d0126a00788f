//! Administration in JSON: a request as a document, its answer as one.

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::pin::Pin;
use tonic::{Request, Response, Status};

/// The answer to a method in JSON; `None`: there is no such method.
pub type Answering<'a> = Pin<Box<dyn Future<Output = Option<Result<Vec<u8>, Status>>> + Send + 'a>>;

/// Reads the request, has it answered, and writes the answer. Fields that the request does not have are refused: a
/// misspelt one would be dropped, and something else done than what was asked for.
pub(crate) async fn answer<Q, R>(
    document: &[u8],
    call: impl AsyncFnOnce(Request<Q>) -> Result<Response<R>, Status>,
) -> Result<Vec<u8>, Status>
where
    Q: Serialize + DeserializeOwned,
    R: Serialize,
{
    let reply = call(Request::new(read(document)?)).await?.into_inner();
    serde_json::to_vec(&reply).map_err(|error| Status::internal(error.to_string()))
}

fn read<Q: Serialize + DeserializeOwned>(document: &[u8]) -> Result<Q, Status> {
    let wrong =
        |error: serde_json::Error| Status::invalid_argument(format!("the JSON is not right: {error}"));
    let document = if document.trim_ascii().is_empty() { b"{}" } else { document };
    let given: Value = serde_json::from_slice(document).map_err(wrong)?;
    let request: Q = serde_json::from_value(given.clone()).map_err(wrong)?;
    let known = serde_json::to_value(&request).map_err(wrong)?;
    let (Value::Object(given), Value::Object(known)) = (given, known) else {
        return Err(Status::invalid_argument("the JSON is not right: an object is expected"));
    };
    match given.keys().find(|field| !known.contains_key(*field)) {
        Some(field) => {
            let fields: Vec<&str> = known.keys().map(String::as_str).collect();
            Err(Status::invalid_argument(format!(
                "there is no field `{field}` here; there are: {}",
                fields.join(", ")
            )))
        }
        None => Ok(request),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::{CreateUserRequest, SetBucketQuotaRequest, StatusRequest};

    #[test]
    fn a_document_says_what_it_means_and_nothing_else() {
        assert_eq!(read::<StatusRequest>(b" \n").unwrap(), StatusRequest {});
        let user: CreateUserRequest = read(br#"{"id": "ann", "restore": true}"#).unwrap();
        assert_eq!((user.id.as_str(), user.restore, user.email.as_str()), ("ann", true, ""));
        let quota: SetBucketQuotaRequest =
            read(br#"{"bucket": "b", "bytes": 18446744073709551615}"#).unwrap();
        assert_eq!((quota.bytes, quota.objects), (Some(u64::MAX), None));
        for (document, told) in [
            (&br#"{"Id": "ann"}"#[..], "no field `Id` here; there are: access_key"),
            (br#"{"id": 7}"#, "invalid type"),
            (b"[]", "an object is expected"),
            (b"{", "EOF"),
        ] {
            let refused = read::<CreateUserRequest>(document).unwrap_err();
            assert_eq!(refused.code(), tonic::Code::InvalidArgument);
            assert!(refused.message().contains(told), "{}", refused.message());
        }
    }
}
