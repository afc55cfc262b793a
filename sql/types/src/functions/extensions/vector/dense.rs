//! The types `vector` and `halfvec`. The stored form is the elements alone, as little-endian floats of 32 or 16 bits.
//!
//! The text is `[1,2,3]`. The binary format is big-endian: `u16` dimensions, `u16` zero, and the elements. Values are ordered by
//! their elements and then by their length.

use std::cmp::Ordering;
use std::hash::Hasher;

use alluvium_base::error::Result;
use alluvium_storage::key::{KeyReader, MalformedKey};
use half::f16;

use super::errors::{self, check_expected, check_finite, check_unused, checked_modifier, out_of_range};
use super::scanner::Scanner;
use super::{HALF, MAX_ELEMENTS, SINGLE, casts};
use crate::extension::{ExtensionType, Modifier, ModifierInput, Order};
use crate::functions::comparisons;
use crate::functions::framework::define::unexpected;
use crate::text::format_float4;
use crate::{BaseType, Datum, TypeInfo};

macro_rules! dense_type {
    ($precision:expr, $of:expr, $name:literal, $array_oid:literal, $casts:expr) => {
        ExtensionType {
            info: TypeInfo::variable($of.base, $name, $array_oid),
            input: |text, _| $precision.parse(text),
            output: |value, _, out| $precision.view(value).format(out),
            receive: |message| $precision.receive(message),
            send: |value, out| $precision.view(value).send(out),
            order: Order {
                compare: |a, b| $precision.view(a).compare($precision.view(b)),
                hash: |value, state| $precision.view(value).hash(state),
                put_key: |value, out| $precision.view(value).put_key(out),
                take_key: |reader| $precision.take_key(reader),
                // -0 has the key of 0.
                key_is_exact: false,
            },
            modifier: Some(Modifier {
                input: ModifierInput::Numbers(|numbers| checked_modifier($name, numbers, MAX_ELEMENTS)),
                output: |dimensions| format!("({dimensions})"),
                apply: |value, expected, _| {
                    check_expected(expected.into(), $precision.view(value).dimensions()).map(|()| value.to_vec())
                },
            }),
            casts: $casts,
            functions: &[&comparisons(&[$of; 2])],
        }
    };
}

/// The definition of the type `vector`.
pub(crate) static VECTOR: ExtensionType = dense_type!(Precision::Single, SINGLE, "vector", 15_111, &[]);

/// The definition of the type `halfvec`.
pub(crate) static HALFVEC: ExtensionType = dense_type!(Precision::Half, HALF, "halfvec", 15_113, casts::OF_HALFVEC);

/// The terminator of a vector in an index key. The key of every finite element begins with greater bytes.
const KEY_END: [u8; 2] = [0, 0];

const SIGN: u32 = 1 << 31;

/// The bits of a float, in the high part of the word, as a number that sorts as the float does. −0 counts as 0.
pub(super) fn ordered(bits: u32) -> u32 {
    if bits > SIGN { !bits } else { bits | SIGN }
}

/// Converts a sortable number back to the bits of a float. This reverses [`ordered`].
pub(super) fn unordered(key: u32) -> u32 {
    if key < SIGN { !key } else { key ^ SIGN }
}

/// The width of the elements, which distinguishes `vector` from `halfvec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Precision {
    Single,
    Half,
}

