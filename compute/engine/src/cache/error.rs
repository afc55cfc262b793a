//! Page read errors and their SQLSTATEs.

use alluvium_base::error::{SqlError, SqlState};
use alluvium_pageserver_api::client::PageError;
use alluvium_storage::btree::TreeError;
use alluvium_storage::{Lsn, PageNo};

/// The reason why a page or its contents could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CacheError {
    /// The page is not in memory. The caller must fetch it and start over. Only readers that hold an epoch guard return
    /// this error.
    #[error("page {page} as of LSN {at} is not in memory")]
    Missing { page: PageNo, at: Lsn },
    #[error(transparent)]
    Tree(#[from] TreeError),
    /// A page server error that remains after retries.
    #[error(transparent)]
    Page(#[from] PageError),
    /// XX001. The page's bytes or its history contradict what is known of it.
    #[error("page {page} is damaged: {reason}")]
    Damaged { page: PageNo, reason: &'static str },
    /// 57014, 57P01, 08006. The statement that waited for the page has been told to stop.
    #[error("{0}")]
    Interrupted(SqlError),
    /// 53200. Everything in memory is pinned or newer than the durable LSN.
    #[error("the page cache is full")]
    NoRoom,
}

impl CacheError {
    /// Ignores errors about damaged and missing pages during read-ahead. The read that needs such a page reports them.
    pub(crate) fn in_read_ahead(self) -> Result<(), CacheError> {
        match self {
            Self::Tree(_) | Self::Damaged { .. } => Ok(()),
            Self::Page(error) if !error.is_transient() => Ok(()),
            error => Err(error),
        }
    }
}

impl From<CacheError> for SqlError {
    fn from(error: CacheError) -> Self {
        let text = error.to_string();
        match error {
            CacheError::Missing { .. } => SqlError::internal(text),
            CacheError::NoRoom => SqlError::new(SqlState::OUT_OF_MEMORY, text)
                .with_detail("All pages in memory are in use or not yet on a page server."),
            CacheError::Damaged { .. } => SqlError::new(SqlState::DATA_CORRUPTED, text),
            CacheError::Interrupted(error) => error,
            CacheError::Tree(error) => tree_error(error),
            CacheError::Page(error) => page_error(error),
        }
    }
}

/// A tree's error as a client sees it.
pub(crate) fn tree_error(error: TreeError) -> SqlError {
    let state = match error {
        TreeError::Damaged { .. } => SqlState::DATA_CORRUPTED,
        TreeError::KeyTooLong { .. } | TreeError::ValueTooLong { .. } => SqlState::PROGRAM_LIMIT_EXCEEDED,
        _ => SqlState::INTERNAL_ERROR,
    };
    SqlError::new(state, error.to_string())
}

/// PostgreSQL's code for a snapshot whose rows are gone.
const SNAPSHOT_TOO_OLD: SqlState = SqlState::new("72000");

fn page_error(error: PageError) -> SqlError {
    let text = error.to_string();
    match error {
        PageError::BelowHorizon { .. } => SqlError::new(SNAPSHOT_TOO_OLD, "snapshot too old").with_detail(text),
        PageError::Damaged { .. } | PageError::NotFound { .. } => SqlError::new(SqlState::DATA_CORRUPTED, text),
        PageError::Behind { .. }
        | PageError::NotServed { .. }
        | PageError::Unavailable { .. }
        | PageError::Overloaded { .. } => SqlError::new(SqlState::IO_ERROR, text),
    }
}
