//! The execution of replicated DDL.
//!
//! The source names the role of a statement, and is not trusted. So the option `ddl_role` bounds the roles that it can name, and the
//! statement runs in a security-restricted operation, which cannot return to the rights of the subscription's owner.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::changes::DdlRow;
use alluvium_catalog::{Access, Catalog, Oid, Subscription, Table};
use alluvium_session::{FrameKind, Runner};
use alluvium_settings::Scope;
use alluvium_storage::Lsn;
use alluvium_syntax::ast::{Ddl, Dml, ParsedStatement, QualifiedName, RowSource, Statement, Truncate};
use alluvium_syntax::{Disclosure, StatementText};
use alluvium_types::Row;

use super::parameters::remove_parameters;
use super::{Applier, violation};
use crate::subscriptions::progress::Copied;

/// The settings that are forced for replicated DDL. Function bodies are not checked, because they may name objects that
/// only the source has. The query of a materialized view is planned like any other query.
const SETTINGS: [(&str, &str); 2] = [("check_function_bodies", "off"), ("enable_seqscan", "on")];
/// The maximum length of a statement that is quoted in an error.
const SHOWN_BYTES: usize = 1000;

impl Applier {
    /// Executes a statement of the source transaction that commits at `commit`, and subscribes to the tables that it creates.
    pub(super) fn execute(&mut self, row: &DdlRow, commit: Lsn) -> Result<()> {
        let runner = self.worker.runner()?;
        let before = runner.context.catalog()?;
        let role = permitted_role(&self.worker.subscription, row, &before)?;
        run(&runner, role, row).map_err(|error| {
            // The server log gets this error, so it has the log's rule.
            let text = match is_nonconforming(row) {
                true => StatementText::nonconforming(row.statement.as_str()),
                false => StatementText::new(row.statement.as_str()),
            };
            let shown = text.show(Disclosure::WithoutPasswords);
            let shown = &shown[..shown.floor_char_boundary(SHOWN_BYTES)];
            let detail = error.fields().detail.as_ref().map(|detail| format!("{detail}\n")).unwrap_or_default();
            error.with_detail(format!("{detail}The replicated statement was: {shown}"))
        })?;
        let after = runner.context.catalog()?;
        require_no_further_drops(row, &before, &after)?;
        self.relations.routing().check_ddl(&before, &after)?;
        for old in self.relations.copied_after(commit).filter_map(|oid| before.table(oid)) {
            if after.table(old.oid).is_none_or(|new| !has_same_rows(old, new)) {
                let message = format!("table \"{}\" was altered at the publisher before its initial copy", old.name);
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_detail("The copy already has the effect of the statement. Create the subscription again."));
            }
        }
        // The tables that other sessions have created meanwhile are committed.
        let committed = runner.context.server.catalogs.committed(runner.context.database)?;
        for table in after.tables().filter(|table| table.is_publishable()) {
            if [&before, &committed].iter().all(|other| other.table(table.oid).is_none_or(|old| !old.is_publishable()))
            {
                self.worker.with_progress(|rows| rows.put_table(table.oid, Some(Copied::default())))?;
                self.relations.subscribe(table.oid);
            }
        }
        for table in before.tables().filter(|table| after.table(table.oid).is_none()) {
            self.worker.with_progress(|rows| rows.delete_table(table.oid))?;
            self.relations.unsubscribe(table.oid);
        }
        Ok(())
    }
}

/// Fails with 55000 if DROP OWNED has removed more relations and routines than at a PostgreSQL source, which cannot send a preceding
/// REASSIGN OWNED. The source's count is in a comment, which older subscribers ignore.
fn require_no_further_drops(row: &DdlRow, before: &Catalog, after: &Catalog) -> Result<()> {
    let Some((count, _)) = row.statement.strip_prefix("/* drops ").and_then(|rest| rest.split_once(" */")) else {
        return Ok(());
    };
    let expected: usize = count.parse().map_err(|_| violation("invalid count of dropped objects"))?;
    let dropped = before.tables().filter(|table| after.table(table.oid).is_none()).count()
        + before.views().filter(|view| after.view(view.oid).is_none()).count()
        + before.sequences().filter(|sequence| after.sequence(sequence.oid).is_none()).count()
        + before.functions().filter(|function| after.function(function.oid).is_none()).count();
    if dropped <= expected {
        return Ok(());
    }
    let message =
        format!("DROP OWNED would drop {dropped} relations and routines, but dropped {expected} at the publisher");
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail(format!(
            "The replicated statement was: {}",
            &row.statement[..row.statement.floor_char_boundary(SHOWN_BYTES)]
        ))
        .with_hint("Repeat the publisher's REASSIGN OWNED here, or skip the transaction."))
}

/// Whether two versions of a table have the same values under the same names.
fn has_same_rows(old: &Table, new: &Table) -> bool {
    let columns = |table: &Table| Vec::from_iter(table.live_columns().map(|(at, column)| (at, column.name.clone())));
    (old.schema, &old.name, old.rewrites, columns(old)) == (new.schema, &new.name, new.rewrites, columns(new))
        && old.truncations == new.truncations
}

