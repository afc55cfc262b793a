//! The assumptions that a temporary object makes about permanent ones.
//!
//! DDL sees only its own session's temporary objects. The others record their assumptions, which need no more than the permanent
//! objects to be checked. DDL on the same compute checks them, and is refused unless it has CASCADE. The session itself checks them
//! whenever the catalog has changed, and makes the [`Repair`]s: that also covers a primary, which knows nothing of its replicas.

use alluvium_types::DataType;

use super::is_temporary_oid;
use crate::stored::Dependency;
use crate::{Catalog, Dependent, Oid, Table};

/// The repair that a temporary object needs after a permanent object on which it relies has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// An object or a part of one is dropped, because an object that it uses is gone.
    Cascade(Dependent),
    /// An object or a part of one is dropped, because an object that it uses was altered in a way that dependents do
    /// not allow.
    Invalidate(Dependent),
    /// A table stops inheriting, because it lacks a column of its parent.
    Disinherit { table: Oid, parent: Oid },
    /// The columns of a table take the new attributes of their row types. Nothing is lost.
    Reshape(Oid),
    /// An object passes to the new owner `heir` after REASSIGN OWNED, or is dropped after DROP OWNED.
    Disown { object: Oid, heir: Option<Oid> },
}

/// The position, name and type of each attribute.
type Attributes = Vec<(usize, String, DataType)>;

#[derive(Clone)]
pub(super) enum Assumption {
    /// The target of a dependency exists, and has this [`signature`].
    Uses { dependent: Dependent, dependency: Dependency, signature: Vec<(usize, Option<DataType>)> },
    /// A parent exists, and has no column beyond those of its child.
    Inherits { table: Oid, parent: Oid, columns: Attributes },
    /// A row type whose values a table stores has these attributes.
    Stores { table: Oid, row_type: Oid, attributes: Attributes, is_in_key: bool },
}

impl Assumption {
    /// Returns the assumptions of a table, view, routine or type. A broken assumption from its `earlier` version stays
    /// broken if it still applies, so that concurrent DDL cannot hide another session's change.
    pub(super) fn all_of(oid: Oid, catalog: &Catalog, earlier: &[Self]) -> Vec<Self> {
        let is_broken = |old: &&Self| matches!(old.repair(catalog), Some(Repair::Cascade(_) | Repair::Invalidate(_)));
        let broken: Vec<&Self> = earlier.iter().filter(is_broken).collect();
        let mut all = Vec::new();
        for (user, used) in catalog.edges_of(oid) {
            let old = broken.iter().copied().find(|old| {
                matches!(old, Self::Uses { dependent, dependency, .. } if *dependent == user && *dependency == used)
            });
            let new =
                signature(&used, catalog).map(|signature| Self::Uses { dependent: user, dependency: used, signature });
            all.extend(old.cloned().or(new));
        }
        let Some(table) = catalog.table(oid) else { return all };
        for &parent in table.inheritance.parents.iter().filter(|parent| !is_temporary_oid(**parent)) {
            all.extend(attributes_of(oid, catalog).map(|columns| Self::Inherits { table: oid, parent, columns }));
        }
        let in_keys = catalog.objects_in(table.key_types());
        let stored = table.live_columns().map(|(_, column)| column.data_type).chain(table.key_types());
        for row_type in catalog.objects_in(stored).into_iter().filter(|object| !is_temporary_oid(*object)) {
            let Some(attributes) = attributes_of(row_type, catalog) else { continue };
            let old =
                broken.iter().copied().find(|old| matches!(old, Self::Stores { row_type: of, .. } if *of == row_type));
            let new = Self::Stores { table: oid, row_type, attributes, is_in_key: in_keys.contains(&row_type) };
            all.push(old.cloned().unwrap_or(new));
        }
        all
    }

