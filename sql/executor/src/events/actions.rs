//! The SQL statements of referential actions, and the values of their parameters. The session plans and runs them.

use alluvium_catalog::{Catalog, ForeignKeyAction, Table};
use alluvium_types::cast::cast;
use alluvium_types::functions::EvalContext;
use alluvium_types::text::quote_identifier;
use alluvium_types::{BaseType, DataType, Datum};

use super::TakenKey;
use crate::table::ForeignKeyAccess;

/// The values to look for in the referencing columns, with their types; `None`: no row can have them.
pub fn wanted_values(
    access: &ForeignKeyAccess,
    old: &[Datum],
    eval: &EvalContext,
) -> Option<(Vec<Datum>, Vec<DataType>)> {
    let integer = |data_type: DataType| matches!(data_type.base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8);
    let pairs = access.parent_types().zip(access.child_types()).zip(old);
    pairs
        .map(|((parent, child), value)| {
            let parent = parent.with_modifier(-1);
            let child = child.with_modifier(-1);
            // The column's own type, so that an index on it serves.
            if integer(parent) && integer(child) {
                // The cast fails only for a number that the referencing column cannot hold, so no row refers to it.
                return cast(value, parent, child, false, eval).ok().map(|value| (value, child));
            }
            Some((value.clone(), parent))
        })
        .collect::<Option<Vec<_>>>()
        .map(|pairs| pairs.into_iter().unzip())
}

/// The cast that makes a referencing column compare as the referenced one does, which is how its value was looked up. Empty where
/// plain equality means the same, so that an index on the column serves.
fn cast_to_parent(types: (DataType, DataType)) -> String {
    use BaseType::{Date, Int2, Int4, Int8, Text, Timestamp, Timestamptz, Varchar};
    let (child, parent) = types;
    let families: [&[BaseType]; 3] = [&[Int2, Int4, Int8], &[Text, Varchar], &[Date, Timestamp, Timestamptz]];
    let related = families.iter().any(|family| family.contains(&child.base) && family.contains(&parent.base));
    if child.same_type(parent) || related && !parent.array {
        return String::new();
    }
    format!("::pg_catalog.{}", parent.beneath().builtin_internal_name())
}

/// Returns the COLLATE clause that gives a referencing column the same equality as the referenced key.
fn collate_clause(access: &ForeignKeyAccess, at: usize, catalog: &Catalog) -> String {
    if !catalog.has_collations() {
        return String::new();
    }
    let key = access.constraint();
    let own = catalog.column_collation(&access.child().columns[key.columns[at]]).and_then(|oid| catalog.collation(oid));
    match access.nondeterministic_collation(key.parent_columns[at], catalog).and_then(|oid| catalog.collation(oid)) {
        Some(found) => format!(" COLLATE {}", catalog.qualified_name(found.schema, &found.name)),
        None if own.is_some_and(|own| !own.deterministic) => " COLLATE pg_catalog.\"C\"".to_owned(),
        None => String::new(),
    }
}

/// Returns the SQL text of a referential action. Its parameters are the old key, followed by the new key.
/// `child` is the current definition of the referencing table.
pub fn action_statement(child: &Table, key: &TakenKey, action: ForeignKeyAction, catalog: &Catalog) -> String {
    let access = &*key.constraint;
    // Children do not inherit a foreign key; partitions do.
    let only = if catalog.is_parent(child) && !child.is_partitioned() { "ONLY " } else { "" };
    let table = format!("{only}{}", catalog.qualified_name(child.schema, &child.name));
    let names: Vec<String> =
        access.constraint().columns.iter().map(|column| quote_identifier(&child.columns[*column].name)).collect();
    let update = key.new.is_some();
    let list = |between: &str, item: &dyn Fn(usize, &str) -> String| {
        names.iter().enumerate().map(|(at, name)| item(at, name)).collect::<Vec<_>>().join(between)
    };
    let casts: Vec<String> = access.child_types().zip(access.parent_types()).map(cast_to_parent).collect();
    let filter = list(" AND ", &|at, name| {
        let is_gap = access.constraint().has_period && at + 1 == names.len() && !key.is_new_reference;
        let operator = if is_gap { "&&" } else { "=" };
        format!(
            "{name}{} OPERATOR(pg_catalog.{operator}) ${}{}",
            casts[at],
            at + 1,
            collate_clause(access, at, catalog)
        )
    });
    let width = names.len();
    match action {
        ForeignKeyAction::NoAction | ForeignKeyAction::Restrict => {
            format!("SELECT 1 FROM {table} WHERE {filter} FOR KEY SHARE")
        }
        ForeignKeyAction::Cascade if !update => format!("DELETE FROM {table} WHERE {filter}"),
        ForeignKeyAction::Cascade => {
            let set = list(", ", &|at, name| format!("{name} = ${}", width + at + 1));
            format!("UPDATE {table} SET {set} WHERE {filter}")
        }
        ForeignKeyAction::SetNull | ForeignKeyAction::SetDefault => {
            let key = access.constraint();
            let value = if action == ForeignKeyAction::SetNull { "NULL" } else { "DEFAULT" };
            let is_set = |column: &usize| update || key.set_columns.is_empty() || key.set_columns.contains(column);
            let set = names.iter().zip(&key.columns).filter(|(_, column)| is_set(column));
            let set = set.map(|(name, _)| format!("{name} = {value}")).collect::<Vec<_>>().join(", ");
            format!("UPDATE {table} SET {set} WHERE {filter}")
        }
    }
}
