//! [`SpareEval`]: the evaluation context that the statements of a client use in turn.

use std::sync::Arc;

use alluvium_types::functions::EvalContext;

use crate::context::SessionContext;

/// The evaluation context of the last statement. The next one reuses it, unless a setting has changed or a portal still has it.
#[derive(Default)]
pub(crate) struct SpareEval {
    eval: Option<Arc<EvalContext>>,
    /// The number of changes to the settings when the context was created.
    settings_changes: u64,
    /// Whether the context may refer to a catalog.
    is_used: bool,
}

impl SpareEval {
    /// Returns the evaluation context for a statement that starts now.
    #[inline]
    pub fn renew(&mut self, context: &Arc<SessionContext>) -> &Arc<EvalContext> {
        let settings_changes = context.connection.settings.changes();
        let has_same_settings = std::mem::replace(&mut self.settings_changes, settings_changes) == settings_changes;
        self.is_used = true;
        match self.eval.as_mut().filter(|_| has_same_settings).and_then(Arc::get_mut) {
            Some(unused) => {
                let (transaction_us, statement_us) = context.timestamps_us();
                unused.set_timestamps(transaction_us, statement_us);
                unused.forget_types();
            }
            None => self.eval = None,
        }
        self.eval.get_or_insert_with(|| context.eval_context())
    }

    /// Lets go of the catalog, so that an idle session does not keep dropped definitions in memory.
    #[inline]
    pub fn release(&mut self) {
        if std::mem::take(&mut self.is_used) {
            match self.eval.as_mut().and_then(Arc::get_mut) {
                Some(unused) => unused.forget_types(),
                None => self.eval = None,
            }
        }
    }
}
