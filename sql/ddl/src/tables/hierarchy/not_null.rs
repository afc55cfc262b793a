//! The actions of ALTER TABLE on NOT NULL constraints, for a table and its descendants, if it has any.
//!
//! The constraints of a parent and a child belong together by their column, so their names can differ. If a table's
//! constraint is inheritable, every descendant has an inheritable constraint on that column. If it is also valid, so
//! are theirs. The planner relies on this when it reads a partitioned table.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{NotNull, Table, class};
use alluvium_syntax::ast::{ColumnAction, ConstraintAttributes, ConstraintKind, TableAction};

use super::alter::NO_ONLY;
use super::{error, invalid};
use crate::constraints::not_null::{
    INHERIT_HINT, NewNotNull, primary_key_columns, require_fit_for_key, require_valid, taken_names,
};
use crate::tables::alter_column::column_is;
use crate::tables::alter_table::position;
use crate::transaction::DdlTransaction;

const UNREADY: SqlState = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;

/// An action on the NOT NULL constraint of one column.
pub(super) enum NotNullAction<'a> {
    Add { request: NewNotNull, not_valid: bool },
    SetNotNull,
    DropNotNull,
    DropConstraint,
    Validate,
    Rename(&'a str),
    Inherit,
    NoInherit,
}

impl<'a> NotNullAction<'a> {
    /// Returns the column's position and the action, if an action of ALTER TABLE concerns a NOT NULL constraint.
    pub(super) fn of(table: &Table, action: &'a TableAction) -> Result<Option<(usize, Self)>> {
        let no_inherit = ConstraintAttributes { no_inherit: true, ..ConstraintAttributes::default() };
        let (name, action) = match action {
            TableAction::AlterColumn { name, action: ColumnAction::SetNotNull(sets) } => {
                let action = if *sets { Self::SetNotNull } else { Self::DropNotNull };
                return Ok(Some((position(table, &name.name)?, action)));
            }
            TableAction::AddConstraint(constraint) if let ConstraintKind::NotNull(Some(column)) = &constraint.kind => {
                let request = NewNotNull::written(&column.name, constraint);
                let not_valid = constraint.attributes.not_valid;
                return Ok(Some((request.position(table)?, Self::Add { request, not_valid })));
            }
            TableAction::DropConstraint { name, .. } => (name, Self::DropConstraint),
            TableAction::ValidateConstraint(name) => (name, Self::Validate),
            TableAction::RenameConstraint { from, to } => (from, Self::Rename(&to.name)),
            TableAction::InheritConstraint(name) => (name, Self::Inherit),
            TableAction::AlterConstraint { name, attributes } if *attributes == no_inherit => (name, Self::NoInherit),
            _ => return Ok(None),
        };
        Ok(table.not_nulls().find(|(_, constraint)| constraint.name == name.name).map(|(at, _)| (at, action)))
    }

    /// Applies the action to a column of a table that is locked in `mode`.
    pub(super) fn apply(
        self,
        work: &mut DdlTransaction<'_>,
        table: Arc<Table>,
        at: usize,
        only: bool,
        mode: TableLockMode,
    ) -> Result<()> {
        let has_children = !work.lock_descendants(table.oid, mode)?.is_empty();
        let skips_children = only && has_children;
        let column = TableColumn { table: work.table(table.oid)?, at };
        match (self, column.constraint()) {
            (Self::Add { request, not_valid }, None) => column.add(work, request, not_valid, skips_children),
            (Self::Add { request, not_valid }, Some(own)) => column.add_again(work, own, &request, not_valid),
            (Self::SetNotNull, None) => column.set(work, skips_children),
            (_, None) => Ok(()),
            (Self::SetNotNull, Some(own)) => {
                if own.no_inherit && !only {
                    return Err(column.inheritance_conflict(own, SqlState::FEATURE_NOT_SUPPORTED));
                }
                column.validate(work, &NotNull { is_inherited: false, ..own.clone() }, skips_children)
            }
            (Self::DropNotNull, Some(own)) => {
                column.refuse_identity(work, SqlState::SYNTAX_ERROR)?;
                if table.is_partition() && column.inherits(work) {
                    return Err(invalid(format!("column \"{}\" is marked NOT NULL in parent table", column.name())));
                }
                column.remove(work, own, only)
            }
            (Self::DropConstraint, Some(own)) => column.remove(work, own, only),
            (Self::Validate, Some(own)) => column.validate(work, own, skips_children),
            (Self::Rename(to), Some(own)) => column.rename(work, own, to, skips_children),
            (Self::Inherit, Some(own)) => {
                column.store(work, NotNull { no_inherit: false, ..own.clone() })?;
                column.pass_on(work, own, InvalidCopy::Validate)
            }
            (Self::NoInherit, Some(own)) => column.stop_inheritance(work, own),
        }
    }
}

