//! B+trees over pages.
//!
//! A tree is named by its root page, which never moves: when the root is full its content is pushed down
//! into a new page. Rows live in leaves; internal pages hold truncated separators. There are no sibling
//! pointers and no latches: a reader works at one LSN, at which every page is immutable, and the one
//! writer changes the latest versions.
//!
//! | to … | use |
//! |---|---|
//! | read one row, or many | [`get`], [`seek_many`] |
//! | bring the pages of many keys into memory together | [`load_paths`] |
//! | scan | [`Cursor`] |
//! | guess how many rows there are | [`estimate_rows`] |
//! | find out, outside the sequencer, which pages a change will touch | [`locate()`] |
//! | make sure, inside it, that a change cannot fail half way | [`prepare`] |
//! | change a tree | [`apply_sorted`] |
//! | change a private copy of one leaf | [`write_within_leaf`], [`LeafEdit`] |
//! | put leaves built elsewhere in place of present ones | [`LeafFinder`], [`measure_replacement`], [`replace_leaf`] |
//! | rewrite sparse leaves as fewer | [`plan_packing`], [`measure_packing`], [`pack()`] |
//! | build one from sorted rows | [`crate::bulk`] |
//! | copy one | [`copy_tree`] |
//! | give a dropped one's pages back | [`reclaim_step`] |
//! | verify one | [`visit_tree`], [`SpaceCheck`] |
//!
//! Errors of an implementation of [`PageReader`] pass through; those of trees themselves are [`TreeError`].

mod access;
mod append;
mod check;
mod copy;
mod cursor;
mod leaf_edit;
mod leaf_finder;
mod leaf_rows;
mod leaf_run;
mod leaves;
mod load_paths;
mod locate;
mod merge;
mod overflow;
mod pack;
#[cfg(test)]
mod pack_tests;
mod prepare;
mod read;
mod read_ahead;
mod reclaim;
mod replace;
mod scout;
#[cfg(test)]
mod scout_tests;
mod seek;
#[cfg(test)]
mod size_tests;
mod space;
mod split;
#[cfg(test)]
mod tests;
mod write;

pub use access::{PageReader, PageWriter, TreeError};
pub use check::{TreeReport, TreeSummary, TreeVisitor, check_tree, visit_dropped_tree, visit_tree};
pub use copy::{copy_tree, is_single_page};
pub use cursor::Cursor;
pub use leaf_edit::{LeafEdit, LeafRecords};
pub use leaf_finder::{LeafAt, LeafFinder};
pub use leaf_rows::LeafRows;
pub use leaf_run::write_within_leaf;
pub use leaves::{PageVisitor, Spread, SpreadVisitor, leaves, spread_leaves};
pub use load_paths::{Depth, load_paths};
pub use locate::{LeafRun, Location, locate};
pub(crate) use overflow::collect_overflow;
pub use overflow::{free_overflow, write_overflow, write_overflow_to};
pub use pack::{Effort, Packing, PackingStep, measure_packing, pack, plan_packing};
pub(crate) use prepare::is_inline;
pub use prepare::{Located, Prepared, check_limits, prepare, prepare_located};
pub use read::{Value, estimate_pages, estimate_rows, get, read_overflow};
pub(crate) use read::{check_child, check_root};
pub use read_ahead::MAX_LEAVES_AHEAD;
pub use reclaim::{Reclaimed, reclaim_step};
pub use replace::{
    Replacement, ReplacementNeeds, count_inner_pages, count_leaves, finish_replacing, measure_replacement, replace_leaf,
};
pub use scout::LongScans;
pub use seek::{SeekVisitor, encloses, seek_many};
pub use space::{PageSet, SpaceCheck, check_space};
pub(crate) use split::separator_len;
pub use write::{apply_sorted, apply_sorted_afresh, write_sorted};

/// Longest value: the longest row that SQL offers, and some room for its encoding.
pub const MAX_VALUE_BYTES: usize = (256 << 20) + (64 << 10);
