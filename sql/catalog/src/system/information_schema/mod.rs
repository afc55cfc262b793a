//! `information_schema`: the standard's views of tables, columns, constraints and sequences.

pub(crate) mod composites;
pub(crate) mod domains;
mod implementation;
mod object_usage;
mod privileges;
pub(crate) mod routine_usage;
pub(crate) mod standard_functions;
pub(crate) mod standard_objects;
pub(crate) mod standard_routines;

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::{BaseType, DataType, Numeric};

use super::SystemContext;
use super::relations::indexes_of;
use super::rows::{Rows, row, system_views};
use crate::{Catalog, Deferral, Oid, Privilege, Relation, Table, View};

system_views! {
    information_schema_catalog_name = catalog_name,
    schemata,
    tables,
    columns,
    views,
    table_constraints,
    key_column_usage,
    constraint_column_usage,
    check_constraints,
    sequences,
    table_privileges = privileges::of_tables::<true>,
    role_table_grants = privileges::of_tables::<false>,
    enabled_roles,
    referential_constraints,
    view_table_usage,
}

pub(super) fn yes_or_no(truth: bool) -> &'static str {
    if truth { "YES" } else { "NO" }
}

pub(super) fn schema<'a>(context: &SystemContext<'a>, oid: Oid) -> &'a str {
    context.catalog.schema_name(oid).unwrap_or_default()
}

/// Returns the tables on which the current role has any privilege. Materialized views are omitted, because the SQL
/// standard does not define them.
pub(super) fn visible_tables<'a>(context: &SystemContext<'a>) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
    let reader = context.information().current_role();
    let catalog: &'a Catalog = context.catalog;
    context.tables().filter(move |table| table.materialized.is_none() && may_see(catalog, reader, table.oid))
}

fn may_see(catalog: &Catalog, reader: Oid, relation: Oid) -> bool {
    use Privilege::*;
    [Select, Insert, Update, Delete, Truncate, References, Trigger]
        .into_iter()
        .any(|privilege| catalog.has_any_column_privilege(reader, relation, privilege))
}

/// Returns the tables whose owner's rights the current role has.
fn owned_tables<'a>(context: &SystemContext<'a>) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
    let reader = context.information().current_role();
    let catalog: &'a Catalog = context.catalog;
    context.tables().filter(move |table| table.materialized.is_none() && catalog.acts_as(reader, table.owner))
}

/// Returns the tables that the current role owns, or on which it has a privilege other than SELECT.
fn changeable_tables<'a>(context: &SystemContext<'a>) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
    use Privilege::*;
    let reader = context.information().current_role();
    let catalog: &'a Catalog = context.catalog;
    context.tables().filter(move |table| {
        let is_held = |privilege| catalog.has_any_column_privilege(reader, table.oid, privilege);
        table.materialized.is_none()
            && (catalog.acts_as(reader, table.owner)
                || [Insert, Update, Delete, Truncate, References, Trigger].into_iter().any(is_held))
    })
}

/// Returns whether the current role owns a relation, or has a privilege on one of its columns.
fn may_see_column(context: &SystemContext<'_>, relation: Oid, owner: Oid, column: usize) -> bool {
    use Privilege::*;
    let reader = context.information().current_role();
    let is_held = |privilege| context.catalog.has_column_privilege(reader, relation, column, privilege);
    context.catalog.acts_as(reader, owner) || [Select, Insert, Update, References].into_iter().any(is_held)
}

/// Returns whether a type is a domain that is itself declared NOT NULL.
fn is_not_null_domain(context: &SystemContext<'_>, data_type: DataType) -> bool {
    let custom = context.catalog.custom_type(data_type.custom).filter(|_| data_type.is_domain());
    custom.and_then(|custom| custom.domain()).is_some_and(|domain| domain.not_null.is_some())
}

fn catalog_name(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    row!(rows, catalog_name: context.database_name());
    Ok(())
}

