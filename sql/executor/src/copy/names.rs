//! What the name of an object says about its content: the format, the compression, and the values of partitions.

use alluvium_base::error::{Result, SqlError};

use super::CopyFormat;

/// The value with which Hive, Spark and DuckDB name the partition of nulls.
const NULL_PARTITION: &str = "__HIVE_DEFAULT_PARTITION__";

/// The compression of a whole object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Compression {
    None,
    Gzip,
    Zstd,
}

/// Splits a name at its last dot. The ending is in lower case.
fn split_ending(name: &str) -> (&str, String) {
    name.rsplit_once('.').map_or((name, String::new()), |(stem, ending)| (stem, ending.to_ascii_lowercase()))
}

/// Returns the compression that a name ends in. Fails with 0A000 for a method that is not built in.
pub(super) fn compression_of(name: &str) -> Result<Compression> {
    match split_ending(name).1.as_str() {
        "gz" | "gzip" => Ok(Compression::Gzip),
        "zst" | "zstd" => Ok(Compression::Zstd),
        other @ ("br" | "bz2" | "deflate" | "lz4" | "snappy" | "xz" | "zip") => {
            Err(SqlError::unsupported(format!("compression with \"{other}\"")).with_hint("Use gzip or Zstandard."))
        }
        _ => Ok(Compression::None),
    }
}

/// Returns the format that a name ends in, before the ending of a compression.
pub(super) fn format_of(name: &str) -> Option<CopyFormat> {
    let name = if matches!(compression_of(name), Ok(Compression::None)) { name } else { split_ending(name).0 };
    match split_ending(name).1.as_str() {
        "csv" => Some(CopyFormat::Csv),
        "json" | "jsonl" | "ndjson" => Some(CopyFormat::Json),
        "parquet" => Some(CopyFormat::Parquet),
        _ => None,
    }
}

/// Returns the value of the innermost folder `column=value` in an object's name. The inner `None` is NULL.
pub fn partition_value(name: &str, column: &str) -> Result<Option<Option<String>>> {
    let mut folders = name.rsplit('/').skip(1).filter_map(|folder| folder.split_once('='));
    let Some((_, value)) = folders.find(|(key, _)| key.eq_ignore_ascii_case(column)) else { return Ok(None) };
    let bytes: Vec<u8> = percent_encoding::percent_decode_str(value).collect();
    let text = super::utf8(&bytes)?;
    Ok(Some((text != NULL_PARTITION).then(|| text.to_owned())))
}
