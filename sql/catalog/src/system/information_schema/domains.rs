//! Views of `information_schema` about domains.

use alluvium_base::error::Result;

use super::{schema, sizes, type_name, type_schema, visible_tables, visible_views};
use crate::system::SystemContext;
use crate::system::rows::{Rows, row, system_views};
use crate::system::types::default_of_domain;

system_views! {
    column_domain_usage,
    domain_constraints,
    domains,
}

fn domains(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    for found in context.catalog.custom_types() {
        let Some(domain) = found.domain() else { continue };
        let sizes = sizes(domain.data_type);
        let collation = super::shown_collation(context, domain.collation, domain.data_type);
        let kind = if domain.data_type.is_domain() { "USER-DEFINED".to_owned() } else { type_name(domain.data_type) };
        row!(rows,
            domain_catalog: database, domain_schema: schema(context, found.schema), domain_name: &found.name,
            data_type: kind, character_maximum_length: sizes.characters,
            character_octet_length: sizes.octets, numeric_precision: sizes.precision,
            numeric_precision_radix: sizes.radix, numeric_scale: sizes.scale, datetime_precision: sizes.digits,
            interval_type: sizes.fields,
            domain_default: default_of_domain(context, domain)?, collation_catalog: collation.map(|_| database),
            collation_schema: collation.map(|found| schema(context, found.schema)),
            collation_name: collation.map(|found| &found.name),
            udt_catalog: database, udt_schema: type_schema(context, found.data_type()), udt_name: domain.data_type.internal_name(context.eval),
            dtd_identifier: "1");
    }
    Ok(())
}

fn domain_constraints(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    for found in context.catalog.custom_types() {
        let schema = schema(context, found.schema);
        for (_, name) in found.domain().into_iter().flat_map(|domain| domain.constraints()) {
            row!(rows,
                constraint_catalog: database, constraint_schema: schema, constraint_name: name,
                domain_catalog: database, domain_schema: schema, domain_name: &found.name, is_deferrable: "NO",
                initially_deferred: "NO");
        }
    }
    Ok(())
}

fn column_domain_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    let views = visible_views(context).map(|view| std::sync::Arc::new(view.as_table()));
    for table in visible_tables(context).cloned().chain(views) {
        for (_, column) in table.live_columns().filter(|(_, column)| column.data_type.is_domain()) {
            let Some(found) = context.catalog.custom_type(column.data_type.custom) else { continue };
            row!(rows,
                domain_catalog: database, domain_schema: schema(context, found.schema), domain_name: &found.name,
                table_catalog: database, table_schema: schema(context, table.schema), table_name: &table.name,
                column_name: &column.name);
        }
    }
    Ok(())
}