fn schemata(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let own = context.schemas().map(|schema| (schema.name.as_str(), schema.owner));
    let role = context.information().current_role();
    let may_use_toast = context.catalog.has_schema_privilege(role, crate::PG_TOAST_OID, crate::Privilege::Usage);
    let toast = may_use_toast.then_some(("pg_toast", 10));
    for (name, owner) in [("pg_catalog", 10), ("information_schema", 10)].into_iter().chain(toast).chain(own) {
        row!(rows,
            catalog_name: context.database_name(), schema_name: name, schema_owner: context.role_name(owner));
    }
    Ok(())
}

/// Returns, for each column of a view, whether it is updatable. An empty result means that no column is.
fn updatable_columns(context: &SystemContext<'_>, view: &Arc<View>) -> Vec<bool> {
    let view = Relation::View(view.clone());
    crate::relations::updatable::updatable_columns(context.catalog, &context.search_path(), &view).unwrap_or_default()
}

fn add_table(
    context: &SystemContext<'_>,
    rows: &mut Rows<'_>,
    schema: &str,
    name: &str,
    kind: &str,
    is_insertable: bool,
) {
    row!(rows,
        table_catalog: context.database_name(), table_schema: schema, table_name: name, table_type: kind,
        is_insertable_into: yes_or_no(is_insertable), is_typed: "NO");
}

fn tables(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in visible_tables(context) {
        add_table(context, rows, schema(context, table.schema), &table.name, "BASE TABLE", true);
        if let Some(found) = table.of_type.and_then(|oid| context.catalog.custom_type(oid)) {
            rows.amend("is_typed", alluvium_types::Datum::text("YES"));
            rows.amend("user_defined_type_catalog", alluvium_types::Datum::text(context.database_name()));
            rows.amend("user_defined_type_schema", alluvium_types::Datum::text(schema(context, found.schema)));
            rows.amend("user_defined_type_name", alluvium_types::Datum::text(&found.name));
        }
    }
    for view in visible_views(context) {
        let is_insertable = updatable_columns(context, view).contains(&true);
        add_table(context, rows, schema(context, view.schema), &view.name, "VIEW", is_insertable);
    }
    for view in context.system_views() {
        let kind = if view.is_table() { "BASE TABLE" } else { "VIEW" };
        add_table(context, rows, view.schema, view.name, kind, view.is_table());
    }
    Ok(())
}

fn visible_views<'a>(context: &SystemContext<'a>) -> impl Iterator<Item = &'a Arc<View>> + use<'a> {
    let reader = context.information().current_role();
    let catalog: &'a Catalog = context.catalog;
    context.views().filter(move |view| may_see(catalog, reader, view.oid))
}

/// Sizes of a type: characters and octets, numeric precision, radix and scale, fractional digits.
#[derive(Default)]
pub(super) struct Sizes {
    pub characters: Option<i32>,
    pub octets: Option<i32>,
    pub precision: Option<i32>,
    pub radix: Option<i32>,
    pub scale: Option<i32>,
    pub digits: Option<i32>,
    /// The fields of an interval type that names them, such as `DAY TO SECOND(3)`.
    pub fields: Option<String>,
}

pub(super) fn sizes(data_type: DataType) -> Sizes {
    let modifier = data_type.modifier;
    let integer = |precision| Sizes { precision: Some(precision), radix: Some(2), scale: Some(0), ..Sizes::default() };
    let float = |precision| Sizes { precision: Some(precision), radix: Some(2), ..Sizes::default() };
    if data_type.array {
        return Sizes::default();
    }
    match data_type.base {
        BaseType::Int2 => integer(16),
        BaseType::Int4 => integer(32),
        BaseType::Int8 => integer(64),
        BaseType::Float4 => float(24),
        BaseType::Float8 => float(53),
        BaseType::Numeric => {
            let (precision, scale) = Numeric::precision_and_scale(modifier).unzip();
            Sizes { precision, radix: Some(10), scale, ..Sizes::default() }
        }
        BaseType::Varchar | BaseType::Bpchar => {
            let characters = (modifier >= 4).then_some(modifier - 4);
            // A character of UTF-8 has at most four bytes.
            let octets = Some(characters.map_or(1 << 30, |count| count.saturating_mul(4)));
            Sizes { characters, octets, ..Sizes::default() }
        }
        BaseType::Bit | BaseType::Varbit => {
            Sizes { characters: (modifier >= 0).then_some(modifier), ..Sizes::default() }
        }
        BaseType::Text => Sizes { octets: Some(1 << 30), ..Sizes::default() },
        BaseType::Date => Sizes { digits: Some(0), ..Sizes::default() },
        BaseType::Interval => {
            let declared = alluvium_types::IntervalFields::of_modifier(modifier);
            let fields = declared.to_string().strip_prefix(' ').map(str::to_uppercase);
            Sizes { digits: Some(declared.precision().unwrap_or(6)), fields, ..Sizes::default() }
        }
        BaseType::Time | BaseType::Timetz | BaseType::Timestamp | BaseType::Timestamptz => {
            Sizes { digits: Some(if (0..=6).contains(&modifier) { modifier } else { 6 }), ..Sizes::default() }
        }
        _ => Sizes::default(),
    }
}

