//! The bytes of a jsonb, which are the same in rows and in memory, and the cursors that read them.
//!
//! ```text
//! value      content · tag u8
//! tag        low four bits: 0 null, 1 string, 2 number, 3 false, 4 true, 5 array, 6 object; high four: a container's width
//! string     UTF-8
//! number     the text that numeric prints
//! container  parts · the end of each part · number of parts · height u16
//! parts      of an array: value*; of an object: (key in UTF-8 · value)*, in the order of the keys
//! ```
//!
//! Integers are little-endian. The ends and their number take `width` bytes each: the least of 1, 2 and 4 that holds them. Ends count
//! from the container's first byte, so the bytes of a child are a document too. The table follows the parts, so a document is written
//! in one pass. The height is the number of levels below the container.
//!
//! A cursor checks only the bytes that it reads. A child must lie within its parent and have a lower height, and iteration never goes
//! back. So a walk over damaged bytes is linear and at most [`MAX_DEPTH`] deep. A child that breaks a rule has no bytes: reading or
//! copying it gives XX001, and a search finds nothing in it.

use std::cmp::Ordering;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{MAX_DEPTH, compare_keys};
use crate::{Datum, ValueKind, ValueRef};

// The kinds of values, in their sort order.
pub(super) const NULL: u8 = 0;
pub(super) const STRING: u8 = 1;
pub(super) const NUMBER: u8 = 2;
pub(super) const FALSE: u8 = 3;
pub(super) const TRUE: u8 = 4;
pub(super) const ARRAY: u8 = 5;
pub(super) const OBJECT: u8 = 6;

/// The bit position of the width field in the tag byte of a `jsonb` value.
pub(super) const WIDTH_SHIFT: u8 = 4;
const KIND_MASK: u8 = (1 << WIDTH_SHIFT) - 1;

const _: () = assert!(MAX_DEPTH <= u16::MAX as usize);

/// An encoded `jsonb` document. `==` tests for identical values, and so distinguishes `1.0` from `1.00`; SQL's equality
/// is [`compare`](super::compare).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jsonb(Arc<[u8]>);

impl Jsonb {
    /// Copies a document from its stored bytes. Fails with XX001 if the bytes do not end like a valid value. Their
    /// content is not examined.
    #[inline]
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        Ok(Self(JsonRef(bytes).checked_bytes()?.into()))
    }

    /// The stored form.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// A cursor at the outermost value.
    #[inline]
    pub fn root(&self) -> JsonRef<'_> {
        JsonRef(&self.0)
    }
}

/// A cursor at one value of a document. `==` is identity, as for [`Jsonb`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JsonRef<'a>(&'a [u8]);

