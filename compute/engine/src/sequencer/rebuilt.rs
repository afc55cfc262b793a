//! [`RebuiltLeaves`]: a large commit's new leaves for one tree, and the leaves that they replace.
//!
//! A commit of a gigabyte rebuilds more than a hundred thousand leaves, so they are kept encoded. Each takes some forty bytes, and
//! the parts of its keys that differ from the key before. A leaf that stays in its tree also takes the bytes of its records.

use alluvium_storage::btree::{LeafRecords, Replacement};
use alluvium_storage::bulk::NewLeaf;
use alluvium_storage::varint::{DecodeError, Input, put_bytes, put_varint};
use alluvium_storage::{Lsn, PageNo, TreeId};

/// The size at which a chunk of encoded leaves is closed. One growing buffer would need up to three times the size of its contents.
const CHUNK_BYTES: usize = 256 << 10;

/// One leaf's replacement, with where it came from.
#[derive(Clone, Debug)]
pub(crate) struct RebuiltLeaf {
    pub(crate) replacement: Replacement,
    /// The leaf was read as of this LSN.
    pub(crate) at: Lsn,
    /// The page numbers allocated for the replacement leaf, as a range of positions in allocation order.
    pub(crate) numbers: (u64, u64),
}

/// A large commit's new leaves for one tree, with the leaves that they replace, in key order.
pub(crate) struct RebuiltLeaves {
    pub(crate) tree: TreeId,
    /// The encoded leaves. Each chunk can be decoded by itself.
    chunks: Vec<Vec<u8>>,
    /// The key that was encoded last.
    last_key: Vec<u8>,
    edited_leaves: usize,
    linked_pages: usize,
}

impl RebuiltLeaves {
    pub(crate) fn new(tree: TreeId) -> Self {
        Self { tree, chunks: Vec::new(), last_key: Vec::new(), edited_leaves: 0, linked_pages: 0 }
    }

    /// Returns the number of leaves that stay in the tree, and are changed by records.
    pub(crate) fn edited_leaves(&self) -> usize {
        self.edited_leaves
    }

    /// Returns the number of pages that the commit links into the tree or frees.
    pub(crate) fn linked_pages(&self) -> usize {
        self.linked_pages
    }

    pub(crate) fn push(&mut self, leaf: &RebuiltLeaf) {
        let RebuiltLeaf { replacement, at, numbers } = leaf;
        if self.chunks.last().is_none_or(|chunk| chunk.len() >= CHUNK_BYTES) {
            self.chunks.last_mut().into_iter().for_each(Vec::shrink_to_fit);
            self.chunks.push(Vec::new());
            self.last_key.clear();
        }
        let out = self.chunks.last_mut().expect("there is an open chunk");
        let last_key = &mut self.last_key;
        put_varint(out, replacement.leaf.0);
        put_varint(out, at.0);
        put_varint(out, numbers.0);
        put_varint(out, numbers.1 - numbers.0);
        put_varint(out, u64::from(replacement.has_overflow));
        put_varint(out, u64::from(replacement.is_sparse));
        put_key(out, last_key, &replacement.first_key);
        put_key(out, last_key, &replacement.last_key);
        put_varint(out, replacement.leaves.len() as u64);
        for leaf in &replacement.leaves {
            put_varint(out, leaf.page.0);
            put_key(out, last_key, &leaf.separator);
            put_varint(out, u64::from(leaf.is_reusable));
        }
        put_varint(out, replacement.outdated.len() as u64);
        replacement.outdated.iter().for_each(|page| put_varint(out, page.0));
        put_varint(out, u64::from(replacement.records.is_some()));
        if let Some(records) = &replacement.records {
            put_varint(out, records.count.into());
            put_bytes(out, &records.encoded);
            self.edited_leaves += 1;
        }
        self.linked_pages +=
            usize::from(replacement.records.is_none()) + replacement.leaves.len() + replacement.outdated.len();
    }

    /// Returns all rebuilt leaves with their positions.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, RebuiltLeaf)> + '_ {
        self.chunks.iter().flat_map(decode_chunk).enumerate()
    }

    /// Returns all rebuilt leaves like [`RebuiltLeaves::iter`], and frees their memory on the way.
    pub(crate) fn into_leaves(self) -> impl Iterator<Item = (usize, RebuiltLeaf)> {
        self.chunks.into_iter().flat_map(decode_chunk).enumerate()
    }
}

