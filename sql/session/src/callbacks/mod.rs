//! The one place where calls lead upwards.
//!
//! Statements are recursive: an expression calls a routine, which runs a statement, which fires a trigger. Each lower layer declares a trait
//! for what it needs from above, and this module implements all of these traits. No other module imports it.

mod client_session;
mod lookups;
mod portable;
mod session_functions;
mod statement_runner;
mod system_information;
