//! Forwarding: the primary lets a read replica run a large query, at the query's own snapshot.
//!
//! ```text
//! primary   plans, checks privileges, locks the tables, takes the snapshot, looks for obstacles
//! replica   plans the text again, with the primary's settings, roles and timestamps; runs it, or declines
//! primary   keeps the rows until the last one has come; locks the tables that routines have read
//! ```
//!
//! The client gets no row before the answer is complete. After any failure, the primary can therefore still run the query itself, in
//! the same statement. So errors and notices always come from the primary, which also converts the values for the client.

pub(crate) mod messages;

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Wait;
use alluvium_base::plan_options::EngineUse;
use alluvium_base::store::{Statement, TableLockMode, WaitPolicy};
use alluvium_catalog::snapshot::older_snapshot::conflict;
use alluvium_catalog::{Catalog, Oid};
use alluvium_executor::Finished;
use alluvium_planner::StatementKind;
use alluvium_storage::Lsn;
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, Row};
use prost::Message;

use self::messages::{
    DECLINED, END, MAX_FORWARDED_REQUEST_BYTES, MAX_FORWARDED_RESULT_BYTES, RELEASE, ROWS, Request, encode_types,
    put_row, take_row,
};
use super::Runner;
use crate::context::host::{PoolCall, ReadPool};
use crate::features::settings::OptionalFeature;
use crate::plans::prepared::CachedPlan;

/// The assumed size of a value, for the estimate of a result's size.
const VALUE_BYTES: f64 = 9.0;
const SCHEMA_CHANGED: &str = "the schema has changed since the snapshot";

/// A query of the client whose tables are locked, and whose statement has begun.
pub(crate) struct Query<'a> {
    /// The query, or the PREPARE or EXPLAIN statement that contains it.
    pub text: &'a str,
    /// The EXPLAIN statement whose output is wanted in place of the rows.
    pub explain: Option<&'a str>,
    /// The types of the parameters in `text`.
    pub parameters: &'a [DataType],
    pub values: &'a [Datum],
    pub plan: &'a CachedPlan,
    pub statement: &'a Statement,
    pub eval: &'a EvalContext,
    /// Whether the client may never ask for some of the rows.
    pub is_fetched_in_parts: bool,
}

/// The result of an attempt to forward a query. All variants but the first have the reason why the primary must run the query.
pub(crate) enum Attempt {
    Forwarded(Finished),
    /// No replica was asked.
    Ineligible(String),
    /// No replica has accepted the query.
    NoReplica(String),
    /// The replica has met an error, or something that only the primary may do.
    Declined(String),
    /// The answer has not arrived whole.
    Lost(String),
}

impl Attempt {
    /// Returns the rows, or else the reason why there are none.
    pub fn rows(self) -> Result<Finished, String> {
        match self {
            Self::Forwarded(rows) => Ok(rows),
            Self::Ineligible(reason) | Self::NoReplica(reason) | Self::Declined(reason) | Self::Lost(reason) => {
                Err(reason)
            }
        }
    }

    fn label(&self) -> &'static str {
        match self {
            Self::Forwarded(_) => "forwarded",
            Self::Ineligible(_) => "ineligible",
            Self::NoReplica(_) => "no_replica",
            Self::Declined(_) => "declined",
            Self::Lost(_) => "lost",
        }
    }
}

