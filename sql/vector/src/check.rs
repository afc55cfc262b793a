//! The check of an index's invariant, in one snapshot.
//!
//! Rows are compared with their entries, and cells with each other. Every posting must be named by a place and every place must
//! name a posting, so neither can be left over.

use std::collections::BTreeMap;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyRange, Statement};
use alluvium_base::supervision;

use crate::cells::{Cache, Cells};
use crate::format::keys::{self, CENTRE, FIRST_BLOCK, Kind, ROOT, STATE, TOTALS};
use crate::format::{Pending, Place, Prefix, Slot, Spot, State, posting};
use crate::index::Point;
use crate::{Row, Rows, STEP_ROWS, VectorIndex};

/// The maximum memory of the cached cell parts.
const CACHE_BYTES: usize = 16 << 20;

impl VectorIndex {
    /// Checks the index against all rows of its table, and calls `found` with each problem. An error of `found` ends the check,
    /// and so does XX001 for a value that cannot be decoded. The keys of pending rows are held in memory.
    pub fn check(
        &self,
        statement: &Statement,
        rows: &mut dyn Rows,
        found: &mut dyn FnMut(String) -> Result<()>,
    ) -> Result<()> {
        let cache = Cache::new(Prefix::of(&[]));
        let mut checker = Checker { index: self, statement, found, pending: BTreeMap::new(), cache };
        checker.check_pending()?;
        checker.check_cells()?;
        checker.check_places()?;
        checker.check_loose()?;
        checker.check_rows(rows)
    }
}

struct Checker<'a> {
    index: &'a VectorIndex,
    statement: &'a Statement,
    found: &'a mut dyn FnMut(String) -> Result<()>,
    /// For each row key, the numbers of the row's pending entries (changes that await placement in the index).
    pending: BTreeMap<Vec<u8>, Vec<u64>>,
    /// The cached cells of the most recently used prefix.
    cache: Cache,
}

