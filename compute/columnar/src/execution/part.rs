//! A subplan that the columnar engine runs, at the snapshot of each execution.

use std::fmt;
use std::mem::ManuallyDrop;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::handoff::{Delegation, Supervisor};
use alluvium_base::store::Interrupt;
use alluvium_base::thread::Thread;
use alluvium_catalog::Table;
use alluvium_executor::engine::{Part, Rows};
use alluvium_executor::{ExecContext, OperatorMemory};
use alluvium_planner::plan::{PartOptions, Plan, PlannedPart};
use alluvium_storage::spill::SpillSpace;
use arrow::array::RecordBatch;
use datafusion_common::DataFusionError;
use datafusion_execution::TaskContext;
use datafusion_execution::config::SessionConfig;
use datafusion_execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion_physical_plan::{ExecutionPlan, execute_stream};
use futures::{FutureExt, StreamExt};
use metrics::counter;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::sleep_until;

use crate::columns::id::ColumnId;
use crate::copies::tables::{Schedule, Tables};
use crate::execution::admission::Admission;
use crate::execution::operator_memory::PartMemoryPool;
use crate::execution::pool::Pool;
use crate::execution::result::{PartResult, ResultLimits};
use crate::execution::spill;
use crate::execution::yielding::with_yields;
use crate::operators::join_filters::push_down;
use crate::operators::streaming::FRUGAL_BATCH_ROWS;
use crate::operators::window;
use crate::translate::{Source, Translator};
use crate::{Columnar, Limits};

/// The maximum number of batches that are buffered until they are fetched.
const READY_BATCHES: usize = 2;

/// The threads that run operators.
pub(crate) struct Workers {
    /// The runtime of the threads. It is shut down in the background, because the engine may be dropped on a runtime's
    /// thread.
    runtime: Option<Runtime>,
    pub(crate) pool: Pool,
    /// The template for each subplan's DataFusion environment. Each subplan gets its own memory pool and disk manager.
    environment: Arc<RuntimeEnv>,
    /// Bounds what the operators of all queries take together.
    memory: Arc<OperatorMemory>,
    admission: Admission,
    /// The admission of the queries that a budget slows, behind which no other query may have to wait.
    slowed_admission: Admission,
    /// The local disk space that the result of one subplan may take.
    disk_bytes: usize,
    pub(crate) partitions: usize,
}

impl Workers {
    pub(crate) fn new(limits: &Limits) -> std::io::Result<Workers> {
        let partitions = std::thread::available_parallelism().map_or(1, usize::from);
        let (runtime, pool) = Pool::start(partitions)?;
        let environment = RuntimeEnvBuilder::new().build_arc().map_err(std::io::Error::other)?;
        Ok(Workers {
            runtime: Some(runtime),
            pool,
            environment,
            memory: limits.operator_memory.clone(),
            admission: Admission::new(partitions.max(2)),
            slowed_admission: Admission::new(partitions.max(2)),
            disk_bytes: limits.disk_bytes,
            partitions,
        })
    }

    /// Brings the tables' copies up to date, for as long as there are any.
    pub(crate) fn keep_up(&self, tables: Weak<Tables>) {
        let pool = self.pool.clone();
        self.pool.hand_off(&Supervisor::background(), async move {
            let mut schedule = Schedule::new();
            loop {
                sleep_until(schedule.next()).await;
                let Some(tables) = tables.upgrade() else { return };
                // Each round has an account of its own, so the copies that it leaves are not counted as a session's memory.
                let round = pool.hand_off_blocking(Supervisor::background(), move || schedule.run(&tables));
                schedule = match round.await {
                    Ok(next) => next,
                    // The pool is stopping with its compute.
                    Err(error) if error.is_cancelled() => return,
                    Err(_) => {
                        tracing::error!("the background task that maintains columnar copies of tables has stopped");
                        return;
                    }
                };
            }
        });
    }

    fn task(&self, is_frugal: bool, space: &Arc<SpillSpace>) -> datafusion_common::Result<Arc<TaskContext>> {
        let memory = PartMemoryPool::new(self.memory.clone(), is_frugal);
        let config = SessionConfig::new()
            .with_target_partitions(self.partitions)
            .with_sort_spill_reservation_bytes(memory.floor_bytes() / 2);
        let config = if is_frugal { config.with_batch_size(FRUGAL_BATCH_ROWS) } else { config };
        let (scalar, higher, aggregate, window) = Default::default();
        let memory_pool = Arc::new(memory);
        let disk_manager = spill::disk_manager(space)?;
        let environment = Arc::new(RuntimeEnv { memory_pool, disk_manager, ..RuntimeEnv::clone(&self.environment) });
        Ok(Arc::new(TaskContext::new(None, String::new(), config, scalar, higher, aggregate, window, environment)))
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        let Some(runtime) = self.runtime.take() else { return };
        // Dropping a runtime waits for its threads, which this thread may not do. If no thread can be started, the runtime is leaked.
        let runtime = ManuallyDrop::new(runtime);
        let builder = std::thread::Builder::new().name("columnar-stop".to_owned());
        let pool = self.pool.clone();
        let stop = move || {
            pool.stop();
            drop(ManuallyDrop::into_inner(runtime));
        };
        // UNSUPERVISED: the thread only waits for the end of the pool.
        if let Err(error) = Thread::spawn(builder, stop) {
            tracing::warn!(%error, "cannot stop the threads of the columnar engine");
        }
    }
}

