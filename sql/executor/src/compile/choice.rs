//! Compilation of the choice between two plans.

use alluvium_base::error::Result;
use alluvium_planner::plan::{ChoiceTest, Plan};

use super::Compiler;
use crate::operators::ChoiceCode;

impl Compiler {
    pub(super) fn choice(
        &mut self,
        tests: &[ChoiceTest],
        most_share: f64,
        narrow: &Plan,
        wide: &Plan,
    ) -> Result<ChoiceCode> {
        let calls_before = self.routine_calls;
        let compile = |own: &ChoiceTest| {
            Ok((own.restriction.try_map(&mut |test| self.expr(&test.argument))?, own.distribution.clone()))
        };
        let tests = tests.iter().map(compile).collect::<Result<_>>()?;
        let needs_subtransaction = self.routine_calls > calls_before || self.shape.has_hidden_routines;
        Ok(ChoiceCode { tests, most_share, needs_subtransaction, narrow: self.boxed(narrow)?, wide: self.boxed(wide)? })
    }
}
