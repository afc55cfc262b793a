//! Writes rows as a Parquet file, for `COPY … TO STDOUT (FORMAT parquet)`.
//!
//! | type | in the file |
//! |---|---|
//! | boolean, integers, floating-point numbers, date, timestamp, timestamptz, bytea | the same |
//! | `numeric(precision, scale)` of up to 38 digits | decimal |
//! | arrays of one dimension | lists |
//! | all others, `numeric` without a precision among them | text, as COPY writes it |
//!
//! A row group ends after [`GROUP_ROWS`] rows, or when it takes [`GROUP_BYTES`]: so much is kept in memory.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::engine::ParquetFile;
use alluvium_planner::plan::OutputColumn;
use alluvium_storage::Lsn;
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, Datum, Numeric, text};
use arrow::array::{Array, ArrayRef, AsArray, BinaryViewBuilder, ListArray, RecordBatch, StringViewBuilder};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit, TimestampMicrosecondType};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;

use crate::columns::values::{Builder, Unrepresentable, arrow_type, is_odd_time};

/// The number of rows in a row group. DuckDB reads this many at a time in one thread.
const GROUP_ROWS: usize = 122_880;
const GROUP_BYTES: usize = 64 << 20;
/// Rows that are encoded together.
const BATCH_ROWS: usize = 4096;
/// The maximum precision of a decimal column.
const MAX_PRECISION: i32 = 38;
/// The metadata key under which the file records the snapshot LSN of its rows.
const LSN_KEY: &str = "alluvium.lsn";

/// A writer that encodes rows as a Parquet file, for `COPY … TO` with `FORMAT parquet`.
pub(crate) struct File {
    names: Vec<String>,
    types: Vec<alluvium_types::DataType>,
    schema: SchemaRef,
    writer: ArrowWriter<Vec<u8>>,
    columns: Vec<Column>,
    rows: usize,
}

