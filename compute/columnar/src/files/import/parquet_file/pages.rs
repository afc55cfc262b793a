//! The pages of a column chunk, as the library's decoders get them: decompressed, measured, and admitted by the budget of their piece.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::memory;
use bytes::Bytes;
use parking_lot::Mutex;
use parquet::basic::Encoding;
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::ParquetError;
use parquet::schema::types::ColumnDescPtr;

use super::super::download::Download;
use super::budget::Budget;
use super::codec::Codec;
use super::expansion::Meter;
use super::thrift::{Kind, Reader, required, variant};
use super::{beyond_limit, invalid};

const DATA_PAGE: i32 = 0;
const INDEX_PAGE: i32 = 1;
const DICTIONARY_PAGE: i32 = 2;
const DATA_PAGE_V2: i32 = 3;

/// The place of a column chunk whose download has begun.
#[derive(Clone)]
pub(super) struct ChunkInput {
    /// The download of the chunk. The chunks of a small row group share one download.
    pub(super) download: Arc<Mutex<Download>>,
    /// The position of the next header.
    pub(super) at: u64,
    pub(super) end: u64,
    pub(super) codec: Codec,
}

/// The pages of a column chunk, as the Parquet library's decoders receive them. Each page is decompressed, measured,
/// and charged to the memory budget.
pub(super) struct Pages {
    input: ChunkInput,
    /// The header of the next page, if it has been read already.
    next: Option<Header>,
    meter: Meter,
    budget: Arc<Mutex<Budget>>,
    /// The index that identifies this column chunk in the memory budget.
    number: usize,
}

/// The header of a page of any kind.
#[derive(Default)]
struct Header {
    kind: Option<i32>,
    /// The position of the page's body.
    at: u64,
    stored_bytes: usize,
    decoded_bytes: usize,
    checksum: Option<i32>,
    /// The number of entries in a dictionary page, or else the number of values including nulls.
    values: u32,
    encoding: Option<Encoding>,
    definition_encoding: Option<Encoding>,
    repetition_encoding: Option<Encoding>,
    /// The number of nulls in the page. This and the following fields apply only to version 2 data pages, whose levels
    /// are not compressed.
    nulls: u32,
    rows: u32,
    definition_bytes: u32,
    repetition_bytes: u32,
    is_plain: bool,
}

impl Pages {
    pub(super) fn new(input: ChunkInput, column: ColumnDescPtr, budget: Arc<Mutex<Budget>>) -> Pages {
        let number = budget.lock().add_chunk();
        Pages { input, next: None, meter: Meter::new(column), budget, number }
    }

    /// The header of the next page that has something to decode.
    fn peek(&mut self) -> Result<Option<&Header>> {
        while self.next.is_none() && self.input.at < self.input.end {
            let header = Header::read(&mut Reader::new(&mut self.input.download.lock(), self.input.at))?;
            self.input.at = header.at.saturating_add(header.stored_bytes as u64);
            if self.input.at > self.input.end {
                return Err(outside());
            }
            self.next = match required(header.kind, "type")? {
                INDEX_PAGE => None,
                DATA_PAGE | DATA_PAGE_V2 if header.values == 0 => None,
                DATA_PAGE | DATA_PAGE_V2 | DICTIONARY_PAGE => Some(header),
                other => return Err(invalid(format!("There is no kind of page with the number {other}."))),
            };
        }
        Ok(self.next.as_ref())
    }

    fn read(&mut self) -> Result<Option<Page>> {
        self.peek()?;
        let Some(header) = self.next.take() else { return Ok(None) };
        let page = header.page(self.body(&header)?)?;
        if let Some(expansion) = self.meter.measure(&page)? {
            self.budget.lock().admit(self.number, &expansion)?;
        }
        Ok(Some(page))
    }

    fn body(&self, header: &Header) -> Result<Bytes> {
        // Writers put a value of any length in one page, and some fill pages of 100 MB with short ones.
        let max_bytes = (2 * memory::max_value_bytes()).min(1 << 30);
        if header.stored_bytes.max(header.decoded_bytes) > max_bytes {
            return Err(beyond_limit(format!("a page of a Parquet file is longer than {max_bytes} bytes")));
        }
        let stored = self.input.download.lock().exactly(header.at, header.stored_bytes)?.ok_or_else(outside)?;
        if header.checksum.is_some_and(|checksum| checksum.cast_unsigned() != crc32fast::hash(&stored)) {
            return Err(invalid("A page does not match its checksum."));
        }
        if self.input.codec == Codec::None || header.is_plain {
            return Ok(stored);
        }
        let level_bytes = header.definition_bytes as usize + header.repetition_bytes as usize;
        if level_bytes > stored.len().min(header.decoded_bytes) {
            return Err(invalid("The levels of a page are longer than the page."));
        }
        // The window of a decompressor can be as large as its output.
        let _reserved = memory::reserve(2 * header.decoded_bytes)?;
        let mut decoded = vec![0; header.decoded_bytes];
        let (levels, values) = decoded.split_at_mut(level_bytes);
        levels.copy_from_slice(&stored[..level_bytes]);
        // A page that has only nulls may have no compressed stream.
        if !values.is_empty() {
            self.input.codec.decompress(&stored[level_bytes..], values)?;
        }
        Ok(decoded.into())
    }

