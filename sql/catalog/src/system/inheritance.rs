//! System catalogs of hierarchies: `pg_inherits` and `pg_partitioned_table`.

use alluvium_base::error::Result;

use super::SystemContext;
use super::operator_classes::{HASH_ENUM_CLASS, operator_class};
use super::relations::type_layout;
use super::rows::{Rows, int2_vector, oid_vector, row, system_views};
use crate::{KeyPart, KeySource, PartitionStrategy};

system_views! {
    pg_inherits,
    pg_partitioned_table,
}

fn pg_inherits(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.tables() {
        for (number, parent) in (1i32..).zip(&table.inheritance.parents) {
            row!(rows, inhrelid: table.oid, inhparent: *parent, inhseqno: number);
        }
        for (part, whole) in
            table.inheritance.attached.iter().filter(|(part, _)| context.catalog.index_by_oid(*part).is_some())
        {
            row!(rows, inhrelid: *part, inhparent: *whole, inhseqno: 1i32);
        }
    }
    Ok(())
}

fn pg_partitioned_table(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.tables() {
        let (Some(key), Some(set)) = (&table.inheritance.key, context.catalog.partitions(table.oid)) else { continue };
        let column = |part: &KeyPart| match part.source {
            KeySource::Column(position) => Some(position),
            KeySource::Expression(_) => None,
        };
        let collation = |part: &KeyPart| {
            let of_column = || context.catalog.column_collation(&table.columns[column(part)?]);
            part.collation.or_else(of_column).unwrap_or(type_layout(part.data_type).2)
        };
        // pg_dump looks for hashed enums: their rows must be routed again when they are restored.
        let class = |part: &KeyPart| match key.strategy {
            PartitionStrategy::Hash if part.data_type.is_enum() => HASH_ENUM_CLASS,
            _ => operator_class(part.data_type, part.class.as_deref()),
        };
        let shown = key
            .definitions()
            .map(|definition| context.deparse(|shown| shown.expression(definition, Some(table), false)));
        let shown = shown.collect::<Result<Vec<_>>>()?;
        row!(rows,
            partrelid: table.oid, partstrat: &key.strategy.name()[..1], partnatts: key.parts.len() as i16,
            partdefid: set.default_partition().map_or(0, |number| set.members()[number].0),
            partattrs: int2_vector(key.parts.iter().map(|part| column(part).map_or(0, |at| at as i16 + 1))),
            partclass: oid_vector(key.parts.iter().map(class)), partcollation: oid_vector(key.parts.iter().map(collation)),
            partexprs: (!shown.is_empty()).then(|| shown.join(", ")));
    }
    Ok(())
}
