//! COPY FROM: parses input and writes the rows to a table.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::OpenStatement;
use alluvium_planner::plan::{Expr, ResultRelation};
use alluvium_types::{BaseType, DataType, Datum, Row};

use super::binary::BinaryReader;
use super::skipped::SkippedRows;
use super::split::{Lines, bad_format};
use super::{BadRow, CopyFormat, CopyOptions, CopyProgress, FieldColumn, Header, LineBlock, LineParser};
use crate::table::LoadFailure;
use crate::{CompiledExpr, Context, ExecContext, InsertBuffer, RowWriter, compile_writer};

/// Longest piece of data shown in an error's context, bytes.
const SHOWN_BYTES: usize = 100;

/// Where COPY FROM puts its rows.
#[derive(Clone, Debug)]
pub struct CopyTarget {
    /// The table that receives the rows.
    pub relation: ResultRelation,
    /// Column positions of the fields, in their order.
    pub columns: Vec<usize>,
    /// Whether the statement has an explicit column list.
    pub has_column_list: bool,
    /// The value of each table column, including dropped columns, as in [`alluvium_planner::plan::Insert::values`].
    /// Each expression reads a row of input fields, and yields a field or the column's default.
    pub values: Vec<Expr>,
    /// The WHERE condition, which reads a row of `values`.
    pub filter: Option<Expr>,
    /// For the option DEFAULT: the position of each field whose column has a default, with that default.
    pub defaults: Vec<(usize, Expr)>,
}

impl CopyTarget {
    /// Derives the COPY target from a planned INSERT that inserts one row of parameters into the same columns.
    pub fn of_insert(insert: &alluvium_planner::plan::Insert, columns: Vec<usize>) -> Self {
        let values = insert.values.iter().cloned().map(field_of_parameter).collect();
        Self {
            relation: insert.target.clone(),
            columns,
            has_column_list: false,
            values,
            filter: None,
            defaults: Vec::new(),
        }
    }
}

/// Replaces a parameter of the INSERT with the corresponding input field. A parameter appears alone or under coercions
/// to its column's type. Defaults contain no parameters.
fn field_of_parameter(expr: Expr) -> Expr {
    match expr {
        Expr::Parameter { index, data_type } => Expr::Column { index, data_type },
        Expr::Call { function, args, data_type } if function.is_domain_cast() => {
            Expr::Call { function, args: args.into_iter().map(field_of_parameter).collect(), data_type }
        }
        Expr::Cast { expr, to, explicit } => Expr::Cast { expr: Box::new(field_of_parameter(*expr)), to, explicit },
        other => other,
    }
}

/// Returns whether a cast does no more than to apply the modifier of a column's type, as the type's input function does too.
fn only_applies_modifier(from: DataType, to: DataType, column: DataType) -> bool {
    use BaseType::*;
    let is_scalar = |of: DataType| of.base == column.base && !of.array && of.custom == 0 && !of.is_domain();
    matches!(column.base, Numeric | Varchar | Bpchar | Timestamp | Timestamptz)
        && [from, to, column].into_iter().all(is_scalar)
        && to.modifier == column.modifier
}

/// A running COPY FROM. Its statement must have begun, and ends after [`CopyIn::finish`].
pub struct CopyIn {
    source: Source,
    sink: Sink,
}

enum Source {
    Lines(Lines),
    Binary(BinaryReader),
    /// The caller decodes the input, and calls [`CopyIn::push_row`].
    Rows,
}

impl Source {
    fn new(options: &CopyOptions) -> Self {
        match options.format {
            CopyFormat::Binary => Source::Binary(BinaryReader::default()),
            CopyFormat::Text | CopyFormat::Csv | CopyFormat::Json => Source::Lines(Lines::new(options)),
            CopyFormat::Parquet => Source::Rows,
        }
    }
}

/// Where a column's value comes from.
enum Value {
    /// The field at this position, which no other column takes.
    Field(usize),
    /// An expression, with the position of the field that it converts or checks. The position is `None` for a default.
    Computed(CompiledExpr, Option<usize>),
}

/// An error in inserting a row.
struct Rejection {
    error: SqlError,
    /// The position of the field that its column's type or domain has refused.
    field: Option<usize>,
}

impl From<SqlError> for Rejection {
    fn from(error: SqlError) -> Self {
        Self { error, field: None }
    }
}