/// The decoded top level of a `jsonb` value.
#[derive(Clone, Copy)]
#[allow(missing_docs)]
pub enum Json<'a> {
    Null,
    Bool(bool),
    /// The digits, which [`to_numeric`](super::to_numeric) converts.
    Number(&'a str),
    String(&'a str),
    Array(JsonArray<'a>),
    Object(JsonObject<'a>),
}

impl<'a> JsonRef<'a> {
    const DAMAGED: Self = Self(&[]);

    /// Borrows a document from its stored bytes. Errors: those of [`Jsonb::from_bytes`].
    #[inline]
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self> {
        Self(bytes).checked_bytes().map(Self)
    }

    /// Borrows the text that the operator `->>` gives for the value. Returns `None` for a container, whose text is not stored,
    /// and for a value that is too long or damaged.
    #[inline]
    pub fn borrow_as_text(self) -> Option<ValueRef<'a>> {
        match self.0 {
            [NULL] => Some(ValueRef::Null),
            [FALSE] => Some(ValueRef::Text(b"false")),
            [TRUE] => Some(ValueRef::Text(b"true")),
            [text @ .., STRING | NUMBER] => ValueKind::Text.read(text),
            _ => None,
        }
    }

    /// Returns the content and the whole tag, neither of which has been checked.
    #[inline]
    pub(super) fn split_tag(self) -> Option<(&'a [u8], u8)> {
        self.0.split_last().map(|(tag, content)| (content, *tag))
    }

    /// Decodes the top level of the value. Fails with XX001 if it is damaged.
    #[inline]
    pub fn read(self) -> Result<Json<'a>> {
        let value = match self.0 {
            [NULL] => Some(Json::Null),
            [FALSE] => Some(Json::Bool(false)),
            [TRUE] => Some(Json::Bool(true)),
            [text @ .., STRING] => std::str::from_utf8(text).ok().map(Json::String),
            [digits @ .., NUMBER] => std::str::from_utf8(digits).ok().map(Json::Number),
            _ => self.as_array().map(Json::Array).or_else(|| self.as_object().map(Json::Object)),
        };
        value.ok_or_else(damaged)
    }

    /// A copy of the value. Errors: those of [`Jsonb::from_bytes`].
    pub fn to_datum(self) -> Result<Datum> {
        Jsonb::from_bytes(self.0).map(Datum::Jsonb)
    }

    /// Returns whether the value is JSON null.
    pub fn is_null(self) -> bool {
        self.kind() == NULL
    }

    /// Returns whether the value is an array or an object.
    pub fn is_container(self) -> bool {
        matches!(self.kind(), ARRAY | OBJECT)
    }

    /// Returns whether the value is a string equal to `text`.
    pub fn is_string(self, text: &str) -> bool {
        self.kind() == STRING && self.content() == text.as_bytes()
    }

    /// Returns the text, if the value is a string.
    pub fn as_str(self) -> Option<&'a str> {
        if self.kind() == STRING { std::str::from_utf8(self.content()).ok() } else { None }
    }

    /// Returns the elements, if the value is an array.
    #[inline]
    pub fn as_array(self) -> Option<JsonArray<'a>> {
        if self.kind() == ARRAY { Container::new(self.0).map(JsonArray) } else { None }
    }

    /// Returns the members, if the value is an object.
    #[inline]
    pub fn as_object(self) -> Option<JsonObject<'a>> {
        if self.kind() == OBJECT { Container::new(self.0).map(JsonObject) } else { None }
    }

    /// Returns the value of a key, if `self` is an object with that key.
    pub fn get(self, key: &str) -> Option<Self> {
        self.as_object()?.get(key)
    }

    /// Returns the kind stored in the value's tag. The kind of a corrupt value may match none of the constants.
    #[inline]
    pub(super) fn kind(self) -> u8 {
        self.0.last().map_or(KIND_MASK, |tag| tag & KIND_MASK)
    }

    /// Returns the encoded bytes of the value without its trailing tag byte.
    pub(super) fn content(self) -> &'a [u8] {
        &self.0[..self.0.len().saturating_sub(1)]
    }

    /// Returns the number of nesting levels below the value.
    #[inline]
    pub(super) fn height(self) -> usize {
        match *self.0 {
            [.., low, high, _] if self.is_container() => u16::from_le_bytes([low, high]).into(),
            _ => 0,
        }
    }

    /// Returns the encoded bytes of the value, after a constant-time validity check.
    #[inline]
    pub(super) fn checked_bytes(self) -> Result<&'a [u8]> {
        match self.0 {
            [NULL | FALSE | TRUE] | [.., STRING | NUMBER] => Ok(self.0),
            _ if self.is_container() && Container::new(self.0).is_some() => Ok(self.0),
            _ => Err(damaged()),
        }
    }
}

/// The elements of an array.
#[derive(Clone, Copy, Default)]
pub struct JsonArray<'a>(Container<'a>);

impl<'a> JsonArray<'a> {
    /// The number of elements.
    pub fn len(self) -> usize {
        self.0.count
    }

    /// Whether there is no element.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The element at a position from 0, in constant time.
    pub fn get(self, at: usize) -> Option<JsonRef<'a>> {
        (at < self.len()).then(|| self.0.child(self.0.part(at)))
    }

    /// The elements in order.
    pub fn iter(self) -> impl Iterator<Item = JsonRef<'a>> {
        let mut start = 0;
        (0..self.len()).map(move |at| self.0.child(self.0.next_part(&mut start, at)))
    }

    /// A cursor at the array itself.
    pub fn cursor(self) -> JsonRef<'a> {
        JsonRef(self.0.bytes)
    }
}

/// The members of an object.
#[derive(Clone, Copy, Default)]
pub struct JsonObject<'a>(Container<'a>);

impl<'a> JsonObject<'a> {
    /// The number of members.
    pub fn len(self) -> usize {
        self.0.count / 2
    }

