//! The columns by which system views are searched, and the sizes of these views.
//!
//! A view computes its rows from *owners*: tables, types, functions and so on. A column may be listed as a key only if
//! [`super::Wanted`] finds, from any of its values, the owners of all rows that have it.

use alluvium_types::BaseType;

use super::SystemView;
use crate::Catalog;
use crate::persistence::object::ObjectKind;
use crate::snapshot::namesakes::NameClass;

/// How the values of a system view's key column relate to a row's owner, the catalog object from which the row is
/// computed. A value is the OID or the name of an object or of a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// The value identifies the row's owning object, and is almost unique among the rows of its schema.
    Unique,
    /// The value identifies the row's owning object.
    Owner,
    /// The value identifies the row's owning object, or is 0.
    OwnerOrZero,
    /// The value identifies the row's owning object, or an object that it refers to.
    Referenced,
    /// The value identifies the row's owning object or an object that it refers to, or is 0.
    ReferencedOrZero,
    /// The value identifies the row's owning object, or a table with a foreign key to it.
    Referencing,
}

impl KeyKind {
    /// Returns whether the view's rows for any catalog object may have 0 in this column. If so, the value 0 cannot be
    /// searched for.
    pub fn may_be_zero(self) -> bool {
        matches!(self, Self::OwnerOrZero | Self::ReferencedOrZero)
    }

    /// Returns the estimated number of catalog objects that a search for one value of this column finds.
    pub fn owners(self) -> f64 {
        if matches!(self, Self::Unique | Self::Owner | Self::OwnerOrZero) { 1.0 } else { 3.0 }
    }
}

/// The estimated size of a system view.
#[derive(Clone, Copy, Debug)]
pub struct ViewSize {
    /// The number of objects from which the view's rows are computed.
    pub owners: f64,
    /// The number of built-in objects among `owners`. Every search tests them one by one.
    pub built_in: f64,
    /// The average number of rows per object.
    pub rows_per_owner: f64,
}

/// The kinds of objects from which a view's rows are computed, and the approximate number of built-in ones.
type Owners = (&'static [ObjectKind], usize);

const RELATIONS: Owners = (&[ObjectKind::Table, ObjectKind::View, ObjectKind::Sequence], 200);
const TABLES_AND_VIEWS: Owners = (&[ObjectKind::Table, ObjectKind::View], 200);
const TABLES: Owners = (&[ObjectKind::Table], 0);
const VIEWS: Owners = (&[ObjectKind::View], 0);
const SEQUENCES: Owners = (&[ObjectKind::Sequence], 0);
const TYPES: Owners = (&[ObjectKind::Table, ObjectKind::View, ObjectKind::Type], 300);
const CUSTOM_TYPES: Owners = (&[ObjectKind::Type], 0);
const FUNCTIONS: Owners = (&[ObjectKind::Function], 2500);
/// The catalog does not count the operators of users.
const OPERATORS: Owners = (&[], 800);
const COLLATIONS: Owners = (&[ObjectKind::Collation], 800);
/// The entry for the views of large objects, which the catalog does not count.
const LARGE_OBJECTS: Owners = (&[], 0);
const SCHEMAS: Owners = (&[ObjectKind::Schema], 2);

/// The minimum estimated number of objects for a view without built-in objects. A plan that was made for an empty
/// database stays in use while the database grows.
const LEAST_OWNERS: usize = 20;

/// The estimated number of operators that share a symbol. Most are comparisons, which about 60 pairs of types have.
const OPERATORS_PER_SYMBOL: f64 = 40.0;

/// The objects from which a view is computed, its rows per object, and its key columns.
type Profile = (Owners, f64, &'static [(&'static str, KeyKind)]);

