//! The column lists of keys.

use alluvium_syntax::ast::Ident;

/// The maximum number of columns in a key, like PostgreSQL's `INDEX_MAX_KEYS`.
pub(crate) const MAX_KEY_COLUMNS: usize = 32;

/// The names of identifiers.
pub(crate) fn names(idents: &[Ident]) -> Vec<String> {
    idents.iter().map(|ident| ident.name.clone()).collect()
}
