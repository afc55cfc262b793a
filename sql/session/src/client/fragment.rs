//! Query fragments received from other computes. They run at the sender's snapshot, without a session.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::plan_options::EngineUse;
use alluvium_base::store::{IsolationLevel, TransactionOptions};
use alluvium_catalog::Oid;
use alluvium_executor::ExecContext;
use alluvium_executor::engine::FragmentBatches;
use alluvium_storage::Lsn;
use alluvium_types::functions::EvalContext;

use crate::context::server::Server;

/// The maximum lag at which a replica runs a fragment. With more lag, the other computes would have to wait for it.
const LONGEST_LAG: Duration = Duration::from_secs(1);
/// The `work_mem` of a fragment. It applies to sorts, which fragments do not contain.
const WORK_MEM_BYTES: usize = 4 << 20;

impl Server {
    /// Runs a fragment of another compute's query. `request` is the fragment as that compute's columnar engine
    /// serialized it.
    pub fn run_fragment(&self, request: &[u8], interrupt: &Arc<Interrupt>) -> Result<FragmentBatches> {
        let Some(engine) = &self.engine else {
            return Err(SqlError::unsupported("a distributed query on a compute node without the columnar engine"));
        };
        engine.run_fragment(request, &|database, lsn| self.read_at(database, lsn, interrupt))
    }

    fn read_at(&self, database: Oid, lsn: Lsn, interrupt: &Arc<Interrupt>) -> Result<ExecContext> {
        if self.store.lag() > LONGEST_LAG {
            let message = "this replica is too far behind the primary";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        if lsn > self.store.durable_lsn() {
            self.store.block_until_durable(lsn)?;
        }
        let options = TransactionOptions { isolation: IsolationLevel::RepeatableRead, read_only: true };
        let transaction = self.store.begin(options, interrupt.clone())?;
        transaction.read_at(lsn)?;
        let catalog = self.catalogs.committed(database)?;
        Ok(ExecContext {
            statement: transaction.begin_query()?.detach(),
            runner: None,
            store: self.store.clone(),
            eval: Arc::new(EvalContext::detached_with(Some(catalog.clone()))),
            catalog,
            params: Arc::from([]),
            row_ids: self.row_ids.clone(),
            work_mem_bytes: WORK_MEM_BYTES,
            operator_memory: self.operator_memory.clone(),
            spill_space: self.new_spill_space(),
            spread: EngineUse::Off,
        })
    }
}
