//! DELETE.

use std::sync::Arc;

use super::update::{Changes, lock_target};
use super::{Factory, Node, Operator};
use crate::error::Result;
use crate::executor::{CompiledExpr, Context};
use crate::store::RowLockMode;
use crate::table::{ColumnDecoder, ForeignKeyAccess, TableAccess};
use crate::types::{Datum, Row};

pub(crate) struct DeleteCode {
    pub(crate) access: Arc<TableAccess>,
    pub(crate) input: Node,
    pub(crate) recheck: Option<CompiledExpr>,
    /// Of the columns that input rows begin with: they read a changed row anew.
    pub(crate) decoders: Vec<ColumnDecoder>,
    pub(crate) referenced: Vec<Arc<ForeignKeyAccess>>,
    pub(crate) returning: Option<Vec<CompiledExpr>>,
    pub(crate) main: bool,
}

struct Delete {
    code: Arc<DeleteCode>,
    input: Box<dyn Operator>,
    changes: Changes,
}

impl Factory for DeleteCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(Delete { input: self.input.open(cx), changes: Changes::new(self.main), code: self })
    }
}

impl Operator for Delete {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if !self.changes.complete {
            self.run(cx)?;
            self.changes.complete = true;
        }
        self.changes.next(out)
    }
}

impl Delete {
    fn run(&mut self, cx: &Context) -> Result<()> {
        let code = &*self.code;
        // What it does not take to delete the row stays NULL.
        let mut old: Row = vec![Datum::Null; code.access.table().columns.len()];
        let mut row = Row::new();
        while self.input.next(cx, &mut row)? {
            cx.poll()?;
            let mode = RowLockMode::Exclusive;
            let target = lock_target(&code.access, &code.decoders, &mut row, mode, code.recheck.as_ref(), cx)?;
            if let Some(target) = target {
                for (decoder, value) in code.decoders.iter().zip(&row) {
                    old[decoder.column].clone_from(value);
                }
                cx.take_away(&code.referenced, &old, None)?;
                code.access.delete(cx.write_context(), &target.key, (&old[..], target.long_values))?;
                self.changes.add(code.returning.as_deref(), &row, cx)?;
            }
        }
        Ok(())
    }
}
