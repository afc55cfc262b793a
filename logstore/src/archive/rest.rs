//! [`Rest`]: lets a task of the archive skip its rounds while nothing changes. A round looks at every branch.

use super::ArchiveConfig;
use crate::client::local::LocalClient;

/// The prefix of the archive's own keys. Recovery points leave them out, but they hold its ranges and the requests to it.
const OWN_KEYS: &str = "log/";

/// The idle state of an archive task, which lets it skip its rounds while nothing changes.
#[derive(Default)]
pub(super) struct Rest {
    /// The Raft term and the last change at the beginning of the last round.
    seen: (u64, u64),
    is_resting: bool,
}

impl Rest {
    /// Returns whether the leader of `term` can skip this archiving pass because nothing has changed. It is called at
    /// the start of each pass.
    pub(super) fn continues(&mut self, log: &LocalClient, config: &ArchiveConfig, term: u64) -> bool {
        let journal = log.committed_tail.journal();
        let (seen_term, index) = std::mem::replace(&mut self.seen, (term, journal.newest()));
        let matters =
            |key: &str| key.starts_with(OWN_KEYS) || !config.excluded.iter().any(|prefix| key.starts_with(prefix));
        self.is_resting = self.is_resting
            && seen_term == term
            && !journal.may_have_streams_after(index)
            && !journal.may_have_key_after(index, matters);
        self.is_resting
    }

    /// Records that the round has found nothing to do, and that time alone will not change that.
    pub(super) fn begin(&mut self) {
        self.is_resting = true;
    }
}
