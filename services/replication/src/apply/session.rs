//! [`WorkerSession`]: the session in which a worker of a subscription copies tables or applies changes.
//!
//! A worker locks its subscription only to commit, and then checks that the definition is unchanged. So ALTER and DROP
//! SUBSCRIPTION never wait for a long copy, and nothing is applied under the old definition once they have committed.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::store::{Origin, TableLockMode, WaitPolicy};
use alluvium_catalog::{Oid, Privilege, Subscription};
use alluvium_executor::copy::{CopyIn, CopyOptions, CopyTarget};
use alluvium_planner::plan::Node;
use alluvium_session::{Runner, Server, Session};
use alluvium_settings::Scope;
use alluvium_storage::Lsn;
use bytes::Bytes;
use parking_lot::Mutex;

use super::bulk::{lock_out_readers, renew_trees_if_empty};
use super::rights::ApplyRights;
use super::target::{Target, concurrent_rename, lock_table};
use crate::service::ReplicationService;
use crate::subscriptions::RelationName;
use crate::subscriptions::progress::{Copied, OriginProgress, Progress, ProgressRows, with_progress};
use crate::subscriptions::routing::Routing;
use crate::subscriptions::status::Monitor;

const SETTINGS: [(&str, &str); 7] = [
    ("search_path", ""),
    ("session_replication_role", "replica"),
    ("lock_timeout", "0"),
    // One plan serves all rows of a transaction, however much the table grows in it.
    ("plan_cache_mode", "force_generic_plan"),
    ("enable_seqscan", "off"),
    ("alluvium.columnar", "off"),
    ("alluvium.online_ddl", "off"),
];

/// The total `work_mem` of a subscription's copy jobs is at most the server's memory divided by this number. A load may
/// use a few times as much.
const COPY_MEMORY_SHARE: usize = 16;

/// A session of a subscription's owner. Its calls block, and need the stack of a statement. After an error it must be dropped.
pub struct WorkerSession {
    pub(super) session: Session,
    pub(super) subscription: Arc<Subscription>,
    pub(super) monitor: Arc<Mutex<Monitor>>,
    /// The progress when the session began.
    pub(super) progress: Progress,
    /// The partitioned tables that are written through their root, as of the start of the session.
    pub(super) routing: Routing,
}

impl WorkerSession {
    /// Begins a session. Like every commit, it raises `interrupt` and fails if the subscription has changed.
    pub fn open(server: &Arc<Server>, subscription: &Arc<Subscription>, interrupt: &Arc<Interrupt>) -> Result<Self> {
        let catalog = server.catalogs.committed(subscription.database)?;
        let session = server.background_session(subscription.database, subscription.owner, interrupt.clone())?;
        let (Some(session), Some(owner), Some(database)) =
            (session, catalog.role(subscription.owner), catalog.database(subscription.database))
        else {
            return Err(changed(interrupt));
        };
        let application = format!("subscription {}", subscription.name);
        for (name, value) in [&SETTINGS[..], &[("application_name", application.as_str())][..]].concat() {
            session.context().settings().set(name, value, Scope::Startup)?;
        }
        if subscription.skips_checks {
            session.context().settings().set(alluvium_settings::CHECK_CONSTRAINTS, "off", Scope::Startup)?;
        }
        session.context().settings_changed();
        session.context().enter_budget(alluvium_session::Workload::Continuous)?;
        server.activity.enter(session.context().activity.clone(), owner, database)?;
        let monitor = ReplicationService::of(server).monitors.of(subscription.oid);
        let mut worker = Self {
            session,
            subscription: subscription.clone(),
            monitor,
            progress: Progress::default(),
            routing: Routing::default(),
        };
        let to_route = std::mem::take(&mut worker.monitor.lock().tables_to_route);
        worker.with_progress(|rows| to_route.into_iter().try_for_each(|root| rows.put_routed(root)))?;
        worker.routing = worker.with_progress(|rows| rows.read_routing())?;
        worker.progress = worker.with_progress(|rows| rows.read())?;
        worker.commit()?;
        Ok(worker)
    }

