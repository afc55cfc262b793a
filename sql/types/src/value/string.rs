//! [`SqlString`]: the characters of a text value.
//!
//! A short string lies in the value itself, so making, copying and dropping it needs neither an allocation nor an atomic
//! operation. A longer string lies in a shared buffer, which [`StringBuffers`] fills again once the string has been dropped.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::ops::{Deref, Range};
use std::sync::Arc;

/// The length of the longest string that needs no buffer.
pub(super) const INLINE_BYTES: usize = 30;
/// The maximum number of buffers that [`StringBuffers`] keeps.
pub(super) const MAX_BUFFERS: usize = 32;
/// The size of the largest buffer that [`StringBuffers`] keeps.
pub(super) const MAX_BUFFER_BYTES: usize = 4096;
/// The counts of consecutive allocations at which [`StringBuffers`] looks for a free buffer. A statement that makes fewer
/// strings would gain nothing. A statement that goes beyond this range keeps its strings, as a sort does.
const SEARCHING: Range<usize> = 8..8 + 2 * MAX_BUFFERS;
/// The count of consecutive allocations at which that count starts again.
const RETRY_PERIOD: usize = 1024;

const _: () = assert!(size_of::<SqlString>() <= size_of::<bytes::Bytes>(), "a string must not enlarge a datum");

/// An immutable UTF-8 string that is cheap to clone.
#[derive(Clone)]
pub struct SqlString(Repr);

/// In both variants, the first `length` bytes are a copy of a whole `str`.
#[derive(Clone)]
enum Repr {
    Inline { length: u8, bytes: [u8; INLINE_BYTES] },
    Shared { length: usize, bytes: Arc<[u8]> },
}

/// Returns stored bytes as a string, or `None` if they are not UTF-8. ASCII is recognized a word at a time, and only other
/// text is decoded. The test cannot be left out, because a damaged row must not cause undefined behaviour.
#[inline]
pub(crate) fn stored_str(bytes: &[u8]) -> Option<&str> {
    if bytes.is_ascii() {
        // SAFETY: every sequence of ASCII bytes is UTF-8.
        return Some(unsafe { std::str::from_utf8_unchecked(bytes) });
    }
    std::str::from_utf8(bytes).ok()
}

impl SqlString {
    pub(super) const EMPTY: Self = Self(Repr::Inline { length: 0, bytes: [0; INLINE_BYTES] });

    /// Replaces the string by a clone of `source`.
    #[inline(always)]
    pub(super) fn assign(&mut self, source: &Self) {
        match (&mut self.0, &source.0) {
            (Repr::Inline { length, bytes }, Repr::Inline { length: new_length, bytes: new_bytes }) => {
                *length = *new_length;
                *bytes = *new_bytes;
            }
            _ => *self = source.clone(),
        }
    }

    /// Copies a string into a buffer, even if it is short. All clones of the result have the same [`SqlString::address`].
    pub fn shared(text: &str) -> Self {
        Self(Repr::Shared { length: text.len(), bytes: text.as_bytes().into() })
    }

    /// Returns the address of the characters, which identifies the string and its clones. Returns `None` for an inline
    /// string, whose characters move with it.
    pub fn address(&self) -> Option<usize> {
        matches!(self.0, Repr::Shared { .. }).then(|| self.as_ptr().addr())
    }
}

impl Deref for SqlString {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        let bytes = match &self.0 {
            Repr::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Repr::Shared { length, bytes } => &bytes[..*length],
        };
        // SAFETY: these bytes were copied from a `str`. A buffer is changed only through `Arc::get_mut`, which fails while
        // this string refers to the buffer.
        unsafe { std::str::from_utf8_unchecked(bytes) }
    }
}

impl From<&str> for SqlString {
    #[inline]
    fn from(text: &str) -> Self {
        let length = text.len();
        if length > INLINE_BYTES {
            return Self::shared(text);
        }
        let mut bytes = [0; INLINE_BYTES];
        bytes[..length].copy_from_slice(text.as_bytes());
        Self(Repr::Inline { length: length as u8, bytes })
    }
}

impl From<String> for SqlString {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<Cow<'_, str>> for SqlString {
    fn from(text: Cow<'_, str>) -> Self {
        Self::from(&*text)
    }
}

impl AsRef<str> for SqlString {
    #[inline]
    fn as_ref(&self) -> &str {
        self
    }
}

impl PartialEq for SqlString {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for SqlString {}

impl fmt::Debug for SqlString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

impl fmt::Display for SqlString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&**self, f)
    }
}

/// The buffers of the strings that were made most recently. If a scan's rows are dropped as they are consumed, the scan soon
/// stops allocating.
#[derive(Default)]
pub struct StringBuffers {
    /// The buffers, newest first.
    pub(super) buffers: RefCell<VecDeque<Arc<[u8]>>>,
    /// The count of consecutive allocations; see [`SEARCHING`].
    misses: Cell<usize>,
}

impl StringBuffers {
    /// Copies a string, if possible without an allocation.
    #[inline]
    pub fn copy(&self, text: &str) -> SqlString {
        if text.len() <= INLINE_BYTES || text.len() > MAX_BUFFER_BYTES {
            return text.into();
        }
        SqlString(Repr::Shared { length: text.len(), bytes: self.buffer_with(text.as_bytes()) })
    }

    /// Replaces `out` by a [copy](StringBuffers::copy) of a string.
    #[inline(always)]
    pub(super) fn copy_into(&self, text: &str, out: &mut SqlString) {
        match &mut out.0 {
            Repr::Inline { length, bytes } if text.len() <= INLINE_BYTES => {
                bytes[..text.len()].copy_from_slice(text.as_bytes());
                *length = text.len() as u8;
            }
            _ => *out = self.copy(text),
        }
    }

    /// Returns a buffer that begins with `text`.
    fn buffer_with(&self, text: &[u8]) -> Arc<[u8]> {
        let misses = self.misses.replace((self.misses.get() + 1) % RETRY_PERIOD);
        if !SEARCHING.contains(&misses) {
            return text.into();
        }
        // Operators count the length of a string that they keep, so its buffer must not be much larger.
        let sizes = text.len()..=text.len() + text.len() / 2;
        let mut buffers = self.buffers.borrow_mut();
        for buffer in buffers.iter_mut().filter(|buffer| sizes.contains(&buffer.len())) {
            // Reading the count is cheaper than a failure of `get_mut`.
            if Arc::strong_count(buffer) == 1
                && let Some(bytes) = Arc::get_mut(buffer)
            {
                bytes[..text.len()].copy_from_slice(text);
                self.misses.set(SEARCHING.start);
                return Arc::clone(buffer);
            }
        }
        let buffer = Arc::from(text);
        buffers.truncate(MAX_BUFFERS - 1);
        buffers.push_front(Arc::clone(&buffer));
        buffer
    }
}
