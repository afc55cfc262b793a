//! A cursor over the bytes of one message, which checks every length.

use std::fmt::Display;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::ids::Lsn;
use bytes::Buf;

pub(super) fn malformed(reason: impl Display) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, format!("invalid replication message: {reason}"))
}

pub(super) fn unexpected(field: &str, byte: u8) -> SqlError {
    malformed(format_args!("unexpected {field} \"{}\"", byte.escape_ascii()))
}

fn truncated() -> SqlError {
    malformed("insufficient data")
}

/// The bytes that have not been read.
pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(truncated)
    }

    pub fn u8(&mut self) -> Result<u8> {
        self.0.try_get_u8().map_err(|_| truncated())
    }

    pub fn u16(&mut self) -> Result<u16> {
        self.0.try_get_u16().map_err(|_| truncated())
    }

    pub fn u32(&mut self) -> Result<u32> {
        self.0.try_get_u32().map_err(|_| truncated())
    }

    pub fn i32(&mut self) -> Result<i32> {
        self.0.try_get_i32().map_err(|_| truncated())
    }

    pub fn i64(&mut self) -> Result<i64> {
        self.0.try_get_i64().map_err(|_| truncated())
    }

    pub fn lsn(&mut self) -> Result<Lsn> {
        self.0.try_get_u64().map_err(|_| truncated()).map(Lsn)
    }

    /// A byte in which only the bits of `known` may be set.
    pub fn flags(&mut self, known: u8) -> Result<u8> {
        let flags = self.u8()?;
        if flags & !known == 0 { Ok(flags) } else { Err(malformed(format_args!("unrecognized flags {flags}"))) }
    }

    pub fn bool(&mut self) -> Result<bool> {
        Ok(self.flags(1)? == 1)
    }

    /// Reads a length-prefixed byte string.
    pub fn counted(&mut self) -> Result<&'a [u8]> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    /// UTF-8 that ends with a zero byte.
    pub fn string(&mut self) -> Result<&'a str> {
        let length = self.0.iter().position(|&byte| byte == 0).ok_or_else(|| malformed("unterminated string"))?;
        str::from_utf8(&self.take(length + 1)?[..length]).map_err(|_| malformed("string is not valid UTF-8"))
    }

    /// `count` items, each of at least one byte.
    pub fn list<T>(&mut self, count: usize, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::with_capacity(count.min(self.0.len()));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    /// Returns `value` if every byte has been read.
    pub fn finish<T>(self, value: T) -> Result<T> {
        if self.0.is_empty() { Ok(value) } else { Err(malformed("data after the last field")) }
    }
}
