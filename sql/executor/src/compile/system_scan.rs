//! Compilation of the scans of system views: their keys, and the conditions that are tested before a row is complete.

use alluvium_base::error::Result;
use alluvium_catalog::SystemView;
use alluvium_planner::plan::{Expr, SystemKey};
use alluvium_types::functions::Volatility;
use alluvium_types::{BaseType, Category};

use super::Compiler;
use super::expression::columns_read;
use crate::operators::{ColumnTest, SystemScanCode};

impl Compiler {
    pub(super) fn system_scan(
        &mut self,
        view: &'static SystemView,
        columns: &[usize],
        filter: Option<&Expr>,
    ) -> Result<SystemScanCode> {
        let keys = filter.and_then(|filter| SystemKey::of_filter(view, columns, filter)).unwrap_or_default();
        let has_subquery = keys.iter().any(|key| columns_read(key.value).is_none());
        let calls_before = self.routine_calls;
        let keys =
            keys.iter().map(|key| Ok((key.kind, key.test, self.expr(key.value)?))).collect::<Result<Vec<_>>>()?;
        let are_keys_pure = !has_subquery && self.routine_calls == calls_before && !self.shape.has_hidden_routines;
        let terms = match filter {
            Some(Expr::And(terms)) => terms.as_slice(),
            other => other.map(std::slice::from_ref).unwrap_or_default(),
        };
        let mut conditions = Vec::new();
        let mut tests = Vec::new();
        for (condition, term) in terms.iter().enumerate() {
            let calls_before = self.routine_calls;
            conditions.push(self.expr(term)?);
            let runs_routine = self.routine_calls > calls_before || self.shape.has_hidden_routines;
            let has_subquery = columns_read(term).is_none();
            // The error of a subquery cannot be put off, so no earlier condition may guard it.
            if let Reads::Column(column) = reads(term)
                && !runs_routine
                && (!has_subquery || condition == 0)
            {
                tests.push(ColumnTest { column, condition, has_subquery });
            }
        }
        let is_tested = (0..columns.len()).map(|at| tests.iter().any(|test| test.column == at)).collect();
        Ok(SystemScanCode { view, columns: columns.to_vec(), keys, are_keys_pure, conditions, tests, is_tested })
    }
}

/// The input on which an expression depends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reads {
    /// The expression has one value throughout a scan.
    Nothing,
    /// The expression is a cheap function of the column at this position.
    Column(usize),
    /// The expression reads several columns, is volatile, or looks an object up.
    More,
}

fn reads(expr: &Expr) -> Reads {
    if alluvium_base::stack::check().is_err() {
        return Reads::More;
    }
    let mut found = Reads::Nothing;
    expr.for_each_child(&mut |child| {
        found = match (found, reads(child)) {
            (Reads::Nothing, other) | (other, Reads::Nothing) => other,
            (one, other) if one == other => one,
            _ => Reads::More,
        };
    });
    let is_allowed = match expr {
        Expr::Column { index, .. } => return Reads::Column(*index),
        Expr::Subquery(subquery) => !subquery.correlated,
        Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } => match function.volatility() {
            Volatility::Immutable => true,
            Volatility::Stable => found == Reads::Nothing,
            Volatility::Volatile => false,
        },
        // A cast between a name and an OID searches the catalog.
        Expr::Cast { expr, to, .. } if found != Reads::Nothing => match expr.data_type() {
            from if from.category() == Category::String => to.category() == Category::String,
            from => matches!(from.base, BaseType::InternalChar | BaseType::Oid | BaseType::Int2 | BaseType::Int4),
        },
        _ => true,
    };
    if is_allowed { found } else { Reads::More }
}