fn profile(view: &str) -> Option<Profile> {
    use KeyKind::{Owner, OwnerOrZero, Referenced, ReferencedOrZero, Referencing, Unique};
    let of = |owners: Owners, rows: f64, keys: &'static [(&'static str, KeyKind)]| Some((owners, rows, keys));
    match view {
        "pg_namespace" => of(SCHEMAS, 1.0, &[("oid", Unique), ("nspname", Unique)]),
        "pg_class" => of(RELATIONS, 2.0, &[("oid", Unique), ("relname", Unique), ("reltype", OwnerOrZero)]),
        "pg_attribute" => of(RELATIONS, 10.0, &[("attrelid", Owner)]),
        "pg_attrdef" => of(TABLES, 4.0, &[("oid", Unique), ("adrelid", Owner)]),
        "pg_index" => of(TABLES, 2.0, &[("indexrelid", Unique), ("indrelid", Owner)]),
        "pg_constraint" => of(
            TABLES,
            2.0,
            &[
                ("oid", Unique),
                ("conname", Unique),
                ("conrelid", OwnerOrZero),
                ("contypid", OwnerOrZero),
                ("conindid", ReferencedOrZero),
                ("confrelid", ReferencedOrZero),
                ("conparentid", ReferencedOrZero),
            ],
        ),
        "pg_sequence" => of(SEQUENCES, 1.0, &[("seqrelid", Unique)]),
        "pg_rewrite" => of(TABLES_AND_VIEWS, 0.2, &[("oid", Unique), ("ev_class", Unique)]),
        "pg_description" => of(TABLES, 2.0, &[("objoid", Owner)]),
        "pg_largeobject" => of(LARGE_OBJECTS, 10.0, &[("loid", Owner)]),
        "pg_largeobject_metadata" => of(LARGE_OBJECTS, 1.0, &[("oid", Unique)]),
        "pg_depend" => of(RELATIONS, 8.0, &[("objid", Unique), ("refobjid", Referenced)]),
        "pg_inherits" => of(TABLES, 0.5, &[("inhrelid", Unique), ("inhparent", Referenced)]),
        "pg_partitioned_table" => of(TABLES, 0.1, &[("partrelid", Unique)]),
        "pg_policy" => of(TABLES, 0.5, &[("oid", Unique), ("polrelid", Owner)]),
        "pg_trigger" => {
            of(TABLES, 0.5, &[("oid", Unique), ("tgrelid", Owner), ("tgname", Owner), ("tgconstraint", OwnerOrZero)])
        }
        "pg_statistic" => of(TABLES, 10.0, &[("starelid", Owner)]),
        "pg_statistic_ext" => of(TABLES, 0.1, &[("oid", Unique), ("stxrelid", Owner)]),
        "pg_type" => of(
            TYPES,
            2.0,
            &[
                ("oid", Unique),
                ("typname", Unique),
                ("typrelid", OwnerOrZero),
                ("typelem", OwnerOrZero),
                ("typarray", OwnerOrZero),
            ],
        ),
        "pg_enum" => of(CUSTOM_TYPES, 4.0, &[("oid", Unique), ("enumtypid", Owner)]),
        "pg_range" => of(CUSTOM_TYPES, 0.3, &[("rngtypid", Unique), ("rngmultitypid", Unique)]),
        "pg_collation" => of(COLLATIONS, 1.0, &[("oid", Unique), ("collname", Unique)]),
        "pg_proc" => of(FUNCTIONS, 1.0, &[("oid", Unique), ("proname", Owner)]),
        "pg_operator" => of(OPERATORS, 1.0, &[("oid", Unique), ("oprname", Owner)]),
        "pg_tables" | "pg_policies" => of(TABLES, 1.0, &[("tablename", Owner)]),
        "pg_views" => of(VIEWS, 1.0, &[("viewname", Unique)]),
        "pg_matviews" => of(TABLES, 0.1, &[("matviewname", Unique)]),
        "pg_indexes" => of(TABLES, 2.0, &[("indexname", Unique), ("tablename", Owner)]),
        "pg_sequences" => of(SEQUENCES, 1.0, &[("sequencename", Unique)]),
        "pg_stats" => of(TABLES, 10.0, &[("tablename", Owner)]),
        "pg_stat_all_tables" | "pg_stat_user_tables" | "pg_statio_all_tables" | "pg_statio_user_tables" => {
            of(TABLES, 1.0, &[("relid", Unique), ("relname", Unique)])
        }
        "pg_stat_all_indexes" | "pg_stat_user_indexes" | "pg_statio_all_indexes" | "pg_statio_user_indexes" => {
            of(TABLES, 2.0, &[("indexrelid", Unique), ("indexrelname", Unique), ("relid", Owner), ("relname", Owner)])
        }
        "tables" => of(TABLES_AND_VIEWS, 1.0, &[("table_name", Unique)]),
        "columns" => of(TABLES_AND_VIEWS, 10.0, &[("table_name", Owner)]),
        "views" => of(VIEWS, 1.0, &[("table_name", Unique)]),
        "view_table_usage" => of(VIEWS, 2.0, &[("view_name", Owner), ("table_name", Referenced)]),
        "sequences" => of(SEQUENCES, 1.0, &[("sequence_name", Unique)]),
        "table_constraints" | "key_column_usage" => {
            of(TABLES, 3.0, &[("constraint_name", Unique), ("table_name", Owner)])
        }
        "constraint_column_usage" | "constraint_table_usage" => {
            of(TABLES, 2.0, &[("constraint_name", Referencing), ("table_name", Owner)])
        }
        "check_constraints" => of(TABLES, 3.0, &[("constraint_name", Unique)]),
        "referential_constraints" => {
            of(TABLES, 1.0, &[("constraint_name", Unique), ("unique_constraint_name", Referenced)])
        }
        "table_privileges" | "role_table_grants" => of(TABLES_AND_VIEWS, 7.0, &[("table_name", Owner)]),
        "column_privileges" | "role_column_grants" => of(TABLES_AND_VIEWS, 40.0, &[("table_name", Owner)]),
        "triggers" => of(TABLES, 0.5, &[("event_object_table", Owner), ("trigger_name", Owner)]),
        _ => None,
    }
}

