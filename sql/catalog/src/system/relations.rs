//! System catalogs of relations: `pg_class`, `pg_attribute`, `pg_index`, `pg_constraint` and more.

use alluvium_base::error::Result;
use alluvium_types::functions::Overloads;
use alluvium_types::functions::framework::oids::{extension_of_oid, implemented_operator};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::{BaseType, DataType, Datum, row_type_oid};

use super::SystemContext;
use super::operator_classes::operator_class;
use super::rows::{
    Rows, ToDatum, acl_items, int2_array, int2_vector, oid_vector, row, system_views, text_array_or_null,
};
use crate::security::acl::Securable;
use crate::security::built_in::{administrative_functions, initial_privileges};
use crate::{
    Column, Composite, CustomType, Deferral, ForeignKey, Grant, INFORMATION_SCHEMA_OID, IndexMethod, Oid,
    PG_CATALOG_OID, PG_TOAST_OID, PUBLIC_SCHEMA_OID, Relation, Schema, Table, TableIndex, class,
};

system_views! {
    pg_namespace,
    pg_init_privs,
    pg_class,
    pg_attribute,
    pg_attrdef,
    pg_index,
    pg_constraint,
    pg_sequence,
    pg_rewrite,
    pg_description,
    pg_shdescription,
    pg_statistic,
}

/// The `pg_am.oid` of `heap`, the access method that the catalogs report for tables.
const HEAP: Oid = 2;
/// Bytes of a page, for `relpages`.
const PAGE_BYTES: f64 = 8192.0;

