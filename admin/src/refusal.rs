//! The error of an admin method as an HTTP response.

use ashlar_s3api::administration::Refusal;
use http::StatusCode;
use tonic::{Code, Status};

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
pub(crate) fn refusal(status: Status) -> Refusal {
    Refusal {
        status: http_status(status.code()),
        code: format!("{:?}", status.code()),
        message: status.message().to_owned(),
    }
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::PermissionDenied | Code::Unauthenticated => StatusCode::FORBIDDEN,
        Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        Code::Cancelled | Code::Unknown | Code::Internal | Code::DataLoss => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
    }
}
