//! The content of an object that is read from start to end, without its compression.

use std::cell::Cell;
use std::io::Read;
use std::rc::Rc;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::copy::Compression;
use bytes::Bytes;

use super::PIECE_BYTES;
use super::download::{Download, Object};

/// Bytes that one request reads.
const WINDOW_BYTES: u64 = 4 << 20;

/// The beginnings of files that are mistaken for text, with what they are.
const SIGNATURES: [(&[u8], &str); 7] = [
    (b"\x1f\x8b", "compressed with gzip"),
    (b"\x28\xb5\x2f\xfd", "compressed with Zstandard"),
    (b"\xfd7zXZ\0", "compressed with xz"),
    (b"PK\x03\x04", "a ZIP archive or a workbook"),
    (b"PAR1\x15", "in the Parquet format"),
    (b"\xff\xfe", "encoded in UTF-16"),
    (b"\xfe\xff", "encoded in UTF-16"),
];

/// The stored bytes of an object.
struct Stored {
    download: Download,
    at: Rc<Cell<u64>>,
}

impl Stored {
    fn next(&mut self, length: usize) -> Result<Bytes> {
        let bytes = self.download.some(self.at.get(), length)?;
        self.at.update(|at| at + bytes.len() as u64);
        Ok(bytes)
    }
}

impl Read for Stored {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        let bytes = self.next(out.len()).map_err(std::io::Error::other)?;
        out[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}

enum Content {
    Plain(Stored),
    Decoded(Box<dyn Read>),
}

pub(super) struct Stream {
    content: Content,
    /// The number of stored bytes that have been read.
    at: Rc<Cell<u64>>,
    stored_bytes: u64,
}

/// Consecutive bytes of the content.
pub(super) struct Chunk {
    pub bytes: Bytes,
    /// The number of stored bytes that were read for them.
    pub stored_bytes: u64,
    pub is_last: bool,
}

fn damaged(error: std::io::Error) -> SqlError {
    error.downcast::<SqlError>().unwrap_or_else(|error| {
        SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, format!("could not decompress the file: {error}"))
            .with_hint("If the ending of its name is wrong, give the option COMPRESSION.")
    })
}

impl Stream {
    pub(super) fn open(object: &Arc<Object>, compression: Compression) -> Result<Stream> {
        let at = Rc::new(Cell::new(0));
        let stored = Stored { download: Download::start(object, 0..object.bytes(), WINDOW_BYTES), at: at.clone() };
        let content = match compression {
            Compression::None => Content::Plain(stored),
            Compression::Gzip => Content::Decoded(Box::new(flate2::read::MultiGzDecoder::new(stored))),
            Compression::Zstd => Content::Decoded(Box::new(zstd::Decoder::new(stored).map_err(damaged)?)),
        };
        Ok(Stream { content, at, stored_bytes: object.bytes() })
    }

    pub(super) fn next(&mut self) -> Result<Chunk> {
        let before = self.at.get();
        let (bytes, is_last) = match &mut self.content {
            Content::Plain(stored) => (stored.next(PIECE_BYTES)?, self.at.get() == self.stored_bytes),
            Content::Decoded(decoder) => {
                let mut bytes = Vec::with_capacity(PIECE_BYTES);
                let length = decoder.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut bytes).map_err(damaged)?;
                (bytes.into(), length < PIECE_BYTES)
            }
        };
        Ok(Chunk { bytes, stored_bytes: self.at.get() - before, is_last })
    }
}

/// Returns the first bytes of a text file without the byte order mark that Excel writes. Fails with 22P04 if the file is something else.
pub(super) fn start_of_text(bytes: &[u8]) -> Result<&[u8]> {
    match SIGNATURES.iter().find(|(signature, _)| bytes.starts_with(signature)) {
        Some((_, kind)) => Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, format!("the file is {kind}"))
            .with_hint("Give the option FORMAT or COMPRESSION that fits, or save the file as text in UTF-8.")),
        None => Ok(bytes.strip_prefix("\u{FEFF}".as_bytes()).unwrap_or(bytes)),
    }
}