/// Derives an OID for an object that has none of its own here, such as a default or a rule. The OID lies in a range
/// that is never allocated.
pub fn derived_oid(relation: Oid, sub: u32) -> Oid {
    let mixed = (u64::from(relation) << 12 | u64::from(sub & 0xFFF)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    0x8000_0000 | (mixed >> 33) as u32
}

/// Adds the initial privileges of a new database, which pg_dump reads.
fn pg_init_privs(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let mut add = |kind: Securable, oid: Oid, number: usize, acl: Datum| {
        if !acl.is_null() {
            row!(rows, objoid: oid, classoid: kind.class(), objsubid: number as i32, privtype: "i", initprivs: acl);
        }
    };
    let schemas = [PG_CATALOG_OID, INFORMATION_SCHEMA_OID].map(|oid| (Securable::Schema, oid));
    let exists = |oid: &&Oid| context.catalog.schema_of_builtin(extension_of_oid(**oid)).is_some();
    let functions = administrative_functions().iter().filter(exists).map(|oid| (Securable::Function, *oid));
    for (kind, oid) in schemas.into_iter().chain(functions) {
        add(kind, oid, 0, context.bootstrap_acl(kind, initial_privileges(kind, oid), None));
    }
    let public = Schema::public();
    let acl = context.catalog.acl_items(Securable::Schema, public.owner, &public.privileges, None);
    add(Securable::Schema, public.oid, 0, acl_items(acl));
    for view in super::views().filter(|view| view.schema_oid() == PG_CATALOG_OID) {
        let initial = view.initial_privileges();
        add(Securable::Relation, view.oid, 0, context.bootstrap_acl(Securable::Relation, initial, None));
        for at in initial.iter().filter_map(|grant| grant.column) {
            add(Securable::Column, view.oid, at + 1, context.bootstrap_acl(Securable::Column, initial, Some(at)));
        }
    }
    for member in context.catalog.extension_memberships() {
        let Some(initial) = context.catalog.initial_member_privileges(member) else { continue };
        let columns = initial.grants.iter().map(|grant| grant.column);
        for column in std::collections::BTreeSet::from_iter(columns) {
            let kind = column.map_or(initial.kind, |_| Securable::Column);
            let acl = context.catalog.acl_items(kind, initial.owner, &initial.grants, column);
            if acl.is_some() {
                row!(rows,
                    objoid: member.object, classoid: member.class, objsubid: column.map_or(0, |at| at as i32 + 1),
                    privtype: "e", initprivs: acl_items(acl));
            }
        }
    }
    Ok(())
}

fn pg_namespace(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (oid, name) in
        [(PG_CATALOG_OID, "pg_catalog"), (INFORMATION_SCHEMA_OID, "information_schema"), (PG_TOAST_OID, "pg_toast")]
    {
        if context.wants(oid, name) {
            row!(rows, oid: oid, nspname: name, nspowner: 10u32, nspacl: context.built_in_acl(Securable::Schema, oid));
        }
    }
    for schema in context.schemas() {
        let acl = context.catalog.acl_items(Securable::Schema, schema.owner, &schema.privileges, None);
        row!(rows,
            oid: schema.oid, nspname: &schema.name, nspowner: schema.owner, nspacl: acl_items(acl));
    }
    Ok(())
}

fn access_method(index: &TableIndex) -> Oid {
    index.index.as_ref().map_or(IndexMethod::BTree, |index| index.method).oid()
}

/// `relpersistence`: temporary relations are those in temporary schemas. Indexes follow their table.
fn persistence(context: &SystemContext<'_>, schema: Oid, is_unlogged: bool) -> &'static str {
    match is_unlogged {
        _ if context.catalog.is_temporary(schema) => "t",
        true => "u",
        false => "p",
    }
}

/// Every index of a table, the primary key's first.
pub(super) fn indexes_of(table: &std::sync::Arc<Table>) -> impl Iterator<Item = TableIndex> + '_ {
    let primary = table.primary_key.iter().map(|_| TableIndex { table: table.clone(), index: None });
    let others = table.declared_indexes();
    primary.chain(others.map(|index| TableIndex { table: table.clone(), index: Some(index.clone()) }))
}

fn pg_class(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let catalog = context.catalog;
    for table in context.tables() {
        let statistics = table.statistics.as_ref().filter(|found| !found.is_truncated);
        let pages = statistics.map_or(0.0, |found| (found.rows * found.row_bytes / PAGE_BYTES).ceil());
        let materialized = table.materialized.as_ref();
        let partitioned = table.is_partitioned();
        let bound =
            || table.inheritance.bound.as_ref().map(|bound| context.deparse(|shown| shown.partition_bound(bound)));
        row!(rows,
            oid: table.oid, relname: &table.name, relnamespace: table.schema,
            relkind: if materialized.is_some() { "m" } else if partitioned { "p" } else { "r" }, reltype: row_type_oid(table.oid),
            reloftype: table.of_type.unwrap_or(0), relowner: table.owner, relam: if partitioned { 0 } else { HEAP },
            relfilenode: if partitioned { 0 } else { table.oid }, relhassubclass: catalog.has_children(table.oid),
            relispartition: table.is_partition(), relpartbound: bound().transpose()?, relpages: pages as i32,
            reltuples: statistics.map_or(-1.0, |found| found.rows as f32),
            relhasindex: table.primary_key.is_some() || !table.indexes.is_empty(),
            relpersistence: persistence(context, table.schema, table.marks.is_unlogged),
            relnatts: table.columns.len() as i16,
            relchecks: table.checks.len() as i16, relhasrules: materialized.is_some(),
            relhastriggers: !table.triggers.is_empty() || !table.foreign_keys.is_empty() || !catalog.references_to(table.oid).is_empty(),
            relrowsecurity: table.row_security.enabled, relforcerowsecurity: table.row_security.forced,
            relispopulated: materialized.is_none_or(|view| view.populated), relreplident: table.marks.replica_identity.letter(),
            relacl: acl_items(catalog.acl(&Relation::Table(table.clone()))),
            reloptions: text_array_or_null(&table.main_options()));
        if let Some(toast) = table.toast_row() {
            rows.amend("reltoastrelid", Datum::Oid(toast.oid));
            row!(rows,
                oid: toast.oid, relname: toast.name, relnamespace: PG_TOAST_OID, relowner: table.owner,
                relam: HEAP, reltuples: -1.0f32, relpersistence: persistence(context, table.schema, table.marks.is_unlogged),
                relkind: "t", relispopulated: true, relreplident: "n", reloptions: text_array_or_null(&toast.options));
        }
        for index in indexes_of(table) {
            let options = index.options();
            row!(rows,
                oid: index.oid(), relname: index.name(), relnamespace: table.schema, relowner: table.owner,
                relkind: if partitioned { "I" } else { "i" },
                relam: access_method(&index), relfilenode: if partitioned { 0 } else { index.oid() }, relpages: 1i32,
                relhassubclass: context.catalog.children(table.oid).any(|child| child.part_of(index.oid()).is_some()),
                relispartition: table.attached_to(index.oid()).is_some(),
                reltuples: statistics.map_or(-1.0, |found| found.rows as f32),
                relpersistence: persistence(context, table.schema, table.marks.is_unlogged),
                relnatts: (index.columns().len() + index.included().len()) as i16, relispopulated: true, relreplident: "n",
                reloptions: text_array_or_null(options));
        }
    }
    for view in context.views() {
        let acl = catalog.acl(&Relation::View(view.clone()));
        row!(rows,
            oid: view.oid, relname: &view.name, relnamespace: view.schema, reltype: row_type_oid(view.oid),
            relowner: view.owner, reltuples: -1.0f32, relpersistence: persistence(context, view.schema, false), relkind: "v", relnatts: view.columns.len() as i16,
            relhasrules: true, relhastriggers: !view.triggers.is_empty(), relispopulated: true, relreplident: "n", relacl: acl_items(acl),
            reloptions: text_array_or_null(&view.options));
    }
    for sequence in context.sequences() {
        let acl = catalog.acl(&Relation::Sequence(sequence.clone()));
        row!(rows,
            oid: sequence.oid, relname: &sequence.name, relnamespace: sequence.schema, relowner: sequence.owner,
            relfilenode: sequence.oid, relpages: 1i32, reltuples: 1.0f32,
            relpersistence: persistence(context, sequence.schema, sequence.is_unlogged), relkind: "S",
            relnatts: 3i16, relispopulated: true, relreplident: "n", relacl: acl_items(acl));
    }
    for (found, composite) in composites(context) {
        row!(rows,
            oid: composite.relation, relname: &found.name, relnamespace: found.schema, reltype: found.oid,
            relowner: found.owner, reltuples: -1.0f32, relpersistence: "p", relkind: "c",
            relnatts: composite.attributes.len() as i16, relispopulated: true, relreplident: "n");
    }
    // Most have the same list as the one before.
    let mut last: (&[Grant], Datum) = (&[], Datum::Null);
    for view in context.system_views() {
        let stored = context.catalog.system_privileges(view);
        if !std::ptr::eq(stored, last.0) {
            last = (stored, context.bootstrap_acl(Securable::Relation, stored, None));
        }
        row!(rows,
            oid: view.oid, relname: view.name, relnamespace: view.schema_oid(), reltype: row_type_oid(view.oid),
            relowner: 10u32, relacl: last.1.clone(), relisshared: view.is_shared,
            reltablespace: if view.is_shared { super::cluster::GLOBAL_TABLESPACE } else { 0 },
            reltuples: -1.0f32, relpersistence: "p", relkind: if view.is_table() { "r" } else { "v" },
            relnatts: view.columns.len() as i16, relhasrules: !view.is_table(), relispopulated: true,
            relam: if view.is_table() { HEAP } else { 0 }, relreplident: "n");
    }
    Ok(())
}

/// The composite types whose rows in `pg_class` are asked for.
fn composites<'a>(context: &SystemContext<'a>) -> impl Iterator<Item = (&'a CustomType, &'a Composite)> + use<'a> {
    context.custom_types().filter_map(|found| Some((&**found, found.composite()?)))
}

