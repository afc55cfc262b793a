//! The size of a row's entries in the B-trees of PostgreSQL, which must fit into a third of a page.
//!
//! The sizes of strings, of `bytea` and of types with a fixed length are exact. Other values are measured by their binary form.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Index, IndexMethod, Oid, Table};
use alluvium_planner::plan::Expr;
use alluvium_planner::stored::{BoundIndex, index_reads};
use alluvium_types::functions::EvalContext;
use alluvium_types::text::encoding::Encoding;
use alluvium_types::{BaseType, DataType, Datum};

use super::NewRow;
use super::compression::compressed_bytes;
use crate::RowProgram;

const MAX_ENTRY_BYTES: usize = 2704;
/// The longest value that has a header of one byte, and no alignment.
const MAX_SHORT_BYTES: usize = 126;
/// The longest value that an index does not try to compress.
const MAX_UNCOMPRESSED_BYTES: usize = 506;

/// An index with a variable-length column, whose entries could be too large for a PostgreSQL subscriber.
pub(super) struct BTree {
    name: String,
    /// The values of an entry, and then the condition of a partial index.
    program: RowProgram,
    /// The types of an entry's values.
    types: Vec<DataType>,
    /// The columns that the program reads.
    reads: Vec<usize>,
    /// Whether the index has neither expressions nor a predicate, and therefore runs no user-defined code.
    is_plain: bool,
}

fn column_of(table: &Table, index: usize) -> Expr {
    Expr::Column { index, data_type: table.columns[index].data_type }
}

impl BTree {
    /// The indexes of a table whose entries can be too large, including its primary key.
    pub fn all_of(table: &Table, eval: &EvalContext) -> Result<Vec<Self>> {
        let indexes = table.declared_indexes().filter(|index| index.method == IndexMethod::BTree);
        let mut all = indexes.map(|index| Self::of_index(index, table, eval)).collect::<Result<Vec<_>>>()?;
        if let Some(key) = &table.primary_key {
            let reads = [&key.columns[..], &key.include[..]].concat();
            let exprs = Vec::from_iter(reads.iter().map(|column| column_of(table, *column)));
            let types = exprs.iter().map(|expr| expr.data_type()).collect();
            all.push(Self {
                name: key.name.clone(),
                program: RowProgram::new(&exprs, eval)?,
                types,
                reads,
                is_plain: true,
            });
        }
        all.retain(|index| index.types.iter().any(|data_type| data_type.length() < 0));
        Ok(all)
    }

    fn of_index(index: &Index, table: &Table, eval: &EvalContext) -> Result<Self> {
        let bound = BoundIndex::of(index, table, eval)?;
        let keys = index.columns.iter().map(|indexed| match indexed.expression() {
            Some(number) => bound.lowered[number].clone(),
            None => column_of(table, indexed.column),
        });
        let mut exprs = Vec::from_iter(keys.chain(index.include.iter().map(|column| column_of(table, *column))));
        let types = exprs.iter().map(|expr| expr.data_type()).collect();
        exprs.extend(bound.lowered.get(index.expressions.len()).cloned());
        let is_read = |column: &usize| index.include.contains(column) || index_reads(index, table, *column, eval);
        Ok(Self {
            name: index.name.clone(),
            program: RowProgram::new(&exprs, eval)?,
            types,
            reads: (0..table.columns.len()).filter(is_read).collect(),
            is_plain: bound.lowered.is_empty(),
        })
    }

    /// 54000 if a row has a new entry that is too large. `owner` is the owner of the table.
    pub fn require_room(&self, row: NewRow<'_>, owner: Oid, encoding: Encoding, eval: &EvalContext) -> Result<()> {
        if row.old.is_some_and(|old| self.reads.iter().all(|at| old[*at].is_identical(&row.values[*at]))) {
            return Ok(());
        }
        let mut values = Vec::new();
        let mut compute = || self.entry(row.values, eval).map(|entry| values = entry);
        if self.is_plain { compute() } else { eval.reader()?.as_index_owner(owner, &mut compute) }?;
        let bytes = self.entry_bytes(&values, encoding, eval)?;
        if bytes <= MAX_ENTRY_BYTES {
            return Ok(());
        }
        let name = &self.name;
        let message =
            format!("index row size {bytes} exceeds btree version 4 maximum {MAX_ENTRY_BYTES} for index \"{name}\"");
        Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_constraint(name))
    }

    /// The values of a row's entry. There are none if the row does not meet the condition.
    fn entry(&self, row: &[Datum], eval: &EvalContext) -> Result<Vec<Datum>> {
        self.program.run_with(eval, |codes, context| match codes.split_at(self.types.len()) {
            (_, [condition]) if !condition.test(row, context)? => Ok(Vec::new()),
            (values, _) => values.iter().map(|code| code.eval(row, context)).collect(),
        })
    }

    fn entry_bytes(&self, values: &[Datum], encoding: Encoding, eval: &EvalContext) -> Result<usize> {
        // The header has a bitmap if a value is NULL.
        let mut end: usize = if values.iter().any(Datum::is_null) { 16 } else { 8 };
        for (value, data_type) in values.iter().zip(&self.types).filter(|(value, _)| !value.is_null()) {
            if let Ok(length) = usize::try_from(data_type.length()) {
                end = end.next_multiple_of(alignment(*data_type)) + length;
                continue;
            }
            let image = image(value, *data_type, encoding, eval)?;
            let compressed = if image.len() > MAX_UNCOMPRESSED_BYTES { compressed_bytes(&image)? } else { None };
            end = match compressed {
                Some(length) => end.next_multiple_of(4) + 8 + length,
                None if image.len() <= MAX_SHORT_BYTES => end + 1 + image.len(),
                None => end.next_multiple_of(4) + 4 + image.len(),
            };
        }
        Ok(end.next_multiple_of(8))
    }
}

/// `typalign` in bytes.
fn alignment(data_type: DataType) -> usize {
    match (data_type.base, data_type.length()) {
        (BaseType::Uuid | BaseType::Name, _) | (_, 1) => 1,
        (_, 2) => 2,
        (_, 8..) => 8,
        _ => 4,
    }
}

/// Returns the bytes that PostgreSQL would store for a value, excluding the header.
fn image(value: &Datum, data_type: DataType, encoding: Encoding, eval: &EvalContext) -> Result<Vec<u8>> {
    alluvium_base::supervision::descend()?;
    let mut bytes = Vec::new();
    match value {
        Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) => bytes = encoding.encode(text)?.into_owned(),
        Datum::Collated(collated) => bytes = image(&collated.value, data_type, encoding, eval)?,
        Datum::Jsonb(document) => bytes.extend_from_slice(document.bytes()),
        // The binary form has a length for every element, which would double the size of integers.
        Datum::Array(array) => {
            bytes.resize(12 + 8 * array.dimensions.len(), 0);
            for element in array.elements.iter().filter(|element| !element.is_null()) {
                let part = image(element, array.element, encoding, eval)?;
                if array.element.length() < 0 {
                    bytes.resize(bytes.len().next_multiple_of(4), 0);
                    bytes.extend((part.len() as u32).to_le_bytes());
                }
                bytes.extend(part);
            }
        }
        _ => alluvium_types::binary::encode(value, data_type, &eval.with_encoding(encoding), &mut bytes)?,
    }
    Ok(bytes)
}
