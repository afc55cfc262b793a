//! [`Accesses`]: the privileges that a statement requires, collected during name resolution.
//!
//! Each occurrence of a relation is opened with the ids of its columns; references to columns note their ids. Accesses
//! inside a view are kept separately, because they are checked against the view's owner.

use std::cell::RefCell;
use std::collections::BTreeSet;

use alluvium_base::error::Result;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::security::acl::Privileges;
use alluvium_catalog::{Access, Catalog, Oid, Privilege, View};
use alluvium_types::functions::{Builtin, FunctionRef};

use super::Binder;
use crate::logical::scalar::{ColumnId, Scalar};

/// One occurrence of a relation in the statement, with the privileges that it requires.
#[derive(Clone, Debug)]
struct Open {
    relation: Oid,
    /// The ids of the relation's columns, by position.
    columns: Vec<ColumnId>,
    privileges: Privileges,
    inserted: Vec<usize>,
    updated: Vec<usize>,
}

impl Open {
    /// Returns the privileges that `role` needs on the relation, if any. `read` has the ids of all columns read, sorted.
    fn requirement(self, role: Option<Oid>, read: &[ColumnId]) -> Option<Access> {
        let Open { relation, columns, privileges, inserted, updated } = self;
        let read: Vec<usize> = (0..columns.len()).filter(|at| read.binary_search(&columns[*at]).is_ok()).collect();
        let select = if read.is_empty() { Privileges::NONE } else { Privileges::of(&[Privilege::Select]) };
        let privileges = privileges.union(select);
        (!privileges.is_empty()).then_some(Access::Relation { relation, role, privileges, read, inserted, updated })
    }
}

/// Accesses checked against one role: the caller, or a view's owner.
#[derive(Clone, Debug, Default)]
pub(super) struct Caller {
    /// The view's owner; none: the role that runs the statement.
    role: Option<Oid>,
    /// Whether the names are those of a stored definition.
    is_stored: bool,
    open: Vec<Open>,
    read: Vec<ColumnId>,
}

/// The privileges that a statement requires, collected during name resolution.
#[derive(Clone, Debug, Default)]
pub(super) struct Accesses {
    caller: Caller,
    done: Vec<Access>,
    /// An entry for each table in FROM and for each view above that table. An entry holds the id of the table's first
    /// column, the OID of the table or view, and the role that reads it.
    paths: Vec<(ColumnId, Oid, Option<Oid>)>,
    /// The built-in functions that the statement calls and that PUBLIC may not execute. The caller needs the privilege,
    /// even for a call inside a view.
    functions: RefCell<BTreeSet<Oid>>,
}

impl Binder<'_> {
    /// Notes the call of a function or an operator.
    pub(crate) fn note_call<F: Builtin>(&self, function: &FunctionRef<F>) {
        self.note_restricted(|catalog| catalog.restricted_for_call(function));
    }

    /// Notes the call of a built-in function that the binder implements itself.
    pub(crate) fn note_call_of(&self, name: &str) {
        self.note_restricted(|catalog| catalog.restricted_of_name(name));
    }

    /// Notes the restricted functions that `find` returns. It is called only if the database has any.
    pub(crate) fn note_restricted<I: IntoIterator<Item = Oid>>(&self, find: impl FnOnce(&Catalog) -> I) {
        if self.context.catalog.restricts_functions() {
            self.accesses.functions.borrow_mut().extend(find(&self.context.catalog));
        }
    }

    /// Fails with 42501 unless the current role may execute the recorded function calls. This check is for expressions
    /// that will not be part of a plan.
    pub(crate) fn require_noted_calls(&self) -> Result<()> {
        let role = || self.context.eval.caller().map(|session| session.current_role());
        let functions = self.accesses.functions.borrow();
        functions.iter().try_for_each(|oid| self.context.catalog.require_built_in_function(role()?, *oid))
    }
}

impl Accesses {
    /// Records an occurrence of a relation whose columns have these ids. Reading a later id, such as the key that
    /// represents the system columns, requires the privilege on the whole relation.
    pub fn open(&mut self, relation: Oid, columns: Vec<ColumnId>, privileges: &[Privilege]) {
        let privileges = Privileges::of(privileges);
        self.caller.open.push(Open { relation, columns, privileges, inserted: Vec::new(), updated: Vec::new() });
    }

    /// Records that the statement names a schema. Names inside a view were already resolved for the view's creator.
    pub fn look_into(&mut self, schema: Oid) {
        let access = Access::Schema(schema);
        if !self.caller.is_stored && !self.done.contains(&access) {
            self.done.push(access);
        }
    }

    /// Records the column references of an expression, if it has any.
    pub fn read(&mut self, scalar: &Scalar) {
        match scalar {
            // The whole row of an outer join tests a marker for NULL, which reveals nothing of it.
            Scalar::Case { otherwise: Some(row), .. } if matches!(&**row, Scalar::Record { names: Some(names), .. } if names.is_optional) =>
            {
                self.read(row);
            }
            _ => scalar.for_each_column(&mut |id| self.read_column(id)),
        }
    }

