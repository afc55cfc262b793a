//! Failures of restores and backups, named by what the caller must do.

use alluvium_directory::DirectoryError;
use alluvium_logstore::archive::{RECOVERY_OBJECT, ReadError, RecoveryError};
use alluvium_logstore::segment::StoreError;
use alluvium_logstore_api::client::LogError;
use alluvium_objects::SwapError;
use alluvium_storage::object::ObjectError;

/// Why a restore or a backup did not complete.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// A store or the log did not respond. The caller should retry.
    #[error("{0}")]
    Unavailable(String),
    /// Tell the operator: something that is needed is missing or damaged. The text names the object.
    #[error("{0}")]
    Damaged(String),
    /// Tell the operator: the stores are not in the state that the operation needs.
    #[error("{0}")]
    Refused(String),
    /// Tell the operator: there is no such backup.
    #[error("{0}")]
    NotFound(String),
}

impl BackupError {
    pub(crate) fn damaged(key: &str, reason: impl std::fmt::Display) -> BackupError {
        BackupError::Damaged(format!("object {key:?} is damaged: {reason}"))
    }
}

impl From<ObjectError> for BackupError {
    fn from(error: ObjectError) -> BackupError {
        match error {
            ObjectError::NotFound { key } => BackupError::Damaged(format!("object {key:?} is missing")),
            ObjectError::Transient { .. } => BackupError::Unavailable(error.to_string()),
            ObjectError::Permanent { .. } | ObjectError::Url { .. } => BackupError::Refused(error.to_string()),
        }
    }
}

impl From<SwapError> for BackupError {
    fn from(error: SwapError) -> BackupError {
        match error {
            SwapError::Object(error) => error.into(),
            error => BackupError::Unavailable(error.to_string()),
        }
    }
}

impl From<RecoveryError> for BackupError {
    fn from(error: RecoveryError) -> BackupError {
        match error {
            RecoveryError::Object(error) => error.into(),
            error => BackupError::Damaged(error.to_string()),
        }
    }
}

impl From<ReadError> for BackupError {
    fn from(error: ReadError) -> BackupError {
        match error {
            ReadError::Object(error) => error.into(),
            error => BackupError::Damaged(error.to_string()),
        }
    }
}

impl From<StoreError> for BackupError {
    fn from(error: StoreError) -> BackupError {
        BackupError::Damaged(error.to_string())
    }
}

impl From<LogError> for BackupError {
    fn from(error: LogError) -> BackupError {
        BackupError::Unavailable(error.to_string())
    }
}

impl From<DirectoryError> for BackupError {
    fn from(error: DirectoryError) -> BackupError {
        match error {
            DirectoryError::Log(error) => error.into(),
            error => BackupError::damaged(RECOVERY_OBJECT, error),
        }
    }
}