/// `attalign` by length, `attstorage`, `attcollation`.
pub(super) fn type_layout(data_type: DataType) -> (&'static str, &'static str, Oid) {
    let length = data_type.length();
    // An array or a range is aligned like its elements, but at least like its header.
    let element = if data_type.array { Some(DataType::new(data_type.base)) } else { data_type.base.range_subtype() };
    let align = match (data_type.base, length) {
        _ if element.is_some_and(|element| type_layout(element).0 == "d") => "d",
        _ if element.is_some() => "i",
        (BaseType::Name | BaseType::Uuid | BaseType::Unknown, _) | (_, -2) => "c",
        (BaseType::Interval | BaseType::Timetz | BaseType::Record | BaseType::AnyArray, _) => "d",
        (BaseType::Cube | BaseType::PgSnapshot | BaseType::TxidSnapshot | BaseType::Aclitem, _) => "d",
        (BaseType::Geometry | BaseType::Geography | BaseType::Box3d | BaseType::Spheroid, _) => "d",
        (BaseType::Macaddr8, _) => "i",
        (BaseType::Tid, _) => "s",
        (base, _) if base.is_geometric() => "d",
        (_, 1) => "c",
        (_, 2) => "s",
        (_, 8) => "d",
        _ => "i",
    };
    let storage = match data_type.base {
        _ if data_type.array => "x",
        BaseType::Numeric | BaseType::Inet | BaseType::Cidr | BaseType::Geometry | BaseType::Geography => "m",
        BaseType::Int2Vector | BaseType::OidVector | BaseType::Tsquery | BaseType::Cube | BaseType::QueryInt => "p",
        BaseType::Vector | BaseType::Halfvec | BaseType::Sparsevec => "e",
        _ if length == -1 => "x",
        _ => "p",
    };
    let collation = match data_type.base {
        BaseType::Text | BaseType::Varchar | BaseType::Bpchar | BaseType::Citext | BaseType::PgNodeTree => 100,
        BaseType::Name => 950,
        _ => 0,
    };
    (align, storage, collation)
}

