//! [`PostgresLimits`]: the refusal of rows that a subscribing PostgreSQL could not hold.
//!
//! Such a row would stop the subscription at every retry. Under the option `postgres_encoding` of a publication, the writer gets
//! the error instead, as it would from PostgreSQL.

mod compression;
mod index_entry;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::changes::{ColumnDescription, TableDescription};
use alluvium_catalog::reach::{ReachesCatalog, ReachesSession};
use alluvium_catalog::{Oid, Publication, Table};
use alluvium_types::functions::EvalContext;
use alluvium_types::text::encoding::Encoding;
use alluvium_types::{BaseType, DataType, Datum};

use self::index_entry::BTree;
use crate::table::check_domain;

/// A row that is being inserted or updated.
#[derive(Clone, Copy)]
pub(super) struct NewRow<'a> {
    pub values: &'a [Datum],
    /// The row before an update. Only its indexed columns are certain to have been read.
    pub old: Option<&'a [Datum]>,
    /// The positions of unchanged long values, which a subscriber does not get.
    pub unsent: &'a [usize],
}

impl<'a> NewRow<'a> {
    pub fn inserted(values: &'a [Datum]) -> Self {
        Self { values, old: None, unsent: &[] }
    }
}

/// The limits that a table's rows must meet so that a PostgreSQL subscriber can store them.
pub(super) struct PostgresLimits {
    publication: String,
    owner: Oid,
    encoding: Encoding,
    /// Whether the encoding is SQL_ASCII, in which the length of a text is that of its bytes.
    counts_bytes: bool,
    indexes: Vec<BTree>,
}

impl PostgresLimits {
    /// Returns the limits that a publication sets, if it has the option `postgres_encoding`.
    pub fn new(publication: &Publication, table: &Table, eval: &EvalContext) -> Result<Option<Self>> {
        let Some(name) = &publication.postgres_encoding else { return Ok(None) };
        let (encoding, name) =
            Encoding::find(name).ok_or_else(|| SqlError::internal("a publication has an unknown encoding"))?;
        Ok(Some(Self {
            publication: publication.name.clone(),
            owner: table.owner,
            encoding,
            counts_bytes: name == "SQL_ASCII",
            indexes: BTree::all_of(table, eval)?,
        }))
    }

    /// Fails with the error that the subscriber would have for a row.
    pub fn require(&self, table: &TableDescription, row: NewRow<'_>, eval: &EvalContext) -> Result<()> {
        // The rows of an import come from that very PostgreSQL.
        if !eval.caller()?.checks_constraints() {
            return Ok(());
        }
        self.test(table, row, eval).map_err(|error| {
            error.add_context(format!(
                "row of table \"{}\" for the PostgreSQL that subscribes to publication \"{}\"",
                table.name, self.publication
            ))
        })
    }

    fn test(&self, table: &TableDescription, row: NewRow<'_>, eval: &EvalContext) -> Result<()> {
        self.encoding.encode(&table.schema)?;
        self.encoding.encode(&table.name)?;
        for column in &table.columns {
            self.encoding.encode(&column.name)?;
            let position = usize::from(column.number) - 1;
            let value = &row.values[position];
            if value.is_null() || row.unsent.contains(&position) {
                continue;
            }
            self.test_characters(column, value, eval)?;
            if self.counts_bytes {
                for_each_part(value, column.data_type, &mut test_length_in_bytes)?;
            }
            // The subscriber reads every value anew. So it also refuses an old one that breaks a NOT VALID constraint of a domain.
            if column.data_type.has_domain() || column.data_type.base == BaseType::Record {
                let mut test = |part: &Datum, data_type: DataType| check_domain(part, data_type, eval);
                eval.reader()?.as_index_owner(self.owner, &mut || for_each_part(value, column.data_type, &mut test))?;
            }
        }
        self.indexes.iter().try_for_each(|index| index.require_room(row, self.owner, self.encoding, eval))
    }

    /// 22P05 if the encoding lacks a character in the text of a value.
    fn test_characters(&self, column: &ColumnDescription, value: &Datum, eval: &EvalContext) -> Result<()> {
        if !self.encoding.is_foreign() || matches!(value, Datum::Int4(_) | Datum::Int8(_) | Datum::Bytea(_)) {
            return Ok(());
        }
        let mut text = String::new();
        column.text(value, eval, &mut text)?;
        self.encoding.encode(&text).map(drop)
    }
}

/// Visits a value, and the elements and fields in it at any depth.
fn for_each_part(
    value: &Datum,
    data_type: DataType,
    visit: &mut dyn FnMut(&Datum, DataType) -> Result<()>,
) -> Result<()> {
    alluvium_base::supervision::descend()?;
    visit(value, data_type)?;
    match value {
        Datum::Array(array) => {
            let element = array.element.with_modifier(data_type.modifier);
            array.elements.iter().try_for_each(|part| for_each_part(part, element, visit))
        }
        Datum::Record(record) => {
            let mut fields = record.values.iter().zip(&record.row_type.columns);
            fields.try_for_each(|(part, (_, data_type))| for_each_part(part, *data_type, visit))
        }
        _ => Ok(()),
    }
}

/// 22001 if a value of `varchar(n)` or `char(n)` has more than n bytes.
fn test_length_in_bytes(value: &Datum, data_type: DataType) -> Result<()> {
    let (type_name, text) = match (data_type.base, value) {
        (BaseType::Varchar, Datum::Text(text)) => ("character varying", &**text),
        (BaseType::Bpchar, Datum::Bpchar(text)) => ("character", text.trim_end_matches(' ')),
        _ => return Ok(()),
    };
    match usize::try_from(data_type.modifier - 4) {
        Ok(length) if text.len() > length => {
            let message = format!("value too long for type {type_name}({length})");
            Err(SqlError::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, message))
        }
        _ => Ok(()),
    }
}
