//! Base types that are defined by a table of operations, an [`ExtensionType`], rather than by a variant of [`Datum`].
//!
//! A value is its stored bytes. Input and output, rows, keys, sorts, hash tables, arrays and casts reach the type only
//! through its table, so a new type is one file in this directory. Its name goes into [`BaseType`] and into the list
//! `extensions` in `data_type/info.rs`. `macaddr.rs` is an example.

pub(crate) mod aclitem;
pub(crate) mod cid;
pub(crate) mod ltree;
pub(crate) mod macaddr;
pub mod snapshot;
#[cfg(test)]
mod tests;
pub mod text_search;

use std::cmp::Ordering;
use std::fmt;
use std::hash::Hasher;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_storage::key::{self, KeyReader, MalformedKey};
use alluvium_storage::row::ColumnWidth;

use super::cast::CastContext;
use super::{BaseType, DataType, Datum, TypeInfo};
use crate::functions::extensions::EXTENSIONS;
use crate::functions::{ScalarFunction, ValueContext};

/// The operations of a type. Each `&[u8]` is a value in its stored form, which must never change once it is released.
pub struct ExtensionType {
    /// The row of `pg_type`. A positive `length` is the number of bytes that every value has.
    pub info: TypeInfo,
    /// Text input: 22P02 for malformed text.
    pub input: fn(&str, &ValueContext) -> Result<Vec<u8>>,
    /// Text output.
    pub output: fn(&[u8], &ValueContext, &mut String),
    /// Binary input: `None` for a malformed message, and an error for a well-formed one whose value the type refuses.
    pub receive: fn(&[u8]) -> Result<Option<Vec<u8>>>,
    /// Binary output.
    pub send: fn(&[u8], &mut Vec<u8>),
    /// Equality and order.
    pub order: Order,
    /// The list in parentheses after the type's name, if it takes one.
    pub modifier: Option<Modifier>,
    /// Casts from and to this type, other than those through text. A cast between two extension types is listed by one of them.
    pub casts: &'static [Cast],
    /// The type's functions and operators, in groups. [`crate::functions::comparisons`] makes the group of `=`, `<` and
    /// the rest.
    pub functions: &'static [&'static [ScalarFunction]],
}

/// The order of a type. Equal values must have equal hashes and keys, and keys must sort as the values do.
#[derive(Clone, Copy)]
pub struct Order {
    /// Compares two values.
    pub compare: fn(&[u8], &[u8]) -> Ordering,
    /// Hashes a value.
    pub hash: fn(&[u8], &mut dyn Hasher),
    /// Appends a value to an index key. No key may be the beginning of another.
    pub put_key: fn(&[u8], &mut Vec<u8>),
    /// Reads what `put_key` has written.
    pub take_key: fn(&mut KeyReader<'_>) -> Result<Vec<u8>, MalformedKey>,
    /// Whether `take_key` returns the value itself, and not merely an equal one.
    pub key_is_exact: bool,
}

impl Order {
    /// The order of the stored bytes, for values of any length.
    pub const BYTEWISE: Self = Self {
        compare: |a, b| a.cmp(b),
        hash: |value, state| state.write(value),
        put_key: |value, out| key::put_bytes(out, value),
        take_key: |reader| {
            let mut value = Vec::new();
            reader.take_bytes(&mut value)?;
            Ok(value)
        },
        key_is_exact: true,
    };

