//! Searches of system views: the values of key columns are resolved to objects, and only the rows of these are computed.
//!
//! A view takes its objects from the [`SystemContext`], so the same code serves a scan and a search. A search may return extra rows,
//! which the filter of the scan removes.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_types::{Datum, relation_of_type};

use super::{KeyKind, SystemContext, SystemView};
use crate::collation::Collation;
use crate::{
    Cast, Catalog, CustomType, Edge, FIRST_USER_OID, Function, Oid, Operator, PublicationMember, Relation, Schema,
    Sequence, Table, View,
};

/// The objects whose rows a search of a system view requests.
#[derive(Debug, Default)]
pub struct Wanted {
    /// The OIDs that were searched for, and those of the objects that were found to contain a match.
    oids: BTreeSet<Oid>,
    /// The names that were searched for. Built-in objects are compared with them.
    names: BTreeSet<String>,
}

impl Wanted {
    /// The OIDs, ascending.
    pub(super) fn oids(&self) -> impl Iterator<Item = Oid> {
        self.oids.iter().copied()
    }

    /// Adds the objects whose rows have `value` in a key column. Returns false if the rows could belong to any object.
    #[must_use]
    pub fn add(&mut self, catalog: &Catalog, kind: KeyKind, value: &Datum) -> bool {
        let is_reference = matches!(kind, KeyKind::Referenced | KeyKind::ReferencedOrZero);
        let mut named: Vec<Oid> = Vec::new();
        match value {
            Datum::Null => {}
            Datum::Text(name) => {
                // The name of an array type is that of its elements after an underscore.
                for name in [Some(&**name), name.strip_prefix('_')].into_iter().flatten() {
                    self.names.insert(name.to_owned());
                    named.extend(catalog.owners_of_name(name));
                }
                if is_reference {
                    named.extend(super::views().filter(|view| *view.name == **name).map(|view| view.oid));
                }
            }
            other => {
                // The cast of a large OID to an integer is negative.
                let Some(oid) = other.as_i64().map(|number| number as Oid) else { return false };
                // The members of schemas and extensions are not indexed, nor are the users of operator classes.
                let has_members = || catalog.schema_name(oid).is_some() || catalog.extension(oid).is_some();
                if oid == 0 {
                    return !kind.may_be_zero();
                }
                if is_reference && (has_members() || super::operator_classes::is_extension_class(catalog, oid)) {
                    return false;
                }
                named.push(oid);
                named.extend(relation_of_type(oid).map(|(relation, _)| relation));
                named.extend(catalog.owners_of(oid));
            }
        }
        for oid in named {
            self.oids.insert(oid);
            if is_reference {
                self.oids.extend(catalog.dependents.of(oid));
                self.oids.extend(catalog.referencing_tables(oid));
                self.oids.extend(catalog.children(oid).map(|child| child.oid));
            } else if kind == KeyKind::Referencing
                && let Some(table) = catalog.table(oid)
            {
                self.oids.extend(table.foreign_keys.iter().map(|key| key.parent));
            }
        }
        true
    }
}

type Objects<'a, T> = Box<dyn Iterator<Item = T> + 'a>;

macro_rules! wanted_objects {
    ($($one:ident, $all:ident: $type:ident;)*) => {
        impl<'a> SystemContext<'a> {
            $(/// The objects of this kind that are asked for, by OID.
            pub(super) fn $all(&self) -> Objects<'a, &'a Arc<$type>> {
                let catalog = self.catalog;
                match self.wanted {
                    None => Box::new(catalog.$all()),
                    Some(wanted) => Box::new(wanted.oids.iter().filter_map(move |oid| catalog.$one(*oid))),
                }
            })*
        }
    };
}

wanted_objects! {
    table, tables: Table;
    view, views: View;
    sequence, sequences: Sequence;
    schema, schemas: Schema;
    custom_type, custom_types: CustomType;
    function, functions: Function;
    operator, operators: Operator;
    publication_member, publication_members: PublicationMember;
    cast, casts: Cast;
    user_collation, user_collations: Collation;
}

impl<'a> SystemContext<'a> {
    /// Returns whether the scan of the system view requests the object with this OID.
    pub(super) fn wants_oid(&self, oid: Oid) -> bool {
        self.wanted.is_none_or(|wanted| wanted.oids.contains(&oid))
    }

    /// Returns whether the scan of the system view requests a built-in object, by its OID or its name.
    pub(super) fn wants(&self, oid: Oid, name: &str) -> bool {
        self.wanted.is_none_or(|wanted| wanted.oids.contains(&oid) || wanted.names.contains(name))
    }

    /// Returns whether the scan of the system view requests any OID below those of user-defined objects.
    pub(super) fn wants_system_oids(&self) -> bool {
        self.wanted.is_none_or(|wanted| wanted.oids.first().is_some_and(|oid| *oid < FIRST_USER_OID))
    }

    /// Returns the system views that the current scan requests.
    pub(super) fn system_views(&self) -> impl Iterator<Item = &'static SystemView> {
        super::views().filter(move |view| self.wants(view.oid, view.name))
    }

    /// Returns the views and materialized views that the current scan requests.
    pub(super) fn defined_relations(&self) -> impl Iterator<Item = Relation> + use<'a> {
        let materialized = self.tables().filter(|table| table.materialized.is_some()).cloned().map(Relation::Table);
        self.views().cloned().map(Relation::View).chain(materialized)
    }

    /// Returns the tables and views that the current scan requests and that have triggers.
    pub(super) fn triggered_relations(&self) -> impl Iterator<Item = Relation> + use<'a> {
        let tables = self.tables().filter(|table| !table.triggers.is_empty()).cloned().map(Relation::Table);
        tables.chain(self.views().filter(|view| !view.triggers.is_empty()).cloned().map(Relation::View))
    }

    /// Returns the dependencies of the objects that the current scan requests.
    pub(super) fn edges(&self) -> impl Iterator<Item = Edge> + use<'a> {
        self.tables()
            .flat_map(|table| table.edges())
            .chain(self.views().flat_map(|view| view.edges()))
            .chain(self.functions().flat_map(|function| function.edges()))
            .chain(self.operators().flat_map(|operator| operator.edges()))
            .chain(self.casts().flat_map(|cast| cast.edges()))
            .chain(self.custom_types().flat_map(|custom| custom.edges()))
    }

    /// Returns those results of [`Catalog::comments_with_options`] that the current scan requests.
    pub(super) fn comments_with_options(&self) -> std::collections::BTreeMap<(Oid, Oid), String> {
        self.catalog.comments_with_options(&|oid| self.wanted.is_none_or(|wanted| wanted.oids.contains(&oid)))
    }

    /// Returns the comments on the objects that the current scan requests, in the form of [`Catalog::comments`].
    pub(super) fn comments(&self) -> Objects<'a, (Oid, Oid, i32, &'a str)> {
        let catalog = self.catalog;
        match self.wanted {
            None => Box::new(catalog.comments()),
            Some(wanted) => Box::new(wanted.oids.iter().flat_map(move |oid| catalog.comments_by_oid(*oid))),
        }
    }
}
