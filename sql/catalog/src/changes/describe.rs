//! The making of a [`Description`] from the catalog.

use alluvium_base::error::{Result, SqlError};
use alluvium_types::DataType;
use alluvium_types::functions::EvalContext;
use alluvium_types::text::quote_identifier;

use super::description::{AncestorDescription, ColumnDescription, Description, Enums, Publishing, TableDescription};
use crate::stored::Deparser;
use crate::{Catalog, Published, ReplicaIdentity, Table};

/// `attnum` of the column at a position.
fn number(position: usize) -> u16 {
    position as u16 + 1
}

impl Description {
    /// The description of a table with the publications that cover it.
    pub fn new(table: &Table, published: &[Published<'_>], catalog: &Catalog, eval: &EvalContext) -> Result<Self> {
        let own = describe_table(table, published, catalog, eval)?;
        let levels = published.iter().map(|by| by.level).max().unwrap_or(0);
        let mut ancestors = Vec::new();
        for above in catalog.ancestors(table.oid).into_iter().take(levels) {
            let table = describe_table(above, published, catalog, eval)?;
            let position = |column: &ColumnDescription| own.columns.iter().position(|other| other.name == column.name);
            let positions = table.columns.iter().map(position).collect::<Option<Vec<_>>>();
            let positions = positions.ok_or_else(|| SqlError::internal("a partition lacks a column of its parent"))?;
            ancestors.push(AncestorDescription { table, positions });
        }
        let publications = published.iter().map(|by| Publishing {
            oid: by.publication.oid,
            name: by.publication.name.clone(),
            actions: by.publication.actions,
            level: by.level,
            columns: (by.columns().is_some() || by.publication.publishes_generated)
                .then(|| by.sent_columns().into_iter().map(number).collect()),
            has_filter: by.filter().is_some(),
        });
        Ok(Self { table: own, ancestors, publications: publications.collect() })
    }
}

fn describe_table(
    table: &Table,
    published: &[Published<'_>],
    catalog: &Catalog,
    eval: &EvalContext,
) -> Result<TableDescription> {
    let identity = table.published_identity(published);
    let path = ["public".to_owned()];
    let key = table.replica_identity_index().map(|(_, columns)| columns).unwrap_or_default();
    let deparser = Deparser { catalog, search_path: &path, eval };
    let mut columns = Vec::new();
    for (position, column) in table.live_columns() {
        let types = catalog.objects_in([column.data_type]).into_iter().filter_map(|oid| catalog.custom_type(oid));
        let labels = types.filter(|found| !found.labels().is_empty()).map(|found| (found.oid, found.labels().to_vec()));
        let mut primary = table.indexes.iter().filter(|index| index.primary).flat_map(|index| &index.columns);
        let default = column.default.as_ref().map(|default| deparser.expression(default, Some(table), false));
        columns.push(ColumnDescription {
            name: column.name.clone(),
            number: number(position),
            data_type: column.data_type,
            type_name: type_name(column.data_type, catalog, &path),
            base_type: base_type(column.data_type, catalog),
            is_identity: identity == ReplicaIdentity::Full || key.contains(&position),
            is_primary_key: table.primary_key.as_ref().is_some_and(|key| key.columns.contains(&position))
                || primary.any(|indexed| indexed.column == position),
            is_generated: column.generated.is_some(),
            is_virtual: column.is_virtual,
            not_null: column.not_null.is_some(),
            default: default.transpose()?,
            shape: column.shape.as_deref().cloned(),
            enums: Enums { labels: labels.collect(), ..Enums::default() },
        });
    }
    let schema = catalog.schema_name(table.schema).unwrap_or_default().to_owned();
    Ok(TableDescription { oid: table.oid, schema, name: table.name.clone(), identity, columns })
}

fn type_name(data_type: DataType, catalog: &Catalog, path: &[String]) -> String {
    if let Some(name) = catalog.custom_type_name(data_type.custom, path) {
        return if data_type.array && !data_type.is_domain() { format!("{name}[]") } else { name };
    }
    match data_type.extension().and_then(|extension| catalog.extension_qualifier(extension, path)) {
        Some(schema) => format!("{}.{}", quote_identifier(schema), data_type.builtin_name()),
        None => data_type.builtin_name(),
    }
}

fn base_type(data_type: DataType, catalog: &Catalog) -> Option<(String, String)> {
    if data_type.custom == 0 && data_type.extension().is_none() {
        return None;
    }
    let base = std::iter::successors(Some(data_type), |domain| catalog.base_of_domain(*domain)).last()?;
    let (schema, name) = match catalog.type_address(base.custom) {
        Some((schema, name)) => (schema, if base.array { format!("_{name}") } else { name.to_owned() }),
        None => (catalog.schema_of_builtin(base.extension())?, base.builtin_internal_name()),
    };
    Some((catalog.schema_name(schema)?.to_owned(), name))
}