    /// Whether there is no member.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The value of a key, by binary search.
    pub fn get(self, key: &str) -> Option<JsonRef<'a>> {
        self.search(key.as_bytes())
    }

    /// Returns whether the object has this key.
    pub fn contains_key(self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// The member at a position from 0.
    pub fn member(self, at: usize) -> Option<(&'a str, JsonRef<'a>)> {
        (at < self.len()).then(|| with_text_key((self.0.part(2 * at), self.0.child(self.0.part(2 * at + 1)))))
    }

    /// The members in the order of their keys.
    pub fn iter(self) -> impl Iterator<Item = (&'a str, JsonRef<'a>)> {
        self.entries().map(with_text_key)
    }

    /// A cursor at the object itself.
    pub fn cursor(self) -> JsonRef<'a> {
        JsonRef(self.0.bytes)
    }

    /// The members, without the cost of checking that their keys are UTF-8.
    pub(super) fn entries(self) -> impl Iterator<Item = (&'a [u8], JsonRef<'a>)> {
        let mut start = 0;
        (0..self.len()).map(move |at| {
            let key = self.0.next_part(&mut start, 2 * at);
            (key, self.0.child(self.0.next_part(&mut start, 2 * at + 1)))
        })
    }

    /// The value of a key that is given in UTF-8.
    pub fn search(self, key: &[u8]) -> Option<JsonRef<'a>> {
        let mut low = 0;
        let mut high = self.len();
        while low < high {
            let middle = usize::midpoint(low, high);
            match compare_keys(self.0.part(2 * middle), key) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Some(self.0.child(self.0.part(2 * middle + 1))),
            }
        }
        None
    }
}

/// Converts a member's key to a string. If the key is not UTF-8, the member's value is returned as corrupt.
fn with_text_key<'a>(member: (&'a [u8], JsonRef<'a>)) -> (&'a str, JsonRef<'a>) {
    let (key, value) = member;
    std::str::from_utf8(key).map_or(("", JsonRef::DAMAGED), |key| (key, value))
}

/// An encoded `jsonb` array or object. Its table of `count` end offsets lies within `bytes`, but the offsets themselves
/// are unchecked.
#[derive(Clone, Copy, Default)]
struct Container<'a> {
    bytes: &'a [u8],
    table_at: usize,
    count: usize,
    width: u8,
    height: u16,
}

impl<'a> Container<'a> {
    #[inline]
    fn new(bytes: &'a [u8]) -> Option<Self> {
        let (rest, &[low, high, tag]) = bytes.split_last_chunk::<3>()?;
        let width = tag >> WIDTH_SHIFT;
        let height = u16::from_le_bytes([low, high]);
        if !matches!(width, 1 | 2 | 4) || usize::from(height) > MAX_DEPTH {
            return None;
        }
        let count_at = rest.len().checked_sub(width.into())?;
        let count = unsigned(&rest[count_at..], width);
        let table_at = count_at.checked_sub(count.checked_mul(width.into())?)?;
        Some(Self { bytes, table_at, count, width, height })
    }

    /// Returns the end offset of the child at index `at`, which must be below `count`.
    #[inline]
    fn end(&self, at: usize) -> usize {
        unsigned(&self.bytes[self.table_at + at * usize::from(self.width)..], self.width)
    }

    #[inline]
    fn part(&self, at: usize) -> &'a [u8] {
        let mut start = if at == 0 { 0 } else { self.end(at - 1) };
        self.next_part(&mut start, at)
    }

    /// Returns the bytes of the child that begins at `start`, and advances `start` past it. The result is empty if the
    /// child's end offset is out of bounds.
    #[inline]
    fn next_part(&self, start: &mut usize, at: usize) -> &'a [u8] {
        let part = self.bytes[..self.table_at].get(*start..self.end(at)).unwrap_or_default();
        *start += part.len();
        part
    }

    #[inline]
    fn child(&self, part: &'a [u8]) -> JsonRef<'a> {
        if JsonRef(part).height() < usize::from(self.height) { JsonRef(part) } else { JsonRef::DAMAGED }
    }
}

/// The integer in the first `width` bytes.
#[inline(always)]
fn unsigned(bytes: &[u8], width: u8) -> usize {
    match width {
        1 => bytes[0].into(),
        2 => u16::from_le_bytes([bytes[0], bytes[1]]).into(),
        _ => u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize,
    }
}

#[cold]
pub(super) fn damaged() -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, "stored value is malformed: jsonb")
}