/// The stages of COPY FROM that follow the splitting of input into lines.
struct Sink {
    writer: RowWriter,
    buffer: InsertBuffer,
    parser: Arc<LineParser>,
    context: Context,
    values: Vec<Value>,
    /// Whether the fields are exactly the table's columns in their order, so that they are the row already.
    are_fields_the_row: bool,
    filter: Option<CompiledExpr>,
    /// A copy of the options in which the DEFAULT marker is the NULL string. It is present if the DEFAULT option is
    /// given.
    marker: Option<CopyOptions>,
    /// For the DEFAULT option, the position of each field whose column has a default, with the compiled default.
    defaults: Vec<(usize, CompiledExpr)>,
    /// The count of skipped rows. It is present with `ON_ERROR ignore`.
    skipped: Option<SkippedRows>,
    /// Whether the next line is a header.
    header: Header,
    /// The end marker of the text format has been met; what follows is ignored.
    ended: bool,
    /// The line number in the current file, starting at 1.
    line_number: u64,
    /// The files so far, each with the number of rows inserted before it. None for STDIN.
    files: Vec<(String, u64)>,
    progress: Arc<CopyProgress>,
    /// Values of the fields.
    fields: Row,
    row: Row,
    was_quoted: Vec<bool>,
}

impl CopyIn {
    /// Starts a COPY FROM. The caller must hold the table lock (ROW EXCLUSIVE) and must have checked privileges.
    pub fn begin(target: CopyTarget, mut options: CopyOptions, context: ExecContext) -> Result<Self> {
        options.encoding.get_or_insert(context.eval.encoding);
        let table = &target.relation.table;
        let names: Vec<&str> = target.columns.iter().map(|column| &*table.columns[*column].name).collect();
        let force_not_null = options.force_not_null.resolve("FORCE_NOT_NULL", &names)?;
        let force_null = options.force_null.resolve("FORCE_NULL", &names)?;
        let columns = target.columns.iter().enumerate().map(|(field, column)| FieldColumn {
            name: table.columns[*column].name.clone(),
            data_type: table.columns[*column].data_type,
            force_not_null: force_not_null[field],
            force_null: force_null[field],
        });
        let defaults = target.defaults.iter().map(|(_, default)| default);
        let exprs: Vec<Expr> = target.values.iter().chain(defaults).chain(&target.filter).cloned().collect();
        let (writer, mut codes, context) = compile_writer(&target.relation, &exprs, context)?;
        let filter = target.filter.as_ref().and_then(|_| codes.pop());
        let defaults = target.defaults.iter().map(|(field, _)| *field).zip(codes.split_off(target.values.len()));
        let skipped = options.ignore_errors.map(SkippedRows::new);
        let values = target.values.iter().zip(codes).enumerate().map(|(column, (expr, code))| match expr {
            Expr::Column { index, .. } => Value::Field(*index),
            Expr::Cast { expr, to, .. }
                if matches!(options.format, CopyFormat::Text | CopyFormat::Csv)
                    && let Expr::Column { index, data_type } = **expr
                    && only_applies_modifier(data_type, *to, table.columns[target.columns[index]].data_type) =>
            {
                Value::Field(index)
            }
            _ => Value::Computed(code, target.columns.iter().position(|read| *read == column)),
        });
        let values: Vec<Value> = values.collect();
        let are_fields_the_row = values.len() == target.columns.len()
            && values
                .iter()
                .enumerate()
                .all(|(column, value)| matches!(value, Value::Field(field) if *field == column));
        let source = Source::new(&options);
        writer.begin_statement(&context)?;
        let sink = Sink {
            // The line of a held-back row is known by the number of rows before it.
            buffer: if filter.is_some() || skipped.is_some() { InsertBuffer::None } else { writer.buffer(&context) },
            filter,
            marker: options.default.clone().map(|null| CopyOptions { null, ..options.clone() }),
            defaults: defaults.collect(),
            skipped,
            writer,
            header: options.header,
            parser: Arc::new(LineParser {
                columns: columns.collect(),
                has_column_list: target.has_column_list,
                partitions: Vec::new(),
                options,
                eval: context.shared_eval(),
            }),
            context,
            values,
            are_fields_the_row,
            ended: false,
            line_number: 0,
            files: Vec::new(),
            progress: Arc::default(),
            fields: Row::new(),
            row: Row::new(),
            was_quoted: Vec::new(),
        };
        Ok(Self { source, sink })
    }

