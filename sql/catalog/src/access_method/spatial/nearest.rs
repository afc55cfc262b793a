//! The best-first search for nearest neighbours.
//!
//! A queue holds rows and unread cells by their least distances. A cell is read from its place that is nearest to the target, some
//! entries in both directions of the curve. Its unread rest goes back into the queue as smaller cells. So the first descent finds
//! near rows at any density, and most cells are never opened.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, Statement};
use alluvium_types::Datum;

use super::Column;
use super::goal::Goal;
use super::grid::{Grid, ones};
use crate::access_method::{Distance, IndexCondition, IndexReader, Neighbours};

/// The number of index entries that are read from a grid cell in each direction.
const BATCH_ENTRIES: usize = 16;

enum Item {
    Row(Vec<u8>),
    /// A grid cell, given by its first and last Z-order codes, which differ only in their lowest bits.
    Cell(Grid, [u128; 2]),
    Unplaced,
}

struct Queued {
    distance: f64,
    item: Item,
}

impl Queued {
    fn bytes(&self) -> usize {
        size_of::<Self>() + if let Item::Row(key) = &self.item { key.len() } else { 0 }
    }
}

/// The nearest item compares as the greatest.
impl Ord for Queued {
    fn cmp(&self, other: &Self) -> Ordering {
        other.distance.total_cmp(&self.distance)
    }
}

impl PartialOrd for Queued {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Queued {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Queued {}

struct Search {
    column: Column,
    goal: Goal,
    queue: BinaryHeap<Queued>,
    queued_bytes: usize,
    memory_bytes: usize,
    /// The distance at which the search has ended for lack of memory.
    abandoned_at: Option<f64>,
}

/// Searches for rows in the order of their distance from a value. Returns `None` if the Z-order codes give no
/// information about that distance.
pub(in crate::access_method) fn search(
    index: IndexReader<'_>,
    distance: &IndexCondition<Datum>,
) -> Result<Option<Box<dyn Neighbours>>> {
    let Some(goal) = Goal::of(distance)? else { return Ok(None) };
    let mut search = Search {
        column: Column { tree: index.tree, number: distance.column },
        goal,
        queue: BinaryHeap::new(),
        queued_bytes: 0,
        memory_bytes: index.memory_bytes,
        abandoned_at: None,
    };
    for grid in search.column.grids(index.statement)? {
        match grid {
            Some(grid) => search.push_cells(grid, [0, ones(grid.code_bits())]),
            None => search.push(search.goal.least_of_any(), Item::Unplaced),
        }
    }
    Ok(Some(Box::new(search)))
}

impl Search {
    fn push(&mut self, distance: f64, item: Item) {
        let queued = Queued { distance, item };
        self.queued_bytes += queued.bytes();
        self.queue.push(queued);
    }

    fn has_memory(&self) -> bool {
        self.queued_bytes <= self.memory_bytes
    }

    /// Splits a range of Z-order codes into as few grid cells as possible, and adds them to the search queue.
    fn push_cells(&mut self, grid: Grid, [mut first, last]: [u128; 2]) {
        loop {
            let fitting = (last - first).checked_add(1).map_or(u128::BITS, u128::ilog2);
            let cell = [first, first | ones(first.trailing_zeros().min(fitting))];
            self.push(self.goal.least_in(grid, cell), Item::Cell(grid, cell));
            if cell[1] == last {
                return;
            }
            first = cell[1] + 1;
        }
    }

    fn open_cell(&mut self, statement: &Statement, grid: Grid, [first, last]: [u128; 2]) -> Result<()> {
        let start = grid.code(|dimension| {
            let wanted = self.goal.best_step(grid, dimension);
            wanted.clamp(grid.step_in(first, dimension), grid.step_in(last, dimension))
        });
        if start > first {
            self.read(statement, grid, [first, start - 1], Direction::Backward)?;
        }
        self.read(statement, grid, [start, last], Direction::Forward)
    }

    /// Adds the first index entries in a range of Z-order codes to the search queue. The rest of the range is queued as
    /// grid cells.
    fn read(&mut self, statement: &Statement, grid: Grid, range: [u128; 2], direction: Direction) -> Result<()> {
        let is_forward = direction == Direction::Forward;
        let mut entries = self.column.scan(statement, grid, range, direction)?;
        let mut batch = Vec::with_capacity(BATCH_ENTRIES);
        let mut following = None;
        while let Some((code, key)) = entries.next()? {
            if batch.len() == BATCH_ENTRIES {
                following = Some(code);
                break;
            }
            batch.push((code, key.to_vec()));
        }
        let Some(reached) = batch.last().map(|(code, _)| *code) else { return Ok(()) };
        if following == Some(reached) {
            // Any number of rows may share a code. They are read when their turn comes.
            batch.retain(|(code, _)| *code != reached);
            self.push_cells(grid, [reached; 2]);
            following = None;
            if reached != range[usize::from(is_forward)] {
                let beyond = if is_forward { [reached + 1, range[1]] } else { [range[0], reached - 1] };
                following = self.column.scan(statement, grid, beyond, direction)?.next()?.map(|(code, _)| code);
            }
        }
        for (code, key) in batch {
            self.push(self.goal.least_in(grid, [code; 2]), Item::Row(key));
        }
        if let Some(code) = following {
            // No entry lies between the two codes, so the rest may begin with the largest cell that has only the second.
            let free = ones((code ^ reached).ilog2());
            self.push_cells(grid, if is_forward { [code & !free, range[1]] } else { [range[0], code | free] });
        }
        Ok(())
    }
}

impl Neighbours for Search {
    fn next(&mut self, statement: &Statement) -> Result<Option<Vec<u8>>> {
        while let Some(queued) = self.queue.pop() {
            self.queued_bytes -= queued.bytes();
            let Queued { distance, item } = queued;
            let alike = match item {
                Item::Row(key) => return Ok(Some(key)),
                Item::Unplaced => Some(self.column.scan_unplaced(statement)?),
                Item::Cell(grid, cell) if cell[0] == cell[1] => {
                    Some(self.column.scan(statement, grid, cell, Direction::Forward)?)
                }
                Item::Cell(grid, cell) => self.open_cell(statement, grid, cell).map(|()| None)?,
            };
            if let Some(entries) = alike {
                entries.all(&mut |key| {
                    self.push(distance, Item::Row(key.to_vec()));
                    self.has_memory()
                })?;
            }
            if !self.has_memory() {
                self.queue = BinaryHeap::new();
                self.abandoned_at = Some(distance);
            }
        }
        Ok(None)
    }

    fn least_distance(&self) -> Distance {
        Distance::Float(self.abandoned_at.or(self.queue.peek().map(|queued| queued.distance)).unwrap_or(f64::INFINITY))
    }
}
