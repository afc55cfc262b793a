//! [`Draft`]: a jsonb under construction, and the only writer of the format in `storage.rs`.
//!
//! A draft has nodes only for the levels that are new or changed. Other values are cursors, whose bytes are copied once.

use std::borrow::Cow;

use alluvium_base::error::Result;
use alluvium_base::memory::{check_value_bytes, grow, reserve};
use alluvium_base::supervision::{descend, poll};

use super::storage::{ARRAY, FALSE, NULL, NUMBER, OBJECT, STRING, TRUE, WIDTH_SHIFT};
use super::{Json, JsonRef, Jsonb, MAX_DEPTH, compare_keys, too_deep};
use crate::{Datum, Numeric};

/// A `jsonb` value under construction, before it is encoded.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum Draft<'a> {
    Null,
    Bool(bool),
    /// A number, as the text that `numeric` prints. Equality and hashing rely on that form.
    Number(Cow<'a, str>),
    String(Cow<'a, str>),
    Array(Vec<Draft<'a>>),
    /// Members in any order; the last of equal keys wins.
    Object(Vec<(Cow<'a, str>, Draft<'a>)>),
    /// A value of another document.
    Stored(JsonRef<'a>),
}

impl<'a> Draft<'a> {
    /// A finite number, with its scale.
    pub fn number(value: &Numeric) -> Self {
        Self::Number(value.text().into())
    }

    /// A string, or null for `None`.
    pub fn string_or_null(text: Option<impl Into<Cow<'a, str>>>) -> Self {
        text.map_or(Self::Null, |text| Self::String(text.into()))
    }

    /// An array of stored values. Errors: those of the memory limit and the interrupt.
    pub fn array(items: impl Iterator<Item = JsonRef<'a>>) -> Result<Self> {
        gather(items.map(Self::Stored)).map(Self::Array)
    }

    /// An object of stored values. Errors: as for [`Draft::array`].
    pub fn object(members: impl Iterator<Item = (&'a str, JsonRef<'a>)>) -> Result<Self> {
        gather(members.map(|(key, value)| (Cow::Borrowed(key), Self::Stored(value)))).map(Self::Object)
    }

    /// Decodes the top level of an already encoded value in place, so that it can be matched and changed.
    pub fn open(&mut self) -> Result<()> {
        if let Self::Stored(value) = *self {
            *self = match value.read()? {
                Json::Null => Self::Null,
                Json::Bool(value) => Self::Bool(value),
                Json::Number(digits) => Self::Number(digits.into()),
                Json::String(text) => Self::String(text.into()),
                Json::Array(items) => Self::array(items.iter())?,
                Json::Object(members) => Self::object(members.iter())?,
            };
        }
        Ok(())
    }

    /// Builds the document. Fails with 54001 beyond [`MAX_DEPTH`], with 54000 beyond the size limit of values, and with
    /// the errors of [`grow`].
    pub fn build(self) -> Result<Jsonb> {
        let mut writer = Writer { out: Vec::with_capacity(256), ends: Vec::new() };
        writer.value(self)?;
        let _reserved = reserve(writer.out.len())?;
        Jsonb::from_bytes(&writer.out)
    }

    /// Encodes the value with [`Draft::build`], and returns it as a datum.
    pub fn into_datum(self) -> Result<Datum> {
        self.build().map(Datum::Jsonb)
    }
}

/// Collects the nodes of one level, which can take several times their stored size. There is room to insert one more.
fn gather<T>(nodes: impl Iterator<Item = T>) -> Result<Vec<T>> {
    let capacity = nodes.size_hint().1.unwrap_or(0) + 1;
    let reserved = reserve(capacity * size_of::<T>())?;
    let mut gathered = Vec::with_capacity(capacity);
    drop(reserved);
    for node in nodes {
        poll()?;
        gathered.push(node);
    }
    Ok(gathered)
}

struct Writer {
    out: Vec<u8>,
    /// The ends of the parts of all unfinished containers, outermost first. A value has at most 1 GB, so they fit.
    ends: Vec<u32>,
}

impl Writer {
    /// Appends a value, and returns its nesting depth.
    fn value(&mut self, draft: Draft<'_>) -> Result<usize> {
        poll()?;
        match draft {
            Draft::Null => self.scalar("", NULL),
            Draft::Bool(value) => self.scalar("", if value { TRUE } else { FALSE }),
            Draft::Number(digits) => self.scalar(&digits, NUMBER),
            Draft::String(text) => self.scalar(&text, STRING),
            Draft::Array(items) => self.array(items),
            Draft::Object(members) => self.object(members),
            Draft::Stored(value) => self.put(value.checked_bytes()?).map(|()| value.height()),
        }
    }

    fn scalar(&mut self, content: &str, kind: u8) -> Result<usize> {
        self.put(content.as_bytes())?;
        self.out.push(kind);
        Ok(0)
    }

    fn array(&mut self, items: Vec<Draft<'_>>) -> Result<usize> {
        descend()?;
        let start = self.out.len();
        let first_end = self.ends.len();
        let mut height = 0;
        for item in items {
            height = usize::max(height, self.value(item)? + 1);
            self.end_part(start);
        }
        self.end_container(ARRAY, first_end, height)
    }

    fn object(&mut self, mut members: Vec<(Cow<'_, str>, Draft<'_>)>) -> Result<usize> {
        descend()?;
        sort(&mut members)?;
        let start = self.out.len();
        let first_end = self.ends.len();
        let mut height = 0;
        let mut members = members.into_iter().peekable();
        while let Some((key, value)) = members.next() {
            if members.peek().is_some_and(|(next, _)| *next == key) {
                continue;
            }
            self.put(key.as_bytes())?;
            self.end_part(start);
            height = usize::max(height, self.value(value)? + 1);
            self.end_part(start);
        }
        self.end_container(OBJECT, first_end, height)
    }

    fn end_part(&mut self, container_start: usize) {
        self.ends.push((self.out.len() - container_start) as u32);
    }

    /// Finishes an array or object. It appends the table of the children's end offsets, from index `first_end` on, and
    /// then the rest of the container.
    fn end_container(&mut self, kind: u8, first_end: usize, height: usize) -> Result<usize> {
        if height > MAX_DEPTH {
            return Err(too_deep());
        }
        let ends = &self.ends[first_end..];
        let count = ends.len() as u32;
        let width: u8 = match count.max(ends.last().copied().unwrap_or(0)) {
            0..=0xFF => 1,
            0x100..=0xFFFF => 2,
            _ => 4,
        };
        let _reserved = grow(&mut self.out, (ends.len() + 1) * usize::from(width))?;
        for number in self.ends.drain(first_end..).chain([count]) {
            match width {
                1 => self.out.push(number as u8),
                2 => self.out.extend_from_slice(&(number as u16).to_le_bytes()),
                _ => self.out.extend_from_slice(&number.to_le_bytes()),
            }
        }
        let [low, high] = (height as u16).to_le_bytes();
        self.put(&[low, high, (width << WIDTH_SHIFT) | kind]).map(|()| height)
    }

    #[inline]
    fn put(&mut self, bytes: &[u8]) -> Result<()> {
        check_value_bytes(self.out.len() + bytes.len())?;
        let _reserved = grow(&mut self.out, bytes.len())?;
        self.out.extend_from_slice(bytes);
        Ok(())
    }
}

/// Sorts members by their keys. Equal keys keep their order.
fn sort<T>(members: &mut [(Cow<'_, str>, T)]) -> Result<()> {
    if members.is_sorted_by(|a, b| compare_keys(a.0.as_bytes(), b.0.as_bytes()).is_le()) {
        return Ok(());
    }
    let _reserved = reserve(size_of_val(members) / 2)?;
    // Many keys are ordered by their first bytes first, which takes no access to their text and leaves little to do.
    if members.len() > 4096 {
        let byte = |key: &str, at: usize| key.as_bytes().get(at).copied().unwrap_or(0);
        members.sort_by_cached_key(|(key, _)| (key.len(), u64::from_be_bytes(std::array::from_fn(|at| byte(key, at)))));
    }
    members.sort_by(|a, b| compare_keys(a.0.as_bytes(), b.0.as_bytes()));
    Ok(())
}
