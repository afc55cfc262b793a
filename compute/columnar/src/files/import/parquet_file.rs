//! Reads a Parquet file for COPY FROM: its footer, then the pages of the columns that are needed, row group by row group.

use std::fmt::Display;
use std::io::Read;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::copy::{BadRow, CopyIn, FieldColumn, LineParser};
use alluvium_types::Datum;
use arrow::array::ArrayRef;
use bytes::Bytes;
use parking_lot::Mutex;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use parquet::arrow::{ProjectionMask, parquet_to_arrow_schema};
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, FileMetaData, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use parquet::schema::types::SchemaDescriptor;

use super::convert::{is_convertible, type_name, value};
use super::download::{Download, Object};
use super::shape::{Shape, as_bytes, leaf_types};
use super::{PIECE_BYTES, Piece, Queue};

/// The first request reads this much of a file's end: most footers, and all of a small file.
const TAIL_BYTES: u64 = 256 << 10;
/// Longest footer.
const MAX_FOOTER_BYTES: u64 = 64 << 20;
/// The windows of all columns of a row group together. A smaller row group is read with one request.
const GROUP_WINDOW_BYTES: u64 = 4 << 20;
const LEAST_WINDOW_BYTES: u64 = 32 << 10;
/// Most rows of a piece, and most values.
const PIECE_ROWS: usize = 2048;
const PIECE_VALUES: usize = 32 << 10;

fn invalid(reason: impl Display) -> SqlError {
    SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, "invalid Parquet file").with_detail(reason.to_string())
}

/// Calls the Parquet library, which panics on some damaged files.
fn guarded<T, E: Display>(call: impl FnOnce() -> Result<T, E>) -> Result<T> {
    match std::panic::catch_unwind(AssertUnwindSafe(call)) {
        Ok(outcome) => outcome.map_err(invalid),
        Err(_) => Err(invalid("The data is damaged.")),
    }
}

/// The column of the file that a column of the COPY reads.
struct Source {
    /// Its position among the top-level fields of the schema.
    root: usize,
    /// Its primitive columns.
    leaves: Range<usize>,
    shape: Shape,
    needs_session: bool,
}

/// A file whose columns have been matched with those of the COPY.
struct File {
    metadata: ArrowReaderMetadata,
    /// One for each column of the parser.
    sources: Vec<Source>,
    parser: Arc<LineParser>,
}

/// Queues all rows of a file.
pub(super) fn read(
    object: &Arc<Object>,
    parser: &Arc<LineParser>,
    has_column_list: bool,
    queue: &Queue,
) -> Result<(), BadRow> {
    let file = Arc::new(File::open(&footer(object)?, parser, has_column_list)?);
    let mut groups = (0..file.metadata.metadata().num_row_groups()).map(|group| Group::start(&file, object, group));
    let mut next = groups.next();
    while let Some(group) = next {
        // Its first windows are downloaded while this group is decoded.
        next = groups.next();
        group?.read(&file, queue)?;
    }
    Ok(())
}

fn footer(object: &Arc<Object>) -> Result<Bytes> {
    let tail = object.tail(TAIL_BYTES)?;
    let length = match tail.last_chunk::<8>() {
        Some([a, b, c, d, b'P', b'A', b'R', b'1']) => u64::from(u32::from_le_bytes([*a, *b, *c, *d])),
        Some([.., b'P', b'A', b'R', b'E']) => return Err(SqlError::unsupported("an encrypted Parquet file")),
        _ => return Err(invalid("It does not end with \"PAR1\".")),
    };
    if length + 8 > object.bytes() {
        return Err(invalid("Its footer is longer than the file."));
    }
    if length > MAX_FOOTER_BYTES {
        let message = format!("the footer of a Parquet file is longer than {MAX_FOOTER_BYTES} bytes");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(object.tail(length + 8)?.slice(..length as usize))
}

/// The position of a column among the names of a file. Case is ignored if no name is exactly the same.
fn position_of(name: &str, names: &[&str]) -> Result<usize> {
    let mut found: Vec<_> = (0..names.len()).filter(|at| names[*at] == name).collect();
    if found.is_empty() {
        found.extend((0..names.len()).filter(|at| names[*at].eq_ignore_ascii_case(name)));
    }
    match found[..] {
        [position] => Ok(position),
        [] => Err(SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist in the file"))
            .with_hint("List the columns to read in the COPY statement. The others get their defaults.")),
        _ => Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("column \"{name}\" occurs twice in the file"))),
    }
}

