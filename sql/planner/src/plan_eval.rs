//! [`PlanEval`]: the context in which the binder and the planner evaluate expressions. It cannot run code that a role has written.
//!
//! Planning binds the definitions of other roles: their views, defaults, policies and statistics. If it ran their code, it would do so
//! with the rights of the current role. The one exception is a string that the planned statement itself contains. As in PostgreSQL, reading
//! it as a row, a range or an array checks the domains of its parts.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, SqlString, text};
use hashbrown::HashMap;

/// An [`EvalContext`] in which a call of a routine, a query and the check of a domain fail with 0A000.
#[derive(Clone)]
pub struct PlanEval {
    without_code: EvalContext,
    /// The session's evaluation context. Only [`WrittenStrings`] uses it.
    of_session: Arc<EvalContext>,
}

impl From<Arc<EvalContext>> for PlanEval {
    fn from(of_session: Arc<EvalContext>) -> Self {
        Self { without_code: of_session.without_code(), of_session }
    }
}

impl std::ops::Deref for PlanEval {
    type Target = EvalContext;

    fn deref(&self) -> &EvalContext {
        &self.without_code
    }
}

/// The string constants in the text of the statement that is being bound.
///
/// A string is known by its address, which the copies of a scalar share. It is held, so that no other string gets that address.
#[derive(Default)]
pub(crate) struct WrittenStrings(HashMap<usize, SqlString>);

impl WrittenStrings {
    pub fn add(&mut self, text: &SqlString) {
        self.0.insert(text.address().expect("the binder shares string constants"), text.clone());
    }

    /// Parses a string as a value of `data_type`. Fails with 0A000 if that requires a domain check and the string was
    /// not written in the statement.
    pub fn read(&self, text: &str, data_type: DataType, eval: &PlanEval) -> Result<Datum> {
        text::parse(text, data_type, self.context_of(text, data_type, eval))
    }

    /// Checks the value parsed from `text` against a domain. Fails with 0A000 if the string was not written in the
    /// statement.
    pub fn check(&self, text: &str, value: &Datum, data_type: DataType, eval: &PlanEval) -> Result<()> {
        self.context_of(text, data_type, eval).check_domain(value, data_type)
    }

    fn context_of<'e>(&self, text: &str, data_type: DataType, eval: &'e PlanEval) -> &'e EvalContext {
        // A built-in type contains no domain.
        let may_run_code = data_type.custom != 0 && self.0.contains_key(&text.as_ptr().addr());
        if may_run_code { &eval.of_session } else { &eval.without_code }
    }
}