    /// Converts an error for the Parquet library. The library passes on only the text, so the error itself is saved in
    /// the budget.
    fn failed(&self, error: SqlError) -> ParquetError {
        ParquetError::General(self.budget.lock().failure.get_or_insert(error).to_string())
    }
}

fn outside() -> SqlError {
    invalid("A page lies outside its column.")
}

impl Header {
    fn read(reader: &mut Reader<'_>) -> Result<Header> {
        let mut header = Header::default();
        reader.fields(Kind::MESSAGE, |reader, field, kind| {
            match field {
                1 => header.kind = Some(reader.integer(kind)?),
                2 => header.decoded_bytes = reader.integer(kind)?,
                3 => header.stored_bytes = reader.integer(kind)?,
                4 => header.checksum = Some(reader.integer(kind)?),
                5 | 7 | 8 => {
                    reader.fields(kind, |reader, inner, kind| header.read_field(reader, (field, inner), kind))?
                }
                _ => reader.skip(kind)?,
            }
            Ok(())
        })?;
        header.at = reader.position();
        Ok(header)
    }

    /// Reads a field of the header of a data page (5), of a dictionary (7), or of a data page of version 2 (8).
    fn read_field(&mut self, reader: &mut Reader<'_>, field: (i16, i16), kind: Kind) -> Result<()> {
        let encoding = |number| variant(Encoding::VARIANTS, |encoding| encoding as i32, number).map(Some);
        match field {
            (_, 1) => self.values = reader.integer(kind)?,
            (5 | 7, 2) | (8, 4) => self.encoding = encoding(reader.integer(kind)?)?,
            (5, 3) => self.definition_encoding = encoding(reader.integer(kind)?)?,
            (5, 4) => self.repetition_encoding = encoding(reader.integer(kind)?)?,
            (8, 2) => self.nulls = reader.integer(kind)?,
            (8, 3) => self.rows = reader.integer(kind)?,
            (8, 5) => self.definition_bytes = reader.integer(kind)?,
            (8, 6) => self.repetition_bytes = reader.integer(kind)?,
            (8, 7) => self.is_plain = !reader.boolean(kind)?,
            _ => reader.skip(kind)?,
        }
        Ok(())
    }

    fn page(&self, buf: Bytes) -> Result<Page> {
        let num_values = self.values;
        let encoding = required(self.encoding, "encoding")?;
        Ok(match self.kind {
            Some(DICTIONARY_PAGE) => Page::DictionaryPage { buf, num_values, encoding, is_sorted: false },
            Some(DATA_PAGE) => Page::DataPage {
                buf,
                num_values,
                encoding,
                def_level_encoding: required(self.definition_encoding, "definition_level_encoding")?,
                rep_level_encoding: required(self.repetition_encoding, "repetition_level_encoding")?,
                statistics: None,
            },
            _ => Page::DataPageV2 {
                buf,
                num_values,
                encoding,
                num_nulls: self.nulls,
                num_rows: self.rows,
                def_levels_byte_len: self.definition_bytes,
                rep_levels_byte_len: self.repetition_bytes,
                is_compressed: false,
                statistics: None,
            },
        })
    }
}

impl Iterator for Pages {
    type Item = Result<Page, ParquetError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

impl PageReader for Pages {
    fn get_next_page(&mut self) -> Result<Option<Page>, ParquetError> {
        self.read().map_err(|error| self.failed(error))
    }

    /// Returns the metadata of the next page without a row count, so that the library assumes a row boundary only at
    /// the end of the chunk.
    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>, ParquetError> {
        let kind = self.peek().map(|header| header.map(|header| header.kind)).map_err(|error| self.failed(error))?;
        Ok(kind.map(|kind| PageMetadata { num_rows: None, num_levels: None, is_dict: kind == Some(DICTIONARY_PAGE) }))
    }

    fn skip_next_page(&mut self) -> Result<(), ParquetError> {
        self.get_next_page().map(drop)
    }
}