impl Precision {
    fn of_type(self) -> &'static ExtensionType {
        match self {
            Self::Single => &VECTOR,
            Self::Half => &HALFVEC,
        }
    }

    /// The name of the type.
    pub fn name(self) -> &'static str {
        self.of_type().info.name
    }

    #[inline]
    pub fn element_bytes(self) -> usize {
        match self {
            Self::Single => 4,
            Self::Half => 2,
        }
    }

    /// Interprets stored bytes as a vector of this precision.
    pub fn view(self, bytes: &[u8]) -> Dense<'_> {
        Dense { precision: self, bytes }
    }

    /// The nearest number of this precision. It is infinite beyond the range.
    pub fn round(self, element: f32) -> f32 {
        match self {
            Self::Single => element,
            Self::Half => f16::from_f32(element).to_f32(),
        }
    }

    fn put(self, element: f32, out: &mut Vec<u8>) {
        match self {
            Self::Single => out.extend(element.to_le_bytes()),
            Self::Half => out.extend(f16::from_f32(element).to_le_bytes()),
        }
    }

    /// Checks the number of dimensions of a new value. Fails with 22000 or 54000 if it is out of range.
    pub fn check_dimensions(self, dimensions: i64) -> Result<usize> {
        errors::check_dimensions(self.name(), dimensions, MAX_ELEMENTS)
    }

    /// Creates a value from these elements, rounded to this precision. Can fail with 22000, 22003 or 54000.
    pub fn datum(self, elements: &[f32]) -> Result<Datum> {
        let mut bytes = Vec::with_capacity(self.check_dimensions(elements.len() as i64)? * self.element_bytes());
        for &element in elements {
            check_finite(self.name(), element)?;
            if self.round(element).is_infinite() {
                let mut number = String::new();
                format_float4(element, 1, &mut number);
                return Err(out_of_range(self.name(), &number));
            }
            self.put(element, &mut bytes);
        }
        Ok(self.of_type().datum(bytes))
    }

    fn parse(self, text: &str) -> Result<Vec<u8>> {
        let mut scanner = Scanner::open(self.name(), text, '[')?;
        if scanner.eat(']') {
            self.check_dimensions(0)?;
        }
        let mut bytes = Vec::new();
        for dimensions in 1.. {
            self.check_dimensions(dimensions)?;
            let (element, token) = scanner.element()?;
            if self.round(element).is_infinite() {
                return Err(out_of_range(self.name(), token));
            }
            self.put(element, &mut bytes);
            if !scanner.eat(',') {
                break;
            }
        }
        scanner.expect(']')?;
        scanner.finish("Junk after closing right brace.")?;
        Ok(bytes)
    }

    fn receive(self, message: &[u8]) -> Result<Option<Vec<u8>>> {
        let [a, b, c, d, ref elements @ ..] = *message else { return Ok(None) };
        let dimensions = self.check_dimensions(u16::from_be_bytes([a, b]).into())?;
        check_unused(u16::from_be_bytes([c, d]).into())?;
        if elements.len() != dimensions * self.element_bytes() {
            return Ok(None);
        }
        let mut bytes = elements.to_vec();
        bytes.chunks_exact_mut(self.element_bytes()).for_each(<[u8]>::reverse);
        self.view(&bytes).elements().try_for_each(|element| check_finite(self.name(), element))?;
        Ok(Some(bytes))
    }

    fn take_key(self, reader: &mut KeyReader<'_>) -> Result<Vec<u8>, MalformedKey> {
        let mut bytes = Vec::new();
        loop {
            let [a, b] = reader.take_array()?;
            if [a, b] == KEY_END {
                return Ok(bytes);
            }
            let [c, d] = if self == Self::Single { reader.take_array()? } else { [0; 2] };
            let element = unordered(u32::from_be_bytes([a, b, c, d])).to_le_bytes();
            bytes.extend_from_slice(&element[4 - self.element_bytes()..]);
        }
    }
}

/// A `vector` or a `halfvec`.
#[derive(Clone, Copy)]
pub(super) struct Dense<'a> {
    pub precision: Precision,
    /// The stored form.
    pub bytes: &'a [u8],
}

impl<'a> Dense<'a> {
    /// Reads a function argument as a dense vector. A value of another type causes an internal error.
    #[inline]
    pub fn of(value: &'a Datum) -> Result<Self> {
        match value {
            Datum::Extension(own) if own.of.info.base == BaseType::Vector => Ok(Precision::Single.view(&own.bytes)),
            Datum::Extension(own) if own.of.info.base == BaseType::Halfvec => Ok(Precision::Half.view(&own.bytes)),
            other => Err(unexpected(other)),
        }
    }

    #[inline]
    pub fn dimensions(self) -> usize {
        self.bytes.len() / self.precision.element_bytes()
    }

    /// The bits of each element, in the high part of a word.
    fn words(self) -> impl Iterator<Item = u32> + 'a {
        self.bytes.chunks_exact(self.precision.element_bytes()).map(|element| match *element {
            [a, b, c, d] => u32::from_le_bytes([a, b, c, d]),
            _ => u32::from_le_bytes([0, 0, element[0], element[1]]),
        })
    }

    pub fn elements(self) -> impl Iterator<Item = f32> + 'a {
        self.words().map(move |word| match self.precision {
            Precision::Single => f32::from_bits(word),
            Precision::Half => f16::from_bits((word >> 16) as u16).to_f32(),
        })
    }

    /// Appends the [`Dense::elements`] to `out`. The elements of a `vector` are copied as one block.
    pub fn append_to(self, out: &mut Vec<f32>) {
        match self.precision {
            Precision::Single => out.extend(self.bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes)),
            Precision::Half => out.extend(self.elements()),
        }
    }

    pub fn to_vec(self) -> Vec<f32> {
        let mut elements = Vec::new();
        self.append_to(&mut elements);
        elements
    }

    fn format(self, out: &mut String) {
        out.push('[');
        for (at, element) in self.elements().enumerate() {
            out.push_str(if at > 0 { "," } else { "" });
            format_float4(element, 1, out);
        }
        out.push(']');
    }

    fn send(self, out: &mut Vec<u8>) {
        out.extend((self.dimensions() as u16).to_be_bytes());
        out.extend([0; 2]);
        let start = out.len();
        out.extend_from_slice(self.bytes);
        out[start..].chunks_exact_mut(self.precision.element_bytes()).for_each(<[u8]>::reverse);
    }

    fn compare(self, other: Self) -> Ordering {
        self.words().map(ordered).cmp(other.words().map(ordered))
    }

    fn hash(self, state: &mut dyn Hasher) {
        self.words().for_each(|word| state.write_u32(ordered(word)));
    }

    fn put_key(self, out: &mut Vec<u8>) {
        for word in self.words() {
            out.extend_from_slice(&ordered(word).to_be_bytes()[..self.precision.element_bytes()]);
        }
        out.extend(KEY_END);
    }
}
