//! The operator classes of the extension.

use super::{HALF, Metric, SINGLE, SPARSE};
use crate::functions::extensions::{ClassDefinition, ClassEntries};
use crate::{BaseType, DataType};

const BIT: DataType = DataType::new(BaseType::Bit);

pub(super) static CLASSES: &[ClassDefinition] = &[
    ClassDefinition::new("btree", "vector_ops", SINGLE, ClassEntries::Ordered),
    ClassDefinition::new("btree", "halfvec_ops", HALF, ClassEntries::Ordered),
    ClassDefinition::new("btree", "sparsevec_ops", SPARSE, ClassEntries::Ordered),
    ClassDefinition::new("ivfflat", "vector_l2_ops", SINGLE, ClassEntries::Vector(Metric::L2)),
    by_distance("ivfflat", "vector_ip_ops", SINGLE, Metric::InnerProduct),
    by_distance("ivfflat", "vector_cosine_ops", SINGLE, Metric::Cosine),
    by_distance("ivfflat", "halfvec_l2_ops", HALF, Metric::L2),
    by_distance("ivfflat", "halfvec_ip_ops", HALF, Metric::InnerProduct),
    by_distance("ivfflat", "halfvec_cosine_ops", HALF, Metric::Cosine),
    by_distance("ivfflat", "bit_hamming_ops", BIT, Metric::Hamming),
    by_distance("hnsw", "vector_l2_ops", SINGLE, Metric::L2),
    by_distance("hnsw", "vector_ip_ops", SINGLE, Metric::InnerProduct),
    by_distance("hnsw", "vector_cosine_ops", SINGLE, Metric::Cosine),
    by_distance("hnsw", "vector_l1_ops", SINGLE, Metric::L1),
    by_distance("hnsw", "halfvec_l2_ops", HALF, Metric::L2),
    by_distance("hnsw", "halfvec_ip_ops", HALF, Metric::InnerProduct),
    by_distance("hnsw", "halfvec_cosine_ops", HALF, Metric::Cosine),
    by_distance("hnsw", "halfvec_l1_ops", HALF, Metric::L1),
    by_distance("hnsw", "bit_hamming_ops", BIT, Metric::Hamming),
    by_distance("hnsw", "bit_jaccard_ops", BIT, Metric::Jaccard),
    by_distance("hnsw", "sparsevec_l2_ops", SPARSE, Metric::L2),
    by_distance("hnsw", "sparsevec_ip_ops", SPARSE, Metric::InnerProduct),
    by_distance("hnsw", "sparsevec_cosine_ops", SPARSE, Metric::Cosine),
    by_distance("hnsw", "sparsevec_l1_ops", SPARSE, Metric::L1),
];

/// Defines a non-default operator class of a vector index.
const fn by_distance(method: &'static str, name: &'static str, input: DataType, metric: Metric) -> ClassDefinition {
    ClassDefinition::new(method, name, input, ClassEntries::Vector(metric)).optional()
}
