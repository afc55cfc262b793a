//! DataFusion's memory pool over the server's limit for hash tables, so that both engines together stay within it.

use std::fmt;
use std::sync::Arc;

use datafusion_common::{DataFusionError, Result};
use datafusion_execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use sql::executor::HashMemory;

/// See the module.
#[derive(Debug)]
pub(crate) struct OperatorMemory(pub(crate) Arc<HashMemory>);

impl fmt::Display for OperatorMemory {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl MemoryPool for OperatorMemory {
    fn name(&self) -> &str {
        "hash tables"
    }

    fn grow(&self, _: &MemoryReservation, bytes: usize) {
        self.0.force_take(bytes);
    }

    fn shrink(&self, _: &MemoryReservation, bytes: usize) {
        self.0.give_back(bytes);
    }

    fn try_grow(&self, reservation: &MemoryReservation, bytes: usize) -> Result<()> {
        if self.0.try_take(bytes) {
            return Ok(());
        }
        let (operator, limit_bytes) = (reservation.consumer().name(), self.0.spill_threshold_bytes());
        Err(DataFusionError::ResourcesExhausted(format!(
            "{operator} does not fit in the {limit_bytes} bytes that the hash tables of all statements may take"
        )))
    }

    fn reserved(&self) -> usize {
        self.0.taken_bytes()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.0.spill_threshold_bytes())
    }
}