/// Formats a row's key for a message.
fn shown(key: &[u8]) -> String {
    key.iter().take(32).fold("\\x".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

impl Checker<'_> {
    fn require(&mut self, holds: bool, problem: impl FnOnce() -> String) -> Result<()> {
        supervision::poll()?;
        if holds { Ok(()) } else { (self.found)(problem()) }
    }

    fn scan(&self, kind: Kind) -> Result<Box<dyn Cursor>> {
        self.statement.scan(self.index.tree, kind.range(), Direction::Forward)
    }

    fn cells(&mut self, prefix: &Prefix) -> Cells<'_> {
        if self.cache.prefix != *prefix || self.cache.memory_bytes() > CACHE_BYTES {
            self.cache = Cache::new(prefix.clone());
        }
        Cells { index: self.index, statement: Some(self.statement), cache: &mut self.cache }
    }

    fn place(&self, row: &[u8]) -> Result<Option<Place>> {
        self.index.place(self.statement, row)
    }

    fn check_pending(&mut self) -> Result<()> {
        let header = self.index.header(self.statement)?;
        let mut entries = self.scan(Kind::Pending)?;
        let mut marks = Vec::new();
        while entries.advance()? {
            let damaged = || self.index.damaged("pending entry");
            let number = keys::split_pending(entries.key()).ok_or_else(damaged)?;
            if entries.value().is_empty() {
                marks.push(number);
                continue;
            }
            let entry = Pending::decode(entries.value(), self.index.width()).ok_or_else(damaged)?;
            self.pending.entry(entry.key().to_vec()).or_default().push(number);
            let has_anchor = !matches!(entry, Pending::Coded { anchor, .. } if anchor > header.anchor);
            self.require(has_anchor, || format!("pending entry {number} has an unknown anchor"))?;
        }
        let has_header = self.statement.get(self.index.tree, keys::HEADER)?.is_some();
        let is_marked = marks == Vec::from_iter(has_header.then_some(header.mark));
        self.require(is_marked, || format!("the mark of pending entry {} is missing or repeated", header.mark))?;
        (1..=header.anchor).try_for_each(|anchor| self.index.anchor(self.statement, anchor).map(drop))
    }

    fn check_cells(&mut self) -> Result<()> {
        let mut parts = self.scan(Kind::Cell)?;
        let mut counted: Option<(Prefix, u32)> = None;
        while parts.advance()? {
            let (prefix, cell, part) = keys::split_part(parts.key()).ok_or_else(|| self.index.damaged("key"))?;
            if let Some((done, leaves)) = counted.take_if(|(current, _)| *current != prefix) {
                self.check_totals(&done, leaves)?;
            }
            let leaves = &mut counted.get_or_insert_with(|| (prefix.clone(), 0)).1;
            let Some(state) = self.cells(&prefix).find_state(cell)? else {
                self.require((cell, part) == (TOTALS, 0), || format!("cell {cell} has no state"))?;
                continue;
            };
            match part {
                CENTRE => {}
                STATE => {
                    *leaves += u32::from(state.level == 0 && cell != ROOT);
                    self.check_cell(&prefix, cell, &state)?;
                }
                _ => self.check_block(&prefix, Slot { cell, part }, &state, parts.value())?,
            }
        }
        counted.map_or(Ok(()), |(prefix, leaves)| self.check_totals(&prefix, leaves))
    }

    fn check_totals(&mut self, prefix: &Prefix, leaves: u32) -> Result<()> {
        let stored = self.cells(prefix).totals()?.leaves;
        self.require(stored == leaves, || format!("{leaves} leaves are counted as {stored}"))
    }

    fn check_cell(&mut self, prefix: &Prefix, cell: u32, state: &State) -> Result<()> {
        let mut cells = self.cells(prefix);
        let centre = cells.centre(cell)?.to_vec();
        let members = cells.members(cell)?;
        let key = cell.to_be_bytes();
        let is_attached = cell == ROOT
            || cell <= cells.totals()?.last_cell
                && cells.find_state(state.parent.cell)?.is_some_and(|parent| parent.level == state.level + 1)
                && cells.has_posting(state.parent, &key, &centre)?;
        self.require(is_attached, || format!("cell {cell} has no matching posting in its parent"))?;
        let is_counted = members.len() == state.postings && (state.level == 0 || state.postings > 0);
        self.require(is_counted, || {
            format!("cell {cell} has {} postings, and counts {}", members.len(), state.postings)
        })?;
        self.require(members.is_sorted_by(|a, b| a < b), || format!("cell {cell} has a posting twice"))
    }

    fn check_block(&mut self, prefix: &Prefix, slot: Slot, state: &State, block: &[u8]) -> Result<()> {
        let fill = state.fills.get((slot.part - FIRST_BLOCK) as usize);
        let cell = slot.cell;
        self.require(fill == Some(&(block.len() as u32)), || {
            format!("cell {cell} has a block of another size than it counts")
        })?;
        for (key, _) in posting::list(block, self.index.width()).ok_or_else(|| self.index.damaged("block"))? {
            let is_named = if state.level == 0 {
                let names = |spot: &Spot| matches!(spot, Spot::Cells(slots) if slots.contains(&slot));
                self.place(key)?.is_some_and(|place| place.prefix == *prefix && names(&place.spot))
            } else {
                let child = posting::child(key).ok_or_else(|| self.index.damaged("block"))?;
                self.cells(prefix).find_state(child)?.is_some_and(|child| child.parent == slot)
            };
            self.require(is_named, || format!("cell {cell} has a stray posting of {}", shown(key)))?;
        }
        Ok(())
    }

    fn check_places(&mut self) -> Result<()> {
        let mut places = self.scan(Kind::Place)?;
        let tree = self.index.tree;
        while places.advance()? {
            let place = Place::decode(places.key(), places.value());
            let (Place { prefix, spot }, row) = place.ok_or_else(|| self.index.damaged("place of a row"))?;
            let has_row = self.pending.contains_key(row) || self.statement.get(self.index.table, row)?.is_some();
            self.require(has_row, || format!("row {} has entries, and does not exist", shown(row)))?;
            let mut has_entries = true;
            match spot {
                Spot::Loose(loose) => {
                    has_entries = self.statement.get(tree, &keys::loose(&prefix, loose, row))?.is_some()
                }
                Spot::Cells(slots) => {
                    for Slot { cell, part } in slots {
                        let block = self.statement.get(tree, &keys::part(&prefix, cell, part))?.unwrap_or_default();
                        has_entries &= posting::find(&block, row, self.index.width()).is_some();
                    }
                }
            }
            self.require(has_entries, || format!("row {} lacks an entry that its place names", shown(row)))?;
        }
        Ok(())
    }

    fn check_loose(&mut self) -> Result<()> {
        let mut entries = self.scan(Kind::Loose)?;
        while entries.advance()? {
            let row = entries.value();
            let is_named = match self.place(row)? {
                Some(Place { prefix, spot: Spot::Loose(loose) }) => keys::loose(&prefix, loose, row) == entries.key(),
                _ => false,
            };
            self.require(is_named, || format!("row {} has a stray entry", shown(row)))?;
        }
        Ok(())
    }

    fn check_rows(&mut self, rows: &mut dyn Rows) -> Result<()> {
        let mut table = self.statement.scan(self.index.table, KeyRange::ALL, Direction::Forward)?;
        let mut has_more = true;
        while has_more {
            let mut batch = Vec::new();
            while has_more && batch.len() < STEP_ROWS {
                has_more = table.advance()?;
                batch.extend(has_more.then(|| table.key().to_vec()));
            }
            rows.load(self.statement, &batch.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
            for key in batch {
                let is_right = match rows.read(self.statement, &key)? {
                    Row::Absent => self.pending.contains_key(&key) || self.place(&key)?.is_none(),
                    Row::Failed(_) => self.pending.contains_key(&key) || self.place(&key)?.is_some(),
                    Row::Present(value) => {
                        let (prefix, point) = self.index.locate(&value)?;
                        self.is_pending(&key, &prefix, &point)? || self.is_placed(&key, &prefix, &point)?
                    }
                };
                self.require(is_right, || format!("the entries of row {} do not match its value", shown(&key)))?;
            }
        }
        Ok(())
    }

    /// Returns whether one of a row's pending entries (changes that await placement in the index) has this prefix and
    /// vector.
    fn is_pending(&self, key: &[u8], prefix: &Prefix, point: &Point) -> Result<bool> {
        let prefix = prefix.as_bytes();
        for number in self.pending.get(key).into_iter().flatten().rev() {
            let stored = self.statement.get(self.index.tree, &keys::pending(*number))?.unwrap_or_default();
            let is_same = match (Pending::decode(&stored, self.index.width()), point) {
                (Some(entry), Point::Loose(loose)) => entry == Pending::Loose { prefix, loose: *loose, key },
                (Some(entry @ Pending::Coded { anchor, .. }), Point::Coded(point)) => {
                    let posting = &posting::encode(key, point, &self.index.anchor(self.statement, anchor)?);
                    entry == Pending::Coded { prefix, anchor, key, posting }
                }
                _ => false,
            };
            if is_same {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether a row's recorded location and its index entries match this prefix and vector.
    fn is_placed(&mut self, key: &[u8], prefix: &Prefix, point: &Point) -> Result<bool> {
        match (self.place(key)?.filter(|place| place.prefix == *prefix).map(|place| place.spot), point) {
            (Some(Spot::Loose(placed)), Point::Loose(loose)) => Ok(placed == *loose),
            (Some(Spot::Cells(slots)), Point::Coded(point)) => slots
                .into_iter()
                .try_fold(true, |all, slot| Ok(all && self.cells(prefix).has_posting(slot, key, point)?)),
            _ => Ok(false),
        }
    }
}
