//! Filter pushdown into system views: restricts a scan to the relations that its filter names.
//!
//! Drivers describe one table at a time, by its OID or name. Then only that table's rows are computed, not those of all
//! tables. The scan may still return extra rows, which the filter removes.

use std::sync::Arc;

use alluvium_types::Datum;

use super::{SystemContext, SystemView};
use crate::{Catalog, Oid, Relation, Sequence, Table, View};

/// How a column of a system view names the relation that a row belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelationKey {
    Oid,
    Name,
}

impl SystemView {
    /// Whether a column names the relation that each row belongs to, and how.
    pub fn relation_key(&self, column: usize) -> Option<RelationKey> {
        match (self.name, self.columns.get(column)?.0) {
            ("pg_class", "oid")
            | ("pg_attribute", "attrelid")
            | ("pg_attrdef", "adrelid")
            | ("pg_index", "indrelid" | "indexrelid")
            | ("pg_constraint", "conrelid")
            | ("pg_policy", "polrelid")
            | ("pg_inherits", "inhrelid")
            | ("pg_partitioned_table", "partrelid")
            | ("pg_sequence", "seqrelid") => Some(RelationKey::Oid),
            ("pg_class", "relname") | ("tables" | "columns", "table_name") => Some(RelationKey::Name),
            _ => None,
        }
    }
}

/// The relations that `keys` name, ascending by OID; for an index its table. `None`: some key cannot be looked up.
pub fn wanted_relations(catalog: &Catalog, by: RelationKey, keys: &[Datum]) -> Option<Vec<Oid>> {
    let mut found = Vec::new();
    for key in keys {
        match (by, key) {
            (_, Datum::Null) => {}
            (_, Datum::Array(array)) => found.extend(wanted_relations(catalog, by, &array.elements)?),
            (RelationKey::Oid, Datum::Oid(oid)) => found.push(*oid),
            (RelationKey::Oid, key) => found.push(key.as_i64()?.try_into().ok()?),
            (RelationKey::Name, Datum::Text(name)) => {
                found.extend(catalog.relations_named(name));
                let types = catalog.schemas().filter_map(|schema| catalog.custom_type_in(schema.oid, name));
                found.extend(types.filter_map(|custom| Some(custom.composite()?.relation)));
            }
            (RelationKey::Name, _) => return None,
        }
    }
    for oid in &mut found {
        if let Some(Relation::Index(index)) = catalog.relation_by_oid(*oid) {
            *oid = index.table.oid;
        }
    }
    found.sort_unstable();
    found.dedup();
    Some(found)
}

/// Relations of one kind.
type Relations<'a, T> = Box<dyn Iterator<Item = &'a T> + 'a>;

impl<'a> SystemContext<'a> {
    fn wanted_of<T>(
        &self,
        all: impl Iterator<Item = &'a T> + 'a,
        one: impl Fn(Oid) -> Option<&'a T> + 'a,
    ) -> Relations<'a, T> {
        match self.wanted {
            None => Box::new(all),
            Some(wanted) => Box::new(wanted.iter().filter_map(move |oid| one(*oid))),
        }
    }

    /// The tables asked for.
    pub(super) fn tables(&self) -> Relations<'a, Arc<Table>> {
        let catalog = self.catalog;
        self.wanted_of(catalog.tables(), move |oid| catalog.table(oid))
    }

    /// The views asked for.
    pub(super) fn views(&self) -> Relations<'a, Arc<View>> {
        let catalog = self.catalog;
        self.wanted_of(catalog.views(), move |oid| catalog.view(oid))
    }

    /// The sequences asked for.
    pub(super) fn sequences(&self) -> Relations<'a, Arc<Sequence>> {
        let catalog = self.catalog;
        self.wanted_of(catalog.sequences(), move |oid| catalog.sequence(oid))
    }

    /// The system views asked for.
    pub(super) fn system_views(&self) -> impl Iterator<Item = &'static SystemView> + use<'a> {
        let wanted = self.wanted;
        super::views().filter(move |view| wanted.is_none_or(|wanted| wanted.contains(&view.oid)))
    }
}
