//! The operator classes of the extension.

use super::{HALF, SINGLE, SPARSE};
use crate::functions::extensions::{ClassDefinition, ClassEntries};

pub(super) static CLASSES: &[ClassDefinition] = &[
    ClassDefinition::new("btree", "vector_ops", SINGLE, ClassEntries::Ordered),
    ClassDefinition::new("btree", "halfvec_ops", HALF, ClassEntries::Ordered),
    ClassDefinition::new("btree", "sparsevec_ops", SPARSE, ClassEntries::Ordered),
];
