//! The type `sparsevec`. The stored form is little-endian: `u32` dimensions, then for each nonzero element its `u32` index from 0
//! and its `f32`, by ascending index.
//!
//! The text is `{1:1.5,3:2}/5`, and counts from 1. The binary format is big-endian: `i32` dimensions, `i32` count, `i32` zero, the
//! indexes, and the elements. Values are ordered as the dense vectors with the same elements are.

use std::fmt::Write;

use alluvium_base::error::Result;
use alluvium_storage::key::{KeyReader, MalformedKey};

use super::dense::{ordered, unordered};
use super::errors::{
    self, beyond_limit, check_expected, check_finite, check_unused, checked_modifier, invalid_data, out_of_range,
};
use super::scanner::Scanner;
use super::{MAX_ELEMENTS, SPARSE, casts};
use crate::extension::{ExtensionType, Modifier, ModifierInput, Order};
use crate::functions::comparisons;
use crate::text::format_float4;
use crate::{Datum, TypeInfo};

pub(super) const NAME: &str = "sparsevec";
const MAX_DIMENSIONS: usize = 1_000_000_000;

/// The definition of the type `sparsevec`.
pub(crate) static SPARSEVEC: ExtensionType = ExtensionType {
    info: TypeInfo::variable(SPARSE.base, NAME, 15_115),
    input: |text, _| parse(text),
    output: |value, _, out| Sparse(value).format(out),
    receive,
    send: |value, out| Sparse(value).send(out),
    order: Order {
        compare: |a, b| Sparse(a).key_parts().cmp(Sparse(b).key_parts()),
        hash: |value, state| state.write(value),
        put_key: |value, out| out.extend(Sparse(value).key_parts().flatten().flat_map(u32::to_be_bytes)),
        take_key,
        key_is_exact: true,
    },
    modifier: Some(Modifier {
        input: ModifierInput::Numbers(|numbers| checked_modifier(NAME, numbers, MAX_DIMENSIONS)),
        output: |dimensions| format!("({dimensions})"),
        apply: |value, expected, _| {
            check_expected(expected.into(), Sparse(value).dimensions()).map(|()| value.to_vec())
        },
    }),
    casts: casts::OF_SPARSEVEC,
    functions: &[&comparisons(&[SPARSE; 2])],
};

/// A `sparsevec` in its stored form.
#[derive(Clone, Copy)]
pub(super) struct Sparse<'a>(&'a [u8]);

impl<'a> Sparse<'a> {
    /// Reads a value as a `sparsevec`. Returns `None` for a value of another type.
    #[inline]
    pub fn of(value: &'a Datum) -> Option<Self> {
        match value {
            Datum::Extension(own) if own.of.info.base == SPARSE.base => Some(Self(&own.bytes)),
            _ => None,
        }
    }

    /// Creates a `sparsevec` from the nonzero items of `elements`. Their indexes must be 0-based and ascending. Can
    /// fail with 22000 or 54000.
    pub fn datum(dimensions: usize, elements: impl Iterator<Item = (u32, f32)>) -> Result<Datum> {
        let dimensions = check_dimensions(dimensions as i64)?;
        let mut elements = elements.filter(|(_, element)| *element != 0.0).map(|(at, element)| (at.into(), element));
        let kept: Vec<_> = elements.by_ref().take(MAX_ELEMENTS + 1).collect();
        check_count(kept.len())?;
        Ok(SPARSEVEC.datum(stored(dimensions, &kept)?))
    }

    pub fn dimensions(self) -> usize {
        self.0.first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes) as usize)
    }

    /// The nonzero elements, with their indexes from 0.
    pub fn elements(self) -> impl ExactSizeIterator<Item = (u32, f32)> + 'a {
        let pairs = self.0.get(4..).unwrap_or_default().as_chunks().0;
        pairs
            .iter()
            .map(|&[a, b, c, d, e, f, g, h]| (u32::from_le_bytes([a, b, c, d]), f32::from_le_bytes([e, f, g, h])))
    }

    /// The elements of two values at each index where either is not zero.
    pub fn zip(self, other: Self) -> impl Iterator<Item = (f32, f32)> + 'a {
        let mut left = self.elements().peekable();
        let mut right = other.elements().peekable();
        std::iter::from_fn(move || {
            let next = [left.peek(), right.peek()].into_iter().flatten().map(|(at, _)| *at).min()?;
            let [a, b] = [&mut left, &mut right].map(|side| side.next_if(|(at, _)| *at == next));
            Some((a.map_or(0.0, |(_, element)| element), b.map_or(0.0, |(_, element)| element)))
        })
    }

    /// The parts of the key: a position and an element for each nonzero element, then the dimensions and zero.
    ///
    /// At the first index where only one value has an element, its sign decides. So negative elements sort by their index, and
    /// positive ones after them by its complement. The end sorts as an element below all others.
    fn key_parts(self) -> impl Iterator<Item = [u32; 2]> + 'a {
        let part = |(at, element): (u32, f32)| [if element < 0.0 { at } else { !at }, ordered(element.to_bits())];
        self.elements().map(part).chain([[self.dimensions() as u32, 0]])
    }

    fn format(self, out: &mut String) {
        out.push('{');
        for (position, (at, element)) in self.elements().enumerate() {
            _ = write!(out, "{}{}:", if position > 0 { "," } else { "" }, u64::from(at) + 1);
            format_float4(element, 1, out);
        }
        _ = write!(out, "}}/{}", self.dimensions());
    }

    fn send(self, out: &mut Vec<u8>) {
        let header = [self.dimensions() as u32, self.elements().len() as u32, 0];
        let indexes = self.elements().map(|pair| pair.0);
        let elements = self.elements().map(|pair| pair.1.to_bits());
        out.extend(header.into_iter().chain(indexes).chain(elements).flat_map(u32::to_be_bytes));
    }
}