/// Whether values are passed by value: `typbyval`.
pub(super) fn by_value(data_type: DataType) -> bool {
    !data_type.array && data_type.base != BaseType::Macaddr8 && matches!(data_type.length(), 1 | 2 | 4 | 8)
}

/// Returns the value of `attidentity`.
fn identity_letter(identity: Option<crate::Identity>) -> &'static str {
    identity.map_or("", |identity| if identity.always { "a" } else { "d" })
}

fn add_attribute(
    catalog: &crate::Catalog,
    rows: &mut Rows<'_>,
    relation: Oid,
    number: i16,
    column: &Column,
    acl: Option<Vec<String>>,
) {
    let data_type = column.data_type;
    let (align, storage, _) = type_layout(data_type);
    let name = match column.dropped {
        true => &format!("........pg.dropped.{number}........"),
        false => &column.name,
    };
    row!(rows,
        attrelid: relation, attname: name, atttypid: if column.dropped { 0 } else { data_type.declared_oid() },
        attstattarget: column.tuning.statistics_target, attlen: data_type.length(), attnum: number, attndims: i32::from(data_type.array),
        atttypmod: if data_type.has_domain() { -1 } else { data_type.modifier }, attbyval: by_value(data_type), attalign: align,
        attstorage: column.tuning.storage.map_or_else(|| storage.to_owned(), String::from),
        attcompression: column.tuning.compression.map_or_else(String::new, String::from),
        attoptions: text_array_or_null(&column.tuning.options), attnotnull: column.not_null.is_some(), atthasdef: column.default.is_some() || column.generated.is_some(),
        atthasmissing: !column.missing.is_null(),
        attidentity: identity_letter(column.identity),
        attgenerated: if column.is_virtual { "v" } else if column.generated.is_some() { "s" } else { "" },
        attisdropped: column.dropped, attislocal: true, attcollation: catalog.column_collation(column).unwrap_or(0),
        attacl: acl_items(acl));
}

/// The columns of `SELECT * FROM sequence`.
pub const SEQUENCE_COLUMNS: &[(&str, DataType)] =
    &[("last_value", DataType::INT8), ("log_cnt", DataType::INT8), ("is_called", DataType::BOOL)];

fn pg_attribute(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let add_plain = |rows: &mut Rows<'_>, oid: Oid, at: usize, name: &str, data_type: DataType, not_null: bool| {
        add_attribute(context.catalog, rows, oid, at as i16 + 1, &Column::new(name, data_type), None);
        rows.amend("attnotnull", Datum::Bool(not_null));
    };
    for table in context.tables() {
        let marked = table.ledger_mark();
        for (at, column) in table.columns.iter().enumerate() {
            // A dropped column is listed under another name.
            if !column.dropped && !rows.admits("attname", &column.name) {
                continue;
            }
            let acl = context.catalog.acl_items(Securable::Column, table.owner, &table.privileges, Some(at));
            add_attribute(context.catalog, rows, table.oid, at as i16 + 1, column, acl);
            if let Some((_, mark)) = marked.filter(|(position, _)| *position == at) {
                let options = [&column.tuning.options[..], &[mark.to_owned()]].concat();
                rows.amend("attoptions", text_array_or_null(&options));
            }
            if !table.inheritance.parents.is_empty() && !column.dropped {
                rows.amend("attidentity", identity_letter(context.catalog.column_identity(table, column)).to_datum());
                rows.amend("attislocal", Datum::Bool(!table.inheritance.inherited_columns.contains(&at)));
                rows.amend(
                    "attinhcount",
                    Datum::Int2(context.catalog.column_inheritance_count(table, &column.name) as i16),
                );
            }
        }
        for index in indexes_of(table) {
            let included = index.included().iter().map(|at| &table.columns[*at]);
            let included = included.map(|column| (column.name.clone(), column.data_type));
            let columns: Vec<_> =
                index.columns().iter().map(|column| index.attribute(column)).chain(included).collect();
            for (at, (name, data_type)) in columns.iter().enumerate() {
                if !rows.admits("attname", name) {
                    continue;
                }
                add_plain(rows, index.oid(), at, name, *data_type, false);
                let key = index.index.as_ref().and_then(|own| own.expressions.get(own.columns.get(at)?.expression()?));
                if let Some(target) = key.and_then(|key| key.statistics_target) {
                    rows.amend("attstattarget", Datum::Int4(target));
                }
                if let Some(of_type) = context.catalog.type_collation(*data_type).filter(|_| at < index.columns().len())
                {
                    rows.amend("attcollation", Datum::Oid(index.collation(at, of_type)));
                }
            }
        }
    }
    for view in context.views() {
        for (at, column) in view.as_table().live_columns() {
            let acl = context.catalog.acl_items(Securable::Column, view.owner, &view.privileges, Some(at));
            add_attribute(context.catalog, rows, view.oid, at as i16 + 1, column, acl);
        }
    }
    for (_, composite) in composites(context) {
        for (at, own) in composite.attributes.iter().enumerate() {
            let column =
                Column { collation: own.collation, dropped: own.dropped, ..Column::new(&own.name, own.data_type) };
            add_attribute(context.catalog, rows, composite.relation, at as i16 + 1, &column, None);
        }
    }
    for sequence in context.sequences() {
        for (at, (name, data_type)) in SEQUENCE_COLUMNS.iter().enumerate() {
            add_plain(rows, sequence.oid, at, name, *data_type, true);
        }
    }
    for view in context.system_views() {
        let stored = context.catalog.system_privileges(view);
        for (at, (name, data_type)) in view.columns.iter().enumerate() {
            if !rows.admits("attname", *name) {
                continue;
            }
            let acl = context.catalog.acl_items(Securable::Column, BOOTSTRAP_ROLE_OID, stored, Some(at));
            add_attribute(context.catalog, rows, view.oid, at as i16 + 1, &Column::new(*name, *data_type), acl);
            rows.amend("attnotnull", Datum::Bool(view.not_null[at]));
        }
    }
    Ok(())
}

