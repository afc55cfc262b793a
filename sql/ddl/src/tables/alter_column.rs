//! ALTER TABLE … ALTER COLUMN: defaults, identity, generation, hints and the type.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Column, Identity, Index, Table};
use alluvium_syntax::ast::{self, CollationName, ColumnAction, SequenceOption, TypeName};
use alluvium_types::cast::{CastContext, can_cast};
use alluvium_types::text::quote_identifier;
use alluvium_types::{BaseType, DataType, Datum};

use super::alter_table::{generated_from, misrouted_not_null, reads_column};
use super::create_table::column_type;
use super::generated::{require_built_in, unsupported_action};
use super::options::{self, OptionTarget};
use super::relabel::{converts_integer, only_relabels, same_instants, same_values};
use super::retyped::Rechecks;
use super::tuning;
use crate::drop::Target;
use crate::sequence::{Clauses, OwningColumn, SequenceSpec};
use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Changes a column of a locked table. Statistics targets, storage modes and compression are recorded and have no effect:
    /// every column is sampled alike, and all long values are stored alike.
    pub(crate) fn alter_column(&mut self, old: &Arc<Table>, at: usize, action: &ColumnAction) -> Result<()> {
        let mut table = Table::clone(old);
        let column = &old.columns[at];
        match action {
            ColumnAction::SetNotNull(_) => return Err(misrouted_not_null()),
            ColumnAction::SetDefault(value) => {
                refuse_identity(self, old, at)?;
                table.columns[at].default = value
                    .as_ref()
                    .map_or(Ok(None), |value| self.define_default(value, &column.name, column.data_type))?;
            }
            ColumnAction::DropExpression { .. } if column.is_virtual => {
                return Err(unsupported_action(old, at, "DROP EXPRESSION", ""));
            }
            ColumnAction::DropExpression { if_exists } => {
                if table.columns[at].generated.take().is_none() {
                    return self.skip_or_refuse(*if_exists, column_is(old, at, "not a generated column"));
                }
            }
            ColumnAction::DropIdentity { if_exists } => {
                let Some(identity) = table.columns[at].identity.take() else {
                    return self.skip_or_refuse(*if_exists, column_is(old, at, "not an identity column"));
                };
                self.put_table(table)?;
                return self.drop_targets(vec![Target::Sequence(identity.sequence)], true);
            }
            ColumnAction::AddIdentity { always, options } => {
                return self.add_identity(old, at, *always, &SequenceSpec::of_identity(self, options)?);
            }
            ColumnAction::SetIdentity { always, options } => return self.alter_identity(table, at, *always, options),
            ColumnAction::SetType { data_type, collation, using } => {
                return self.alter_type(old, at, data_type, collation.as_ref(), using.as_ref());
            }
            ColumnAction::SetStatistics(_) if column.is_virtual => {
                let message = format!("cannot alter statistics on virtual generated column \"{}\"", column.name);
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            ColumnAction::SetStatistics(target) => {
                table.columns[at].tuning.statistics_target = self.statistics_target(*target)?;
            }
            ColumnAction::SetStorage(mode) => {
                tuning::set_storage(&mut table.columns[at], &mode.name, self.context.eval)?
            }
            ColumnAction::SetCompression(method) => {
                tuning::set_compression(&mut table.columns[at], &method.name, self.context.eval)?;
            }
            ColumnAction::Options { options, reset } => {
                options::change(OptionTarget::Column, &mut table.columns[at].tuning.options, options, *reset)?;
            }
            ColumnAction::SetExpression(expr) => return self.set_expression(old, at, expr),
            ColumnAction::ForeignOptions(_) => {
                return Err(SqlError::unsupported("an option for a foreign-data wrapper"));
            }
        }
        self.put_table(table)
    }

    /// SET EXPRESSION: computes a generated column anew, and validates the constraints that read it.
    fn set_expression(&mut self, old: &Arc<Table>, at: usize, expr: &ast::Expr) -> Result<()> {
        if old.columns[at].generated.is_none() {
            return self.skip_or_refuse(false, column_is(old, at, "not a generated column"));
        }
        if old.columns[at].is_virtual && !old.checks.is_empty() {
            return Err(unsupported_action(old, at, "SET EXPRESSION", " in tables with check constraints"));
        }
        if old.columns[at].is_virtual && self.catalog.publication_members_of(old.oid).next().is_some() {
            return Err(unsupported_action(old, at, "SET EXPRESSION", " in tables that are part of a publication"));
        }
        let rechecks = self.rechecks_of(old, at)?;
        let mut table = Table::clone(old);
        table.columns[at].generated = Some(alluvium_catalog::stored::Definition::pending(expr)?);
        let computed = self.define_generated(&mut table, at)?.expect("it is generated");
        self.rewrite_computed(old, table, vec![(at, computed)])?;
        self.recheck(rechecks)
    }

    /// Fails with 55000, or only sends a notice if IF EXISTS was given.
    fn skip_or_refuse(&self, if_exists: bool, message: String) -> Result<()> {
        if !if_exists {
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        self.notice(SqlState::SUCCESSFUL_COMPLETION, message + ", skipping");
        Ok(())
    }

    /// SET GENERATED, and changes of an identity column's sequence.
    fn alter_identity(
        &mut self,
        mut table: Table,
        at: usize,
        always: Option<bool>,
        options: &[SequenceOption],
    ) -> Result<()> {
        let Some(identity) = &mut table.columns[at].identity else {
            return self.skip_or_refuse(false, column_is(&table, at, "not an identity column"));
        };
        identity.always = always.unwrap_or(identity.always);
        let sequence = self.catalog.sequence(identity.sequence).cloned();
        let sequence = sequence.ok_or_else(|| SqlError::internal("an identity column has no sequence"))?;
        let clauses = Clauses::of_sequence(options)?;
        self.put_table(table)?;
        // SET GENERATED alone keeps the state, as in PostgreSQL. A rollback would otherwise undo later calls of `nextval`.
        if options.is_empty() {
            return Ok(());
        }
        self.redefine_sequence(&sequence, &clauses.spec, clauses.restart)
    }

    /// ADD GENERATED … AS IDENTITY.
    fn add_identity(&mut self, old: &Arc<Table>, at: usize, always: bool, spec: &SequenceSpec) -> Result<()> {
        let mut table = Table::clone(old);
        let column = &old.columns[at];
        let refuse = |what: &str| {
            let message = format!("column \"{}\" of relation \"{}\" {what}", column.name, old.name);
            Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
        };
        if column.identity.is_some() {
            return refuse("is already an identity column");
        }
        if column.default.is_some() || column.generated.is_some() {
            return refuse("already has a default value");
        }
        let Some(not_null) = &column.not_null else {
            return refuse("must be declared NOT NULL before identity can be added");
        };
        crate::constraints::not_null::require_valid(old, not_null)?;
        let identity: Identity =
            self.new_identity(old, OwningColumn { name: &column.name, position: at }, column.data_type, always, spec)?;
        table.columns[at].identity = Some(identity);
        self.put_table(table)
    }

    /// Computes a virtual column anew under the type that it has in `table`. A cast of the old values would keep the
    /// rounding of the old type.
    fn retype_virtual(&mut self, old: &Arc<Table>, table: Table, at: usize) -> Result<()> {
        let column = &table.columns[at];
        let expression = column.generated.as_ref().expect("a virtual column is generated");
        require_built_in(&table, column, expression)?;
        let computed = self.bind_stored(expression, &table, Some(column.data_type)).map_err(|error| {
            if error.state() != SqlState::DATATYPE_MISMATCH {
                return error;
            }
            let message = format!(
                "generation expression for column \"{}\" cannot be cast automatically to type {}",
                column.name,
                column.data_type.name(self.context.eval)
            );
            SqlError::new(SqlState::DATATYPE_MISMATCH, message)
        })?;
        let rechecks = self.rechecks_of(old, at)?;
        self.require_fitting(&table, &rechecks)?;
        self.rewrite_computed(old, table, vec![(at, computed)])?;
        crate::maintenance::analyze::forget_values(self, old.oid, at)?;
        self.recheck(rechecks)
    }

    fn alter_type(
        &mut self,
        old: &Arc<Table>,
        at: usize,
        name: &TypeName,
        collation: Option<&CollationName>,
        using: Option<&ast::Expr>,
    ) -> Result<()> {
        let column = &old.columns[at];
        let target = column_type(self, name, &column.name)?;
        if using.is_some() && column.generated.is_some() {
            let message = "cannot specify USING when altering type of generated column";
            return Err(SqlError::new(SqlState::INVALID_COLUMN_DEFINITION, message)
                .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
        }
        let collation = self.declared_collation(collation, target)?;
        if let Some(reader) = self.column_readers(old, at).first() {
            let (user, rule) = match reader {
                crate::drop::Target::Policy(..) => ("in a policy definition", ""),
                Target::PublicationMember(..) => ("by a publication WHERE clause", ""),
                crate::drop::Target::Trigger(..) => ("in a trigger definition", ""),
                Target::Table(_) | Target::View(_) => ("by a view or rule", "rule _RETURN on "),
                Target::Function(_) => ("by a function or procedure", ""),
                _ => ("in a stored definition", ""),
            };
            let message = format!("cannot alter type of a column used {user}");
            let detail = format!("{rule}{} depends on column \"{}\"", self.describe(*reader), column.name);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
        }
        if let Some(generated) = generated_from(old, at).first() {
            let message = "cannot alter type of a column used by a generated column";
            let used = &column.name;
            let by = &old.columns[*generated].name;
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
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
        table.columns[at].data_type = target;
        table.columns[at].collation = collation;
        table.columns[at].tuning.storage = None;
        table.columns[at].tuning.compression = None;
        let original = self.before_retyping(old);
        for position in 0..table.indexes.len() {
            if reads_column(&table.indexes[position], at) {
                table.indexes[position] = Arc::new(self.retyped_index(&original, &table, &table.indexes[position])?);
            }
        }
        self.retype_statistics_objects(&original, &mut table, at)?;
        self.apply_casts_to_column(&mut table, at)?;
        if let Some(default) = &table.columns[at].default {
            self.check_default(default, &column.name, target).map_err(|_| {
                let message = format!(
                    "default for column \"{}\" cannot be cast automatically to type {}",
                    column.name,
                    target.name(self.context.eval)
                );
                SqlError::new(SqlState::DATATYPE_MISMATCH, message)
            })?;
        }
        self.retype_checks(&original, &mut table)?;
        if column.is_virtual {
            return self.retype_virtual(old, table, at);
        }
        let is_unconverted = match using {
            Some(expr) if matches!(expr.kind, ast::ExprKind::Cast { .. }) => {
                only_relabels(&self.bind(expr, Some(old), None)?, at)
            }
            _ => using.is_none_or(|expr| expr.as_name().is_some_and(|name| name.name == column.name)),
        };
        // An outstanding rewrite reads the column in its old type, and so has to convert it.
        let keeps_values = is_unconverted && !self.requests.rewrites(old.oid);
        let is_moved = self.separate_primary_key(&mut table)?;
        let keeps_rows = keeps_values && same_values(column.data_type, target) && !is_moved;
        let is_recollated = self.catalog.column_collation(column) != self.catalog.column_collation(&table.columns[at]);
        // A rewrite provides the order index by itself.
        if keeps_rows && is_recollated && table.primary_key.as_ref().is_some_and(|key| key.columns.contains(&at)) {
            self.provide_order_index(&mut table)?;
        }
        let has_new_keys = |index: &Index| {
            old.index(index.oid).is_none_or(|old| {
                old.columns != index.columns
                    || old.collators != index.collators
                    || old.collator_version != index.collator_version
            }) || is_recollated && index.definitions().any(|definition| definition.reads(at))
        };
        if keeps_rows && !is_recollated && !table.indexes.iter().any(|index| has_new_keys(index)) {
            let rechecks = Rechecks::of_type(&table);
            self.require_fitting(&table, &rechecks)?;
            self.put_table(table)?;
            return self.recheck(rechecks);
        }
        let mut rechecks = self.rechecks_of(old, at)?;
        self.require_fitting(&table, &rechecks)?;
        let user_cast = self.catalog.cast_between(column.data_type, target);
        let has_user_cast = user_cast.is_some_and(|cast| cast.context <= CastContext::Assignment);
        let value = match using {
            Some(expr) => expr.clone(),
            None if has_user_cast || can_cast(column.data_type, target, CastContext::Assignment) => {
                ast::Expr::column(ast::Ident::new(&column.name))
            }
            None => {
                let message = format!(
                    "column \"{}\" cannot be cast automatically to type {}",
                    column.name,
                    target.name(self.context.eval)
                );
                let hint = format!(
                    "You might need to specify \"USING {}::{}\".",
                    quote_identifier(&column.name),
                    target.name(self.context.eval)
                );
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_hint(hint));
            }
        };
        let computed = self.bind(&value, Some(old), Some(target))?;
        if converts_integer(&computed, at) && !self.has_unchecked_references(old.oid)? {
            rechecks.trust_keys();
        }
        let is_computed = |index: &Arc<Index>| index.definitions().any(|definition| definition.reads(at));
        if keeps_rows {
            self.rebuild_indexes(table, has_new_keys)?;
        } else if keeps_values
            && same_instants(column.data_type, target, self.context.eval)
            && !old.indexes.iter().any(is_computed)
        {
            table.columns[at].missing = match (&column.missing, target.base) {
                (Datum::Timestamp(value), BaseType::Timestamptz) => Datum::Timestamptz(*value),
                (Datum::Timestamptz(value), BaseType::Timestamp) => Datum::Timestamp(*value),
                _ => Datum::Null,
            };
            self.put_table(table)?;
            self.next_step_at_newest()?;
        } else {
            table.columns[at].missing = Datum::Null;
            self.rewrite_computed(old, table, vec![(at, computed)])?;
            crate::maintenance::analyze::forget_values(self, old.oid, at)?;
        }
        self.recheck(rechecks)
    }
}

/// Returns a message that says what a column is.
pub(super) fn column_is(table: &Table, at: usize, what: &str) -> String {
    format!("column \"{}\" of relation \"{}\" is {what}", table.columns[at].name, table.name)
}

/// Fails for an identity or generated column, whose default cannot be set or dropped.
fn refuse_identity(work: &DdlTransaction<'_>, table: &Table, at: usize) -> Result<()> {
    let what = match &table.columns[at] {
        Column { generated: Some(_), .. } => "a generated column",
        column if work.catalog.column_identity(table, column).is_some() => "an identity column",
        _ => return Ok(()),
    };
    Err(SqlError::new(SqlState::SYNTAX_ERROR, column_is(table, at, what)))
}
