//! The surroundings of every process of the program: its runtime, clock, signals, memory, local files and server log, and its
//! clients of the other tiers.
//!
//! The cores take their environment from the caller, and this crate is the real one. It knows neither SQL nor the command line.

mod cgroup;
pub mod cluster;
pub mod directory;
pub mod disk;
mod error;
pub mod http;
pub mod kept_buffers;
pub mod load;
pub mod local_pages;
pub mod memory;
pub mod privacy;
pub mod reload;
pub mod server_log;
pub mod shell;
pub mod size;
mod system;
pub mod temporary;
pub mod threads;
pub mod tokens;

pub use error::{CommandError, Context};
