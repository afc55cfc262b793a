//! [`Findings`]: the suspected and the confirmed damage of one shard, in memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_layers::layer::{LayerDescriptor, Recovery};
use alluvium_objects::ObjectStore;
use alluvium_pageserver_api::damage::{Damage, ScrubPosition, ShardCheck};
use alluvium_storage::object::Finding;
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::{LayerCopies, STAGED_PREFIX};
use crate::metrics as names;

/// Layers that wait for an inspection. Further ones are reported again by their next read.
const MAX_SUSPECTS: usize = 1024;
/// The maximum number of unrepaired corruption reports in a shard's directory record. Further reports are published
/// once these are resolved.
const MAX_PUBLISHED: usize = 16;
/// Repairs in the record, and the time for which they stay there, so that a monitor can record their events.
const MAX_REPAIRS: usize = 8;
const REPAIRS_KEPT_US: u64 = 600_000_000;
/// The timeout after which a source of layer copies is treated as having none.
const COPY_WITHIN: Duration = Duration::from_secs(5);

/// The suspected and confirmed damage of one shard. It is shared by the shard's reader, its repair task, its scrubber,
/// and the agent that publishes the damage.
#[derive(Debug)]
pub(crate) struct Findings {
    store: ObjectStore,
    copies: Vec<Arc<dyn LayerCopies>>,
    state: Mutex<State>,
    suspicions: AtomicU64,
    /// Notified when the repair task has work.
    pub due: Notify,
    /// Held during a round of repairs.
    pub repairing: tokio::sync::Mutex<()>,
    /// Notified when the scrubber has loaded its position from the directory.
    pub resumed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The keys of the layers that wait for an inspection.
    suspects: BTreeSet<String>,
    /// The unrepaired damage, by the key of the affected layer.
    lasting: BTreeMap<String, Vec<Damage>>,
    /// The repaired damage with the time of each repair, oldest first.
    repaired: VecDeque<(u64, Damage)>,
    scrub: Option<ScrubPosition>,
    is_resumed: bool,
}

impl State {
    fn add_repaired(&mut self, damage: Damage, remedy: &str, now_us: u64) {
        metrics::counter!(names::DAMAGED_OBJECTS, "outcome" => "repaired").increment(1);
        tracing::warn!(object = damage.object, remedy, "repaired a damaged file in the object store");
        if self.repaired.len() == MAX_REPAIRS {
            self.repaired.pop_front();
        }
        self.repaired.push_back((now_us, Damage { remedy: Some(remedy.to_owned()), ..damage }));
    }
}

impl Findings {
    pub fn new(store: ObjectStore, copies: Vec<Arc<dyn LayerCopies>>) -> Findings {
        Findings {
            store,
            copies,
            state: Mutex::default(),
            suspicions: AtomicU64::new(0),
            due: Notify::new(),
            repairing: tokio::sync::Mutex::default(),
            resumed: Notify::new(),
        }
    }

    /// Returns the number of reads that have encountered damage. Work during which this number is unchanged has created
    /// no hole.
    pub fn suspicions(&self) -> u64 {
        self.suspicions.load(Ordering::Acquire)
    }

    /// Asks for the inspection of layers, by their keys.
    pub fn inspect_later(&self, layers: impl IntoIterator<Item = String>) {
        let mut state = self.state.lock();
        let room = MAX_SUSPECTS.saturating_sub(state.suspects.len());
        state.suspects.extend(layers.into_iter().take(room));
        self.due.notify_one();
    }