    /// Returns the line parser, which also describes the columns that the COPY reads.
    pub fn parser(&self) -> &Arc<LineParser> {
        &self.sink.parser
    }

    /// Returns the progress counters. The caller updates the byte counts.
    pub fn progress(&self) -> &Arc<CopyProgress> {
        &self.sink.progress
    }

    /// Processes the next chunk of input, which may end anywhere. After an error, the statement must be discarded.
    pub fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.take_bytes(bytes).map_err(|error| self.sink.first_error(error))
    }

    fn take_bytes(&mut self, bytes: &[u8]) -> Result<()> {
        if self.sink.ended {
            return Ok(());
        }
        match &mut self.source {
            Source::Lines(lines) => {
                lines.push(bytes).map_err(|error| self.sink.at_next_line(error.into()))?;
                self.sink.take_lines(lines, false)
            }
            Source::Binary(reader) => {
                reader.push(bytes).map_err(|error| self.sink.at_next_line(error.into()))?;
                self.sink.take_tuples(reader)
            }
            Source::Rows => Err(SqlError::internal("COPY cannot read this format from a stream")),
        }
    }

    /// Begins the next file. It has its own header, end marker and line numbers.
    pub fn begin_file(&mut self, name: &str) {
        let sink = &mut self.sink;
        sink.files.push((name.to_owned(), sink.progress.rows_processed.get()));
        sink.header = sink.parser.options.header;
        sink.ended = false;
        sink.line_number = 0;
        self.source = Source::new(&sink.parser.options);
    }

    /// Takes the next lines of a file.
    pub fn push_lines(&mut self, block: LineBlock) -> Result<()> {
        self.sink.take_block(block).map_err(|error| self.sink.first_error(error))
    }

    /// Takes the next row of a file. `decode` appends a value for each column.
    pub fn push_row(&mut self, decode: impl FnOnce(&mut Row) -> Result<(), BadRow>) -> Result<()> {
        let sink = &mut self.sink;
        sink.context.poll()?;
        sink.fields.clear();
        let inserted = decode(&mut sink.fields).map_err(|bad| sink.at_next_line(bad)).and_then(|()| {
            sink.line_number += 1;
            sink.insert().map_err(|rejection| sink.rejected_row(rejection))
        });
        inserted.map_err(|error| sink.first_error(error))
    }

    /// An error in reading the next row of a file, with that place as its context.
    pub fn at_next_row(&self, bad: BadRow) -> SqlError {
        self.sink.at_next_line(bad)
    }

    /// Ends a file, or the client's data.
    pub fn end_input(&mut self) -> Result<()> {
        let ended = match std::mem::replace(&mut self.source, Source::Rows) {
            Source::Lines(mut lines) => self.sink.take_lines(&mut lines, true),
            Source::Binary(reader) => reader.finish().map_err(|error| self.sink.at_next_line(error.into())),
            Source::Rows => Ok(()),
        };
        ended.map_err(|error| self.sink.first_error(error))
    }

    /// All input has come: finishes the statement, checks its deferrable constraints and returns the number of rows.
    pub fn finish(mut self, statement: OpenStatement) -> Result<u64> {
        self.end_input()?;
        std::mem::take(&mut self.sink.buffer)
            .finish(&self.sink.context)
            .map_err(|failure| self.sink.at_end(failure))?;
        self.sink.skipped.iter().for_each(|skipped| skipped.report(self.sink.context.eval()));
        self.sink.writer.end_statement(&self.sink.context)?;
        self.sink.context.finish_references()?;
        statement.finish();
        self.sink.context.run_after_statement()?;
        Ok(self.sink.progress.rows_processed.get())
    }
}

impl Sink {
    fn take_lines(&mut self, lines: &mut Lines, last: bool) -> Result<()> {
        while !self.ended {
            let Some(range) = lines.next(last).map_err(|error| self.at_next_line(error.into()))? else { break };
            let line = &lines.bytes()[range];
            if self.begin_line(line)? {
                self.take_line(line)?;
            }
        }
        Ok(())
    }

