//! The form in which a prepared statement moves to another compute: its text and its description, without a plan.
//!
//! ```text
//! statement: from SQL (1) | time | source | own text, or empty if it is the source | types of parameters | columns
//! columns:   0 if there is no result, or count + 1 | for each: name | type | table | attribute | collation
//! type:      OID of the base type | array (1) | modifier + 1 | user-defined type | underlying type | scope of a domain (1)
//! ```
//!
//! Numbers are variable-length integers, and lists and texts begin with their length. A type is complete without the catalog,
//! so a statement can be described even after its objects have been dropped.

use std::sync::Arc;

use alluvium_planner::plan::OutputColumn;
use alluvium_storage::varint::{DecodeError, Input, put_bytes, put_varint};
use alluvium_syntax::ast::{ParsedStatement, Statement};
use alluvium_types::{BaseType, DataType, DomainScope};

use super::prepared::{NamedStatement, Prepared};

/// The result of reading a part of a session's state.
pub(crate) type Decoded<T> = Result<T, DecodeError>;

impl NamedStatement {
    /// Encodes a statement that has a name.
    pub fn encode(&self) -> Vec<u8> {
        let Self { prepared, prepared_us, from_sql, runs: _, instance: _, example_hints: _, decision: _ } = self;
        let mut out = vec![u8::from(*from_sql)];
        put_varint(&mut out, prepared_us.cast_unsigned());
        put_bytes(&mut out, prepared.source().as_bytes());
        put_bytes(&mut out, if prepared.text() == prepared.source() { &[] } else { prepared.text().as_bytes() });
        put_varint(&mut out, prepared.parameters.len() as u64);
        prepared.parameters.iter().for_each(|parameter| put_type(&mut out, *parameter));
        put_varint(&mut out, prepared.columns.as_ref().map_or(0, |columns| columns.len() as u64 + 1));
        prepared.columns.as_deref().unwrap_or_default().iter().for_each(|column| put_column(&mut out, column));
        out
    }

    /// Decodes and parses a statement. Its first execution plans it, and compares the result with the description.
    pub fn decode(input: &mut Input<'_>) -> Decoded<Self> {
        let from_sql = input.byte()? != 0;
        let prepared_us = input.varint()?.cast_signed();
        let source = read_text(input)?;
        let text = Some(read_text(input)?).filter(|text| !text.is_empty()).unwrap_or(source);
        let parameters = (0..input.varint()?).map(|_| read_type(input)).collect::<Decoded<_>>()?;
        let count = input.varint()?.checked_sub(1);
        let columns = count.map(|count| (0..count).map(|_| read_column(input)).collect()).transpose()?;
        let prepared = Arc::new(Prepared { parameters, columns, ..Prepared::new(parse(source, text, from_sql)?) });
        Ok(Self {
            prepared,
            prepared_us,
            from_sql,
            runs: Arc::default(),
            instance: None,
            example_hints: None,
            decision: Default::default(),
        })
    }
}

impl Prepared {
    /// Returns the FNV-1a hash of the types that Describe reports. It must be the same in all releases.
    pub(crate) fn signature(&self) -> u32 {
        let parameters = self.parameters.iter().map(|parameter| parameter.oid());
        let columns = self.columns.as_deref().unwrap_or_default().iter();
        let columns = columns.flat_map(|column| [column.data_type.oid(), column.data_type.modifier.cast_unsigned()]);
        let bytes = parameters.chain([self.columns.is_some().into()]).chain(columns).flat_map(u32::to_le_bytes);
        bytes.fold(0x811C_9DC5, |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
    }
}

/// Parses one statement of `source`, which may be a script or the body of a routine.
fn parse(source: &str, text: &str, from_sql: bool) -> Decoded<Option<ParsedStatement>> {
    const INVALID: DecodeError = DecodeError("a prepared statement cannot be parsed");
    // The padding keeps the positions in the tree, which are offsets in the source.
    let (source, offset) = source.find(text).map_or((text, 0), |offset| (source, offset));
    let Some(mut parsed) = alluvium_syntax::parse(&(" ".repeat(offset) + text)).map_err(|_| INVALID)?.pop() else {
        return Ok(None);
    };
    parsed.source = Arc::from(source);
    match &parsed.ast {
        _ if !from_sql => Ok(Some(parsed)),
        Statement::Prepare(prepare) => Ok(Some(parsed.part(prepare.body.clone()))),
        _ => Err(INVALID),
    }
}

fn put_column(out: &mut Vec<u8>, OutputColumn { name, data_type, origin, collation }: &OutputColumn) {
    put_bytes(out, name.as_bytes());
    put_type(out, *data_type);
    let (table, attribute) = origin.unwrap_or_default();
    for number in [table, attribute.cast_unsigned().into(), collation.unwrap_or(0)] {
        put_varint(out, number.into());
    }
}

fn read_column(input: &mut Input<'_>) -> Decoded<OutputColumn> {
    Ok(OutputColumn {
        name: read_text(input)?.to_owned(),
        data_type: read_type(input)?,
        origin: Some((read_u32(input)?, input.varint_u16()?.cast_signed())).filter(|(table, _)| *table != 0),
        collation: Some(read_u32(input)?).filter(|collation| *collation != 0),
    })
}

pub(crate) fn put_type(out: &mut Vec<u8>, DataType { base, array, modifier, custom, underlying, scope }: DataType) {
    let scope = match scope {
        DomainScope::Value => 0,
        DomainScope::Elements => 1,
        DomainScope::NestedArrays => 2,
    };
    for number in [base as u32, array.into(), modifier.wrapping_add(1).cast_unsigned(), custom, underlying, scope] {
        put_varint(out, number.into());
    }
}

pub(crate) fn read_type(input: &mut Input<'_>) -> Decoded<DataType> {
    const UNKNOWN: DecodeError = DecodeError("a prepared statement has an unknown type");
    let oid = read_u32(input)?;
    let defined = [BaseType::Enum, BaseType::Range, BaseType::Multirange].into_iter().find(|base| *base as u32 == oid);
    Ok(DataType {
        base: defined.or_else(|| Some(DataType::from_oid(oid)?.base)).ok_or(UNKNOWN)?,
        array: input.byte()? != 0,
        modifier: read_u32(input)?.cast_signed().wrapping_sub(1),
        custom: read_u32(input)?,
        underlying: read_u32(input)?,
        scope: match input.byte()? {
            0 => DomainScope::Value,
            1 => DomainScope::Elements,
            2 => DomainScope::NestedArrays,
            _ => return Err(UNKNOWN),
        },
    })
}

/// Reads a variable-length integer of at most 32 bits.
pub(crate) fn read_u32(input: &mut Input<'_>) -> Decoded<u32> {
    u32::try_from(input.varint()?).map_err(|_| DecodeError("integer exceeds 32 bits"))
}

/// Reads a text that begins with its length.
pub(crate) fn read_text<'a>(input: &mut Input<'a>) -> Decoded<&'a str> {
    as_text(input.bytes()?)
}

pub(crate) fn as_text(bytes: &[u8]) -> Decoded<&str> {
    std::str::from_utf8(bytes).map_err(|_| DecodeError("text is not UTF-8"))
}
