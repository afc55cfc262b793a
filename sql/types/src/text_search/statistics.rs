//! The work on the rows of a query for `ts_stat`, and `ts_rewrite` with a table of rules.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::spill::SpillSpace;

use super::lexeme_counts::LexemeCounts;
use super::position::weight_of;
use super::{Query, Vector, invalid_parameter, rewrite};
use crate::extension::text_search::{TSQUERY, TSVECTOR};
use crate::functions::FunctionRows;
use crate::{BaseType, DataType, Datum, RowType};

/// Returns the rows of a query that must have `count` columns of type `base`.
fn rows_of(query: (RowType, FunctionRows), count: usize, base: BaseType, complaint: &str) -> Result<FunctionRows> {
    let (row_type, rows) = query;
    let columns = row_type.columns;
    let fits = columns.len() == count && columns.iter().all(|(_, found)| found.same_type(DataType::new(base)));
    if fits { Ok(rows) } else { Err(invalid_parameter(complaint)) }
}

/// `ts_stat`: for each lexeme the number of its documents and of its occurrences. If `letters` is not empty, only those weights
/// count. The counts beyond `memory_bytes` are written to `space`.
pub fn count_lexemes(
    documents: (RowType, FunctionRows),
    letters: &str,
    memory_bytes: usize,
    space: Arc<SpillSpace>,
) -> Result<FunctionRows> {
    let mut weights = Vec::new();
    for letter in letters.chars() {
        alluvium_base::supervision::poll()?;
        weights.extend(weight_of(letter).filter(|weight| !weights.contains(weight)));
    }
    let mut counts = LexemeCounts::new(memory_bytes, space);
    for row in rows_of(documents, 1, BaseType::Tsvector, "ts_stat query must return one tsvector column")? {
        let row = row?;
        let vector = Vector::new(if row[0].is_null() { &[] } else { TSVECTOR.bytes(&row[0])? });
        for entry in vector.entries() {
            let occurrences = match weights.as_slice() {
                [] => entry.positions().len().max(1),
                weights => entry.positions().filter(|at| weights.contains(&at.weight())).count(),
            };
            if occurrences > 0 {
                counts.add_document(entry.lexeme, occurrences as i32)?;
            }
        }
    }
    counts.into_rows()
}

/// `ts_rewrite` with each target and substitute that a query returns, in turn.
pub fn rewrite_by_rules(original: &Datum, rules: (RowType, FunctionRows)) -> Result<Datum> {
    let mut query = TSQUERY.bytes(original)?.to_vec();
    for row in rows_of(rules, 2, BaseType::Tsquery, "ts_rewrite query must return two tsquery columns")? {
        let row = row?;
        if !row.iter().any(Datum::is_null) {
            query = rewrite::rewrite(Query(&query), Query(TSQUERY.bytes(&row[0])?), Query(TSQUERY.bytes(&row[1])?))?;
        }
    }
    Ok(TSQUERY.datum(query))
}
