//! The newest position of the log that a client has seen: see [`crate::history`].

use std::sync::Arc;

use alluvium_storage::LogPosition;
use parking_lot::Mutex;

use crate::client::LogError;
use crate::history::run_id;

/// Shared by all calls and streams of one client. All answers that it has accepted belong to one history, which ends at this position.
/// The default tracks nothing and accepts every answer.
#[derive(Clone, Default)]
pub(crate) struct Seen(Option<Arc<Mutex<Positions>>>);

#[derive(Default)]
struct Positions {
    newest: Option<LogPosition>,
    /// The first answer of a new run, until a witness has accepted that run.
    unwitnessed: Option<LogPosition>,
}

impl Seen {
    /// For a client that detects a rollback.
    pub(crate) fn tracking() -> Seen {
        Seen(Some(Arc::default()))
    }

    /// The position that the next request names.
    pub(crate) fn get(&self) -> Option<LogPosition> {
        self.0.as_ref()?.lock().newest
    }

    /// A position of the run that a witness must accept: see [`super::RemoteConfig::witness_key`].
    pub(crate) fn unwitnessed(&self) -> Option<LogPosition> {
        self.0.as_ref()?.lock().unwitnessed
    }

    /// Records that a witness has accepted the run of `position`.
    pub(crate) fn witnessed(&self, position: LogPosition) {
        if let Some(positions) = &self.0 {
            positions.lock().unwitnessed.take_if(|open| *open == position);
        }
    }

    /// Records an answer at `answered` to a request that named `named`. An answer of another term is known to continue the history
    /// only if nothing newer was seen since the request. Otherwise it counts as lost, and the repeated request decides.
    pub(crate) fn accept(&self, named: Option<LogPosition>, answered: Option<LogPosition>) -> Result<(), LogError> {
        let Some(seen) = &self.0 else { return Ok(()) };
        let Positions { newest: seen, unwitnessed } = &mut *seen.lock();
        match (&mut *seen, answered) {
            (Some(seen), Some(answered)) if seen.term_id == answered.term_id => {
                seen.index = seen.index.max(answered.index);
            }
            (Some(seen), Some(answered)) if named == Some(*seen) => {
                if run_id(answered) != run_id(*seen) {
                    *unwitnessed = Some(answered);
                }
                *seen = answered;
            }
            (Some(_), _) => {
                return Err(LogError::Unavailable {
                    reason: "the leading log node changed during the request".to_owned(),
                });
            }
            (None, _) => *seen = answered,
        }
        Ok(())
    }
}
