//! INTERSECT and EXCEPT. UNION ALL is compiled to [`super::AppendCode`], UNION to that and [`super::DistinctCode`].
//!
//! The right side's rows are counted in a hash table. Rows of either side that the table has no room for spill to partitions.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::SetOperation;
use alluvium_types::value::hash::{RowSet, hash_row};
use alluvium_types::{Datum, Row};

use super::{Factory, Node, Operator};
use crate::memory::hashed_bytes;
use crate::spill::{Partition, Partitions, Source};
use crate::{Context, Reservation};

pub(crate) struct SetOperationCode {
    pub(crate) operation: SetOperation,
    pub(crate) all: bool,
    pub(crate) left: Node,
    pub(crate) right: Node,
}

/// One pass over both inputs, or over a partition of both.
struct Pass {
    left: Source,
    /// The right side's rows, and those that EXCEPT without ALL has put out.
    rows: RowSet,
    /// The number of remaining matches for each row in `rows`.
    counts: Vec<u64>,
    memory: Reservation,
    spilled_left: Partitions,
    spilled_right: Partitions,
}

struct SetOperator {
    code: Arc<SetOperationCode>,
    inputs: Option<(Source, Source)>,
    pass: Option<Pass>,
    /// Left and right partitions that are still to be compared.
    parts: Vec<(Partition, Option<Partition>)>,
}

impl Factory for SetOperationCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        let inputs = Some((Source::Input(self.left.open(cx)), Source::Input(self.right.open(cx))));
        Box::new(SetOperator { inputs, pass: None, parts: Vec::new(), code: self })
    }
}

impl Pass {
    /// Starts a pass of INTERSECT or EXCEPT by counting the rows of the right input.
    fn begin(left: Source, mut right: Source, level: u32, cx: &Context) -> Result<Self> {
        let mut pass = Self {
            left,
            rows: RowSet::default(),
            counts: Vec::new(),
            memory: cx.hash_table_memory(),
            spilled_left: Partitions::new(level),
            spilled_right: Partitions::new(level),
        };
        let mut row = Row::new();
        while right.next(cx, &mut row)? {
            cx.poll()?;
            let hash = hash_row(&row);
            match pass.rows.find_hashed(hash, &row) {
                Some(number) => pass.counts[number] += 1,
                None if pass.add(hash, &row) => {}
                None => pass.spilled_right.push(hash, &row, cx)?,
            }
        }
        Ok(pass)
    }

    /// Adds a row to the hash table, if allowed. After any row has been spilled, no more rows are added, because they
    /// might equal a spilled row.
    fn add(&mut self, hash: u64, row: &[Datum]) -> bool {
        let fits = self.spilled_right.is_empty()
            && self.spilled_left.is_empty()
            && self.memory.try_grow(hashed_bytes(row) + size_of::<u64>());
        if fits {
            self.rows.insert_hashed(hash, row);
            self.counts.push(1);
        }
        fits
    }

    fn next(&mut self, code: &SetOperationCode, cx: &Context, out: &mut Row) -> Result<bool> {
        let intersects = code.operation == SetOperation::Intersect;
        while self.left.next(cx, out)? {
            cx.poll()?;
            let hash = hash_row(out);
            let is_wanted = match self.rows.find_hashed(hash, out) {
                Some(number) => {
                    let count = self.counts[number];
                    self.counts[number] = if code.all { count.saturating_sub(1) } else { 0 };
                    if intersects { count > 0 } else { code.all && count == 0 }
                }
                None if self.spilled_right.is_empty() && intersects => false,
                None if self.spilled_right.is_empty() && (code.all || self.add(hash, out)) => true,
                None => {
                    self.spilled_left.push(hash, out, cx)?;
                    false
                }
            };
            if is_wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Operator for SetOperator {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if let Some((left, right)) = self.inputs.take() {
            self.pass = Some(Pass::begin(left, right, 0, cx)?);
        }
        while let Some(pass) = &mut self.pass {
            if pass.next(&self.code, cx, out)? {
                return Ok(true);
            }
            let parts = pass.spilled_left.finish()?.into_iter().zip(pass.spilled_right.finish()?);
            self.parts.extend(parts.filter_map(|(left, right)| Some((left?, right))));
            // Its memory serves the next one.
            self.pass = None;
            if let Some((left, right)) = self.parts.pop() {
                self.pass = Some(Pass::begin(left.read(), Source::of(right.as_ref()), left.level, cx)?);
            }
        }
        Ok(false)
    }
}
