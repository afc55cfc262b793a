//! Large objects. Those of a database are the rows of one tree, of which the catalog has only the id.
//!
//! | key | value |
//! |---|---|
//! | 0, OID | [`Metadata`] as JSON |
//! | 1, OID | the comment |
//! | 2, OID, page number | up to [`PAGE_BYTES`] of the contents, as in `pg_largeobject` |
//!
//! Numbers are four bytes, big-endian. Missing pages, and the missing ends of pages, read as zeros. The last page gives the size.
//!
//! Every writer of an object holds the row lock of its metadata ([`lock`]), and then writes in a statement that sees the last holder's
//! commit. A role that an object is to name is locked against DROP ROLE by [`lock_role`].

mod contents;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, ImmediateRows, KeyRange, RowLockMode, Statement, Store, UniqueKeys, WaitPolicy};
use alluvium_base::supervision;
use alluvium_storage::TreeId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::contents::{MAX_BYTES, PAGE_BYTES};
use crate::security::acl::Securable;
use crate::{Catalog, Grant, Oid, Privilege};

/// The kind of an entry in the tree of large objects, which is the first byte of its key.
#[derive(Clone, Copy)]
enum Part {
    Metadata = 0,
    Comment = 1,
    Page = 2,
}

fn key(part: Part, oid: Oid) -> Vec<u8> {
    [&[part as u8][..], &oid.to_be_bytes()].concat()
}

fn damaged(what: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("large object is damaged: {what}"))
}

/// The number at a position of a key.
fn number_at(key: &[u8], at: usize) -> Result<u32> {
    let bytes = key.get(at..).and_then(|rest| rest.first_chunk());
    bytes.map(|bytes| u32::from_be_bytes(*bytes)).ok_or_else(|| damaged(format_args!("key {key:02x?}")))
}

/// Creates error 42704 for a large object that does not exist.
pub fn undefined(oid: Oid) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("large object {oid} does not exist"))
}

/// A row of `pg_largeobject_metadata`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    pub owner: Oid,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub privileges: Vec<Grant>,
}

impl Metadata {
    fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("metadata has only names and numbers").into()
    }

    /// Reads the stored form. Fails with XX001 if it is damaged.
    fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes).map_err(damaged)
    }

    /// Returns the newest committed metadata of a large object, outside any snapshot.
    pub fn newest(store: &dyn ImmediateRows, tree: TreeId, oid: Oid) -> Result<Option<Self>> {
        store.get_newest(tree, &key(Part::Metadata, oid))?.map(|value| Self::decode(&value)).transpose()
    }

    /// Returns whether a role has a privilege on the large object.
    pub fn allows(&self, catalog: &Catalog, role: Oid, privilege: Privilege) -> bool {
        catalog.allows(role, Securable::LargeObject, self.owner, &self.privileges, privilege)
    }

    /// Returns whether a role owns the large object or has been granted a privilege on it.
    pub fn names(&self, role: Oid) -> bool {
        self.owner == role || self.privileges.iter().any(|grant| grant.grantee == role)
    }
}

/// Locks a large object, which need not exist, against other writers until the transaction ends.
pub fn lock(transaction: &dyn UniqueKeys, tree: TreeId, oid: Oid) -> Result<()> {
    transaction.lock_key(tree, &key(Part::Metadata, oid))
}

/// Locks the use of a role by large objects. Take [`RowLockMode::KeyShare`] to refer to the role in an object, and
/// [`RowLockMode::Exclusive`] to find all such objects. This is not the role's own lock, so that ALTER ROLE does not
/// wait for transactions that create objects.
pub fn lock_role(statement: &Statement, store: &dyn Store, role: Oid, mode: RowLockMode) -> Result<()> {
    // No kind of catalog row has this number.
    let name = [&[0xFE][..], &role.to_be_bytes()].concat();
    statement.lock_name(store.catalog_tree(), &name, mode, WaitPolicy::Block).map(drop)
}

/// The large objects of a database, as a statement reads and writes them.
#[derive(Clone, Copy)]
pub struct LargeObjects<'a> {
    pub statement: &'a Statement,
    /// The tree that holds the database's large objects, from [`Catalog::large_objects`].
    pub tree: TreeId,
}

