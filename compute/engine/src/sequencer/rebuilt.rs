//! [`RebuiltLeaves`]: a large commit's new leaves for one tree, and the leaves that they replace.
//!
//! A commit of a gigabyte rebuilds more than a hundred thousand leaves; kept encoded they take some fifty bytes
//! each. A leaf that stays in its tree also takes the bytes of its records.

use alluvium_storage::btree::{LeafRecords, Replacement};
use alluvium_storage::bulk::NewLeaf;
use alluvium_storage::varint::{DecodeError, Input, put_bytes, put_varint};
use alluvium_storage::{Lsn, PageNo, TreeId};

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
    encoded: Vec<u8>,
    count: usize,
    edited_leaves: usize,
    linked_pages: usize,
}

impl RebuiltLeaves {
    pub(crate) fn new(tree: TreeId) -> Self {
        Self { tree, encoded: Vec::new(), count: 0, edited_leaves: 0, linked_pages: 0 }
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
        let out = &mut self.encoded;
        put_varint(out, replacement.leaf.0);
        put_varint(out, at.0);
        put_varint(out, numbers.0);
        put_varint(out, numbers.1 - numbers.0);
        put_varint(out, u64::from(replacement.has_overflow));
        put_varint(out, u64::from(replacement.is_sparse));
        put_bytes(out, &replacement.first_key);
        put_bytes(out, &replacement.last_key);
        put_varint(out, replacement.leaves.len() as u64);
        for leaf in &replacement.leaves {
            put_varint(out, leaf.page.0);
            put_bytes(out, &leaf.separator);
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
        self.count += 1;
    }

    /// Returns all rebuilt leaves with their positions.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, RebuiltLeaf)> + '_ {
        let mut input = Input::new(&self.encoded);
        (0..self.count).map(move |position| (position, decode(&mut input).expect("encoded by `push`")))
    }
}

fn decode(input: &mut Input<'_>) -> Result<RebuiltLeaf, DecodeError> {
    let leaf = PageNo(input.varint()?);
    let at = Lsn(input.varint()?);
    let from = input.varint()?;
    let numbers = (from, from + input.varint()?);
    let has_overflow = input.varint()? != 0;
    let is_sparse = input.varint()? != 0;
    let first_key = input.bytes()?.into();
    let last_key = input.bytes()?.into();
    let count = input.varint()?;
    let leaves = (0..count).map(|_| {
        let page = PageNo(input.varint()?);
        Ok(NewLeaf { page, separator: input.bytes()?.into(), is_reusable: input.varint()? != 0 })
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
