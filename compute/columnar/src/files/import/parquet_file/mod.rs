//! Reads a Parquet file for COPY FROM: its footer, then the pages of the columns that are needed, row group by row group.
//!
//! ```text
//! footer ─▶ schema            group ─▶ pages ─▶ codec ─▶ expansion ─▶ budget ─▶ the library's decoders ─▶ arrays
//! ```
//!
//! A file is hostile input, and the library trusts the depths, counts and sizes in it. So the library reads no footer, header or
//! compressed stream. It gets a schema of bounded size, and pages whose decoded size has been measured and charged.

mod budget;
mod codec;
mod declared;
mod encodings;
mod expansion;
mod footer;
mod group;
mod pages;
mod schema;
#[cfg(test)]
mod tests;
mod thrift;

use std::fmt::Display;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision;
use alluvium_executor::copy::{AHEAD_BYTES, BadRow, CopyIn, FieldColumn, LineParser, partition_value};
use alluvium_types::{Datum, text};
use arrow::array::ArrayRef;
use parquet::arrow::{FieldLevels, ProjectionMask, parquet_to_arrow_field_levels, parquet_to_arrow_schema};
use parquet::file::metadata::{FileMetaData, ParquetMetaData};
use parquet::schema::types::{SchemaDescPtr, SchemaDescriptor, Type};

use self::footer::Footer;
use self::group::Group;
use super::Queue;
use super::convert::{is_convertible, type_name, value};
use super::download::Object;
use super::shape::{Declared, Shape, as_bytes, refuse_unknown_meaning};

fn beyond_limit(message: String) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

pub(super) fn invalid(reason: impl Display) -> SqlError {
    SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, "invalid Parquet file").with_detail(reason.to_string())
}

/// Calls a library, which may panic on some damaged files.
pub(super) fn guarded<T, E: Display>(call: impl FnOnce() -> Result<T, E>) -> Result<T> {
    match std::panic::catch_unwind(AssertUnwindSafe(call)) {
        Ok(outcome) => outcome.map_err(invalid),
        Err(_) => Err(invalid("The data is damaged.")),
    }
}

/// The column of the file that a column of the COPY reads.
struct Source {
    /// The position of the column of the COPY.
    column: usize,
    /// The column's position among the top-level fields of the schema.
    root: usize,
    /// The primitive columns that make up this column.
    leaves: Range<usize>,
    /// A schema that has only this column. `levels` and `metadata` hold it in the two forms that the Parquet library's
    /// reader requires.
    schema: SchemaDescPtr,
    levels: FieldLevels,
    metadata: ParquetMetaData,
    shape: Shape,
    needs_session: bool,
}

/// A file whose columns have been matched with those of the COPY.
struct File {
    rows: u64,
    /// The sources of the parser's columns that the file has, in order.
    sources: Vec<Source>,
    /// The positions of the other columns, in order, with the values that folders such as `day=1/` give them.
    partitions: Vec<(usize, Option<String>)>,
    parser: Arc<LineParser>,
}