/// `data_type` of `information_schema.columns`.
pub(super) fn type_name(data_type: DataType) -> String {
    match data_type.base {
        _ if data_type.is_domain() => type_name(data_type.beneath()),
        _ if data_type.array => "ARRAY".to_owned(),
        _ if data_type.custom != 0 || data_type.extension().is_some() => "USER-DEFINED".to_owned(),
        _ => data_type.builtin_name(),
    }
}

/// The type that the `udt_` columns name: the base type of a domain.
pub(super) fn udt(context: &SystemContext<'_>, data_type: DataType) -> DataType {
    context.catalog.base_of_domain(data_type).unwrap_or(data_type)
}

/// Returns the value of `udt_schema`.
pub(super) fn type_schema<'a>(context: &SystemContext<'a>, data_type: DataType) -> &'a str {
    home_schema(context, udt(context, data_type))
}

/// The schema of a type, be it a user's, an extension's or built in.
pub(super) fn home_schema<'a>(context: &SystemContext<'a>, data_type: DataType) -> &'a str {
    let custom = context.catalog.type_address(data_type.custom).map(|(schema, _)| schema);
    let schema = custom.or_else(|| context.catalog.schema_of_builtin(data_type.extension()));
    schema.and_then(|schema| context.catalog.schema_name(schema)).unwrap_or("pg_catalog")
}

/// The collation of a column or domain, unless it is the default one.
pub(super) fn shown_collation<'a>(
    context: &'a SystemContext<'_>,
    declared: Option<crate::Oid>,
    data_type: DataType,
) -> Option<&'a crate::collation::Collation> {
    let oid = declared.or_else(|| context.catalog.type_collation(data_type))?;
    context.catalog.collation(oid).filter(|_| oid != crate::collation::DEFAULT)
}

