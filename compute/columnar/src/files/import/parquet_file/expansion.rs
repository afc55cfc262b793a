//! The memory that the rows of a page can decode to. A few bytes can stand for any amount: a run repeats a level or a dictionary's
//! entry, a delta repeats the prefix of a string, and a null takes the full width of its type.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::{memory, supervision};
use parquet::basic::{Encoding, Type as Physical};
use parquet::column::page::Page;
use parquet::schema::types::{ColumnDescPtr, ColumnDescriptor};

use super::encodings::{delta_lengths, ends_early, runs};
use super::invalid;

/// The total string size below which a page is measured without reading its dictionary indexes.
const SMALL_PAGE_BYTES: usize = 256 << 10;

/// Upper bounds on the decoded size of one data page. A *level* is a value, a null or an empty list.
pub(super) struct Expansion {
    /// The number of rows that begin in the page.
    pub(super) rows: usize,
    levels: usize,
    longest_row_levels: usize,
    level_bytes: usize,
    strings: Strings,
}

/// The maximum and total length of a set of Parquet strings.
#[derive(Clone, Copy, Default)]
struct Strings {
    longest_bytes: usize,
    total_bytes: usize,
}

impl Strings {
    fn add(&mut self, bytes: usize, count: usize) {
        self.longest_bytes = self.longest_bytes.max(bytes);
        self.total_bytes = self.total_bytes.saturating_add(bytes.saturating_mul(count));
    }
}

impl Expansion {
    /// Returns the maximum memory that this page's part of `rows` rows can decode to.
    pub(super) fn bytes_of(&self, rows: usize) -> usize {
        let levels = self.levels.min(rows.saturating_mul(self.longest_row_levels));
        let string_bytes = self.strings.total_bytes.min(levels.saturating_mul(self.strings.longest_bytes));
        levels.saturating_mul(self.level_bytes).saturating_add(string_bytes)
    }
}

/// Returns the decoded size of one entry of a Parquet column, excluding string data. It covers the value's slot, and an
/// offset or null mask for each enclosing group.
pub(super) fn level_bytes(column: &ColumnDescriptor) -> usize {
    let fixed_bytes = if column.physical_type() == Physical::FIXED_LEN_BYTE_ARRAY { column.type_length() } else { 0 };
    fixed_bytes.unsigned_abs() as usize + 16 + 4 * (usize::from(column.max_def_level().unsigned_abs()) + 1)
}

/// The state for bounding the decoded size of each page of a Parquet column chunk. Pages are measured in order.
pub(super) struct Meter {
    column: ColumnDescPtr,
    has_pages: bool,
    /// The length of each entry of the dictionary, if the column has strings.
    entries: Vec<u32>,
    longest_entry_bytes: usize,
}

impl Meter {
    pub(super) fn new(column: ColumnDescPtr) -> Meter {
        Meter { column, has_pages: false, entries: Vec::new(), longest_entry_bytes: 0 }
    }

    /// Validates the counts from which the Parquet library sizes its allocations. For a data page, returns bounds on
    /// its decoded size.
    pub(super) fn measure(&mut self, page: &Page) -> Result<Option<Expansion>> {
        let is_first = !std::mem::replace(&mut self.has_pages, true);
        let levels = page.num_values() as usize;
        let mut values = &page.buffer()[..];
        let repetitions = match page {
            Page::DictionaryPage { .. } if is_first => return self.measure_dictionary(values, levels).map(|()| None),
            Page::DictionaryPage { .. } => return Err(invalid("A dictionary is not the first page of its column.")),
            Page::DataPage { rep_level_encoding, def_level_encoding, .. } => {
                let repetitions = take_levels(&mut values, self.column.max_rep_level(), *rep_level_encoding, levels)?;
                take_levels(&mut values, self.column.max_def_level(), *def_level_encoding, levels)?;
                repetitions
            }
            Page::DataPageV2 { rep_levels_byte_len, def_levels_byte_len, .. } => {
                let repetitions = values.split_off(..*rep_levels_byte_len as usize).ok_or_else(ends_early)?;
                values.split_off(..*def_levels_byte_len as usize).ok_or_else(ends_early)?;
                Some(repetitions)
            }
        };
        let (rows, longest_row_levels) = match (self.column.max_rep_level(), repetitions) {
            (0, _) => (levels, 1),
            (max_level, Some(encoded)) => measure_rows(encoded, max_level, levels)?,
            // Levels in the obsolete encoding are not read here, so both numbers get their highest value.
            (_, None) => (levels, levels),
        };
        let strings = self.measure_strings(values, page.encoding(), levels)?;
        Ok(Some(Expansion { rows, levels, longest_row_levels, level_bytes: level_bytes(&self.column), strings }))
    }

