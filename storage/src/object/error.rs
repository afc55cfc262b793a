//! Object store errors, named by what the caller must do.

/// An operation on the object store failed, after its retries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    /// The URL of the store cannot be used: tell the operator.
    #[error("cannot use object store {url:?}: {reason}")]
    Url { url: String, reason: String },
    /// No such object.
    #[error("object {key:?} does not exist in the object store")]
    NotFound { key: String },
    /// Wait and retry. A write may or may not have taken effect.
    #[error("cannot access stored object {key:?}: {reason}")]
    Transient { key: String, reason: String },
    /// Retrying does not help: permissions, configuration, or a damaged object.
    #[error("cannot access stored object {key:?}: {reason}")]
    Permanent {
        key: String,
        /// Whether the store has refused the credentials. That says nothing about the state of the object.
        is_denied: bool,
        reason: String,
    },
}

impl ObjectError {
    /// Whether the same call may succeed later.
    pub fn is_transient(&self) -> bool {
        matches!(self, ObjectError::Transient { .. })
    }
}
