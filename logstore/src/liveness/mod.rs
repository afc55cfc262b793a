//! The signs of life of processes. They are kept in memory only, so they cost the log no write.
//!
//! ```text
//!   primary ──heartbeats──► leader        silence (`participants`), and the read leases of earlier epochs (`leases`)
//!      │                     └──terms──► voters        while the log's threads are busy (`standing`)
//!      └──one idle call──► every node ──► standby: a majority has lost that call ([`attachments`])
//!   other processes ──heartbeats──► leader        the members of each group
//! ```

pub mod attachments;
pub(crate) mod leases;
pub(crate) mod participants;
pub(crate) mod standing;
