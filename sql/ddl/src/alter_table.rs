//! ALTER TABLE. Dropping a column and adding one with a constant default touch the catalog only; primary
//! keys and most changes of type write the table anew, because its rows are stored by primary key.

use std::sync::Arc;

use sqlparser::ast::{
    AlterColumnOperation, AlterTable, AlterTableOperation, ColumnDef, DataType as TypeName, Expr as AstExpr,
    GeneratedAs, RenameTableNameKind,
};

use super::CommandTag;
use super::alter_relation::rename_index;
use super::constraint::{FoundConstraint, NewConstraint, find_constraint};
use super::create_table::{add_column, column_type, default_of, refuse_system_column};
use super::drop::{Target, missing};
use super::evaluate::is_volatile;
use super::expression::{mentions_column, rename_column};
use super::sequence::SequenceSpec;
use super::work::{QualifiedName, Work, duplicate_relation, identifier, qualified, simple};
use crate::catalog::{Check, Column, Identity, Index, Oid, PrimaryKey, Relation, Table, class};
use crate::error::{Result, SqlError, SqlState};
use crate::plan::Expr;
use crate::store::TableLockMode;
use crate::types::cast::{CastContext, can_cast};
use crate::types::text::quote_identifier;
use crate::types::{BaseType, DataType, Datum};

/// ALTER TABLE.
pub(super) fn alter(work: &mut Work<'_>, statement: &AlterTable) -> Result<CommandTag> {
    let tag = CommandTag("ALTER TABLE".into());
    let name = qualified(&statement.name, work)?;
    if statement.if_exists && work.find(&name)?.is_none() {
        missing(work, true, SqlState::UNDEFINED_TABLE, "relation", &name.to_string())?;
        return Ok(tag);
    }
    // RENAME and OWNER also take views, indexes and sequences.
    if let [AlterTableOperation::RenameTable { table_name }] = statement.operations.as_slice() {
        let (RenameTableNameKind::As(to) | RenameTableNameKind::To(to)) = table_name;
        super::alter_relation::rename(work, &name, simple(to)?)?;
        return Ok(tag);
    }
    if let [AlterTableOperation::OwnerTo { new_owner }] = statement.operations.as_slice() {
        let owner = work.owner(new_owner)?;
        super::alter_relation::set_owner(work, &name, owner)?;
        return Ok(tag);
    }
    if let [AlterTableOperation::RenameColumn { old_column_name, new_column_name }] = statement.operations.as_slice()
        && work.find(&name)?.is_some_and(|found| found.definition().is_some())
    {
        let (from, to) = (identifier(old_column_name), identifier(new_column_name));
        super::alter_relation::rename_view_column(work, &name, &from, to)?;
        return Ok(tag);
    }
    if let Some(found) = work.find(&name)?
        && (found.definition().is_some() || matches!(found, Relation::Index(_) | Relation::Sequence(_)))
    {
        statement.operations.iter().try_for_each(|operation| refuse_unless_table(&found, operation))?;
    }
    let oid = work.lock_stored(&name, TableLockMode::AccessExclusive)?.oid;
    for operation in &statement.operations {
        apply(work, oid, operation)?;
    }
    Ok(tag)
}

/// 42809 for what can be done with tables only.
fn refuse_unless_table(found: &Relation, operation: &AlterTableOperation) -> Result<()> {
    use AlterTableOperation::*;
    let action = match operation {
        AddColumn { .. } => "ADD COLUMN",
        DropColumn { .. } => "DROP COLUMN",
        AddConstraint { .. } => "ADD CONSTRAINT",
        DropConstraint { .. } => "DROP CONSTRAINT",
        ValidateConstraint { .. } => "VALIDATE CONSTRAINT",
        AlterColumn { op, .. } => match op {
            AlterColumnOperation::SetNotNull => "ALTER COLUMN ... SET NOT NULL",
            AlterColumnOperation::DropNotNull => "ALTER COLUMN ... DROP NOT NULL",
            AlterColumnOperation::SetDefault { .. } | AlterColumnOperation::DropDefault => {
                "ALTER COLUMN ... SET DEFAULT"
            }
            AlterColumnOperation::SetDataType { .. } => "ALTER COLUMN ... SET DATA TYPE",
            AlterColumnOperation::AddGenerated { .. } => "ALTER COLUMN ... ADD IDENTITY",
        },
        _ => return Ok(()),
    };
    let message = format!("ALTER action {action} cannot be performed on relation \"{}\"", found.name());
    let kinds = if found.kind_name() == "index" { "indexes".to_owned() } else { format!("{}s", found.kind_name()) };
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
        .with_detail(format!("This operation is not supported for {kinds}.")))
}

