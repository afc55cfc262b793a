//! The parts of a compute's threads and memory that differ between operating systems.

pub mod memory;
pub mod priority;

/// Whether the system's sockets have the option that the setting `tcp_user_timeout` controls.
pub const HAS_TCP_USER_TIMEOUT: bool = cfg!(target_os = "linux");
