//! The extension `vector`, with the interface of pgvector 0.8: the types `vector`, `halfvec` and `sparsevec`, and distances
//! between their values and between bit strings.
//!
//! Every element of a value is finite, and a value has at least one dimension. A type modifier is the number of dimensions.

mod aggregates;
mod casts;
mod classes;
mod dense;
mod distance;
mod errors;
mod functions;
mod kernels;
mod scanner;
mod sparse;
#[cfg(test)]
mod tests;

use alluvium_base::error::Result;
use dense::Dense;
pub(crate) use dense::{HALFVEC, VECTOR};
pub use distance::Metric;
pub(crate) use sparse::SPARSEVEC;
use sparse::Sparse;

use super::SettingValues::{Integer, Real, Words};
use super::{AvailableExtension, Oids, SettingDefinition};
use crate::{BaseType, DataType, Datum};

/// The extension `vector`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    types: &[BaseType::Vector, BaseType::Halfvec, BaseType::Sparsevec],
    functions: functions::GROUPS,
    aggregates: aggregates::AGGREGATES,
    array_casts: casts::OF_ARRAYS,
    access_methods: &[("hnsw", 15_800), ("ivfflat", 15_801)],
    operator_classes: classes::CLASSES,
    settings: &[
        SettingDefinition::new(
            "hnsw.ef_search",
            Integer(1, 1_000),
            "40",
            "Least number of cells that a search of an `hnsw` index probes.",
        ),
        SettingDefinition::hint("hnsw.iterative_scan", Words(&["off", "relaxed_order", "strict_order"]), "off"),
        SettingDefinition::hint("hnsw.max_scan_tuples", Integer(1, 2_147_483_647), "20000"),
        SettingDefinition::hint("hnsw.scan_mem_multiplier", Real(1.0, 1000.0), "1"),
        SettingDefinition::hint("ivfflat.iterative_scan", Words(&["off", "relaxed_order"]), "off"),
        SettingDefinition::hint("ivfflat.max_probes", Integer(1, 32_768), "32768"),
        SettingDefinition::new(
            "ivfflat.probes",
            Integer(1, 32_768),
            "1",
            "Divided by the option `lists`, the least share of the cells that a search of an `ivfflat` index probes.",
        ),
    ],
    oids: Oids {
        functions: include_str!("functions.txt"),
        operators: include_str!("operators.txt"),
        types: "
            vector vector_in 15200 15201 15202 15203 15204
            halfvec halfvec_in 15205 15206 15207 15208 15209
            sparsevec sparsevec_in 15210 15211 15212 15213 15214",
    },
    ..AvailableExtension::new("vector", "0.8.1", "vector data type and ivfflat and hnsw access methods")
};

/// The maximum number of dimensions of a `vector` or `halfvec`, and of nonzero elements in a `sparsevec`.
pub const MAX_ELEMENTS: usize = 16_000;

const SINGLE: DataType = DataType::new(BaseType::Vector);
const HALF: DataType = DataType::new(BaseType::Halfvec);
const SPARSE: DataType = DataType::new(BaseType::Sparsevec);

/// Replaces `out` with the elements of a `vector`, a `halfvec` or a bit string, whose bits count as 1 and −1. An internal error
/// for any other value.
pub fn floats(value: &Datum, out: &mut Vec<f32>) -> Result<()> {
    out.clear();
    match value {
        Datum::Bits(bits) => out.extend(bits.bits().map(|bit| if bit { 1.0 } else { -1.0 })),
        _ => Dense::of(value)?.append_to(out),
    }
    Ok(())
}

/// Returns the dimensions of a `vector`, `halfvec` or `sparsevec`, or the length of a bit string. Any other value
/// causes an internal error.
pub fn dimensions(value: &Datum) -> Result<usize> {
    match value {
        Datum::Bits(bits) => Ok(bits.len() as usize),
        _ if let Some(sparse) = Sparse::of(value) => Ok(sparse.dimensions()),
        _ => Ok(Dense::of(value)?.dimensions()),
    }
}
