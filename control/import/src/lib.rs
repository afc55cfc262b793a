//! `alluvium ctl import`: moves a running PostgreSQL database, the *source*, into Alluvium, the *target*, and back.
//! `alluvium ctl export` takes the same steps with Alluvium as the source, and has no way back (`control/import/src/commands/export/mod.rs`).
//!
//! It is a client of both servers. A subscription moves the rows, so they keep flowing while no command runs.
//!
//! ```text
//! check ─▶ schema ─▶ copying ─▶ indexing ─▶ following ◀─▶ cutting_over ─▶ cut_over ◀─▶ rolling_back ─▶ rolled_back
//!            └──────────┴───────────┴───────────┴─▶ aborting                 └─▶ finishing       aborting ◀─┘
//! ```
//!
//! # Invariants
//!
//! - From the end of the copy on, at most one side accepts writes (`control/import/src/fence.rs`). A side is opened only when it has
//!   every commit of the other (`control/import/src/commands/switch.rs`).
//! - Writes move only if each streamed table has been found equal, and nothing outside the stream has changed it since
//!   (`control/import/src/evidence.rs`). The user can waive this.
//! - Writes move only if the new side has the same objects and gives each role the same session, or the user has accepted the difference
//!   (`control/import/src/session/mod.rs`).
//! - A write that has slipped past the fence is overwritten or left behind only if the user has accepted that
//!   (`control/import/src/commands/unstreamed.rs`).
//! - Rows, policies and constraints are left out only by name (`control/import/src/fates.rs`).
//! - A step is stored before it changes anything, and can be repeated from its beginning (`control/import/src/state.rs`).
//! - A command that changes something holds the import's lock, and first ends the sessions that earlier commands have left behind.
//! - An import creates each definition as its owner, in a security-restricted operation (`control/import/src/dump.rs`).
//! - No row is copied if it could run a role's code with rights that the role lacks, unless the user has named that role
//!   (`control/import/src/sql/foreign_code.sql`).
//! - No password is in the state, in a message, or in the arguments of a process.

mod address;
mod assessment;
mod commands;
mod ddl;
mod digest;
mod dump;
mod evidence;
mod fates;
mod fence;
mod jobs;
mod large_objects;
mod layout;
mod locale;
mod progress;
mod reading;
mod reference_systems;
mod roles;
mod schema;
mod server;
mod session;
mod snapshots;
mod state;
mod stream;
pub mod testing;
mod transfer;
mod versions;
mod views;

use std::sync::Arc;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;

use crate::server::{Server, Side};

pub use address::Address;
pub use assessment::{InvalidSample, Sample};
pub use commands::check::{Finding, Level, check};
pub use commands::copy::copy;
pub use commands::remove::{abort, finish};
pub use commands::start::{StartOptions, Unkeyed, start};
pub use commands::status::{Status, status};
pub use commands::switch::{SwitchOptions, cut_over, roll_back};
pub use commands::verify::{Difference, Verification, verify};
pub use commands::way_back::unstream;
pub use state::{STATE_DATABASE, Step};

/// The direction of a move. It is displayed as the name of its command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From PostgreSQL to Alluvium.
    Import,
    /// From Alluvium to PostgreSQL.
    Export,
}

impl std::fmt::Display for Direction {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(if *self == Self::Import { "import" } else { "export" })
    }
}

/// The environment of a command.
pub struct Context {
    /// The direction of the move, which determines the side that is Alluvium. The role on that side must be a
    /// superuser.
    pub direction: Direction,
    /// The database that is moved.
    pub source: Address,
    /// The new database.
    pub target: Address,
    /// The command's interrupt. Raising it makes the command fail at its next wait.
    pub interrupt: Arc<Interrupt>,
    /// The receiver of messages about progress.
    pub report: fn(&str),
}

impl Context {
    /// The side that is Alluvium.
    fn alluvium(&self) -> Side {
        if self.direction == Direction::Import { Side::Target } else { Side::Source }
    }

    fn address(&self, side: Side) -> &Address {
        if side == Side::Source { &self.source } else { &self.target }
    }

    /// Fails unless a server is of the kind that its side needs.
    fn require_kind(&self, server: &Server) -> Result<(), SqlError> {
        let is_alluvium = server.side == self.alluvium();
        if server.is_alluvium == is_alluvium {
            return Ok(());
        }
        let kind = if is_alluvium { "Alluvium" } else { "PostgreSQL" };
        Err(failure(format!("the {} of an {} must be {kind}", server.side, self.direction)))
    }

    fn say(&self, message: impl AsRef<str>) {
        (self.report)(message.as_ref());
    }
}

/// An error that the user must resolve.
fn failure(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

/// The monotonic clock.
#[expect(clippy::disallowed_methods, reason = "timeouts, rates, and the length of a pause")]
fn now() -> std::time::Instant {
    std::time::Instant::now()
}
