//! The choice between two plans of a query, by the values that its bounds have in this execution.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlState};
use alluvium_planner::Distribution;
use alluvium_planner::plan::{Restriction, Test};
use alluvium_types::Row;

use super::precheck::{attempt, is_of_environment};
use super::{Factory, Need, Node, Operator, Sink, repeated};
use crate::{CompiledExpr, Context};

/// The compiled [`alluvium_planner::plan::Node::Choice`].
pub(crate) struct ChoiceCode {
    pub(crate) tests: Vec<(Restriction<CompiledExpr>, Distribution)>,
    pub(crate) most_share: f64,
    /// The arguments may run a routine, whose work must be undone if its error is dropped.
    pub(crate) needs_subtransaction: bool,
    pub(crate) narrow: Node,
    pub(crate) wide: Node,
}

impl ChoiceCode {
    fn open_chosen(&self, cx: &Context) -> Result<Box<dyn Operator>> {
        let mut share = 0.0;
        let outcome = attempt(self.needs_subtransaction, cx, &mut || {
            let arguments = &mut |test: &Test<CompiledExpr>| test.argument.eval(&[], cx).map(Some);
            for (restriction, distribution) in &self.tests {
                let values =
                    restriction.values(distribution.data_type(), distribution.collator(), cx.eval(), arguments)?;
                share += distribution.share(&values, cx.eval());
            }
            Ok(())
        });
        match outcome {
            Ok(()) if share <= self.most_share => Ok(self.narrow.open(cx)),
            Ok(()) => Ok(self.wide.open(cx)),
            // An endless recursion must not start again at each of its levels.
            Err(error) if is_of_environment(&error) || error.state() == SqlState::STATEMENT_TOO_COMPLEX => Err(error),
            // The query raises the error of an argument again if it needs the value.
            Err(_) => Ok(repeated::open(&self.wide, cx)),
        }
    }
}

struct Choice {
    code: Arc<ChoiceCode>,
    /// The chosen plan. It is `None` until the first row is requested.
    chosen: Option<Box<dyn Operator>>,
}

impl Factory for ChoiceCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(Choice { code: self, chosen: None })
    }
}

impl Choice {
    fn chosen(&mut self, cx: &Context) -> Result<&mut Box<dyn Operator>> {
        Ok(match &mut self.chosen {
            Some(chosen) => chosen,
            empty => empty.insert(self.code.open_chosen(cx)?),
        })
    }
}

impl Operator for Choice {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        self.chosen(cx)?.next(cx, out)
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        self.chosen(cx)?.next_for(need, cx, out)
    }

    fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        self.chosen(cx)?.drain(cx, row, sink)
    }
}
