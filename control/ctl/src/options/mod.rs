//! The options that the servers share with `alluvium ctl`, and the object stores, encryption keys and clients that they open.

pub mod archive;
pub mod backup;
mod backup_key;
pub mod encryption;
mod key_host;
pub mod log;
pub mod remote;
pub mod store;
