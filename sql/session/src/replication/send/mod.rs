//! The publisher's side of logical replication: slots in sessions, replication commands, and the stream.

mod commands;
mod control;
mod functions;
mod sender;
mod server;
mod slots;

pub use self::commands::ReplicationReply;
pub use self::sender::Sender;
pub(crate) use self::slots::SessionSlots;
