//! Ranges in the binary wire format: a byte of flags, then each finite bound with its length. A multirange is the number of
//! its ranges, then each with its length.

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use bytes::Buf;

use super::malformed;
use crate::functions::ValueContext;
use crate::range::{Ranges, Span};
use crate::{DataType, Datum};

const EMPTY: u8 = 1;
const LOWER_INCLUDED: u8 = 2;
const UPPER_INCLUDED: u8 = 4;
const LOWER_UNBOUNDED: u8 = 8;
const UPPER_UNBOUNDED: u8 = 16;

/// Reads a length, and then that many bytes.
fn take<'a>(rest: &mut &'a [u8], data_type: DataType) -> Result<&'a [u8]> {
    let length = rest.try_get_u32().map_err(|_| malformed(data_type))?;
    rest.split_off(..length as usize).ok_or_else(|| malformed(data_type))
}

pub(super) fn decode(bytes: &[u8], data_type: DataType, context: &ValueContext) -> Result<Datum> {
    let subtype = context.range_subtype(data_type)?;
    let mut spans = Vec::new();
    if data_type.base.is_multirange() {
        let mut rest = bytes;
        for _ in 0..rest.try_get_u32().map_err(|_| malformed(data_type))? {
            spans.extend(decode_span(take(&mut rest, data_type)?, data_type, subtype, context)?);
        }
    } else {
        spans.extend(decode_span(bytes, data_type, subtype, context)?);
    }
    Ok(Datum::Range(Arc::new(Ranges::new(subtype, spans))))
}

fn decode_span(bytes: &[u8], data_type: DataType, subtype: DataType, context: &ValueContext) -> Result<Option<Span>> {
    let (flags, mut rest) = bytes.split_first().ok_or_else(|| malformed(data_type))?;
    if flags & EMPTY != 0 {
        return Ok(None);
    }
    let mut bound = |unbounded: u8, included: u8| {
        if flags & unbounded != 0 {
            return Ok(Bound::Unbounded);
        }
        let value = super::decode(take(&mut rest, data_type)?, subtype, context)?;
        context.check_domain(&value, subtype)?;
        Ok(if flags & included != 0 { Bound::Included(value) } else { Bound::Excluded(value) })
    };
    let lower = bound(LOWER_UNBOUNDED, LOWER_INCLUDED)?;
    Span::of_type(data_type.base, lower, bound(UPPER_UNBOUNDED, UPPER_INCLUDED)?)
}

/// Appends the output of `write`, preceded by its length.
fn put(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    let at = out.len();
    out.extend_from_slice(&[0; 4]);
    write(out)?;
    let length = (out.len() - at - 4) as u32;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

pub(super) fn encode(ranges: &Ranges, data_type: DataType, context: &ValueContext, out: &mut Vec<u8>) -> Result<()> {
    if data_type.base.is_multirange() {
        out.extend_from_slice(&(ranges.spans.len() as u32).to_be_bytes());
        for span in &ranges.spans {
            put(out, |out| encode_span(span, ranges.subtype, context, out))?;
        }
        return Ok(());
    }
    match ranges.spans.first() {
        Some(span) => encode_span(span, ranges.subtype, context, out)?,
        None => out.push(EMPTY),
    }
    Ok(())
}

fn encode_span(span: &Span, subtype: DataType, context: &ValueContext, out: &mut Vec<u8>) -> Result<()> {
    let flags = |bound: &Bound<Datum>, included: u8, unbounded: u8| match bound {
        Bound::Included(_) => included,
        Bound::Excluded(_) => 0,
        Bound::Unbounded => unbounded,
    };
    out.push(flags(&span.lower, LOWER_INCLUDED, LOWER_UNBOUNDED) | flags(&span.upper, UPPER_INCLUDED, UPPER_UNBOUNDED));
    for bound in [&span.lower, &span.upper] {
        if let Bound::Included(value) | Bound::Excluded(value) = bound {
            put(out, |out| super::encode(value, subtype, context, out))?;
        }
    }
    Ok(())
}