    /// Returns the repair that is needed, or `None` if the assumption holds in `catalog`.
    pub(super) fn repair(&self, catalog: &Catalog) -> Option<Repair> {
        match self {
            Self::Uses { dependent, dependency, signature: then } => match signature(dependency, catalog) {
                None => Some(Repair::Cascade(*dependent)),
                Some(now) => (now != *then).then_some(Repair::Invalidate(*dependent)),
            },
            Self::Inherits { table, parent, columns } => {
                let Some(now) = catalog.table(*parent) else { return Some(Repair::Cascade(Dependent::Typed(*table))) };
                let has_all = now.live_columns().all(|(_, column)| {
                    columns.iter().any(|(_, name, data_type)| *name == column.name && *data_type == column.data_type)
                });
                (!has_all).then_some(Repair::Disinherit { table: *table, parent: *parent })
            }
            Self::Stores { table, row_type, attributes, is_in_key } => {
                // The edge of a column or an attribute reports a type that is gone.
                let now = attributes_of(*row_type, catalog).filter(|now| now != attributes)?;
                let is_unreadable = attributes.iter().any(|(position, _, then)| {
                    now.iter().find(|(at, ..)| at == position).map_or(*is_in_key, |(.., now)| now != then)
                });
                Some(if is_unreadable { Repair::Invalidate(Dependent::Typed(*table)) } else { Repair::Reshape(*table) })
            }
        }
    }
}

fn attributes_of(object: Oid, catalog: &Catalog) -> Option<Attributes> {
    Some(catalog.attributes(object)?.into_iter().map(|(at, name, of)| (at, name.to_owned(), of)).collect())
}

/// The positions and types of attributes that a dependency relies on. `None` unless its target exists and is permanent.
fn signature(dependency: &Dependency, catalog: &Catalog) -> Option<Vec<(usize, Option<DataType>)>> {
    if let Dependency::Extension(name) = dependency {
        return catalog.extensions().any(|extension| extension.name == *name).then(Vec::new);
    }
    let oid = dependency.object().filter(|oid| !is_temporary_oid(*oid))?;
    let exists = match dependency {
        Dependency::Column(_, position) => {
            let (at, _, data_type) = catalog.attributes(oid)?.into_iter().find(|(at, ..)| at == position)?;
            return Some(vec![(at, Some(data_type))]);
        }
        // The fields of a constant or of a list by position cannot be read as other types.
        Dependency::Attributes(_) | Dependency::Values(_) => {
            return Some(catalog.attributes(oid)?.into_iter().map(|(at, _, of)| (at, Some(of))).collect());
        }
        Dependency::PrimaryKey(_) => catalog.table(oid).is_some_and(|table| table.has_primary_key()),
        Dependency::Relation(_) | Dependency::Regclass(_) | Dependency::Type(_) => {
            catalog.custom_type(oid).is_some() || catalog.relation_by_oid(oid).is_some()
        }
        Dependency::Constraint(_, key) => catalog.table(oid).is_some_and(|table| table.name_of_key(*key).is_some()),
        Dependency::Schema(_) => catalog.schema(oid).is_some(),
        Dependency::Function(_) => catalog.function(oid).is_some(),
        Dependency::Operator(_) => catalog.operator(oid).is_some(),
        Dependency::Cast(_) => catalog.cast(oid).is_some(),
        Dependency::Collation(_) => catalog.user_collation(oid).is_some(),
        Dependency::TextSearch(_) => catalog.text_search_object(oid).is_some(),
        Dependency::OwnColumn(_) | Dependency::Extension(_) => false,
    };
    exists.then(Vec::new)
}

impl Table {
    /// Returns the types in the keys of the table's rows and indexes.
    pub fn key_types(&self) -> impl Iterator<Item = DataType> {
        let primary = self.primary_key.iter().flat_map(|key| &key.columns).map(move |at| self.columns[*at].data_type);
        let others =
            self.indexes.iter().flat_map(move |index| index.columns.iter().map(move |key| index.data_type(self, key)));
        primary.chain(others)
    }
}