impl Runner {
    /// Returns whether the settings ask for a plan to be forwarded. Otherwise it returns the reason, unless forwarding is off.
    #[inline]
    pub(crate) fn wants_to_forward(&self, plan: &CachedPlan) -> Result<(), Option<&'static str>> {
        if !self.context.uses(OptionalFeature::Forwarding) {
            return Err(None);
        }
        let settings = self.context.settings();
        match settings.typed().forward {
            EngineUse::Off => Err(None),
            _ if self.context.server.store.is_standby() => Err(None),
            _ if plan.planned.kind != StatementKind::Select => Err(Some("the statement writes rows")),
            EngineUse::On if plan.forwardability().cost < settings.typed().forward_cost as f64 => {
                Err(Some("the cost is below alluvium.forward_cost"))
            }
            EngineUse::On | EngineUse::Force => Ok(()),
        }
    }

    /// Tries to run a query on a read replica. It fails only as the query could on the primary: by its interrupt, or in a wait for a
    /// lock or for the log. Under REPEATABLE READ, it also fails with 40001 if a table of its routines is emptied meanwhile.
    pub(crate) fn forward(&self, query: &Query<'_>) -> Result<Attempt> {
        let Some(pool) = self.context.server.host.read_pool.as_deref() else {
            return Ok(Attempt::NoReplica("the server has no read pool".to_owned()));
        };
        let attempt = self.attempt(pool, query)?;
        self.context.interrupt.check()?;
        if query.explain.is_none() {
            pool.count(attempt.label());
        }
        Ok(attempt)
    }

    fn attempt(&self, pool: &dyn ReadPool, query: &Query<'_>) -> Result<Attempt> {
        let context = &self.context;
        let is_forced = context.settings().typed().forward == EngineUse::Force;
        if let Some(obstacle) = self.obstacle(query, is_forced) {
            return Ok(Attempt::Ineligible(obstacle.to_owned()));
        }
        context.interrupt.announce_long_work();
        // This waits until the snapshot is durable. A failover could give any later LSN another meaning.
        let snapshot = query.statement.snapshot_lsn()?;
        let catalog = context.catalog()?;
        // The replica uses the definitions of the snapshot, and the primary the newest ones.
        let has_newer_schema = || context.server.store.schema_version() > snapshot.0;
        if has_newer_schema() {
            return Ok(Attempt::Ineligible(SCHEMA_CHANGED.to_owned()));
        }
        let Some(request) = self.request(query, snapshot) else {
            return Ok(Attempt::Ineligible("the query and its parameters are too large".to_owned()));
        };
        let affinity = (u64::from(context.database) << 32) | u64::from(query.plan.forwardability().largest_table);
        let mut tables = Row::new();
        // Priority inheritance works only on the primary, which has the lock table. So a query with a budget returns to the primary
        // when another session waits for one of its locks.
        let has_budget = context.has_budget()?;
        let gives_up = || has_budget && context.holds_awaited_lock();
        let waiting = context.interrupt.waiting(Wait::ReadPool);
        let attempt = match pool.start(PoolCall { request, snapshot, affinity, is_forced }, &gives_up) {
            Ok(parts) => {
                self.receive(parts, &mut tables).unwrap_or_else(|error| Attempt::Lost(error.message().to_owned()))
            }
            Err(reason) => Attempt::NoReplica(reason),
        };
        drop(waiting);
        if self.lock_further_tables(query.plan, &tables)? && has_newer_schema() {
            let now = context.catalog()?;
            if !tables.iter().any(|table| matches!(table, Datum::Oid(oid) if has_lost_rows(*oid, &catalog, &now))) {
                return Ok(Attempt::Declined(SCHEMA_CHANGED.to_owned()));
            }
            // A second run would miss rows that the query's locks would have kept on the primary, so the replica's answer stands.
            // The later statements of a transaction with one snapshot would miss them too.
            if !self.transaction.options().isolation.is_by_statement() {
                return Err(conflict("A table that the forwarded query has read was emptied or replaced"));
            }
        }
        Ok(attempt)
    }

    fn obstacle<'q>(&self, query: &Query<'q>, is_forced: bool) -> Option<&'q str> {
        let plan = &query.plan.planned.plan;
        let is_large = plan.rows * plan.columns.len() as f64 * VALUE_BYTES > MAX_FORWARDED_RESULT_BYTES as f64;
        (query.plan.forwardability().obstacle.as_deref())
            .or_else(|| self.context.obstacle_to_forwarding(&*self.transaction))
            .or(query.is_fetched_in_parts.then_some("the rows are fetched in parts"))
            .or((is_large && !is_forced).then_some("the estimated result is too large"))
    }

    /// Encodes the request for a query. Returns `None` if it is too large.
    fn request(&self, query: &Query<'_>, snapshot: Lsn) -> Option<Vec<u8>> {
        let mut values = Vec::new();
        let settings = self.context.settings().mirrored();
        let text_bytes = query.text.len() + settings.texts.iter().map(|(_, text)| text.len()).sum::<usize>();
        if !put_row(&mut values, query.values, MAX_FORWARDED_REQUEST_BYTES.checked_sub(text_bytes)?) {
            return None;
        }
        let request = Request {
            database: self.context.database,
            login_role: self.context.login_role.oid,
            snapshot: snapshot.0,
            transaction_timestamp_us: query.eval.transaction_timestamp_us,
            statement_timestamp_us: query.eval.statement_timestamp_us,
            settings: settings.into(),
            text: query.text.to_owned(),
            explain: query.explain.map(str::to_owned),
            parameters: encode_types(query.parameters),
            columns: encode_types(&column_types(query.plan)),
            values,
            release: RELEASE.to_owned(),
        };
        Some(request.encode_to_vec()).filter(|bytes| bytes.len() <= MAX_FORWARDED_REQUEST_BYTES)
    }

    /// Reads an answer to its end. `tables` gets the OIDs of the tables that a successful query has read.
    fn receive(&self, parts: impl Iterator<Item = Vec<u8>>, tables: &mut Row) -> Result<Attempt> {
        let (work_mem_bytes, space) = self.context.work_space();
        let mut rows = Finished::without_rows(work_mem_bytes, &space);
        for part in parts {
            match part.split_first() {
                Some((&ROWS, mut rest)) => {
                    while !rest.is_empty() {
                        rows.push(take_row(&mut rest)?)?;
                    }
                }
                Some((&END, mut rest)) => {
                    *tables = take_row(&mut rest)?;
                    return Ok(Attempt::Forwarded(rows));
                }
                Some((&DECLINED, reason)) => {
                    return Ok(Attempt::Declined(String::from_utf8_lossy(reason).into_owned()));
                }
                _ => return Err(SqlError::internal("the replica's answer is damaged")),
            }
        }
        Ok(Attempt::Lost(
            "the replica has stopped answering, or a budget delays a query that holds an awaited lock".to_owned(),
        ))
    }

    /// Locks the tables that the plan does not list, and returns whether there were any. Otherwise a TRUNCATE could empty a
    /// table between two calls of a routine that reads it, even under REPEATABLE READ.
    fn lock_further_tables(&self, plan: &CachedPlan, tables: &[Datum]) -> Result<bool> {
        let mut has_locked = false;
        for table in tables {
            if let Datum::Oid(table) = table
                && !plan.planned.tables.iter().any(|(own, _)| own == table)
            {
                let key = self.context.lock_space | u64::from(*table);
                self.transaction.lock_table(key, TableLockMode::AccessShare, WaitPolicy::Block)?;
                has_locked = true;
            }
        }
        Ok(has_locked)
    }
}

/// Returns whether DDL between two catalogs has taken rows away from the name of a table, even for older snapshots.
fn has_lost_rows(oid: Oid, then: &Catalog, now: &Catalog) -> bool {
    let outline = |catalog: &Catalog| -> Vec<_> {
        let members = catalog.table(oid).into_iter().chain(catalog.descendants(oid));
        members.map(|table| (table.oid, table.schema, table.name.clone(), table.truncations)).collect()
    };
    let present = BTreeSet::from_iter(outline(now));
    !outline(then).iter().all(|member| present.contains(member))
}

/// Returns the types of a plan's result, on which both computes must agree.
pub(crate) fn column_types(plan: &CachedPlan) -> Vec<DataType> {
    plan.planned.plan.columns.iter().map(|column| column.data_type).collect()
}
