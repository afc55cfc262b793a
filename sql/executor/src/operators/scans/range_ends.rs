//! The ends of an index range: from expressions to values, and from those to bytes.

use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::store::KeyRange;
use alluvium_catalog::access_method::KeyColumn;
use alluvium_planner::plan::RangeEnd;
use alluvium_types::{Datum, Place, Row, SearchEnd, place};
use bytes::Bytes;

use crate::{CompiledExpr, Context};

/// The marker of a non-NULL column, see [`alluvium_storage::key`].
const PRESENT: u8 = 1;

/// A value to search by.
pub(crate) struct SearchKey {
    pub(crate) value: CompiledExpr,
    /// Whether the value's type may differ from the type of its column.
    pub(crate) foreign: bool,
}

/// Both ends of a range, in the types of their columns. No value is NULL.
pub(super) struct Ends {
    lower: Option<RangeEnd<Datum>>,
    upper: Option<RangeEnd<Datum>>,
}

impl Ends {
    /// Evaluates a lower and an upper end on some columns; `None` if no row lies between them.
    pub(super) fn eval(
        [lower, upper]: [&Option<RangeEnd<SearchKey>>; 2],
        columns: &[KeyColumn],
        row: &[Datum],
        cx: &Context,
    ) -> Result<Option<Self>> {
        let mut ends = Self { lower: None, upper: None };
        for (code, side, end) in
            [(lower, SearchEnd::Lower, &mut ends.lower), (upper, SearchEnd::Upper, &mut ends.upper)]
        {
            let Some(code) = code else { continue };
            *end = eval_end(code, side, columns, row, cx)?;
            if end.is_none() {
                return Ok(None);
            }
        }
        Ok(Some(ends))
    }

    /// The keys that begin with `prefix` and whose next `columns` lie between the ends.
    pub(super) fn key_range(&self, prefix: Vec<u8>, columns: &[KeyColumn]) -> Result<KeyRange> {
        if self.lower.is_none() && self.upper.is_none() {
            return Ok(with_prefix(prefix));
        }
        let encoded = |end: &RangeEnd<Datum>| -> Result<Bytes> {
            let mut bytes = prefix.clone();
            columns.iter().zip(&end.values).try_for_each(|(column, value)| column.encode(value, &mut bytes))?;
            Ok(bytes.into())
        };
        // A range never finds NULLs: it stays among the keys whose next column has a value.
        let present = with_prefix([&prefix[..], &[PRESENT]].concat());
        let ends = if columns[0].order.descending { [&self.upper, &self.lower] } else { [&self.lower, &self.upper] };
        let [low, high] = ends.map(|end| end.as_ref().filter(|end| !end.values.is_empty()));
        let lower = match low {
            None => present.lower,
            Some(end) if end.included => Bound::Included(encoded(end)?),
            Some(end) => after(encoded(end)?),
        };
        let upper = match high {
            None => present.upper,
            Some(end) if end.included => KeyRange::prefix(encoded(end)?).upper,
            Some(end) => Bound::Excluded(encoded(end)?),
        };
        Ok(KeyRange { lower, upper })
    }
}

/// Evaluates one bound of a range. Returns `None` if no row can satisfy the bound.
fn eval_end(
    end: &RangeEnd<SearchKey>,
    side: SearchEnd,
    columns: &[KeyColumn],
    row: &[Datum],
    cx: &Context,
) -> Result<Option<RangeEnd<Datum>>> {
    let mut values = Row::with_capacity(end.values.len());
    let is_lower = side == SearchEnd::Lower;
    for (key, column) in end.values.iter().zip(columns) {
        let place = match key.value.eval(row, cx)? {
            Datum::Null => None,
            value if key.foreign => Some(place(&value, column.data_type, side, cx.eval())),
            value => Some(Place::At(value)),
        };
        let (last, included) = match place {
            Some(Place::At(value)) => {
                values.push(value);
                continue;
            }
            // `(a, b) > (1, NULL)` is true where `a > 1`, and else not known.
            None => (None, false),
            Some(Place::Above(value)) => (Some(value), !is_lower),
            Some(Place::Below(value)) => (Some(value), is_lower),
            Some(Place::First) => (None, is_lower),
            Some(Place::Last) => (None, !is_lower),
        };
        values.extend(last);
        return Ok((included || !values.is_empty()).then_some(RangeEnd { values, included }));
    }
    Ok(Some(RangeEnd { values, included: end.included }))
}

/// The keys that begin with some bytes.
pub(super) fn with_prefix(prefix: Vec<u8>) -> KeyRange {
    if prefix.is_empty() { KeyRange::ALL } else { KeyRange::prefix(prefix.into()) }
}

/// The lower bound behind every key that begins with `prefix`.
pub(super) fn after(prefix: Bytes) -> Bound<Bytes> {
    match KeyRange::prefix(prefix).upper {
        Bound::Excluded(end) => Bound::Included(end),
        // Only 0xFF bytes: impossible behind the marker of a column, which is at most 2.
        other => other,
    }
}