/// Returns an evaluation error with a generic message. The original message may quote a row that the role must not see,
/// and EXPLAIN would show it.
pub(crate) fn withheld(state: SqlState) -> SqlError {
    SqlError::new(state, "the columnar engine could not compute a value")
}

fn failed(error: DataFusionError) -> SqlError {
    tracing::debug!(%error, "a plan node failed in the columnar engine");
    match error.find_root() {
        DataFusionError::ResourcesExhausted(_) => {
            SqlError::new(SqlState::OUT_OF_MEMORY, "its operators need more memory")
        }
        DataFusionError::ArrowError(..) | DataFusionError::Execution(_) => {
            withheld(SqlState::NUMERIC_VALUE_OUT_OF_RANGE)
        }
        DataFusionError::External(error) => error.downcast_ref::<SqlError>().cloned().unwrap_or_else(internal),
        DataFusionError::IoError(error) => {
            spill::sql_error(error).unwrap_or_else(|| SqlError::new(SqlState::IO_ERROR, error.to_string()))
        }
        _ => {
            tracing::error!(%error, "internal error in the columnar engine");
            internal()
        }
    }
}

fn internal() -> SqlError {
    SqlError::internal("internal error in the columnar engine")
}

/// Turns a panic into an error. A columnar subplan only reads, so the statement can continue without it.
fn catching<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    std::panic::catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
        tracing::error!("the columnar engine panicked; falling back to the row engine");
        Err(internal())
    })
}

/// A subplan that the columnar engine runs, at the snapshot of each execution.
#[derive(Clone)]
pub(crate) struct ColumnarPart {
    plan: Arc<Plan>,
    /// The tables that the subplan reads, with their columns.
    reads: Vec<(Arc<Table>, Vec<ColumnId>)>,
    cost_by_rows: f64,
    engine: Columnar,
    outcome: Outcome,
}

/// The strategies for running a columnar subplan, in the order in which they are tried. The row engine is the last
/// resort.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    First,
    /// The subplan runs on one thread, and with operators that can spill.
    Frugal,
}

/// A description of the last execution.
type Outcome = Arc<Mutex<String>>;

impl fmt::Debug for ColumnarPart {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "ColumnarPart({:?})", self.plan)
    }
}

impl ColumnarPart {
    /// Creates a columnar subplan if everything in the plan has the same semantics in both engines. This is tested by
    /// translating the plan over empty tables.
    pub(crate) fn new(plan: Arc<Plan>, engine: Columnar) -> Result<ColumnarPart> {
        let mut translator = Translator::new(Source::Nothing, engine.workers.partitions);
        catching(|| translator.whole(&plan))?;
        let reads = translator.reads;
        let cost_by_rows = translator.cost_by_rows;
        Ok(ColumnarPart { plan, reads, cost_by_rows, engine, outcome: Arc::new(Mutex::new("not run yet".to_owned())) })
    }

