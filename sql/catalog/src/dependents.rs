//! What depends on an object, found from the object: views by what they read, sequences by the table that owns them,
//! tables by the sequences that their defaults draw from and by their types. DROP and renames use it instead of searching all
//! objects.

use std::sync::Arc;

use super::stored_expression::sequences_of;
use super::{Catalog, Oid, Relation, Sequence, Table};
use crate::shared_map::SharedMap;

/// Pairs of an object and what depends on it.
#[derive(Clone, Debug, Default)]
pub(super) struct Dependents(SharedMap<(Oid, Oid), ()>);

impl Dependents {
    pub fn add(&mut self, dependent: Oid, on: impl IntoIterator<Item = Oid>) {
        on.into_iter().for_each(|object| _ = self.0.insert((object, dependent), ()));
    }

    pub fn remove(&mut self, dependent: Oid, on: impl IntoIterator<Item = Oid>) {
        on.into_iter().for_each(|object| _ = self.0.remove(&(object, dependent)));
    }

    fn of(&self, object: Oid) -> impl Iterator<Item = Oid> + '_ {
        self.0.find_all(move |(other, _)| other.cmp(&object)).map(|((_, dependent), ())| *dependent)
    }
}

/// The sequences that a table's defaults draw from, and what the query of a materialized view reads.
pub(super) fn used_objects(table: &Table) -> Vec<Oid> {
    // nextval, currval, setval: all others need not be parsed.
    let defaults = table.columns.iter().filter_map(|column| column.default.as_deref());
    let sequences = defaults.filter(|default| default.contains("val")).flat_map(sequences_of);
    sequences.chain(table.materialized.iter().flat_map(|view| view.dependencies.iter().copied())).collect()
}

impl Catalog {
    /// The views and materialized views that read a relation themselves.
    pub fn views_over(&self, relation: Oid) -> impl Iterator<Item = Relation> + '_ {
        self.dependents.of(relation).filter_map(move |oid| {
            let materialized = self.table(oid).filter(|table| table.materialized.is_some());
            let view = || self.view(oid).cloned().map(Relation::View);
            materialized.cloned().map(Relation::Table).or_else(view)
        })
    }

    /// The sequences that a table owns.
    pub fn owned_sequences(&self, table: Oid) -> impl Iterator<Item = &Arc<Sequence>> {
        self.dependents.of(table).filter_map(move |oid| self.sequence(oid))
    }

    /// The tables whose defaults draw from a sequence.
    pub fn tables_drawing_from(&self, sequence: Oid) -> impl Iterator<Item = &Arc<Table>> {
        self.dependents.of(sequence).filter_map(move |oid| self.table(oid))
    }

    /// The tables that have columns of a type, or name it.
    pub fn tables_using_type(&self, custom_type: Oid) -> impl Iterator<Item = &Arc<Table>> {
        self.dependents.of(custom_type).filter_map(move |oid| self.table(oid))
    }
}