/// Appends a key without the prefix that it shares with `previous`, which then becomes that key. An empty key leaves `previous` as it is.
fn put_key(out: &mut Vec<u8>, previous: &mut Vec<u8>, key: &[u8]) {
    let shared = previous.iter().zip(key).take_while(|(one, other)| one == other).count();
    put_varint(out, shared as u64);
    put_bytes(out, &key[shared..]);
    if !key.is_empty() {
        key.clone_into(previous);
    }
}

fn read_key(input: &mut Input<'_>, previous: &mut Vec<u8>) -> Result<Box<[u8]>, DecodeError> {
    let shared = input.varint()? as usize;
    let key: Box<[u8]> = [&previous[..shared], input.bytes()?].concat().into();
    if !key.is_empty() {
        key[..].clone_into(previous);
    }
    Ok(key)
}

fn decode_chunk(chunk: impl AsRef<[u8]>) -> impl Iterator<Item = RebuiltLeaf> {
    let mut offset = 0;
    let mut previous_key = Vec::new();
    std::iter::from_fn(move || {
        let mut input = Some(Input::new(&chunk.as_ref()[offset..])).filter(|input| !input.is_empty())?;
        let leaf = decode(&mut input, &mut previous_key).expect("encoded by `push`");
        offset = chunk.as_ref().len() - input.rest().len();
        Some(leaf)
    })
}

fn decode(input: &mut Input<'_>, previous_key: &mut Vec<u8>) -> Result<RebuiltLeaf, DecodeError> {
    let leaf = PageNo(input.varint()?);
    let at = Lsn(input.varint()?);
    let from = input.varint()?;
    let numbers = (from, from + input.varint()?);
    let has_overflow = input.varint()? != 0;
    let is_sparse = input.varint()? != 0;
    let first_key = read_key(input, previous_key)?;
    let last_key = read_key(input, previous_key)?;
    let count = input.varint()?;
    let leaves = (0..count).map(|_| {
        let page = PageNo(input.varint()?);
        Ok(NewLeaf { page, separator: read_key(input, previous_key)?, is_reusable: input.varint()? != 0 })
    });
    let leaves = leaves.collect::<Result<_, DecodeError>>()?;
    let count = input.varint()?;
    let outdated = (0..count).map(|_| Ok(PageNo(input.varint()?))).collect::<Result<_, DecodeError>>()?;
    let records = match input.varint()? {
        0 => None,
        _ => Some(LeafRecords { count: input.varint()? as u32, encoded: input.bytes()?.to_vec() }),
    };
    let replacement = Replacement { leaf, first_key, last_key, records, leaves, outdated, has_overflow, is_sparse };
    Ok(RebuiltLeaf { replacement, at, numbers })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaves_with_long_keys_come_back_from_little_memory() {
        const LEAVES: u64 = 50_000;
        let key = |row: u64| -> Box<[u8]> { [&[7; 1000][..], &row.to_be_bytes()].concat().into() };
        let leaf = |number: u64| {
            let new = |separator| NewLeaf { separator, page: PageNo(LEAVES + number), is_reusable: false };
            let replacement = Replacement {
                leaf: PageNo(number),
                first_key: key(8 * number),
                last_key: key(8 * number + 7),
                records: None,
                leaves: vec![new(Box::default()), new(key(8 * number + 4))],
                outdated: Vec::new(),
                has_overflow: false,
                is_sparse: false,
            };
            RebuiltLeaf { replacement, at: Lsn(1 << 40), numbers: (2 * number, 2 * number + 2) }
        };
        let mut rebuilt = RebuiltLeaves::new(TreeId(PageNo(9)));
        (0..LEAVES).for_each(|number| rebuilt.push(&leaf(number)));
        let bytes: usize = rebuilt.chunks.iter().map(Vec::capacity).sum();
        assert!(rebuilt.chunks.len() > 2 && bytes < 64 * LEAVES as usize, "{bytes} bytes");
        let summary = |RebuiltLeaf { replacement, numbers, .. }| {
            (replacement.first_key, replacement.last_key, replacement.leaves, numbers)
        };
        assert!(rebuilt.into_leaves().map(|(_, leaf)| summary(leaf)).eq((0..LEAVES).map(leaf).map(summary)));
    }
}