fn columns(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    for table in visible_tables(context) {
        if !rows.admits("table_schema", schema(context, table.schema)) || !rows.admits("table_name", &table.name) {
            continue;
        }
        for (at, column) in table.live_columns() {
            if !rows.admits("column_name", &column.name) || !may_see_column(context, table.oid, table.owner, at) {
                continue;
            }
            let sizes = sizes(column.data_type);
            let domain = context.catalog.custom_type(column.data_type.custom).filter(|_| column.data_type.is_domain());
            let shown = context.deparse(|shown| shown.default_definition(table, column))?;
            let (default, generated) = if column.generated.is_some() { (None, shown) } else { (shown, None) };
            let identity = context.catalog.column_identity(table, column);
            let sequence = identity.and_then(|identity| context.catalog.sequence(identity.sequence));
            let collation = shown_collation(context, column.collation, column.data_type);
            row!(rows,
                table_catalog: database, table_schema: schema(context, table.schema), table_name: &table.name,
                column_name: &column.name, ordinal_position: at as i32 + 1, column_default: default,
                is_nullable: yes_or_no(column.not_null.is_none() && !is_not_null_domain(context, column.data_type)),
                data_type: type_name(column.data_type),
                character_maximum_length: sizes.characters, character_octet_length: sizes.octets,
                numeric_precision: sizes.precision, numeric_precision_radix: sizes.radix,
                numeric_scale: sizes.scale, datetime_precision: sizes.digits,
                interval_type: sizes.fields,
                collation_catalog: collation.is_some().then_some(database),
                collation_schema: collation.map(|found| schema(context, found.schema)),
                collation_name: collation.map(|found| &found.name),
                udt_catalog: database, udt_schema: type_schema(context, column.data_type),
                udt_name: udt(context, column.data_type).internal_name(context.eval), domain_catalog: domain.map(|_| database),
                domain_schema: domain.map(|found| schema(context, found.schema)),
                domain_name: domain.map(|found| &found.name),
                dtd_identifier: (at + 1).to_string(), is_self_referencing: "NO",
                is_identity: yes_or_no(identity.is_some()),
                identity_generation: identity.map(|identity| {
                    if identity.always { "ALWAYS" } else { "BY DEFAULT" }
                }),
                identity_start: sequence.map(|sequence| sequence.start.to_string()),
                identity_increment: sequence.map(|sequence| sequence.increment.to_string()),
                identity_maximum: sequence.map(|sequence| sequence.max.to_string()),
                identity_minimum: sequence.map(|sequence| sequence.min.to_string()),
                identity_cycle: sequence.map_or("NO", |sequence| yes_or_no(sequence.cycle)),
                is_generated: if column.generated.is_some() { "ALWAYS" } else { "NEVER" },
                generation_expression: generated, is_updatable: "YES");
        }
    }
    let own = visible_views(context).flat_map(|view| {
        let updatable = updatable_columns(context, view);
        let columns = view.columns.iter().enumerate();
        columns.filter(|(at, _)| may_see_column(context, view.oid, view.owner, *at)).map(
            move |(at, (name, data_type))| {
                let is_updatable = updatable.get(at) == Some(&true);
                let default = view.defaults.iter().find(|(known, _)| *known == at).map(|(_, default)| default);
                (
                    schema(context, view.schema),
                    view.name.as_str(),
                    (at, (name.as_str(), *data_type)),
                    is_updatable,
                    default,
                    is_not_null_domain(context, *data_type),
                )
            },
        )
    });
    let built_in = context.system_views().flat_map(|view| {
        view.columns
            .iter()
            .copied()
            .enumerate()
            .map(|column| (view.schema, view.name, column, false, None, view.not_null[column.0]))
    });
    for (schema, view, (at, (name, data_type)), is_updatable, default, not_null) in own.chain(built_in) {
        let sizes = sizes(data_type);
        row!(rows,
            column_default: default.map(|default| context.deparse(|shown| shown.expression(default, None, false))).transpose()?,
            table_catalog: database, table_schema: schema, table_name: view, column_name: name,
            ordinal_position: at as i32 + 1, is_nullable: yes_or_no(!not_null), data_type: type_name(data_type),
            character_maximum_length: sizes.characters, character_octet_length: sizes.octets,
            numeric_precision: sizes.precision, numeric_precision_radix: sizes.radix, numeric_scale: sizes.scale,
            datetime_precision: sizes.digits, udt_catalog: database, udt_schema: type_schema(context, data_type),
            interval_type: sizes.fields,
            udt_name: data_type.internal_name(context.eval), dtd_identifier: (at + 1).to_string(), is_self_referencing: "NO",
            is_identity: "NO", identity_cycle: "NO", is_generated: "NEVER", is_updatable: yes_or_no(is_updatable));
    }
    Ok(())
}

fn views(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for view in visible_views(context) {
        let check_option = match view.check_option() {
            None => "NONE",
            Some(false) => "LOCAL",
            Some(true) => "CASCADED",
        };
        let is_owner = context.catalog.acts_as(context.information().current_role(), view.owner);
        let is_updatable = yes_or_no(updatable_columns(context, view).contains(&true));
        row!(rows,
            table_catalog: context.database_name(), table_schema: schema(context, view.schema),
            table_name: &view.name,
            view_definition: context.deparse(|shown| shown.view_definition(view.oid, false))?.filter(|_| is_owner),
            check_option: check_option, is_updatable: is_updatable, is_insertable_into: is_updatable,
            is_trigger_updatable: yes_or_no(view.has_instead_of(crate::TriggerEvent::Update)),
            is_trigger_deletable: yes_or_no(view.has_instead_of(crate::TriggerEvent::Delete)),
            is_trigger_insertable_into: yes_or_no(view.has_instead_of(crate::TriggerEvent::Insert)));
    }
    Ok(())
}

