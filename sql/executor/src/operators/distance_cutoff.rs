//! Top-N sorts by the distance of a vector. Scans compute it over the stored bytes, and decode only the rows that the sort may keep.

use alluvium_base::error::Result;
use alluvium_types::functions::Intrinsic;
use alluvium_types::functions::extensions::vector::Metric;
use alluvium_types::{DataType, Datum};

use super::sort::Cutoff;
use crate::{CompiledExpr, Context};

/// An expression that is the distance between a column and a value that is the same for all rows, and cannot fail.
#[derive(Clone, Copy)]
pub(super) struct ColumnDistance<'a> {
    pub(super) column: usize,
    metric: Metric,
    query: &'a CompiledExpr,
}

impl<'a> ColumnDistance<'a> {
    #[inline]
    pub(super) fn of(expr: &'a CompiledExpr) -> Option<Self> {
        use CompiledExpr::{Call, Column, Literal, Outer, Parameter};
        let Call { function, args, .. } = expr else { return None };
        let Some(Intrinsic::VectorDistance(metric)) = function.intrinsic() else { return None };
        match &**args {
            [Column(column), query @ (Literal(_) | Parameter(_) | Outer { .. })]
            | [query @ (Literal(_) | Parameter(_) | Outer { .. }), Column(column)] => {
                Some(Self { column: *column, metric, query })
            }
            _ => None,
        }
    }

    /// Calls `read` with a test that rejects stored vectors beyond a top-N sort's `cutoff`. The cutoff must [reject
    /// NULL](Cutoff::rejects_null).
    #[inline]
    pub(super) fn up_to<T>(
        self,
        cutoff: &Cutoff<'_>,
        cx: &Context,
        read: impl FnOnce(&DistanceCutoff<'_>) -> Result<T>,
    ) -> Result<T> {
        let mut scratch = Datum::Null;
        read(&DistanceCutoff { metric: self.metric, query: self.query.operand(&[], cx, &mut scratch)?, cutoff })
    }
}

/// A test that compares the distance of a stored vector with that of the last row that a top-N sort keeps.
pub(crate) struct DistanceCutoff<'a> {
    metric: Metric,
    query: &'a Datum,
    cutoff: &'a Cutoff<'a>,
}

impl DistanceCutoff<'_> {
    /// Whether the sort certainly rejects a row with this stored value. False where the distance would be an error.
    #[inline]
    pub(crate) fn rejects(&self, of: DataType, stored: &[u8]) -> bool {
        let distance = self.metric.distance_to_stored(self.query, of, stored);
        distance.is_some_and(|distance| self.cutoff.rejects(&Datum::Float8(distance)))
    }
}
