//! DataFusion's memory pool for one part of a query, over the server's limit for hash tables: both engines together stay within it.
//!
//! An operator that is refused memory spills, or else its part runs in another way (see `part`). A little is granted to each even when others
//! have taken everything, because spilling needs memory too.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_executor::OperatorMemory;
use datafusion_common::{DataFusionError, Result};
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};

/// DataFusion's memory pool for one subplan of a query. It draws on the server's limit for hash tables, which both
/// engines share.
#[derive(Debug)]
pub(crate) struct PartMemoryPool {
    server: Arc<OperatorMemory>,
    /// Operators that can spill share half of the limit equally, so that none of them starves the others.
    is_frugal: bool,
    spilling_operators: AtomicUsize,
}

impl PartMemoryPool {
    pub(crate) fn new(server: Arc<OperatorMemory>, is_frugal: bool) -> PartMemoryPool {
        PartMemoryPool { server, is_frugal, spilling_operators: AtomicUsize::new(0) }
    }

    /// Bytes guaranteed to each operator. All operators together may exceed the limit by an eighth.
    pub(crate) fn floor_bytes(&self) -> usize {
        (self.server.spill_threshold_bytes() / 16).min(8 << 20)
    }
}

impl fmt::Display for PartMemoryPool {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl MemoryPool for PartMemoryPool {
    fn name(&self) -> &str {
        "hash tables"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.spilling_operators.fetch_add(consumer.can_spill().into(), Ordering::Relaxed);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.spilling_operators.fetch_sub(consumer.can_spill().into(), Ordering::Relaxed);
    }

    fn grow(&self, _: &MemoryReservation, bytes: usize) {
        self.server.force_take(bytes);
    }

    fn shrink(&self, _: &MemoryReservation, bytes: usize) {
        self.server.give_back(bytes);
    }

    fn try_grow(&self, reservation: &MemoryReservation, bytes: usize) -> Result<()> {
        let limit_bytes = self.server.spill_threshold_bytes();
        let wanted_bytes = reservation.size() + bytes;
        let share_bytes = match self.is_frugal && reservation.consumer().can_spill() {
            true => limit_bytes / 2 / self.spilling_operators.load(Ordering::Relaxed).max(1),
            false => limit_bytes,
        };
        if wanted_bytes <= share_bytes && self.server.try_take(bytes) {
            return Ok(());
        }
        if wanted_bytes <= self.floor_bytes() && self.server.taken_bytes() + bytes <= limit_bytes + limit_bytes / 8 {
            self.server.force_take(bytes);
            return Ok(());
        }
        let operator = reservation.consumer().name();
        Err(DataFusionError::ResourcesExhausted(format!(
            "{operator} exceeds the {limit_bytes} bytes of memory shared by the hash tables of all statements"
        )))
    }

    fn reserved(&self) -> usize {
        self.server.taken_bytes()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.server.spill_threshold_bytes())
    }
}
