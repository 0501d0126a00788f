//! The query parameters that S3 knows.

use super::{Row, Selector, TABLE};

/// Selects the operations of S3 Control on a bucket's tags. `target::control` adds it to requests for their address.
pub(crate) const RESOURCE_TAGS: &str = "resourceTags";

/// Names that select an operation somewhere in S3. One of them that the chosen row does not list is a request for
/// something else, so it never leads to that row.
pub(crate) const SUBRESOURCES: &[&str] = &[
    "abac",
    "accelerate",
    "acl",
    "analytics",
    "annotation",
    "append",
    "attributes",
    "cors",
    "delete",
    "encryption",
    "events",
    "intelligent-tiering",
    "inventory",
    "lambdaArn",
    "legal-hold",
    "lifecycle",
    "list-type",
    "location",
    "logging",
    "metadataConfiguration",
    "metadataInventoryTable",
    "metadataJournalTable",
    "metadataTable",
    "metrics",
    "notification",
    "object-lock",
    "ownershipControls",
    "partNumber",
    "policy",
    "policyStatus",
    "position",
    "publicAccessBlock",
    "renameObject",
    "replication",
    "replication-check",
    "replication-metrics",
    "replication-reset",
    "replication-reset-cancel",
    "replication-reset-status",
    "requestPayment",
    RESOURCE_TAGS,
    "restore",
    "retention",
    "select",
    "select-type",
    "session",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// Parameters that any request may carry: the SDKs' operation name and those of signed URLs. The latter may also
/// stand for headers (see `headers::hoisted`).
pub(crate) fn is_benign(name: &str) -> bool {
    matches!(name, "x-id" | "AWSAccessKeyId" | "Signature" | "Expires")
        || name.starts_with("response-")
        || name.get(..6).is_some_and(|prefix| prefix.eq_ignore_ascii_case("x-amz-"))
}

/// Whether a parameter selects an operation.
pub(crate) fn is_subresource(name: &str) -> bool {
    SUBRESOURCES.contains(&name) || TABLE.iter().any(|row| row.selected_by(name).is_some())
}

/// Whether a parameter means something to some operation.
pub fn is_known_parameter(name: &str) -> bool {
    is_benign(name)
        || SUBRESOURCES.contains(&name)
        || TABLE.iter().any(|row| row.parameters.contains(&name) || row.selected_by(name).is_some())
}

impl Row {
    /// The selector that a parameter of this name fulfils.
    pub(crate) fn selected_by(&self, name: &str) -> Option<&Selector> {
        self.selectors.iter().find(|selector| match selector {
            Selector::Parameter(known) | Selector::Value(known, _) => *known == name,
            Selector::Header(_) => false,
        })
    }
}
