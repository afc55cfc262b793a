//! [`Observed`]: a value that was read beyond a snapshot, together with the commit on which it rests.

use alluvium_base::error::Result;
use alluvium_storage::Lsn;

use crate::positions::Positions;

/// The engine's interface for readers that have no transaction.
pub(crate) trait Visibility {
    /// Waits from synchronous code until new snapshots show the commit at `lsn`, on which the caller depends.
    ///
    /// It fails if the thread's statement is interrupted, or if the commit may be lost.
    fn block_visible(&self, lsn: Lsn) -> Result<()>;
}

/// The way in which a reader has learnt of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The reader has read the newest state.
    Read,
    /// The reader now holds a lock that the commit has released.
    Lock,
}

/// A value that may rest on a commit which is not durable yet. The value can be taken out only in a way that keeps
/// [the rule](super): by [`Dependencies::accept`](super::Dependencies::accept), or once the commit is visible.
///
/// The type has neither `Debug` nor `PartialEq`, because both would reveal the value.
#[must_use = "the reader must depend on what it has seen"]
pub(crate) struct Observed<T> {
    pub(super) value: T,
    /// The end LSN of the newest commit on which the value may depend. A later LSN only causes a needless wait, while
    /// an earlier LSN would miss a dependency.
    pub(super) lsn: Lsn,
    pub(super) source: Source,
}

impl<T> Observed<T> {
    /// Wraps a value that was read from the newest state and depends on no commit after `lsn`. `lsn` must have been
    /// applied.
    #[inline]
    pub(crate) fn read(value: T, lsn: Lsn) -> Self {
        Self { value, lsn, source: Source::Read }
    }

    /// Wraps a value obtained by acquiring a lock, which any commit up to `lsn` may have released.
    #[inline]
    pub(crate) fn under_lock(value: T, lsn: Lsn) -> Self {
        Self { value, lsn, source: Source::Lock }
    }

    /// Waits until new snapshots show the commit, and returns the value.
    ///
    /// Errors are as for [`Visibility::block_visible`].
    pub(crate) fn wait_until_visible(self, engine: &impl Visibility) -> Result<T> {
        engine.block_visible(self.lsn)?;
        Ok(self.value)
    }

    /// Returns the value if the commit that it depends on is already visible to new snapshots.
    pub(crate) fn if_visible(self, positions: &Positions) -> Option<T> {
        (self.lsn <= positions.visible()).then_some(self.value)
    }
}
