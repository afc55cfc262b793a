//! [`LoneSession`]: detection of a session that has the compute to itself.
//!
//! Such a session writes its group to the log on its own thread. That blocks a worker of the runtime for one sync, which would
//! delay other sessions and keep their commits out of the group. Even while another worker is idle, two writers would commit a sixth
//! less often that way.

use std::sync::atomic::{AtomicU32, Ordering};

use crossbeam_utils::CachePadded;

/// The process number of transactions without a session, which are not counted.
const NONE: u32 = 0;

/// The session that committed last, until another one begins a transaction.
#[derive(Default)]
pub(crate) struct LoneSession(CachePadded<AtomicU32>);

impl LoneSession {
    /// Notes the beginning of a transaction.
    #[inline]
    pub(crate) fn begins(&self, process: u32) {
        let lone = self.0.load(Ordering::Relaxed);
        if lone != NONE && lone != process && process != NONE {
            self.0.store(NONE, Ordering::Relaxed);
        }
    }

    /// Notes a commit. True if no other session has begun or committed a transaction since this one's last commit.
    pub(crate) fn commits(&self, process: u32) -> bool {
        process != NONE && self.0.swap(process, Ordering::Relaxed) == process
    }
}