    /// Returns the stored position in the source's log, or `None` if the slot has not been seen yet.
    pub fn origin(&self) -> Option<OriginProgress> {
        self.progress.origin
    }

    /// Stores the initial position in the source's log.
    pub fn start_at(&mut self, origin: OriginProgress) -> Result<()> {
        self.with_progress(|rows| rows.put_origin(origin))?;
        self.progress.origin = Some(origin);
        self.commit()
    }

    /// The tables that have yet to be copied.
    pub fn tables_to_copy(&self) -> Result<Vec<(Oid, RelationName)>> {
        let catalog = self.session.context().catalog()?;
        let named = |(oid, copied): (&Oid, &Option<Copied>)| {
            let table = catalog.table(*oid).filter(|_| copied.is_none())?;
            Some((
                *oid,
                RelationName { schema: catalog.schema_name(table.schema)?.to_owned(), name: table.name.clone() },
            ))
        };
        Ok(self.progress.tables.iter().filter_map(named).collect())
    }

    /// Loads a table, and commits its rows together with the position of the source's `snapshot`. `read` returns pieces of COPY's
    /// text format with these columns, and `None` at the end.
    pub fn copy_table(
        &mut self,
        table: &(Oid, RelationName),
        columns: &[String],
        snapshot: Lsn,
        read: &mut dyn FnMut() -> Result<Option<Bytes>>,
    ) -> Result<()> {
        let Err(error) = self.load_table(table, columns, snapshot, read) else { return Ok(()) };
        let catalog = self.session.context().catalog()?;
        let root = self.routing.needed_after(&error, &catalog, table.0, |oid| self.progress.tables.contains_key(&oid));
        Err(root.map_or(error, |root| self.begin_routing(root)))
    }

    /// Makes later attempts write a partitioned table through its root. Returns the transient error that ends the
    /// current attempt.
    pub(super) fn begin_routing(&self, root: Oid) -> SqlError {
        self.monitor.lock().tables_to_route.insert(root);
        SqlError::new(SqlState::SERIALIZATION_FAILURE, "a row belongs to another partition than at the publisher")
            .with_detail("The next attempt writes the rows of the table through its root.")
    }

    fn load_table(
        &mut self,
        table: &(Oid, RelationName),
        columns: &[String],
        snapshot: Lsn,
        read: &mut dyn FnMut() -> Result<Option<Bytes>>,
    ) -> Result<()> {
        let (oid, name) = table;
        self.limit_copy_memory()?;
        let runner = self.runner()?;
        let is_subscribed = |oid| self.progress.tables.contains_key(&oid);
        let (destination, name) = &self.routing.destination(&*runner.context.catalog()?, *oid, name, is_subscribed)?;
        // A bulk load locks out other sessions, which the privilege INSERT alone does not allow.
        let catalog = runner.context.catalog()?;
        let may_lock =
            catalog.table(*destination).is_some_and(|found| catalog.can_set_role(self.subscription.owner, found.owner));
        let has_new_trees = may_lock && renew_trees_if_empty(&runner, *destination)?;
        let locked = lock_table(&runner, *destination, name)?;
        let target = Target::new(&*runner.context.catalog()?, locked, name, columns, &[])?;
        let progress = {
            let _frame = runner.context.enter(self.rights().frame(
                &target.table,
                &[Privilege::Insert],
                &*runner.context.catalog()?,
            )?);
            let prepared = runner.prepare_private(&target.insert_text(), &[])?;
            let plan =
                runner.locked_plan_on(&[*destination], &prepared, &[])?.ok_or_else(|| concurrent_rename(name))?;
            let into = match &plan.planned.plan.node {
                Node::Insert(insert) if insert.target.table.oid == *destination => {
                    CopyTarget::of_insert(insert, target.positions)
                }
                _ => return Err(concurrent_rename(name)),
            };
            let _tables = runner.use_tables_of(&plan);
            let statement = runner.transaction.begin_statement()?;
            let context = runner.exec_context(statement.handle(), Arc::from([]), runner.context.eval_context())?;
            let mut copy = CopyIn::begin(into, CopyOptions::of(&[], true)?, context)?;
            let progress = copy.progress().clone();
            self.monitor.lock().copies.insert(*oid, (runner.context.activity.process, Arc::downgrade(&progress)));
            while let Some(data) = read()? {
                progress.bytes_processed.add(data.len() as u64);
                copy.push(&data)?;
            }
            copy.finish(statement)?;
            progress
        };
        if has_new_trees {
            lock_out_readers(&runner, *destination)?;
        }
        let copied = Copied { snapshot, rows: progress.rows_processed.get(), bytes: progress.bytes_processed.get() };
        self.with_progress(|rows| rows.put_table(*oid, Some(copied)))?;
        self.commit_from(snapshot)?;
        self.monitor.lock().copies.remove(oid);
        Ok(())
    }

