//! [`Notices`]: the notices that a session has not sent to its client yet.

use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::{ErrorFields, SqlError, SqlState};
use parking_lot::Mutex;

use crate::format::Severity;

/// The memory limit for a statement's unsent notices. Further notices are dropped.
const MAX_NOTICE_BYTES: usize = 32 << 20;

/// A notice for the client.
#[derive(Clone, Debug)]
pub struct Notice {
    /// NOTICE or WARNING.
    pub severity: Severity,
    pub fields: ErrorFields,
}

/// The queue of notices that one session has not sent to its client yet.
#[derive(Default)]
pub(crate) struct Notices {
    /// The notices, with their size in bytes.
    queue: Mutex<(Vec<Notice>, usize)>,
    /// Whether the queue may have notices. Most statements raise none, and so take no lock.
    is_used: AtomicBool,
}

impl Notices {
    /// Appends a notice, unless the queue is full.
    pub fn push(&self, severity: Severity, notice: &SqlError) {
        let (notices, bytes) = &mut *self.queue.lock();
        self.is_used.store(true, Ordering::Relaxed);
        if *bytes >= MAX_NOTICE_BYTES {
            return;
        }
        let fields = notice.fields();
        let texts = [&fields.detail, &fields.hint, &fields.context].into_iter().flatten().chain([&fields.message]);
        *bytes += size_of::<Notice>() + texts.map(String::len).sum::<usize>();
        notices.push(Notice { severity, fields: fields.clone() });
        if *bytes >= MAX_NOTICE_BYTES {
            let warning =
                SqlError::new(SqlState::WARNING, "too many notices: further notices of this statement are suppressed");
            notices.push(Notice { severity: Severity::Warning, fields: warning.fields().clone() });
        }
    }

    /// Removes and returns the notices that have been queued since the last call.
    pub fn take(&self) -> Vec<Notice> {
        if !self.is_used.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let mut notices = self.queue.lock();
        self.is_used.store(false, Ordering::Relaxed);
        std::mem::take(&mut *notices).0
    }

    /// Removes and returns the queued notices. Returns `None` instead if there are notices and `may_leave` returns
    /// false.
    pub fn take_if(&self, may_leave: impl FnOnce() -> bool) -> Option<Vec<Notice>> {
        // The queue stays locked during the check, so that no notice with a later dependency can join it.
        let mut notices = self.queue.lock();
        if notices.0.is_empty() {
            return Some(Vec::new());
        }
        may_leave().then(|| std::mem::take(&mut *notices).0)
    }
}