impl File {
    pub(crate) fn new(columns: &[OutputColumn], lsn: Lsn) -> Result<File> {
        if columns.is_empty() {
            return Err(SqlError::unsupported("a Parquet file without columns"));
        }
        let types: Vec<_> = columns.iter().map(|column| column.data_type.beneath()).collect();
        let fields = columns.iter().zip(&types).map(|(column, of)| Field::new(&column.name, type_in_file(*of), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_max_row_group_row_count(Some(GROUP_ROWS))
            .set_created_by(concat!("Alluvium ", env!("CARGO_PKG_VERSION")).to_owned())
            .set_key_value_metadata(Some(vec![KeyValue::new(LSN_KEY.to_owned(), lsn.to_string())]))
            .build();
        // Arrow's own schema would declare the engine's string views, on which pandas and pyarrow fail.
        let options = ArrowWriterOptions::new().with_properties(properties).with_skip_arrow_metadata(true);
        let writer = ArrowWriter::try_new_with_options(Vec::new(), schema.clone(), options).map_err(failed)?;
        let names = columns.iter().map(|column| column.name.clone()).collect();
        Ok(File { columns: types.iter().map(|of| Column::new(*of)).collect(), names, types, schema, writer, rows: 0 })
    }

    /// Encodes the rows that have gathered.
    fn end_batch(&mut self) -> Result<()> {
        let columns = std::mem::replace(&mut self.columns, self.types.iter().map(|of| Column::new(*of)).collect());
        let arrays = columns.into_iter().map(Column::finish).collect();
        let batch = RecordBatch::try_new(self.schema.clone(), arrays)
            .map_err(|error| SqlError::internal(format!("invalid record batch for a Parquet file: {error}")))?;
        self.rows = 0;
        self.writer.write(&batch).map_err(failed)
    }

    fn take_written(&mut self, out: &mut Vec<u8>) -> Result<()> {
        self.writer.sync().map_err(|error| failed(error.into()))?;
        out.append(self.writer.inner_mut());
        Ok(())
    }
}

impl ParquetFile for File {
    fn row(&mut self, row: &[Datum], eval: &EvalContext, out: &mut Vec<u8>) -> Result<()> {
        for ((column, value), at) in self.columns.iter_mut().zip(row).zip(0..) {
            column
                .push(value, self.types[at], eval)
                .map_err(|error| error.unwrap_or_else(|| unfit(&self.names[at])))?;
        }
        self.rows += 1;
        if self.rows == BATCH_ROWS {
            self.end_batch()?;
            if self.writer.in_progress_size() >= GROUP_BYTES {
                self.writer.flush().map_err(failed)?;
            }
            self.take_written(out)?;
        }
        Ok(())
    }

    fn end(&mut self, out: &mut Vec<u8>) -> Result<()> {
        if self.rows > 0 {
            self.end_batch()?;
        }
        self.writer.finish().map_err(failed)?;
        self.take_written(out)
    }
}

fn failed(error: ParquetError) -> SqlError {
    SqlError::internal(format!("cannot write a Parquet file: {error}"))
}

fn unfit(column: &str) -> SqlError {
    let message = format!("column \"{column}\" holds a value that cannot be represented in a Parquet file");
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
        .with_detail(
            "Infinite dates and times or those beyond the year 250,000, NaN in decimals, and \
            multidimensional arrays are not supported.",
        )
        .with_hint("Cast the column to text.")
}

fn type_in_file(of: alluvium_types::DataType) -> DataType {
    if of.array {
        let item = of.element().expect("an array has elements");
        return DataType::List(Arc::new(Field::new_list_field(type_in_file(item), true)));
    }
    match of.base {
        BaseType::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        BaseType::Bytea => DataType::BinaryView,
        _ => plain_type(of).unwrap_or(DataType::Utf8View),
    }
}

/// The type of arrays that [`Builder`] makes and that hold what COPY would write.
fn plain_type(of: alluvium_types::DataType) -> Option<DataType> {
    match of.base {
        BaseType::Numeric => {
            let (precision, scale) = Numeric::precision_and_scale(of.modifier)?;
            let fits = (1..=MAX_PRECISION).contains(&precision) && (0..=precision).contains(&scale);
            fits.then_some(DataType::Decimal128(precision as u8, scale as i8))
        }
        BaseType::Bool | BaseType::Int2 | BaseType::Int4 | BaseType::Int8 | BaseType::Float4 | BaseType::Float8 => {
            arrow_type(of)
        }
        BaseType::Text | BaseType::Varchar | BaseType::Date | BaseType::Timestamp | BaseType::Timestamptz => {
            arrow_type(of)
        }
        // The trailing blanks of char(n) count in a file, and the arrays of uuids and enums mean nothing to other programs.
        _ => None,
    }
}

/// The values of a column that have not been encoded yet.
enum Column {
    Plain(Builder),
    Utc(Builder),
    Bytes(BinaryViewBuilder),
    Text(StringViewBuilder),
    List { items: Box<Column>, item_type: alluvium_types::DataType, ends: Vec<i32>, known: Vec<bool> },
}

impl Column {
    fn new(of: alluvium_types::DataType) -> Column {
        if of.array {
            let item_type = of.element().expect("an array has elements");
            let items = Box::new(Column::new(item_type));
            return Column::List { items, item_type, ends: vec![0], known: Vec::new() };
        }
        match (of.base, plain_type(of)) {
            (BaseType::Timestamptz, Some(plain)) => Column::Utc(Builder::new(&plain)),
            (_, Some(plain)) => Column::Plain(Builder::new(&plain)),
            (BaseType::Bytea, None) => Column::Bytes(BinaryViewBuilder::new()),
            (_, None) => Column::Text(StringViewBuilder::new()),
        }
    }

    /// Appends a value. `Err(None)` means that the column cannot represent the value.
    fn push(
        &mut self,
        value: &Datum,
        of: alluvium_types::DataType,
        eval: &EvalContext,
    ) -> std::result::Result<(), Option<SqlError>> {
        match (self, value) {
            (Column::Plain(_) | Column::Utc(_), value) if is_odd_time(value) => return Err(None),
            (Column::Plain(builder) | Column::Utc(builder), value) => {
                builder.push(value).map_err(|Unrepresentable| None)?
            }
            (Column::Bytes(builder), Datum::Null) => builder.append_null(),
            (Column::Text(builder), Datum::Null) => builder.append_null(),
            (Column::Bytes(builder), Datum::Bytea(bytes)) => builder.append_value(bytes),
            (Column::Bytes(_), _) => return Err(None),
            (Column::Text(builder), value) => {
                let mut written = String::new();
                text::format(value, of, eval, &mut written)?;
                builder.append_value(written);
            }
            (Column::List { items, item_type, ends, known }, value) => {
                let mut end = ends.last().copied().unwrap_or_default();
                match value {
                    Datum::Array(array) if array.dimensions.len() <= 1 => {
                        for item in &array.elements {
                            items.push(item, *item_type, eval)?;
                        }
                        end = i32::try_from(array.elements.len())
                            .ok()
                            .and_then(|more| end.checked_add(more))
                            .ok_or(None)?;
                    }
                    Datum::Null => {}
                    _ => return Err(None),
                }
                ends.push(end);
                known.push(!value.is_null());
            }
        }
        Ok(())
    }

    fn finish(self) -> ArrayRef {
        match self {
            Column::Plain(builder) => builder.finish(),
            Column::Utc(builder) => {
                let times = builder.finish();
                Arc::new(times.as_primitive::<TimestampMicrosecondType>().clone().with_timezone("UTC"))
            }
            Column::Bytes(mut builder) => Arc::new(builder.finish()),
            Column::Text(mut builder) => Arc::new(builder.finish()),
            Column::List { items, ends, known, .. } => {
                let items = items.finish();
                let field = Arc::new(Field::new_list_field(items.data_type().clone(), true));
                Arc::new(ListArray::new(field, OffsetBuffer::new(ends.into()), items, Some(NullBuffer::from(known))))
            }
        }
    }
}
