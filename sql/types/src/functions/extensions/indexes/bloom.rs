//! The extension `bloom`. Its indexes have no signatures: they are inverted, with the value of each column as a term.

use super::btree_gin::scalar_classes;
use crate::functions::extensions::AvailableExtension;

/// The extension `bloom`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    access_methods: &[("bloom", 15_810)],
    operator_classes: scalar_classes! { "bloom": Int4 "int4_ops", Text "text_ops", },
    ..AvailableExtension::new("bloom", "1.0", "bloom access method - signature file based index")
};
