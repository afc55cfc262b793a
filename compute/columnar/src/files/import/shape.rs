//! The types of the columns of a Parquet file.
//!
//! Arrow's reader drops the months of an INTERVAL, overflows on an INT96 before 1677 or after 2262, and refuses a whole batch for one
//! string that is not UTF-8. It is therefore given a schema in which these are plain bytes, and a [`Shape`] keeps their meaning.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use arrow::datatypes::{DataType, TimeUnit};
use parquet::basic::{ConvertedType, LogicalType, Type as Physical};
use parquet::schema::types::{ColumnDescriptor, Type, TypePtr};

/// The type of a column, or of a part of one.
pub(super) enum Shape {
    Leaf(Leaf),
    List(Box<Shape>),
    Struct(Vec<(String, Shape)>),
    /// Keys and values.
    Map(Box<[Shape; 2]>),
    /// The fields of a group of the type VARIANT.
    Variant(Vec<(String, Shape)>),
}

/// The meaning that a file gives a primitive column outside of the column's own Parquet type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Declared {
    Nothing,
    Duration(TimeUnit),
    Int128 {
        is_signed: bool,
    },
    /// The dictionary of the keys of a VARIANT.
    VariantMetadata,
    /// Spark has counted the column's dates in the Julian calendar before 1582.
    LegacyCalendar,
}

/// The meaning of a primitive column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Leaf {
    /// Only nulls.
    Null,
    Text,
    Json,
    Bytes,
    Uuid,
    Interval,
    /// A timestamp of Spark, Hive or Impala.
    Int96 {
        is_legacy: bool,
    },
    /// A date or an instant in Spark's legacy calendar. Holds the corresponding SQL type.
    Legacy(alluvium_types::DataType),
    /// An integer of Polars, in little-endian order.
    Int128 {
        is_signed: bool,
    },
    VariantMetadata,
    /// An integer that Arrow's metadata declares a duration.
    Duration(TimeUnit),
    /// A column that its Arrow type describes completely. Holds the corresponding SQL type.
    Plain(alluvium_types::DataType),
}

/// A schema in which strings, intervals and INT96 are plain bytes.
pub(super) fn as_bytes(of: &TypePtr) -> parquet::errors::Result<TypePtr> {
    let info = of.get_basic_info();
    if of.is_group() {
        let fields = of.get_fields().iter().map(as_bytes).collect::<Result<_, _>>()?;
        return Ok(Arc::new(Type::GroupType { basic_info: info.clone(), fields }));
    }
    let bytes = match (of.get_physical_type(), info.converted_type()) {
        (Physical::INT96, _) | (_, ConvertedType::INTERVAL) => {
            Type::primitive_type_builder(of.name(), Physical::FIXED_LEN_BYTE_ARRAY).with_length(12)
        }
        (_, ConvertedType::UTF8 | ConvertedType::JSON) => Type::primitive_type_builder(of.name(), Physical::BYTE_ARRAY),
        _ => return Ok(of.clone()),
    };
    bytes.with_repetition(info.repetition()).build().map(Arc::new)
}

/// Fails with 0A000 if a column has a logical type whose meaning is not implemented. Its physical parts would be wrong values.
pub(super) fn refuse_unknown_meaning(of: &Type) -> Result<()> {
    let name = match of.get_basic_info().logical_type_ref() {
        Some(LogicalType::File) => "FILE".to_owned(),
        Some(LogicalType::_Unknown { field_id }) => format!("number {field_id}"),
        _ if of.is_group() => return of.get_fields().iter().try_for_each(|field| refuse_unknown_meaning(field)),
        _ => return Ok(()),
    };
    Err(SqlError::unsupported(format!("the Parquet type {name} of column \"{}\"", of.name())))
}

