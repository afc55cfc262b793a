//! SERIALIZABLE by serializable snapshot isolation (Cahill, Röhm and Fekete, 2008; Ports and Grittner, 2012).
//!
//! A transaction runs as under REPEATABLE READ, and records the keys that it reads and writes. A *conflict* `A → B` means that B
//! wrote what A read, and A did not see it. Every cycle of dependencies contains a *dangerous structure*:
//!
//! ```text
//!   reader → pivot → first      `first` commits before the others, and may be `reader` itself;
//!                               if `reader` is read-only, its snapshot holds `first`
//! ```
//!
//! The pivot then fails with 40001, or the reader if the pivot has committed. So no transaction fails before another has committed,
//! and its retry does not meet that one again. A session that keeps failing gets a turn to run alone (`admission`).
//!
//! A snapshot between the commits of `first` and `pivot` may show a state that no serial order has. All others are *safe*, and their
//! readers need no tracking (`safe_snapshots`). DEFERRABLE waits for one. Replicas find the newest one in the pages (`publication`).
//!
//! As in PostgreSQL, the guarantee holds among serializable transactions only. All records are bounded; beyond the bounds they count
//! whole trees, which can only refuse more.

mod admission;
mod conflicts;
mod footprint;
mod history;
mod key_map;
mod participant;
mod publication;
mod recording_cursor;
mod safe_snapshots;
#[cfg(test)]
mod tests;
mod tracker;

pub(crate) use self::conflicts::{MemberId, Role};
pub(crate) use self::footprint::Target;
pub(crate) use self::key_map::Span;
pub(crate) use self::participant::Participant;
pub(crate) use self::recording_cursor::RecordingCursor;
pub(crate) use self::tracker::Tracker;
