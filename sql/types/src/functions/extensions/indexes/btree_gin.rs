//! The extension `btree_gin`: GIN operator classes whose one term is the value.

use crate::functions::extensions::AvailableExtension;

/// Defines the operator classes of an access method that index the values of these types as they are.
macro_rules! scalar_classes {
    ($method:literal: $($base:ident $name:literal,)*) => {
        &[$(crate::functions::extensions::ClassDefinition::new($method, $name, crate::DataType::new(crate::BaseType::$base), crate::functions::extensions::ClassEntries::Scalar),)*]
    };
}
pub(super) use scalar_classes;

/// The extension `btree_gin`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    operator_classes: scalar_classes! { "gin":
        Int2 "int2_ops", Int4 "int4_ops", Int8 "int8_ops", Float4 "float4_ops", Float8 "float8_ops",
        Numeric "numeric_ops", Money "money_ops", Oid "oid_ops", Bool "bool_ops", Text "text_ops",
        Bpchar "bpchar_ops", Bytea "bytea_ops", Date "date_ops", Time "time_ops", Timetz "timetz_ops",
        Timestamp "timestamp_ops", Timestamptz "timestamptz_ops", Interval "interval_ops", Uuid "uuid_ops",
        Enum "enum_ops", Inet "inet_ops", Cidr "cidr_ops", Macaddr "macaddr_ops", Macaddr8 "macaddr8_ops",
        Bit "bit_ops", Varbit "varbit_ops", Varchar "varchar_ops", Name "name_ops", InternalChar "char_ops",
    },
    ..AvailableExtension::new("btree_gin", "1.3", "support for indexing common datatypes in GIN")
};
