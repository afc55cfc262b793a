//! Spatial columns of GiST and SP-GiST. A value has one term: the place of its [`Extent`] on a Z-order curve.
//!
//! ```text
//!   term   kind u8: twice the axes, plus 1 unless it is a point · scale u8 · code, big-endian
//!          or the single byte 0, for a value without a finite extent
//! ```
//!
//! Kind and scale name a [`Grid`]. The code interleaves the bits of the coordinates on that grid: those of a point, or those of the
//! low and the high corner. So a box is a point in twice as many dimensions, and containment, overlap and position are all
//! [`window`]s there. Codes with a common prefix form a cell, which is one range of entries; [`nearest`] opens cells by their distance.
//!
//! The grids are fixed, so an entry depends on its row alone, and writers share nothing. Searches round outwards, and always give
//! the rows without an extent: the caller rechecks every row.

mod goal;
mod grid;
pub(super) mod nearest;
#[cfg(test)]
mod tests;
pub(super) mod window;

use std::ops::Bound;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Cursor, Direction, KeyRange, Statement};
use alluvium_storage::TreeId;
use alluvium_storage::key::KeyReader;
use alluvium_types::functions::Intrinsic;
use alluvium_types::geometry::Extent;
use alluvium_types::{BaseType, DataType, Datum};
use bytes::Bytes;

use self::grid::Grid;
use crate::terms::{Term, entries_between, put_term};

/// The index term for the values that fit on no spatial grid.
const UNPLACED: [u8; 1] = [0];

/// Returns the spatial index term of a value that is not NULL.
pub(crate) fn term(value: &Datum) -> Result<Term> {
    let placed = Extent::of(value)?.as_ref().and_then(Grid::place);
    Ok(placed.map_or_else(|| UNPLACED.into(), |(grid, code)| grid.term(code)))
}

/// Returns whether the spatial index can answer `operator` with a right operand of the type `value` by a window query.
pub(crate) fn answers(operator: Intrinsic, value: DataType) -> bool {
    use Intrinsic::{ContainedBy, Contains, Overlaps, Position};
    has_extent(value) && matches!(operator, Contains | ContainedBy | Overlaps | Position(_) | Intrinsic::EQUAL)
}

/// Returns whether values of a type have bounding boxes.
pub(super) fn has_extent(of: DataType) -> bool {
    use BaseType::{Box, Box3d, Circle, Cube, Geography, Geometry, Point, Polygon};
    !of.array && matches!(of.base, Point | Box | Polygon | Circle | Cube | Geometry | Geography | Box3d)
}

/// The distance by which an operator may miss the bounds of a searched value, with the errors of rounding.
fn margin(searched: &Extent) -> f64 {
    let finite = searched.low.iter().chain(&searched.high).filter(|bound| bound.is_finite());
    2.0 * searched.tolerance + 1e-12 * finite.fold(0.0, |most: f64, bound| most.max(bound.abs()))
}

/// The entries of one column of a spatial index.
#[derive(Clone, Copy)]
struct Column {
    tree: TreeId,
    number: usize,
}

impl Column {
    fn entries_of(self, term: &[u8]) -> KeyRange {
        let mut prefix = Vec::with_capacity(2 * term.len() + 3);
        put_term(self.number, term, &mut prefix);
        KeyRange::prefix(Bytes::from(prefix))
    }

    /// Returns the grids that have entries, with one B-tree descent for each. `None` stands for the values that fit on
    /// no grid.
    fn grids(self, statement: &Statement) -> Result<Vec<Option<Grid>>> {
        let mut rest = entries_between(self.number, &[], &[]);
        let mut grids = Vec::new();
        loop {
            let mut entries = Entries::open(statement, self.tree, rest.clone(), Direction::Forward)?;
            if entries.next()?.is_none() {
                return Ok(grids);
            }
            let (name, grid) = match entries.term[..] {
                [kind, scale, ..] => (&entries.term[..2], Some(Grid::named(kind, scale).ok_or_else(damaged)?)),
                _ if entries.term == UNPLACED => (&UNPLACED[..], None),
                _ => return Err(damaged()),
            };
            grids.push(grid);
            let Bound::Excluded(end) = entries_between(self.number, name, name).upper else { return Ok(grids) };
            rest.lower = Bound::Included(end);
        }
    }

    /// Scans the index entries of a grid between two Z-order codes, both inclusive.
    fn scan(
        self,
        statement: &Statement,
        grid: Grid,
        [first, last]: [u128; 2],
        direction: Direction,
    ) -> Result<Entries> {
        let lower = self.entries_of(&grid.term(first)).lower;
        let upper = self.entries_of(&grid.term(last)).upper;
        Entries::open(statement, self.tree, KeyRange { lower, upper }, direction)
    }

    fn scan_unplaced(self, statement: &Statement) -> Result<Entries> {
        Entries::open(statement, self.tree, self.entries_of(&UNPLACED), Direction::Forward)
    }
}

/// A cursor that decodes the entries of a spatial index.
struct Entries {
    cursor: Box<dyn Cursor>,
    /// The term of the current entry.
    term: Term,
}

impl Entries {
    fn open(statement: &Statement, tree: TreeId, range: KeyRange, direction: Direction) -> Result<Self> {
        statement.interrupt().check()?;
        Ok(Self { cursor: statement.scan(tree, range, direction)?, term: Term::new() })
    }

    /// Returns the Z-order code of the next entry, and the key of its row.
    fn next(&mut self) -> Result<Option<(u128, &[u8])>> {
        if !self.cursor.advance()? {
            return Ok(None);
        }
        let mut reader = KeyReader::new(self.cursor.key().get(1..).unwrap_or_default());
        self.term.clear();
        reader.take_bytes(&mut self.term).map_err(|_| damaged())?;
        let code = self.term.iter().skip(2).fold(0, |code, byte| code << 8 | u128::from(*byte));
        Ok(Some((code, reader.rest())))
    }

    /// Whether `visit` returns true for the keys of all further rows.
    fn all(mut self, visit: &mut dyn FnMut(&[u8]) -> bool) -> Result<bool> {
        while let Some((_, key)) = self.next()? {
            alluvium_base::supervision::poll()?;
            if !visit(key) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

#[cold]
fn damaged() -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, "an entry of a spatial index is malformed")
}
