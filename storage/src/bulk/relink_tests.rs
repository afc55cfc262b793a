//! Path copying against a map, and the pages that it reads of a tree of a terabyte.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

use proptest::prelude::*;

use super::tests::{build, check};
use super::*;
use crate::btree::{
    LeafFinder, PageReader, PageWriter, Reclaimed, Replacement, leaves, reclaim_step, spread_leaves, write_sorted,
};
use crate::page::PAGE_SIZE_BYTES;
use crate::testing::MemoryPages;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;
type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Returns a key that neighbours share with it for 600 bytes, so that separators are long and a few rows make a tall tree.
fn key(row: u32) -> Vec<u8> {
    [&(row / 20).to_be_bytes()[..], &[7; 600], &row.to_be_bytes()].concat()
}

/// A copy of all pages, which can be read while new pages are written.
struct Frozen(BTreeMap<PageNo, Box<Page>>);

impl Frozen {
    fn of(pages: &MemoryPages) -> Frozen {
        Frozen(pages.iter().map(|(number, page)| (number, Box::new(page.clone()))).collect())
    }
}

impl PageReader for Frozen {
    type Error = TreeError;
    type Ref<'a> = &'a Page;
    type Owned = Box<Page>;

    fn page(&self, page: PageNo) -> Result<&Page, TreeError> {
        Ok(&self.0[&page])
    }

    fn page_owned(&self, page: PageNo) -> Result<Box<Page>, TreeError> {
        Ok(self.0[&page].clone())
    }
}

fn replacements(pages: &mut MemoryPages, tree: TreeId, writes: &Writes) -> Result<Vec<Replacement>, TreeError> {
    let reader = Frozen::of(pages);
    let mut writes = writes.iter().peekable();
    let mut replacements = Vec::new();
    while let Some((first, _)) = writes.peek() {
        let leaf = LeafFinder::default().find(&reader, tree, first)?;
        let upper = leaf.upper.clone();
        let mut rebuilder = LeafRebuilder::new(tree, leaf, (replacements.len() % 2) as f64);
        while let Some((key, value)) = writes.next_if(|(key, _)| upper.as_ref().is_none_or(|upper| *key < upper)) {
            rebuilder.push::<_, _, TreeError>(&reader, pages, key, value.as_deref())?;
        }
        replacements.push(rebuilder.finish(pages)?);
    }
    Ok(replacements)
}

fn relinked(pages: &mut MemoryPages, tree: TreeId, all: &[Replacement]) -> Result<(Relinked, TreeId), TreeError> {
    let reader = Frozen::of(pages);
    let mut discarded = Discarded::new(pages)?;
    let relinked = relink::<_, _, TreeError>(&reader, pages, tree, all.iter().cloned().enumerate(), &mut discarded)?;
    Ok((relinked, discarded.finish(pages)?))
}

fn write_by_relinking(pages: &mut MemoryPages, tree: TreeId, writes: &Writes) -> Result<(), TreeError> {
    let replacements = replacements(pages, tree, writes)?;
    let (relinked, discarded) = relinked(pages, tree, &replacements)?;
    assert!(relinked.misplaced.is_empty());
    pages.apply(tree.0, &relinked.root.attach_op())?;
    for replacement in &replacements {
        let mut records = replacement.records.iter().flat_map(|records| records.iter());
        records.try_for_each(|record| pages.apply(replacement.leaf, &record.op))?;
    }
    while reclaim_step(pages, discarded, 50)? != Reclaimed::All {}
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn relinking_gives_the_rows_and_frees_every_old_page(
        count in prop_oneof![0..5u32, 20..100u32, 1500..2500u32],
        rounds in proptest::collection::vec(
            proptest::collection::vec((0..5000u32, 1..3000u32, 1..60usize, prop_oneof![Just(0usize), Just(900), Just(5000)]), 1..4),
            1..3,
        ),
    ) {
        let mut rows: Rows = (0..count).map(|row| (key(2 * row), vec![1; 1000])).collect();
        let (mut pages, tree) = build(&rows, 90);
        for stretches in rounds {
            let mut writes = Writes::new();
            for (first, length, step, value_bytes) in stretches {
                // Deletions are dense, so that they remove whole parents.
                let step = if value_bytes == 0 { 1 } else { step };
                let value = (value_bytes > 0).then(|| vec![2; value_bytes]);
                writes.extend((first.saturating_sub(500)..first + length).step_by(step).map(|row| (key(row), value.clone())));
            }
            pages.commit(|pages| write_by_relinking(pages, tree, &writes)).unwrap();
            for (key, value) in writes {
                match value {
                    Some(value) => rows.insert(key, value),
                    None => rows.remove(&key),
                };
            }
            check(&pages, tree, &rows);
        }
    }
}

#[test]
fn a_replacement_whose_leaf_was_split_is_misplaced() {
    let rows: Rows = (0..400).map(|row| (key(10 * row), vec![1; 1000])).collect();
    let (mut pages, tree) = build(&rows, 100);
    let mut misplaced = Vec::new();
    let work = |pages: &mut MemoryPages| {
        let writes = [0, 30, 3000].map(|row| (key(row), Some(vec![2; 10])));
        let replacements = replacements(pages, tree, &writes.into())?;
        (1..30).try_for_each(|row| write_sorted(pages, tree, [(&key(row)[..], Some(&[3; 1000][..]))]))?;
        misplaced = relinked(pages, tree, &replacements)?.0.misplaced;
        Ok(())
    };
    pages.commit(work).unwrap();
    assert_eq!(misplaced, [0]);
}

