//! Cluster agent of a node: sends heartbeats, claims and releases slots, and publishes the role that follows from them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::client::{LogClient, LogError, MetadataClient, MetadataSnapshot};
use alluvium_pageserver_api::clock::WallClock;
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use crate::instances::operation::{Refusal, RefusalKind};
use crate::instances::plan::{Snapshot, Step};
use crate::instances::presence::{self, GONE_AFTER, Presence, SHOW_EVERY};
use crate::instances::record::{Instance, InstanceType, Node};
use crate::instances::role::Role;
use crate::metadata::{ALL, INSTANCES, NODES, SLOTS, change, decode, encode, read_all};

/// The name of the instance that is created with a new cluster.
pub const PRIMARY: &str = "primary";
/// The interval between attempts to reach the log service.
const RETRY: Duration = Duration::from_millis(250);

/// The task that makes a compute a cluster member. It sends heartbeats, claims a slot in an instance and publishes the
/// resulting role.
pub struct Agent {
    /// The log service, which receives the heartbeats.
    pub log: Arc<dyn LogClient>,
    /// The metadata map of the log service.
    pub metadata: Arc<dyn MetadataClient>,
    /// The node's unique name.
    pub name: String,
    /// The types of the instances whose slots the node may claim.
    pub takes: Vec<InstanceType>,
    /// How many nodes the primary of a new cluster has. With two, one is ready to take over.
    pub primary_nodes: u32,
    /// Wall clock, for the creation time of the first instance.
    pub clock: WallClock,
    /// The role of the node; none while it holds no slot.
    pub role: watch::Sender<Option<Role>>,
}

impl Agent {
    /// Runs the agent until the future is dropped. `node` is the record that the agent publishes.
    pub async fn run(self, mut node: watch::Receiver<Node>) {
        node.mark_changed();
        let mut presence = Presence::default();
        let mut gone = BTreeSet::new();
        let mut seen = Snapshot::default();
        let mut show = interval(SHOW_EVERY);
        show.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut changes: Option<BoxStream<'static, Result<MetadataSnapshot, LogError>>> = None;
        let mut retry_at = Instant::now();
        loop {
            let is_blind = changes.is_none();
            let next_change = async {
                match &mut changes {
                    Some(changes) => changes.next().await,
                    None => std::future::pending().await,
                }
            };
            let outcome = tokio::select! {
                _ = show.tick() => {
                    let known = seen.nodes.keys().chain(seen.slots.values().flatten());
                    let looked = presence.look(&*self.log, &self.name, known).await;
                    looked.map(|found| gone = found).map_err(Refusal::from)
                }
                change = next_change => match change {
                    Some(Ok(state)) => read_all(&state.values).map(|(found, _)| seen = found),
                    Some(Err(error)) => { changes = None; Err(error.into()) }
                    None => { changes = None; Ok(()) }
                },
                Ok(()) = node.changed() => {
                    let now = node.borrow_and_update().clone();
                    self.tell(&now).await.inspect_err(|_| node.mark_changed())
                }
                () = sleep_until(retry_at), if is_blind => {
                    retry_at = Instant::now() + RETRY;
                    self.connect().await.map(|opened| changes = Some(opened))
                }
            };
            if let Err(error) = outcome {
                tracing::warn!(%error, "this compute node cannot access the cluster metadata");
                tokio::time::sleep(RETRY).await;
                continue;
            }
            self.assign(&seen);
            seen.heard.clone_from(&presence.heard);
            if let Some(step) = seen.step(&self.name, &self.takes, &gone)
                && let Err(error) = self.act(&step, &seen, &gone).await
            {
                tracing::warn!(
                    %error, ?step,
                    "this compute node cannot take up or give up its role as primary, standby or read replica"
                );
            }
        }
    }

