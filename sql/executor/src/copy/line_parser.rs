//! Parsing of lines in the text and csv formats into values, on the session's thread or ahead of it on others.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::{memory, supervision};
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType, Datum, Row, text};
use memchr::{memchr, memchr_iter};

use super::input::{invalid_utf8, shown};
use super::split::{Field, Lines, bad_format, extra_data, split_csv, split_text};
use super::{AHEAD_BYTES, CopyFormat, CopyOptions, Header, partition_value};

/// A column that COPY FROM reads.
#[derive(Clone)]
pub struct FieldColumn {
    /// The column's name in the table.
    pub name: String,
    /// The column's type, including the modifier.
    pub data_type: DataType,
    pub(super) force_not_null: bool,
    pub(super) force_null: bool,
}

impl FieldColumn {
    /// Returns whether the column's values must be parsed on the session's thread. The input function of such a type
    /// may read the catalog or run domain checks.
    pub fn needs_session(&self) -> bool {
        use BaseType::*;
        let of = self.data_type;
        let is_number = matches!(of.base, Bool | Int2 | Int4 | Int8 | Float4 | Float8 | Numeric);
        let is_time = matches!(of.base, Date | Time | Timetz | Timestamp | Timestamptz | Interval);
        let is_other = matches!(of.base, Text | Varchar | Bpchar | Citext | Bytea | Uuid | Json | Jsonb | Inet | Cidr);
        !(is_number || is_time || is_other) || of.array && of.custom != 0
    }
}

/// An error in the input for one row.
pub struct BadRow {
    pub(super) error: SqlError,
    /// The column's name, and the text that follows it in the error's context.
    pub(super) column: Option<(String, String)>,
}

impl BadRow {
    /// An error in the value of a column.
    pub fn in_column(error: SqlError, name: &str) -> Self {
        Self { error, column: Some((name.to_owned(), String::new())) }
    }
}

impl From<SqlError> for BadRow {
    fn from(error: SqlError) -> Self {
        Self { error, column: None }
    }
}

/// The columns, options and settings by which one COPY reads its lines.
#[derive(Clone)]
pub struct LineParser {
    pub(super) columns: Vec<FieldColumn>,
    pub(super) has_column_list: bool,
    /// The columns that the current file lacks, in order, with the values that folders such as `day=1/` give them.
    pub(super) partitions: Vec<(usize, Option<String>)>,
    pub(super) options: CopyOptions,
    pub(super) eval: Arc<EvalContext>,
}

/// A splitter that cuts one COPY input file into blocks of whole lines.
pub struct LineSplitter {
    lines: Lines,
    parser: Arc<LineParser>,
    is_at_start: bool,
}

/// Consecutive lines of a file, and the values of those that have been parsed.
pub struct LineBlock {
    /// The parser for this file.
    pub(super) parser: Arc<LineParser>,
    pub(super) bytes: Vec<u8>,
    pub(super) lines: Vec<Range<usize>>,
    /// The positions in `lines` that `values` covers.
    pub(super) parsed: Range<usize>,
    /// The parsed values, row after row. A column that must be parsed on the session's thread holds its text.
    pub(super) values: Vec<Datum>,
    /// The error that follows the last line.
    pub(super) error: Option<SqlError>,
}

impl LineBlock {
    /// Returns the memory used by the block's lines.
    pub fn held_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Parses the lines on any thread. It stops before the first bad line, which the session's thread parses again and reports. It
    /// also stops at [`AHEAD_BYTES`], and leaves the other lines to that thread.
    pub fn parse_ahead(&mut self) {
        Arc::clone(&self.parser).parse_ahead(self);
    }
}