    fn take_block(&mut self, block: LineBlock) -> Result<()> {
        let parser = block.parser;
        self.parser = Arc::clone(&parser);
        let width = parser.columns.len();
        let rest: Vec<usize> = (0..width).filter(|position| parser.columns[*position].needs_session()).collect();
        let mut values = block.values.into_iter();
        for (position, range) in block.lines.into_iter().enumerate() {
            let line = &block.bytes[range];
            if self.ended || !self.begin_line(line)? {
                continue;
            }
            if !block.parsed.contains(&position) {
                self.take_line(line)?;
                continue;
            }
            self.fields.clear();
            self.fields.extend(values.by_ref().take(width));
            match parser.parse_rest(&rest, &mut self.fields) {
                Ok(()) => self.insert_line(line, &[])?,
                Err(bad) => self.skip_or_fail(bad, line)?,
            }
        }
        block.error.filter(|_| !self.ended).map_or(Ok(()), |error| Err(self.at_next_line(error.into())))
    }

    /// Counts a line. False for the header, the end marker of the text format, and a blank line among JSON objects.
    #[inline]
    fn begin_line(&mut self, line: &[u8]) -> Result<bool> {
        self.context.poll()?;
        self.line_number += 1;
        match std::mem::take(&mut self.header) {
            Header::None if self.parser.options.format == CopyFormat::Json => return Ok(!line.trim_ascii().is_empty()),
            Header::None => self.ended = line == b"\\." && self.parser.options.format == CopyFormat::Text,
            // A small compressed file may have no line break. It must not pass for a header without rows.
            Header::Names => {
                super::utf8(line).map_err(|error| with_context(error, self.place()))?;
                return Ok(false);
            }
            Header::Match => {
                self.parser.match_header(line).map_err(|error| self.in_line(error.into(), line))?;
                return Ok(false);
            }
        }
        Ok(!self.ended)
    }

    fn take_line(&mut self, line: &[u8]) -> Result<()> {
        let is_default = self.markers(line).map_err(|error| self.in_line(error.into(), line))?;
        match self.parser.parse(line, &self.parser.columns, &is_default, &mut self.fields, &mut self.was_quoted) {
            Ok(()) => self.insert_line(line, &is_default),
            Err(bad) => self.skip_or_fail(bad, line),
        }
    }

    /// Returns, for each field of a line, whether it is the DEFAULT marker. The list is empty without the DEFAULT
    /// option. Fails with 22P04 if a marked column has no default.
    #[inline]
    fn markers(&self, line: &[u8]) -> Result<Vec<bool>> {
        let Some(marker) = &self.marker else { return Ok(Vec::new()) };
        let is_default = self.parser.find_markers(line, marker)?;
        for (field, (column, is_marked)) in self.parser.columns.iter().zip(&is_default).enumerate() {
            if *is_marked && self.default_of(field).is_none() {
                let detail = format!("Column \"{}\" has no default value.", column.name);
                return Err(bad_format("unexpected default marker in COPY data").with_detail(detail));
            }
        }
        Ok(is_default)
    }

    fn default_of(&self, field: usize) -> Option<&CompiledExpr> {
        let at = self.defaults.binary_search_by_key(&field, |(field, _)| *field).ok()?;
        Some(&self.defaults[at].1)
    }

    /// Inserts the fields of the current line.
    #[inline]
    fn insert_line(&mut self, line: &[u8], is_default: &[bool]) -> Result<()> {
        let inserted = match self.skipped.is_none() && is_default.is_empty() {
            true => self.insert(),
            false => self.make_row_fields_first(is_default).and_then(|()| self.insert_row()),
        };
        inserted.or_else(|rejection| self.skip_or_fail(self.bad_row(rejection, line), line))
    }

    #[cold]
    fn skip_or_fail(&mut self, bad: BadRow, line: &[u8]) -> Result<()> {
        let outcome = match &mut self.skipped {
            Some(skipped) => skipped.skip(bad, self.line_number, self.context.eval()),
            None => Err(bad),
        };
        outcome.map_err(|bad| self.in_line(bad, line))?;
        self.progress.rows_skipped.add(1);
        Ok(())
    }

