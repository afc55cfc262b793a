//! Ranges and multiranges in rows and keys.
//!
//! In a row each span is a byte of flags and its finite bounds, each with its length (u32). In a key:
//!
//! ```text
//! (0x01, lower, upper)*, 0x00     lower: 0x00 none, or 0x01, value, 0x00 included or 0x01 excluded
//!                                 upper: 0x00, value, 0x00 excluded or 0x01 included, or 0x01 none
//! ```

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::key::{KeyOrder, KeyReader};

use super::{corrupted, decode_value, encode_key, encode_value};
use crate::range::{Ranges, Span};
use crate::{DataType, Datum};

const BOUNDED: u8 = 1;
const INCLUDED: u8 = 2;

pub(super) fn encode_row(ranges: &Ranges, out: &mut Vec<u8>) {
    for span in &ranges.spans {
        let flags = |bound: &Bound<Datum>| match bound {
            Bound::Unbounded => 0,
            Bound::Excluded(_) => BOUNDED,
            Bound::Included(_) => BOUNDED | INCLUDED,
        };
        out.push(flags(&span.lower) | flags(&span.upper) << 2);
        for bound in [&span.lower, &span.upper] {
            let (Bound::Included(value) | Bound::Excluded(value)) = bound else { continue };
            let at = out.len();
            out.extend_from_slice(&[0; 4]);
            encode_value(value, out);
            let length = (out.len() - at - 4) as u32;
            out[at..at + 4].copy_from_slice(&length.to_le_bytes());
        }
    }
}

pub fn decode_row(subtype: DataType, mut bytes: &[u8]) -> Result<Datum> {
    let short = || corrupted("range ends early");
    let mut spans = Vec::new();
    while let Some((flags, rest)) = bytes.split_first() {
        bytes = rest;
        let mut bound = |flags: u8| {
            if flags & BOUNDED == 0 {
                return Ok(Bound::Unbounded);
            }
            let (length, rest) = bytes.split_first_chunk::<4>().ok_or_else(short)?;
            let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(short)?;
            bytes = rest;
            let value = decode_value(subtype, value)?;
            Ok(if flags & INCLUDED != 0 { Bound::Included(value) } else { Bound::Excluded(value) })
        };
        let lower = bound(*flags)?;
        let upper = bound(flags >> 2)?;
        spans.push(Span { lower, upper });
    }
    Ok(Datum::Range(Arc::new(Ranges { subtype, spans })))
}

pub(super) fn put_key(ranges: &Ranges, out: &mut Vec<u8>) -> Result<()> {
    let subtype = ranges.subtype;
    for span in &ranges.spans {
        out.push(1);
        match &span.lower {
            Bound::Unbounded => out.push(0),
            Bound::Included(value) | Bound::Excluded(value) => {
                out.push(1);
                encode_key(value, subtype, KeyOrder::ASCENDING, out)?;
                out.push(u8::from(matches!(span.lower, Bound::Excluded(_))));
            }
        }
        match &span.upper {
            Bound::Unbounded => out.push(1),
            Bound::Included(value) | Bound::Excluded(value) => {
                out.push(0);
                encode_key(value, subtype, KeyOrder::ASCENDING, out)?;
                out.push(u8::from(matches!(span.upper, Bound::Included(_))));
            }
        }
    }
    out.push(0);
    Ok(())
}

pub(super) fn take_key(reader: &mut KeyReader<'_>, subtype: DataType) -> Result<Datum> {
    let byte = |reader: &mut KeyReader<'_>| reader.take_u8().map_err(corrupted);
    let mut spans = Vec::new();
    while byte(reader)? == 1 {
        let lower = match byte(reader)? {
            0 => Bound::Unbounded,
            _ => {
                let value = super::key::take_element(reader, subtype)?;
                if byte(reader)? == 0 { Bound::Included(value) } else { Bound::Excluded(value) }
            }
        };
        let upper = match byte(reader)? {
            0 => {
                let value = super::key::take_element(reader, subtype)?;
                if byte(reader)? == 0 { Bound::Excluded(value) } else { Bound::Included(value) }
            }
            _ => Bound::Unbounded,
        };
        spans.push(Span { lower, upper });
    }
    Ok(Datum::Range(Arc::new(Ranges { subtype, spans })))
}
