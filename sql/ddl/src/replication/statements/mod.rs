//! The capture of DDL statements, for publications with the option `ddl`.
//!
//! A subscriber runs each statement again, so it must compute the same rows. Where it might not, it is given the results:
//!
//! ```text
//! CREATE TABLE AS                    the table's definition, and then its rows
//! ADD COLUMN with a stable default   the statement with the value of the default
//! a rewrite that is not immutable    the statement, and then all rows anew
//! ```

mod portable;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::changes::{DdlRow, new_tables_lock};
use alluvium_catalog::persistence::object::ObjectKey;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{Catalog, Column, Oid, Privilege, TEMPORARY_SCHEMA_PREFIX, Table};
use alluvium_executor::TableCapture;
use alluvium_executor::table::require_immutable;
use alluvium_planner::plan::Expr;
use alluvium_syntax::ast::{self, CreateTableAs, Ddl, Statement};
use alluvium_types::text::quote_identifier;
use alluvium_types::{DataType, Datum};

pub use self::portable::is_replicable;
use crate::tables::alter_table::table_of;
use crate::transaction::DdlTransaction;

/// The definition of the table `alluvium.ddl`. The table stays empty, because a subscriber would execute the rows of
/// its initial copy.
const DDL_TABLE: &str = "
    CREATE TABLE alluvium.ddl (role text, settings text, statement text, CONSTRAINT is_empty CHECK (false));
    GRANT USAGE ON SCHEMA alluvium TO PUBLIC;
    GRANT SELECT ON alluvium.ddl TO PUBLIC";

/// The effects of a running statement that decide how it is published.
#[derive(Default)]
pub(crate) struct Outcome {
    /// The permanent objects whose catalog rows the statement has written or deleted.
    permanent: BTreeSet<Oid>,
    has_temporary: bool,
    /// Whether the statement has computed a constant that would differ on a subscriber, such as `'now'`.
    has_local_constant: Cell<bool>,
    /// The objects on which the statement had the right to grant or revoke a privilege.
    granted: BTreeSet<Oid>,
    /// The values that stable defaults have given to existing rows, by the name of the new column.
    defaults: BTreeMap<String, (Datum, DataType)>,
    /// For each table, the columns whose new values a subscriber cannot compute. An empty list means that the
    /// subscriber may have entirely different rows.
    unrepeatable: BTreeMap<Oid, Vec<usize>>,
}

impl Outcome {
    /// Notes the write or the deletion of a catalog row.
    pub fn note_write(&mut self, key: ObjectKey) {
        if key.is_temporary() {
            self.has_temporary = true;
        } else {
            self.permanent.insert(key.oid);
        }
    }

    /// Notes a GRANT or REVOKE by a role with the grant option.
    pub fn note_grant(&mut self, object: Oid) {
        self.granted.insert(object);
    }

    /// Records the value of a partition bound for DDL replication. A cast of a literal depends only on settings, which
    /// are sent to the subscriber.
    pub fn note_bound(&self, written: &ast::Expr, bound: &Expr) {
        match &written.kind {
            ast::ExprKind::Literal(_) => {}
            ast::ExprKind::Cast { operand, .. } if operand.as_literal().is_some() => {}
            _ if require_immutable(bound, "").is_ok() => {}
            _ => self.has_local_constant.set(true),
        }
    }

    /// Notes that the changes of a table have not been captured so far.
    pub fn note_uncaptured(&mut self, table: Oid) {
        self.unrepeatable.entry(table).or_default();
    }

    /// Returns whether all rows of some table must be sent to a subscriber again.
    pub fn has_unrepeatable_rows(&self) -> bool {
        !self.unrepeatable.is_empty()
    }

    /// Notes that a column of all rows is computed by an expression.
    pub fn note_computed(&mut self, table: Oid, column: usize, expr: &Expr) {
        if require_immutable(expr, "").is_err() {
            self.unrepeatable.entry(table).or_default().push(column);
        }
    }

    /// Records that a new column has the same value in all existing rows, taken from the column's or its domain's
    /// default.
    pub fn note_default(&mut self, table: &Table, column: &Column, expr: &Expr) {
        if column.default.is_some() && require_immutable(expr, "").is_err() {
            self.defaults.insert(column.name.clone(), (column.missing.clone(), column.data_type));
        } else if !column.missing.is_null() {
            self.note_computed(table.oid, table.columns.len(), expr);
        }
    }
}