impl File {
    fn open(footer: &[u8], parser: &Arc<LineParser>, has_column_list: bool) -> Result<File, BadRow> {
        let original = guarded(|| ParquetMetaDataReader::decode_metadata(footer))?;
        let about = original.file_metadata().clone();
        let metadata = guarded(|| {
            let schema = Arc::new(SchemaDescriptor::new(as_bytes(&about.schema_descr().root_schema_ptr(), 0)?));
            let groups = original.into_builder().take_row_groups();
            let rows = groups.iter().map(|group| group.num_rows()).fold(0, i64::saturating_add);
            if rows != about.num_rows() {
                return Err(ParquetError::General(
                    "the row counts of the row groups do not add up to that of the file".to_owned(),
                ));
            }
            let about = FileMetaData::new(about.version(), rows, None, None, schema, None);
            ArrowReaderMetadata::try_new(Arc::new(ParquetMetaData::new(about, groups)), ArrowReaderOptions::new())
        })?;
        let schema = about.schema_descr();
        let mut declared = Vec::new();
        for field in guarded(|| parquet_to_arrow_schema(schema, about.key_value_metadata()))?.fields() {
            leaf_types(field.data_type(), &mut declared);
        }
        let fields = metadata.schema().fields();
        if declared.len() != schema.num_columns() || fields.len() != schema.root_schema().get_fields().len() {
            return Err(SqlError::unsupported("a Parquet file with an empty group in its schema").into());
        }
        let names: Vec<&str> = fields.iter().map(|field| field.name().as_str()).collect();
        let roots: Vec<usize> = (0..schema.num_columns()).map(|leaf| schema.get_column_root_idx(leaf)).collect();
        let source = |column: &FieldColumn| -> Result<Source> {
            let root = position_of(&column.name, &names)?;
            let leaves = roots.partition_point(|of| *of < root)..roots.partition_point(|of| *of <= root);
            let mut described = leaves.clone().map(|leaf| (&*schema.columns()[leaf], &declared[leaf]));
            let shape = Shape::of(fields[root].data_type(), &mut described)?;
            if !is_convertible(&shape, column.data_type) {
                let (name, to, from) = (&column.name, column.data_type.builtin_name(), type_name(&shape));
                let message = format!("column \"{name}\" is of type {to} but the file has {from}");
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
            }
            Ok(Source { root, leaves, shape, needs_session: column.needs_session() })
        };
        let sources =
            parser.columns().iter().map(|column| source(column).map_err(|e| BadRow::in_column(e, &column.name)));
        let sources: Vec<Source> = sources.collect::<Result<_, _>>()?;
        if !has_column_list
            && let Some(extra) = (0..names.len()).find(|root| sources.iter().all(|source| source.root != *root))
        {
            let message = format!("extra column \"{}\" in the file", names[extra]);
            let hint = "List the columns to read in the COPY statement.";
            return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message).with_hint(hint).into());
        }
        Ok(File { metadata, sources, parser: parser.clone() })
    }

    /// An error of a column of the COPY.
    fn in_column(&self, error: SqlError, position: usize) -> BadRow {
        BadRow::in_column(error, &self.parser.columns()[position].name)
    }
}

/// A row group whose download has begun.
struct Group {
    number: usize,
    pages: Arc<Pages>,
    piece_rows: usize,
}