    fn measure_dictionary(&mut self, encoded: &[u8], entries: usize) -> Result<()> {
        let least_entry_bits = match self.column.physical_type() {
            Physical::BOOLEAN => 1,
            Physical::FIXED_LEN_BYTE_ARRAY => 8 * self.column.type_length().max(1) as usize,
            _ => 32,
        };
        if entries.saturating_mul(least_entry_bits) > 8 * encoded.len() {
            return Err(invalid("A dictionary has fewer entries than its header declares."));
        }
        // The library copies the dictionary, and it and this meter each keep up to four bytes for an entry.
        let _reserved = memory::reserve(encoded.len() + 8 * entries)?;
        if self.column.physical_type() == Physical::BYTE_ARRAY {
            self.entries.reserve_exact(entries);
            plain_strings(encoded, entries, |bytes| {
                self.entries.push(bytes);
                self.longest_entry_bytes = self.longest_entry_bytes.max(bytes as usize);
            })?;
        }
        Ok(())
    }

    /// Measures the lengths of the strings in a page, which has at most `levels` values.
    fn measure_strings(&self, mut encoded: &[u8], encoding: Encoding, levels: usize) -> Result<Strings> {
        let mut strings = Strings::default();
        match encoding {
            Encoding::DELTA_LENGTH_BYTE_ARRAY => {
                delta_lengths(&mut encoded, levels)?.into_iter().for_each(|bytes| strings.add(bytes as usize, 1));
            }
            Encoding::DELTA_BYTE_ARRAY => {
                let prefixes = delta_lengths(&mut encoded, levels)?;
                for (prefix, suffix) in prefixes.into_iter().zip(delta_lengths(&mut encoded, levels)?) {
                    strings.add(prefix as usize + suffix as usize, 1);
                }
            }
            _ if self.column.physical_type() != Physical::BYTE_ARRAY => {}
            Encoding::PLAIN_DICTIONARY | Encoding::RLE_DICTIONARY => match encoded.split_first() {
                Some((bits, indexes)) if levels.saturating_mul(self.longest_entry_bytes) > SMALL_PAGE_BYTES => {
                    // An index beyond the dictionary is padding, or else the library refuses it.
                    let bytes_of = |index: u32| self.entries.get(index as usize).map_or(0, |bytes| *bytes as usize);
                    runs(indexes, (*bits).into(), levels, |index, count| strings.add(bytes_of(index), count))?;
                }
                _ => strings.add(self.longest_entry_bytes, levels),
            },
            Encoding::PLAIN => plain_strings(encoded, levels, |bytes| strings.add(bytes as usize, 1))?,
            _ => return Err(SqlError::unsupported(format!("the encoding {encoding} of strings in a Parquet file"))),
        }
        Ok(strings)
    }
}

fn bits_of(max_level: i16) -> u32 {
    i16::BITS - max_level.leading_zeros()
}

/// Takes the repetition or definition levels off the body of a page of version 1. Returns them if they are encoded as runs.
fn take_levels<'a>(body: &mut &'a [u8], max_level: i16, encoding: Encoding, count: usize) -> Result<Option<&'a [u8]>> {
    if max_level == 0 {
        return Ok(None);
    }
    let is_runs = encoding == Encoding::RLE;
    let bytes = if is_runs { take_length(body)? as usize } else { (count * bits_of(max_level) as usize).div_ceil(8) };
    let levels = body.split_off(..bytes).ok_or_else(ends_early)?;
    Ok(is_runs.then_some(levels))
}

fn take_length(encoded: &mut &[u8]) -> Result<u32> {
    let (length, rest) = encoded.split_first_chunk().ok_or_else(ends_early)?;
    *encoded = rest;
    Ok(u32::from_le_bytes(*length))
}

/// Returns the number of rows that start in a page, and the largest number of repetition levels that one row has there.
/// A row starts at repetition level 0.
fn measure_rows(repetitions: &[u8], max_level: i16, levels: usize) -> Result<(usize, usize)> {
    let mut rows = 0;
    let mut row_levels = 0;
    let mut longest = 0;
    let found = runs(repetitions, bits_of(max_level), levels, |level, count| {
        if level == 0 {
            rows += count;
            row_levels = 1;
        } else {
            row_levels += count;
        }
        longest = longest.max(row_levels);
    })?;
    if found < levels { Err(ends_early()) } else { Ok((rows, longest)) }
}

/// Calls `visit` with the length of each length-prefixed string, for at most `most` strings.
fn plain_strings(mut encoded: &[u8], most: usize, mut visit: impl FnMut(u32)) -> Result<()> {
    for _ in 0..most {
        // Some writers pad a page with a few bytes. If a string is missing, the library refuses the page.
        let Ok(bytes) = take_length(&mut encoded) else { break };
        if encoded.split_off(..bytes as usize).is_none() {
            break;
        }
        supervision::poll()?;
        visit(bytes);
    }
    Ok(())
}