impl DdlTransaction<'_> {
    /// Passes on the constraints that a table has got with a new column or a primary key. `old` is the table before
    /// that change. With `only`, the descendants must have such constraints already.
    pub(super) fn pass_not_nulls(&mut self, old: &Table, new: &Arc<Table>, only: bool) -> Result<()> {
        let is_new = |at: usize| old.columns.get(at).is_none_or(|column| column.not_null.is_none());
        for (at, constraint) in new.not_nulls().filter(|(at, constraint)| is_new(*at) && !constraint.no_inherit) {
            let column = TableColumn { table: new.clone(), at };
            if only {
                column.descendants(self)?.iter().try_for_each(|below| require_fit_for_key(&below.table, below.at))?;
            } else {
                column.pass_on(self, constraint, InvalidCopy::Refuse)?;
            }
        }
        Ok(())
    }
}

/// The treatment of a descendant's NOT VALID constraint when its ancestor gets a valid one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InvalidCopy {
    Refuse,
    Validate,
}

/// A column of a locked table, as it was before the action. The table's descendants are locked too.
struct TableColumn {
    table: Arc<Table>,
    at: usize,
}

impl TableColumn {
    fn name(&self) -> &str {
        &self.table.columns[self.at].name
    }

    fn constraint(&self) -> Option<&NotNull> {
        self.table.columns[self.at].not_null.as_ref()
    }

    /// Returns whether a parent passes a constraint on to this column.
    fn inherits(&self, work: &DdlTransaction<'_>) -> bool {
        work.catalog.inherited_not_nulls(&self.table, self.name()).next().is_some()
    }

    /// Returns the same column in a descendant, which the current role must own.
    fn in_descendant(&self, work: &DdlTransaction<'_>, table: &Arc<Table>) -> Result<Self> {
        work.require_owner(table.owner, "table", &table.name)?;
        Ok(Self { table: table.clone(), at: position(table, self.name())? })
    }

    fn descendants(&self, work: &DdlTransaction<'_>) -> Result<Vec<Self>> {
        work.catalog.descendants(self.table.oid).into_iter().map(|table| self.in_descendant(work, table)).collect()
    }

    /// Writes the column's constraint. If the constraint becomes valid, the table's rows are checked first.
    fn store(&self, work: &mut DdlTransaction<'_>, constraint: NotNull) -> Result<()> {
        if !constraint.not_valid && !self.table.columns[self.at].has_no_nulls() {
            work.next_step_at_newest()?;
            work.validate_not_null(&self.table, self.at)?;
        }
        work.change_table(self.table.oid, |table| table.columns[self.at].not_null = Some(constraint))
    }