/// A table that the statement has locked, as changed so far.
pub(super) fn table_of(work: &Work<'_>, oid: Oid) -> Result<Arc<Table>> {
    work.catalog.table(oid).cloned().ok_or_else(|| SqlError::internal("a locked table is gone"))
}

/// Position of a column, or 42703.
pub(super) fn position(table: &Table, name: &str) -> Result<usize> {
    table.column(name).ok_or_else(|| {
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

fn apply(work: &mut Work<'_>, oid: Oid, operation: &AlterTableOperation) -> Result<()> {
    use AlterTableOperation::*;
    let table = table_of(work, oid)?;
    match operation {
        AddColumn { if_not_exists, column_def, column_position: None, .. } => {
            work.add_table_column(&table, column_def, *if_not_exists)
        }
        DropColumn { column_names, if_exists, drop_behavior, .. } => {
            let cascade = matches!(drop_behavior, Some(sqlparser::ast::DropBehavior::Cascade));
            for name in column_names {
                let table = table_of(work, oid)?;
                work.drop_column(&table, &identifier(name), *if_exists, cascade)?;
            }
            Ok(())
        }
        AddConstraint { constraint, not_valid } => {
            work.add_constraint(&table, NewConstraint::of_table(constraint)?, *not_valid)
        }
        DropConstraint { if_exists, name, drop_behavior } => {
            let cascade = matches!(drop_behavior, Some(sqlparser::ast::DropBehavior::Cascade));
            work.drop_constraint(&table, &identifier(name), *if_exists, cascade)
        }
        RenameColumn { old_column_name, new_column_name } => {
            work.rename_column(&table, &identifier(old_column_name), identifier(new_column_name))
        }
        RenameConstraint { old_name, new_name } => {
            work.rename_constraint(&table, &identifier(old_name), identifier(new_name))
        }
        AlterColumn { column_name, op } => {
            let column = position(&table, &identifier(column_name))?;
            work.alter_column(&table, column, op)
        }
        OwnerTo { new_owner } => {
            let owner = work.owner(new_owner)?;
            let name = QualifiedName {
                schema: work.catalog.schema_name(table.schema).map(str::to_owned),
                name: table.name.clone(),
            };
            super::alter_relation::set_owner(work, &name, owner)
        }
        ValidateConstraint { name } => work.validate_constraint(&table, &identifier(name)),
        other => Err(SqlError::unsupported(format!("ALTER TABLE {other}"))),
    }
}

fn undefined_constraint(table: &Table, name: &str) -> SqlError {
    let message = format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name);
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

impl Work<'_> {
    fn add_table_column(&mut self, old: &Arc<Table>, definition: &ColumnDef, if_not_exists: bool) -> Result<()> {
        let name = identifier(&definition.name);
        if old.column(&name).is_some() {
            let message = format!("column \"{name}\" of relation \"{}\" already exists", old.name);
            if if_not_exists {
                self.notice(SqlState::DUPLICATE_COLUMN, message + ", skipping");
                return Ok(());
            }
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        self.add_column_name(&Relation::Table(old.clone()), &name)?;
        let new = self.new_column(old, definition)?;
        let (mut column, at) = (new.column, old.columns.len());
        let default = match (&column.default, column.identity) {
            (Some(text), _) => Some(self.check_default(text, &name, column.data_type)?),
            (None, Some(identity)) => {
                let text = format!("nextval('{}'::regclass)", identity.sequence);
                Some(self.check_default(&text, &name, column.data_type)?)
            }
            (None, None) => None,
        };
        self.next_layer()?;
        let empty = self.is_empty(old)?;
        let default = match default {
            None if column.data_type.is_domain() => Some(self.default_of_domain(column.data_type, &name)?),
            default => default,
        };
        let mut table = Table::clone(old);
        if column.generated.is_some() {
            add_column(&mut table, column)?;
            let computed = self.check_generated(&table, at)?.expect("it is generated");
            self.rewrite_computed(old, table, vec![(at, computed)])?;
            return new.constraints.into_iter().try_for_each(|constraint| {
                let table = table_of(self, old.oid)?;
                self.add_constraint(&table, constraint, false)
            });
        }
        match default {
            Some(expr) if is_volatile(&expr) => {
                add_column(&mut table, column)?;
                self.rewrite_computed(old, table, vec![(at, expr)])?;
            }
            default => {
                if let Some(expr) = default {
                    // An older snapshot may show rows of an empty table, but they do not make the statement fail.
                    column.missing = self.evaluate(expr).or_else(|error| empty.then_some(Datum::Null).ok_or(error))?;
                }
                if column.not_null && column.missing.is_null() && !empty {
                    let message = format!("column \"{name}\" of relation \"{}\" contains null values", table.name);
                    return Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message)
                        .of_table(table.schema, &table.name)
                        .with_column(name));
                }
                add_column(&mut table, column)?;
                self.put_table(table)?;
            }
        }
        new.constraints.into_iter().try_for_each(|constraint| {
            let table = table_of(self, old.oid)?;
            self.add_constraint(&table, constraint, false)
        })
    }

    /// What rows that are there get in a new column of a domain: its default, or NULL where it allows that.
    fn default_of_domain(&self, data_type: DataType, name: &str) -> Result<Expr> {
        let domain = self.catalog.custom_type(data_type.custom).and_then(|found| found.domain());
        let text = domain.and_then(|domain| domain.default.as_deref()).unwrap_or("NULL");
        self.check_default(text, name, data_type)
    }

    /// Writes a table anew under a changed descriptor, with some columns computed from the old row.
    fn rewrite_computed(&mut self, old: &Arc<Table>, new: Table, computed: Vec<(usize, Expr)>) -> Result<()> {
        self.next_layer()?;
        self.refuse_pending_duplicates(old)?;
        let new = Arc::new(Table { rewrites: old.rewrites + 1, ..self.with_new_trees(&new)? });
        self.rewrite(old, &new, |visit| self.for_each_computed(old, computed, visit))?;
        new.indexes.iter().try_for_each(|index| self.validate_deferrable(&new, index))?;
        self.put_table(Table::clone(&new))?;
        self.next_layer()
    }

    /// Writes a table anew under a descriptor with another primary key.
    fn recluster(&mut self, old: &Arc<Table>, new: Table) -> Result<()> {
        self.next_layer()?;
        let new = Arc::new(self.with_new_row_trees(&new)?);
        self.recluster_rows(old, &new)?;
        self.put_table(Table::clone(&new))?;
        self.next_layer()
    }

    /// VALIDATE CONSTRAINT: looks at the rows that were there when it was added.
    fn validate_constraint(&mut self, old: &Arc<Table>, name: &str) -> Result<()> {
        let mut table = Table::clone(old);
        let found = find_constraint(old, name).ok_or_else(|| undefined_constraint(old, name))?;
        self.next_layer()?;
        match found {
            FoundConstraint::Check(at) if old.checks[at].not_valid => {
                self.validate_check(old, &old.checks[at].name, &old.checks[at].expression)?;
                table.checks[at].not_valid = false;
            }
            FoundConstraint::ForeignKey(at) if old.foreign_keys[at].not_valid => {
                self.lock(old.foreign_keys[at].parent, TableLockMode::ShareRowExclusive)?;
                self.next_layer()?;
                self.validate_foreign_key(old, &old.foreign_keys[at])?;
                table.foreign_keys[at].not_valid = false;
            }
            FoundConstraint::Check(_) | FoundConstraint::ForeignKey(_) => return Ok(()),
            FoundConstraint::PrimaryKey | FoundConstraint::Unique(_) => {
                let message = format!(
                    "constraint \"{name}\" of relation \"{}\" is not a foreign key or check constraint",
                    old.name
                );
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
        }
        self.put_table(table)
    }

    /// Adds a constraint; with NOT VALID (of CHECK and FOREIGN KEY) without looking at the rows.
    pub fn add_constraint(&mut self, old: &Arc<Table>, constraint: NewConstraint, not_valid: bool) -> Result<()> {
        let mut table = Table::clone(old);
        self.attach_constraint(&mut table, constraint)?;
        self.next_layer()?;
        for (at, column) in table.live_columns() {
            if column.not_null && !old.columns[at].not_null {
                self.validate_not_null(old, at)?;
            }
        }
        if table.primary_key.is_some() && old.primary_key.is_none() && !not_valid {
            return self.recluster(old, table);
        }
        if not_valid {
            let marked = table.checks.get_mut(old.checks.len()).map(|check| check.not_valid = true);
            let marked = marked.or(table.foreign_keys.get_mut(old.foreign_keys.len()).map(|key| key.not_valid = true));
            return match marked {
                Some(()) => self.put_table(table),
                None => Err(SqlError::unsupported("NOT VALID for this kind of constraint")),
            };
        }
        if table.checks.len() > old.checks.len() {
            let check = &table.checks[old.checks.len()];
            self.validate_check(old, &check.name, &check.expression)?;
        }
        if table.foreign_keys.len() > old.foreign_keys.len() {
            self.validate_foreign_key(old, &table.foreign_keys[old.foreign_keys.len()])?;
        }
        if table.indexes.len() > old.indexes.len() {
            self.build_constraint_index(old, &table.indexes[old.indexes.len()])?;
        }
        self.put_table(table)
    }

    fn drop_constraint(&mut self, old: &Arc<Table>, name: &str, if_exists: bool, cascade: bool) -> Result<()> {
        let found = find_constraint(old, name);
        let index = match found {
            Some(FoundConstraint::PrimaryKey) => old.primary_key.as_ref().map(|key| key.oid),
            Some(FoundConstraint::Unique(oid)) => Some(oid),
            _ => None,
        };
        if let Some(index) = index {
            self.release_index(index, &format!("constraint {name} on table {}", old.name), cascade)?;
        }
        if matches!(found, Some(FoundConstraint::PrimaryKey)) {
            self.release_grouped_views(old, name, cascade)?;
        }
        // A foreign key of the table to itself may have gone.
        let old = &table_of(self, old.oid)?;
        let mut table = Table::clone(old);
        match found {
            Some(FoundConstraint::ForeignKey(at)) => self.drop_foreign_key(old.oid, old.foreign_keys[at].oid),
            Some(FoundConstraint::PrimaryKey) => {
                let key = table.primary_key.take();
                self.forget_key(key)?;
                self.recluster(old, table)
            }
            Some(FoundConstraint::Unique(oid)) => {
                self.remove_index(&mut table, oid)?;
                self.put_table(table)
            }
            Some(FoundConstraint::Check(at)) => {
                let check = table.checks.remove(at);
                self.delete_comments(class::CONSTRAINT, check.oid)?;
                self.put_table(table)
            }
            None if if_exists => {
                let message = format!("constraint \"{name}\" of relation \"{}\" does not exist, skipping", old.name);
                self.notice(SqlState::SUCCESSFUL_COMPLETION, message);
                Ok(())
            }
            None => Err(undefined_constraint(old, name)),
        }
    }

    fn forget_key(&mut self, key: Option<PrimaryKey>) -> Result<()> {
        let Some(key) = key else { return Ok(()) };
        self.delete_comments(class::RELATION, key.oid)?;
        self.delete_comments(class::CONSTRAINT, key.constraint_oid)
    }

    pub(super) fn remove_index(&mut self, table: &mut Table, oid: Oid) -> Result<()> {
        if let Some(index) = table.index(oid).cloned() {
            self.context.transaction.drop_tree(index.tree())?;
            self.delete_comments(class::RELATION, oid)?;
            self.delete_comments(class::CONSTRAINT, index.constraint_oid)?;
            table.indexes.retain(|index| index.oid != oid);
        }
        Ok(())
    }

    /// Views and materialized views that read a column of a table.
    pub(super) fn views_reading(&self, table: &Arc<Table>, column: usize) -> Result<Vec<Target>> {
        let views = self.views_naming(&Relation::Table(table.clone()), &table.columns[column].name)?;
        Ok(views.iter().filter_map(Target::of).collect())
    }

    pub(super) fn drop_column(&mut self, old: &Arc<Table>, name: &str, if_exists: bool, cascade: bool) -> Result<()> {
        let Some(at) = old.column(name) else {
            let message = format!("column \"{name}\" of relation \"{}\" does not exist", old.name);
            if if_exists {
                self.notice(SqlState::SUCCESSFUL_COMPLETION, message + ", skipping");
                return Ok(());
            }
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        let views = self.views_reading(old, at)?;
        let keys = self.references_to_column(old, at);
        let generated = generated_from(old, at)?;
        let mut dependents: Vec<(Oid, String)> = views.iter().map(|view| (view.oid(), self.describe(*view))).collect();
        let shown = |column: &usize| (0, format!("column {} of table {}", old.columns[*column].name, old.name));
        dependents.extend(generated.iter().map(shown));
        dependents.extend(keys.iter().map(|key| (key.1, self.describe_foreign_key(*key))));
        dependents.sort_by_key(|(oid, _)| *oid);
        if !dependents.is_empty() && !cascade {
            let lines: Vec<_> = dependents
                .iter()
                .map(|(_, dependent)| format!("{dependent} depends on column {name} of table {}", old.name))
                .collect();
            let message = format!("cannot drop column {name} of table {} because other objects depend on it", old.name);
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(lines.join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        let lines = dependents.iter().map(|(_, dependent)| format!("drop cascades to {dependent}"));
        self.cascade_notice(&lines.collect::<Vec<_>>());
        self.drop_targets(keys.into_iter().map(|(table, key)| Target::ForeignKey(table, key)).collect(), true)?;
        for column in generated {
            let table = table_of(self, old.oid)?;
            self.drop_column(&table, &old.columns[column].name, true, true)?;
        }
        let old = &table_of(self, old.oid)?;
        self.drop_targets(views, true)?;
        self.drop_column_name(&Relation::Table(old.clone()), name)?;
        let owned: Vec<_> = self
            .catalog
            .owned_sequences(old.oid)
            .filter(|sequence| sequence.owned_by == Some((old.oid, at)))
            .map(|sequence| Target::Sequence(sequence.oid))
            .collect();
        let mut table = Table::clone(old);
        let column = &mut table.columns[at];
        (column.dropped, column.not_null, column.default, column.identity) = (true, false, None, None);
        column.generated = None;
        let (gone, kept): (Vec<_>, Vec<Check>) = table.checks.into_iter().try_fold(
            (Vec::new(), Vec::new()),
            |(mut gone, mut kept), check| -> Result<_> {
                if mentions_column(&check.expression, &old.columns[at])? {
                    gone.push(check)
                } else {
                    kept.push(check)
                }
                Ok((gone, kept))
            },
        )?;
        table.checks = kept;
        let gone_keys: Vec<Oid> = table
            .foreign_keys
            .iter()
            .filter(|key| key.columns.contains(&at) || (key.parent == old.oid && key.parent_columns.contains(&at)))
            .map(|key| key.oid)
            .collect();
        table.foreign_keys.retain(|key| !gone_keys.contains(&key.oid));
        gone_keys.iter().try_for_each(|key| self.delete_comments(class::CONSTRAINT, *key))?;
        gone.iter().try_for_each(|check| self.delete_comments(class::CONSTRAINT, check.oid))?;
        let mut over: Vec<Oid> = Vec::new();
        for index in &table.indexes {
            if reads_column(index, at, &old.columns[at])? {
                over.push(index.oid);
            }
        }
        over.into_iter().try_for_each(|index| self.remove_index(&mut table, index))?;
        self.delete_key(crate::catalog::object::comment_key(
            self.context.database,
            class::RELATION,
            old.oid,
            at as i32 + 1,
        ))?;
        if table.primary_key.as_ref().is_some_and(|key| key.columns.contains(&at) || key.include.contains(&at)) {
            let key = table.primary_key.take();
            self.forget_key(key)?;
            self.recluster(old, table)?;
        } else {
            self.put_table(table)?;
        }
        self.drop_targets(owned, true)
    }

    pub(super) fn rename_column(&mut self, old: &Arc<Table>, from: &str, to: String) -> Result<()> {
        let at = position(old, from)?;
        refuse_system_column(&to)?;
        if old.column(&to).is_some() {
            let message = format!("column \"{to}\" of relation \"{}\" already exists", old.name);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        self.keep_column_name(&Relation::Table(old.clone()), from)?;
        let mut table = Table::clone(old);
        for check in &mut table.checks {
            check.expression = rename_column(&check.expression, from, &to)?;
        }
        for text in table.columns.iter_mut().filter_map(|column| column.generated.as_mut()) {
            *text = rename_column(text, from, &to)?;
        }
        for index in table.indexes.iter_mut().filter(|index| !index.is_plain()) {
            let mut renamed = Index::clone(index);
            let expressions = renamed.expressions.iter_mut().map(|expression| &mut expression.text);
            for text in expressions.chain(&mut renamed.predicate) {
                *text = rename_column(text, from, &to)?;
            }
            *index = Arc::new(renamed);
        }
        table.columns[at].name = to;
        self.put_table(table)
    }

    fn rename_constraint(&mut self, old: &Arc<Table>, from: &str, to: String) -> Result<()> {
        let found = find_constraint(old, from).ok_or_else(|| {
            let message = format!("constraint \"{from}\" for table \"{}\" does not exist", old.name);
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })?;
        let mut table = Table::clone(old);
        match found {
            FoundConstraint::Check(_) | FoundConstraint::ForeignKey(_) => {
                if find_constraint(old, &to).is_some() {
                    let message = format!("constraint \"{to}\" for relation \"{}\" already exists", old.name);
                    return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
                }
                match found {
                    FoundConstraint::ForeignKey(at) => table.foreign_keys[at].name = to,
                    FoundConstraint::Check(at) => table.checks[at].name = to,
                    FoundConstraint::PrimaryKey | FoundConstraint::Unique(_) => {}
                }
            }
            FoundConstraint::PrimaryKey | FoundConstraint::Unique(_) => {
                self.lock_name(old.schema, &to)?;
                if self.catalog.relation_in(old.schema, &to).is_some() {
                    return Err(duplicate_relation(&to));
                }
                rename_index(&mut table, from, &to);
            }
        }
        self.put_table(table)
    }

    fn alter_column(&mut self, old: &Arc<Table>, at: usize, operation: &AlterColumnOperation) -> Result<()> {
        let mut table = Table::clone(old);
        let name = old.columns[at].name.clone();
        match operation {
            AlterColumnOperation::SetNotNull => {
                self.next_layer()?;
                self.validate_not_null(old, at)?;
                table.columns[at].not_null = true;
            }
            AlterColumnOperation::DropNotNull => {
                if table.primary_key.as_ref().is_some_and(|key| key.columns.contains(&at)) {
                    let message = format!("column \"{name}\" is in a primary key");
                    return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
                }
                if table.columns[at].identity.is_some() {
                    let message = format!("column \"{name}\" of relation \"{}\" is an identity column", old.name);
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
                }
                table.columns[at].not_null = false;
            }
            AlterColumnOperation::SetDefault { value } => {
                refuse_identity(old, at)?;
                let default = default_of(self, value, old.columns[at].data_type)?;
                if let Some(text) = &default {
                    self.check_default(text, &name, table.columns[at].data_type)?;
                }
                table.columns[at].default = default;
            }
            AlterColumnOperation::DropDefault => {
                refuse_identity(old, at)?;
                table.columns[at].default = None;
            }
            AlterColumnOperation::SetDataType { data_type, using, .. } => {
                return self.alter_type(old, at, data_type, using.as_ref());
            }
            AlterColumnOperation::AddGenerated { generated_as, sequence_options } => {
                let always = !matches!(generated_as, Some(GeneratedAs::ByDefault));
                let spec = SequenceSpec::new(None, sequence_options.as_deref().unwrap_or_default())?;
                return self.add_identity(old, at, always, &spec);
            }
        }
        self.put_table(table)
    }

    /// ADD GENERATED … AS IDENTITY.
    pub(super) fn add_identity(
        &mut self,
        old: &Arc<Table>,
        at: usize,
        always: bool,
        spec: &SequenceSpec,
    ) -> Result<()> {
        let (mut table, column) = (Table::clone(old), &old.columns[at]);
        let refuse = |what: &str| {
            let message = format!("column \"{}\" of relation \"{}\" {what}", column.name, old.name);
            Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
        };
        if column.identity.is_some() {
            return refuse("is already an identity column");
        }
        if column.default.is_some() {
            return refuse("already has a default value");
        }
        if !column.not_null {
            return refuse("must be declared NOT NULL before identity can be added");
        }
        let identity: Identity = self.new_identity(old, (&column.name, at), column.data_type, always, spec)?;
        table.columns[at].identity = Some(identity);
        self.put_table(table)
    }

    fn alter_type(&mut self, old: &Arc<Table>, at: usize, name: &TypeName, using: Option<&AstExpr>) -> Result<()> {
        let column = &old.columns[at];
        let target = column_type(self, name, &column.name)?;
        let (collation, using) = using.map(crate::parser::new_collation).unwrap_or_default();
        if using.is_some() && column.generated.is_some() {
            let message = "cannot specify USING when altering type of generated column";
            return Err(SqlError::new(SqlState::INVALID_COLUMN_DEFINITION, message)
                .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
        }
        let collation = match collation {
            Some(name) => self.declared_collation(&name, target)?,
            None => None,
        };
        if let Some(view) = self.views_reading(old, at)?.first() {
            let message = "cannot alter type of a column used by a view or rule";
            let detail = format!("rule _RETURN on {} depends on column \"{}\"", self.describe(*view), column.name);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
        }
        if let Some(generated) = generated_from(old, at)?.first() {
            let message = "cannot alter type of a column used by a generated column";
            let (used, by) = (&column.name, &old.columns[*generated].name);
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message)
                .with_detail(format!("Column \"{used}\" is used by generated column \"{by}\".")));
        }
        if column.identity.is_some() && !matches!(target, DataType::INT2 | DataType::INT4 | DataType::INT8) {
            let message = "identity column type must be smallint, integer, or bigint";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        if let Some(identity) = column.identity
            && let Some(sequence) = self.catalog.sequence(identity.sequence).cloned()
        {
            let spec = SequenceSpec { data_type: Some(target), ..SequenceSpec::default() };
            self.redefine_sequence(&sequence, &spec, None)?;
        }
        let mut table = Table::clone(old);
        (table.columns[at].data_type, table.columns[at].collation) = (target, collation);
        for position in 0..table.indexes.len() {
            if reads_column(&table.indexes[position], at, column)? {
                table.indexes[position] = Arc::new(self.retyped_index(&table, &table.indexes[position])?);
            }
        }
        if let Some(text) = &column.default {
            self.check_default(text, &column.name, target).map_err(|_| {
                let message = format!(
                    "default for column \"{}\" cannot be cast automatically to type {}",
                    column.name,
                    target.name()
                );
                SqlError::new(SqlState::DATATYPE_MISMATCH, message)
            })?;
        }
        for check in &table.checks {
            self.check_condition(&check.expression, &table)?;
        }
        if using.is_none() && same_values(column.data_type, target) {
            return self.put_table(table);
        }
        // Both sides of a foreign key must still compare, and have the same values.
        let own = old.foreign_keys.iter().filter(|key| key.columns.contains(&at)).map(|key| (old.oid, key.oid));
        let referenced = self.catalog.references_to(old.oid).into_iter();
        let referenced = referenced.filter(|(_, key)| key.parent_columns.contains(&at));
        let mut keys: Vec<(Oid, Oid)> = own.chain(referenced.map(|(child, key)| (child.oid, key.oid))).collect();
        keys.dedup();
        for (child, key) in &keys {
            self.lock(*child, TableLockMode::AccessExclusive)?;
            self.require_comparable(&table, *child, *key)?;
        }
        let text = match using {
            Some(expr) => expr.to_string(),
            None if can_cast(column.data_type, target, CastContext::Assignment) => quote_identifier(&column.name),
            None => {
                let message =
                    format!("column \"{}\" cannot be cast automatically to type {}", column.name, target.name());
                let hint = format!(
                    "You might need to specify \"USING {}::{}\".",
                    quote_identifier(&column.name),
                    target.name()
                );
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_hint(hint));
            }
        };
        let computed = self.bind(&text, Some(old), Some(target))?;
        table.columns[at].missing = Datum::Null;
        self.rewrite_computed(old, table, vec![(at, computed)])?;
        let table = table_of(self, old.oid)?;
        for check in table.checks.iter().filter(|check| !check.not_valid) {
            if mentions_column(&check.expression, column)? {
                self.validate_check(&table, &check.name, &check.expression)?;
            }
        }
        for (child, key) in keys {
            let child = table_of(self, child)?;
            let key = child.foreign_keys.iter().find(|found| found.oid == key && !found.not_valid);
            key.map_or(Ok(()), |key| self.validate_foreign_key(&child, key))?;
        }
        Ok(())
    }
}

/// Positions of the generated columns that follow from a column.
fn generated_from(table: &Table, at: usize) -> Result<Vec<usize>> {
    let mut found = Vec::new();
    for (position, column) in table.live_columns() {
        if let Some(text) = &column.generated
            && mentions_column(text, &table.columns[at])?
        {
            found.push(position);
        }
    }
    Ok(found)
}

/// Whether an index has to go with a column.
fn reads_column(index: &Index, at: usize, column: &Column) -> Result<bool> {
    if index.columns.iter().any(|indexed| indexed.column == at) || index.include.contains(&at) {
        return Ok(true);
    }
    for text in index.expressions.iter().map(|expression| &expression.text).chain(&index.predicate) {
        if mentions_column(text, column)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Identity and generated columns have no default to be set or dropped.
fn refuse_identity(table: &Table, at: usize) -> Result<()> {
    let column = &table.columns[at];
    if column.generated.is_some() {
        let message = format!("column \"{}\" of relation \"{}\" is a generated column", column.name, table.name);
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    if column.identity.is_none() {
        return Ok(());
    }
    let message = format!("column \"{}\" of relation \"{}\" is an identity column", column.name, table.name);
    Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
}

/// Whether every value of one type is the same value, stored the same way, of the other.
fn same_values(from: DataType, to: DataType) -> bool {
    let text = |base| matches!(base, BaseType::Text | BaseType::Varchar);
    if from == to {
        return true;
    }
    // A domain has rules to look at.
    if from.array || to.array || to.is_domain() {
        return false;
    }
    if text(from.base) && text(to.base) {
        return to.modifier < 0 || (from.modifier >= 0 && from.modifier <= to.modifier);
    }
    from.same_type(to) && to.modifier < 0 && from.base != BaseType::Bpchar
}
