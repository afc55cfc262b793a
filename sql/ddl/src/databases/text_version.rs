//! `ALTER DATABASE … TEXT_VERSION`: the conversion of a database to the current [text version](TextVersion).
//!
//! The statement changes the version first, and then computes or validates again whatever may depend on it. Any error undoes all of
//! that. It also replaces the descriptor of every table and domain, because these cache expressions that were bound in the old version.
//!
//! The lock on the database keeps other DDL out. Other sessions must have ended, because their temporary tables cannot be reached.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{CustomType, Database, Index, KeySource, Oid, PartitionBound, Table};
use alluvium_planner::partition_levels;
use alluvium_planner::plan::{Expr, parts_of};
use alluvium_syntax::ast::Literal;
use alluvium_types::BaseType;
use alluvium_types::collation::TextVersion;
use alluvium_types::functions::Intrinsic;
use alluvium_types::functions::strings::collation::SORT_KEY;

use crate::DdlContext;
use crate::online::plan::Test;
use crate::tables::alter_table::table_of;
use crate::transaction::DdlTransaction;
use crate::types::domain::bind_condition;
use crate::views::materialized_view::as_owner;

/// Converts the session's database, which the caller has locked.
pub(super) fn convert(work: &mut DdlTransaction<'_>, database: Database, wanted: Option<&Literal>) -> Result<()> {
    let current = TextVersion::CURRENT as u8;
    if wanted.map(crate::tables::options::literal_text) != Some(current.to_string()) {
        let message = format!("a database can only be converted to the text version {current}");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    // Errors show the values of any table.
    work.require_superuser_or(|_| false, "must be superuser to change the text version of a database")?;
    if database.locale.text_version == TextVersion::CURRENT {
        work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("the database already has the text version {current}"));
        return Ok(());
    }
    if database.oid != work.context.database {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "can only convert the currently open database"));
    }
    super::database::require_unused(work, &database, false)?;
    let tables: Vec<Oid> = work.catalog.tables().map(|table| table.oid).collect();
    tables.iter().try_for_each(|oid| work.lock(*oid, TableLockMode::AccessExclusive))?;
    work.refresh()?;
    work.catalog.tables().try_for_each(|table| work.require_unused(table, "ALTER DATABASE"))?;
    work.put(Object::Database(Database { locale: database.locale.converted(), ..database }))?;

    // The statement's own context may already hold the catalog with the old version.
    let outer = work.context;
    let eval = Arc::new(outer.eval.with_newest_types());
    let context = DdlContext { eval: &eval, spill_space: outer.spill_space.clone(), ..*outer };
    work.between_steps(|| crate::in_statement(&context, |work| convert_objects(work, &tables)))
}

fn convert_objects(work: &mut DdlTransaction<'_>, tables: &[Oid]) -> Result<()> {
    // All descriptors come first, because a function in an expression of one table may read another table.
    let domains: Vec<_> = work.catalog.custom_types().filter(|found| found.domain().is_some()).cloned().collect();
    domains.iter().try_for_each(|domain| work.put(Object::Type(CustomType::clone(domain))))?;
    for oid in tables {
        let old = table_of(work, *oid)?;
        let mut table = Table::clone(&old);
        table.inheritance.key = old.inheritance.key.as_ref().map(|key| work.recollated_key(&old, key)).transpose()?;
        work.put_table(table)?;
    }
    tables.iter().try_for_each(|oid| require_ordered_bounds(work, *oid))?;
    for step in [rebuild, validate] {
        for oid in tables {
            let table = table_of(work, *oid)?;
            work.next_step_at_newest()?;
            // The owner wrote the expressions, so they must not run with the rights of a superuser.
            match table.tree.is_temporary() {
                true => step(work, &table)?,
                false => as_owner(work, table.owner, |work| step(work, &table))?,
            }
        }
    }
    domains.iter().try_for_each(|domain| as_owner(work, domain.owner, |work| validate_domain(work, domain)))
}

/// Fails with 42P17 if the range of a partition of a table has become empty, or overlaps the next one.
fn require_ordered_bounds(work: &DdlTransaction<'_>, parent: Oid) -> Result<()> {
    let Some(partitions) = work.catalog.partitions(parent) else { return Ok(()) };
    let mut previous_end = None;
    for (oid, bound) in partitions.members() {
        let PartitionBound::Range { from, to } = bound else { continue };
        if from >= to || previous_end.replace(to).is_some_and(|end| end > from) {
            let name = &table_of(work, *oid)?.name;
            let message = format!("the range of partition \"{name}\" would be empty or overlap another one");
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
                .with_hint("Detach the partition, and attach it with other bounds after the conversion."));
        }
    }
    Ok(())
}

