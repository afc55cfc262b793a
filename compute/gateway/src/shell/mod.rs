//! The sockets of a gateway: its ports for clients, and its connections to computes.
//!
//! ```text
//! client → listener → Sessions::carry → dialer → compute
//!                                         ↑         │
//!                                       Routes ← Report
//! ```
//!
//! Each compute reports its own role. The crate `admin` transports these reports. Only availability depends on them: a compute
//! refuses a session that it must not serve, and the log fences a primary that has been replaced.

mod dialer;
mod links;
mod listener;
mod report;
mod routes;
#[cfg(test)]
mod tests;
mod trunks;

pub use listener::Gateway;
pub use report::{Duty, HEARTBEAT, Report};
pub use routes::Routes;
pub use trunks::Trunks;
