//! The catalog of a session that reads the past (`alluvium.as_of`): the definitions of that time, with the rights of today.
//!
//! | object | rights |
//! |---|---|
//! | roles, databases | today's |
//! | an object that still exists | today's grants |
//! | a dropped relation; a view or SECURITY DEFINER routine that was dropped or replaced | its owner's only |
//! | row-level security | today's policies; 42501 if they use a column, view or routine that was missing or different then |
//!
//! A replaced view or routine loses its grants because they were given for the new definition, which may show less. A view,
//! routine or policy that uses a replaced one counts as replaced too, at any depth. A relation that has moved to another schema
//! counts as dropped, because its present schema may be closed to roles that can use the old one.

use std::collections::BTreeSet;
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
        let outdated = outdated_objects(then, today);
        restrict_relations(&mut catalog, then, today, &outdated);
        update_routines(&mut catalog, then, today, &outdated);
        catalog.past = Some(update_policies(&mut catalog, then, today, &outdated).into());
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

/// Returns the objects of `then` that may show more than they do today. These are the relations and routines that have been
/// dropped, moved or replaced, and all views, routines, operators and casts that use one of them.
fn outdated_objects(then: &Catalog, today: &Catalog) -> BTreeSet<Oid> {
    let is_gone = |oid: &Oid| {
        let schema_in = |catalog: &Catalog| catalog.relation_by_oid(*oid).map(|relation| relation.schema());
        schema_in(then) != schema_in(today)
    };
    let sequences = then.sequences().map(|sequence| sequence.oid);
    let stored = then.tables().map(|table| table.oid).chain(sequences).filter(is_gone);
    let views = then.views().map(|view| view.oid).filter(|oid| is_gone(oid) || !has_same_view(then, today, *oid));
    let routines = then.functions().map(|function| function.oid).filter(|oid| !has_same_routine(then, today, *oid));
    // The name of a renamed relation may mean another one today, which shows less.
    let is_renamed = |oid: &Oid| {
        let name_in = |catalog: &Catalog| catalog.relation_by_oid(*oid).map(|relation| relation.name().to_owned());
        name_in(then) != name_in(today)
    };
    let relations = then.tables().map(|table| table.oid).chain(then.views().map(|view| view.oid));
    let renamed: BTreeSet<Oid> = relations.filter(is_renamed).collect();
    let misled = if renamed.is_empty() { Vec::new() } else { users_by_name(&renamed, then) };
    let mut newest: BTreeSet<Oid> = stored.chain(views).chain(routines).chain(misled).collect();
    let mut outdated = BTreeSet::new();
    while !newest.is_empty() {
        outdated.extend(&newest);
        newest = users_of(&newest, then);
        newest.retain(|oid| !outdated.contains(oid));
    }
    outdated
}

/// Returns the views, routines, operators and casts that directly use one of some objects.
fn users_of(objects: &BTreeSet<Oid>, catalog: &Catalog) -> BTreeSet<Oid> {
    let is_one = |dependency: &Dependency| dependency.object().is_some_and(|oid| objects.contains(&oid));
    let views = catalog.views().filter(|view| view.query.dependencies().iter().any(is_one)).map(|view| view.oid);
    let functions = catalog.functions().map(|function| function.oid);
    let operators = catalog.operators().map(|operator| operator.oid);
    let routines = functions.chain(operators).chain(catalog.casts().map(|cast| cast.oid));
    let bound = routines.filter(|oid| catalog.edges_of(*oid).iter().any(|(_, dependency)| is_one(dependency)));
    views.chain(bound).chain(users_by_name(objects, catalog)).collect()
}

/// Returns the routines whose body is a string that may use one of some objects. Such a body has no dependencies. It counts as a
/// user if it has the name of an object, or builds its statements.
fn users_by_name(objects: &BTreeSet<Oid>, catalog: &Catalog) -> Vec<Oid> {
    let name_of = |oid: &Oid| {
        let relation = catalog.relation_by_oid(*oid).map(|relation| relation.name().to_lowercase());
        let function = || Some(catalog.function(*oid)?.name.to_lowercase());
        relation.or_else(function).or_else(|| Some(catalog.operator(*oid)?.name.clone()))
    };
    let words: Vec<String> = objects.iter().filter_map(name_of).chain(["execute".to_owned()]).collect();
    let unbound = catalog.functions().filter(|function| {
        let source = function.source.to_lowercase();
        function.body.is_none() && words.iter().any(|word| has_word(&source, word))
    });
    unbound.map(|function| function.oid).collect()
}

/// Returns whether a text has a name or an operator, other than as a part of a longer name.
fn has_word(text: &str, word: &str) -> bool {
    let is_letter = |character: char| character.is_alphanumeric() || character == '_';
    text.match_indices(word).any(|(at, _)| {
        let begins_earlier = word.starts_with(is_letter) && text[..at].ends_with(is_letter);
        let ends_later = word.ends_with(is_letter) && text[at + word.len()..].starts_with(is_letter);
        !begins_earlier && !ends_later
    })
}

fn restrict_relations(catalog: &mut Catalog, then: &Catalog, today: &Catalog, outdated: &BTreeSet<Oid>) {
    for old in then.tables().filter(|old| outdated.contains(&old.oid)) {
        let owner = today.table(old.oid).map_or(old.owner, |new| new.owner);
        catalog.insert(Object::Table(Table { owner, privileges: Vec::new(), ..Table::clone(old) }));
    }
    for old in then.sequences().filter(|old| outdated.contains(&old.oid)) {
        let owner = today.sequence(old.oid).map_or(old.owner, |new| new.owner);
        catalog.insert(Object::Sequence(Sequence { owner, privileges: Vec::new(), ..Sequence::clone(old) }));
    }
    for old in then.views().filter(|old| outdated.contains(&old.oid)) {
        catalog.insert(Object::View(View { privileges: Vec::new(), ..View::clone(old) }));
    }
}

fn update_routines(catalog: &mut Catalog, then: &Catalog, today: &Catalog, outdated: &BTreeSet<Oid>) {
    for old in then.functions() {
        let privileges = match today.function(old.oid) {
            _ if old.security_definer && outdated.contains(&old.oid) => {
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
fn update_policies(catalog: &mut Catalog, then: &Catalog, today: &Catalog, outdated: &BTreeSet<Oid>) -> Vec<Oid> {
    let mut refused = Vec::new();
    for (old, new) in then.tables().filter_map(|old| Some((old, today.table(old.oid)?))) {
        let mut row_security = new.row_security.clone();
        let fits = {
            let definitions = row_security.policies.iter().flat_map(|policy| policy.definitions());
            let mut dependencies = definitions.flat_map(|definition| definition.dependencies());
            dependencies.all(|dependency| {
                is_unchanged(dependency, old.oid, then, today)
                    && dependency.object().is_none_or(|oid| !outdated.contains(&oid))
            })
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
