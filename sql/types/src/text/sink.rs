//! [`TextSink`]: the destination of output functions. With it, one function for each type writes both to strings and to the
//! buffer of a socket.

use alluvium_base::error::Result;
use alluvium_base::memory::{Buffer, grow};
use parking_lot::Mutex;

use crate::SqlString;
use crate::value::string::stored_str;

/// The capacity of the largest scratch string that is kept.
pub(super) const MAX_SCRATCH_BYTES: usize = 16 << 10;

/// A buffer to which UTF-8 text is appended.
pub trait TextSink: Buffer {
    /// Appends a string.
    fn push_str(&mut self, text: &str);

    /// Appends bytes, which must all be ASCII.
    fn push_ascii(&mut self, bytes: &[u8]);

    /// Appends the `count` lowest bytes of a word, lowest first. They must be ASCII.
    #[inline]
    fn push_word(&mut self, word: u64, count: usize) {
        self.push_ascii(&word.to_le_bytes()[..count]);
    }

    /// Appends the text of an output function that can only append to a `String`.
    fn push_with(&mut self, scratch: &Scratch, write: &dyn Fn(&mut String) -> Result<()>) -> Result<()>;

    /// Appends a character.
    #[inline]
    fn push(&mut self, character: char) {
        self.push_str(character.encode_utf8(&mut [0; 4]));
    }
}

impl TextSink for String {
    #[inline]
    fn push_str(&mut self, text: &str) {
        *self += text;
    }

    #[inline]
    fn push_ascii(&mut self, bytes: &[u8]) {
        *self += stored_str(bytes).expect("the bytes are ASCII");
    }

    fn push_with(&mut self, _: &Scratch, write: &dyn Fn(&mut String) -> Result<()>) -> Result<()> {
        write(self)
    }
}

impl TextSink for Vec<u8> {
    #[inline(always)]
    fn push_word(&mut self, word: u64, count: usize) {
        // A copy of a fixed size is one store, whereas any other copy is a call.
        let end = self.len() + count;
        self.extend_from_slice(&word.to_le_bytes());
        self.truncate(end);
    }

    #[inline]
    fn push_str(&mut self, text: &str) {
        self.extend_from_slice(text.as_bytes());
    }

    #[inline]
    fn push_ascii(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    fn push_with(&mut self, scratch: &Scratch, write: &dyn Fn(&mut String) -> Result<()>) -> Result<()> {
        scratch.lend(|text| {
            write(text)?;
            let _reserved = grow(self, text.len())?;
            self.push_str(text);
            Ok(())
        })
    }
}

/// A string whose memory a statement reuses for text that is copied or escaped at once. A clone has a string of its own.
#[derive(Default)]
pub struct Scratch(Mutex<String>);

impl Clone for Scratch {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Scratch {
    /// Lends the empty string. This never waits: a nested or concurrent call gets a new string.
    pub fn lend<T>(&self, work: impl FnOnce(&mut String) -> T) -> T {
        let mut kept = self.0.try_lock();
        let mut text = kept.as_deref_mut().map(std::mem::take).unwrap_or_default();
        let result = work(&mut text);
        if let Some(kept) = &mut kept
            && text.capacity() <= MAX_SCRATCH_BYTES
        {
            text.clear();
            **kept = text;
        }
        result
    }

    /// Makes a value of the text that `write` appends.
    pub(crate) fn build(&self, write: impl FnOnce(&mut String) -> Result<()>) -> Result<SqlString> {
        self.lend(|text| write(text).map(|()| text.as_str().into()))
    }
}