fn pg_attrdef(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let views: Vec<_> = context.views().filter(|view| !view.defaults.is_empty()).map(|view| view.as_table()).collect();
    for table in context.tables().map(|table| &**table).chain(&views) {
        for (at, column) in table.live_columns() {
            if !rows.admits("adnum", at as i16 + 1) {
                continue;
            }
            let text = context.deparse(|shown| shown.default_definition(table, column))?;
            if let Some((definition, text)) = column.default.as_ref().or(column.generated.as_ref()).zip(text) {
                let tree = definition.node_tree(&text)?;
                let number = at as i16 + 1;
                row!(rows, oid: derived_oid(table.oid, at as u32), adrelid: table.oid, adnum: number, adbin: tree);
            }
        }
    }
    Ok(())
}

fn pg_index(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    context.tables().flat_map(indexes_of).try_for_each(|index| add_index(context, &index, rows))
}

/// The values that `pg_index` would have in some of its columns, for an index that is not in the catalog.
pub fn describe_index(context: &SystemContext<'_>, index: &TableIndex, columns: &[&str]) -> Result<Vec<Datum>> {
    let view = super::find(PG_CATALOG_OID, "pg_index").expect("pg_index is described");
    let position = |name: &&str| view.columns.iter().position(|(own, _)| own == name).expect("a column of pg_index");
    let positions: Vec<usize> = columns.iter().map(position).collect();
    let mut rows = Rows::new(view, &positions, None);
    add_index(context, index, &mut rows)?;
    Ok(rows.finish()?.remove(0))
}

