//! [`ValueRef`]: a value that borrows its bytes from a page, a plan or a [`Datum`].
//!
//! Only the common scalar types have this form, and only for values on which every operation is quick. The functions of this
//! module return `None` for any other value, and for damaged bytes. The caller then uses a [`Datum`], which can hold every value,
//! and whose decoder reports the damage.

use std::cmp::Ordering;

use super::string::stored_str;
use crate::codec::decode_short_numeric;
use crate::{BaseType, DataType, Datum, Numeric, StringBuffers, compare_floats};

/// The length of the longest borrowed string. Operations on borrowed values do not poll the interrupt.
const MAX_STRING_BYTES: usize = 16 << 10;

/// A value that owns nothing. Dates and times have the units of the same variants of [`Datum`].
#[derive(Clone, Copy, Debug)]
pub enum ValueRef<'a> {
    Null,
    Bool(bool),
    /// An integer of any width.
    Integer(i64),
    /// A float of either width.
    Float(f64),
    /// A `numeric` whose mantissa fits in 64 bits: the mantissa and the scale.
    Numeric(i64, u16),
    /// The bytes of a `text`, `varchar` or `name`. They were validated when they entered the database.
    Text(&'a [u8]),
    /// The bytes of a `char(n)`, with its trailing blanks.
    Bpchar(&'a [u8]),
    Uuid(&'a [u8; 16]),
    Date(i32),
    Time(i64),
    Timestamp(i64),
    Timestamptz(i64),
    Enum(u64),
}

impl<'a> ValueRef<'a> {
    /// Borrows the value of a datum.
    #[inline]
    pub fn of(datum: &'a Datum) -> Option<Self> {
        Some(match datum {
            Datum::Null => Self::Null,
            Datum::Bool(value) => Self::Bool(*value),
            Datum::Int2(value) => Self::Integer((*value).into()),
            Datum::Int4(value) => Self::Integer((*value).into()),
            Datum::Int8(value) => Self::Integer(*value),
            Datum::Float4(value) => Self::Float((*value).into()),
            Datum::Float8(value) => Self::Float(*value),
            Datum::Numeric(value) => {
                let (mantissa, scale) = value.small()?;
                Self::Numeric(mantissa.try_into().ok()?, scale)
            }
            Datum::Text(text) => Self::Text(if_short(text.as_bytes())?),
            Datum::Bpchar(text) => Self::Bpchar(if_short(text.as_bytes())?),
            Datum::Uuid(bytes) => Self::Uuid(bytes),
            Datum::Date(days) => Self::Date(*days),
            Datum::Time(us) => Self::Time(*us),
            Datum::Timestamp(us) => Self::Timestamp(*us),
            Datum::Timestamptz(us) => Self::Timestamptz(*us),
            Datum::Enum(position) => Self::Enum(*position),
            _ => return None,
        })
    }

    /// Returns whether the value is SQL NULL.
    #[inline]
    pub fn is_null(self) -> bool {
        matches!(self, Self::Null)
    }

    /// Compares two values as [`Datum::compare`] does. Returns `None` for NULL, and for values of different variants.
    #[inline]
    pub fn compare(self, other: ValueRef<'_>) -> Option<Ordering> {
        use ValueRef as V;
        Some(match (self, other) {
            (V::Integer(a), V::Integer(b))
            | (V::Time(a), V::Time(b))
            | (V::Timestamp(a), V::Timestamp(b))
            | (V::Timestamptz(a), V::Timestamptz(b)) => a.cmp(&b),
            (V::Bool(a), V::Bool(b)) => a.cmp(&b),
            (V::Float(a), V::Float(b)) => compare_floats(a, b),
            (V::Numeric(a, x), V::Numeric(b, y)) => {
                let scaled = |mantissa: i64, digits: u16| {
                    Some(i128::from(mantissa) * i128::from(10_i64.checked_pow(digits.into())?))
                };
                scaled(a, y.saturating_sub(x))?.cmp(&scaled(b, x.saturating_sub(y))?)
            }
            (V::Text(a), V::Text(b)) => a.cmp(b),
            (V::Bpchar(a), V::Bpchar(b)) => without_blanks(a).cmp(without_blanks(b)),
            (V::Uuid(a), V::Uuid(b)) => u128::from_be_bytes(*a).cmp(&u128::from_be_bytes(*b)),
            (V::Date(a), V::Date(b)) => a.cmp(&b),
            (V::Enum(a), V::Enum(b)) => a.cmp(&b),
            _ => return None,
        })
    }
}

#[inline]
fn if_short(text: &[u8]) -> Option<&[u8]> {
    (text.len() <= MAX_STRING_BYTES).then_some(text)
}

fn without_blanks(text: &[u8]) -> &[u8] {
    &text[..text.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1)]
}

/// The stored form of a type whose values can be borrowed. The variants are named after those of [`Datum`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ValueKind {
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    Numeric,
    Text,
    Bpchar,
    Uuid,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Enum,
}

