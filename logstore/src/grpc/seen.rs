//! The newest position of the log that a client has seen: see [`crate::history`].

use std::sync::Arc;

use alluvium_logstore_api::client::LogError;
use alluvium_logstore_api::runs::run_id;
use alluvium_storage::LogPosition;
use parking_lot::Mutex;

/// The newest log position that a client has seen, shared by all its calls and streams. All accepted responses belong
/// to one history, which ends at this position. The default value tracks nothing and accepts every response.
#[derive(Clone, Default)]
pub(crate) struct Seen(Option<Arc<Mutex<Positions>>>);

#[derive(Default)]
struct Positions {
    newest: Option<LogPosition>,
    /// The position of the first response in a new run of terms, until another client (the witness) has accepted that
    /// run.
    unwitnessed: Option<LogPosition>,
}

impl Seen {
    /// Returns a value that tracks positions, for a client that detects rollbacks.
    pub(crate) fn tracking() -> Seen {
        Seen(Some(Arc::default()))
    }

    /// Returns the position to send with the next request.
    pub(crate) fn get(&self) -> Option<LogPosition> {
        self.0.as_ref()?.lock().newest
    }

    /// Returns a position in the restarted log that a page server must still verify against the object store, if any.
    /// See [`super::RemoteConfig::witness_key`].
    pub(crate) fn unwitnessed(&self) -> Option<LogPosition> {
        self.0.as_ref()?.lock().unwitnessed
    }

    /// Records that a page server has verified the restarted log that contains `position`.
    pub(crate) fn witnessed(&self, position: LogPosition) {
        if let Some(positions) = &self.0 {
            positions.lock().unwitnessed.take_if(|open| *open == position);
        }
    }

    /// Records a response at the position `answered` to a request that carried `named`. A response from another term is
    /// known to continue the history only if nothing newer was seen since the request. Otherwise it is treated as lost,
    /// and the request must be retried.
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
