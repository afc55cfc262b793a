//! COPY TO: formats rows as bytes.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::memory::{grow_escaped, pieces};
use alluvium_planner::plan::OutputColumn;
use alluvium_types::datetime::DateFormat;
use alluvium_types::functions::EvalContext;
use alluvium_types::text::encoding::Encoding;
use alluvium_types::{DataType, Datum, text};

use super::binary::{write_end, write_header, write_tuple};
use super::{CopyFormat, CopyOptions, Header};

/// Writes rows in one of COPY's formats.
pub struct CopyOut {
    options: CopyOptions,
    names: Vec<String>,
    types: Vec<DataType>,
    force_quote: Vec<bool>,
    /// For each byte, whether it must be escaped in the text format, or makes quotes necessary in CSV.
    special: Box<[bool; 256]>,
    /// Whether the options rule out that a [number or time](is_number_or_time) needs escapes or quotes.
    has_plain_numbers: bool,
}

impl CopyOut {
    /// Creates a writer for rows with these columns.
    pub fn new(columns: &[OutputColumn], options: CopyOptions) -> Result<Self> {
        let names: Vec<&str> = columns.iter().map(|column| &*column.name).collect();
        let is_special = |byte: u8| match options.format {
            CopyFormat::Csv => [options.delimiter, options.quote, b'\n', b'\r'].contains(&byte),
            _ => text_escape(byte, options.delimiter).is_some(),
        };
        let special = Box::new(std::array::from_fn(|byte| is_special(byte as u8)));
        let mut alphabet = (0..=u8::MAX).filter(|byte| byte.is_ascii_alphanumeric() || b"+-.:/ ".contains(byte));
        let may_equal_null = options.format == CopyFormat::Csv && !options.null.is_empty();
        let has_plain_numbers = !may_equal_null && !alphabet.any(is_special);
        Ok(Self {
            force_quote: options.force_quote.resolve("FORCE_QUOTE", &names)?,
            names: names.into_iter().map(str::to_owned).collect(),
            types: columns.iter().map(|column| column.data_type).collect(),
            options,
            special,
            has_plain_numbers,
        })
    }

    /// Returns whether the output format consists of lines.
    pub fn is_text(&self) -> bool {
        self.options.format != CopyFormat::Binary
    }

    /// Appends the output that precedes the first row.
    pub fn start(&mut self, out: &mut Vec<u8>) -> Result<()> {
        if self.options.format == CopyFormat::Binary {
            write_header(out);
        } else if self.options.header != Header::None {
            for position in 0..self.names.len() {
                self.delimit(position, out);
                let name = std::mem::take(&mut self.names[position]);
                self.write(&name, false, out)?;
            }
            out.push(b'\n');
        }
        Ok(())
    }

    /// Appends a row.
    pub fn row(&mut self, row: &[Datum], eval: &EvalContext, out: &mut Vec<u8>) -> Result<()> {
        if self.options.format == CopyFormat::Binary {
            return write_tuple(row, &self.types, eval, out);
        }
        if self.options.format == CopyFormat::Json {
            return super::json_lines::write_line(&self.names, &self.types, row, eval, out);
        }
        let start = out.len();
        for (position, datum) in row.iter().enumerate() {
            self.delimit(position, out);
            if datum.is_null() {
                out.extend_from_slice(self.options.null.as_bytes());
                continue;
            }
            self.write_value(datum, position, eval, out)?;
            alluvium_base::memory::check_output_row(out.len() - start)?;
        }
        out.push(b'\n');
        Ok(())
    }

    /// Converts what has been written from UTF-8 into the encoding that is asked for.
    pub fn convert(&self, line: &mut Vec<u8>, eval: &EvalContext) -> Result<()> {
        let encoding = self.options.encoding.unwrap_or(eval.encoding);
        if encoding.is_foreign() && self.is_text() && !line.is_ascii() {
            let text = std::str::from_utf8(line).map_err(|_| SqlError::internal("a line of COPY is not UTF-8"))?;
            *line = encoding.encode(text)?.into_owned();
        }
        Ok(())
    }

    /// Appends the output that follows the last row.
    pub fn end(&mut self, out: &mut Vec<u8>) {
        if self.options.format == CopyFormat::Binary {
            write_end(out);
        }
    }