fn add_index(context: &SystemContext<'_>, index: &TableIndex, rows: &mut Rows<'_>) -> Result<()> {
    let table = &index.table;
    let columns = index.columns();
    let valid =
        index.index.as_ref().is_none_or(|index| index.valid) && context.catalog.is_index_complete(table, index.oid());
    let data_type = |column: &crate::IndexColumn| index.attribute(column).1;
    // An expression has no attribute number: 0.
    let attribute = |column: &crate::IndexColumn| match column.expression() {
        Some(_) => 0,
        None => column.column as i16 + 1,
    };
    let included = index.included().iter().map(|at| *at as i16 + 1);
    let definition = index.index.as_ref();
    let show = |definition| context.deparse(|shown| shown.expression(definition, Some(table), false));
    let keys = definition.iter().flat_map(|index| &index.expressions).map(|key| show(&key.definition));
    let keys = keys.collect::<Result<Vec<_>>>()?;
    let expressions = (!keys.is_empty()).then(|| keys.join(", "));
    let predicate = definition.and_then(|index| index.predicate.as_ref()).map(show).transpose()?;
    let option = |column: &crate::IndexColumn| i16::from(column.descending) | i16::from(column.nulls_first) << 1;
    row!(rows,
        indexrelid: index.oid(), indrelid: table.oid,
        indnatts: (columns.len() + index.included().len()) as i16,
        indnkeyatts: columns.len() as i16, indisunique: index.unique(), indisprimary: index.is_primary(),
        indnullsnotdistinct: definition.is_some_and(|index| index.nulls_not_distinct),
        indimmediate: !index.deferral().is_deferrable(), indisexclusion: index.is_exclusion(),
        indisclustered: table.marks.clustered == Some(index.oid()),
        indisreplident: table.marks.replica_identity == crate::ReplicaIdentity::Index(index.oid()), indisvalid: valid,
        indisready: index.index.as_ref().is_none_or(|index| !index.is_unchecked())
            && !table.marks.unready.contains(&index.oid()),
        indislive: true, indkey: int2_vector(columns.iter().map(attribute).chain(included)),
        indcollation: oid_vector((0..columns.len()).map(|at| index.collation(at, context.catalog.type_collation(data_type(&columns[at])).unwrap_or(0)))),
        indclass: oid_vector((0..columns.len()).map(|at| match definition.filter(|index| !index.is_by_value() && !index.is_prefix(at)) {
            Some(inverted) => crate::OperatorClass::of_column(inverted, table, at).map_or(0, |class| class.oid),
            None => operator_class(data_type(&columns[at]), index.class(at)),
        })),
        indoption: int2_vector(columns.iter().map(option)), indexprs: expressions,
        indpred: predicate);
    Ok(())
}

/// Returns the value of `pg_constraint.conexclop`.
fn exclusion_operators(index: &TableIndex) -> alluvium_types::Datum {
    let Some(definition) = index.index.as_ref().filter(|definition| definition.is_exclusion()) else {
        return alluvium_types::Datum::Null;
    };
    super::rows::oid_array(definition.columns.iter().zip(&definition.exclusion).map(|(column, symbol)| {
        let data_type = index.attribute(column).1;
        let resolved = Overloads::builtin(symbol).operator(Some(data_type), data_type).ok();
        resolved.and_then(|found| implemented_operator(symbol, found.function.args())).map_or(0, |found| found.oid)
    }))
}

/// Returns the operators of a foreign key's columns. For each, they compare a referenced with a referencing value, two referenced
/// values, and two referencing values.
fn foreign_key_operators(table: &Table, parent: &Table, key: &ForeignKey) -> Vec<[Oid; 3]> {
    let of_column = |at: usize| {
        let symbol = if key.has_period && at + 1 == key.columns.len() { "&&" } else { "=" };
        let operand = |column: &Column| {
            let data_type = column.data_type.beneath();
            Some(Overloads::builtin(symbol).operator(Some(data_type), data_type).ok()?.function.args()[0])
        };
        let operator = |left, right| Some(implemented_operator(symbol, &[left?, right?])?.oid);
        let referenced = operand(&parent.columns[key.parent_columns[at]]);
        let referencing = operand(&table.columns[key.columns[at]]);
        let of_parent = operator(referenced, referenced).unwrap_or(0);
        match operator(referenced, referencing).zip(operator(referencing, referencing)) {
            Some((across, of_child)) => [across, of_parent, of_child],
            // The referencing values are converted to the referenced type.
            None => [of_parent; 3],
        }
    };
    (0..key.columns.len()).map(of_column).collect()
}