    /// Waits until no other live compute has this name. Fails if another compute keeps the name for longer than it
    /// takes to detect a dead node.
    pub async fn claim_name(
        log: &dyn LogClient,
        metadata: &dyn MetadataClient,
        name: &str,
        address: &str,
    ) -> Result<(), Refusal> {
        let key = format!("{NODES}{name}");
        let begun = Instant::now();
        loop {
            let known = metadata.get(&key).await?.map(|value| decode::<Node>(&key, &value)).transpose()?;
            let Some(other) = known.filter(|other| other.address != address) else { return Ok(()) };
            if !presence::present(log).await?.contains(name) {
                return Ok(());
            }
            if begun.elapsed() > 2 * GONE_AFTER {
                let message =
                    format!("another compute is called {name}, at {}: choose another --node-name", other.address);
                return Err(Refusal::new(RefusalKind::AlreadyExists, message));
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Releases the slots and the record of a node whose process ends.
    pub async fn leave(log: &dyn LogClient, metadata: &dyn MetadataClient, name: &str) -> Result<(), Refusal> {
        for (key, _) in metadata.list(SLOTS).await? {
            release_slot(metadata, &key, name).await?;
        }
        change::<Node>(metadata, &format!("{NODES}{name}"), |_| None).await?;
        presence::leave(log, name).await.map_err(Refusal::from)
    }

    /// Stores whether an instance is suspended.
    pub async fn set_suspended(
        metadata: &dyn MetadataClient,
        instance: &str,
        is_suspended: bool,
    ) -> Result<(), Refusal> {
        let key = format!("{INSTANCES}{instance}");
        change(metadata, &key, |known: Option<Instance>| known.map(|known| Instance { is_suspended, ..known })).await
    }

    async fn tell(&self, node: &Node) -> Result<(), Refusal> {
        change(&*self.metadata, &format!("{NODES}{}", self.name), |_| Some(node.clone())).await
    }

    /// Opens the watch of the directory. The first instance is created before, so that a failure of either is retried.
    async fn connect(&self) -> Result<BoxStream<'static, Result<MetadataSnapshot, LogError>>, Refusal> {
        self.ensure_primary().await?;
        Ok(self.metadata.watch(ALL).await?)
    }

    /// Creates the primary instance of a new cluster automatically.
    async fn ensure_primary(&self) -> Result<(), Refusal> {
        if !self.takes.contains(&InstanceType::Primary) || !self.metadata.list(INSTANCES).await?.is_empty() {
            return Ok(());
        }
        let now_us = self.clock.now().to_unix_us();
        let wanted = Instance::new(InstanceType::Primary, "main", self.primary_nodes);
        let instance = Instance { created_us: now_us, updated_us: now_us, ..wanted };
        // A node that wins this race writes the same instance.
        self.metadata.compare_and_swap(&format!("{INSTANCES}{PRIMARY}"), None, Some(encode(&instance))).await?;
        Ok(())
    }

    fn assign(&self, seen: &Snapshot) {
        let role = seen.slot_of(&self.name).and_then(|id| Some((id, &seen.instances.get(id)?.0)));
        let role = role.map(|(id, instance)| Role::of_slot(&self.name, id, instance));
        self.role.send_if_modified(|known| {
            let differs = *known != role;
            *known = role;
            differs
        });
    }

    async fn act(&self, step: &Step, seen: &Snapshot, gone: &BTreeSet<String>) -> Result<(), Refusal> {
        match step {
            Step::Leave(id) => release_slot(&*self.metadata, &format!("{SLOTS}{id}"), &self.name).await,
            Step::Take(id) => {
                let wanted = seen.instances.get(id).map_or(0, |(instance, _)| instance.wanted_nodes());
                let take = |slots: Option<Vec<String>>| {
                    let mut slots = slots.unwrap_or_default();
                    slots.retain(|name| !gone.contains(name));
                    if slots.len() < wanted && !slots.contains(&self.name) {
                        slots.push(self.name.clone());
                    }
                    Some(slots)
                };
                change(&*self.metadata, &format!("{SLOTS}{id}"), take).await
            }
        }
    }
}

async fn release_slot(metadata: &dyn MetadataClient, key: &str, name: &str) -> Result<(), Refusal> {
    let without = |slots: Option<Vec<String>>| {
        let mut slots = slots?;
        slots.retain(|other| other != name);
        (!slots.is_empty()).then_some(slots)
    };
    change(metadata, key, without).await
}