impl Shape {
    /// Determines the shape of a column from `read`, the type that the reader returns. `leaves` yields the primitive
    /// columns of the original schema, each with the meaning that the file declares. Fails with 0A000 for a type
    /// without an SQL counterpart.
    pub(super) fn of(
        read: &DataType,
        leaves: &mut dyn Iterator<Item = (&ColumnDescriptor, Declared)>,
    ) -> Result<Shape> {
        let unsupported = || SqlError::unsupported(format!("the Parquet type {read}"));
        Ok(match read {
            DataType::List(item) => Shape::List(Box::new(Shape::of(item.data_type(), leaves)?)),
            DataType::Struct(fields) => {
                let fields =
                    fields.iter().map(|field| Ok((field.name().clone(), Shape::of(field.data_type(), leaves)?)));
                let fields: Vec<_> = fields.collect::<Result<_>>()?;
                let is_variant = fields.iter().any(|(_, field)| matches!(field, Shape::Leaf(Leaf::VariantMetadata)));
                if is_variant { Shape::Variant(fields) } else { Shape::Struct(fields) }
            }
            DataType::Map(entry, _) => match entry.data_type() {
                DataType::Struct(pair) if pair.len() == 2 => Shape::Map(Box::new([
                    Shape::of(pair[0].data_type(), leaves)?,
                    Shape::of(pair[1].data_type(), leaves)?,
                ])),
                _ => return Err(unsupported()),
            },
            _ => {
                let leaf = leaves.next().and_then(|(column, declared)| Leaf::of(read, column, declared));
                Shape::Leaf(leaf.ok_or_else(unsupported)?)
            }
        })
    }
}

impl Leaf {
    fn of(read: &DataType, column: &ColumnDescriptor, declared: Declared) -> Option<Leaf> {
        use alluvium_types::DataType as Sql;
        let is_legacy = declared == Declared::LegacyCalendar;
        Some(match (read, column.converted_type()) {
            (DataType::Null, _) => Leaf::Null,
            _ if column.physical_type() == Physical::INT96 => Leaf::Int96 { is_legacy },
            (_, ConvertedType::INTERVAL) => Leaf::Interval,
            (_, ConvertedType::UTF8 | ConvertedType::ENUM) => Leaf::Text,
            (_, ConvertedType::JSON) => Leaf::Json,
            (DataType::FixedSizeBinary(16), _) if column.logical_type_ref() == Some(&LogicalType::Uuid) => Leaf::Uuid,
            (DataType::FixedSizeBinary(16), _) if let Declared::Int128 { is_signed } = declared => {
                Leaf::Int128 { is_signed }
            }
            (DataType::Binary, _) if declared == Declared::VariantMetadata => Leaf::VariantMetadata,
            (DataType::Date32, _) if is_legacy => Leaf::Legacy(Sql::DATE),
            (DataType::Timestamp(_, Some(_)), _) if is_legacy => Leaf::Legacy(Sql::TIMESTAMPTZ),
            (DataType::Binary | DataType::FixedSizeBinary(_), _) => Leaf::Bytes,
            (DataType::Int64, _) if let Declared::Duration(unit) = declared => Leaf::Duration(unit),
            _ => Leaf::Plain(match read {
                DataType::Boolean => Sql::BOOL,
                DataType::Int8 | DataType::UInt8 | DataType::Int16 => Sql::INT2,
                DataType::UInt16 | DataType::Int32 => Sql::INT4,
                DataType::UInt32 | DataType::Int64 => Sql::INT8,
                DataType::UInt64 | DataType::Decimal128(_, 0..) | DataType::Decimal256(_, 0..) => Sql::NUMERIC,
                DataType::Float16 | DataType::Float32 => Sql::FLOAT4,
                DataType::Float64 => Sql::FLOAT8,
                DataType::Date32 => Sql::DATE,
                DataType::Time32(_) | DataType::Time64(_) => Sql::TIME,
                DataType::Timestamp(_, None) => Sql::TIMESTAMP,
                DataType::Timestamp(_, Some(_)) => Sql::TIMESTAMPTZ,
                _ => return None,
            }),
        })
    }
}
