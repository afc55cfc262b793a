//! [`PartitionBound`]: the rows that belong to a partition.

use std::cmp::Ordering;

use alluvium_base::error::SqlError;
use alluvium_types::{DataType, Datum};
use serde::{Deserialize, Serialize};

use crate::persistence::datum_codec::{decode_datum, encode_datum};

/// The bound of a partition: FOR VALUES, or DEFAULT.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum PartitionBound {
    /// The rows of no other partition.
    Default,
    /// The rows with one of these keys. NULL may be among them.
    List(Vec<BoundValue>),
    /// The rows with keys from `from` to below `to`, and without NULL.
    Range {
        from: Vec<RangeValue>,
        to: Vec<RangeValue>,
    },
    Hash {
        modulus: u32,
        remainder: u32,
    },
}

/// A constant of a partition bound, with the type that it is stored as.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "StoredValue", into = "StoredValue")]
#[allow(missing_docs)]
pub struct BoundValue {
    pub data_type: DataType,
    pub value: Datum,
}

/// One column of the lower or upper bound of a range partition. The variants are in ascending order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum RangeValue {
    Min,
    Value(BoundValue),
    Max,
}

impl RangeValue {
    /// Compares this bound with a value of the partition key.
    pub(super) fn compare(&self, value: &Datum) -> Ordering {
        match self {
            Self::Min => Ordering::Less,
            Self::Value(own) => own.value.compare(value),
            Self::Max => Ordering::Greater,
        }
    }
}

impl PartialEq for BoundValue {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl Eq for BoundValue {}

impl PartialOrd for BoundValue {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for BoundValue {
    fn cmp(&self, other: &Self) -> Ordering {
        self.value.compare(&other.value)
    }
}

#[derive(Serialize, Deserialize)]
struct StoredValue(DataType, Option<String>);

impl From<BoundValue> for StoredValue {
    fn from(BoundValue { data_type, value }: BoundValue) -> Self {
        Self(data_type, encode_datum(&value, None))
    }
}

impl TryFrom<StoredValue> for BoundValue {
    type Error = String;

    fn try_from(StoredValue(data_type, text): StoredValue) -> Result<Self, String> {
        let value =
            decode_datum(text.as_deref(), data_type, None).map_err(|error: SqlError| error.message().to_owned())?;
        Ok(Self { data_type, value })
    }
}
