//! PL/pgSQL: a tree interpreter for functions, procedures, trigger functions and DO blocks.
//!
//! ```text
//! body ── parse ──▶ Program ── resolve types ──▶ Instance ── call ──▶ value, rows
//!                   one for each version         one for each session and
//!                   of a routine                 set of argument types
//! ```
//!
//! - Variables are slots. SQL reads them as parameters, and a statement is planned when it first runs.
//! - An expression without tables is compiled over the slots, and opens no statement.
//! - The engine is reached through [`Host`], which the session implements.
//!
//! # Invariants
//!
//! - A plan holds for the shapes of the records that it reads, and is made again when one differs
//!   (`sql/plpgsql/src/expression.rs`).
//! - The plan of an expression without tables is validated once in a call, and again after anything that changed the
//!   settings, the catalog or the transaction.
//! - A block with handlers is a savepoint. Every loop polls the interrupt, and every list of statements checks the
//!   stack.

mod added_fields;
mod assign;
mod check;
mod control;
mod convert;
mod cursor;
mod element;
mod expression;
mod frame;
mod host;
mod instance;
mod interpreter;
mod message;
mod planned;
mod program;
mod result;
mod row_type_history;
mod row_types;
mod row_variables;
mod sql;
mod trigger;

pub use added_fields::AddedFields;
pub use check::{Problem, undecided};
pub use convert::convert;
pub use frame::{CallSite, CallSiteGuard, CallStack};
pub use host::{Handle, Host, Rows};
pub use instance::{Instance, Types};
pub use interpreter::{Call, Emit, Validated};
pub use program::{Declaration, Parameter, Program, RoutineKind};
pub use row_type_history::{CallHistory, RowTypeHistory};
pub use row_types::{RowVersions, may_hold_rows, require_same_fields};