    fn limit_copy_memory(&self) -> Result<()> {
        let context = &self.session.context();
        let share = alluvium_base::memory::limit_bytes() / COPY_MEMORY_SHARE / usize::from(self.subscription.copy_jobs);
        let bytes = share.min(context.settings().typed().work_mem_bytes);
        context.settings().set("work_mem", &format!("{}kB", bytes >> 10), Scope::Startup)?;
        context.settings_changed();
        Ok(())
    }

    /// Disables the subscription, for `disable_on_error`.
    pub fn disable(mut self) -> Result<()> {
        self.alter(|subscription| subscription.enabled = false)?;
        self.commit()
    }

    pub(super) fn rights(&self) -> ApplyRights {
        ApplyRights::of(&self.subscription)
    }

    /// The runner of the transaction, which is begun if there is none.
    pub(super) fn runner(&mut self) -> Result<Runner> {
        let runner = self.session.runner()?.clone();
        runner.context.note_work(true, true);
        Ok(runner)
    }

    /// Changes the subscription's definition in the current transaction, which is then the last transaction of this
    /// session.
    pub(super) fn alter(&mut self, change: impl FnOnce(&mut Subscription)) -> Result<()> {
        let runner = self.lock_subscription()?;
        runner.with_ddl(|context| alluvium_ddl::update_subscription(self.subscription.oid, context, change)).map(drop)
    }

    pub(super) fn with_progress<T>(&mut self, work: impl FnOnce(&ProgressRows<'_>) -> Result<T>) -> Result<T> {
        with_progress(&self.lock_subscription()?, self.subscription.oid, work)
    }

    /// Commits rows that come from a position of the source.
    pub(super) fn commit_from(&mut self, lsn: Lsn) -> Result<()> {
        let name = Subscription::origin_name(self.subscription.oid);
        self.session.transaction()?.set_origin(Origin { name, lsn });
        self.commit()
    }

    /// Commits, and waits until the commit is durable. The next snapshot must include the commit, and it may then be
    /// confirmed to the source.
    fn commit(&mut self) -> Result<()> {
        let context = self.session.context().clone();
        self.session.end_statement_group()?;
        if let Some(lsn) = self.session.take_commit_lsn() {
            context.server.store.block_until_durable(lsn)?;
            context.server.pass_on_notifications();
            self.monitor.lock().statistics.local_lsn = lsn;
        }
        for notice in context.take_notices() {
            tracing::debug!(subscription = %self.subscription.name, text = %notice.fields.message, "notice of a worker");
        }
        context.interrupt.clear();
        Ok(())
    }

    fn lock_subscription(&mut self) -> Result<Runner> {
        let runner = self.runner()?;
        let oid = self.subscription.oid;
        let key = runner.context.catalog()?.lock_key(oid);
        runner.transaction.lock_table(key, TableLockMode::AccessShare, WaitPolicy::Block)?;
        let catalog = runner.context.catalog()?;
        if catalog.subscription(oid) != Some(&self.subscription) {
            return Err(changed(&runner.context.interrupt));
        }
        if self.subscription.needs_superuser() && !catalog.is_superuser(self.subscription.owner) {
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "the owner of a subscription with ddl_role or check_constraints = false must be a superuser",
            ));
        }
        Ok(runner)
    }
}

fn changed(interrupt: &Interrupt) -> SqlError {
    interrupt.raise(InterruptReason::Shutdown);
    SqlError::new(SqlState::ADMIN_SHUTDOWN, "the subscription has been changed or dropped")
}
