//! Alluvium as the publisher: slots, the replication protocol and the output plugins.

mod clients;
mod consumer;
mod failover;
mod plugins;
mod protocol;
mod slots;
