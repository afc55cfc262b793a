//! Draining pending entries, and giving a row the postings of its present value.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Cursor, Direction, KeyBatch};
use alluvium_base::supervision;
use bytes::Bytes;

use super::{STEP_ROWS, Step, Stepper};
use crate::Row;
use crate::format::keys::{self, Kind, ROOT};
use crate::format::{Pending, Place, Prefix, Slot, Spot};
use crate::index::Point;
use crate::math::Points;

/// The present value of a row; `None` if it does not belong in the index.
pub(super) type Located = Option<(Prefix, Point)>;

impl Stepper<'_> {
    /// Moves one batch of pending rows into clusters. Batches in which every row fails are skipped.
    pub(super) fn drain(&mut self) -> Result<Step> {
        let mut entries = self.statement.scan(self.index.tree, Kind::Pending.range(), Direction::Forward)?;
        let mut failure = None;
        loop {
            let batch = self.next_batch(&mut *entries)?;
            if batch.is_empty() {
                return Ok(failure.map_or(Step::Idle, Step::Stuck));
            }
            let keys: Vec<&[u8]> = batch.keys().map(Vec::as_slice).collect();
            let mut rows = Vec::new();
            let mut drained = Vec::new();
            for ((key, numbers), row) in batch.iter().zip(self.read_rows(&keys)?) {
                match row {
                    Ok(located) => {
                        rows.push((key.as_slice(), located));
                        drained.extend_from_slice(numbers);
                    }
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
            if !rows.is_empty() {
                let shrunk = self.place_all(&rows, None)?;
                self.review_leaves(&shrunk)?;
                self.delete_entries(&drained);
                return Ok(Step::Placed { rows: drained.len() });
            }
        }
    }

    /// Reads the next batch of pending entries (changed rows that await placement), and returns their numbers grouped
    /// by row key.
    fn next_batch(&self, entries: &mut dyn Cursor) -> Result<BTreeMap<Vec<u8>, Vec<u64>>> {
        let mut batch = BTreeMap::<Vec<u8>, Vec<u64>>::new();
        let mut count = 0;
        while count < STEP_ROWS && entries.advance()? {
            if !entries.value().is_empty() {
                let entry =
                    keys::split_pending(entries.key()).zip(Pending::decode(entries.value(), self.index.width()));
                let (number, entry) = entry.ok_or_else(|| self.index.damaged("pending entry"))?;
                batch.entry(entry.key().to_vec()).or_default().push(number);
                count += 1;
            }
        }
        Ok(batch)
    }

    fn delete_entries(&mut self, numbers: &[u64]) {
        for number in numbers {
            self.writes.insert(keys::pending(*number).to_vec(), None);
        }
        if let Some(&greatest) = numbers.iter().max().filter(|greatest| **greatest > self.header.mark) {
            let old = std::mem::replace(&mut self.header.mark, greatest);
            self.writes.insert(keys::pending(old).to_vec(), None);
            self.writes.insert(keys::pending(greatest).to_vec(), Some(Bytes::new()));
        }
    }

    /// Deletes the leaves that have become empty, and marks those that have become too large or too small.
    fn review_leaves(&mut self, shrunk: &BTreeSet<(Prefix, u32)>) -> Result<()> {
        for prefix in self.caches.keys().cloned().collect::<Vec<_>>() {
            self.cells(&prefix).delete_empty_leaves()?;
            for cell in self.cells(&prefix).changed_cells() {
                let mut cells = self.cells(&prefix);
                let state = cells.state(cell)?;
                if state.postings > state.limit || shrunk.contains(&(prefix.clone(), cell)) && cells.is_due(cell)? {
                    self.mark_due(&prefix, cell);
                }
            }
        }
        Ok(())
    }

    /// The present values of rows, whose keys ascend. The inner error is that of a row that fails.
    pub(super) fn read_rows(&mut self, keys: &[&[u8]]) -> Result<Vec<Result<Located, SqlError>>> {
        self.rows.load(self.statement, keys)?;
        let read = |key: &&[u8]| {
            supervision::poll()?;
            Ok(match self.rows.read(self.statement, key)? {
                Row::Absent => Ok(None),
                Row::Present(value) => self.index.locate(&value).map(Some),
                Row::Failed(error) => Err(error),
            })
        };
        keys.iter().map(read).collect()
    }

    /// Assigns clusters to rows that this maintenance step has not placed yet. `gone` is a leaf cluster that the step
    /// has deleted. Returns the leaves that lost an entry.
    pub(super) fn place_all(
        &mut self,
        rows: &[(&[u8], Located)],
        gone: Option<(&Prefix, u32)>,
    ) -> Result<BTreeSet<(Prefix, u32)>> {
        let mut batch = KeyBatch::default();
        rows.iter().for_each(|(key, _)| batch.push(self.index.tree, &keys::place(key)));
        self.statement.load(&batch)?;
        self.create_roots(rows)?;
        let mut shrunk = BTreeSet::new();
        for (key, located) in rows {
            supervision::poll()?;
            let old = self.index.place(self.statement, key)?;
            let slots = |place: &Place| match &place.spot {
                Spot::Cells(slots) => {
                    slots.iter().copied().filter(|slot| gone != Some((&place.prefix, slot.cell))).collect()
                }
                Spot::Loose(_) => Vec::new(),
            };
            let mut stale = old.as_ref().map(|old| (&old.prefix, slots(old)));
            let mut kept = Vec::new();
            let new = match located {
                None => None,
                Some((prefix, point)) => {
                    let same_prefix = stale.as_mut().filter(|(old, _)| *old == prefix);
                    let reusable = same_prefix.map_or(&mut kept, |(_, slots)| slots);
                    Some((prefix, point, self.plan_postings(prefix, key, point, reusable)?))
                }
            };
            if let Some((prefix, slots)) = stale {
                for slot in slots {
                    self.cells(prefix).remove(slot, key)?;
                    shrunk.insert((prefix.clone(), slot.cell));
                }
            }
            let new = new.map(|(prefix, point, postings)| self.add_postings(prefix, point, postings)).transpose()?;
            self.set_place(key, old, new);
        }
        Ok(shrunk)
    }

    /// Creates a root cluster for each prefix (a value of the leading columns) that has none. Its centre is the mean of
    /// the prefix's first rows.
    fn create_roots(&mut self, rows: &[(&[u8], Located)]) -> Result<()> {
        let mut first_rows = BTreeMap::new();
        let width = self.index.width();
        for (_, located) in rows {
            if let Some((prefix, Point::Coded(point))) = located
                && self.cells(prefix).find_state(ROOT)?.is_none()
            {
                first_rows.entry(prefix).or_insert_with(|| Points::with_capacity(width, 1)).push(point);
            }
        }
        first_rows.into_iter().for_each(|(prefix, points)| self.cells(prefix).create_root(&points.mean()));
        Ok(())
    }

    /// The leaf that was nearest to a row when it was placed.
    pub(super) fn nearest_leaf(&self, key: &[u8]) -> Result<Option<u32>> {
        let Some(Place { spot: Spot::Cells(slots), .. }) = self.index.place(self.statement, key)? else {
            return Ok(None);
        };
        Ok(slots.first().map(|slot| slot.cell))
    }

    /// Plans the postings of a point. Postings that already exist are removed from `old`, and are not written again.
    fn plan_postings(
        &mut self,
        prefix: &Prefix,
        key: &[u8],
        point: &Point,
        old: &mut Vec<Slot>,
    ) -> Result<Vec<Planned>> {
        let Point::Coded(point) = point else { return Ok(Vec::new()) };
        let mut cells = self.cells(prefix);
        let mut planned = Vec::new();
        for cell in cells.choose_leaves(point)? {
            planned.push(match old.iter().position(|slot| slot.cell == cell) {
                Some(at) if cells.has_posting(old[at], key, point)? => Planned::Kept(old.remove(at)),
                _ => Planned::New(cell, cells.encode(cell, key, point)?),
            });
        }
        Ok(planned)
    }

    fn add_postings(&mut self, prefix: &Prefix, point: &Point, postings: Vec<Planned>) -> Result<Place> {
        let add = |planned| match planned {
            Planned::Kept(slot) => Ok(slot),
            Planned::New(cell, posting) => self.cells(prefix).add(cell, &posting),
        };
        let spot = match point {
            Point::Loose(loose) => Spot::Loose(*loose),
            Point::Coded(_) => Spot::Cells(postings.into_iter().map(add).collect::<Result<_>>()?),
        };
        Ok(Place { prefix: prefix.clone(), spot })
    }

    fn set_place(&mut self, key: &[u8], old: Option<Place>, new: Option<Place>) {
        if old == new {
            return;
        }
        self.writes.insert(keys::place(key), new.as_ref().map(|place| place.encode(key).into()));
        for (place, is_new) in [(old, false), (new, true)] {
            if let Some(Place { prefix, spot: Spot::Loose(loose) }) = place {
                self.writes.insert(keys::loose(&prefix, loose, key), is_new.then(|| Bytes::copy_from_slice(key)));
            }
        }
    }
}

/// An index entry that is planned for a row.
enum Planned {
    Kept(Slot),
    New(u32, Vec<u8>),
}
