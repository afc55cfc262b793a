//! Row sources other than tables: VALUES, constants, system views.

use std::cell::RefCell;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::usage::{AccessPath, Counter, Counters};
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::system::{ColumnFilter, KeyKind, RowStream, Wanted};
use alluvium_catalog::{SystemContext, SystemView};
use alluvium_types::functions::ValueTest;
use alluvium_types::{DataType, Datum, Row};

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
    /// The positions in the view of the scan's columns.
    pub(crate) columns: Vec<usize>,
    /// Only rows that have one of these keys can pass the filter. Empty: any row can.
    pub(crate) keys: Vec<(KeyKind, ValueTest, CompiledExpr)>,
    /// The keys run no routine and no subquery, so an error in one leaves nothing to roll back.
    pub(crate) are_keys_pure: bool,
    /// The terms of the filter.
    pub(crate) conditions: Vec<CompiledExpr>,
    pub(crate) tests: Vec<ColumnTest>,
    /// For each column of the scan, whether one of `tests` reads it.
    pub(crate) is_tested: Vec<bool>,
}

/// A condition that is also tested as soon as its only column is known. It runs no routine and is not volatile.
pub(crate) struct ColumnTest {
    pub(crate) column: usize,
    /// The position in [`SystemScanCode::conditions`].
    pub(crate) condition: usize,
    pub(crate) has_subquery: bool,
}

/// Returns whether an error reports an invalid value or name. The filter raises it again, unless another condition is its guard.
fn is_left_to_filter(error: &SqlError) -> bool {
    matches!(&error.code()[..2], "0A" | "22" | "3F" | "42")
}

impl SystemScanCode {
    /// Returns false if the value of one column rules a row out. The other columns of `row` are not read.
    fn admits(&self, column: usize, row: &[Datum], cx: &Context) -> Result<bool> {
        cx.poll()?;
        for test in self.tests.iter().filter(|test| test.column == column) {
            match self.conditions[test.condition].test(row, cx) {
                Ok(true) => {}
                Err(error) if !test.has_subquery && is_left_to_filter(&error) => break,
                other => return other,
            }
        }
        Ok(true)
    }

    /// The rows that may pass the filter.
    fn rows(&self, cx: &Context) -> Result<RowStream> {
        let exec = cx.exec();
        let wanted = self.wanted(cx)?;
        let catalog = &exec.catalog;
        let store = &*exec.store;
        let wanted = wanted.as_ref();
        if let Some(rows) = self.view.stream(catalog, &exec.statement, wanted) {
            let columns = self.columns.clone();
            return Ok(Box::new(rows.map(move |row| Ok(SystemView::narrowed(row?, &columns)))));
        }
        let statement = Some(&exec.statement);
        let statement_plans = &|| exec.runner.as_ref().map_or_else(Vec::new, |runner| runner.statement_plans());
        let eval = &*exec.eval;
        let session = &**eval.session()?;
        let context = SystemContext { catalog, store, statement, eval, session, wanted, statement_plans };
        // Each column keeps its last value and verdict, because many consecutive rows have the same schema or kind.
        let width = if self.tests.is_empty() { 0 } else { self.is_tested.len() };
        let last = RefCell::new((vec![Datum::Null; width], vec![None; width]));
        let admits = &|column: usize, value: &Datum| {
            let (row, verdicts) = &mut *last.borrow_mut();
            if let Some(verdict) = verdicts[column].filter(|_| row[column].is_identical(value)) {
                return Ok(verdict);
            }
            row[column] = value.clone();
            Ok(*verdicts[column].insert(self.admits(column, row, cx)?))
        };
        let filter = (!self.tests.is_empty()).then_some(ColumnFilter { is_tested: &self.is_tested, admits });
        let rows = self.view.filtered_rows(&context, &self.columns, filter)?;
        if self.view.is_table() {
            let scan = Counters::of([(Counter::Scans, 1), (Counter::Returned, rows.len() as u64)]);
            cx.tally.update(AccessPath::of_table(self.view.oid), |counters| *counters += scan);
        }
        Ok(Box::new(rows.into_iter().map(Ok)))
    }

    /// The objects that the keys name; `None` if they may be any.
    fn wanted(&self, cx: &Context) -> Result<Option<Wanted>> {
        let mut wanted = Wanted::default();
        for (kind, test, key) in &self.keys {
            let key = match key.eval(&[], cx) {
                Err(error) if self.are_keys_pure && is_left_to_filter(&error) => return Ok(None),
                key => key?,
            };
            let names;
            let values = match &key {
                _ if test.is_pattern() => {
                    names = test.values(&key, DataType::TEXT, cx.eval()).points();
                    let Some(names) = &names else { return Ok(None) };
                    names
                }
                Datum::Array(array) => &array.elements[..],
                _ => std::slice::from_ref(&key),
            };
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
        'rows: for row in rows {
            cx.poll()?;
            let row = row?;
            for condition in &self.code.conditions {
                if !passes(Some(condition), &row, cx)? {
                    continue 'rows;
                }
            }
            *out = row;
            return Ok(true);
        }
        Ok(false)
    }
}
