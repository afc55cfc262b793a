//! The catalog of a session that reads the past (`alluvium.as_of`): the definitions of that time, with the rights of today.
//!
//! | object | rights |
//! |---|---|
//! | roles, databases | today's |
//! | an object that still exists | today's grants |
//! | a dropped relation; a view or SECURITY DEFINER routine that was dropped or replaced | its owner's only |
//! | row-level security | today's policies; 42501 if they use a column, view or routine that was missing or different then |
//!
//! A replaced view or routine loses its grants because they were given for the new definition, which may show less.

use std::sync::Arc;

use alluvium_base::error::Result;
use parking_lot::Mutex;

use super::pinned::{update_cluster, update_privileges};
use crate::persistence::object::{Object, ObjectKind};
use crate::stored::Dependency;
use crate::{Catalog, Function, Grant, Oid, Privilege, Sequence, Table, View};

/// The catalog of a session that reads a past state (`alluvium.as_of`). It combines the definitions of that time with
/// the current privileges.
pub struct PastCatalog {
    then: Arc<Catalog>,
    /// The cached historical catalog, and the version of the current catalog from which it took its privileges.
    known: Mutex<Option<(u64, Arc<Catalog>)>>,
}

impl PastCatalog {
    /// Wraps a catalog that was read at an old snapshot.
    pub fn new(then: Arc<Catalog>) -> Self {
        Self { then, known: Mutex::default() }
    }

    /// Returns the historical catalog with the privileges of the current catalog `today`. The same `Arc` comes back as
    /// long as nothing has changed. Fails with 72000 if the OID counter has wrapped since.
    pub fn with_rights_of(&self, today: &Catalog) -> Result<Arc<Catalog>> {
        self.then.require_cycle_of(today)?;
        let mut known = self.known.lock();
        if let Some((_, catalog)) = known.as_ref().filter(|(version, _)| *version >= today.version()) {
            return Ok(catalog.clone());
        }
        let then = &*self.then;
        let mut catalog = Catalog::clone(&self.then);
        update_cluster(&mut catalog, then, today);
        update_privileges(&mut catalog, then, today);
        restrict_relations(&mut catalog, then, today);
        update_routines(&mut catalog, then, today);
        catalog.past = Some(update_policies(&mut catalog, then, today).into());
        Ok(known.insert((today.version(), Arc::new(catalog))).1.clone())
    }
}

impl Catalog {
    /// Returns whether this catalog comes from a [`PastCatalog`].
    pub fn is_past(&self) -> bool {
        self.past.is_some()
    }

    /// Returns whether this catalog's row policies, views and routines are all still in force in a later catalog.
    pub fn has_same_guards(&self, today: &Catalog) -> bool {
        let has_same_grants =
            |old: &Function| today.function(old.oid).is_some_and(|new| new.privileges == old.privileges);
        self.tables().all(|old| today.table(old.oid).is_some_and(|new| new.row_security == old.row_security))
            && self.views().all(|old| has_same_view(self, today, old.oid))
            && self.functions().all(|old| has_same_grants(old) && has_same_routine(self, today, old.oid))
    }
}

fn has_same_view(then: &Catalog, today: &Catalog, oid: Oid) -> bool {
    let both = then.view(oid).zip(today.view(oid));
    both.is_some_and(|(old, new)| (&old.query, old.owner, &old.options) == (&new.query, new.owner, &new.options))
}

fn has_same_routine(then: &Catalog, today: &Catalog, oid: Oid) -> bool {
    let Some((old, new)) = then.function(oid).zip(today.function(oid)) else { return false };
    let version = then.row_version(ObjectKind::Function, oid);
    if version.is_some() && version == today.row_version(ObjectKind::Function, oid) {
        return true;
    }
    let regranted = Object::Function(Function { privileges: new.privileges.clone(), ..Function::clone(old) });
    let stored = regranted.encode().ok().zip(Object::Function(Function::clone(new)).encode().ok());
    stored.is_some_and(|(old, new)| old == new)
}