    /// Takes the keys of the layers that wait for an inspection.
    pub fn take_suspects(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.state.lock().suspects)
    }

    /// The keys of the layers with lasting damage.
    pub fn damaged_layers(&self) -> BTreeSet<String> {
        self.state.lock().lasting.keys().filter(|key| !key.is_empty()).cloned().collect()
    }

    /// Whether no damage is known, suspected or being inspected, and no repair remains to be reported.
    pub fn is_clear(&self) -> bool {
        // A round of repairs has taken its suspects out of the state.
        let Ok(_no_round) = self.repairing.try_lock() else { return false };
        let state = self.state.lock();
        state.suspects.is_empty() && state.lasting.is_empty() && state.repaired.is_empty()
    }

    /// Returns all corruption that has not been repaired.
    pub fn lasting(&self) -> Vec<Damage> {
        self.state.lock().lasting.values().flatten().cloned().collect()
    }

    /// Moves times of discovery that lie in the future to `now_us`. They come from a clock that was ahead.
    pub fn clamp_times(&self, now_us: u64) {
        for damage in self.state.lock().lasting.values_mut().flatten() {
            damage.found_us = damage.found_us.min(now_us);
        }
    }

    /// Returns whether the damage of `object` has left holes in a layer. The object is then kept for manual repair.
    pub fn is_source(&self, object: &str) -> bool {
        self.state.lock().lasting.values().flatten().any(|damage| damage.object == object)
    }

    /// Replaces the corruption reports of a layer with `found`. Earlier reports that are not in `found` are recorded as
    /// repaired by `remedy` at `now_us`.
    pub fn set(&self, layer: &str, mut found: Vec<Damage>, remedy: &str, now_us: u64) {
        let mut state = self.state.lock();
        for damage in &mut found {
            match state.lasting.values().flatten().find(|known| known.object == damage.object) {
                Some(known) => damage.found_us = known.found_us,
                None => {
                    metrics::counter!(names::DAMAGED_OBJECTS, "outcome" => "found").increment(1);
                    tracing::error!(
                        object = damage.object,
                        fault = damage.fault,
                        "a file in the object store is damaged"
                    );
                }
            }
        }
        let before = match found.is_empty() {
            true => state.lasting.remove(layer),
            false => state.lasting.insert(layer.to_owned(), found),
        };
        for damage in before.into_iter().flatten() {
            if state.lasting.values().flatten().all(|known| known.object != damage.object) {
                state.add_repaired(damage, remedy, now_us);
            }
        }
        self.due.notify_one();
    }

    /// Records damage that was repaired as soon as it was found.
    pub fn note_repaired(&self, Finding { object, fault, remedy, .. }: Finding, found_us: u64) {
        metrics::counter!(names::DAMAGED_OBJECTS, "outcome" => "found").increment(1);
        self.state.lock().add_repaired(Damage { found_us, object, fault, ..Damage::default() }, &remedy, found_us);
    }

    /// Forgets the findings of a layer that the manifest no longer names.
    pub fn forget(&self, layer: &str) {
        self.state.lock().lasting.remove(layer);
    }

    pub fn scrub_position(&self) -> Option<ScrubPosition> {
        self.state.lock().scrub.clone()
    }

    pub fn set_scrub_position(&self, position: ScrubPosition) {
        self.state.lock().scrub = Some(position);
    }

    /// Returns the damage record to publish for the shard. The first call adopts `stored`, the previous owner's record.
    /// If that has no scrubber position, the scrubber starts after `scrub_pause`.
    pub fn record(&self, stored: &str, now_us: u64, scrub_pause: Duration) -> ShardCheck {
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.is_resumed, true) {
            let ShardCheck { scrub, damage } = ShardCheck::decode(stored);
            for damage in damage {
                if damage.remedy.is_some() {
                    state.repaired.push_back((now_us, damage));
                } else if !state
                    .lasting
                    .get(&damage.layer)
                    .into_iter()
                    .flatten()
                    .any(|known| known.object == damage.object)
                {
                    state.suspects.insert(damage.layer.clone());
                    state.lasting.entry(damage.layer.clone()).or_default().push(damage);
                    self.due.notify_one();
                }
            }
            state.repaired.truncate(MAX_REPAIRS);
            state.scrub = state.scrub.take().or(scrub).or_else(|| Some(ScrubPosition::after(now_us, scrub_pause)));
            self.resumed.notify_one();
        }
        state.repaired.retain(|(repaired_us, _)| now_us.abs_diff(*repaired_us) < REPAIRS_KEPT_US);
        let lasting = state.lasting.values().flatten().take(MAX_PUBLISHED);
        let damage = lasting.chain(state.repaired.iter().map(|(_, damage)| damage)).cloned().collect();
        ShardCheck { scrub: state.scrub.clone(), damage }
    }
}

#[async_trait]
impl Recovery for Findings {
    fn suspect(&self, layer: &LayerDescriptor) {
        self.suspicions.fetch_add(1, Ordering::AcqRel);
        let key = layer.key();
        let is_known = self.state.lock().lasting.contains_key(&key);
        if !is_known {
            self.inspect_later([key]);
        }
    }

    async fn copies(&self, layer: &LayerDescriptor, range: Range<u64>) -> Vec<Bytes> {
        let staged_key = format!("{STAGED_PREFIX}{}", layer.key());
        let staged = timeout(COPY_WITHIN, self.store.get_range(&staged_key, range.clone()));
        let others = self.copies.iter().map(|place| timeout(COPY_WITHIN, place.ranges(layer, range.clone())));
        let (staged, others) = tokio::join!(staged, join_all(others));
        staged.into_iter().flatten().chain(others.into_iter().flatten().flatten()).collect()
    }
}