    /// Makes a row of the fields. Defaults come last, so that a skipped row uses up no value of a sequence.
    fn make_row_fields_first(&mut self, is_default: &[bool]) -> Result<(), Rejection> {
        let mut row = Row::with_capacity(self.values.len());
        let mut defaults = Vec::new();
        for (column, value) in self.values.iter().enumerate() {
            let given = match value {
                Value::Field(field) | Value::Computed(_, Some(field)) if is_default.get(*field) == Some(&true) => {
                    defaults.extend(self.default_of(*field).map(|code| (column, code)));
                    Datum::Null
                }
                Value::Computed(code, None) => {
                    defaults.push((column, code));
                    Datum::Null
                }
                Value::Field(field) => self.fields[*field].clone(),
                Value::Computed(code, field) => {
                    code.eval(&self.fields, &self.context).map_err(|error| Rejection { error, field: *field })?
                }
            };
            row.push(given);
        }
        for (column, code) in defaults {
            row[column] = code.eval(&self.fields, &self.context)?;
        }
        self.row = row;
        Ok(())
    }

    fn take_tuples(&mut self, reader: &mut BinaryReader) -> Result<()> {
        while reader.next_tuple(self.parser.columns.len()).map_err(|error| self.at_next_line(error.into()))? {
            self.context.poll()?;
            self.line_number += 1;
            self.fields.clear();
            for (position, column) in self.parser.columns.iter().enumerate() {
                let value = reader.field(position).map_or(Ok(Datum::Null), |bytes| {
                    alluvium_types::binary::decode(bytes, column.data_type, self.context.eval())
                });
                let place = || format!("{}, column {}", self.place(), column.name);
                self.fields.push(value.map_err(|error| with_context(error, place()))?);
            }
            self.insert().map_err(|rejection| self.rejected_row(rejection))?;
        }
        Ok(())
    }

    /// Makes a row of the fields and inserts it.
    fn insert(&mut self) -> Result<(), Rejection> {
        self.row.clear();
        if self.are_fields_the_row {
            std::mem::swap(&mut self.row, &mut self.fields);
            return self.insert_row();
        }
        for value in &self.values {
            let value = match value {
                Value::Field(position) => std::mem::replace(&mut self.fields[*position], Datum::Null),
                Value::Computed(code, field) => {
                    code.eval(&self.fields, &self.context).map_err(|error| Rejection { error, field: *field })?
                }
            };
            self.row.push(value);
        }
        self.insert_row()
    }

    /// Inserts the row that has been made, if it meets the condition.
    #[inline]
    fn insert_row(&mut self) -> Result<(), Rejection> {
        if let Some(filter) = &self.filter
            && filter.logic(&self.row, &self.context)? != Some(true)
        {
            self.progress.rows_excluded.add(1);
            return Ok(());
        }
        let inserted = self.writer.insert(&mut self.row, &mut self.buffer, &self.context);
        // The row of a view counts whatever its trigger returns.
        let is_counted = inserted.map_err(|failure| self.in_row(failure))? || self.is_into_view();
        self.progress.rows_processed.add(u64::from(is_counted));
        Ok(())
    }

    fn is_into_view(&self) -> bool {
        self.writer
            .access()
            .table()
            .triggers
            .iter()
            .any(|trigger| trigger.timing == alluvium_catalog::TriggerTiming::InsteadOf)
    }

    fn table_name(&self) -> &str {
        &self.writer.access().table().name
    }

    fn place(&self) -> String {
        self.place_in(self.files.last(), self.line_number)
    }

    fn place_in(&self, file: Option<&(String, u64)>, line: u64) -> String {
        let file = file.map_or_else(String::new, |(name, _)| format!(", file \"{name}\""));
        let unit = if self.parser.options.format == CopyFormat::Parquet { "row" } else { "line" };
        format!("COPY {}{file}, {unit} {line}", self.table_name())
    }

    /// Builds the error for a failure in a row that was accepted earlier.
    #[cold]
    fn in_row(&self, failure: LoadFailure) -> SqlError {
        let Some(row) = failure.row else { return failure.error };
        if row == LoadFailure::EARLIER_ROW {
            return with_context(failure.error, format!("COPY {}", self.table_name()));
        }
        let file = self.files.iter().rfind(|(_, before)| *before < row);
        // A header is a line, and no row.
        let line = row - file.map_or(0, |(_, before)| *before) + u64::from(self.parser.options.header != Header::None);
        with_context(failure.error, self.place_in(file, line))
    }

    /// Returns the error to report when the current line has failed with `error`. A duplicate key in an earlier batch comes first.
    #[cold]
    fn first_error(&mut self, error: SqlError) -> SqlError {
        self.buffer.earlier_duplicate(&error, &self.context).map_or(error, |failure| self.at_end(failure))
    }

