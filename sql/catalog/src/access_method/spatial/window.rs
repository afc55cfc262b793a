//! Searches for containment, overlap and position. The scan follows the curve, and skips the stretches that leave the window.

use alluvium_base::error::Result;
use alluvium_base::store::Direction;
use alluvium_types::Datum;
use alluvium_types::functions::{Intrinsic, Position};
use alluvium_types::geometry::Extent;

use super::grid::{Grid, MAX_DIMENSIONS, ones};
use super::{Column, margin};
use crate::access_method::inverted::KEY_OVERHEAD_BYTES;
use crate::access_method::{IndexCondition, IndexReader, RowKeys};

/// The number of entries outside the search window that a scan skips before a new B-tree descent is cheaper.
const MAX_SKIPPED: usize = 16;

/// The least and the greatest value of a coordinate.
type Limits = [f64; 2];

const UNLIMITED: Limits = [f64::NEG_INFINITY, f64::INFINITY];

/// The window of a spatial search. For each axis, it has the limits of the low and the high corner of matching values.
struct Window([[Limits; 2]; Extent::MAX_AXES]);

impl Window {
    /// Narrows the window to the values for which `value operator searched` may hold.
    fn narrow(&mut self, operator: Intrinsic, searched: &Extent) {
        let margin = margin(searched);
        let up_to = |bound: f64| [UNLIMITED[0], bound + margin];
        let from = |bound: f64| [bound - margin, UNLIMITED[1]];
        let between = |low: f64, high: f64| [low - margin, high + margin];
        for (axis, own) in self.0.iter_mut().enumerate().take(searched.axes) {
            let low = searched.low[axis];
            let high = searched.high[axis];
            let corners = match (operator, axis) {
                (Intrinsic::Overlaps, _) => [up_to(high), from(low)],
                (Intrinsic::Contains, _) => [up_to(low), from(high)],
                (Intrinsic::ContainedBy, _) => [between(low, high); 2],
                (Intrinsic::EQUAL | Intrinsic::Position(Position::Same), _) => [between(low, low), between(high, high)],
                (Intrinsic::Position(position), _) => match (position, axis) {
                    (Position::Left, 0) | (Position::Below, 1) => [up_to(low); 2],
                    (Position::Right, 0) | (Position::Above, 1) => [from(high); 2],
                    (Position::NotRight, 0) | (Position::NotAbove, 1) => [up_to(high); 2],
                    (Position::NotLeft, 0) | (Position::NotBelow, 1) => [from(low); 2],
                    _ => continue,
                },
                _ => continue,
            };
            for (own, [least, greatest]) in own.iter_mut().zip(corners) {
                *own = [own[0].max(least), own[1].min(greatest)];
            }
        }
    }

    /// Maps the search window onto a grid, widened by one step to allow for the rounding of large stored values.
    /// Returns `None` if the window is empty on that grid.
    fn on(&self, grid: Grid) -> Option<CodeWindow> {
        let mut steps = [[0, grid.last_step()]; MAX_DIMENSIONS];
        for (axis, corners) in self.0.iter().enumerate().take(grid.axes) {
            for (dimension, [least, greatest]) in [axis, grid.high_dimension(axis)].into_iter().zip(*corners) {
                let [first, last] = &mut steps[dimension];
                *first = grid.step_of(least).saturating_sub(1).max(*first);
                *last = grid.step_of(greatest).saturating_add(1).min(*last);
            }
        }
        let is_empty = steps.iter().any(|[first, last]| first > last);
        (!is_empty).then(|| CodeWindow::new(grid, [0, 1].map(|end| grid.code(|dimension| steps[dimension][end]))))
    }
}

/// A search window in terms of a grid's Z-order codes. The bits of one dimension compare like the grid coordinate, so
/// codes need not be decoded.
pub(super) struct CodeWindow {
    grid: Grid,
    /// The codes of the window's lowest and highest corner.
    ends: [u128; 2],
    masks: Vec<u128>,
}

impl CodeWindow {
    pub fn new(grid: Grid, ends: [u128; 2]) -> Self {
        Self { grid, ends, masks: (0..grid.dimensions()).map(|dimension| grid.mask(dimension)).collect() }
    }