fn pg_constraint(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for custom in context.custom_types() {
        if let Some(constraint) = custom.domain().and_then(|domain| domain.not_null.as_ref()) {
            row!(rows,
                oid: constraint.oid, conname: &constraint.name, connamespace: custom.schema, contype: "n",
                conenforced: true, convalidated: true, contypid: custom.oid, confupdtype: " ", confdeltype: " ",
                confmatchtype: " ", conislocal: true);
        }
        for check in custom.domain().into_iter().flat_map(|domain| &domain.checks) {
            let condition = context.deparse(|shown| shown.expression(&check.expression, None, false))?;
            row!(rows,
                oid: check.oid, conname: &check.name, connamespace: custom.schema, contype: "c", convalidated: !check.not_valid,
                contypid: custom.oid, confupdtype: " ", confdeltype: " ", confmatchtype: " ", conislocal: true,
                conbin: condition, conenforced: true);
        }
    }
    for table in context.tables() {
        for (at, constraint) in table.not_nulls() {
            let parents = context.catalog.inherited_not_nulls(table, &table.columns[at].name).count();
            row!(rows,
                oid: constraint.oid, conname: &constraint.name, connamespace: table.schema, contype: "n",
                conenforced: true, convalidated: !constraint.not_valid, conrelid: table.oid, confupdtype: " ",
                confdeltype: " ", confmatchtype: " ", conislocal: !constraint.is_inherited, coninhcount: parents as i16,
                connoinherit: constraint.no_inherit, conkey: int2_array([at as i16 + 1]));
        }
        for index in indexes_of(table) {
            let Some(oid) = index.constraint_oid() else { continue };
            row!(rows,
                oid: oid, conname: index.name(), connamespace: table.schema,
                conexclop: exclusion_operators(&index),
                conenforced: true, conperiod: index.is_exclusion() && index.is_key_constraint(),
                contype: if !index.is_key_constraint() { "x" } else if index.is_primary() { "p" } else { "u" },
                condeferrable: index.deferral().is_deferrable(),
                condeferred: index.deferral() == Deferral::Deferred, convalidated: true, conrelid: table.oid,
                conindid: index.oid(), confupdtype: " ", confdeltype: " ", confmatchtype: " ", conislocal: true,
            connoinherit: true,
            conkey: int2_array(index.columns().iter().map(|key| key.expression().map_or(key.column as i16 + 1, |_| 0))));
            let whole = table.attached_to(index.oid()).and_then(|whole| context.catalog.index_by_oid(whole));
            whole.and_then(|whole| whole.constraint_oid()).into_iter().for_each(|whole| mark_attached(rows, whole));
        }
        for check in &table.checks {
            let columns: Vec<i16> = check.expression.columns().map(|at| at as i16 + 1).collect();
            let condition = context.deparse(|shown| shown.expression(&check.expression, Some(table), false))?;
            row!(rows,
                oid: check.oid, conname: &check.name, connamespace: table.schema, contype: "c", convalidated: !check.not_valid,
                conrelid: table.oid, confupdtype: " ", confdeltype: " ", confmatchtype: " ", conislocal: !table.inheritance.inherited_checks.contains(&check.oid),
                coninhcount: context.catalog.check_inheritance_count(table, &check.name) as i16,
                connoinherit: table.inheritance.private_checks.contains(&check.oid),
                conkey: int2_array(columns), conbin: condition, conenforced: !check.not_enforced);
        }
        for (trigger, constraint) in table.triggers.iter().filter_map(|trigger| Some((trigger, trigger.constraint?))) {
            row!(rows,
                oid: constraint.oid, conname: &trigger.name, connamespace: table.schema, contype: "t",
                condeferrable: constraint.deferral.is_deferrable(), condeferred: constraint.deferral == Deferral::Deferred,
                convalidated: true, conrelid: table.oid, confupdtype: " ", confdeltype: " ", confmatchtype: " ",
                conislocal: true, connoinherit: true, conenforced: true);
        }
        for key in &table.foreign_keys {
            let parent = context.catalog.table(key.parent);
            let operators = std::cell::LazyCell::new(|| parent.map(|parent| foreign_key_operators(table, parent, key)));
            let listed = |kind: usize| super::rows::oid_array(operators.iter().flatten().map(|column| column[kind]));
            row!(rows,
                oid: key.oid, conname: &key.name, connamespace: table.schema, contype: "f",
                conenforced: !key.not_enforced, conperiod: key.has_period,
                condeferrable: key.deferral.is_deferrable(), condeferred: key.deferral == Deferral::Deferred,
                convalidated: !key.not_valid, conrelid: table.oid, conindid: key.parent_index, confrelid: key.parent,
                confupdtype: key.on_update.letter(), confdeltype: key.on_delete.letter(),
                confmatchtype: if key.match_full { "f" } else { "s" }, conislocal: true, connoinherit: true,
                conkey: int2_array(key.columns.iter().map(|column| *column as i16 + 1)),
                confdelsetcols: match key.set_columns.as_slice() {
                    [] => Datum::Null,
                    columns => int2_array(columns.iter().map(|column| *column as i16 + 1)),
                },
                confkey: int2_array(key.parent_columns.iter().map(|column| *column as i16 + 1)),
                conpfeqop: listed(0), conppeqop: listed(1), conffeqop: listed(2));
            rows.amend("connoinherit", Datum::Bool(!table.is_partitioned()));
            table.attached_to(key.oid).into_iter().for_each(|whole| mark_attached(rows, whole));
        }
    }
    Ok(())
}

