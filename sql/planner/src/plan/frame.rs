//! Window frames: the rows of its partition that a window function reads for each row.

use alluvium_base::error::Result;
use alluvium_syntax::ast::FrameExclusion;

/// A frame; `E` is an expression of the binder, the planner or the executor.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct WindowFrame<E> {
    pub units: FrameUnits,
    pub start: FrameBound<E>,
    pub end: FrameBound<E>,
    pub exclude: FrameExclusion,
    /// RANGE with offsets: the ORDER BY key of a row, in the type of the edges.
    pub key: Option<E>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum FrameUnits {
    Rows,
    Range,
    Groups,
}

/// One end of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum FrameBound<E> {
    /// The partition's first row for the start, its last for the end.
    Unbounded,
    CurrentRow,
    /// A bound at an offset, whose expression reads no row. `edge` is used only with RANGE, and is the sort key shifted
    /// by the offset.
    Offset {
        offset: E,
        preceding: bool,
        edge: Option<E>,
    },
}

impl<E> FrameBound<E> {
    fn exprs(&self) -> impl Iterator<Item = &E> {
        let (offset, edge) = match self {
            Self::Offset { offset, edge, .. } => (Some(offset), edge.as_ref()),
            _ => (None, None),
        };
        offset.into_iter().chain(edge)
    }

    fn exprs_mut(&mut self) -> impl Iterator<Item = &mut E> {
        let (offset, edge) = match self {
            Self::Offset { offset, edge, .. } => (Some(offset), edge.as_mut()),
            _ => (None, None),
        };
        offset.into_iter().chain(edge)
    }

    fn try_map<F>(&self, map: &mut dyn FnMut(&E) -> Result<F>) -> Result<FrameBound<F>> {
        Ok(match self {
            Self::Unbounded => FrameBound::Unbounded,
            Self::CurrentRow => FrameBound::CurrentRow,
            Self::Offset { offset, preceding, edge } => FrameBound::Offset {
                offset: map(offset)?,
                preceding: *preceding,
                edge: edge.as_ref().map(map).transpose()?,
            },
        })
    }
}

impl<E> WindowFrame<E> {
    /// The whole partition.
    pub fn whole() -> Self {
        Self { end: FrameBound::Unbounded, ..Self::to_current() }
    }

    /// From the partition's first row to the current row's last peer: the default.
    pub fn to_current() -> Self {
        let start = FrameBound::Unbounded;
        let end = FrameBound::CurrentRow;
        Self { units: FrameUnits::Range, start, end, exclude: FrameExclusion::None, key: None }
    }

    /// Whether the whole partition is read before the first frame is known. Other frames of RANGE and GROUPS need the current row's
    /// peers, which without ORDER BY are the whole partition too.
    pub fn reads_whole_partition(&self) -> bool {
        matches!(self.end, FrameBound::Unbounded)
    }

    /// Returns whether the frame of each row is that of the previous row, followed by any number of further rows.
    pub fn only_grows(&self) -> bool {
        matches!(self.start, FrameBound::Unbounded) && self.exclude == FrameExclusion::None
    }

    /// Returns the expressions of the frame.
    pub fn exprs(&self) -> impl Iterator<Item = &E> {
        self.start.exprs().chain(self.end.exprs()).chain(&self.key)
    }

    /// Returns the expressions of the frame mutably.
    pub fn exprs_mut(&mut self) -> impl Iterator<Item = &mut E> {
        self.start.exprs_mut().chain(self.end.exprs_mut()).chain(&mut self.key)
    }

    /// Returns a copy of the frame with each expression converted by `map`.
    pub fn try_map<F>(&self, map: &mut dyn FnMut(&E) -> Result<F>) -> Result<WindowFrame<F>> {
        Ok(WindowFrame {
            units: self.units,
            start: self.start.try_map(map)?,
            end: self.end.try_map(map)?,
            exclude: self.exclude,
            key: self.key.as_ref().map(&mut *map).transpose()?,
        })
    }
}