impl LineSplitter {
    /// Returns the lines that end within the next chunk of the file. `is_last` says whether this is the final chunk.
    pub fn split(&mut self, bytes: &[u8], is_last: bool) -> LineBlock {
        let mut lines = Vec::new();
        let mut find = || -> Result<()> {
            self.lines.push(bytes)?;
            // Only what remains after all whole lines may be read as the end of the file.
            for last in [false, is_last] {
                while let Some(line) = self.lines.next(last)? {
                    lines.push(line);
                }
            }
            Ok(())
        };
        let mut error = find().err();
        let end = lines.last().map_or(0, |line| line.end);
        let bytes = match memory::reserve(end) {
            Ok(_reserved) => self.lines.bytes()[..end].to_vec(),
            Err(refusal) => {
                lines.clear();
                error = Some(refusal);
                Vec::new()
            }
        };
        let mut first = 0;
        if let Some(line) = lines.first().filter(|_| std::mem::take(&mut self.is_at_start)) {
            first = usize::from(self.parser.options.header != Header::None);
            if self.parser.has_partitions_in(&bytes[line.clone()]) {
                Arc::make_mut(&mut self.parser).partitions.clear();
            }
        }
        LineBlock { parser: Arc::clone(&self.parser), bytes, lines, parsed: first..first, values: Vec::new(), error }
    }
}

impl LineParser {
    /// The columns, in the order of their fields.
    pub fn columns(&self) -> &[FieldColumn] {
        &self.columns
    }

    /// The statement's settings.
    pub fn eval(&self) -> &Arc<EvalContext> {
        &self.eval
    }

    /// The statement's options.
    pub fn options(&self) -> &CopyOptions {
        &self.options
    }

    /// Whether the statement names its columns.
    pub fn has_column_list(&self) -> bool {
        self.has_column_list
    }

    /// A splitter for the object with this name.
    pub fn splitter(&self, name: &str) -> Result<LineSplitter> {
        let mut partitions = Vec::new();
        for (position, column) in self.columns.iter().enumerate() {
            partitions.extend(partition_value(name, &column.name)?.map(|value| (position, value)));
        }
        let parser = Arc::new(LineParser { partitions, ..self.clone() });
        Ok(LineSplitter { lines: Lines::new(&self.options), parser, is_at_start: true })
    }

    /// Returns the value that the file's name gives to a column. The inner `None` is NULL.
    pub(super) fn partition(&self, position: usize) -> Option<Option<&str>> {
        self.partitions.iter().find(|(at, _)| *at == position).map(|(_, value)| value.as_deref())
    }

    /// Returns whether a text or csv file with this first line has fields for the columns of its folders too.
    fn has_partitions_in(&self, line: &[u8]) -> bool {
        let mut fields = Vec::new();
        !self.partitions.is_empty()
            && self.options.format != CopyFormat::Json
            && self.split_written(line, &mut fields, &mut Vec::new()).is_ok()
            && fields.len() + self.partitions.len() != self.columns.len()
    }

    /// Inserts an item for each column that the file lacks into the items of a line's fields.
    fn add_partitions<T>(&self, items: &mut Vec<T>, item: impl Fn(Option<&str>) -> T) {
        for (position, value) in &self.partitions {
            items.insert(items.len().min(*position), item(value.as_deref()));
        }
    }

    fn parse_ahead(&self, block: &mut LineBlock) {
        // Only the session's thread can evaluate defaults, or convert JSON to a type of the catalog.
        let is_json = self.options.format == CopyFormat::Json;
        if self.options.default.is_some() || (is_json && self.columns.iter().any(FieldColumn::needs_session)) {
            return;
        }
        let as_text = |column: &FieldColumn| FieldColumn {
            data_type: if column.needs_session() { DataType::TEXT } else { column.data_type },
            ..column.clone()
        };
        let columns: Vec<_> = self.columns.iter().map(as_text).collect();
        let mut row = Row::new();
        let mut was_quoted = Vec::new();
        // A good line has a byte for each field but one.
        let fields = (block.lines.len() * columns.len()).min(block.lines.len() + block.bytes.len());
        block.values.reserve(fields.min(AHEAD_BYTES / size_of::<Datum>()));
        let mut bytes = 0;
        for line in block.lines[block.parsed.start..].iter().take_while(|line| line.len() <= AHEAD_BYTES) {
            if supervision::poll().is_err()
                || self.parse(&block.bytes[line.clone()], &columns, &[], &mut row, &mut was_quoted).is_err()
            {
                break;
            }
            bytes += row.iter().map(|value| size_of::<Datum>() + value.heap_bytes()).sum::<usize>();
            if bytes > AHEAD_BYTES {
                break;
            }
            block.values.append(&mut row);
            block.parsed.end += 1;
        }
    }

