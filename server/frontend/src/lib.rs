//! The front end of a compute in a real process: the TCP port for PostgreSQL clients, before the SQL server of the crate `node`.
//!
//! ```text
//!   ComputeProcess ─┬─ PostgresHost, for each node ── Front, for each role of that node
//!                   └─ the computes that the primary of `main` starts for other branches
//! ```
//!
//! The one [`ComputeProcess`] owns all that these share. The feature `columnar` gives each SQL server a columnar engine.

mod allowed_roles;
pub mod audit_log;
mod branches;
#[cfg(feature = "columnar")]
mod columnar;
pub mod disk_cache;
mod environment;
mod forwarding;
mod host;
mod limits;
pub mod local_primary;
pub mod local_replicas;
pub mod peer_port;
mod peers;
mod primary_link;
mod probe;
mod process;
pub mod resizer;
mod settings;
pub mod time_zones;

pub use branches::BranchSettings;
pub use host::{Front, Port, PostgresHost, run_node};
pub use process::ComputeProcess;
pub use settings::{ClientAccess, ColumnarLimits, FrontSettings, GatewaySettings};
