//! WITH: each query runs only as far as its readers ask, and its rows are kept for all of them. A data-modifying
//! one runs to its end: before the main statement if something reads it, and otherwise after it, as in PostgreSQL.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_types::Row;

use super::{Factory, Node, Operator};
use crate::Context;
use crate::spill::{RowBuffer, RowPosition, SpillingSet};

/// One compiled query of a WITH.
pub(crate) struct CteCode {
    pub(crate) slot: usize,
    pub(crate) node: Node,
    /// The recursive term, and whether UNION ALL.
    pub(crate) recursive: Option<(Node, bool)>,
    pub(crate) modifies: bool,
    /// Whether the CTE's rows are kept when its WITH is opened again.
    pub(crate) is_constant: bool,
}

pub(crate) struct WithCode {
    pub(crate) ctes: Vec<Arc<CteCode>>,
    pub(crate) input: Node,
    /// The slots of the data-modifying queries that nothing reads, in the order in which they run.
    pub(crate) unread: Vec<usize>,
}

/// A CTE's state within one execution.
#[derive(Default)]
pub(crate) struct CteState {
    producer: Option<Box<Producer>>,
    rows: Option<RowBuffer>,
    /// The working table of this iteration.
    working: Option<Arc<RowBuffer>>,
    /// The number of enclosing rows at the WITH clause. Readers of the CTE may be nested deeper.
    depth: usize,
    /// The error that ended the producer. A reader that runs ahead defers the error, so it is kept here to stop other
    /// readers from treating the rows as complete.
    error: Option<SqlError>,
}

/// Computes the rows of a query, one at a time.
struct Producer {
    code: Arc<CteCode>,
    operator: Box<dyn Operator>,
    /// The rows of the current iteration, which become the working table of the next.
    fresh: RowBuffer,
    /// The rows returned so far, for UNION without ALL.
    seen: SpillingSet,
}

impl Producer {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        loop {
            cx.poll()?;
            if self.operator.next(cx, out)? {
                let Some((_, all)) = &self.code.recursive else { return Ok(true) };
                if !all && !self.seen.insert(out, cx)? {
                    continue;
                }
                self.fresh.push(out.clone())?;
                return Ok(true);
            }
            let Some((term, _)) = &self.code.recursive else { return Ok(false) };
            if self.fresh.len() == 0 {
                return Ok(false);
            }
            let working = std::mem::replace(&mut self.fresh, RowBuffer::of(cx));
            cx.cte(self.code.slot).borrow_mut().working = Some(Arc::new(working));
            self.operator = term.open(cx);
        }
    }
}

struct With {
    code: Arc<WithCode>,
    input: Option<Box<dyn Operator>>,
}

impl Factory for WithCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(With { code: self, input: None })
    }
}

impl Operator for With {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if self.input.is_none() {
            let depth = cx.outer_depth();
            for cte in &self.code.ctes {
                if cte.is_constant && cx.cte(cte.slot).borrow().rows.is_some() {
                    continue;
                }
                let operator = cte.node.open(cx);
                let producer =
                    Producer { code: Arc::clone(cte), operator, fresh: RowBuffer::of(cx), seen: SpillingSet::new(cx) };
                *cx.cte(cte.slot).borrow_mut() = CteState {
                    producer: Some(Box::new(producer)),
                    rows: Some(RowBuffer::of(cx)),
                    working: None,
                    depth,
                    error: None,
                };
            }
            for cte in self.code.ctes.iter().filter(|cte| cte.modifies && !self.code.unread.contains(&cte.slot)) {
                while produce(cte.slot, cx)? {}
            }
            self.input = Some(self.code.input.open(cx));
        }
        if self.input.as_mut().expect("opened above").next(cx, out)? {
            return Ok(true);
        }
        for slot in &self.code.unread {
            while produce(*slot, cx)? {}
        }
        Ok(false)
    }
}

/// Computes one more row of a query; false at its end. An error is repeated for every later call.
fn produce(slot: usize, cx: &Context) -> Result<bool> {
    let earlier = cx.cte(slot).borrow().error.clone();
    if let Some(error) = earlier {
        return Err(error);
    }
    run_producer(slot, cx).inspect_err(|error| cx.cte(slot).borrow_mut().error = Some(error.clone()))
}

fn run_producer(slot: usize, cx: &Context) -> Result<bool> {
    let (producer, depth) = {
        let mut state = cx.cte(slot).borrow_mut();
        (state.producer.take(), state.depth)
    };
    let Some(mut producer) = producer else { return Ok(false) };
    let mut row = Row::new();
    let more = cx.at_depth(depth, || producer.next(cx, &mut row))?;
    if more {
        let mut state = cx.cte(slot).borrow_mut();
        let rows = state.rows.as_mut().ok_or_else(|| SqlError::internal("a CTE is read outside its WITH"))?;
        rows.push(row)?;
        state.producer = Some(producer);
    }
    Ok(more)
}

/// Reads the rows of a query of a WITH.
pub(crate) struct CteScanCode {
    pub(crate) slot: usize,
}

struct CteScan {
    slot: usize,
    position: RowPosition,
}

impl Factory for CteScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(CteScan { slot: self.slot, position: RowPosition::default() })
    }
}

impl Operator for CteScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        loop {
            cx.poll()?;
            {
                let state = cx.cte(self.slot).borrow();
                let rows = state.rows.as_ref().ok_or_else(|| SqlError::internal("a CTE is read outside its WITH"))?;
                if self.position.next(rows, out)? {
                    return Ok(true);
                }
            }
            if !produce(self.slot, cx)? {
                return Ok(false);
            }
        }
    }
}

/// Reads the working table of a recursive query.
pub(crate) struct WorkTableCode {
    pub(crate) slot: usize,
}

struct WorkTable {
    slot: usize,
    rows: Option<Arc<RowBuffer>>,
    position: RowPosition,
}

impl Factory for WorkTableCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(WorkTable { slot: self.slot, rows: None, position: RowPosition::default() })
    }
}

impl Operator for WorkTable {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        cx.poll()?;
        if self.rows.is_none() {
            self.rows.clone_from(&cx.cte(self.slot).borrow().working);
        }
        self.rows.as_ref().map_or(Ok(false), |rows| self.position.next(rows, out))
    }
}
