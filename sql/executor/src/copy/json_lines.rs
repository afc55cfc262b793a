//! The format with one JSON object in each line. A lone column of type json or jsonb is the whole line.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::{EvalContext, json_member_value, json_members, write_json};
use alluvium_types::{BaseType, DataType, Datum, Row, json, text};

use super::line_parser::bad_field;
use super::split::bad_format;
use super::{BadRow, LineParser, utf8};

fn is_document(of: DataType) -> bool {
    !of.array && matches!(of.base, BaseType::Json | BaseType::Jsonb)
}

impl LineParser {
    /// Replaces `row` by the values of a line. They are converted as by `json_populate_record`.
    pub(super) fn parse_json(&self, line: &[u8], row: &mut Row) -> Result<(), BadRow> {
        let line = utf8(line)?.trim_ascii();
        let hint =
            "Each line must hold one whole JSON object, and end with a line feed rather than a carriage return alone.";
        json::validate(line).map_err(|error| error.with_hint(hint))?;
        let members = self.members_by_column(line)?;
        row.clear();
        for (position, (column, member)) in self.columns.iter().zip(members).enumerate() {
            let (given, value) = match (member, self.partition(position)) {
                (Some(given), _) => (given, json_member_value(given, column.data_type, &column.name, &self.eval)),
                (None, Some(Some(given))) => (given, text::parse(given, column.data_type, &self.eval)),
                (None, _) => ("", Ok(Datum::Null)),
            };
            row.push(value.map_err(|error| bad_field(error, column, given.as_bytes()))?);
        }
        Ok(())
    }

    /// Returns for each column the JSON text that a valid line has for it.
    fn members_by_column<'a>(&self, line: &'a str) -> Result<Vec<Option<&'a str>>> {
        let columns = &self.columns;
        let mut found = vec![None; columns.len()];
        let mut in_file = (0..columns.len()).filter(|position| self.partition(*position).is_none());
        if let (Some(only), None) = (in_file.next(), in_file.next())
            && is_document(columns[only].data_type)
        {
            found[only] = Some(line);
            return Ok(found);
        }
        if !line.starts_with('{') {
            return Err(bad_format("the line is not a JSON object").with_hint("Write one object in each line."));
        }
        for (at, (key, value)) in json_members(line)?.into_iter().enumerate() {
            // Most files have their keys in the order of the columns.
            let position = (columns.get(at).filter(|column| column.name == key).map(|_| at))
                .or_else(|| columns.iter().position(|column| column.name == key))
                .or_else(|| columns.iter().position(|column| column.name.eq_ignore_ascii_case(&key)));
            match position {
                Some(position) if found[position].is_some() => {
                    let message = format!("column \"{}\" occurs twice in the line", columns[position].name);
                    return Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message));
                }
                Some(position) => found[position] = Some(value),
                None if self.has_column_list => {}
                None => {
                    return Err(bad_format(format!("extra column \"{key}\" in the file"))
                        .with_hint("List the columns to read in the COPY statement."));
                }
            }
        }
        Ok(found)
    }
}

/// Appends a row as a line.
pub(super) fn write_line(
    names: &[String],
    types: &[DataType],
    row: &[Datum],
    eval: &EvalContext,
    out: &mut Vec<u8>,
) -> Result<()> {
    let mut line = String::new();
    if let ([value], &[of]) = (row, types)
        && is_document(of)
    {
        write_json(eval, value, of, &mut line)?;
    } else {
        line.push('{');
        for (position, value) in row.iter().enumerate() {
            line.push_str(if position > 0 { "," } else { "" });
            json::quote(&names[position], &mut line)?;
            line.push(':');
            write_json(eval, value, types[position], &mut line)?;
            alluvium_base::memory::check_output_row(line.len())?;
        }
        line.push('}');
    }
    // A value of type json keeps its white space, and JSON has line breaks nowhere else.
    out.extend(line.bytes().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { byte }));
    out.push(b'\n');
    Ok(())
}
