//! [`ForeignObject`]: an object that another program has written, and may replace at any time.

use std::sync::OnceLock;

/// One version of an object. All ranges that are read through it belong to that version.
#[derive(Debug)]
pub struct ForeignObject {
    key: String,
    bytes: u64,
    listed_e_tag: Option<String>,
    /// The ETag from the first read. Some stores format it differently in listings.
    e_tag: OnceLock<Option<String>>,
}

impl ForeignObject {
    /// Describes an object as a lookup or a listing has found it.
    pub fn new(key: String, bytes: u64, listed_e_tag: Option<String>) -> ForeignObject {
        ForeignObject { key, bytes, listed_e_tag, e_tag: OnceLock::new() }
    }

    /// Returns whether a read that found this size and ETag has read this version. The first call fixes the version's ETag.
    pub fn is_same_version(&self, bytes: u64, e_tag: &Option<String>) -> bool {
        self.e_tag.get_or_init(|| e_tag.clone()) == e_tag && bytes == self.bytes
    }

    /// Returns the ETag that the object had when it was found, without quotes.
    pub fn e_tag(&self) -> Option<&str> {
        self.listed_e_tag.as_deref().map(|e_tag| e_tag.trim_matches('"'))
    }

    /// Returns the object's key in the store.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the object's size.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}