fn local_constant() -> SqlError {
    SqlError::unsupported("publishing a constant such as 'now' or a mutable partition bound")
        .with_detail("A subscriber would compute another value.")
        .with_hint("Write the value itself. For the time of each use, write now() or CURRENT_DATE without quotes.")
}

impl DdlTransaction<'_> {
    /// Creates `alluvium.ddl` unless it exists.
    pub(super) fn provide_ddl_table(&mut self) -> Result<()> {
        if self.catalog.schema_oid(DdlRow::SCHEMA).is_none() {
            self.run_script("CREATE SCHEMA alluvium")?;
        }
        if self.catalog.relation(Some(DdlRow::SCHEMA), DdlRow::TABLE, &[]).is_none() {
            self.run_script(DDL_TABLE)?;
        }
        self.catalog.ddl_table().map(drop)
    }

    fn run_script(&mut self, script: &str) -> Result<()> {
        for parsed in alluvium_syntax::parse(script)? {
            if let Statement::Ddl(statement) = &parsed.ast {
                crate::dispatch(statement, self)?;
                self.next_step_at_newest()?;
            }
        }
        Ok(())
    }

    /// Runs `bind`, and notes whether it has read a constant such as `'now'`.
    pub fn watching_clock<T>(&self, bind: impl FnOnce() -> T) -> T {
        let eval = self.context.eval;
        let reads = eval.clock_reads();
        let bound = bind();
        if eval.clock_reads() != reads {
            self.outcome.has_local_constant.set(true);
        }
        bound
    }

    /// Fails if DDL is published and the statement has computed a constant such as `'now'`. Call this before doing work
    /// in other transactions, which an error at the end of the statement would not undo.
    pub fn refuse_local_constant(&mut self) -> Result<()> {
        if self.outcome.has_local_constant.get() && self.publishes_ddl()? { Err(local_constant()) } else { Ok(()) }
    }

    /// Captures a statement after it has run, if it is published. `before` is the catalog with which the statement
    /// began.
    pub fn capture_statement(&mut self, statement: &Ddl, before: &Catalog) -> Result<()> {
        let outcome = std::mem::take(&mut self.outcome);
        let has_effect = match statement {
            Ddl::CreateTableAs(create) if !create.materialized => false,
            Ddl::Refresh(_) => true,
            // Any role can run these without an effect, and a subscriber stops at a role that it does not accept.
            Ddl::Grant(_) => !outcome.granted.is_disjoint(&outcome.permanent),
            Ddl::Drop(_) => !outcome.permanent.is_empty(),
            Ddl::CreateIndex(create) if self.names_temporary(&create.table.name, before) => false,
            // A concurrent statement may have made its changes in other transactions.
            _ if crate::forbidden_in_block(statement).is_some() => !outcome.has_temporary && !self.is_on_replica(),
            _ => !outcome.permanent.is_empty(),
        };
        if !has_effect || !is_replicable(statement) || !self.publishes_ddl()? {
            return Ok(());
        }
        // A subscriber need not have this table.
        let own = self.catalog.ddl_table()?;
        if !outcome.permanent.is_empty() && outcome.permanent.iter().all(|oid| [own.oid, own.schema].contains(oid)) {
            return Ok(());
        }
        if matches!(statement, Ddl::AlterDefaultPrivileges(_) | Ddl::DropOwned(_)) {
            self.require_some_create(statement, before)?;
        }
        if outcome.has_local_constant.get() {
            return Err(local_constant());
        }
        self.lock_users_of_old_names(statement, &outcome.permanent)?;
        // After SET UNLOGGED, a subscriber's rows would become stale, and could fail a later statement.
        for old in outcome.unrepeatable.keys().filter_map(|oid| before.table(*oid)) {
            if old.is_publishable() && table_of(self, old.oid)?.marks.is_unlogged {
                self.emit_truncation(old)?;
            }
        }
        self.emit_statement(self.portable_text(statement, before, &outcome)?)?;
        outcome.unrepeatable.iter().try_for_each(|(table, columns)| self.resend(&table_of(self, *table)?, columns))
    }

    /// Fails with 42501 if the role cannot create any permanent object. Such a role could otherwise halt subscribers
    /// with a replicated statement about itself.
    fn require_some_create(&self, statement: &Ddl, before: &Catalog) -> Result<()> {
        let role = self.context.role;
        let may_create =
            |schema: Oid| !before.is_temporary(schema) && before.has_schema_privilege(role, schema, Privilege::Create);
        if before.schemas().any(|schema| may_create(schema.oid)) {
            return Ok(());
        }
        self.require_create_in_database(role).map_err(|error| {
            let tag = statement.tag();
            error.with_detail(format!("While DDL is published, {tag} requires CREATE on the database or a schema."))
        })
    }

    /// Captures the definition of the table of CREATE TABLE AS, before its rows.
    pub fn capture_definition(&mut self, table: &Table, statement: &CreateTableAs) -> Result<()> {
        if !self.is_temporary(table.schema) && self.publishes_ddl()? {
            self.emit_statement(self.definition_text(table, statement))?;
        }
        Ok(())
    }

    /// Whether DDL is published. No publication can begin to publish it until this transaction ends.
    fn publishes_ddl(&mut self) -> Result<bool> {
        let transaction = self.context.transaction;
        let key = new_tables_lock(self.context.database);
        transaction.lock_table(key, TableLockMode::RowExclusive, WaitPolicy::Block)?;
        self.refresh()?;
        // A subscriber runs the script of an extension itself, as a part of the statement around it.
        Ok(self.catalog.publishes_ddl()
            && self.scripted_extension().is_none()
            && self.context.eval.caller()?.setting("alluvium.publish_ddl")? == "on")
    }

    fn emit_statement(&self, statement: String) -> Result<()> {
        let eval = self.context.eval;
        let mut settings = BTreeMap::new();
        for name in DdlRow::SETTINGS {
            settings.insert(name.to_owned(), eval.caller()?.setting(name)?);
        }
        // The statement has been printed from its tree.
        settings.insert("standard_conforming_strings".to_owned(), "on".to_owned());
        let path = self
            .context
            .search_path
            .iter()
            .filter(|name| !name.starts_with(TEMPORARY_SCHEMA_PREFIX) && !name.is_empty());
        settings.insert("search_path".to_owned(), Vec::from_iter(path.map(|name| quote_identifier(name))).join(", "));
        let role = self.creator()?.name.clone();
        let is_superuser = self.catalog.can_become_superuser(self.context.creator);
        let row = DdlRow { role, is_superuser, settings, statement, transaction_time_us: None };
        match TableCapture::for_ddl(self.catalog.ddl_table()?, &self.catalog, eval)? {
            Some(capture) => capture.insert(&row.encode(), &self.statement(), eval),
            None => Ok(()),
        }
    }

    /// Empties a subscriber's table, even if a foreign key refers to it.
    fn emit_truncation(&self, table: &Table) -> Result<()> {
        self.emit_statement(format!("TRUNCATE ONLY {}", self.catalog.qualified_name(table.schema, &table.name)))
    }

    /// Replaces a subscriber's rows of a locked table, whose `computed` columns may differ there.
    fn resend(&self, table: &Arc<Table>, computed: &[usize]) -> Result<()> {
        let eval = self.context.eval;
        let Some(capture) = TableCapture::for_ddl(table, &self.catalog, eval)? else { return Ok(()) };
        self.next_step_at_newest()?;
        if !computed.is_empty() && self.is_empty(table)? {
            return Ok(());
        }
        self.admit_blocking(table)?;
        let statement = self.statement();
        // PostgreSQL does not truncate a table that a foreign key refers to. Its trigger turns the statement into a DELETE.
        let is_referenced = !self.catalog.references_into(table).is_empty();
        match table.replica_identity_index() {
            Some((_, key)) if !computed.is_empty() && !key.iter().any(|at| computed.contains(at)) && is_referenced => {
                self.for_each_row(table, &key, |_, row| capture.emit_deletion(row, &statement, eval))?;
            }
            _ if is_referenced && !table.is_partitioned() => self.emit_truncation(table)?,
            _ => TableCapture::truncate(std::slice::from_ref(&capture), false, false, &statement, eval)?,
        }
        let columns: Vec<usize> = table.live_columns().map(|(at, _)| at).collect();
        self.for_each_row(table, &columns, |_, row| capture.insert(row, &statement, eval))
    }
}