/// Marks the last row of `pg_constraint` as a partition's child of the parent constraint `whole`.
fn mark_attached(rows: &mut Rows<'_>, whole: Oid) {
    rows.amend("conparentid", Datum::Oid(whole));
    rows.amend("conislocal", Datum::Bool(false));
    rows.amend("coninhcount", Datum::Int2(1));
    rows.amend("connoinherit", Datum::Bool(false));
}

fn pg_sequence(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for sequence in context.sequences() {
        row!(rows,
            seqrelid: sequence.oid, seqtypid: sequence.data_type.oid(), seqstart: sequence.start,
            seqincrement: sequence.increment, seqmax: sequence.max, seqmin: sequence.min, seqcache: sequence.cache,
            seqcycle: sequence.cycle);
    }
    Ok(())
}

fn pg_rewrite(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for view in context.defined_relations() {
        let query = query_tree(if let Relation::View(view) = &view { &view.origins } else { &[] });
        row!(rows,
            oid: derived_oid(view.oid(), 0), rulename: "_RETURN", ev_class: view.oid(), ev_type: "1", ev_enabled: "O",
            is_instead: true, ev_qual: "<>", ev_action: query);
    }
    Ok(())
}

/// A view's query in the form of PostgreSQL's node trees, with only the origins of its columns. PostgREST reads these to find the
/// keys of views.
fn query_tree(origins: &[Option<(Oid, i16)>]) -> String {
    let entry = |(number, origin): (usize, &Option<(Oid, i16)>)| {
        let (table, column) = origin.unwrap_or_default();
        format!("{{TARGETENTRY :expr <> :resno {number} :resorigtbl {table} :resorigcol {column} :resjunk false}}")
    };
    let entries: Vec<String> = (1..).zip(origins).map(entry).collect();
    let list = if entries.is_empty() { "<>".to_owned() } else { format!("({})", entries.join(" ")) };
    format!("({{QUERY :commandType 1 :targetList {list} :override 0}})")
}

/// The comment of the schema `public` in a new database.
pub(crate) const PUBLIC_SCHEMA_COMMENT: &str = "standard public schema";

/// Returns whether the comments on the objects of a catalog are in `pg_shdescription`, and not in `pg_description`.
pub(crate) fn is_shared(class: Oid) -> bool {
    class == class::DATABASE || class == class::ROLE
}

fn pg_description(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    // A new database has this one, and pg_dump leaves it out.
    if context.catalog.comment(class::SCHEMA, PUBLIC_SCHEMA_OID, 0).is_none() {
        row!(rows,
            objoid: PUBLIC_SCHEMA_OID, classoid: class::SCHEMA, objsubid: 0i32, description: PUBLIC_SCHEMA_COMMENT);
    }
    if context.wants_system_oids() {
        for (class, object, text) in super::text_search::descriptions() {
            row!(rows, objoid: object, classoid: class, objsubid: 0i32, description: text);
        }
    }
    let with_options = context.comments_with_options();
    let plain = context
        .comments()
        .filter(|(class, object, ..)| !is_shared(*class) && !with_options.contains_key(&(*class, *object)));
    for ((class, object), text) in &with_options {
        row!(rows, objoid: *object, classoid: *class, objsubid: 0i32, description: text);
    }
    for (class, object, sub, text) in plain {
        row!(rows, objoid: object, classoid: class, objsubid: sub, description: text);
    }
    super::large_objects::add_descriptions(context, rows)
}

fn pg_shdescription(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (class, object, _, text) in context.catalog.comments().filter(|(class, ..)| is_shared(*class)) {
        row!(rows, objoid: object, classoid: class, description: text);
    }
    Ok(())
}

fn pg_statistic(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.tables() {
        let Some(statistics) = &table.statistics else { continue };
        for (at, column) in
            statistics.columns.iter().enumerate().take(table.columns.len()).filter(|(_, column)| column.is_known())
        {
            row!(rows,
                starelid: table.oid, staattnum: at as i16 + 1, stanullfrac: column.null_fraction as f32,
                stawidth: column.width_bytes.unwrap_or(0).cast_signed(), stadistinct: column.distinct as f32,
                stakind1: if column.common.is_empty() { 0i16 } else { 1 },
                stakind2: if column.histogram.is_empty() { 0i16 } else { 2 },
                stanumbers1: super::rows::float4_array(column.common.iter().map(|(_, share)| *share as f32)),
                stainherit: table.is_partitioned());
            if let Some(correlation) = column.correlation {
                rows.amend("stakind3", Datum::Int2(3));
                rows.amend("stanumbers3", super::rows::float4_array([correlation]));
            }
        }
    }
    Ok(())
}
