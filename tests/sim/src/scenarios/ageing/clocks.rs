//! The wall clock of each process. At most one of them is wrong at a time, because two wrong clocks may cause a deletion.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_logstore_api::client::{
    LogError, MetadataChanges, MetadataClient, MetadataSnapshot, MetadataValue, SwapOutcome,
};
use alluvium_storage::LogPosition;
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;

use super::{DAY_US, HOUR_US, now_us};
use crate::scenarios::restore::Dice;

/// The largest error of a clock. It is longer than every policy.
const MAX_ERROR_US: u64 = 90 * DAY_US;

/// The error of each machine's clock. A process of the simulator runs one seed.
static ERRORS_US: [AtomicI64; Machine::ALL.len()] = [const { AtomicI64::new(0) }; Machine::ALL.len()];

/// A machine with a clock of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine {
    Log,
    Control,
    FirstPageServer,
    SecondPageServer,
}

impl Machine {
    const ALL: [Machine; 4] = [Machine::Log, Machine::Control, Machine::FirstPageServer, Machine::SecondPageServer];

    /// The reading of its clock.
    pub fn now_us(self) -> u64 {
        now_us().saturating_add_signed(ERRORS_US[self as usize].load(Ordering::Relaxed))
    }

    /// Sets its clock to the true time.
    pub fn correct(self) {
        ERRORS_US[self as usize].store(0, Ordering::Relaxed);
    }
}

/// Corrects all clocks, and then makes one of them wrong on most calls. Returns whether one is wrong.
pub fn disturb(dice: &Dice) -> bool {
    Machine::ALL.into_iter().for_each(Machine::correct);
    if dice.percent(30) {
        return false;
    }
    let machine = dice.between(1, Machine::ALL.len() as u64) as usize - 1;
    let sign = if dice.percent(60) { 1 } else { -1 };
    ERRORS_US[machine].store(sign * dice.between(HOUR_US, MAX_ERROR_US) as i64, Ordering::Relaxed);
    true
}

/// The metadata map as another process reaches it: it also tells the clock of the log's machine.
pub struct RemoteMetadata(pub Arc<dyn MetadataClient>);

#[async_trait]
impl MetadataClient for RemoteMetadata {
    async fn get(&self, key: &str) -> Result<Option<MetadataValue>, LogError> {
        self.0.get(key).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, MetadataValue)>, LogError> {
        self.0.list(prefix).await
    }

    async fn changes(&self, prefix: &str, since: Option<LogPosition>) -> Result<MetadataChanges, LogError> {
        self.0.changes(prefix, since).await
    }

    async fn watch(&self, prefix: &str) -> Result<BoxStream<'static, Result<MetadataSnapshot, LogError>>, LogError> {
        self.0.watch(prefix).await
    }

    async fn remote_time_us(&self) -> Result<Option<u64>, LogError> {
        Ok(Some(Machine::Log.now_us()))
    }

    async fn compare_and_swap(
        &self,
        key: &str,
        expected: Option<u64>,
        value: Option<Bytes>,
    ) -> Result<SwapOutcome, LogError> {
        self.0.compare_and_swap(key, expected, value).await
    }
}
