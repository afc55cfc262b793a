//! Crashes, partitions, full disks, damage and hostile clients.

pub(crate) mod any_statement;
pub(crate) mod bad_input;
pub(crate) mod branches;
pub(crate) mod clients;
pub(crate) mod crash;
pub(crate) mod damage;
pub(crate) mod disk;
pub(crate) mod hostile;
pub(crate) mod kill;
pub(crate) mod log_doubt;
pub(crate) mod log_identity;
pub(crate) mod namespaces;
pub(crate) mod network;
pub(crate) mod outage;
pub(crate) mod tripwires;