    /// Gives every descendant a constraint that is at least as strict as `original`.
    fn pass_on(&self, work: &mut DdlTransaction<'_>, original: &NotNull, invalid_copy: InvalidCopy) -> Result<()> {
        for below in self.descendants(work)? {
            let copy = match below.constraint() {
                None => work.inherited_not_null(&below.table, self.name(), original, &taken_names(&below.table))?,
                Some(own) if invalid_copy == InvalidCopy::Refuse => {
                    below.require_mergeable(own, false, original.not_valid)?;
                    continue;
                }
                Some(own) if own.no_inherit => {
                    return Err(below.inheritance_conflict(own, SqlState::FEATURE_NOT_SUPPORTED));
                }
                Some(own) if own.not_valid => own.clone(),
                Some(_) => continue,
            };
            below.store(work, NotNull { not_valid: original.not_valid, ..copy })?;
        }
        Ok(())
    }

    /// Runs ADD CONSTRAINT on a nullable column.
    fn add(
        &self,
        work: &mut DdlTransaction<'_>,
        request: NewNotNull,
        not_valid: bool,
        skips_children: bool,
    ) -> Result<()> {
        let constraint = NotNull { not_valid, ..work.new_not_null(&self.table, request, &taken_names(&self.table))? };
        if skips_children && !constraint.no_inherit {
            return Err(invalid("constraint must be added to child tables too"));
        }
        self.store(work, constraint.clone())?;
        if constraint.no_inherit { Ok(()) } else { self.pass_on(work, &constraint, InvalidCopy::Refuse) }
    }

    /// Runs ADD CONSTRAINT on a column that has the constraint `own`, which thereby becomes local.
    fn add_again(
        &self,
        work: &mut DdlTransaction<'_>,
        own: &NotNull,
        request: &NewNotNull,
        not_valid: bool,
    ) -> Result<()> {
        self.require_mergeable(own, request.no_inherit, not_valid)?;
        if let Some(name) = request.name.as_ref().filter(|name| **name != own.name) {
            let message = format!(
                "cannot create not-null constraint \"{name}\" on column \"{}\" of table \"{}\"",
                request.column, self.table.name
            );
            let detail = format!("A not-null constraint named \"{}\" already exists for this column.", own.name);
            return Err(SqlError::new(UNREADY, message).with_detail(detail));
        }
        self.store(work, NotNull { is_inherited: false, ..own.clone() })
    }

    /// Runs SET NOT NULL on a nullable column. If ONLY leaves out children, the constraint is NO INHERIT.
    fn set(&self, work: &mut DdlTransaction<'_>, skips_children: bool) -> Result<()> {
        if skips_children && self.table.is_partitioned() {
            return Err(invalid("constraint must be added to child tables too").with_hint(NO_ONLY));
        }
        let request = NewNotNull { no_inherit: skips_children, ..NewNotNull::implied(self.name()) };
        let constraint = work.new_not_null(&self.table, request, &taken_names(&self.table))?;
        self.store(work, constraint.clone())?;
        if skips_children { Ok(()) } else { self.pass_on(work, &constraint, InvalidCopy::Validate) }
    }

    fn validate(&self, work: &mut DdlTransaction<'_>, own: &NotNull, skips_children: bool) -> Result<()> {
        let reaches_children = own.not_valid && !own.no_inherit;
        if reaches_children && skips_children {
            return Err(invalid("constraint must be validated on child tables too"));
        }
        let valid = NotNull { not_valid: false, ..own.clone() };
        self.store(work, valid.clone())?;
        if reaches_children { self.pass_on(work, &valid, InvalidCopy::Validate) } else { Ok(()) }
    }

