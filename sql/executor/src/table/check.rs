//! The consistency check of a table: every row decodes and stands under its own key, every row has its index
//! entries, and every entry leads to its row; the long values of all rows are there, and no others. A vector index checks its own invariant.
//!
//! Rows and entries are compared by sums of hashes, one pass over each tree, so that a check costs scans and no
//! memory. Only where count or sum differ are they compared one by one, to name what is wrong.

use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, KeyRange, Statement};
use alluvium_catalog::Table;
use alluvium_catalog::access_method::BACK_REFERENCES;
use alluvium_types::Row;
use alluvium_types::functions::EvalContext;
use bytes::Bytes;

use super::{IndexAccess, TableAccess};

/// A digest of expected or actual index entries, made of a count and an order-independent sum. An accidental collision
/// of the 128 bits is negligibly unlikely.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tally {
    entries: u64,
    sums: [u64; 2],
}

impl Tally {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        self.entries += 1;
        for (sum, seed) in self.sums.iter_mut().zip([0x9E37_79B9_7F4A_7C15, 0xC2B2_AE3D_27D4_EB4F]) {
            let mut hasher = foldhash::quality::FixedState::with_seed(seed).build_hasher();
            hasher.write(key);
            hasher.write_usize(key.len());
            hasher.write(value);
            *sum = sum.wrapping_add(hasher.finish());
        }
    }
}

/// Checks a table as `statement` sees it. `found` is called with the name of the table or index and a description of
/// each problem. An error from `found` ends the check.
pub fn check_table(
    table: &Arc<Table>,
    statement: &Statement,
    eval: &EvalContext,
    found: &mut dyn FnMut(&str, String) -> Result<()>,
) -> Result<()> {
    // An owner can provoke findings with an index on a function that is not immutable, and must not learn opaque keys from them.
    let found: &mut dyn FnMut(&str, String) -> Result<()> =
        &mut |relation, problem| found(relation, if table.has_opaque_keys { without_keys(&problem) } else { problem });
    let access = TableAccess::new(table, eval);
    let mut expected = vec![Tally::default(); access.indexes().len()];
    let mut expected_references = expected.clone();
    let mut entry = Vec::new();
    let mut numbers = Tally::default();
    each_row(&access, statement, found, &mut |row, key, stored| {
        access.codec().out_of_line(stored)?.numbers().for_each(|number| numbers.add(&number.to_be_bytes(), &[]));
        for (position, index) in access.indexes().iter().enumerate() {
            index.for_each_item(eval, row, key, &mut entry, |stands, key, value| {
                let tallies = if stands.is_some() { &mut expected } else { &mut expected_references };
                tallies[position].add(key, value);
                Ok(())
            })?;
        }
        Ok(())
    })?;
    if let Some(tree) = table.out_of_line {
        let mut stored = Tally::default();
        let mut cursor = statement.scan(tree, KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            stored.add(cursor.key(), &[]);
        }
        if stored != numbers {
            let text = format!(
                "{} pieces of out-of-line values are stored, but its rows reference {}",
                stored.entries, numbers.entries
            );
            found(&table.name, text)?;
        }
    }
    for (position, (index, expected)) in access.indexes().iter().zip(&expected).enumerate() {
        if index.cells().is_some() {
            if index.index().is_complete() {
                index.check_cells(table, statement, eval, &mut |problem| found(&index.index().name, problem))?;
            }
            continue;
        }
        let mut stored = Tally::default();
        let mut cursor = index.scan(statement, KeyRange::ALL)?;
        while cursor.advance()? {
            // A value that cannot be decoded matches no row.
            let value = index.current_value(access.table(), cursor.value());
            stored.add(cursor.key(), value.as_deref().unwrap_or(cursor.value()));
        }
        if stored != *expected && index.index().is_complete() {
            let text = format!("has {} entries, but its table's rows require {}", stored.entries, expected.entries);
            let text = if stored.entries == expected.entries {
                "has entries that do not match its table's rows"
            } else {
                &text
            };
            found(&index.index().name, text.to_owned())?;
            name_differences(&access, position, statement, eval, found)?;
        } else if index.has_back_references()
            && index.index().is_complete()
            && stored_back_references(index, statement)? != expected_references[position]
        {
            found(&index.index().name, "has back references that do not match its entries".to_owned())?;
        }
    }
    Ok(())
}

fn stored_back_references(index: &IndexAccess, statement: &Statement) -> Result<Tally> {
    let range = KeyRange::prefix(Bytes::from_static(BACK_REFERENCES));
    let mut cursor = statement.scan(index.tree(), range, Direction::Forward)?;
    let mut stored = Tally::default();
    while cursor.advance()? {
        stored.add(cursor.key(), cursor.value());
    }
    Ok(stored)
}

/// Takes a row that decodes, its key, and the row as it is stored.
type EachRow<'a> = &'a mut dyn FnMut(&Row, &[u8], &[u8]) -> Result<()>;

