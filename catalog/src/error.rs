//! How a call to a metadata group can fail without an outcome.

/// The group gave no usable answer. Refusals are answers: see [`crate::command::Refusal`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    /// No leader or no quorum within the deadline; nothing was proposed, or surely not applied.
    #[error("metadata group {group} is unavailable: {reason}")]
    Unavailable { group: ashlar_types::GroupId, reason: &'static str },
    /// A proposal was sent and its outcome is not known. Repeating it under the same request id is safe.
    #[error("the outcome of a command to metadata group {group} is unknown")]
    Ambiguous { group: ashlar_types::GroupId },
    /// Surely not applied: the device of the group's leader has no room for more.
    #[error("metadata group {group} has no space for new objects")]
    NoSpace { group: ashlar_types::GroupId },
    /// The engine or the log of this node's replica failed.
    #[error("metadata replica failed: {0}")]
    Failed(&'static str),
    /// A typed question names a bucket that the group does not know. Only [`crate::Ask`] returns this.
    #[error("no such bucket")]
    NoSuchBucket,
    /// A query about a group's own rows names a key that is moving. Only [`crate::Ask`] returns this.
    #[error("the keys are moving to another metadata group")]
    NotOwner,
    /// The answer belongs to another query than the one that was asked, which is a bug.
    #[error("a metadata group returned an answer of the wrong type")]
    WrongAnswer,
}

impl MetadataError {
    /// The reason of an `Unavailable` that waiting will probably not end.
    pub const VALUE_LOST: &str = "a small object is damaged on every replica that is up";
}