    /// Runs the columnar subplan to completion.
    fn compute(&self, context: &ExecContext, options: PartOptions, attempt: Attempt) -> Result<PartResult> {
        let PartOptions { waits, is_limited } = options;
        let Columnar { tables, workers, .. } = &self.engine;
        let source = Source::Tables { tables, context, waits };
        let mut translator = Translator::new(source, if attempt == Attempt::Frugal { 1 } else { workers.partitions });
        translator.is_frugal = attempt == Attempt::Frugal;
        let translated = translator.whole(&self.plan);
        if translated.is_err() && !waits {
            // All that is missing is read now, not one table for each trial.
            self.reads.iter().for_each(|(table, columns)| tables.want(table, columns, context));
        }
        let (operators, outputs) = translated?;
        let operators = push_down(operators).and_then(with_yields).map_err(failed)?;
        let interrupt = context.statement.interrupt();
        let admission = if interrupt.budget.is_slowed() { &workers.slowed_admission } else { &workers.admission };
        // The turn ends before rows go out: neither a slow client nor the statement's next part may wait with it.
        let turn = workers.pool.wait(interrupt, admission.turn())?;
        let mut batches = Batches::start(operators.clone(), &translator, workers, context);
        let outputs = outputs.into_iter().zip(self.plan.columns.iter().map(|column| column.data_type)).collect();
        let limits = ResultLimits::new(&context.spill_space, workers.disk_bytes, is_limited);
        let result = PartResult::collect(|| batches.next(), outputs, &limits);
        drop(turn);
        let spilled = spilled_bytes(&operators) + result.as_ref().map_or(0, |result| result.spilled_bytes);
        counter!("alluvium_columnar_spilled_bytes_total").increment(spilled as u64);
        if let Err(error) = &result {
            let needs_memory = error.state() == SqlState::OUT_OF_MEMORY
                && translator.can_be_frugal
                && !translator.is_frugal
                && error.fields().message != window::TOO_LARGE;
            if needs_memory {
                interrupt.check()?;
                tracing::info!(%error, "retrying a columnar subplan with operators that spill");
                drop((batches, operators, translator));
                return self.compute(context, options, Attempt::Frugal);
            }
        }
        let result = result?;
        if translator.is_frugal {
            translator.seen.push("run again with operators that spill".to_owned());
        }
        let counts = [
            (translator.widened.load(Ordering::Relaxed), "values converted to bytes"),
            (translator.computed_by_rows.load(Ordering::Relaxed), "values computed row by row"),
            (translator.duplicate_keys.load(Ordering::Relaxed), "duplicate join keys removed"),
            (spilled, "bytes spilled"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        translator.seen.extend(counts.map(|(count, unit)| format!("{count} {unit}")));
        *self.outcome.lock() = translator.seen.join("; ");
        Ok(result)
    }
}

fn spilled_bytes(operator: &Arc<dyn ExecutionPlan>) -> usize {
    let own = operator.metrics().and_then(|metrics| metrics.spilled_bytes());
    own.unwrap_or(0) + operator.children().into_iter().map(spilled_bytes).sum::<usize>()
}

impl Part for ColumnarPart {
    fn run(&self, context: &ExecContext, options: PartOptions) -> Result<Box<dyn Rows>> {
        counter!("alluvium_columnar_parts_total").increment(1);
        match catching(|| self.compute(context, options, Attempt::First)) {
            Ok(result) => Ok(Box::new(result)),
            Err(error) => {
                counter!("alluvium_columnar_failed_parts_total").increment(1);
                if error.state() == SqlState::OUT_OF_MEMORY {
                    counter!("alluvium_columnar_out_of_memory_total").increment(1);
                }
                *self.outcome.lock() = format!("not used: {error}");
                Err(error)
            }
        }
    }
}

impl PlannedPart for ColumnarPart {
    fn plan(&self) -> &Arc<Plan> {
        &self.plan
    }

    fn cost_by_rows(&self) -> f64 {
        self.cost_by_rows
    }

    fn is_ready(&self) -> bool {
        self.reads.iter().all(|(table, columns)| table.tree.is_temporary() || self.engine.tables.has(table, columns))
    }

    fn outcome(&self) -> String {
        self.outcome.lock().clone()
    }
}

/// The output batches of running operators.
struct Batches {
    workers: Arc<Workers>,
    interrupt: Arc<Interrupt>,
    batches: mpsc::Receiver<std::result::Result<RecordBatch, DataFusionError>>,
    task: AbortHandle,
    /// Stops the operators when it is dropped.
    _delegation: Delegation,
}

impl Drop for Batches {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Batches {
    fn start(
        operators: Arc<dyn ExecutionPlan>,
        translator: &Translator<'_>,
        workers: &Arc<Workers>,
        context: &ExecContext,
    ) -> Batches {
        let task_context = workers.task(translator.is_frugal, &context.spill_space);
        let (sender, batches) = mpsc::channel(READY_BATCHES);
        let delegation = Delegation::apart_from(context.statement.interrupt());
        let task = workers.pool.hand_off(delegation.supervisor(), async move {
            let run = async {
                let mut stream = execute_stream(operators, task_context?)?;
                while let Some(batch) = stream.next().await
                    && sender.send(batch).await.is_ok()
                {}
                Ok(())
            };
            // After a panic the closed channel would pass for the end of the result.
            let panicked = |_| Err(DataFusionError::Internal("a plan node panicked in the columnar engine".to_owned()));
            if let Err(error) = AssertUnwindSafe(run).catch_unwind().await.unwrap_or_else(panicked) {
                let _ = sender.send(Err(error)).await;
            }
        });
        Batches {
            workers: workers.clone(),
            interrupt: context.statement.interrupt().clone(),
            batches,
            task: task.abort_handle(),
            _delegation: delegation,
        }
    }

    /// Returns the next batch, or `None` at the end.
    fn next(&mut self) -> Result<Option<RecordBatch>> {
        let next = self.workers.pool.wait(&self.interrupt, self.batches.recv())?;
        next.transpose().map_err(failed)
    }
}