/// A tree of a terabyte, whose inner pages are made when they are read. A page's number holds its level and its first leaf.
struct Terabyte {
    reads: Cell<usize>,
}

const LEAVES: u32 = ((1u64 << 40) / PAGE_SIZE_BYTES as u64) as u32;
const FANOUT_BITS: u32 = 8;
const ROOT_LEVEL: u32 = 4;
const TREE: TreeId = TreeId(number_of(ROOT_LEVEL, 0));

const fn number_of(level: u32, first_leaf: u32) -> PageNo {
    PageNo((level as u64) << 32 | first_leaf as u64)
}

impl PageReader for Terabyte {
    type Error = TreeError;
    type Ref<'a> = Box<Page>;
    type Owned = Box<Page>;

    fn page(&self, page: PageNo) -> Result<Box<Page>, TreeError> {
        self.reads.set(self.reads.get() + 1);
        let level = (page.0 >> 32) as u32;
        assert!(level > 0, "leaf {page} is read");
        let firsts = (page.0 as u32..LEAVES).step_by(1 << (FANOUT_BITS * (level - 1))).take(1 << FANOUT_BITS);
        let mut content = Level::new(level as u8);
        firsts.for_each(|first| {
            content.builder.push(&first.to_be_bytes(), &number_of(level - 1, first).0.to_le_bytes(), false)
        });
        content.page(TREE)
    }

    fn page_owned(&self, page: PageNo) -> Result<Box<Page>, TreeError> {
        self.page(page)
    }
}

/// A sink that only counts its pages.
struct Counted(u64);

impl BulkSink for Counted {
    type Error = TreeError;

    fn allocate(&mut self) -> Result<PageNo, TreeError> {
        self.0 += 1;
        Ok(PageNo(5 << 32 | self.0))
    }

    fn write(&mut self, _: PageNo, _: &RedoOp<'_>) -> Result<(), TreeError> {
        Ok(())
    }
}

#[test]
fn a_commit_all_over_a_terabyte_reads_and_writes_only_its_paths() {
    const REPLACED: usize = 512;
    let replacement = |leaf: u32| Replacement {
        leaf: number_of(0, leaf),
        first_key: leaf.to_be_bytes().into(),
        last_key: leaf.to_be_bytes().into(),
        records: None,
        leaves: vec![NewLeaf { separator: Box::default(), page: number_of(6, leaf), is_reusable: false }],
        outdated: Vec::new(),
        has_overflow: false,
        is_sparse: false,
    };
    let replacements = (77..LEAVES).step_by(LEAVES as usize / REPLACED).map(replacement).enumerate();
    let reader = Terabyte { reads: Cell::new(0) };
    let mut sink = Counted(0);
    let mut discarded = Discarded::new(&mut sink).unwrap();
    let relinked = relink::<_, _, TreeError>(&reader, &mut sink, TREE, replacements, &mut discarded).unwrap();
    let upper_pages = 1 + (LEAVES >> (3 * FANOUT_BITS)) as usize + (LEAVES >> (2 * FANOUT_BITS)) as usize;
    assert!(relinked.misplaced.is_empty());
    assert_eq!([reader.reads.get(), relinked.copied.len()], [upper_pages + REPLACED; 2]);
    assert!(sink.0 as usize <= upper_pages + REPLACED, "{} pages were written", sink.0);
}

#[test]
fn the_leaves_of_a_terabyte_are_listed_from_any_key() {
    let reader = Terabyte { reads: Cell::new(0) };
    let first = LEAVES / 2 - 300;
    let mut found = Vec::new();
    let mut collect = |page: PageNo, lower: &[u8]| {
        found.push((page, lower.to_vec()));
        if found.len() < 600 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    leaves(&reader, TREE, &[&first.to_be_bytes()[..], b"within"].concat(), &mut collect).unwrap();
    let expected = (first..first + 600).map(|leaf| (number_of(0, leaf), leaf.to_be_bytes().to_vec()));
    assert!(found.into_iter().eq(expected));
    assert!(reader.reads.get() < 10, "{} pages were read", reader.reads.get());
}

#[test]
fn a_sample_of_a_terabyte_reads_few_of_its_parents() {
    let reader = Terabyte { reads: Cell::new(0) };
    let mut candidates = 0;
    let mut parents = 0;
    let mut count = |spread: crate::btree::Spread, _: &[u8], _: Option<&[u8]>| {
        candidates += 1;
        parents = spread.parents;
    };
    spread_leaves(&reader, TREE, 100, &mut count).unwrap();
    assert_eq!((parents, candidates), (u64::from(LEAVES >> FANOUT_BITS), 100 << FANOUT_BITS));
    // The pages above the parents are read twice. They are a 256th of the parents.
    assert!((reader.reads.get() as u64) < parents / 100, "{} pages were read", reader.reads.get());
}
