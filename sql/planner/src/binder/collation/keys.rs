//! Sort keys in bound expressions, as the planner recognizes them.

use alluvium_types::Datum;
use alluvium_types::collation::{Collator, Rule};
use alluvium_types::functions::strings::collation::{KEY_VALUE, SORT_KEY};

use crate::logical::scalar::Scalar;

impl Scalar {
    /// The operand and the collator, if it is the sort key of a text or of an array of texts.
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

    /// The operand and the collator of a sort key; any other scalar itself, which compares by bytes.
    pub(crate) fn ordered_by(&self) -> (&Scalar, Option<&Collator>) {
        self.as_sort_key().map_or((self, None), |(operand, collator)| (operand, Some(collator)))
    }

    /// Whether it is the one text that stands for a group of equal ones. Conditions on it do not apply to the others.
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