    /// Parses the fields of a row that [`LineBlock::parse_ahead`] skipped. `positions` lists the columns that can be
    /// parsed only on the session's thread.
    pub(super) fn parse_rest(&self, positions: &[usize], row: &mut Row) -> Result<(), BadRow> {
        for &position in positions {
            if let Datum::Text(value) = &row[position] {
                let column = &self.columns[position];
                row[position] = text::parse(value, column.data_type, &self.eval)
                    .map_err(|error| bad_field(error, column, value.as_bytes()))?;
            }
        }
        Ok(())
    }

    fn split<'a>(&self, line: &'a [u8], fields: &mut Vec<Field<'a>>, was_quoted: &mut Vec<bool>) -> Result<()> {
        self.split_written(line, fields, was_quoted)?;
        self.add_partitions(fields, |value| value.map(|value| Cow::Owned(value.as_bytes().to_vec())));
        if self.options.format == CopyFormat::Csv {
            self.add_partitions(was_quoted, |_| true);
        }
        Ok(())
    }

    fn split_written<'a>(&self, line: &'a [u8], fields: &mut Vec<Field<'a>>, was_quoted: &mut Vec<bool>) -> Result<()> {
        if self.options.format == CopyFormat::Csv {
            return split_csv(line, &self.options, fields, was_quoted);
        }
        split_text(line, &self.options, fields)
    }

    /// Builds the error for an invalid field value in a parsed line. `line` is `None` if the value is NULL.
    pub(super) fn bad_value(&self, error: SqlError, position: usize, line: Option<&[u8]>) -> BadRow {
        let column = &self.columns[position];
        if self.options.format == CopyFormat::Json {
            return BadRow::in_column(error, &column.name);
        }
        let mut fields = Vec::new();
        let split = line.and_then(|line| self.split(line, &mut fields, &mut Vec::new()).ok());
        match split.and_then(|()| fields.get(position)?.as_deref()) {
            Some(bytes) => bad_field(error, column, bytes),
            None => BadRow { error, column: Some((column.name.clone(), ": null input".to_owned())) },
        }
    }

    /// HEADER match: the line names the columns, in order.
    pub(super) fn match_header(&self, line: &[u8]) -> Result<()> {
        let mut fields = Vec::new();
        let mut was_quoted = Vec::new();
        self.split(line, &mut fields, &mut was_quoted)?;
        let found = fields.len();
        let expected = self.columns.len();
        if found != expected {
            return Err(bad_format(format!(
                "wrong number of fields in header line: field count is {found}, expected {expected}"
            )));
        }
        for (position, (field, column)) in fields.iter().zip(&self.columns).enumerate() {
            let name = &column.name;
            let null = &self.options.null;
            let number = position + 1;
            // In csv, NULL is told from a string by its quotes.
            let is_null = |field: &&[u8]| was_quoted.get(position) == Some(&false) && *field == null.as_bytes();
            let got = match field.as_deref().filter(|field| !is_null(field)) {
                _ if self.partition(position).is_some() => continue,
                Some(field) if field == name.as_bytes() => continue,
                Some(field) => format!("\"{}\"", shown(field)),
                None => format!("null value (\"{null}\")"),
            };
            return Err(bad_format(format!(
                "column name mismatch in header line field {number}: got {got}, expected \"{name}\""
            )));
        }
        Ok(())
    }

    /// For each field of a line, whether it is the DEFAULT marker. `marker` are the options with that marker as their NULL.
    pub(super) fn find_markers(&self, line: &[u8], marker: &CopyOptions) -> Result<Vec<bool>> {
        let mut fields = Vec::new();
        let mut was_quoted = Vec::new();
        let mut markers: Vec<bool> = if marker.format == CopyFormat::Csv {
            split_csv(line, marker, &mut fields, &mut was_quoted)?;
            let fields = fields.iter().zip(was_quoted);
            fields.map(|(field, is_quoted)| !is_quoted && field.as_deref() == Some(marker.null.as_bytes())).collect()
        } else {
            split_text(line, marker, &mut fields)?;
            fields.iter().map(Option::is_none).collect()
        };
        self.add_partitions(&mut markers, |_| false);
        Ok(markers)
    }

    /// Replaces `row` by the values of a line, with NULL for the fields that `is_default` marks. `was_quoted` is scratch space.
    pub(super) fn parse(
        &self,
        line: &[u8],
        columns: &[FieldColumn],
        is_default: &[bool],
        row: &mut Row,
        was_quoted: &mut Vec<bool>,
    ) -> Result<(), BadRow> {
        let csv = self.options.format == CopyFormat::Csv;
        // Fields with quotes or escapes are copied, and then their values are made.
        let _reserved = memory::reserve(line.len())?;
        if self.options.format == CopyFormat::Json {
            return self.parse_json(line, row);
        }
        // Most lines have the right number of fields, and neither quotes nor escapes.
        if is_default.is_empty()
            && self.partitions.is_empty()
            && memchr(if csv { self.options.quote } else { b'\\' }, line).is_none()
            && memchr_iter(self.options.delimiter, line).count() + 1 == columns.len()
        {
            return self.parse_verbatim(line, columns, row);
        }
        let mut fields: Vec<Field<'_>> = Vec::with_capacity(columns.len());
        self.split(line, &mut fields, was_quoted)?;
        if fields.len() > columns.len() && !(columns.is_empty() && line.is_empty()) {
            return Err(extra_data().into());
        }
        row.clear();
        for (position, column) in columns.iter().enumerate() {
            let Some(field) = fields.get(position) else {
                return Err(bad_format(format!("missing data for column \"{}\"", column.name)).into());
            };
            let may_be_null = csv && if was_quoted[position] { column.force_null } else { !column.force_not_null };
            match field.as_deref() {
                None => row.push(Datum::Null),
                Some(_) if is_default.get(position) == Some(&true) => row.push(Datum::Null),
                Some(bytes) => self.push_field(column, bytes, may_be_null, row)?,
            }
        }
        Ok(())
    }

    /// Replaces `row` by the values of a line that has a field for each column, and in which only delimiters have a meaning.
    fn parse_verbatim(&self, line: &[u8], columns: &[FieldColumn], row: &mut Row) -> Result<(), BadRow> {
        row.clear();
        let mut ends = memchr_iter(self.options.delimiter, line);
        let mut start = 0;
        for column in columns {
            let end = ends.next().unwrap_or(line.len());
            self.push_field(column, &line[start..end], !column.force_not_null, row)?;
            start = end + 1;
        }
        Ok(())
    }

    /// Appends the value of a field. `may_be_null` says whether the NULL string stands for NULL in this field.
    #[inline(always)]
    fn push_field(&self, column: &FieldColumn, bytes: &[u8], may_be_null: bool, row: &mut Row) -> Result<(), BadRow> {
        if may_be_null && bytes == self.options.null.as_bytes() {
            row.push(Datum::Null);
        } else if !text::push_plain(bytes, &column.data_type, &self.eval, row) {
            let value = utf8(bytes).and_then(|field| text::parse(field, column.data_type, &self.eval));
            row.push(value.map_err(|error| bad_field(error, column, bytes))?);
        }
        Ok(())
    }
}

#[cold]
pub(super) fn bad_field(error: SqlError, column: &FieldColumn, bytes: &[u8]) -> BadRow {
    BadRow { error, column: Some((column.name.clone(), format!(": \"{}\"", shown(bytes)))) }
}

/// Input as text; 22021 unless it is UTF-8.
#[inline]
pub fn utf8(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|error| invalid_utf8(bytes, error))
}
