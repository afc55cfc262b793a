//! Views of `information_schema` about composite types.

use alluvium_base::error::Result;

use super::{home_schema, schema, shown_collation, sizes, type_name};
use crate::system::SystemContext;
use crate::system::rows::{Rows, row, system_views};

system_views! {
    attributes,
    user_defined_types,
}

fn attributes(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    for found in context.catalog.custom_types() {
        for (at, attribute) in found.composite().into_iter().flat_map(|composite| composite.live_attributes()) {
            let data_type = attribute.data_type;
            let sizes = sizes(data_type);
            let collation = shown_collation(context, attribute.collation, data_type);
            let home = home_schema(context, data_type);
            let kind = if data_type.is_domain() { "USER-DEFINED".to_owned() } else { type_name(data_type) };
            row!(rows,
                udt_catalog: database, udt_schema: schema(context, found.schema), udt_name: &found.name,
                attribute_name: &attribute.name, ordinal_position: at as i32 + 1, is_nullable: "YES", data_type: kind,
                character_maximum_length: sizes.characters, character_octet_length: sizes.octets,
                collation_catalog: collation.is_some().then_some(database),
                collation_schema: collation.map(|found| schema(context, found.schema)),
                collation_name: collation.map(|found| &found.name),
                numeric_precision: sizes.precision, numeric_precision_radix: sizes.radix, numeric_scale: sizes.scale,
                datetime_precision: sizes.digits, attribute_udt_catalog: database, attribute_udt_schema: home,
                interval_type: sizes.fields,
                attribute_udt_name: data_type.internal_name(context.eval), dtd_identifier: (at + 1).to_string(),
                is_derived_reference_attribute: "NO");
        }
    }
    Ok(())
}

fn user_defined_types(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for found in context.catalog.custom_types().filter(|found| found.composite().is_some()) {
        row!(rows,
            user_defined_type_catalog: context.database_name(), user_defined_type_schema: schema(context, found.schema),
            user_defined_type_name: &found.name, user_defined_type_category: "STRUCTURED", is_instantiable: "YES");
    }
    Ok(())
}
