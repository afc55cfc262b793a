//! The oracle of locks: generated schedules of concurrent transactions run on two servers, which must behave alike.
//!
//! The *reference* is PostgreSQL, and the *candidate* is the server under test. A seed gives a schema and a list of steps, each of
//! which is one statement of one session. A step is sent to both servers. When every session has answered or waits for a lock, the
//! answers and the sets of waiting sessions are compared. Some steps belong to an observer, which finds the locked rows with
//! SKIP LOCKED and reads the tables at the end.
//!
//! ```text
//! seed → schedule → comparison (two servers) → known differences → shrinking → report
//! ```
//!
//! **Only behaviour that PostgreSQL determines is compared**, so PostgreSQL has no difference from itself:
//!
//! - The victim of a deadlock depends on timers. A schedule ends at its first deadlock, which both servers must have.
//! - Waiters that wake together run in any order. A schedule ends at a step that wakes one of several waiters of its session.
//! - The order in which a statement locks rows depends on its plan and on the rows' physical positions. Every statement that can
//!   lock several rows has ORDER BY or reads an index in the order of the primary key, and the sessions turn other plans off.
//!
//! No result depends on the time that a statement takes: a session waits only if `pg_blocking_pids` says so.

mod comparison;
mod difference;
mod forms;
mod known;
mod report;
mod schedule;
mod schema;
mod script;
mod search;
mod server;
mod shrink;

pub use report::Report;
pub use schedule::{Feature, Schedule};
pub use search::{Search, SearchError};
