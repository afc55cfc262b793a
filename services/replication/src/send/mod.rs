//! The publisher's side of logical replication: slots in sessions, replication commands, and the stream.

pub(crate) mod commands;
mod consumed;
mod control;
pub(crate) mod functions;
pub(crate) mod messages;
pub(crate) mod sender;
pub(crate) mod server;
mod slots;