fn restrict_relations(catalog: &mut Catalog, then: &Catalog, today: &Catalog) {
    for old in then.tables().filter(|old| today.table(old.oid).is_none()) {
        catalog.insert(Object::Table(Table { privileges: Vec::new(), ..Table::clone(old) }));
    }
    for old in then.sequences().filter(|old| today.sequence(old.oid).is_none()) {
        catalog.insert(Object::Sequence(Sequence { privileges: Vec::new(), ..Sequence::clone(old) }));
    }
    for old in then.views().filter(|old| !has_same_view(then, today, old.oid)) {
        catalog.insert(Object::View(View { privileges: Vec::new(), ..View::clone(old) }));
    }
}

fn update_routines(catalog: &mut Catalog, then: &Catalog, today: &Catalog) {
    for old in then.functions() {
        let privileges = match today.function(old.oid) {
            _ if old.security_definer && !has_same_routine(then, today, old.oid) => {
                let privileges = vec![(Privilege::Execute, false)];
                vec![Grant { grantee: old.owner, grantor: old.owner, privileges, column: None }]
            }
            Some(new) => new.privileges.clone(),
            None => continue,
        };
        if privileges != old.privileges {
            catalog.insert(Object::Function(Function { privileges, ..Function::clone(old) }));
        }
    }
}

/// Applies the current row security policies to the tables of a historical catalog. Returns the tables whose policies
/// cannot be evaluated there.
fn update_policies(catalog: &mut Catalog, then: &Catalog, today: &Catalog) -> Vec<Oid> {
    let mut refused = Vec::new();
    for (old, new) in then.tables().filter_map(|old| Some((old, today.table(old.oid)?))) {
        let mut row_security = new.row_security.clone();
        let fits = {
            let definitions = row_security.policies.iter().flat_map(|policy| policy.definitions());
            let mut dependencies = definitions.flat_map(|definition| definition.dependencies());
            dependencies.all(|dependency| is_unchanged(dependency, old.oid, then, today))
        };
        if !fits {
            refused.push(old.oid);
            row_security.policies.clear();
        }
        if let Some(table) = catalog.table(old.oid).filter(|table| table.row_security != row_security).cloned() {
            catalog.insert(Object::Table(Table { row_security, ..Table::clone(&table) }));
        }
    }
    refused
}

/// Returns whether an object that a policy of `table` uses had the same meaning in the historical catalog `then` as in
/// `today`.
fn is_unchanged(dependency: &Dependency, table: Oid, then: &Catalog, today: &Catalog) -> bool {
    let has_same_column = |table: Oid, position: usize| {
        let data_type = |catalog: &Catalog| Some(catalog.table(table)?.columns.get(position)?.data_type);
        data_type(then).is_some() && data_type(then) == data_type(today)
    };
    let has_same_row = |kind, oid| then.row_version(kind, oid) == today.row_version(kind, oid);
    match *dependency {
        Dependency::OwnColumn(position) => has_same_column(table, position),
        Dependency::Column(oid, position) if today.table(oid).is_some() => has_same_column(oid, position),
        Dependency::Function(oid) => has_same_routine(then, today, oid),
        Dependency::Operator(oid) => has_same_row(ObjectKind::Operator, oid),
        Dependency::Cast(oid) => has_same_row(ObjectKind::Cast, oid),
        Dependency::TextSearch(oid) => has_same_row(ObjectKind::TextSearch, oid),
        Dependency::Schema(oid) => then.schema(oid).is_some(),
        Dependency::Extension(ref name) => then.extensions().any(|extension| extension.name == *name),
        _ => dependency.object().is_some_and(|oid| match today.view(oid) {
            Some(_) => has_same_view(then, today, oid),
            None => then.relation_by_oid(oid).is_some() || then.custom_types().any(|found| found.oid == oid),
        }),
    }
}