impl Group {
    fn start(file: &File, object: &Arc<Object>, number: usize) -> Result<Group, BadRow> {
        let group = file.metadata.metadata().row_group(number);
        let (mut ranges, mut decoded_bytes, mut values) = (Vec::new(), 0i64, 0i64);
        for (position, source) in file.sources.iter().enumerate() {
            for chunk in &group.columns()[source.leaves.clone()] {
                ranges.push(range_of(chunk, object).map_err(|error| file.in_column(error, position))?);
                // A dictionary makes strings look smaller than they are.
                let bytes = chunk.uncompressed_size().max(chunk.unencoded_byte_array_data_bytes().unwrap_or(0));
                (decoded_bytes, values) =
                    (decoded_bytes.saturating_add(bytes), values.saturating_add(chunk.num_values()));
            }
        }
        ranges.sort_unstable_by_key(|range| range.start);
        let whole =
            ranges.first().map_or(0, |first| first.start)..ranges.iter().map(|range| range.end).max().unwrap_or(0);
        if whole.end - whole.start <= GROUP_WINDOW_BYTES {
            ranges = vec![whole];
        }
        let windows =
            ranges.iter().map(|range| range.end - range.start).sum::<u64>().div_ceil(GROUP_WINDOW_BYTES).max(1);
        let download = |range: Range<u64>| {
            let window_bytes = (range.end - range.start).div_ceil(windows).max(LEAST_WINDOW_BYTES);
            (range.start, Mutex::new(Download::start(object, range, window_bytes)))
        };
        let downloads = ranges.into_iter().map(download).collect();
        let rows_within = |most: usize, all: i64| (most as f64 * group.num_rows() as f64 / all.max(1) as f64) as usize;
        let piece_rows = rows_within(PIECE_BYTES, decoded_bytes).min(rows_within(PIECE_VALUES, values));
        let pages = Arc::new(Pages { downloads, file_bytes: object.bytes(), failure: OnceLock::new() });
        Ok(Group { number, pages, piece_rows: piece_rows.clamp(1, PIECE_ROWS) })
    }

    /// Each column has a reader of its own, so that an error names it.
    fn read(self, file: &Arc<File>, queue: &Queue) -> Result<(), BadRow> {
        let failed = |error, position| file.in_column(self.pages.failure.get().cloned().unwrap_or(error), position);
        let mut readers: Vec<ParquetRecordBatchReader> = Vec::with_capacity(file.sources.len());
        for (position, source) in file.sources.iter().enumerate() {
            let input = Position { pages: self.pages.clone(), at: 0 };
            let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(input, file.metadata.clone())
                .with_row_groups(vec![self.number])
                .with_projection(ProjectionMask::roots(file.metadata.parquet_schema(), [source.root]))
                .with_batch_size(self.piece_rows);
            readers.push(guarded(|| builder.build()).map_err(|error| failed(error, position))?);
        }
        let metadata = file.metadata.metadata();
        let row_bytes = self.pages.file_bytes as f64 / metadata.file_metadata().num_rows().max(1) as f64;
        let mut rows_left = usize::try_from(metadata.row_group(self.number).num_rows()).map_err(invalid)?;
        while rows_left > 0 {
            let rows = rows_left.min(self.piece_rows);
            rows_left -= rows;
            let mut arrays = Vec::with_capacity(readers.len());
            for (position, reader) in readers.iter_mut().enumerate() {
                let batch = guarded(|| reader.next().transpose()).map_err(|error| failed(error, position))?;
                let Some(batch) = batch.filter(|batch| batch.num_rows() == rows) else {
                    return Err(failed(invalid("A column does not have as many rows as its row group."), position));
                };
                arrays.push(batch.column(0).clone());
            }
            let file = file.clone();
            queue.push((rows as f64 * row_bytes) as u64, move || {
                Piece::Rows(DecodedRows::convert(file, arrays, rows))
            })?;
        }
        Ok(())
    }
}

