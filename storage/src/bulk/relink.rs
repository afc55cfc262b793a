//! Links any number of prebuilt leaves into a tree by path copying.
//!
//! ```text
//!   root ──► upper pages ──► parent with replaced leaves ──► leaves       all of these get new pages
//!                       └──► other parent ──► leaves                      linked as it is, without being read
//! ```
//!
//! [`replace_leaf`](crate::btree::replace_leaf) changes the parents in place, so all of them must be in memory at once, and their
//! records must fit into one batch. Here the new inner pages are written beforehand, like those of a bulk load. The commit is left
//! with one record, which replaces the contents of the root. See Rodeh, *B-trees, Shadowing, and Clones* (2008).

use std::iter::Peekable;

use super::inner::InnerBuilder;
use super::{BulkSink, BulkTree, Discarded};
use crate::btree::{PageReader, Replacement, TreeError, check_child, check_root};
use crate::ids::{PageNo, TreeId};
use crate::page::{FLAG_OVERFLOW, Page};

/// The number of parents that are loaded together.
const LOADED_PARENTS: usize = 64;

/// A tree with its replacements linked in.
#[derive(Debug)]
pub struct Relinked {
    /// The new contents of the root. They are valid only if `misplaced` is empty.
    pub root: BulkTree,
    /// The pages that were copied. The new root may be attached only while none of them, and no replaced leaf, has changed.
    pub copied: Vec<PageNo>,
    /// The positions of the replacements whose keys no longer belong to exactly their leaves, in ascending order.
    pub misplaced: Vec<usize>,
}

/// Builds the inner pages that `tree` has after the replacements, which come in key order with their positions. The pages that the
/// tree no longer needs are added to `discarded`. The [records](Replacement::records) of the replacements are left to the caller.
pub fn relink<R, S, E>(
    reader: &R,
    sink: &mut S,
    tree: TreeId,
    replacements: impl Iterator<Item = (usize, Replacement)>,
    discarded: &mut Discarded,
) -> Result<Relinked, E>
where
    R: PageReader,
    S: BulkSink,
    E: From<R::Error> + From<S::Error> + From<TreeError>,
{
    let root = reader.page_owned(tree.0)?;
    check_root(&root, tree)?;
    let mut walk = Walk {
        sink,
        tree,
        discarded,
        builder: InnerBuilder::new(tree),
        flags: root.flags(),
        copied: vec![tree.0],
        misplaced: Vec::new(),
    };
    let whole = Child { page: tree.0, lower: Vec::new(), upper: None };
    let mut replacements = replacements.peekable();
    match root.level() {
        0 => walk.leaves(&[whole], &replacements.collect::<Vec<_>>())?,
        1 => walk.leaves(&children(&root, &whole), &replacements.collect::<Vec<_>>())?,
        _ => walk.upper::<R, E>(reader, &root, &whole, &mut replacements)?,
    }
    let Walk { sink, builder, flags, copied, misplaced, .. } = walk;
    Ok(Relinked { root: builder.finish(sink, flags)?, copied, misplaced })
}

/// A page with the range of its keys.
struct Child {
    page: PageNo,
    lower: Vec<u8>,
    /// The exclusive upper end, if there is one.
    upper: Option<Vec<u8>>,
}

impl Child {
    fn is_below_upper(&self, key: &[u8]) -> bool {
        self.upper.as_deref().is_none_or(|upper| key < upper)
    }

    /// Removes and returns the leading replacements that begin within the page's range.
    fn take_own<'r>(&self, replacements: &mut &'r [(usize, Replacement)]) -> &'r [(usize, Replacement)] {
        let count = replacements.partition_point(|(_, replacement)| self.is_below_upper(&replacement.first_key));
        let (own, later) = replacements.split_at(count);
        *replacements = later;
        own
    }
}

/// Returns the children of an inner page, whose own range is that of `own`.
fn children(page: &Page, own: &Child) -> Vec<Child> {
    let key = |slot: usize| {
        let mut key = Vec::new();
        page.read_key(slot, &mut key);
        key
    };
    let child = |slot: usize| Child {
        page: page.child(slot),
        lower: if slot == 0 { own.lower.clone() } else { key(slot) },
        upper: if slot + 1 == page.slot_count() { own.upper.clone() } else { Some(key(slot + 1)) },
    };
    (0..page.slot_count()).map(child).collect()
}

