//! The operating system as a process sees it: runtime, signals, memory, local files and the server log.

pub mod audit_log;
mod cgroup;
pub mod directory;
pub mod disk_cache;
pub mod http;
pub mod load;
pub mod memory;
pub mod resizer;
pub mod server_log;
pub mod shell;
pub mod threads;