/// Computes the generated columns of a table again, and builds the indexes that have expressions or other collators.
fn rebuild(work: &mut DdlTransaction<'_>, old: &Arc<Table>) -> Result<()> {
    let mut table = Table::clone(old);
    for index in &mut table.indexes {
        work.collate_index(old, Arc::make_mut(index))?;
    }
    if table.is_partitioned() {
        return work.put_table(table);
    }
    work.provide_order_index(&mut table)?;
    let mut computed = Vec::new();
    for (at, column) in old.live_columns() {
        match &column.generated {
            Some(generated) => computed.push((at, work.bind_stored(generated, old, Some(column.data_type))?)),
            None if column.data_type.base == BaseType::Tsvector && table.materialized.is_none() => {
                work.warning(format!(
                    "column \"{}\" of relation \"{}\" keeps its old stems until it is updated",
                    column.name, old.name
                ))
            }
            None => {}
        }
    }
    if table.materialized.as_ref().is_some_and(|view| view.populated) {
        work.warning(format!("materialized view \"{}\" keeps its rows until it is refreshed", old.name));
    }
    let is_stale = |index: &Index| {
        let keys = |index: &Index| (index.collators.clone(), index.collator_version.clone());
        !index.is_plain() || old.index(index.oid).is_none_or(|before| keys(before) != keys(index))
    };
    if let Some(index) = table.indexes.iter().find(|index| !index.valid && is_stale(index)) {
        let message = format!("cannot convert the invalid index \"{}\"", index.name);
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("Drop the index, or rebuild it with REINDEX."));
    }
    if computed.is_empty() {
        return work.rebuild_indexes(table, is_stale);
    }
    work.rewrite_computed(old, table, computed)
}

/// Validates the checks and the partition constraint of a table, and the foreign keys on its generated columns.
fn validate(work: &mut DdlTransaction<'_>, table: &Arc<Table>) -> Result<()> {
    if table.is_partitioned() {
        return Ok(());
    }
    for check in table.checks.iter().filter(|check| !check.not_valid && !check.not_enforced) {
        work.validate_check(table, &check.name, &check.expression)?;
    }
    let ancestors = work.catalog.ancestors(table.oid);
    let mut parts = ancestors.iter().flat_map(|ancestor| &ancestor.inheritance.key).flat_map(|key| &key.parts);
    if parts.any(|part| part.collator.is_some() || matches!(part.source, KeySource::Expression(_))) {
        let message = format!("partition constraint of relation \"{}\" is violated by some row", table.name);
        let error = SqlError::new(SqlState::CHECK_VIOLATION, message)
            .of_table(table.schema, &table.name)
            .with_hint("Move such rows to another table, and insert them again after the conversion.");
        for level in partition_levels(table, &work.plan_context())? {
            work.submit_condition(table, Test::Partition(level), error.clone())?;
        }
    }
    let is_generated =
        |table: &Table, columns: &[usize]| columns.iter().any(|at| table.columns[*at].generated.is_some());
    for key in table.foreign_keys.iter().filter(|key| !key.not_valid && !key.not_enforced) {
        if is_generated(table, &key.columns) || is_generated(&*table_of(work, key.parent)?, &key.parent_columns) {
            work.validate_foreign_key(table, key)?;
        }
    }
    Ok(())
}

/// Validates the stored values of a domain against the checks that may depend on the text version. The others are skipped, because
/// values within arrays and rows cannot be validated.
fn validate_domain(work: &mut DdlTransaction<'_>, found: &CustomType) -> Result<()> {
    let Some(domain) = found.domain() else { return Ok(()) };
    for check in domain.checks.iter().filter(|check| !check.not_valid) {
        let condition = bind_condition(work, domain, &check.expression)?;
        if check.expression.may_run_code() || parts_of([&condition]).any(depends_on_version) {
            work.validate_domain(found, Some(&check.expression))?;
        }
    }
    Ok(())
}

/// Returns whether a node makes a sort key, is ILIKE, or names a configuration or a dictionary of text search.
fn depends_on_version(part: &Expr) -> bool {
    match part {
        Expr::Call { function, .. } | Expr::Quantified { operator: function, .. }
            if function.is(&SORT_KEY)
                || matches!(function.intrinsic(), Some(Intrinsic::ILike | Intrinsic::NotILike)) =>
        {
            true
        }
        _ => matches!(part.data_type().base, BaseType::Regconfig | BaseType::Regdictionary | BaseType::Tsvector),
    }
}