fn view_table_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let reader = context.information().current_role();
    for view in context.views() {
        let used = view.query.relations().filter_map(|oid| context.catalog.relation_by_oid(oid));
        for relation in used.filter(|relation| context.catalog.acts_as(reader, relation.owner())) {
            row!(rows,
                view_catalog: context.database_name(), view_schema: schema(context, view.schema),
                view_name: &view.name, table_catalog: context.database_name(),
                table_schema: schema(context, relation.schema()), table_name: relation.name());
        }
    }
    Ok(())
}

fn table_constraints(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in changeable_tables(context) {
        let keys = indexes_of(table).filter(|index| index.is_key_constraint());
        let keys =
            keys.map(|index| (index.name().to_owned(), if index.is_primary() { "PRIMARY KEY" } else { "UNIQUE" }));
        let checks = table.checks.iter().map(|check| (check.name.clone(), "CHECK"));
        let deferral = |name: &str| {
            let key = table.foreign_keys.iter().find(|key| key.name == name).map(|key| key.deferral);
            let index = || table.indexes.iter().find(|index| index.name == name).map(|index| index.deferral);
            key.or_else(index).unwrap_or_default()
        };
        let yes = |holds: bool| if holds { "YES" } else { "NO" };
        let not_null = table.not_nulls().map(|(_, constraint)| (constraint.name.clone(), "CHECK"));
        let foreign = table.foreign_keys.iter().map(|key| (key.name.clone(), "FOREIGN KEY"));
        for (name, kind) in keys.chain(foreign).chain(checks).chain(not_null) {
            let deferral = deferral(&name);
            let not_enforced = table.checks.iter().any(|check| check.not_enforced && check.name == name)
                || table.foreign_keys.iter().any(|key| key.not_enforced && key.name == name);
            let nulls_not_distinct = table.indexes.iter().any(|index| index.nulls_not_distinct && index.name == name);
            row!(rows,
                constraint_catalog: context.database_name(), constraint_schema: schema(context, table.schema),
                constraint_name: name, table_catalog: context.database_name(),
                table_schema: schema(context, table.schema), table_name: &table.name, constraint_type: kind,
                is_deferrable: yes(deferral.is_deferrable()),
                initially_deferred: yes(deferral == Deferral::Deferred), enforced: yes(!not_enforced),
                nulls_distinct: (kind == "UNIQUE").then_some(yes(!nulls_not_distinct)));
        }
    }
    Ok(())
}

fn key_column_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in visible_tables(context) {
        let is_shown = |column: usize| may_see_column(context, table.oid, table.owner, column);
        for index in indexes_of(table).filter(|index| index.is_key_constraint()) {
            for (at, column) in index.columns().iter().enumerate().filter(|(_, column)| is_shown(column.column)) {
                row!(rows,
                    constraint_catalog: context.database_name(), constraint_schema: schema(context, table.schema),
                    constraint_name: index.name(), table_catalog: context.database_name(),
                    table_schema: schema(context, table.schema), table_name: &table.name,
                    column_name: &table.columns[column.column].name, ordinal_position: at as i32 + 1);
            }
        }
        for key in &table.foreign_keys {
            let unique = context.catalog.index_by_oid(key.parent_index).map(|index| index.columns());
            for (at, column) in key.columns.iter().enumerate().filter(|(_, column)| is_shown(**column)) {
                let place = unique.iter().flatten().position(|unique| unique.column == key.parent_columns[at]);
                row!(rows,
                    constraint_catalog: context.database_name(), constraint_schema: schema(context, table.schema),
                    constraint_name: &key.name, table_catalog: context.database_name(),
                    table_schema: schema(context, table.schema), table_name: &table.name,
                    column_name: &table.columns[*column].name, ordinal_position: at as i32 + 1,
                    position_in_unique_constraint: place.map(|place| place as i32 + 1));
            }
        }
    }
    Ok(())
}

