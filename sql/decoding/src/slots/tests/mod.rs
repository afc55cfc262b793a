//! Slots over a model of the log service and the feed, in which each position is a commit of one byte.

mod limits;
mod races;

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{ChangeFeed, FeedCursor, Interrupt};
use alluvium_storage::Lsn;
use alluvium_storage::testing::Random;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::{Databases, HeldSlot, SlotConfig, SlotStore, SlotTable, Slots, Timeline};
use crate::OutputPlugin;

const DATABASE: u32 = 5;
const MAX_SLOTS: usize = 4;
const MAX_RETAINED_BYTES: u64 = 100;

#[derive(Clone, Default)]
struct World(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    value: Option<(u64, Bytes)>,
    epoch: u64,
    timeline: Timeline,
    end: u64,
    trimmed: u64,
    /// The computes that run, whether or not they have been fenced.
    computes: Vec<Arc<Slots>>,
    last_compute: u64,
    /// The source of interleavings and faults; without it there are none.
    random: Option<Random>,
    /// The operations that have been interrupted by another.
    depth: usize,
    is_contended: bool,
    streams: Vec<HeldSlot>,
    /// The ids of slots whose removal was asked for.
    removed: BTreeSet<u64>,
}

impl World {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    fn table(&self) -> SlotTable {
        self.state().value.as_ref().map(|(_, bytes)| SlotTable::decode(bytes).unwrap()).unwrap_or_default()
    }

    fn start(&self, is_primary: bool) -> Arc<Slots> {
        let mut state = self.state();
        state.epoch += u64::from(is_primary);
        state.last_compute += 1;
        let compute = state.last_compute;
        let timeline = state.timeline;
        let config =
            SlotConfig { compute, is_primary, timeline, max_slots: MAX_SLOTS, max_retained_bytes: MAX_RETAINED_BYTES };
        let slots = Slots::new(Box::new(self.clone()), Arc::new(self.clone()), config);
        state.computes.push(slots.clone());
        slots
    }

    fn one_in(&self, chances: u64) -> bool {
        self.state().random.as_mut().is_some_and(|random| random.below(chances) == 0)
    }

    /// A point at which other operations may run, and at which the request may fail.
    fn request(&self) -> Result<()> {
        self.interleave();
        if self.one_in(40) { Err(SqlError::new(SqlState::CONNECTION_FAILURE, "injected")) } else { Ok(()) }
    }
}

fn databases() -> Databases {
    Databases { as_of: Lsn::MAX, oids: vec![DATABASE] }
}

fn create(
    slots: &Arc<Slots>,
    name: &str,
    durable: u64,
    is_temporary: bool,
    session: &Arc<Interrupt>,
) -> Result<HeldSlot> {
    let (held, point) = slots.reserve(name, OutputPlugin::Pgoutput, DATABASE, Lsn(durable), session)?;
    held.complete(point, is_temporary).map(|()| held)
}

impl SlotStore for World {
    fn load(&self) -> Result<Option<(u64, Bytes)>> {
        let value = self.state().value.clone();
        self.request().map(|()| value)
    }

    fn swap(&self, version: Option<u64>, value: Bytes) -> Result<bool> {
        self.request()?;
        let before = self.table();
        {
            let mut state = self.state();
            if state.is_contended || state.value.as_ref().map(|(version, _)| *version) != version {
                return Ok(false);
            }
            state.value = Some((version.unwrap_or(0) + 1, value));
        }
        self.check(&before);
        // A request that is sent twice conflicts with itself.
        self.request().map(|()| !self.one_in(10))
    }

    fn epoch(&self) -> Result<u64> {
        let epoch = self.state().epoch;
        self.request().map(|()| epoch)
    }

    fn heartbeat(&self, _: u64) -> Result<Vec<u64>> {
        self.request()?;
        Ok(self.state().computes.iter().map(|slots| slots.config.compute).collect())
    }

    fn system_identifier(&self) -> Result<i64> {
        unreachable!("slots do not depend on it")
    }
}

impl ChangeFeed for World {
    fn read(&self, _: Lsn) -> Box<dyn FeedCursor> {
        unreachable!("nothing is decoded")
    }

    fn wait(&self, _: Lsn) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        unreachable!("nothing is decoded")
    }

    fn end(&self) -> Result<Lsn> {
        Ok(Lsn(self.state().end))
    }

    fn bytes_after(&self, position: Lsn) -> Result<u64> {
        Ok(self.state().end - position.0)
    }

    fn floor(&self) -> Result<Lsn> {
        Ok(Lsn(self.state().trimmed))
    }

    fn end_segment(&self) {}

    fn trim(&self, below: Lsn) -> Result<Lsn> {
        self.request()?;
        let floor = self.floor()?.max(below);
        self.state().trimmed = floor.0;
        self.check(&self.table());
        Ok(floor)
    }

    fn append(&self, _: alluvium_base::store::NewChange<'_>) -> Result<Lsn> {
        unreachable!("slots write no change")
    }
}
