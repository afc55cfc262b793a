//! Subscriptions as sessions see them: the statements that contact the source, the stored progress, the status, and holds.
//!
//! A session reaches the source through [`SubscriptionHost`].

pub(crate) mod commands;
pub(crate) mod hold;
pub(crate) mod progress;
pub(crate) mod routing;
pub(crate) mod status;

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::changes::DdlRow;
use alluvium_catalog::{POSTGRES_DATABASE_OID, Subscription, SubscriptionHome};
use alluvium_protocol::client::Network;
use alluvium_session::Server;
use alluvium_types::functions::system::information::SequencePosition;
use alluvium_types::text::quote_identifier;

use self::progress::OriginProgress;
use crate::service::ReplicationService;

/// The name of a table or sequence, which is the same at the source and here.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RelationName {
    pub schema: String,
    pub name: String,
}

impl RelationName {
    /// Returns whether the relation is `alluvium.ddl`, whose rows are executed and never copied or stored.
    pub(crate) fn is_ddl(&self) -> bool {
        self.name == DdlRow::TABLE && self.schema == DdlRow::SCHEMA
    }
}

impl std::fmt::Display for RelationName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", quote_identifier(&self.schema), quote_identifier(&self.name))
    }
}

/// The services that subscriptions need from the program.
pub trait SubscriptionHost: Send + Sync {
    /// The store and the branch of this server.
    fn home(&self) -> Result<SubscriptionHome>;
    /// Checks a connection string without connecting.
    fn check_connection(&self, connection: &str) -> Result<()>;
    /// Returns the network through which subscriptions reach their publishers.
    fn network(&self) -> Arc<dyn Network>;
}

/// A connection to the source of a subscription.
pub trait Publisher {
    /// The names of the source's publications.
    fn publications(&mut self) -> Result<Vec<String>>;
    /// The tables of the subscription's publications.
    fn tables(&mut self) -> Result<Vec<RelationName>>;
    /// The names of the source's sequences.
    fn sequences(&mut self) -> Result<Vec<RelationName>>;
    /// The position of each of these sequences.
    fn positions(&mut self, sequences: &[RelationName]) -> Result<Vec<SequencePosition>>;
    /// Creates a slot, and returns the start of its stream.
    fn create_slot(&mut self, slot: &str, failover: bool) -> Result<OriginProgress>;
    /// Changes the option FAILOVER of a slot.
    fn alter_slot(&mut self, slot: &str, failover: bool) -> Result<()>;
    /// Drops a slot. 42704 if it does not exist.
    fn drop_slot(&mut self, slot: &str) -> Result<()>;
}

/// The subscriptions that the primary of this branch must run. The statistics of dropped ones are forgotten.
pub fn subscriptions_to_run(server: &Server) -> Result<Vec<Arc<Subscription>>> {
    let catalog = server.catalogs.committed(POSTGRES_DATABASE_OID)?;
    let mut wanted = Vec::new();
    ReplicationService::of(server).monitors.retain(|oid| catalog.subscription(oid).is_some());
    for subscription in catalog.subscriptions() {
        if subscription_home(server)?.is_some_and(|here| subscription.runs_at(&here)) {
            wanted.push(subscription.clone());
        }
    }
    Ok(wanted)
}

/// The store and the branch of a server; `None` if it has no [`SubscriptionHost`].
pub fn subscription_home(server: &Server) -> Result<Option<SubscriptionHome>> {
    ReplicationService::of(server).host.as_ref().map(|host| host.home()).transpose()
}

/// Whether a subscription belongs to another branch or store.
pub(crate) fn is_detached(server: &Server, subscription: &Subscription) -> Result<bool> {
    Ok(subscription.home != subscription_home(server)?)
}