impl ValueKind {
    /// Returns the stored form of a type.
    pub fn of(data_type: DataType) -> Option<Self> {
        Some(match data_type.base {
            _ if data_type.array => return None,
            BaseType::Bool => Self::Bool,
            BaseType::Int2 => Self::Int2,
            BaseType::Int4 => Self::Int4,
            BaseType::Int8 => Self::Int8,
            BaseType::Float4 => Self::Float4,
            BaseType::Float8 => Self::Float8,
            BaseType::Numeric => Self::Numeric,
            BaseType::Text | BaseType::Varchar | BaseType::Name => Self::Text,
            BaseType::Bpchar => Self::Bpchar,
            BaseType::Uuid => Self::Uuid,
            BaseType::Date => Self::Date,
            BaseType::Time => Self::Time,
            BaseType::Timestamp => Self::Timestamp,
            BaseType::Timestamptz => Self::Timestamptz,
            BaseType::Enum => Self::Enum,
            _ => return None,
        })
    }

    /// Borrows a value from the bytes that [`encode_value`](crate::codec::encode_value) wrote.
    #[inline(always)]
    pub fn read(self, bytes: &[u8]) -> Option<ValueRef<'_>> {
        let word = || bytes.try_into().ok().map(i64::from_le_bytes);
        let half_word = || bytes.try_into().ok().map(i32::from_le_bytes);
        Some(match self {
            Self::Bool => match bytes {
                [byte @ (0 | 1)] => ValueRef::Bool(*byte == 1),
                _ => return None,
            },
            Self::Int2 => ValueRef::Integer(i16::from_le_bytes(bytes.try_into().ok()?).into()),
            Self::Int4 => ValueRef::Integer(half_word()?.into()),
            Self::Int8 => ValueRef::Integer(word()?),
            Self::Float4 => ValueRef::Float(f32::from_le_bytes(bytes.try_into().ok()?).into()),
            Self::Float8 => ValueRef::Float(f64::from_le_bytes(bytes.try_into().ok()?)),
            Self::Numeric => {
                let (mantissa, scale) = decode_short_numeric(bytes)?;
                ValueRef::Numeric(mantissa, scale)
            }
            Self::Text => ValueRef::Text(if_short(bytes)?),
            Self::Bpchar => ValueRef::Bpchar(if_short(bytes)?),
            Self::Uuid => ValueRef::Uuid(bytes.try_into().ok()?),
            Self::Date => ValueRef::Date(half_word()?),
            Self::Time => ValueRef::Time(word()?),
            Self::Timestamp => ValueRef::Timestamp(word()?),
            Self::Timestamptz => ValueRef::Timestamptz(word()?),
            Self::Enum => ValueRef::Enum(word()?.cast_unsigned()),
        })
    }

    /// Decodes stored bytes as [`decode_value`](crate::codec::decode_value) does, but copies strings into `buffers`.
    pub fn decode(self, bytes: &[u8], buffers: &StringBuffers) -> Option<Datum> {
        let mut value = Datum::Null;
        self.decode_into(bytes, buffers, &mut value).map(|()| value)
    }

    /// Replaces `out` by the result of [`ValueKind::decode`]. If there is no result, `out` may hold any value.
    #[inline(always)]
    #[must_use]
    pub fn decode_into(self, bytes: &[u8], buffers: &StringBuffers, out: &mut Datum) -> Option<()> {
        let place = out.vacate();
        match self.read(bytes)? {
            ValueRef::Null => place.fill(Datum::Null),
            ValueRef::Bool(value) => place.fill(Datum::Bool(value)),
            ValueRef::Integer(value) if self == Self::Int2 => place.fill(Datum::Int2(value as i16)),
            ValueRef::Integer(value) if self == Self::Int4 => place.fill(Datum::Int4(value as i32)),
            ValueRef::Integer(value) => place.fill(Datum::Int8(value)),
            // Narrowing the double again could change the bits of a NaN.
            ValueRef::Float(_) if self == Self::Float4 => {
                place.fill(Datum::Float4(f32::from_le_bytes(bytes.try_into().ok()?)))
            }
            ValueRef::Float(value) => place.fill(Datum::Float8(value)),
            ValueRef::Numeric(mantissa, scale) => place.fill(Datum::Numeric(Numeric::new(mantissa.into(), scale))),
            ValueRef::Text(text) => buffers.copy_into(stored_str(text)?, place.fill_with_text()),
            ValueRef::Bpchar(text) => place.fill(Datum::Bpchar(buffers.copy(stored_str(text)?))),
            ValueRef::Uuid(bytes) => place.fill(Datum::Uuid(*bytes)),
            ValueRef::Date(days) => place.fill(Datum::Date(days)),
            ValueRef::Time(us) => place.fill(Datum::Time(us)),
            ValueRef::Timestamp(us) => place.fill(Datum::Timestamp(us)),
            ValueRef::Timestamptz(us) => place.fill(Datum::Timestamptz(us)),
            ValueRef::Enum(position) => place.fill(Datum::Enum(position)),
        }
        Some(())
    }
}
