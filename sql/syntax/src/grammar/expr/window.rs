//! Windows and their frames.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{Frame, FrameBound, FrameExclusion, FrameUnits, Window};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses `([name] [PARTITION BY …] [ORDER BY …] [frame])`.
    pub(crate) fn window(&mut self) -> Result<Window> {
        let pos = self.pos();
        self.expect(Tk::LParen)?;
        let begins_clause = matches!(self.keyword(), Some(Kw::Partition | Kw::Rows | Kw::Range | Kw::Groups));
        let base = if self.at_ident() && !begins_clause { Some(self.ident()?) } else { None };
        let mut partition_by = Vec::new();
        if self.eat(Kw::Partition) {
            self.expect(Kw::By)?;
            partition_by = self.list(Self::expr)?;
        }
        let order_by = self.order_by_clause()?;
        let units = [(Kw::Rows, FrameUnits::Rows), (Kw::Range, FrameUnits::Range), (Kw::Groups, FrameUnits::Groups)];
        let frame = self.eat_one_of(&units).map(|units| self.frame(units)).transpose()?;
        self.expect(Tk::RParen)?;
        Ok(Window { base, partition_by, order_by, frame, pos })
    }

    fn frame(&mut self, units: FrameUnits) -> Result<Frame> {
        use FrameBound::*;
        let has_end = self.eat(Kw::Between);
        let start_pos = self.pos();
        let start = self.frame_bound()?;
        let mut end_pos = start_pos;
        let mut end = CurrentRow;
        if has_end {
            self.expect(Kw::And)?;
            (end_pos, end) = (self.pos(), self.frame_bound()?);
        }
        let (pos, message) = match (&start, &end) {
            (UnboundedFollowing, _) => (start_pos, "frame start cannot be UNBOUNDED FOLLOWING"),
            (_, UnboundedPreceding) => (end_pos, "frame end cannot be UNBOUNDED PRECEDING"),
            (Following(_), _) if !has_end => (end_pos, "frame starting from following row cannot end with current row"),
            (CurrentRow, Preceding(_)) => (end_pos, "frame starting from current row cannot have preceding rows"),
            (Following(_), Preceding(_) | CurrentRow) => {
                (end_pos, "frame starting from following row cannot have preceding rows")
            }
            _ => return Ok(Frame { units, start, end, exclusion: self.frame_exclusion()? }),
        };
        Err(self.error(pos, SqlState::WINDOWING_ERROR, message))
    }

    fn frame_bound(&mut self) -> Result<FrameBound> {
        if self.eat([Kw::Current, Kw::Row]) {
            return Ok(FrameBound::CurrentRow);
        }
        if self.eat([Kw::Unbounded, Kw::Preceding]) {
            return Ok(FrameBound::UnboundedPreceding);
        }
        if self.eat([Kw::Unbounded, Kw::Following]) {
            return Ok(FrameBound::UnboundedFollowing);
        }
        let offset = self.expr()?;
        let precedes = self.expect_one_of(&[(Kw::Preceding, true), (Kw::Following, false)])?;
        Ok(if precedes { FrameBound::Preceding(offset) } else { FrameBound::Following(offset) })
    }

    fn frame_exclusion(&mut self) -> Result<FrameExclusion> {
        if !self.eat(Kw::Exclude) || self.eat([Kw::No, Kw::Others]) {
            return Ok(FrameExclusion::None);
        }
        if self.eat([Kw::Current, Kw::Row]) {
            return Ok(FrameExclusion::CurrentRow);
        }
        self.expect_one_of(&[(Kw::Group, FrameExclusion::Group), (Kw::Ties, FrameExclusion::Ties)])
    }
}
