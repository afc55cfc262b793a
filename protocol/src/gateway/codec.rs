//! The fields of frames: numbers as in Protocol Buffers, and byte strings that follow their lengths.
//!
//! The frames are not messages of `prost`, because their fields have no tags. A gateway and a compute of different versions exchange them
//! during a rolling upgrade, so a format with tags could only be added beside this one.

use prost::encoding::{decode_varint, encode_varint};

/// Appends fields.
pub struct Writer<'a>(pub &'a mut Vec<u8>);

impl Writer<'_> {
    pub fn number(&mut self, number: impl Into<u64>) {
        encode_varint(number.into(), self.0);
    }

    pub fn bytes(&mut self, bytes: impl AsRef<[u8]>) {
        self.number(bytes.as_ref().len() as u64);
        self.0.extend_from_slice(bytes.as_ref());
    }

    pub fn optional<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        self.number(value.is_some());
        if let Some(value) = value {
            write(self, value);
        }
    }
}

/// Appends a frame with the fields that `write` gives it.
pub fn frame(out: &mut Vec<u8>, frame_type: u8, write: impl FnOnce(&mut Writer<'_>)) {
    crate::frame::message(out, frame_type, |out| write(&mut Writer(out)));
}

/// Reads fields. Each method returns `None` for a field that is truncated or out of range.
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        decode_varint(&mut self.0).ok()?.try_into().ok()
    }

    pub fn flag(&mut self) -> Option<bool> {
        self.number::<u8>().map(|number| number != 0)
    }

    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let length: usize = self.number()?;
        self.0.split_off(..length)
    }

    pub fn text(&mut self) -> Option<&'a str> {
        std::str::from_utf8(self.bytes()?).ok()
    }

    pub fn string(&mut self) -> Option<String> {
        self.text().map(str::to_owned)
    }

    pub fn optional<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.flag()? { read(self).map(Some) } else { Some(None) }
    }
}
