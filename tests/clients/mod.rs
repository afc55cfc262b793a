//! Drivers and tools, unmodified.

mod access;
pub(crate) mod console;
pub(crate) mod drivers;
pub(crate) mod dump;
pub(crate) mod dump_views;
mod fixtures;
pub(crate) mod http;
pub(crate) mod large_objects;
mod manual;
mod packages;
pub(crate) mod prompt;
mod protocol_versions;
pub(crate) mod psql;
pub(crate) mod python_drivers;
mod temporary;