/// Queues all rows of a file.
pub(super) fn read(object: &Arc<Object>, parser: &Arc<LineParser>, queue: &Queue) -> Result<(), BadRow> {
    let mut footer = Footer::read(object)?;
    let file = Arc::new(File::open(&mut footer, object.name(), parser)?);
    let mut groups = footer.groups.iter().map(|group| Group::start(&file, object, group));
    let mut next = groups.next();
    while let Some(group) = next {
        // Its first windows are downloaded while this group is decoded.
        next = groups.next();
        group?.read(queue)?;
    }
    Ok(())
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

impl Source {
    /// Maps a COPY column to the top-level Parquet field `root`. `declared` has an entry for each primitive column of
    /// `file`.
    fn new(
        position: usize,
        column: &FieldColumn,
        root: usize,
        file: &SchemaDescriptor,
        declared: &[Declared],
    ) -> Result<Source> {
        refuse_unknown_meaning(&file.root_schema().get_fields()[root])?;
        let field = guarded(|| as_bytes(&file.root_schema().get_fields()[root]))?;
        let alone = guarded(|| Type::group_type_builder("").with_fields(vec![field]).build())?;
        let schema = Arc::new(SchemaDescriptor::new(Arc::new(alone)));
        let first_leaf = (0..file.num_columns()).take_while(|leaf| file.get_column_root_idx(*leaf) < root).count();
        let leaves = first_leaf..first_leaf + schema.num_columns();
        let read = guarded(|| parquet_to_arrow_schema(&schema, None))?;
        let read = read.fields().first().ok_or_else(empty_group)?;
        let mut described = leaves.clone().map(|leaf| (&*file.columns()[leaf], declared[leaf]));
        let shape = Shape::of(read.data_type(), &mut described)?;
        if !is_convertible(&shape, column.data_type) {
            let to = column.data_type.builtin_name();
            let message = format!("column \"{}\" is of type {to} but the file has {}", column.name, type_name(&shape));
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let levels = guarded(|| parquet_to_arrow_field_levels(&schema, ProjectionMask::all(), None))?;
        let metadata = ParquetMetaData::new(FileMetaData::new(1, 0, None, None, schema.clone(), None), Vec::new());
        Ok(Source {
            column: position,
            root,
            leaves,
            schema,
            levels,
            metadata,
            shape,
            needs_session: column.needs_session(),
        })
    }
}

fn empty_group() -> SqlError {
    SqlError::unsupported("a Parquet file with an empty group in its schema")
}

impl File {
    fn open(footer: &mut Footer, name: &str, parser: &Arc<LineParser>) -> Result<File, BadRow> {
        let schema = SchemaDescriptor::new(footer.schema.clone());
        if footer.groups.iter().any(|group| group.chunks.len() != schema.num_columns()) {
            return Err(invalid("A row group does not have the columns of the schema.").into());
        }
        let declared = declared::of_columns(&schema, &std::mem::take(&mut footer.metadata))?;
        let names: Vec<&str> = schema.root_schema().get_fields().iter().map(|field| field.name()).collect();
        let mut sources = Vec::new();
        let mut partitions = Vec::new();
        let mut add = |position: usize, column: &FieldColumn| -> Result<()> {
            supervision::poll()?;
            match position_of(&column.name, &names) {
                Ok(root) => sources.push(Source::new(position, column, root, &schema, &declared)?),
                Err(error) if error.state() == SqlState::UNDEFINED_COLUMN => {
                    partitions.push((position, partition_value(name, &column.name)?.ok_or(error)?));
                }
                Err(error) => return Err(error),
            }
            Ok(())
        };
        for (position, column) in parser.columns().iter().enumerate() {
            add(position, column).map_err(|error| BadRow::in_column(error, &column.name))?;
        }
        if !parser.has_column_list()
            && let Some(extra) = (0..names.len()).find(|root| sources.iter().all(|source| source.root != *root))
        {
            let message = format!("extra column \"{}\" in the file", names[extra]);
            let hint = "List the columns to read in the COPY statement.";
            return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message).with_hint(hint).into());
        }
        Ok(File { rows: footer.rows, sources, partitions, parser: parser.clone() })
    }

    /// An error of the source at this position.
    fn in_column(&self, error: SqlError, position: usize) -> BadRow {
        BadRow::in_column(error, &self.parser.columns()[self.sources[position].column].name)
    }
}

/// Consecutive rows of a file.
pub(super) struct DecodedRows {
    file: Arc<File>,
    /// One array for each source.
    arrays: Vec<ArrayRef>,
    rows: usize,
    /// The values that were converted in advance, row by row, without the columns that need the session. They end at
    /// [`AHEAD_BYTES`] or before the first bad value. The session's thread converts that value again and reports the
    /// error.
    values: Vec<Datum>,
}

impl DecodedRows {
    fn convert(file: Arc<File>, arrays: Vec<ArrayRef>, rows: usize) -> DecodedRows {
        let mut decoded = DecodedRows { file, arrays, rows, values: Vec::new() };
        let sources = &decoded.file.sources;
        let positions: Vec<usize> = (0..sources.len()).filter(|position| !sources[*position].needs_session).collect();
        let mut values = Vec::with_capacity(rows * positions.len());
        let cells = (0..rows).flat_map(|row| positions.iter().map(move |position| (row, *position)));
        let mut bytes = 0;
        values.extend(cells.map_while(|(row, position)| {
            let value = supervision::poll().and_then(|()| decoded.value(row, position)).ok()?;
            bytes += size_of::<Datum>() + value.heap_bytes();
            (bytes <= AHEAD_BYTES).then_some(value)
        }));
        decoded.values = values;
        decoded
    }

    #[inline]
    fn value(&self, row: usize, position: usize) -> Result<Datum> {
        let File { sources, parser, .. } = &*self.file;
        let to = parser.columns()[sources[position].column].data_type;
        value(&sources[position].shape, self.arrays[position].as_ref(), row, to, parser.eval())
    }

    /// Passes the rows to the COPY. This runs on the session's thread.
    pub(super) fn insert_into(mut self, copy: &mut CopyIn) -> Result<()> {
        let mut converted = std::mem::take(&mut self.values).into_iter();
        let parser = &self.file.parser;
        let mut partitions = Vec::new();
        for (position, given) in &self.file.partitions {
            let column = &parser.columns()[*position];
            let value =
                given.as_ref().map_or(Ok(Datum::Null), |given| text::parse(given, column.data_type, parser.eval()));
            partitions
                .push((*position, value.map_err(|error| copy.at_next_row(BadRow::in_column(error, &column.name)))?));
        }
        for row in 0..self.rows {
            copy.push_row(|fields| {
                for (position, source) in self.file.sources.iter().enumerate() {
                    fields.push(match if source.needs_session { None } else { converted.next() } {
                        Some(value) => value,
                        None => self.value(row, position).map_err(|error| self.file.in_column(error, position))?,
                    });
                }
                for (position, value) in &partitions {
                    fields.insert(*position, value.clone());
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}
