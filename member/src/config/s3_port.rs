//! Settings of the S3 port that name files: its certificate and its access log.

use ashlar_s3api::{access_log::AccessLogFormat, server::CertificateError};
use std::{io, path::PathBuf};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessLogConfig {
    pub to: AccessLogTarget,
    pub format: AccessLogFormat,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessLogTarget {
    /// Used by this node only.
    File(PathBuf),
    StandardOutput,
}

/// PEM files of the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The server certificate first, then its intermediates.
    pub chain: PathBuf,
    pub key: PathBuf,
}

#[derive(Debug, thiserror::Error)]
pub enum CertificateFilesError {
    #[error("cannot read {}; it must be a file that this user can read", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot use the certificate {} with the key {}", files.chain.display(), files.key.display())]
    Unusable { files: CertificateFiles, source: CertificateError },
}