    /// Builds the error for a failure after all lines have been read.
    #[cold]
    fn at_end(&self, failure: LoadFailure) -> SqlError {
        with_context(self.in_row(failure), format!("COPY {}", self.table_name()))
    }

    /// An error in inserting the current row of a binary or Parquet file.
    #[cold]
    fn rejected_row(&self, Rejection { error, field }: Rejection) -> SqlError {
        let column = field.map_or_else(String::new, |field| format!(", column {}", self.parser.columns[field].name));
        with_context(error, self.place() + &column)
    }

    /// An error in inserting the current line.
    #[cold]
    fn bad_row(&self, Rejection { error, field }: Rejection, line: &[u8]) -> BadRow {
        match field {
            Some(field) => self.parser.bad_value(error, field, (!self.fields[field].is_null()).then_some(line)),
            None => error.into(),
        }
    }

    /// Builds the error for a failure in the current line.
    #[cold]
    fn in_line(&self, BadRow { error, column }: BadRow, line: &[u8]) -> SqlError {
        let place = match column {
            Some((name, value)) => format!("{}, column {name}{value}", self.place()),
            // By the time Postgres meets a duplicate it does not have the line any more.
            None if error.state() == SqlState::UNIQUE_VIOLATION => self.place(),
            None => format!("{}: \"{}\"", self.place(), shown(line)),
        };
        let is_unexplained = error.code().starts_with("22") && error.fields().hint.is_none();
        let error = match self.likely_cause(line).filter(|_| is_unexplained) {
            Some(cause) => error.with_hint(cause),
            None => error,
        };
        with_context(error, place)
    }

    /// Returns a hint for a bad line of an object that was probably saved in another dialect than the statement expects.
    fn likely_cause(&self, line: &[u8]) -> Option<String> {
        let options = &self.parser.options;
        match options.format {
            // The data of a client gets PostgreSQL's messages.
            _ if self.files.is_empty() => None,
            CopyFormat::Json => None,
            _ if line.trim_ascii().is_empty() => {
                Some("The line is blank, and COPY takes every line for a row.".to_owned())
            }
            _ if self.parser.columns.len() == 1 || line.contains(&options.delimiter) => None,
            _ => {
                let others = [(b';', "';'"), (b'\t', "E'\\t'"), (b'|', "'|'"), (b',', "','")];
                let (_, literal) = others.into_iter().find(|(other, _)| line.contains(other))?;
                Some(format!("The line lacks the delimiter. The file may need the option DELIMITER {literal}."))
            }
        }
    }

    /// An error before a line was complete.
    #[cold]
    fn at_next_line(&self, BadRow { error, column }: BadRow) -> SqlError {
        let column = column.map_or_else(String::new, |(name, value)| format!(", column {name}{value}"));
        with_context(error, self.place_in(self.files.last(), self.line_number + 1) + &column)
    }
}

fn with_context(error: SqlError, place: String) -> SqlError {
    // The context of a trigger or function comes first.
    let own_line =
        error.fields().context.as_deref().and_then(|context| context.lines().find(|line| line.starts_with("COPY ")));
    if own_line.is_some() { error } else { error.add_context(place) }
}

/// Data as an error's context shows it: cut, and with what is not UTF-8 replaced.
pub(super) fn shown(bytes: &[u8]) -> String {
    // A character that begins among the shown bytes ends within three more.
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES + 4)]);
    if text.len() <= SHOWN_BYTES {
        return text.into_owned();
    }
    let mut end = SHOWN_BYTES;
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}...", &text[..end])
}

#[cold]
pub(super) fn invalid_utf8(bytes: &[u8], error: std::str::Utf8Error) -> SqlError {
    let start = error.valid_up_to();
    // Postgres shows as many bytes as the first one announces.
    let announced = match bytes[start] {
        0xC0..=0xDF => 2,
        0xE0..=0xEF => 3,
        0xF0..=0xF7 => 4,
        _ => 1,
    };
    let sequence = &bytes[start..(start + announced).min(bytes.len())];
    let hex: Vec<String> = sequence.iter().map(|byte| format!("0x{byte:02x}")).collect();
    let message = format!("invalid byte sequence for encoding \"UTF8\": {}", hex.join(" "));
    SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
}
