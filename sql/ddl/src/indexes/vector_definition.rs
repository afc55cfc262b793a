//! The rules for the definition of a vector index. Limits and errors are pgvector's, so that a dump restores there.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Index, IndexMethod, OperatorClass, Table};
use alluvium_types::BaseType;
use alluvium_types::functions::extensions::vector::Metric;

/// The maximum number of dimensions of an indexed `vector`. A `halfvec` may have twice as many, and a `bit` 32 times as
/// many.
const MAX_DIMENSIONS: i32 = 2000;

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Checks the type of the vector, if the index is a vector index. Its operator class has accepted that type.
pub(super) fn check_vector_index(table: &Table, index: &Index) -> Result<()> {
    let Some(column) = index.columns.last().filter(|_| index.method.is_vector()) else { return Ok(()) };
    let data_type = index.data_type(table, column);
    let method = index.method.name();
    let most = match data_type.base {
        BaseType::Vector => MAX_DIMENSIONS,
        BaseType::Halfvec => 2 * MAX_DIMENSIONS,
        BaseType::Bit => 32 * MAX_DIMENSIONS,
        BaseType::Sparsevec => i32::MAX,
        _ => {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("type not supported for {method} index"),
            ));
        }
    };
    if data_type.modifier < 1 {
        return Err(invalid("column does not have dimensions"));
    }
    if data_type.modifier > most {
        let message = format!("column cannot have more than {most} dimensions for {method} index");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let metric = OperatorClass::of_column(index, table, index.columns.len() - 1).and_then(|class| class.metric);
    let is_spherical = matches!(metric, Some(Metric::Cosine | Metric::InnerProduct));
    if index.method == IndexMethod::Ivfflat && is_spherical && data_type.modifier == 1 {
        return Err(invalid("dimensions must be greater than one for this opclass"));
    }
    Ok(())
}

/// Checks the options of a new index against each other.
pub(super) fn check_vector_options(index: &Index) -> Result<()> {
    let option = |name: &str, default: u32| index.integer_option(name).unwrap_or(default);
    if index.method == IndexMethod::Hnsw && option("ef_construction", 64) < 2 * option("m", 16) {
        return Err(invalid("ef_construction must be greater than or equal to 2 * m"));
    }
    Ok(())
}

/// The warning for a vector index that stores nothing.
pub(super) fn exact_search_warning(table: &Table, index: &Index) -> Option<String> {
    let class = OperatorClass::of_column(index, table, index.columns.len() - 1)?;
    (index.method.is_vector() && index.cell_shape(table).is_none())
        .then(|| format!("an index of operator class \"{}\" stores nothing: searches read the whole table", class.name))
}
