//! [`Datum`]: one SQL value in memory.

use std::sync::Arc;

use bytes::Bytes;

use crate::extension::Extension;
use crate::json::Jsonb;
use crate::numeric::Numeric;
use crate::range::Ranges;
use crate::{BitString, DataType, Inet, Record, SqlString};

/// A value. Its [`DataType`] is known from the plan; the variant is only the representation.
// With a tag of one byte, small payloads would lie in the tag's word. A move would then copy that word in odd pieces, and the
// processor stalls when it loads bytes that several recent stores have written.
#[repr(u64)]
#[derive(Clone, Debug, Default)]
pub enum Datum {
    /// SQL NULL, of any type.
    #[default]
    Null,
    Bool(bool),
    Int2(i16),
    Int4(i32),
    Int8(i64),
    Float4(f32),
    Float8(f64),
    /// numeric, exact, of any precision and scale
    Numeric(Numeric),
    /// text, varchar, name, "char", unknown
    Text(SqlString),
    /// char(n), blank-padded as stored; compares without its trailing blanks
    Bpchar(SqlString),
    /// citext; compares in lower case
    Citext(SqlString),
    Bytea(Bytes),
    /// date: days since 2000-01-01; `i32::MIN` and `i32::MAX` are the infinities
    Date(i32),
    /// time: microseconds since midnight
    Time(i64),
    /// timestamp: microseconds since 2000-01-01; `i64::MIN` and `i64::MAX` are the infinities
    Timestamp(i64),
    /// timestamptz: microseconds since 2000-01-01 00:00 UTC; infinities as timestamp
    Timestamptz(i64),
    Interval(Interval),
    Uuid([u8; 16]),
    /// json: the text as given
    Json(SqlString),
    /// jsonb, hstore: the stored bytes
    Jsonb(Jsonb),
    /// oid, regclass, regtype, regproc, xid …
    Oid(u32),
    PgLsn(u64),
    /// timetz: microseconds since midnight, and seconds west of Greenwich
    Timetz(i64, i32),
    /// inet, cidr
    Inet(Arc<Inet>),
    /// money: cents
    Money(i64),
    /// bit, bit varying
    Bits(Arc<BitString>),
    /// an enum's label: its place in the order of all labels, which never changes (`enum_label.rs`)
    Enum(u64),
    /// a range or multirange
    Range(Arc<Ranges>),
    /// a type that is defined by a table of operations, such as macaddr
    Extension(Extension),
    Array(Arc<Array>),
    /// a row
    Record(Arc<Record>),
    /// a text with its sort key; never stored, and never a result
    Collated(Arc<crate::collation::Collated>),
    /// a reference to a long value that has not been read; only the row engine's operators see it
    Deferred(Bytes),
}

const _: () = assert!(size_of::<Option<Datum>>() <= 40, "the wide tag must not enlarge a datum");

/// interval: months, days and microseconds apart, as Postgres keeps them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub microseconds: i64,
}

/// An array of any dimension, row-major. [`Parts`](crate::Parts) makes one.
#[derive(Clone, Debug)]
pub struct Array {
    /// Type of the elements.
    pub element: DataType,
    /// Length and lower bound of each dimension; empty for the empty array.
    pub dimensions: Vec<(u32, i32)>,
    pub elements: Vec<Datum>,
    _sealed: Sealed,
}

/// A private field, which keeps other modules from making an array with a struct expression.
#[derive(Clone, Debug)]
struct Sealed;

impl Array {
    /// Most dimensions of an array, as in PostgreSQL.
    pub const MAX_DIMENSIONS: usize = 6;

    /// Creates an array without checking its size or the interrupt. It is for values that have passed
    /// [`Parts`](crate::Parts) before, such as stored ones, and for those that the catalog bounds.
    /// `tests/repository/tidy.rs` lists the files that may call it.
    pub fn unchecked(element: DataType, dimensions: Vec<(u32, i32)>, elements: Vec<Datum>) -> Datum {
        Datum::Array(Arc::new(Self { element, dimensions, elements, _sealed: Sealed }))
    }

    /// Creates a one-dimensional array with subscripts from 1. Like [`Array::unchecked`], it does not check the size.
    pub fn unchecked_list(element: DataType, elements: Vec<Datum>) -> Datum {
        let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as u32, 1)] };
        Self::unchecked(element, dimensions, elements)
    }
}

/// A row of values.
pub type Row = Vec<Datum>;

impl Datum {
    /// A text value.
    pub fn text(text: impl AsRef<str>) -> Self {
        Datum::Text(text.as_ref().into())
    }

    /// Returns whether the value is SQL NULL.
    pub fn is_null(&self) -> bool {
        matches!(self, Datum::Null)
    }
}

/// Longest row, bytes.
pub const MAX_ROW_BYTES: usize = 256 * 1024 * 1024;
