//! Growth of output buffers. The text of a value can be several times as long as the value, so its memory is reserved before it is
//! written, and writing it polls the interrupt.

use super::{LARGE_BYTES, LARGEST_VALUE_BYTES, Reserved, reserve};
use crate::error::{Result, SqlError, SqlState};
use crate::supervision::poll;

/// The extra capacity that is added whenever a buffer grows, so that delimiters and short messages behind a long value
/// do not double the buffer.
const SPARE_BYTES: usize = 128 << 10;

/// A `String` or a `Vec<u8>`.
pub trait Buffer {
    /// Returns the number of bytes in the buffer.
    fn used_bytes(&self) -> usize;
    /// The bytes that can be added without a new allocation.
    fn free_bytes(&self) -> usize;
    /// Allocates room for `bytes` more.
    fn make_room(&mut self, bytes: usize);
}

macro_rules! buffer {
    ($type:ty) => {
        impl Buffer for $type {
            #[inline]
            fn used_bytes(&self) -> usize {
                self.len()
            }

            fn free_bytes(&self) -> usize {
                self.capacity() - self.len()
            }

            fn make_room(&mut self, bytes: usize) {
                self.reserve_exact(bytes);
            }
        }
    };
}
buffer!(String);
buffer!(Vec<u8>);

/// Prepares a buffer for `bytes` more. Keep the result while they are written. Does nothing while the buffer is small.
///
/// # Errors
/// 53200 beyond the memory limit, 54000 beyond 1 GB, and the error of an interrupt.
#[inline]
pub fn grow(out: &mut impl Buffer, bytes: usize) -> Result<Reserved> {
    if out.used_bytes() + bytes < LARGE_BYTES { Ok(Reserved(0)) } else { grow_large(out, bytes) }
}

#[cold]
fn grow_large(out: &mut dyn Buffer, bytes: usize) -> Result<Reserved> {
    poll()?;
    let used_bytes = out.used_bytes();
    if used_bytes + bytes > LARGEST_VALUE_BYTES + SPARE_BYTES {
        let message = format!("output exceeds the limit of {LARGEST_VALUE_BYTES} bytes");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let reserved = reserve(bytes)?;
    if out.free_bytes() < bytes {
        // The allocator may copy the buffer.
        let _copy = reserve(used_bytes)?;
        out.make_room(bytes.max(used_bytes / 2) + SPARE_BYTES);
    }
    Ok(reserved)
}

/// Calls [`grow`] to make room for the escaped form of `input`. Each input byte takes `width(byte)` bytes, which must
/// be at most 8.
#[inline]
pub fn grow_escaped(out: &mut impl Buffer, input: &[u8], width: impl Fn(u8) -> usize) -> Result<Reserved> {
    if input.len() < LARGE_BYTES / 8 {
        return grow(out, input.len());
    }
    let piece_bytes = |piece: &[u8]| piece.iter().map(|byte| width(*byte)).sum::<usize>();
    let bytes = pieces(input).map(|piece| piece.map(piece_bytes)).sum::<Result<usize>>()?;
    grow(out, bytes)
}

/// Splits `input` into pieces that take a few milliseconds to convert. The interrupt is polled between them.
#[inline]
pub fn pieces(input: &[u8]) -> impl Iterator<Item = Result<&[u8]>> {
    input.chunks(LARGE_BYTES).enumerate().map(|(at, piece)| if at == 0 { Ok(piece) } else { poll().map(|()| piece) })
}