    pub fn read_column(&mut self, id: ColumnId) {
        if self.caller.read.last() != Some(&id) {
            self.caller.read.push(id);
        }
    }

    /// Returns the number of column references recorded so far, for a later call of [`Accesses::forget_reads`].
    pub fn reads(&self) -> usize {
        self.caller.read.len()
    }

    /// Discards the column references that were recorded after `since`. The references of a constraint need no
    /// privilege.
    pub fn forget_reads(&mut self, since: usize) {
        self.caller.read.truncate(since);
    }

    /// Records that INSERT supplies values for these columns. `first` is the id of the relation's first column, as in
    /// the methods below.
    pub fn insert(&mut self, first: ColumnId, positions: impl Iterator<Item = usize>) {
        if let Some(open) = self.find(first) {
            open.inserted.extend(positions);
        }
    }

    /// Records that UPDATE or ON CONFLICT DO UPDATE changes these columns.
    pub fn update(&mut self, first: ColumnId, positions: impl Iterator<Item = usize>) {
        if let Some(open) = self.find(first) {
            open.privileges = open.privileges.union(Privileges::of(&[Privilege::Update]));
            open.updated.extend(positions);
        }
    }

    /// Records that a relation in FROM is the table whose first column is `first`, or a view of that table.
    pub fn leads_to(&mut self, relation: Oid, first: ColumnId) {
        self.paths.push((first, relation, self.caller.role));
    }

    /// Records that rows of a table are locked. Locking requires the privilege to update some column of the table, and
    /// of each view through which the table is read.
    pub fn lock(&mut self, first: ColumnId) {
        let privileges = Privileges::of(&[Privilege::Update]);
        for &(_, relation, role) in self.paths.iter().filter(|(table, ..)| *table == first) {
            let read = Vec::new();
            let inserted = Vec::new();
            let updated = Vec::new();
            self.done.push(Access::Relation { relation, role, privileges, read, inserted, updated });
        }
    }

    fn find(&mut self, first: ColumnId) -> Option<&mut Open> {
        self.caller.open.iter_mut().find(|open| open.columns.first() == Some(&first))
    }

    /// Switches to the privileges of a view's owner. If the view asks for the invoker's privileges, switches to the
    /// role that runs the statement instead.
    pub fn enter_view(&mut self, view: &View) -> Caller {
        self.enter_definition((!view.has_option("security_invoker")).then_some(view.owner))
    }

    /// Switches to the privileges of `role` for a stored definition, as [`Accesses::enter_view`] does for a view.
    /// `None` means the role that runs the statement.
    pub fn enter_definition(&mut self, role: Option<Oid>) -> Caller {
        std::mem::replace(&mut self.caller, Caller { role, is_stored: true, ..Caller::default() })
    }

    /// Sets whether the following names are those of a stored definition, and returns the former value.
    pub fn replace_stored(&mut self, is_stored: bool) -> bool {
        std::mem::replace(&mut self.caller.is_stored, is_stored)
    }

    /// Returns the owner of the enclosing view, if privileges are currently checked against that role.
    pub fn owner(&self) -> Option<Oid> {
        self.caller.role
    }

    /// Whether one of these columns has been read.
    pub fn reads_any(&self, columns: std::ops::RangeInclusive<ColumnId>) -> bool {
        self.caller.read.iter().any(|id| columns.contains(id))
    }

    /// Adds a privilege requirement that is implied by other requirements.
    pub fn add(&mut self, access: Access) {
        if !self.done.contains(&access) {
            self.done.push(access);
        }
    }

    /// Removes the relation that the current view has opened first, and returns what it requires. The caller decides whether
    /// to [add](Accesses::add) that.
    pub fn take_first(&mut self) -> Option<Access> {
        let Caller { role, open, read, .. } = &mut self.caller;
        read.sort_unstable();
        (!open.is_empty()).then(|| open.remove(0))?.requirement(*role, read)
    }

    /// Restores the state that [`Accesses::enter_view`] returned.
    pub fn leave_view(&mut self, caller: Caller) {
        let view = std::mem::replace(&mut self.caller, caller);
        self.close(view);
    }

    /// Returns all privilege requirements, to be stored with the plan.
    pub fn finish(mut self) -> Vec<Access> {
        let caller = std::mem::take(&mut self.caller);
        // What the statement names is checked before what its views and policies read.
        let inner: Vec<_> = self.done.extract_if(.., |access| !matches!(access, Access::Schema(_))).collect();
        self.close(caller);
        self.done.extend(inner);
        self.done.extend(self.functions.into_inner().into_iter().map(Access::BuiltInFunction));
        self.done
    }

    fn close(&mut self, caller: Caller) {
        let Caller { role, open, mut read, .. } = caller;
        read.sort_unstable();
        read.dedup();
        for access in open.into_iter().filter_map(|open| open.requirement(role, &read)) {
            self.add(access);
        }
    }
}
