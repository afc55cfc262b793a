//! The functions that read their input from a query: `ts_stat`, and `ts_rewrite` with a table of rules.

use alluvium_base::error::Result;

use super::lexeme_counts::LexemeCounts;
use super::position::weight_of;
use super::{Query, Vector, invalid_parameter, rewrite};
use crate::extension::text_search::{TSQUERY, TSVECTOR};
use crate::functions::framework::define::string;
use crate::functions::{EvalContext, FunctionRows};
use crate::{BaseType, DataType, Datum};

/// Runs a query that must return `count` columns of type `base`, and returns its rows.
fn rows_of(sql: &Datum, count: usize, base: BaseType, complaint: &str, context: &EvalContext) -> Result<FunctionRows> {
    let (row_type, rows) = context.session.clone().open_query(string(sql)?, context)?;
    let columns = row_type.columns;
    let fits = columns.len() == count && columns.iter().all(|(_, found)| found.same_type(DataType::new(base)));
    if fits { Ok(rows) } else { Err(invalid_parameter(complaint)) }
}

/// `ts_stat`: for each lexeme the number of its documents and of its occurrences, of all weights or of those given.
pub(super) fn count_lexemes(context: &EvalContext, args: &[Datum]) -> Result<FunctionRows> {
    if args.iter().any(Datum::is_null) {
        return Ok(Box::new(std::iter::empty()));
    }
    let mut weights = Vec::new();
    for letter in args.get(1).map_or(Ok(""), string)?.chars() {
        alluvium_base::supervision::poll()?;
        weights.extend(weight_of(letter).filter(|weight| !weights.contains(weight)));
    }
    let (memory_bytes, space) = context.session.sort_space()?;
    let mut counts = LexemeCounts::new(memory_bytes, space);
    for row in rows_of(&args[0], 1, BaseType::Tsvector, "ts_stat query must return one tsvector column", context)? {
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
pub(super) fn rewrite_by_rules(context: &EvalContext, args: &[Datum]) -> Result<Datum> {
    let mut query = TSQUERY.bytes(&args[0])?.to_vec();
    for row in rows_of(&args[1], 2, BaseType::Tsquery, "ts_rewrite query must return two tsquery columns", context)? {
        let row = row?;
        if !row.iter().any(Datum::is_null) {
            query = rewrite::rewrite(Query(&query), Query(TSQUERY.bytes(&row[0])?), Query(TSQUERY.bytes(&row[1])?))?;
        }
    }
    Ok(TSQUERY.datum(query))
}
