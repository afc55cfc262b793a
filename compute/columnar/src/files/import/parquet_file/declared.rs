//! The meanings that a file gives its primitive columns outside of their own types: in a group above them, in Arrow's schema, or in
//! the keys that Spark adds to the footer.

use alluvium_base::error::Result;
use arrow::datatypes::TimeUnit;
use arrow::ipc;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flatbuffers::VerifierOptions;
use parquet::arrow::ARROW_SCHEMA_META_KEY;
use parquet::basic::{LogicalType, Type as Physical};
use parquet::schema::types::{SchemaDescriptor, Type};

use super::super::shape::Declared;
use super::schema::{MAX_ELEMENTS, MAX_EXPANDED_BYTES};
use super::{beyond_limit, empty_group, guarded, invalid};

/// The entries of the application's metadata that affect the meaning of columns.
#[derive(Default)]
pub(super) struct Metadata {
    /// The schema that Arrow's writers add, in Base64.
    arrow_schema: Option<String>,
    spark_version: Option<String>,
    has_legacy_dates: bool,
    has_legacy_int96: bool,
}

impl Metadata {
    /// Notes a key whose value does not matter.
    pub(super) fn note_key(&mut self, key: &str) {
        self.has_legacy_dates |= key == "org.apache.spark.legacyDateTime";
        self.has_legacy_int96 |= key == "org.apache.spark.legacyINT96";
    }

    /// Returns the place for the value of a key, if it is needed.
    pub(super) fn place_of(&mut self, key: &str) -> Option<&mut Option<String>> {
        match key {
            ARROW_SCHEMA_META_KEY => Some(&mut self.arrow_schema),
            "org.apache.spark.version" => Some(&mut self.spark_version),
            _ => None,
        }
    }

    /// Returns whether Spark has used its legacy calendar for a physical type. It always did before 3.0, and for INT96 before 3.1.
    fn is_legacy(&self, physical: Physical) -> bool {
        let is_older = |than: [u32; 2]| {
            let version = self.spark_version.as_deref();
            version.is_some_and(|version| version.split('.').map_while(|part| part.parse::<u32>().ok()).lt(than))
        };
        match physical {
            Physical::INT96 => self.has_legacy_int96 || is_older([3, 1]),
            _ => self.has_legacy_dates || is_older([3, 0]),
        }
    }
}

/// Returns the declared meaning of each primitive column, in the order of the file.
pub(super) fn of_columns(schema: &SchemaDescriptor, metadata: &Metadata) -> Result<Vec<Declared>> {
    let mut declared = Vec::new();
    for field in schema.root_schema().get_fields() {
        in_parquet(field, false, metadata, &mut declared)?;
    }
    if let Some(encoded) = &metadata.arrow_schema {
        let arrow = in_arrow_schema(encoded)?;
        if arrow.len() != declared.len() {
            return Err(invalid("Its Arrow schema has other columns than its Parquet schema."));
        }
        for (own, arrow) in declared.iter_mut().zip(arrow).filter(|(_, arrow)| *arrow != Declared::Nothing) {
            *own = arrow;
        }
    }
    Ok(declared)
}

fn in_parquet(of: &Type, is_in_variant: bool, metadata: &Metadata, declared: &mut Vec<Declared>) -> Result<()> {
    if of.is_group() {
        let is_variant = matches!(of.get_basic_info().logical_type_ref(), Some(LogicalType::Variant(_)));
        let has_metadata = || {
            of.get_fields().iter().any(|field| {
                field.is_primitive() && field.name() == "metadata" && field.get_physical_type() == Physical::BYTE_ARRAY
            })
        };
        if of.get_fields().is_empty() {
            return Err(empty_group());
        }
        if is_variant && !has_metadata() {
            return Err(invalid("A VARIANT column lacks its metadata."));
        }
        return of.get_fields().iter().try_for_each(|field| in_parquet(field, is_variant, metadata, declared));
    }
    declared.push(match of.name() {
        "metadata" if is_in_variant => Declared::VariantMetadata,
        _ if metadata.is_legacy(of.get_physical_type()) => Declared::LegacyCalendar,
        _ => Declared::Nothing,
    });
    Ok(())
}

/// Reads the embedded Arrow schema. The library's conversion refuses a whole schema for one type that it lacks, such as the integers of
/// 128 bits that Polars writes. The schema is a FlatBuffer, whose parts can be shared, so its expanded size is limited.
fn in_arrow_schema(encoded: &str) -> Result<Vec<Declared>> {
    /// The size of the marker and length that precede an encoded Arrow schema. Older writers omit them.
    const PREFIX_BYTES: usize = 8;
    if encoded.len() > MAX_EXPANDED_BYTES {
        return Err(beyond_limit(format!(
            "the Arrow schema of a Parquet file is longer than {MAX_EXPANDED_BYTES} bytes"
        )));
    }
    let bytes = BASE64_STANDARD.decode(encoded).map_err(invalid)?;
    let has_prefix = bytes.len() > PREFIX_BYTES && bytes.starts_with(&[0xff; 4]);
    let message = &bytes[if has_prefix { PREFIX_BYTES } else { 0 }..];
    let limits =
        VerifierOptions { max_tables: 4 * MAX_ELEMENTS, max_apparent_size: MAX_EXPANDED_BYTES, ..Default::default() };
    let schema = guarded(|| ipc::root_as_message_with_opts(&limits, message))?.header_as_schema();
    let mut declared = Vec::new();
    for field in schema.and_then(|schema| schema.fields()).into_iter().flatten() {
        in_arrow(field, &mut declared);
    }
    Ok(declared)
}

fn in_arrow(field: ipc::Field<'_>, declared: &mut Vec<Declared>) {
    if let Some(children) = field.children().filter(|children| !children.is_empty()) {
        // The ends of runs are not stored as a column.
        let skipped = usize::from(field.type_type() == ipc::Type::RunEndEncoded);
        return children.iter().skip(skipped).for_each(|child| in_arrow(child, declared));
    }
    let wide_integer = field.type_as_int().filter(|integer| integer.bitWidth() == 128);
    declared.push(match field.type_as_duration().map(|duration| duration.unit()) {
        Some(ipc::TimeUnit::SECOND) => Declared::Duration(TimeUnit::Second),
        Some(ipc::TimeUnit::MILLISECOND) => Declared::Duration(TimeUnit::Millisecond),
        Some(ipc::TimeUnit::MICROSECOND) => Declared::Duration(TimeUnit::Microsecond),
        Some(ipc::TimeUnit::NANOSECOND) => Declared::Duration(TimeUnit::Nanosecond),
        _ => wide_integer.map_or(Declared::Nothing, |integer| Declared::Int128 { is_signed: integer.is_signed() }),
    });
}