/// Scans the rows of the table, and reports the rows that are invalid in themselves.
fn each_row(
    access: &TableAccess,
    statement: &Statement,
    found: &mut dyn FnMut(&str, String) -> Result<()>,
    each: EachRow<'_>,
) -> Result<()> {
    let table = access.table();
    let mut cursor = statement.scan(access.tree(), KeyRange::ALL, Direction::Forward)?;
    let mut row = Row::new();
    let mut key = Vec::new();
    while cursor.advance()? {
        row.clear();
        if let Err(error) = access.codec().decode_all(cursor.value(), statement, &mut row) {
            damage(&error)?;
            found(&table.name, format!("row {} cannot be decoded: {error}", hex(cursor.key())))?;
            continue;
        }
        key.clear();
        let suits = if access.primary_key(&row, &mut key)? {
            key == cursor.key()
        } else {
            super::row_id::is_row_id(table, cursor.key())
        };
        if !suits {
            found(&table.name, format!("row {} is stored under the wrong key", hex(cursor.key())))?;
        }
        let missing = table.live_columns().find(|(position, column)| column.has_no_nulls() && row[*position].is_null());
        if let Some((_, column)) = missing {
            found(
                &table.name,
                format!("row {} has NULL in \"{}\", which is NOT NULL", hex(cursor.key()), column.name),
            )?;
        }
        each(&row, cursor.key(), cursor.value())?;
    }
    Ok(())
}

/// Compares an index with its table entry by entry.
fn name_differences(
    access: &TableAccess,
    position: usize,
    statement: &Statement,
    eval: &EvalContext,
    found: &mut dyn FnMut(&str, String) -> Result<()>,
) -> Result<()> {
    let index: &IndexAccess = &access.indexes()[position];
    let name = index.index().name.clone();
    let mut entry = Vec::new();
    let mut problems: Vec<String> = Vec::new();
    // Problems of the rows themselves have been told.
    each_row(access, statement, &mut |_, _| Ok(()), &mut |row, key, _| {
        index.for_each_entry(eval, row, key, &mut entry, &mut |stands, entry| {
            let expected = index.entry_value(stands, row, key);
            let is_own = |value: &[u8]| index.row_key(entry, value).is_ok_and(|found| found == key);
            let mut stored = index.scan(statement, KeyRange::point(entry))?;
            match stored.advance()?.then(|| stored.value()) {
                Some(value) if index.current_value(access.table(), value).is_ok_and(|value| value == expected) => {}
                Some(value) if is_own(value) => problems.push(format!("entry of row {} has other values", hex(key))),
                Some(_) => problems.push(format!("entry of row {} points to another row", hex(key))),
                None => problems.push(format!("row {} has no entry", hex(key))),
            }
            Ok(())
        })?;
        if problems.len() < MAX_NAMED { Ok(()) } else { Err(enough()) }
    })
    .or_else(pass_enough)?;
    let mut cursor = index.scan(statement, KeyRange::ALL)?;
    let mut row = Row::new();
    while problems.len() < MAX_NAMED && cursor.advance()? {
        let Ok(row_key) = index.row_key(cursor.key(), cursor.value()) else {
            problems.push(format!("entry {} cannot be decoded", hex(cursor.key())));
            continue;
        };
        let Some(bytes) = statement.get(access.tree(), row_key)? else {
            problems.push(format!("entry {} points to a missing row", hex(cursor.key())));
            continue;
        };
        row.clear();
        if access.codec().decode_all(&bytes, statement, &mut row).is_err() {
            continue;
        }
        let mut belongs = false;
        index.for_each_entry(eval, &row, row_key, &mut entry, &mut |_, entry| {
            belongs |= entry == cursor.key();
            Ok(())
        })?;
        if !belongs {
            problems.push(format!("entry {} does not match the row it points to", hex(cursor.key())));
        }
    }
    problems.into_iter().try_for_each(|problem| found(&name, problem))
}

/// The maximum number of differences that are reported for one index.
const MAX_NAMED: usize = 100;

/// Returns the error that stops a consistency scan once it has found enough problems.
fn enough() -> SqlError {
    SqlError::internal("too many differences to list")
}

fn pass_enough(error: SqlError) -> Result<()> {
    if error == enough() { Ok(()) } else { Err(error) }
}

/// Propagates errors that do not indicate damaged data, such as interrupts and lost connections.
fn damage(error: &SqlError) -> Result<()> {
    if error.state() == SqlState::DATA_CORRUPTED { Ok(()) } else { Err(error.clone()) }
}

/// Removes the keys from the description of a problem. All kinds of index write them as [`hex`] does.
fn without_keys(problem: &str) -> String {
    let words = problem.split(' ').map(|word| if word.contains("\\x") { "(hidden key)" } else { word });
    words.collect::<Vec<_>>().join(" ")
}

/// Formats a key as hexadecimal bytes, because a damaged key may not decode.
fn hex(key: &[u8]) -> String {
    /// The number of key bytes that are shown, which is enough to find the row.
    const SHOWN_BYTES: usize = 64;
    let more = if key.len() > SHOWN_BYTES { "…" } else { "" };
    let shown: String = key.iter().take(SHOWN_BYTES).map(|byte| format!("{byte:02x}")).collect();
    format!("\\x{shown}{more}")
}