fn count(owners: Owners, catalog: &Catalog) -> f64 {
    let (kinds, built_in) = owners;
    let own: usize = kinds.iter().map(|kind| catalog.owner_count(*kind)).sum();
    (if built_in == 0 { own.max(LEAST_OWNERS) } else { own + built_in }) as f64
}

impl SystemView {
    /// The kind of a column by which the view can be searched.
    pub fn key(&self, column: usize) -> Option<KeyKind> {
        let (.., keys) = profile(self.name)?;
        let name = self.columns.get(column)?.0;
        keys.iter().find(|(key, _)| *key == name).map(|(_, kind)| *kind)
    }

    /// Returns the position of the name that is certain to identify one row. Only schemas have such a name. A join with one named
    /// schema can thus pass its OID to the scan of another view.
    pub fn unique_name(&self) -> Option<usize> {
        self.columns.iter().position(|(name, _)| self.name == "pg_namespace" && *name == "nspname")
    }

    /// Returns whether a column has the OID or the name of a schema.
    pub fn is_schema_column(&self, column: usize) -> bool {
        ["namespace", "_schema", "schemaname"].iter().any(|suffix| self.columns[column].0.ends_with(suffix))
    }

    /// Returns the estimated size of a system view that has searchable columns.
    pub fn size(&self, catalog: &Catalog) -> Option<ViewSize> {
        let (owners, rows_per_owner, _) = profile(self.name)?;
        Some(ViewSize { owners: count(owners, catalog), built_in: owners.1 as f64, rows_per_owner })
    }

    /// Estimates how many objects share one value of a searchable column. `name` is that value, if it is known.
    pub fn namesakes(&self, column: usize, name: Option<&str>, catalog: &Catalog) -> f64 {
        let class = match self.columns[column].0 {
            "nspname" | "collname" => return 1.0,
            "oprname" => return OPERATORS_PER_SYMBOL,
            "conname" | "constraint_name" | "unique_constraint_name" => NameClass::Constraint,
            "indexname" | "indexrelname" => NameClass::Constraint,
            "tgname" | "trigger_name" => NameClass::Trigger,
            "proname" => NameClass::Function,
            key if key.ends_with("name") || key == "event_object_table" => NameClass::Relation,
            _ => return 1.0,
        };
        catalog.namesake_count(class, name)
    }

    /// Estimates the number of distinct values of a searchable column, or of a column that is known to have few.
    pub fn distinct(&self, column: usize, catalog: &Catalog) -> Option<f64> {
        if let Some(kind) = self.key(column) {
            let ViewSize { owners, rows_per_owner, .. } = self.size(catalog)?;
            let named = owners * if kind == KeyKind::Unique { rows_per_owner } else { rows_per_owner.min(1.0) };
            return Some((named / self.namesakes(column, None, catalog)).max(1.0));
        }
        let (name, data_type) = *self.columns.get(column)?;
        let ends_with = |suffixes: &[&str]| suffixes.iter().any(|suffix| name.ends_with(*suffix));
        match data_type.base {
            BaseType::Bool => Some(2.0),
            BaseType::InternalChar => Some(4.0),
            BaseType::Int2 => Some(10.0),
            _ if ends_with(&["_catalog"]) => Some(1.0),
            _ if ends_with(&["classid", "classoid", "subid", "owner", "table_type", "constraint_type"]) => Some(4.0),
            _ if self.is_schema_column(column) => Some(count(SCHEMAS, catalog)),
            _ => None,
        }
    }
}
