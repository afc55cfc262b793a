//! The reasons for which a statement must block other sessions, and what its client is told about them.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{DdlEvent, Table};
use alluvium_planner::plan::Expr;
use alluvium_types::functions::{FunctionRef, Reach, Volatility};

use super::plan::{Pass, Plan, functions, parts_of};
use super::policy::Policy;
use crate::Notice;
use crate::transaction::DdlTransaction;

pub(super) const NEW_SEQUENCE: &str = "Another action of the statement uses the sequence of a new column.";
const SPLIT_ADVICE: &str = "Commit that statement first.";

impl DdlTransaction<'_> {
    /// Must be called before all rows of a table are read under the statement's locks. If the table is large and a lock stops other
    /// sessions, it sends a NOTICE, or fails with 55000 under `alluvium.online_ddl = require`.
    pub fn admit_blocking(&self, table: &Table) -> Result<()> {
        self.admit_scans(&[table])
    }

    /// Like [`Self::admit_blocking`], for tables that may be large only together.
    pub(super) fn admit_scans(&self, tables: &[&Table]) -> Result<()> {
        if self.requests.has_told.get() || self.policy()? == Policy::Off || !self.are_large(tables)? {
            return Ok(());
        }
        let stopped = self.stopped_tables()?;
        let Some(shown) = stopped.iter().find(|own| own.oid == tables[0].oid).or(stopped.first()) else {
            return Ok(());
        };
        let reason = self.requests.obstacle.borrow().clone();
        self.tell_of_blocking(shown, reason.unwrap_or_else(|| "This kind of change has no online form.".to_owned()))
    }

    /// Sends the NOTICE of a blocking statement, or refuses the statement.
    pub(super) fn tell_of_blocking(&self, table: &Table, reason: String) -> Result<()> {
        self.requests.has_told.set(true);
        let message = format!("this statement blocks other users of table \"{}\"", table.name);
        if self.policy()? == Policy::Require {
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail(reason)
                .with_hint("Set alluvium.online_ddl to on in order to allow this."));
        }
        let error = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message).with_detail(reason);
        self.context.notices.lock().push(Notice { warning: false, error });
        Ok(())
    }

    /// Returns the tables that other sessions know, and that this one has locked against their writes.
    fn stopped_tables(&self) -> Result<Vec<Arc<Table>>> {
        let committed = self.committed_catalog()?;
        let mut locks = self.held_locks();
        locks.retain(|(_, mode)| *mode >= TableLockMode::Share);
        locks.sort_unstable();
        Ok(locks.into_iter().filter_map(|(oid, _)| committed.table(oid).cloned()).collect())
    }

    /// Returns the reason if an earlier statement has locked any table against writers. During online work, a transaction could begin
    /// to use this statement's table and then wait for that one. Neither could ever finish.
    pub(super) fn earlier_lock(&self) -> Result<Option<String>> {
        Ok(self.stopped_tables()?.first().map(|table| locked_earlier(table)))
    }

    /// Returns the reason if other transactions cannot do the work of a plan. The statement has been rehearsed, and not undone yet.
    pub(super) fn obstacle(&self, plan: &Plan) -> Option<String> {
        if !self.context.transaction.options().isolation.is_by_statement() {
            return Some("The transaction's isolation level is higher than READ COMMITTED.".to_owned());
        }
        if self.catalog.publishes_ddl() && self.outcome.has_unrepeatable_rows() {
            return Some("DDL is published, and a subscriber cannot compute the new values.".to_owned());
        }
        self.requests.obstacle.take().or_else(|| plan.passes.iter().find_map(|pass| self.obstacle_of_pass(pass)))
    }

    fn obstacle_of_pass(&self, pass: &Pass) -> Option<String> {
        if !self.can_build_elsewhere(&pass.source) {
            let name = &pass.source.name;
            return Some(format!(
                "An earlier statement of the transaction has created or written \"{name}\". {SPLIT_ADVICE}"
            ));
        }
        if pass.has_volatile_key() {
            return Some("The new primary key is volatile. Add the column first, and then the key.".to_owned());
        }
        if !pass.computed.is_empty() && self.has_rewrite_trigger() {
            return Some("An event trigger on table_rewrite exists.".to_owned());
        }
        // Online, a routine knows only the old definition of the table's row type.
        let is_row = |part: &Expr| matches!(part, Expr::Record { .. }) && part.data_type().custom != 0;
        if calls_routine(pass.exprs()) && parts_of(pass.exprs()).any(is_row) {
            return Some("An expression passes a whole row to a function.".to_owned());
        }
        mutable_function(pass.exprs())
    }

    /// Returns whether a user's code may run between the actions of a statement.
    pub(super) fn has_rewrite_trigger(&self) -> bool {
        self.catalog.event_triggers().any(|trigger| trigger.event == DdlEvent::Rewrite)
    }
}

fn locked_earlier(table: &Table) -> String {
    format!("An earlier statement of the transaction has changed or locked \"{}\". {SPLIT_ADVICE}", table.name)
}

/// Returns whether an expression may call a function that a user has written, also in the check of a domain.
pub(super) fn calls_routine<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> bool {
    functions(exprs).any(|function| !function.is_builtin() || function.is_domain_cast())
}

/// Returns the reason if an expression may read or write other data than its row. Online, it would be evaluated too early, and
/// for some rows more than once.
pub(super) fn mutable_function<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> Option<String> {
    let found = functions(exprs).find(|function| match function.volatility() {
        Volatility::Immutable => false,
        Volatility::Stable => !function.is_builtin(),
        Volatility::Volatile => !function.is_builtin() || !is_generator(function),
    });
    found.map(|function| format!("Function {} is not IMMUTABLE.", function.name()))
}

/// Returns whether a volatile built-in function only makes a new value, so that a needless call does no harm.
fn is_generator(function: &FunctionRef) -> bool {
    function.reach() == Reach::Values || function.name() == "nextval"
}