    /// Drops the constraint, and the copies that descendants have for no other reason. With `only`, the children's
    /// copies become local instead.
    fn remove(&self, work: &mut DdlTransaction<'_>, own: &NotNull, only: bool) -> Result<()> {
        let table = &self.table;
        if self.inherits(work) {
            let message = format!("cannot drop inherited constraint \"{}\" of relation \"{}\"", own.name, table.name);
            return Err(invalid(message));
        }
        if primary_key_columns(table).contains(&self.at) {
            return Err(invalid(format!("column \"{}\" is in a primary key", self.name())));
        }
        if table.replica_identity_index().is_some_and(|(_, columns)| columns.contains(&self.at)) {
            return Err(invalid(format!("column \"{}\" is in index used as replica identity", self.name())));
        }
        self.refuse_identity(work, UNREADY)?;
        work.delete_comments(class::CONSTRAINT, own.oid)?;
        work.change_table(table.oid, |table| table.columns[self.at].not_null = None)?;
        for oid in work.children_of(table.oid).into_iter().filter(|_| !own.no_inherit) {
            let child = self.in_descendant(work, &work.table(oid)?)?;
            match child.constraint().filter(|copy| copy.is_inherited && !child.inherits(work)) {
                Some(_) if only => work.own_orphans(oid)?,
                Some(copy) => child.remove(work, copy, false)?,
                None => {}
            }
        }
        Ok(())
    }

    /// Renames the constraint. As in PostgreSQL, all its copies must have the same name.
    fn rename(&self, work: &mut DdlTransaction<'_>, own: &NotNull, to: &str, skips_children: bool) -> Result<()> {
        let name = &own.name;
        if skips_children && !own.no_inherit {
            return Err(invalid(format!("inherited constraint \"{name}\" must be renamed in child tables too")));
        }
        if self.inherits(work) {
            return Err(invalid(format!("cannot rename inherited constraint \"{name}\"")));
        }
        let descendants = if own.no_inherit { Vec::new() } else { self.descendants(work)? };
        for column in descendants.iter().chain([self]) {
            let Some(found) = column.constraint().filter(|found| found.name == *name) else {
                let message = format!("constraint \"{name}\" for table \"{}\" does not exist", column.table.name);
                return error(SqlState::UNDEFINED_OBJECT, message);
            };
            work.require_free_constraint(&column.table, to)?;
            column.store(work, NotNull { name: to.to_owned(), ..found.clone() })?;
        }
        Ok(())
    }

    /// Runs ALTER CONSTRAINT … NO INHERIT. The children keep their copies as local constraints.
    fn stop_inheritance(&self, work: &mut DdlTransaction<'_>, own: &NotNull) -> Result<()> {
        let name = &own.name;
        let table = &self.table.name;
        if self.table.is_partitioned() {
            let message =
                format!("not-null constraint \"{name}\" on partitioned table \"{table}\" cannot be NO INHERIT");
            return error(SqlState::FEATURE_NOT_SUPPORTED, message);
        }
        if self.inherits(work) {
            return error(UNREADY, format!("cannot alter inherited constraint \"{name}\" on relation \"{table}\""));
        }
        for oid in work.children_of(self.table.oid).into_iter().filter(|_| !own.no_inherit) {
            let child = self.in_descendant(work, &work.table(oid)?)?;
            if let Some(copy) = child.constraint() {
                child.store(work, NotNull { is_inherited: false, ..copy.clone() })?;
            }
        }
        self.store(work, NotNull { no_inherit: true, ..own.clone() })
    }

    /// Fails with 55000 unless `own` can take the place of a new constraint with these attributes.
    fn require_mergeable(&self, own: &NotNull, no_inherit: bool, not_valid: bool) -> Result<()> {
        if own.no_inherit != no_inherit {
            return Err(self.inheritance_conflict(own, UNREADY).with_hint(INHERIT_HINT));
        }
        if not_valid { Ok(()) } else { require_valid(&self.table, own) }
    }

    fn inheritance_conflict(&self, own: &NotNull, state: SqlState) -> SqlError {
        let message = format!(
            "cannot change NO INHERIT status of NOT NULL constraint \"{}\" on relation \"{}\"",
            own.name, self.table.name
        );
        SqlError::new(state, message)
    }

    fn refuse_identity(&self, work: &DdlTransaction<'_>, state: SqlState) -> Result<()> {
        match work.catalog.column_identity(&self.table, &self.table.columns[self.at]) {
            Some(_) => error(state, column_is(&self.table, self.at, "an identity column")),
            None => Ok(()),
        }
    }
}
