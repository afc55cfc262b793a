//! The schema of a Parquet file. The library walks it by recursion, and gives each primitive column a copy of the names above it. So
//! it is built here, within limits for its depth and for those copies.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::supervision;
use parquet::basic::{ConvertedType, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::schema::types::{Type, TypePtr};

use super::thrift::{Kind, Reader, required, variant};
use super::{beyond_limit, guarded, invalid};

/// Deepest nesting of the groups of a schema.
pub(super) const MAX_DEPTH: usize = 64;
/// The maximum number of groups and primitive columns in a schema.
pub(super) const MAX_ELEMENTS: usize = 100_000;
/// The memory limit for the paths of all schema elements together. It also limits Arrow's schema with each shared part
/// expanded.
pub(super) const MAX_EXPANDED_BYTES: usize = 16 << 20;

/// A group or a primitive column. The footer lists them in depth-first order.
#[derive(Default)]
struct Element {
    name: String,
    physical: Option<Physical>,
    length: Option<i32>,
    repetition: Option<Repetition>,
    children: usize,
    converted: Option<ConvertedType>,
    scale: Option<i32>,
    precision: Option<i32>,
    logical: Option<LogicalType>,
}

/// Reads the list of elements, and returns the root.
pub(super) fn read(reader: &mut Reader<'_>, kind: Kind) -> Result<TypePtr> {
    let mut elements = Vec::new();
    reader.items(kind, |reader, kind| {
        if elements.len() == MAX_ELEMENTS {
            return Err(beyond_limit(format!("the schema of a Parquet file has more than {MAX_ELEMENTS} fields")));
        }
        Element::read(reader, kind).map(|element| elements.push(element))
    })?;
    let mut builder = Builder { elements: elements.into_iter(), expanded_bytes: 0 };
    let root = builder.next_type(0, 0)?;
    if builder.elements.len() > 0 {
        return Err(invalid("The schema has more than one root."));
    }
    Ok(root)
}

struct Builder {
    elements: std::vec::IntoIter<Element>,
    /// The memory needed for the full column paths of the schema elements read so far.
    expanded_bytes: usize,
}

impl Builder {
    /// The next element with its descendants. It has `depth` groups above it, whose names take `path_bytes`.
    fn next_type(&mut self, depth: usize, path_bytes: usize) -> Result<TypePtr> {
        supervision::poll()?;
        let element = self.elements.next().ok_or_else(|| invalid("The schema ends early."))?;
        let path_bytes = path_bytes + size_of::<String>() + element.name.len();
        self.expanded_bytes += path_bytes;
        if self.expanded_bytes > MAX_EXPANDED_BYTES {
            let message =
                format!("the paths of the fields of a Parquet file take more than {MAX_EXPANDED_BYTES} bytes");
            return Err(beyond_limit(message));
        }
        let converted = element.converted.unwrap_or(ConvertedType::NONE);
        if let Some(physical) = element.physical.filter(|_| depth > 0 && element.children == 0) {
            let column = Type::primitive_type_builder(&element.name, physical)
                .with_repetition(required(element.repetition, "repetition_type")?)
                .with_converted_type(converted)
                .with_logical_type(element.logical)
                .with_length(element.length.unwrap_or(-1))
                .with_precision(element.precision.unwrap_or(-1))
                .with_scale(element.scale.unwrap_or(-1));
            return guarded(|| column.build()).map(Arc::new);
        }
        if depth > MAX_DEPTH {
            return Err(invalid(format!("The schema has more than {MAX_DEPTH} levels.")));
        }
        let fields = (0..element.children).map(|_| self.next_type(depth + 1, path_bytes)).collect::<Result<_>>()?;
        let mut group = Type::group_type_builder(&element.name)
            .with_converted_type(converted)
            .with_logical_type(element.logical)
            .with_fields(fields);
        // Some writers give the root a repetition, which has no meaning.
        if depth > 0 {
            group = group.with_repetition(required(element.repetition, "repetition_type")?);
        }
        guarded(|| group.build()).map(Arc::new)
    }
}

impl Element {
    fn read(reader: &mut Reader<'_>, kind: Kind) -> Result<Element> {
        let mut element = Element::default();
        reader.fields(kind, |reader, field, kind| {
            match field {
                1 => element.physical = Some(variant(Physical::VARIANTS, |of| of as i32, reader.integer(kind)?)?),
                2 => element.length = Some(reader.integer(kind)?),
                3 => element.repetition = Some(variant(Repetition::VARIANTS, |of| of as i32, reader.integer(kind)?)?),
                4 => element.name = reader.text(kind)?,
                5 => element.children = reader.integer(kind)?,
                6 => element.converted = Some(variant(ConvertedType::VARIANTS, |of| of as i32, reader.integer(kind)?)?),
                7 => element.scale = Some(reader.integer(kind)?),
                8 => element.precision = Some(reader.integer(kind)?),
                10 => reader.fields(kind, |reader, field, kind| {
                    logical_type(reader, field, kind).map(|logical| element.logical = Some(logical))
                })?,
                _ => reader.skip(kind)?,
            }
            Ok(())
        })?;
        Ok(element)
    }
}

/// The variant of the union `LogicalType` that has the number `field`.
fn logical_type(reader: &mut Reader<'_>, field: i16, kind: Kind) -> Result<LogicalType> {
    let plain = match field {
        1 => LogicalType::String,
        2 => LogicalType::Map,
        3 => LogicalType::List,
        4 => LogicalType::Enum,
        5 => {
            let (scale, precision) = pair(reader, kind, Reader::integer, Reader::integer)?;
            return Ok(LogicalType::decimal(scale, precision));
        }
        6 => LogicalType::Date,
        7 | 8 => {
            let (is_utc, unit) = pair(reader, kind, Reader::boolean, time_unit)?;
            return Ok(if field == 7 { LogicalType::time(is_utc, unit) } else { LogicalType::timestamp(is_utc, unit) });
        }
        10 => {
            return match pair(reader, kind, Reader::integer, Reader::boolean)? {
                (bits @ (8 | 16 | 32 | 64), is_signed) => Ok(LogicalType::integer(bits, is_signed)),
                (bits, _) => Err(invalid(format!("An integer type has {bits} bits."))),
            };
        }
        11 => LogicalType::Unknown,
        12 => LogicalType::Json,
        13 => LogicalType::Bson,
        14 => LogicalType::Uuid,
        15 => LogicalType::Float16,
        // The parameters of these three do not change how their bytes are read.
        16 => LogicalType::variant(None),
        17 => LogicalType::geometry(None),
        18 => LogicalType::geography(None, None),
        19 => LogicalType::File,
        field_id => LogicalType::_Unknown { field_id },
    };
    reader.skip(kind).map(|()| plain)
}

/// The first two fields of a struct.
fn pair<'a, A, B>(
    reader: &mut Reader<'a>,
    kind: Kind,
    read_first: fn(&mut Reader<'a>, Kind) -> Result<A>,
    read_second: fn(&mut Reader<'a>, Kind) -> Result<B>,
) -> Result<(A, B)> {
    let mut first = None;
    let mut second = None;
    reader.fields(kind, |reader, field, kind| match field {
        1 => read_first(reader, kind).map(|value| first = Some(value)),
        2 => read_second(reader, kind).map(|value| second = Some(value)),
        _ => reader.skip(kind),
    })?;
    first.zip(second).ok_or_else(|| invalid("A logical type lacks a parameter."))
}

fn time_unit(reader: &mut Reader<'_>, kind: Kind) -> Result<TimeUnit> {
    let mut unit = None;
    reader.fields(kind, |reader, field, kind| {
        unit = match field {
            1 => Some(TimeUnit::MILLIS),
            2 => Some(TimeUnit::MICROS),
            3 => Some(TimeUnit::NANOS),
            _ => None,
        };
        reader.skip(kind)
    })?;
    required(unit, "unit")
}
