//! Sort keys in bound expressions, as the planner recognizes them.

use alluvium_types::collation::{Collator, Rule, key_type};
use alluvium_types::functions::FunctionRef;
use alluvium_types::functions::strings::collation::{KEY_VALUE, SORT_KEY};
use alluvium_types::{DataType, Datum};

use crate::logical::scalar::Scalar;

impl Scalar {
    /// Returns the operand and the collator if this expression is the sort key of a text value or a text array.
    pub(crate) fn as_sort_key(&self) -> Option<(&Scalar, &Collator)> {
        match self {
            Scalar::Call { function, args, .. } if function.is(&SORT_KEY) => match args.as_slice() {
                [operand, Scalar::Literal { value, .. }] => match Rule::of(value)? {
                    Rule::Text(collator) => Some((operand, collator)),
                    Rule::Row(_) => None,
                },
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns the operand and the collator of a sort key. Any other expression compares by bytes and is returned
    /// unchanged, without a collator.
    pub(crate) fn ordered_by(&self) -> (&Scalar, Option<&Collator>) {
        self.as_sort_key().map_or((self, None), |(operand, collator)| (operand, Some(collator)))
    }

    /// Returns the expression that sorts this one under a collator. It is the reverse of [`Scalar::ordered_by`].
    pub(crate) fn sorted_under(self, collator: Option<&Collator>) -> Scalar {
        let Some(collator) = collator else { return self };
        let rule = Scalar::Literal { value: Rule::Text(collator.clone()).constant(None), data_type: DataType::BYTEA };
        let data_type = key_type(self.data_type());
        Scalar::Call { function: FunctionRef::builtin(&SORT_KEY), args: vec![self, rule], data_type }
    }

    /// Returns the expression whose equal values are adjacent in rows that are sorted by this one. A nondeterministic
    /// collation interleaves different texts, so its sort key stands only for itself.
    pub(crate) fn grouped(&self) -> &Scalar {
        self.as_sort_key().filter(|(_, collator)| collator.is_deterministic()).map_or(self, |(operand, _)| operand)
    }

    /// Returns whether this expression is the text value that represents a group of equal values. A condition on the
    /// representative does not apply to the other values of the group.
    pub(crate) fn is_group_value(&self) -> bool {
        matches!(self, Scalar::Call { function, .. } if function.is(&KEY_VALUE))
    }
}

/// Whether `key` is `value`, or its sort key.
pub(crate) fn is_key_of(key: &Scalar, value: &Scalar) -> bool {
    match (key, value) {
        (Scalar::Literal { value: Datum::Collated(key), .. }, Scalar::Literal { value, .. }) if key.value == *value => {
            true
        }
        _ => key.same(value) || key.ordered_by().0.same(value),
    }
}