impl LargeObjects<'_> {
    /// Returns the statement, ready to read. The tree is created with the first large object, so an older snapshot has none.
    fn reader(&self) -> Result<&Statement> {
        self.statement.assume_empty_if_younger(self.tree)?;
        Ok(self.statement)
    }

    /// Returns the metadata of a large object, if it exists.
    pub fn find(self, oid: Oid) -> Result<Option<Metadata>> {
        self.reader()?.get(self.tree, &key(Part::Metadata, oid))?.map(|value| Metadata::decode(&value)).transpose()
    }

    /// Returns the metadata of a large object. Fails with 42704 if the object does not exist.
    pub fn metadata(self, oid: Oid) -> Result<Metadata> {
        self.find(oid)?.ok_or_else(|| undefined(oid))
    }

    /// Creates a large object, or replaces its metadata.
    pub fn put_metadata(self, oid: Oid, metadata: &Metadata) -> Result<()> {
        self.statement.put(self.tree, &key(Part::Metadata, oid), metadata.encode())
    }

    /// Sets or removes the comment on a large object.
    pub fn put_comment(self, oid: Oid, text: Option<&str>) -> Result<()> {
        match text {
            Some(text) => self.statement.put(self.tree, &key(Part::Comment, oid), text.to_owned().into()),
            None => self.statement.delete(self.tree, &key(Part::Comment, oid)),
        }
    }

    /// Deletes a large object with its comment and its contents.
    pub fn unlink(self, oid: Oid) -> Result<()> {
        self.statement.delete(self.tree, &key(Part::Metadata, oid))?;
        self.put_comment(oid, None)?;
        self.delete_pages_from(oid, 0)
    }

    /// Returns the metadata of the large object `only`, or of all large objects, by OID.
    pub fn list(self, only: Option<Oid>) -> Result<impl Iterator<Item = Result<(Oid, Metadata)>> + Send + use<>> {
        self.entries(Part::Metadata, only, |key, value| Ok((number_at(key, 1)?, Metadata::decode(value)?)))
    }

    /// Returns the comments of the large object `only`, or of all large objects, by OID.
    pub fn comments(self, only: Option<Oid>) -> Result<impl Iterator<Item = Result<(Oid, String)>> + Send + use<>> {
        self.entries(Part::Comment, only, |key, value| {
            Ok((number_at(key, 1)?, std::str::from_utf8(value).map_err(damaged)?.to_owned()))
        })
    }

    /// Returns the pages of the large object `only`, or of all large objects, each with its OID and its number.
    pub fn pages(self, only: Option<Oid>) -> Result<impl Iterator<Item = Result<(Oid, u32, Bytes)>> + Send + use<>> {
        self.entries(Part::Page, only, |key, value| {
            Ok((number_at(key, 1)?, number_at(key, 5)?, Bytes::copy_from_slice(value)))
        })
    }

    fn entries<T>(
        self,
        part: Part,
        only: Option<Oid>,
        decode: fn(&[u8], &[u8]) -> Result<T>,
    ) -> Result<impl Iterator<Item = Result<T>> + Send + use<T>> {
        let prefix = only.map_or_else(|| vec![part as u8], |oid| key(part, oid));
        let mut cursor = self.reader()?.scan(self.tree, KeyRange::prefix(prefix.into()), Direction::Forward)?;
        Ok(std::iter::from_fn(move || match supervision::poll().and_then(|()| cursor.advance()) {
            Ok(found) => found.then(|| decode(cursor.key(), cursor.value())),
            Err(error) => Some(Err(error)),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_stable_and_damage_is_found() {
        let stored = br#"{"owner":10,"privileges":[{"grantee":0,"grantor":10,"privileges":[["Select",false]]}]}"#;
        assert_eq!(Metadata::decode(stored).unwrap().encode(), stored[..]);
        assert_eq!(Metadata::decode(&stored[..20]).unwrap_err().code(), "XX001");
        assert_eq!(key(Part::Comment, 0x0102_0304), [1, 1, 2, 3, 4]);
        assert_eq!(number_at(&key(Part::Page, 7), 5).unwrap_err().code(), "XX001");
    }
}