fn check_dimensions(dimensions: i64) -> Result<usize> {
    errors::check_dimensions(NAME, dimensions, MAX_DIMENSIONS)
}

fn check_count(count: usize) -> Result<()> {
    match count {
        ..=MAX_ELEMENTS => Ok(()),
        _ => Err(beyond_limit(format!("sparsevec cannot have more than {MAX_ELEMENTS} non-zero elements"))),
    }
}

/// Encodes a `sparsevec` in its stored form. Fails with 22000 unless the indexes ascend within the dimensions, and the
/// elements are finite and not zero.
fn stored(dimensions: usize, elements: &[(i64, f32)]) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(4 + 8 * elements.len());
    bytes.extend((dimensions as u32).to_le_bytes());
    let mut previous = -1;
    for &(at, element) in elements {
        let problem = match at {
            _ if !(0..dimensions as i64).contains(&at) => Some("sparsevec index out of bounds"),
            _ if at < previous => Some("sparsevec indices must be in ascending order"),
            _ if at == previous => Some("sparsevec indices must not contain duplicates"),
            _ if element == 0.0 => Some("binary representation of sparsevec cannot contain zero values"),
            _ => None,
        };
        problem.map_or_else(|| check_finite(NAME, element), |message| Err(invalid_data(message)))?;
        bytes.extend((at as u32).to_le_bytes());
        bytes.extend(element.to_le_bytes());
        previous = at;
    }
    Ok(bytes)
}

fn parse(text: &str) -> Result<Vec<u8>> {
    check_count(1 + text.bytes().filter(|byte| *byte == b',').count())?;
    let mut scanner = Scanner::open(NAME, text, '{')?;
    let mut elements = Vec::new();
    let mut has_more = !scanner.eat('}');
    while has_more {
        let at = scanner.integer()? - 1;
        scanner.expect(':')?;
        let (element, token) = scanner.element()?;
        let mantissa = token.split(['e', 'E']).next().unwrap_or_default();
        if element != 0.0 {
            elements.push((at, element));
        } else if mantissa.bytes().any(|byte| matches!(byte, b'1'..=b'9')) {
            return Err(out_of_range(NAME, token));
        }
        has_more = scanner.eat(',');
        if !has_more {
            scanner.expect('}')?;
        }
    }
    scanner.expect('/').map_err(|error| error.with_detail("Unexpected end of input."))?;
    let dimensions = scanner.integer()?;
    scanner.finish("Junk after closing.")?;
    elements.sort_unstable_by_key(|(at, _)| *at);
    stored(check_dimensions(dimensions)?, &elements)
}

fn receive(message: &[u8]) -> Result<Option<Vec<u8>>> {
    let ([dimensions, count, unused, words @ ..], []) = message.as_chunks() else { return Ok(None) };
    let dimensions = check_dimensions(i32::from_be_bytes(*dimensions).into())?;
    let count = usize::try_from(i32::from_be_bytes(*count))
        .map_err(|_| invalid_data("sparsevec cannot have negative number of elements"))?;
    check_count(count)?;
    if count > dimensions {
        return Err(beyond_limit("sparsevec cannot have more elements than dimensions"));
    }
    check_unused(i32::from_be_bytes(*unused))?;
    if words.len() != 2 * count {
        return Ok(None);
    }
    let pair = |(at, element): (&[u8; 4], &[u8; 4])| (i32::from_be_bytes(*at).into(), f32::from_be_bytes(*element));
    let elements: Vec<_> = words.iter().zip(&words[count..]).map(pair).collect();
    stored(dimensions, &elements).map(Some)
}

fn take_key(reader: &mut KeyReader<'_>) -> Result<Vec<u8>, MalformedKey> {
    let mut bytes = vec![0; 4];
    loop {
        let position = u32::from_be_bytes(reader.take_array()?);
        let element = u32::from_be_bytes(reader.take_array()?);
        if element == 0 {
            bytes[..4].copy_from_slice(&position.to_le_bytes());
            return Ok(bytes);
        }
        bytes.extend(position.min(!position).to_le_bytes());
        bytes.extend(unordered(element).to_le_bytes());
    }
}
