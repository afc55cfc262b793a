//! `pg_indexam_has_property` and its relatives. Each function returns `None` for a property that does not apply at its level.
//!
//! Tools derive from the answers which clauses a definition may have. The answers therefore describe the declared method of an index,
//! whatever structure implements it.

use crate::IndexMethod::{self, BTree, Bloom, Brin, Gin, Gist, Hash, Hnsw, Ivfflat, SpGist};
use crate::{Oid, TableIndex};

fn method_of(index: &TableIndex) -> IndexMethod {
    index.index.as_ref().map_or(BTree, |index| index.method)
}

/// Implements `pg_indexam_has_property`.
pub(super) fn of_method(oid: Oid, property: &str) -> Option<bool> {
    let method = IndexMethod::ALL.into_iter().find(|method| method.oid() == oid)?;
    Some(match property.to_ascii_lowercase().as_str() {
        "can_order" | "can_unique" => method == BTree,
        "can_multi_col" => matches!(method, BTree | Gist | Gin | Brin | Bloom),
        "can_exclude" => matches!(method, BTree | Hash | Gist | SpGist),
        "can_include" => matches!(method, BTree | Gist | SpGist),
        _ => return None,
    })
}

/// Implements `pg_index_has_property`.
pub(super) fn of_index(index: &TableIndex, property: &str) -> Option<bool> {
    let method = method_of(index);
    Some(match property.to_ascii_lowercase().as_str() {
        "clusterable" => matches!(method, BTree | Gist),
        "index_scan" => !matches!(method, Gin | Brin | Bloom),
        "bitmap_scan" => !matches!(method, Hnsw | Ivfflat),
        "backward_scan" => matches!(method, BTree | Hash),
        _ => return None,
    })
}

/// Implements `pg_index_column_has_property`. Columns are numbered from 1, and those of INCLUDE follow the keys.
pub(super) fn of_column(index: &TableIndex, number: i32, property: &str) -> Option<bool> {
    let method = method_of(index);
    let keys = index.columns();
    let at = usize::try_from(number).ok()?.checked_sub(1).filter(|at| *at < keys.len() + index.included().len())?;
    let key = keys.get(at);
    let is_ordered = method == BTree;
    Some(match property.to_ascii_lowercase().as_str() {
        "asc" => !key?.descending && is_ordered,
        "desc" => key?.descending && is_ordered,
        "nulls_first" => key?.nulls_first && is_ordered,
        "nulls_last" => !key?.nulls_first && is_ordered,
        "orderable" => key.is_some() && is_ordered,
        "distance_orderable" => match (key, method) {
            (Some(_), Hnsw | Ivfflat) => true,
            // It depends on the operator class, and NULL is the answer for a property that is not known.
            (Some(_), Gist | SpGist) => return None,
            _ => false,
        },
        "returnable" => is_ordered,
        "search_array" => key.map(|_| is_ordered)?,
        "search_nulls" => key.map(|_| matches!(method, BTree | Gist | SpGist | Brin))?,
        _ => return None,
    })
}