fn constraint_column_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in owned_tables(context) {
        let mut add = |constraint: &str, column: &str| {
            row!(rows,
                table_catalog: context.database_name(), table_schema: schema(context, table.schema),
                table_name: &table.name, column_name: column, constraint_catalog: context.database_name(),
                constraint_schema: schema(context, table.schema), constraint_name: constraint);
        };
        // Of a foreign key the columns that it refers to.
        for (_, key) in context.catalog.references_to(table.oid) {
            key.parent_columns.iter().for_each(|column| add(&key.name, &table.columns[*column].name));
        }
        for index in indexes_of(table).filter(|index| index.is_key_constraint()) {
            index.columns().iter().for_each(|column| add(index.name(), &table.columns[column.column].name));
        }
        table.not_nulls().for_each(|(at, constraint)| add(&constraint.name, &table.columns[at].name));
        for check in &table.checks {
            check.expression.columns().for_each(|at| add(&check.name, &table.columns[at].name));
        }
    }
    Ok(())
}

fn referential_constraints(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in changeable_tables(context) {
        for key in &table.foreign_keys {
            let Some(index) = context.catalog.index_by_oid(key.parent_index) else { continue };
            // A unique index without a constraint has no name in the standard's sense.
            let unique = index.constraint_oid().map(|_| index.name());
            row!(rows,
                constraint_catalog: context.database_name(), constraint_schema: schema(context, table.schema),
                constraint_name: &key.name, unique_constraint_catalog: unique.map(|_| context.database_name()),
                unique_constraint_schema: unique.map(|_| schema(context, index.table.schema)),
                unique_constraint_name: unique, match_option: if key.match_full { "FULL" } else { "NONE" },
                update_rule: key.on_update.sql(), delete_rule: key.on_delete.sql());
        }
    }
    Ok(())
}

fn check_constraints(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let mut add = |namespace: crate::Oid, name: &str, clause: String| {
        row!(rows,
            constraint_catalog: context.database_name(), constraint_schema: schema(context, namespace),
            constraint_name: name, check_clause: clause);
    };
    for table in owned_tables(context) {
        for check in &table.checks {
            add(
                table.schema,
                &check.name,
                context.deparse(|shown| shown.expression(&check.expression, Some(table), false))?,
            );
        }
        for (at, constraint) in table.not_nulls() {
            add(table.schema, &constraint.name, format!("{} IS NOT NULL", table.columns[at].name));
        }
    }
    let reader = context.information().current_role();
    for custom in context.custom_types().filter(|custom| context.catalog.acts_as(reader, custom.owner)) {
        let Some(domain) = custom.domain() else { continue };
        for check in &domain.checks {
            add(custom.schema, &check.name, context.deparse(|shown| shown.expression(&check.expression, None, false))?);
        }
        if let Some(constraint) = &domain.not_null {
            add(custom.schema, &constraint.name, "VALUE IS NOT NULL".to_owned());
        }
    }
    Ok(())
}

fn sequences(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let reader = context.information().current_role();
    let is_visible =
        |oid| may_see(context.catalog, reader, oid) || context.catalog.has_privilege(reader, oid, Privilege::Usage);
    for sequence in context.sequences().filter(|sequence| !sequence.identity && is_visible(sequence.oid)) {
        let sizes = sizes(sequence.data_type);
        row!(rows,
            sequence_catalog: context.database_name(), sequence_schema: schema(context, sequence.schema),
            sequence_name: &sequence.name, data_type: sequence.data_type.builtin_name(), numeric_precision: sizes.precision,
            numeric_precision_radix: sizes.radix, numeric_scale: sizes.scale,
            start_value: sequence.start.to_string(), minimum_value: sequence.min.to_string(),
            maximum_value: sequence.max.to_string(), increment: sequence.increment.to_string(),
            cycle_option: yes_or_no(sequence.cycle));
    }
    Ok(())
}

fn enabled_roles(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let reader = context.information().current_role();
    for role in context.catalog.roles().filter(|role| context.catalog.acts_as(reader, role.oid)) {
        row!(rows, role_name: &role.name);
    }
    Ok(())
}
