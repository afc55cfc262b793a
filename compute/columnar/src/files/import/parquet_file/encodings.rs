//! The two encodings of integers that must be read to measure a page: runs, and deltas.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::{memory, supervision};

use super::invalid;
use super::thrift::{varint, zigzag};

/// The most values in a block of deltas. Writers use a few hundred.
pub(super) const MAX_BLOCK_VALUES: u64 = 1 << 20;

pub(super) fn ends_early() -> SqlError {
    invalid("A page ends early.")
}

fn take_varint(encoded: &mut &[u8]) -> Result<u64> {
    varint(|| encoded.split_off_first().copied().ok_or_else(ends_early))
}

/// Takes so many bytes, or all if there are fewer. Writers may leave out the padding of the last packed integers.
fn take_up_to<'a>(encoded: &mut &'a [u8], bytes: usize) -> &'a [u8] {
    let (taken, rest) = encoded.split_at(bytes.min(encoded.len()));
    *encoded = rest;
    taken
}

/// The integer at a position among those of `bits` bits each, lowest bit first.
fn unpack(packed: &[u8], bits: u32, position: usize) -> u32 {
    let first_bit = position * bits as usize;
    let bytes = packed.iter().skip(first_bit / 8).take(5).rev();
    let window = bytes.fold(0_u64, |window, byte| window << 8 | u64::from(*byte));
    (window >> (first_bit % 8) & ((1 << bits) - 1)) as u32
}

fn check_bits(bits: u32) -> Result<()> {
    if bits <= u32::BITS { Ok(()) } else { Err(invalid(format!("Packed integers have {bits} bits."))) }
}

/// Reads integers in the encoding RLE, which alternates runs of one value with packed values. Calls `visit` with each value and its
/// count, for `most` values at most. Returns their number.
pub(super) fn runs(mut encoded: &[u8], bits: u32, most: usize, mut visit: impl FnMut(u32, usize)) -> Result<usize> {
    check_bits(bits)?;
    let mut found = 0;
    while found < most && !encoded.is_empty() {
        supervision::poll()?;
        let header = take_varint(&mut encoded)?;
        let length = u32::try_from(header >> 1).map_err(|_| invalid("A run is too long."))? as usize;
        let is_packed = header & 1 == 1;
        let count = (if is_packed { 8 * length } else { length }).min(most - found);
        if is_packed && bits > 0 {
            let packed = take_up_to(&mut encoded, length * bits as usize);
            for position in 0..count.min(8 * packed.len() / bits as usize) {
                supervision::poll()?;
                visit(unpack(packed, bits, position), 1);
                found += 1;
            }
        } else if header > 0 {
            // A header of 0 is padding, and no value follows it.
            let value = unpack(take_up_to(&mut encoded, bits.div_ceil(8) as usize), bits, 0);
            if count > 0 {
                visit(value, count);
            }
            found += count;
        }
    }
    Ok(found)
}

/// Reads at most `most` lengths in the encoding DELTA_BINARY_PACKED. The Parquet library keeps all lengths of a page in
/// memory, however few bytes their encoding takes.
pub(super) fn delta_lengths(encoded: &mut &[u8], most: usize) -> Result<Vec<u32>> {
    let block_values = take_varint(encoded)?;
    let parts = take_varint(encoded)?;
    let count = take_varint(encoded)?;
    let first = zigzag(take_varint(encoded)?) as i32;
    let part_values = block_values.checked_div(parts).unwrap_or(0) as usize;
    if block_values > MAX_BLOCK_VALUES || part_values == 0 || !part_values.is_multiple_of(32) {
        return Err(invalid("The blocks of deltas have an invalid size."));
    }
    if count > most as u64 {
        return Err(invalid("A page has more lengths than values."));
    }
    let count = count as usize;
    let _reserved = memory::reserve_value(count * size_of::<u32>())?;
    let mut lengths = Vec::with_capacity(count);
    let length = |value: i32| u32::try_from(value).map_err(|_| invalid("The length of a string is negative."));
    if count > 0 {
        lengths.push(length(first)?);
    }
    let mut last = first;
    while lengths.len() < count {
        let least_delta = zigzag(take_varint(encoded)?) as i32;
        for &bits in encoded.split_off(..parts as usize).ok_or_else(ends_early)? {
            // The parts behind the last value have a width, but no bytes.
            if lengths.len() == count {
                break;
            }
            supervision::poll()?;
            check_bits(bits.into())?;
            let packed = take_up_to(encoded, part_values * usize::from(bits) / 8);
            for position in 0..part_values.min(count - lengths.len()) {
                last = last.wrapping_add(least_delta).wrapping_add_unsigned(unpack(packed, bits.into(), position));
                lengths.push(length(last)?);
            }
        }
    }
    Ok(lengths)
}
