//! The column lists of keys.

use alluvium_syntax::ast::Ident;

/// Most columns of a key, as Postgres' `INDEX_MAX_KEYS`.
pub(crate) const MAX_KEY_COLUMNS: usize = 32;

/// The names of identifiers.
pub(crate) fn names(idents: &[Ident]) -> Vec<String> {
    idents.iter().map(|ident| ident.name.clone()).collect()
}