    /// Returns whether the window contains any code of the cell between the corners `first` and `last`.
    pub fn meets(&self, first: u128, last: u128) -> bool {
        self.masks.iter().all(|mask| first & mask <= self.ends[1] & mask && last & mask >= self.ends[0] & mask)
    }

    /// Returns the window's smallest code above `code`. The codes above `code` form one cell for each of its zero bits.
    pub fn next_after(&self, code: u128) -> Option<u128> {
        // A cell keeps the bits above its own, so none helps below the highest bit at which the code leaves the window.
        let beyond = |mask: &u128| (code & mask) ^ (code & mask).clamp(self.ends[0] & mask, self.ends[1] & mask);
        let lowest = self.masks.iter().map(beyond).fold(1, |all, own| all | own).ilog2();
        let zeros = (lowest..self.grid.code_bits()).filter(|bit| code >> bit & 1 == 0);
        let mut cells = zeros.map(|bit| ((code >> bit | 1) << bit, ones(bit)));
        let (first, _) = cells.find(|(first, free)| self.meets(*first, first | free))?;
        Some(self.masks.iter().fold(0, |next, mask| next | (first & mask).max(self.ends[0] & mask)))
    }

    /// Visits the keys of the rows in the window until `visit` returns false. Returns true if the scan ran to the end.
    fn scan(&self, column: Column, index: IndexReader<'_>, visit: &mut dyn FnMut(&[u8]) -> bool) -> Result<bool> {
        let [mut next, last] = self.ends;
        let statement = index.statement;
        'descents: loop {
            let mut entries = column.scan(statement, self.grid, [next, last], Direction::Forward)?;
            let mut skipped = 0;
            while let Some((code, key)) = entries.next()? {
                statement.interrupt().check()?;
                (index.on_entry)()?;
                if code < next {
                    skipped += 1;
                    if skipped > MAX_SKIPPED {
                        continue 'descents;
                    }
                } else if !self.meets(code, code) {
                    let Some(inside) = self.next_after(code) else { break };
                    next = inside;
                    skipped = 0;
                } else if !visit(key) {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
    }
}

/// Returns a superset of the rows that meet all given conditions on one column, and subtracts the size of their keys
/// from `free_bytes`. Returns `None` if no condition has an extent, or if the keys need more than `free_bytes`.
pub(in crate::access_method) fn search<'c>(
    index: IndexReader<'_>,
    number: usize,
    conditions: impl Iterator<Item = &'c IndexCondition<Datum>>,
    free_bytes: &mut usize,
) -> Result<Option<RowKeys>> {
    let mut window = None;
    for condition in conditions {
        if condition.value.is_null() {
            return Ok(Some(RowKeys::sorted(std::iter::empty())));
        }
        if let Some(searched) = Extent::of(&condition.value)? {
            window.get_or_insert(Window([[UNLIMITED; 2]; Extent::MAX_AXES])).narrow(condition.operator, &searched);
        }
    }
    let Some(window) = window else { return Ok(None) };
    let column = Column { tree: index.tree, number };
    let mut keys = Vec::new();
    let mut bytes = 0;
    let mut collect = |key: &[u8]| {
        keys.push(key.to_vec());
        bytes += key.len() + KEY_OVERHEAD_BYTES;
        bytes <= *free_bytes
    };
    for grid in column.grids(index.statement)? {
        let fits = match grid.map(|grid| window.on(grid)) {
            Some(Some(codes)) => codes.scan(column, index, &mut collect)?,
            Some(None) => true,
            None => {
                let mut outcome = Ok(());
                let fits = column.scan_unplaced(index.statement)?.all(&mut |key| {
                    outcome = (index.on_entry)();
                    outcome.is_ok() && collect(key)
                })?;
                outcome.map(|()| fits)?
            }
        };
        if !fits {
            return Ok(None);
        }
    }
    *free_bytes -= bytes;
    keys.sort_unstable();
    Ok(Some(RowKeys::sorted(keys.into_iter().map(Ok))))
}
