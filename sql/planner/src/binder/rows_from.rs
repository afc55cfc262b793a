//! `ROWS FROM (f(…), g(…))` and `unnest(a, b)`: functions side by side, the first rows of all in the first row.

use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, TableAlias};

use super::Binder;
use super::logical::Rel;
use super::names::{Namespace, Scope, fold, split_name};
use super::scalar::{Order, Scalar};
use crate::error::{Result, SqlError, SqlState};
use crate::plan::JoinKind;
use crate::types::DataType;

/// A function with its arguments.
type Call<'a> = (&'a ObjectName, &'a [FunctionArg]);

/// The calls of a `ROWS FROM`, which the parser hands over as the arguments of a function.
pub(super) fn calls(args: &[FunctionArg]) -> Result<Vec<Call<'_>>> {
    let calls = args.iter().map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(call))) => match &call.args {
            FunctionArguments::List(list) => Some((&call.name, list.args.as_slice())),
            _ => None,
        },
        _ => None,
    });
    calls.collect::<Option<_>>().ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, "ROWS FROM takes function calls"))
}

impl Binder<'_> {
    pub(super) fn rows_from(
        &mut self,
        calls: &[Call<'_>],
        ordinality: bool,
        alias: Option<&TableAlias>,
        lateral: Option<&Scope<'_>>,
    ) -> Result<(Rel, Namespace)> {
        if let [(name, args)] = calls {
            return self.function_in_from(name, args, ordinality, alias, lateral);
        }
        let mut columns = Vec::new();
        let mut joined: Option<(Rel, Scalar)> = None;
        for (name, args) in calls {
            let (rel, names) = self.function_in_from(name, args, true, None, lateral)?;
            let mut own = names.visible();
            let (_, number) = own.pop().expect("the row's number is the last column");
            columns.extend(own);
            joined = Some(match joined {
                None => (rel, number),
                Some((left, counted)) => {
                    let on = vec![self.operator("=", counted.clone(), number.clone())?];
                    let rel = Rel::Join { kind: JoinKind::Full, left: Box::new(left), right: Box::new(rel), on };
                    (rel, Scalar::Coalesce { args: vec![counted, number], data_type: DataType::INT8 })
                }
            });
        }
        let Some((rel, number)) = joined else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "ROWS FROM takes at least one function"));
        };
        let keys = vec![Order { expr: number.clone(), descending: false, nulls_first: false }];
        if ordinality {
            columns.push(("ordinality".to_owned(), number));
        }
        let visible = match (alias, calls.first()) {
            (Some(alias), _) => fold(&alias.name),
            (None, Some((name, _))) => split_name(name)?.1,
            (None, None) => String::new(),
        };
        let rel = Rel::Sort { input: Box::new(rel), keys };
        Ok((rel, self.listed(visible, None, columns, alias)?))
    }
}
