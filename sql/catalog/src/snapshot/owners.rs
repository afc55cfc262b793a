//! The owner index: finds an object by its name, and by the OIDs and names of its parts.
//!
//! An *owner* is an object that has a row in the catalog tree. Its *parts* are stored in that row: indexes, constraints, defaults,
//! triggers, labels and so on. A name is indexed by its hash, so a search may also find other objects, and callers check.

use std::hash::BuildHasher;

use foldhash::quality::FixedState;

use super::namesakes::NameClass;
use super::{constraints, index_names};
use crate::persistence::object::{ObjectKey, ObjectKind};
use crate::system::derived_oid;
use crate::{Catalog, CustomType, CustomTypeKind, Oid, Table, View};

fn name_key(name: &str) -> u32 {
    FixedState::default().hash_one(name) as u32
}

fn table_keys(table: &Table) -> Vec<u32> {
    let mut keys = vec![name_key(&table.name)];
    keys.extend(index_names(table).flat_map(|(name, oid)| [oid, name_key(name)]));
    keys.extend(constraints(table));
    keys.extend(table.not_nulls().map(|(_, constraint)| name_key(&constraint.name)));
    keys.extend(table.checks.iter().map(|check| name_key(&check.name)));
    keys.extend(table.foreign_keys.iter().map(|key| name_key(&key.name)));
    keys.extend(table.triggers.iter().flat_map(|trigger| [trigger.oid, name_key(&trigger.name)]));
    keys.extend(table.row_security.policies.iter().map(|policy| policy.oid));
    keys.extend(table.statistics_objects.iter().map(|object| object.oid));
    let computed = table.live_columns().filter(|(_, column)| column.default.is_some() || column.generated.is_some());
    keys.extend(computed.map(|(at, _)| derived_oid(table.oid, at as u32)));
    keys.extend(table.toast_row().into_iter().flat_map(|toast| [toast.oid, name_key(&toast.name)]));
    keys.extend(table.materialized.is_some().then(|| derived_oid(table.oid, 0)));
    keys
}

fn view_keys(view: &View) -> Vec<u32> {
    let mut keys = vec![name_key(&view.name), derived_oid(view.oid, 0)];
    keys.extend(view.triggers.iter().flat_map(|trigger| [trigger.oid, name_key(&trigger.name)]));
    keys.extend(view.defaults.iter().map(|(at, _)| derived_oid(view.oid, *at as u32)));
    keys
}

fn type_keys(custom: &CustomType) -> Vec<u32> {
    let array = custom.data_type().array_type();
    let mut keys = vec![name_key(&custom.name), array.oid(), array.declared_oid()];
    match &custom.kind {
        CustomTypeKind::Enum(labels) => keys.extend(labels.iter().map(|label| label.oid)),
        CustomTypeKind::Domain(domain) => {
            keys.extend(domain.constraints().flat_map(|(oid, name)| [oid, name_key(name)]));
        }
        CustomTypeKind::Composite(composite) => keys.push(composite.relation),
        // A range and its multirange are described together.
        CustomTypeKind::Range(range) => keys.push(range.multirange),
        CustomTypeKind::Multirange(range) => keys.push(*range),
    }
    keys
}

impl Catalog {
    /// Returns the objects that may have a sub-object, such as a constraint or a trigger, with this OID.
    pub(crate) fn owners_of(&self, part: Oid) -> impl Iterator<Item = Oid> + '_ {
        self.owners.find_all(move |(key, _)| key.cmp(&part)).map(|((_, owner), ())| *owner)
    }

    /// The objects, in all schemas, that may have this name, or an index, a constraint or a trigger of this name.
    pub(crate) fn owners_of_name<'c>(&'c self, name: &str) -> impl Iterator<Item = Oid> + use<'c> {
        self.owners_of(name_key(name))
    }

    /// The number of objects of a kind; 0 for the kinds that are not indexed.
    pub(crate) fn owner_count(&self, kind: ObjectKind) -> usize {
        match kind {
            ObjectKind::Table => self.tables.len(),
            ObjectKind::View => self.views.len(),
            ObjectKind::Type => self.custom_types.len(),
            ObjectKind::Sequence => self.sequences.len(),
            ObjectKind::Schema => self.schemas.len(),
            ObjectKind::Function => self.function_count(),
            ObjectKind::Collation => self.user_collations.len(),
            _ => 0,
        }
    }

    /// Returns the number of objects named `name` or, without a name, the number that share a random object's name. The
    /// result is at least 1.
    pub(crate) fn namesake_count(&self, class: NameClass, name: Option<&str>) -> f64 {
        let counts = &self.name_counts[class as usize];
        name.map_or_else(|| counts.mean(), |name| f64::from(counts.count(name_key(name)))).max(1.0)
    }

    /// Returns the names of an object and of its sub-objects that enter the counts of objects with equal names.
    fn counted_names(&self, kind: ObjectKind, oid: Oid) -> Option<Vec<(NameClass, u32)>> {
        use NameClass::{Constraint, Function, Relation, Trigger};
        Some(match kind {
            ObjectKind::Table => {
                let table = self.table(oid)?;
                let mut names = vec![(Relation, name_key(&table.name))];
                names.extend(index_names(table).map(|(name, _)| (Constraint, name_key(name))));
                names.extend(table.not_nulls().map(|(_, constraint)| (Constraint, name_key(&constraint.name))));
                names.extend(table.checks.iter().map(|check| (Constraint, name_key(&check.name))));
                names.extend(table.foreign_keys.iter().map(|key| (Constraint, name_key(&key.name))));
                names.extend(table.triggers.iter().map(|trigger| (Trigger, name_key(&trigger.name))));
                names
            }
            ObjectKind::View => vec![(Relation, name_key(&self.view(oid)?.name))],
            ObjectKind::Type => vec![(Relation, name_key(&self.custom_type(oid)?.name))],
            ObjectKind::Sequence => vec![(Relation, name_key(&self.sequence(oid)?.name))],
            ObjectKind::Function => vec![(Function, name_key(&self.function(oid)?.name))],
            _ => return None,
        })
    }

    /// Updates the index that finds objects by name and by sub-object. It adds the entries of an inserted object, or
    /// removes those of an object that is about to be removed.
    pub(super) fn index_owner(&mut self, ObjectKey { kind, oid, .. }: ObjectKey, is_present: bool) {
        for (class, key) in self.counted_names(kind, oid).unwrap_or_default() {
            self.name_counts[class as usize].update(key, is_present);
        }
        let keys = match kind {
            ObjectKind::Table => self.table(oid).map(|table| table_keys(table)),
            ObjectKind::View => self.view(oid).map(|view| view_keys(view)),
            ObjectKind::Type => self.custom_type(oid).map(|custom| type_keys(custom)),
            ObjectKind::Sequence => self.sequence(oid).map(|sequence| vec![name_key(&sequence.name)]),
            ObjectKind::Schema => self.schema(oid).map(|schema| vec![name_key(&schema.name)]),
            ObjectKind::Function => self.function(oid).map(|function| vec![name_key(&function.name)]),
            ObjectKind::Collation => self.user_collation(oid).map(|collation| vec![name_key(&collation.name)]),
            _ => None,
        };
        for key in keys.unwrap_or_default() {
            if is_present {
                self.owners.insert((key, oid), ());
            } else {
                self.owners.remove(&(key, oid));
            }
        }
    }
}
