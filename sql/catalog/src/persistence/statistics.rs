//! The stored form of a table's statistics.

use alluvium_base::error::Result;
use alluvium_types::DataType;
use serde::{Deserialize, Serialize};

use super::datum_codec::{decode_bytes, decode_datum, encode_bytes, encode_datum};
use crate::relations::extended_statistics::StoredExtendedStatistics;
use crate::{ColumnStatistics, ElementStatistics, Fingerprint, Oid, TableStatistics};

/// [`TableStatistics`] as stored. Each column's values carry the type they were sampled as.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredStatistics {
    rows: f64,
    row_bytes: f64,
    columns: Vec<StoredColumnStatistics>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    extended: Vec<StoredExtendedStatistics>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    indexes: Vec<(Oid, Vec<StoredColumnStatistics>)>,
    #[serde(default)]
    fingerprint: (f64, Vec<(String, u32)>),
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_truncated: bool,
}

/// [`ColumnStatistics`] as stored.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredColumnStatistics {
    data_type: DataType,
    null_fraction: f64,
    distinct: f64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    width_bytes: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    correlation: Option<f32>,
    common: Vec<(Option<String>, f64)>,
    histogram: Vec<Option<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    elements: Option<(Vec<(String, f64)>, [f64; 2])>,
}

impl StoredStatistics {
    pub fn new(statistics: &TableStatistics) -> Self {
        Self {
            rows: statistics.rows,
            row_bytes: statistics.row_bytes,
            columns: store_all(&statistics.columns),
            extended: statistics.extended.iter().map(StoredExtendedStatistics::new).collect(),
            indexes: statistics.indexes.iter().map(|(index, expressions)| (*index, store_all(expressions))).collect(),
            fingerprint: (statistics.fingerprint.estimated_rows, encode_keys(&statistics.fingerprint.rows)),
            is_truncated: statistics.is_truncated,
        }
    }

    pub fn restore(self) -> Result<TableStatistics> {
        let indexes = self.indexes.into_iter().map(|(index, expressions)| Ok((index, restore_all(expressions)?)));
        Ok(TableStatistics {
            rows: self.rows,
            row_bytes: self.row_bytes,
            columns: restore_all(self.columns)?,
            extended: self.extended.into_iter().map(StoredExtendedStatistics::restore).collect::<Result<_>>()?,
            indexes: indexes.collect::<Result<_>>()?,
            fingerprint: Fingerprint { estimated_rows: self.fingerprint.0, rows: decode_keys(self.fingerprint.1)? },
            is_truncated: self.is_truncated,
        })
    }
}

impl StoredColumnStatistics {
    pub fn new(column: &ColumnStatistics) -> Self {
        Self {
            data_type: column.data_type,
            null_fraction: column.null_fraction,
            distinct: column.distinct,
            width_bytes: column.width_bytes,
            correlation: column.correlation,
            common: column.common.iter().map(|(datum, share)| (encode_datum(datum, None), *share)).collect(),
            histogram: column.histogram.iter().map(|datum| encode_datum(datum, None)).collect(),
            elements: column
                .elements
                .as_ref()
                .map(|elements| (encode_keys(&elements.common), [elements.rare_share, elements.null_share])),
        }
    }

    pub fn restore(self) -> Result<ColumnStatistics> {
        let datum = |text: Option<String>| decode_datum(text.as_deref(), self.data_type, None);
        Ok(ColumnStatistics {
            data_type: self.data_type,
            null_fraction: self.null_fraction,
            distinct: self.distinct,
            width_bytes: self.width_bytes,
            correlation: self.correlation,
            common: self.common.into_iter().map(|(text, share)| Ok((datum(text)?, share))).collect::<Result<_>>()?,
            histogram: self.histogram.into_iter().map(datum).collect::<Result<_>>()?,
            elements: match self.elements {
                Some((common, [rare_share, null_share])) => {
                    Some(ElementStatistics { common: decode_keys(common)?, rare_share, null_share })
                }
                None => None,
            },
        })
    }
}

fn store_all(columns: &[ColumnStatistics]) -> Vec<StoredColumnStatistics> {
    columns.iter().map(StoredColumnStatistics::new).collect()
}

fn restore_all(columns: Vec<StoredColumnStatistics>) -> Result<Vec<ColumnStatistics>> {
    columns.into_iter().map(StoredColumnStatistics::restore).collect()
}

fn encode_keys<T: Copy>(entries: &[(Vec<u8>, T)]) -> Vec<(String, T)> {
    entries.iter().map(|(key, value)| (encode_bytes(key), *value)).collect()
}

fn decode_keys<T>(entries: Vec<(String, T)>) -> Result<Vec<(Vec<u8>, T)>> {
    entries.into_iter().map(|(key, value)| Ok((decode_bytes(&key)?, value))).collect()
}
