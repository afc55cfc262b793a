//! Row sources other than tables: VALUES, constants, system views.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::usage::{AccessPath, Counter, Counters};
use alluvium_catalog::system::{KeyKind, RowStream, Wanted};
use alluvium_catalog::{SystemContext, SystemView};
use alluvium_types::{Datum, Row};

use crate::operators::{Factory, Operator, eval_into, passes};
use crate::{CompiledExpr, Context};

/// VALUES.
pub(crate) struct ValuesCode {
    pub(crate) rows: Vec<Vec<CompiledExpr>>,
}

struct Values {
    code: Arc<ValuesCode>,
    next: usize,
}

impl Factory for ValuesCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(Values { code: self, next: 0 })
    }
}

impl Operator for Values {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let Some(row) = self.code.rows.get(self.next) else { return Ok(false) };
        cx.poll()?;
        self.next += 1;
        eval_into(row, &[], cx, out)?;
        Ok(true)
    }

    fn rewind(&mut self) -> bool {
        self.next = 0;
        true
    }
}

/// Rows computed when the plan was made.
pub(crate) struct ConstantCode {
    pub(crate) rows: Arc<Vec<Row>>,
}

struct Constant {
    rows: Arc<Vec<Row>>,
    next: usize,
}

impl Factory for ConstantCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(Constant { rows: Arc::clone(&self.rows), next: 0 })
    }
}

impl Operator for Constant {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let Some(row) = self.rows.get(self.next) else { return Ok(false) };
        cx.poll()?;
        self.next += 1;
        out.clone_from(row);
        Ok(true)
    }

    fn rewind(&mut self) -> bool {
        self.next = 0;
        true
    }
}

/// A system view.
pub(crate) struct SystemScanCode {
    pub(crate) view: &'static SystemView,
    /// Only rows that have one of these keys can pass the filter. Empty: any row can.
    pub(crate) keys: Vec<(KeyKind, CompiledExpr)>,
    /// The keys run no routine and no subquery, so an error in one leaves nothing to roll back.
    pub(crate) are_keys_pure: bool,
    pub(crate) filter: Option<CompiledExpr>,
}

impl SystemScanCode {
    /// The rows that may pass the filter.
    fn rows(&self, cx: &Context) -> Result<RowStream> {
        let exec = cx.exec();
        let wanted = self.wanted(cx)?;
        let catalog = &exec.catalog;
        let store = &*exec.store;
        let wanted = wanted.as_ref();
        if let Some(rows) = self.view.stream(catalog, &exec.statement, wanted) {
            return Ok(rows);
        }
        let statement = Some(&exec.statement);
        let statement_plans = &|| exec.runner.as_ref().map_or_else(Vec::new, |runner| runner.statement_plans());
        let eval = &*exec.eval;
        let session = eval.session.system_information()?;
        let rows =
            self.view.rows(&SystemContext { catalog, store, statement, eval, session, wanted, statement_plans })?;
        if self.view.is_table() {
            let scan = Counters::of([(Counter::Scans, 1), (Counter::Returned, rows.len() as u64)]);
            cx.tally.update(AccessPath::of_table(self.view.oid), |counters| *counters += scan);
        }
        Ok(Box::new(rows.into_iter().map(Ok)))
    }

    /// The objects that the keys name; `None` if they may be any.
    fn wanted(&self, cx: &Context) -> Result<Option<Wanted>> {
        let mut wanted = Wanted::default();
        for (kind, key) in &self.keys {
            let key = match key.eval(&[], cx) {
                // An invalid value or name. The filter raises the error again, unless another condition guards the key.
                Err(error) if self.are_keys_pure && matches!(&error.code()[..2], "22" | "3F" | "42") => {
                    return Ok(None);
                }
                key => key?,
            };
            let values = if let Datum::Array(array) = &key { &array.elements[..] } else { std::slice::from_ref(&key) };
            for value in values {
                // One value can name thousands of objects.
                cx.poll()?;
                if !wanted.add(&cx.exec().catalog, *kind, value) {
                    return Ok(None);
                }
            }
        }
        Ok((!self.keys.is_empty()).then_some(wanted))
    }
}

struct SystemScan {
    code: Arc<SystemScanCode>,
    rows: Option<RowStream>,
}

impl Factory for SystemScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(SystemScan { code: self, rows: None })
    }
}

impl Operator for SystemScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let rows = match &mut self.rows {
            Some(rows) => rows,
            empty => empty.insert(self.code.rows(cx)?),
        };
        for row in rows {
            cx.poll()?;
            let row = row?;
            if passes(self.code.filter.as_ref(), &row, cx)? {
                *out = row;
                return Ok(true);
            }
        }
        Ok(false)
    }
}