/// The bytes of a column chunk. 0A000 for a codec that is not built in.
fn range_of(chunk: &ColumnChunkMetaData, object: &Object) -> Result<Range<u64>> {
    match chunk.compression() {
        Compression::BROTLI(_) => return Err(SqlError::unsupported("Brotli compression in a Parquet file")),
        Compression::LZO => return Err(SqlError::unsupported("LZO compression in a Parquet file")),
        _ if chunk.file_path().is_some_and(|path| !path.is_empty()) => {
            return Err(SqlError::unsupported("a Parquet file whose columns are in other files"));
        }
        _ => {}
    }
    let start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset());
    match (u64::try_from(start), u64::try_from(chunk.compressed_size())) {
        (Ok(start), Ok(length)) if start + length <= object.bytes() => Ok(start..start + length),
        _ => Err(invalid("A column lies outside the file.")),
    }
}

/// The pages of one row group.
struct Pages {
    /// By their first position, ascending.
    downloads: Vec<(u64, Mutex<Download>)>,
    file_bytes: u64,
    /// The library passes on only the text of an error.
    failure: OnceLock<SqlError>,
}

impl Pages {
    fn read<T>(&self, at: u64, read: impl FnOnce(&mut Download) -> Result<T>) -> std::io::Result<T> {
        let position = self.downloads.partition_point(|(start, _)| *start <= at).saturating_sub(1);
        read(&mut self.downloads[position].1.lock())
            .map_err(|error| std::io::Error::other(self.failure.get_or_init(|| error).to_string()))
    }
}

/// The library's access to [`Pages`].
struct Position {
    pages: Arc<Pages>,
    at: u64,
}

impl Length for Position {
    fn len(&self) -> u64 {
        self.pages.file_bytes
    }
}

impl ChunkReader for Position {
    type T = Position;

    fn get_read(&self, at: u64) -> parquet::errors::Result<Position> {
        Ok(Position { pages: self.pages.clone(), at })
    }

    fn get_bytes(&self, at: u64, length: usize) -> parquet::errors::Result<Bytes> {
        let bytes = self.pages.read(at, |download| download.exactly(at, length))?;
        bytes.ok_or_else(|| ParquetError::EOF("a page lies outside its column".to_owned()))
    }
}

impl Read for Position {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        let bytes = self.pages.read(self.at, |download| download.some(self.at, out.len()))?;
        out[..bytes.len()].copy_from_slice(&bytes);
        self.at += bytes.len() as u64;
        Ok(bytes.len())
    }
}

/// Consecutive rows of a file.
pub(super) struct DecodedRows {
    file: Arc<File>,
    /// One for each column of the COPY.
    arrays: Vec<ArrayRef>,
    rows: usize,
    /// Row after row, without the columns that need the session. They end before the first bad value, which the session's thread
    /// converts again and reports.
    values: Vec<Datum>,
}

impl DecodedRows {
    fn convert(file: Arc<File>, arrays: Vec<ArrayRef>, rows: usize) -> DecodedRows {
        let mut decoded = DecodedRows { file, arrays, rows, values: Vec::new() };
        let sources = &decoded.file.sources;
        let positions: Vec<usize> = (0..sources.len()).filter(|position| !sources[*position].needs_session).collect();
        let mut values = Vec::with_capacity(rows * positions.len());
        let cells = (0..rows).flat_map(|row| positions.iter().map(move |position| (row, *position)));
        values.extend(cells.map_while(|(row, position)| decoded.value(row, position).ok()));
        decoded.values = values;
        decoded
    }

    #[inline]
    fn value(&self, row: usize, position: usize) -> Result<Datum> {
        let File { sources, parser, .. } = &*self.file;
        let to = parser.columns()[position].data_type;
        value(&sources[position].shape, self.arrays[position].as_ref(), row, to, parser.eval())
    }

    /// Runs on the session's thread.
    pub(super) fn insert_into(mut self, copy: &mut CopyIn) -> Result<()> {
        let mut converted = std::mem::take(&mut self.values).into_iter();
        for row in 0..self.rows {
            copy.push_row(|fields| {
                for (position, source) in self.file.sources.iter().enumerate() {
                    fields.push(match if source.needs_session { None } else { converted.next() } {
                        Some(value) => value,
                        None => self.value(row, position).map_err(|error| self.file.in_column(error, position))?,
                    });
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}
