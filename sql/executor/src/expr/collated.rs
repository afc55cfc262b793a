//! Sort keys that need not be made. A key reads its whole text and allocates memory, whereas a comparison of two texts mostly ends
//! after a few characters. A key therefore pays only if it is compared many times, as in a full sort.

use std::cmp::Ordering;

use alluvium_base::error::Result;
use alluvium_planner::plan::Expr;
use alluvium_types::Datum;
use alluvium_types::collation::{Collator, Rule};
use alluvium_types::functions::strings::collation::{SORT_KEY, is_collatable};
use alluvium_types::functions::{AggregateState, ValueContext};

use super::CompiledExpr;

/// Returns the operand and the collator of an expression that is the sort key of a single text.
pub fn keyed_text(expr: &Expr) -> Option<(&Expr, &Collator)> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let [text, Expr::Literal { value, .. }] = args.as_slice() else { return None };
    let Rule::Text(collator) = Rule::of(value)? else { return None };
    let data_type = text.data_type();
    (function.is(&SORT_KEY) && is_collatable(data_type) && !data_type.array).then_some((text, collator))
}

impl CompiledExpr {
    /// Returns the column and the collator of an expression that is the sort key of a column.
    pub(crate) fn keyed_column(&self) -> Option<(usize, &Collator)> {
        let Self::Call { function, args, .. } = self else { return None };
        let [Self::Column(column), Self::Literal(rule)] = &**args else { return None };
        let Rule::Text(collator) = Rule::of(rule)? else { return None };
        function.is(&SORT_KEY).then_some((*column, collator))
    }
}

/// The state of `min` or `max` of texts under a deterministic collation.
#[derive(Clone)]
pub(crate) struct TextExtremum {
    collator: Collator,
    /// The order of a text that replaces `best`, relative to it.
    better: Ordering,
    best: Datum,
}

impl TextExtremum {
    /// Creates the empty state of `min` for [`Ordering::Less`], and of `max` for [`Ordering::Greater`].
    pub(crate) fn new(collator: &Collator, better: Ordering) -> Self {
        Self { collator: collator.clone(), better, best: Datum::Null }
    }
}

impl AggregateState for TextExtremum {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        let text = &args[0];
        if !text.is_null() && (self.best.is_null() || self.collator.compare(text, &self.best)? == self.better) {
            self.best = text.clone();
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(self.best.clone())
    }

    fn resumable(&self) -> bool {
        true
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.best.heap_bytes()
    }
}
