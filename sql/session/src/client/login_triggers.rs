//! Event triggers on `login`. The wire protocol fires them, so the server's own sessions never do.

use alluvium_base::error::Result;
use alluvium_base::store::IsolationLevel;
use alluvium_syntax::ast::TransactionModes;

use super::Session;

impl Session {
    /// Returns whether [`Session::fire_login_triggers`] must be called before the client's first statement. It does not block.
    pub fn has_login_triggers(&self) -> bool {
        self.has_login_triggers && self.context.settings().raw("event_triggers") == "on"
    }

    /// Fires the triggers in an implicit transaction, which the caller must commit. After an error, the session must end.
    pub fn fire_login_triggers(&mut self) -> Result<()> {
        self.context.begin_activity("");
        self.begin_implicit()?;
        // A client must not escape a trigger by asking for an older snapshot. It could get one through SERIALIZABLE on a
        // replica, or through `alluvium.as_of`, which `Session::runner` would follow.
        let isolation = Some(IsolationLevel::ReadCommitted);
        self.set_transaction_modes(TransactionModes { isolation, ..TransactionModes::default() })?;
        self.block.runner().expect("a transaction has begun").fire_login()
    }
}