/// The state of a walk over the old tree in key order.
struct Walk<'a, S> {
    sink: &'a mut S,
    tree: TreeId,
    discarded: &'a mut Discarded,
    builder: InnerBuilder,
    flags: u8,
    copied: Vec<PageNo>,
    misplaced: Vec<usize>,
}

impl<S: BulkSink> Walk<'_, S> {
    /// Copies the subtree of a page above the parents of leaves.
    fn upper<R, E>(
        &mut self,
        reader: &R,
        page: &Page,
        own: &Child,
        replacements: &mut Peekable<impl Iterator<Item = (usize, Replacement)>>,
    ) -> Result<(), E>
    where
        R: PageReader,
        E: From<R::Error> + From<S::Error> + From<TreeError>,
    {
        for group in children(page, own).chunks(LOADED_PARENTS) {
            if page.level() == 2 {
                let last = group.last().expect("a group is not empty");
                let next = || replacements.next_if(|(_, replacement)| last.is_below_upper(&replacement.first_key));
                self.parents::<R, E>(reader, group, &std::iter::from_fn(next).collect::<Vec<_>>())?;
                continue;
            }
            reader.load(&group.iter().map(|child| child.page).collect::<Vec<_>>())?;
            for child in group {
                let content = self.open::<R, E>(reader, child.page, page.level())?;
                self.upper::<R, E>(reader, &content, child, replacements)?;
            }
        }
        Ok(())
    }

    /// Copies those of some consecutive parents that have replacements, and links the others.
    fn parents<R, E>(&mut self, reader: &R, parents: &[Child], mut rest: &[(usize, Replacement)]) -> Result<(), E>
    where
        R: PageReader,
        E: From<R::Error> + From<S::Error> + From<TreeError>,
    {
        let parents: Vec<_> = parents.iter().map(|parent| (parent, parent.take_own(&mut rest))).collect();
        let affected = parents.iter().filter(|(_, own)| !own.is_empty());
        reader.load(&affected.map(|(parent, _)| parent.page).collect::<Vec<_>>())?;
        for (parent, own) in parents {
            if own.is_empty() {
                self.builder.link(self.sink, 1, &parent.lower, parent.page)?;
            } else {
                let content = self.open::<R, E>(reader, parent.page, 2)?;
                self.leaves(&children(&content, parent), own)?;
            }
        }
        Ok(())
    }

    /// Reads an inner page in order to copy it.
    fn open<R, E>(&mut self, reader: &R, page: PageNo, parent_level: u8) -> Result<R::Owned, E>
    where
        R: PageReader,
        E: From<R::Error> + From<S::Error> + From<TreeError>,
    {
        let content = reader.page_owned(page)?;
        check_child(&content, self.tree, page, parent_level)?;
        self.copied.push(page);
        self.discarded.push(self.sink, page)?;
        Ok(content)
    }

    /// Links some consecutive leaves, or their replacements.
    fn leaves(&mut self, leaves: &[Child], mut rest: &[(usize, Replacement)]) -> Result<(), S::Error> {
        for leaf in leaves {
            match leaf.take_own(&mut rest) {
                [] => self.builder.link(self.sink, 0, &leaf.lower, leaf.page)?,
                [(_, own)] if own.leaf == leaf.page && leaf.is_below_upper(&own.last_key) => self.replace(leaf, own)?,
                // Another commit has split, merged or removed a leaf since the replacements were built.
                others => self.misplaced.extend(others.iter().map(|(position, _)| position)),
            }
        }
        assert!(rest.is_empty(), "{} replacements lie beyond their parent", rest.len());
        Ok(())
    }

    fn replace(&mut self, leaf: &Child, replacement: &Replacement) -> Result<(), S::Error> {
        if replacement.has_overflow {
            self.flags |= FLAG_OVERFLOW;
        }
        replacement.outdated.iter().try_for_each(|page| self.discarded.push(self.sink, *page))?;
        if replacement.records.is_some() {
            return self.builder.link(self.sink, 0, &leaf.lower, leaf.page);
        }
        // A root keeps its page, because that number is the tree's identity.
        if leaf.page != self.tree.0 {
            self.discarded.push(self.sink, leaf.page)?;
        }
        for (number, new) in replacement.leaves.iter().enumerate() {
            let lower = if number == 0 { &leaf.lower[..] } else { &new.separator[..] };
            self.builder.link(self.sink, 0, lower, new.page)?;
        }
        Ok(())
    }
}