fn permitted_role(subscription: &Subscription, row: &DdlRow, catalog: &Catalog) -> Result<Oid> {
    let name = row.role.as_str();
    let refused = |message: String| {
        SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
            .with_detail("The subscription's option ddl_role must name the role of the statement, or a member of it.")
    };
    let Some(limit) = subscription.ddl_role else {
        return Err(refused(format!("subscription \"{}\" does not accept DDL", subscription.name)));
    };
    let missing = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"));
    let role = catalog.role_by_name(name).ok_or_else(missing)?.oid;
    // A role with CREATEROLE at the publisher can take any name that is free there.
    if catalog.is_superuser(limit) && !row.is_superuser && catalog.can_become_superuser(role) {
        let message = format!("role \"{name}\" has the rights of a superuser only at the subscriber");
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
            .with_hint("Take these rights from the role, or skip the transaction."));
    }
    if catalog.is_superuser(limit) || (catalog.can_set_role(limit, role) && !catalog.is_superuser(role)) {
        return Ok(role);
    }
    Err(refused(format!("permission denied to execute replicated DDL as role \"{name}\"")))
}

fn is_nonconforming(row: &DdlRow) -> bool {
    row.settings.get("standard_conforming_strings").is_some_and(|value| value == "off")
}

fn run(runner: &Runner, role: Oid, row: &DdlRow) -> Result<()> {
    let converted = is_nonconforming(row).then(|| alluvium_syntax::with_escape_strings(&row.statement)).flatten();
    let text = converted.as_deref().unwrap_or(&row.statement);
    let parsed = alluvium_syntax::parse(text)?;
    let unexpected = || violation("expected one DDL statement of a kind that is published");
    let mut statement = match &parsed[..] {
        [ParsedStatement { ast: Statement::Ddl(ddl), .. }] if alluvium_ddl::is_replicable(ddl) => Ddl::clone(ddl),
        // The table's rows follow, so foreign keys are not checked.
        [truncate @ ParsedStatement { ast: Statement::Ddl(ddl), .. }] => {
            let Ddl::Truncate(Truncate { tables, cascade: false, .. }) = &**ddl else { return Err(unexpected()) };
            tables.iter().try_for_each(|table| require_owner(runner, role, &table.name).map(drop))?;
            return runner.context.restricted(role, || {
                let _apply = runner.context.enter(FrameKind::Apply);
                runner.run_command(truncate).map(drop)
            });
        }
        // PostgreSQL's event trigger sends the rows of a rewritten table in this form.
        [ParsedStatement { ast: Statement::Dml(Dml::Insert(insert)), .. }] if insert.with.is_none() => {
            let table = require_owner(runner, role, &insert.target.relation.name)?;
            return as_at_source(runner, role, row, || {
                let _apply = runner.context.enter(FrameKind::Apply);
                let prepared = runner.prepare_private(text, &[])?;
                let values = Row::new();
                let plan = runner.locked_plan_on(&[table], &prepared, &values)?.ok_or_else(unexpected)?;
                // The source has written this statement, so it may not call more than its role may.
                let mut others = plan.planned.access.to_vec();
                others.retain(|access| !matches!(access, Access::Relation { .. }));
                runner.context.catalog()?.require_access(role, &others)?;
                runner.start(&plan, values.into(), runner.context.eval_context()).map(drop)
            });
        }
        // Where PostgreSQL's event trigger cannot tell the statement, it sends the reason as a comment.
        [] => return Err(SqlError::unsupported("a schema change that the publisher could not capture")),
        _ => return Err(unexpected()),
    };
    statement.remove_concurrently();
    // The rows of a table follow in the stream.
    if let Ddl::CreateTableAs(create) = &mut statement
        && !create.materialized
    {
        create.with_data = false;
        if let RowSource::Query(query) = &mut create.source {
            remove_parameters(query)?;
        }
    }
    as_at_source(runner, role, row, || runner.execute_ddl(&statement, text, None).map(drop))
}

/// Fails with 42501 unless a role could have rewritten a table as its owner. Any role at a PostgreSQL source can send
/// statements, and these bypass triggers and foreign keys. Returns the table's OID.
fn require_owner(runner: &Runner, role: Oid, name: &QualifiedName) -> Result<Oid> {
    let catalog = runner.context.catalog()?;
    let missing = || SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", name.dotted()));
    let found = catalog.relation(catalog.written_schema(name)?, &name.name, &[]).ok_or_else(missing)?;
    if catalog.table(found.oid()).is_some_and(|table| catalog.acts_as(role, table.owner)) {
        return Ok(found.oid());
    }
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of table {}", name.name)))
}

/// Runs `work` with the role, the settings and the time that a statement had at the source.
fn as_at_source(runner: &Runner, role: Oid, row: &DdlRow, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let context = &runner.context;
    context.restricted(role, || {
        for (name, value) in row.settings.iter().map(|(name, value)| (name.as_str(), value.as_str())).chain(SETTINGS) {
            context.set_setting(name, Some(value), Scope::Local)?;
        }
        context.settings_changed();
        match row.transaction_time_us {
            Some(time_us) => context.at_transaction_time(time_us, work),
            None => work(),
        }
    })
}