    /// The order of the stored bytes, for values of `N` bytes.
    pub const fn fixed<const N: usize>() -> Self {
        Self {
            put_key: |value, out| key::put_fixed(out, value),
            take_key: |reader| reader.take_array::<N>().map(Vec::from),
            ..Self::BYTEWISE
        }
    }
}

/// The operations on a type modifier, which is never negative.
pub struct Modifier {
    /// The modifier for the list after the type's name: 22023 if that is invalid.
    pub input: ModifierInput,
    /// Formats a modifier as the parenthesized list that follows the type's name.
    pub output: fn(i32) -> String,
    /// Fits a value to a modifier. The flag is true in an explicit cast, which may truncate where an assignment must fail.
    pub apply: fn(&[u8], i32, bool) -> Result<Vec<u8>>,
}

/// The function that computes a type modifier.
#[derive(Clone, Copy)]
pub enum ModifierInput {
    /// A function of integers, as in `vector(3)`.
    Numbers(fn(&[i32]) -> Result<i32>),
    /// A function of the items as they are written, as in `geometry(Point, 4326)`.
    Words(WordsInput),
}

/// A function that computes a type modifier from words.
pub type WordsInput = fn(&[&str]) -> Result<i32>;

/// A row of `pg_cast`.
pub struct Cast<T = BaseType> {
    /// The source type.
    pub from: T,
    /// The target type.
    pub to: T,
    /// The weakest context in which the cast applies.
    pub context: CastContext,
    /// Converts a value that is not NULL.
    pub convert: fn(&Datum) -> Result<Datum>,
}

impl Cast {
    /// The cast between two types, if an extension type lists one.
    pub(crate) fn find(from: BaseType, to: BaseType) -> Option<&'static Self> {
        let mut listed = [from, to].into_iter().filter_map(BaseType::extension).flat_map(|found| found.casts);
        listed.find(|cast| cast.from == from && cast.to == to)
    }
}

impl Cast<DataType> {
    /// Returns the casts of all extensions between an array type and a non-array type.
    pub fn of_arrays() -> impl Iterator<Item = &'static Self> {
        EXTENSIONS.iter().flat_map(|extension| extension.array_casts)
    }

    /// Returns the extension cast between these two types, of which one is an array type.
    pub(crate) fn of_array(from: DataType, to: DataType) -> Option<&'static Self> {
        if from.array == to.array || from.extension().or(to.extension()).is_none() {
            return None;
        }
        Self::of_arrays().find(|cast| cast.from.same_type(from) && cast.to.same_type(to))
    }
}

impl ExtensionType {
    /// The value with these stored bytes.
    pub fn datum(&'static self, bytes: impl Into<Arc<[u8]>>) -> Datum {
        Datum::Extension(Extension { of: self, bytes: bytes.into() })
    }

    /// The stored bytes of a function's argument, which the binder has coerced to this type.
    pub fn bytes<'a>(&self, value: &'a Datum) -> Result<&'a [u8]> {
        match value {
            Datum::Extension(value) if value.of.info.base == self.info.base => Ok(&value.bytes),
            other => Err(SqlError::internal(format!("value {other:?} is not of type {}", self.info.name))),
        }
    }

    pub(crate) fn column_width(&self) -> ColumnWidth {
        self.info.length.try_into().map_or(ColumnWidth::Variable, ColumnWidth::Fixed)
    }

    /// Decodes a value from the bytes that a row stores. Returns `None` if the length is wrong.
    pub(crate) fn decode(&'static self, bytes: &[u8]) -> Option<Datum> {
        let fits = usize::try_from(self.info.length).ok().is_none_or(|length| length == bytes.len());
        fits.then(|| self.datum(bytes))
    }
}

/// A value of an [`ExtensionType`].
#[derive(Clone)]
pub struct Extension {
    /// The value's type.
    pub of: &'static ExtensionType,
    /// The value's stored form.
    pub bytes: Arc<[u8]>,
}

impl Extension {
    /// Compares two values. Values of different types are ordered by type, which is stable but has no meaning.
    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        self.of.info.base.cmp(&other.of.info.base).then_with(|| (self.of.order.compare)(&self.bytes, &other.bytes))
    }

    /// Applies a type modifier, which must not be negative, to the value.
    pub(crate) fn fit(self, modifier: i32, explicit: bool) -> Result<Datum> {
        match &self.of.modifier {
            Some(operations) => Ok(self.of.datum((operations.apply)(&self.bytes, modifier, explicit)?)),
            None => Ok(Datum::Extension(self)),
        }
    }
}

impl fmt::Debug for Extension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:02x?}", self.of.info.name, self.bytes)
    }
}
