//! [`BuiltInCalls`]: the check of EXECUTE for index expressions, generated columns, domains and the WHEN of triggers.
//!
//! These expressions are compiled once for all roles, so no plan lists their calls. As in PostgreSQL, the role that makes one of
//! them run needs the privilege.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{Catalog, Table};
use alluvium_planner::plan::Expr;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::functions::{EvalContext, FunctionRef};
use alluvium_types::{DataType, Datum};

/// The built-in functions, operators and casts of some expressions.
#[derive(Clone, Debug, Default)]
pub(crate) struct BuiltInCalls {
    functions: Vec<FunctionRef>,
    /// Source and target types.
    casts: Vec<(DataType, DataType)>,
}

impl BuiltInCalls {
    pub(crate) fn of<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> Self {
        let mut calls = Self::default();
        exprs.into_iter().for_each(|expr| calls.add(expr));
        calls
    }

    fn add(&mut self, expr: &Expr) {
        match expr {
            Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } if function.is_builtin() => {
                self.functions.push(function.clone());
            }
            Expr::Cast { expr, to, .. } => self.casts.push((expr.data_type(), *to)),
            _ => {}
        }
        expr.for_each_child(&mut |child| self.add(child));
    }

    /// Fails with 42501 unless the current role may execute all recorded functions, operators and casts.
    #[inline]
    pub(crate) fn require(&self, eval: &EvalContext) -> Result<()> {
        restricting(eval)?.map_or(Ok(()), |catalog| self.require_in(catalog, eval))
    }

    #[cold]
    fn require_in(&self, catalog: &Catalog, eval: &EvalContext) -> Result<()> {
        let functions = self.functions.iter().flat_map(|function| catalog.restricted_for_call(function));
        let casts = self.casts.iter().filter_map(|(from, to)| catalog.restricted_for_cast(*from, *to));
        let role = || eval.caller().map(|session| session.current_role());
        functions.chain(casts).try_for_each(|oid| catalog.require_built_in_function(role()?, oid))
    }
}

/// The catalog, if it has a built-in function that PUBLIC may not execute.
#[inline]
fn restricting(eval: &EvalContext) -> Result<Option<&Catalog>> {
    match Catalog::of_types(eval) {
        Some(catalog) => Ok(catalog.restricts_functions().then_some(catalog)),
        // Only this role has every privilege whatever the catalog says.
        None if eval.caller()?.current_role() == BOOTSTRAP_ROLE_OID => Ok(None),
        None => Err(SqlError::internal("the privileges on functions cannot be checked without the catalog")),
    }
}

/// The built-in functions that each index and generated column of a table calls, with the columns whose change causes
/// it to be recomputed.
#[derive(Debug, Default)]
pub(super) struct TableCalls(Vec<(Vec<usize>, BuiltInCalls)>);

impl TableCalls {
    /// Adds an index or a generated column that depends on the columns for which `reads` holds.
    pub(super) fn add(&mut self, table: &Table, reads: impl Fn(usize) -> bool, calls: &BuiltInCalls) {
        self.0.push(((0..table.columns.len()).filter(|column| reads(*column)).collect(), calls.clone()));
    }

    /// 42501 unless the current role may make the calls for a new row, or for the columns that differ from `old`.
    #[inline]
    pub(super) fn require(&self, old: Option<&[Datum]>, new: &[Datum], eval: &EvalContext) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let Some(catalog) = restricting(eval)? else { return Ok(()) };
        let differs = |column: &usize| old.is_some_and(|old| !old[*column].is_identical(&new[*column]));
        let mut computed = self.0.iter().filter(|(reads, _)| old.is_none() || reads.iter().any(differs));
        computed.try_for_each(|(_, calls)| calls.require_in(catalog, eval))
    }
}
