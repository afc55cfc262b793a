//! [`JsonMember`]: the step for `column -> key ->> key`, which searches a `jsonb` document where it is stored.

use alluvium_storage::row::Field;
use alluvium_types::ValueRef;
use alluvium_types::json::JsonRef;

use super::Register;
use crate::table::StoredColumn;

/// A member of the document in a stored column, at any depth.
pub(super) struct JsonMember {
    pub(super) column: StoredColumn,
    /// The keys that lead to the member, outermost first.
    pub(super) keys: Vec<Register>,
}

impl JsonMember {
    /// Borrows the member's text from a stored row. Gives up if the document is compressed or out of line, if a key is NULL, or
    /// if the text cannot be borrowed.
    pub(super) fn text<'a>(&'a self, stored: &'a [u8], registers: &[ValueRef<'_>]) -> Option<ValueRef<'a>> {
        let mut value = match self.column.field(stored)? {
            Field::Value(bytes) => JsonRef::from_bytes(bytes).ok()?,
            Field::Null => return Some(ValueRef::Null),
            Field::Long(_) | Field::Absent => return None,
        };
        for key in &self.keys {
            let ValueRef::Text(key) = registers[*key] else { return None };
            let Some(object) = value.as_object() else { return value.read().ok().map(|_| ValueRef::Null) };
            let Some(member) = object.search(key) else { return Some(ValueRef::Null) };
            value = member;
        }
        value.borrow_as_text()
    }
}
