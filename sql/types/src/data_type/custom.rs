//! User-defined types. Their names and the labels of enums come from a [`TypeLookup`], which a [`ValueContext`] supplies.

use std::borrow::Cow;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::ValueContext;
use crate::{DataType, Datum, RangeTypes, RowType, TypeLookup};

/// The base of the OIDs for arrays of user-defined types. An array's OID is derived from its element type's OID, and is
/// above all allocated OIDs.
const ARRAYS: u32 = 0x2000_0000;

/// Returns the `pg_type.oid` of the array type of a user-defined type.
pub(crate) fn array_oid(element: u32) -> u32 {
    ARRAYS + element
}

/// The type whose arrays have this OID.
pub fn element_of_array(array: u32) -> Option<u32> {
    let of_rows = crate::relation_of_type(array).is_some_and(|(_, is_array)| is_array);
    (of_rows || (ARRAYS..2 * ARRAYS).contains(&array)).then(|| array - ARRAYS)
}

/// The output of `format_type` for a type that does not exist.
pub(crate) const UNKNOWN_TYPE: &str = "???";

impl ValueContext {
    /// The name of a user-defined type as SQL must write it: quoted if needed, and qualified if the search path does not find it.
    pub fn type_name(&self, oid: u32) -> Option<String> {
        self.newest_types()?.qualified_type_name(oid, &self.search_path())
    }

    /// Returns the fields of a named row type. Fails with 42704 if it has been dropped.
    pub fn row_type(&self, data_type: DataType) -> Result<Arc<RowType>> {
        self.statement_row_type(data_type).ok_or_else(|| dropped(data_type))
    }

    /// Whether `from` is the row type of a table that inherits from the table of `to`. Such rows are converted implicitly.
    #[inline]
    pub fn is_inherited_row(&self, from: DataType, to: DataType) -> bool {
        let table = |of: DataType| Some(crate::relation_of_type(of.base_oid()).filter(|_| of.is_composite())?.0);
        to.is_composite()
            && table(from)
                .zip(table(to))
                .is_some_and(|(child, ancestor)| self.types().is_some_and(|catalog| catalog.inherits(child, ancestor)))
    }

    /// The type of the bounds of a range or multirange type, built in or user-defined.
    pub fn range_subtype(&self, data_type: DataType) -> Result<DataType> {
        data_type.base.range_subtype().map_or_else(|| self.range_types(data_type).map(|found| found.subtype), Ok)
    }

    /// Returns the related range, multirange and bound types of a user-defined range or multirange type.
    pub fn range_types(&self, data_type: DataType) -> Result<RangeTypes> {
        self.types().and_then(|catalog| catalog.range_types(data_type.base_oid())).ok_or_else(|| dropped(data_type))
    }

    /// Returns the catalog if any of the given types is a user-defined range type. Otherwise returns `None`, so that
    /// the plan does not acquire a dependency on the catalog.
    #[inline]
    pub fn types_for_ranges(&self, given: &[DataType]) -> Option<&dyn TypeLookup> {
        if given.iter().any(|data_type| data_type.base.is_custom_range()) { self.types() } else { None }
    }
}

/// For a domain over an array of a domain: whether the elements of a value are known to obey their own domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elements {
    /// The elements must be checked before the array is checked.
    Unchecked,
    /// Only the rules for the whole array are checked.
    Checked,
}

fn dropped(data_type: DataType) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {} does not exist", data_type.base_oid()))
}

/// Returns the value of `pg_type.typname`.
pub(crate) fn plain_name(oid: u32, context: &ValueContext) -> String {
    context.types().and_then(|catalog| catalog.type_name(oid)).unwrap_or(UNKNOWN_TYPE).to_owned()
}

/// Parses an enum label. Fails with 22P02 if the enum has no such label.
pub(crate) fn parse_label(text: &str, data_type: DataType, context: &ValueContext) -> Result<Datum> {
    let labels = context.types().map_or(&[][..], |catalog| catalog.enum_labels(data_type.base_oid()));
    labels.iter().find(|label| label.name == text).map(|label| Datum::Enum(label.position)).ok_or_else(|| {
        let message = format!("invalid input value for enum {}: \"{text}\"", data_type.beneath().name(context));
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    })
}

/// Returns the enum label at a position. A label that is newer than the statement is looked up in the newest catalog.
pub(crate) fn label(position: u64, custom: u32, context: &ValueContext) -> Cow<'_, str> {
    fn find(catalog: &dyn TypeLookup, custom: u32, position: u64) -> Option<&str> {
        let labels = catalog.enum_labels(custom);
        labels.binary_search_by_key(&position, |label| label.position).ok().map(|at| labels[at].name.as_str())
    }
    let in_catalog = |catalog: &dyn TypeLookup| find(catalog, custom, position).map(str::to_owned);
    let known = context.types().and_then(|catalog| find(catalog, custom, position));
    match known {
        Some(label) => Cow::Borrowed(label),
        None => {
            Cow::Owned(context.newest_types().as_deref().and_then(in_catalog).unwrap_or_else(|| position.to_string()))
        }
    }
}