    fn delimit(&self, position: usize, out: &mut Vec<u8>) {
        if position > 0 {
            out.push(self.options.delimiter);
        }
    }

    fn write_value(&self, value: &Datum, position: usize, eval: &EvalContext, out: &mut Vec<u8>) -> Result<()> {
        let data_type = self.types[position];
        let force_quote = self.force_quote[position];
        if self.has_plain_numbers && !force_quote && is_number_or_time(value, eval) {
            return text::encode(value, data_type, Encoding::default(), eval, out);
        }
        if let Some(text) = text::verbatim(value, data_type) {
            return self.write(text, force_quote, out);
        }
        // The text of a value of fixed size is short and seldom needs escapes, so it is written in place and checked there.
        if !force_quote && value.heap_bytes() == 0 {
            let start = out.len();
            text::encode(value, data_type, Encoding::default(), eval, out)?;
            if self.is_plain(&out[start..]) {
                return Ok(());
            }
            out.truncate(start);
        }
        eval.scratch.lend(|text| {
            text::format(value, data_type, eval, text)?;
            self.write(text, force_quote, out)
        })
    }

    /// Returns whether a text needs neither escapes nor quotes.
    fn is_plain(&self, text: &[u8]) -> bool {
        let is_marker = self.options.format == CopyFormat::Csv
            && (text == self.options.null.as_bytes() || (self.types.len() == 1 && text == b"\\."));
        !is_marker && !text.iter().any(|byte| self.special[usize::from(*byte)])
    }

    fn write(&self, value: &str, force_quote: bool, out: &mut Vec<u8>) -> Result<()> {
        match self.options.format {
            CopyFormat::Csv => self.write_csv(value, force_quote, out),
            _ => self.write_text(value, out),
        }
    }

    fn write_text(&self, value: &str, out: &mut Vec<u8>) -> Result<()> {
        let escape = |byte| text_escape(byte, self.options.delimiter);
        let _reserved = grow_escaped(out, value.as_bytes(), |byte| 1 + usize::from(escape(byte).is_some()))?;
        for piece in pieces(value.as_bytes()) {
            let piece = piece?;
            if self.is_plain(piece) {
                out.extend_from_slice(piece);
                continue;
            }
            for &byte in piece {
                match escape(byte) {
                    Some(escape) => out.extend_from_slice(&[b'\\', escape]),
                    None => out.push(byte),
                }
            }
        }
        Ok(())
    }

    fn write_csv(&self, value: &str, force_quote: bool, out: &mut Vec<u8>) -> Result<()> {
        let CopyOptions { quote, escape, .. } = &self.options;
        let is_escaped = |byte: u8| byte == *quote || byte == *escape;
        let _reserved = grow_escaped(out, value.as_bytes(), |byte| 1 + usize::from(is_escaped(byte)))?;
        if !force_quote && self.is_plain(value.as_bytes()) {
            out.extend_from_slice(value.as_bytes());
            return Ok(());
        }
        out.push(*quote);
        for piece in pieces(value.as_bytes()) {
            for &byte in piece? {
                if is_escaped(byte) {
                    out.push(*escape);
                }
                out.push(byte);
            }
        }
        out.push(*quote);
        Ok(())
    }
}

/// Returns whether the text of a value is known to consist of one or more letters, digits, blanks and characters of `+-.:/`.
fn is_number_or_time(value: &Datum, eval: &EvalContext) -> bool {
    match value {
        Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) | Datum::Float4(_) | Datum::Float8(_) => true,
        Datum::Uuid(_) | Datum::Date(_) | Datum::Time(_) | Datum::Timestamp(_) => true,
        Datum::Numeric(value) => value.small().is_some(),
        // The other styles print the abbreviation of the zone, which the user can choose.
        Datum::Timestamptz(_) => eval.date_style().format == DateFormat::Iso,
        _ => false,
    }
}

/// Returns the byte that follows the backslash, if the text format escapes `byte`.
fn text_escape(byte: u8, delimiter: u8) -> Option<u8> {
    match byte {
        0x08 => Some(b'b'),
        0x0C => Some(b'f'),
        b'\n' => Some(b'n'),
        b'\r' => Some(b'r'),
        b'\t' => Some(b't'),
        0x0B => Some(b'v'),
        byte => (byte == b'\\' || byte == delimiter).then_some(byte),
    }
}
