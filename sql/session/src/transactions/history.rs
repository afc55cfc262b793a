//! The branch's history in SQL: `alluvium.as_of` and `pg_create_restore_point`.
//!
//! A transaction enters the past before its first statement. It is read-only and REPEATABLE READ from then on, and has the catalog
//! of that time with today's rights ([`PastCatalog`]). Its plans are valid for that one catalog, and use no columnar copies.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{IsolationLevel, Transaction, snapshot_reader};
use alluvium_catalog::{Catalog, PastCatalog, READ_HISTORY_OID};
use alluvium_settings::AS_OF;
use alluvium_storage::Lsn;
use alluvium_syntax::ast::TransactionModes;
use alluvium_types::datetime::{DateStyle, format_timestamp};
use alluvium_types::{DataType, Datum};

use crate::{Server, Session, SessionContext};

/// The history of the branch that a server serves. Calls may block, and end when the thread's statement is interrupted.
pub trait History: Send + Sync {
    /// The LSN of the last commit at or before a time, in microseconds since 2000-01-01 UTC. 72000 if it is no longer kept.
    fn lsn_at(&self, time_us: i64) -> Result<Lsn>;

    /// Names the end of the durable log, and returns it. 42710 if the name is taken.
    fn create_restore_point(&self, name: &str) -> Result<Lsn>;
}

/// The state of the database at one value of the setting. A session keeps the last one, so that all its transactions read the same.
pub(crate) struct Past {
    text: Arc<str>,
    lsn: Lsn,
    catalog: Arc<PastCatalog>,
}

/// A session's use of the past.
#[derive(Default)]
pub(crate) struct PastState {
    known: Option<Arc<Past>>,
    /// The value with which the running transaction has entered the past.
    entered: Option<Arc<str>>,
}

impl Server {
    /// The same with access to its branch's history.
    pub fn with_history(self, history: Arc<dyn History>) -> Self {
        Self { history: Some(history), ..self }
    }

    fn history(&self, feature: &str) -> Result<&dyn History> {
        self.history.as_deref().ok_or_else(|| SqlError::unsupported(format!("{feature} on a server without history")))
    }
}

fn changed_too_late() -> SqlError {
    SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, format!("{AS_OF} must be set before any query of a transaction"))
}

impl SessionContext {
    /// Whether the setting has ever had a value in this session. Other sessions pay one load for it.
    #[inline]
    pub(crate) fn uses_past(&self) -> bool {
        self.uses_past.load(Ordering::Relaxed)
    }

    /// Checks a new value, and returns it as an absolute time that no other setting affects.
    pub(crate) fn check_as_of(&self, value: &str) -> Result<String> {
        self.require_read_history()?;
        let mut text = String::new();
        format_timestamp(self.parse_as_of(value)?, DateStyle::default(), &mut text);
        text.push_str("+00");
        self.past(&Arc::from(text.as_str()))?;
        self.uses_past.store(true, Ordering::Relaxed);
        Ok(text)
    }

    fn require_read_history(&self) -> Result<()> {
        if self.server.catalogs.committed(self.database)?.acts_as(self.role(), READ_HISTORY_OID) {
            return Ok(());
        }
        let message = format!("must be superuser or have privileges of pg_read_history to use {AS_OF}");
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }

    /// Microseconds since 2000-01-01 UTC. 22023 for a time in the future, whose state is not known yet.
    fn parse_as_of(&self, value: &str) -> Result<i64> {
        let context = self.own.upgrade().ok_or_else(|| SqlError::internal("the session has ended"))?.eval_context();
        match alluvium_types::text::parse(value, DataType::TIMESTAMPTZ, &context)? {
            Datum::Timestamptz(time_us) if time_us <= (self.server.clock)() => Ok(time_us),
            _ => {
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("{AS_OF} is in the future: \"{value}\"")))
            }
        }
    }

    fn past(&self, text: &Arc<str>) -> Result<Arc<Past>> {
        if let Some(known) = self.past.lock().known.clone().filter(|known| known.text == *text) {
            return Ok(known);
        }
        let (store, lsn) = (&*self.server.store, self.server.history(AS_OF)?.lsn_at(self.parse_as_of(text)?)?);
        // A replica may not have come so far.
        store.block_until_durable(lsn)?;
        let reader = snapshot_reader(store, lsn)?;
        let then = Catalog::load(&reader, store, self.database)?;
        if then.database(self.database).is_none() {
            let message = format!("database \"{}\" did not exist at {text}", self.activity.database);
            return Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, message));
        }
        let past = Arc::new(Past { text: text.clone(), lsn, catalog: Arc::new(PastCatalog::new(then)) });
        self.past.lock().known = Some(past.clone());
        Ok(past)
    }

    /// 25001 if the setting has changed since the transaction's first statement.
    pub(crate) fn require_same_time(&self, transaction: &dyn Transaction) -> Result<()> {
        let wanted = self.settings.lock().typed().as_of.clone();
        let entered = self.past.lock().entered.clone().filter(|_| transaction.reads_history());
        if wanted == entered { Ok(()) } else { Err(changed_too_late()) }
    }

    /// `pg_create_restore_point`.
    pub(crate) fn create_restore_point(&self, name: &str) -> Result<Datum> {
        self.catalog()?.require_built_in_call(self.role(), "pg_create_restore_point", 1)?;
        // The point must hold the asynchronous commits before it.
        self.server.store.block_until_durable(self.server.store.visible_lsn())?;
        Ok(Datum::PgLsn(self.server.history("pg_create_restore_point")?.create_restore_point(name)?.0))
    }
}

impl Session {
    /// Makes the running transaction read at the time of the setting, if it has a value and no statement has run yet.
    #[cold]
    pub(crate) fn follow_as_of(&mut self, is_started: bool) -> Result<()> {
        let transaction = |session: &Session| session.block.runner().expect("a transaction runs").transaction.clone();
        let wanted = self.context.settings.lock().typed().as_of.clone();
        let Some(text) = wanted.filter(|_| !is_started) else {
            return self.context.require_same_time(&*transaction(self));
        };
        self.context.require_read_history()?;
        let past = self.context.past(&text)?;
        // A transaction must not be pinned to a catalog that it cannot use.
        past.catalog.with_rights_of(&*self.context.server.catalogs.committed(self.context.database)?)?;
        let (isolation, read_only) = (Some(IsolationLevel::RepeatableRead), Some(true));
        self.set_transaction_modes(TransactionModes { isolation, read_only, deferrable: None })?;
        transaction(self).read_history(past.lsn)?;
        self.context.changes.lock().pin_past(past.catalog.clone());
        self.context.past.lock().entered = Some(text);
        Ok(())
    }
}
