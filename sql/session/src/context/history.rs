//! The branch's history in SQL: `alluvium.as_of` and `pg_create_restore_point`.
//!
//! A transaction enters the past before its first statement. It is read-only and REPEATABLE READ from then on, and has the catalog
//! of that time with today's rights ([`PastCatalog`]). Its plans are valid for that one catalog, and use no columnar copies.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Transaction, snapshot_reader};
use alluvium_catalog::{Catalog, PastCatalog, READ_HISTORY_OID};
use alluvium_settings::{AS_OF, Settings};
use alluvium_storage::Lsn;
use alluvium_types::datetime::{DateStyle, format_timestamp};
use alluvium_types::{DataType, Datum};
use parking_lot::Mutex;

use super::SessionContext;
use crate::Effect;

/// The state of the database at one value of `alluvium.as_of`. A session keeps the last such state, so that all its
/// transactions read the same data.
pub(crate) struct Past {
    text: Arc<str>,
    lsn: Lsn,
    catalog: Arc<PastCatalog>,
}

/// A session's state for historical reads with `alluvium.as_of`.
pub(crate) struct PastState {
    /// Whether `alluvium.as_of` has ever had a value.
    is_used: AtomicBool,
    known: Mutex<Option<Arc<Past>>>,
    /// The text and the LSN of the last such state. A resumed session has them before it has loaded the catalog of that time.
    position: Mutex<Option<(Arc<str>, Lsn)>>,
}

impl PastState {
    pub fn new(settings: &Settings) -> Self {
        Self {
            is_used: AtomicBool::new(settings.typed().as_of.is_some()),
            known: Mutex::default(),
            position: Mutex::default(),
        }
    }
}

fn changed_too_late() -> SqlError {
    SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, format!("{AS_OF} must be set before any query of a transaction"))
}

impl SessionContext {
    /// Returns whether `alluvium.as_of` has ever had a value in this session. For other sessions, the feature costs
    /// only this one atomic load.
    #[inline]
    pub(crate) fn uses_past(&self) -> bool {
        self.connection.past.is_used.load(Ordering::Relaxed)
    }

    /// Returns the last value of `alluvium.as_of` that was used, with its LSN. A value from the login may be relative, as `now` is.
    pub(super) fn past_position(&self) -> Option<(Arc<str>, Lsn)> {
        if self.uses_past() { self.connection.past.position.lock().clone() } else { None }
    }

    /// Restores the result of [`SessionContext::past_position`] in a resumed session.
    pub(super) fn take_over_past(&self, position: Option<(Arc<str>, Lsn)>) {
        if position.is_some() || !self.settings().reset_value(AS_OF).is_empty() {
            self.connection.past.is_used.store(true, Ordering::Relaxed);
        }
        *self.connection.past.position.lock() = position;
    }

    /// Checks a new value of `alluvium.as_of`, and returns it as an LSN or an absolute time that no other setting affects.
    pub(crate) fn check_as_of(&self, value: &str) -> Result<String> {
        self.require_read_history()?;
        let mut text = String::new();
        if let Ok(lsn) = value.parse::<Lsn>() {
            text = lsn.to_string();
        } else {
            format_timestamp(self.parse_as_of(value)?, DateStyle::default(), &mut text);
            text.push_str("+00");
        }
        self.past(&Arc::from(text.as_str()))?;
        self.connection.past.is_used.store(true, Ordering::Relaxed);
        Ok(text)
    }

    fn require_read_history(&self) -> Result<()> {
        if self.server.catalogs.committed(self.database)?.acts_as(self.role(), READ_HISTORY_OID) {
            return Ok(());
        }
        let message = format!("must be superuser or have privileges of pg_read_history to use {AS_OF}");
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }

    /// Parses a value of `alluvium.as_of` into microseconds since 2000-01-01 UTC. Fails with 22023 for a time in the
    /// future, whose state is not known yet.
    fn parse_as_of(&self, value: &str) -> Result<i64> {
        let context = self.own.upgrade().ok_or_else(|| SqlError::internal("the session has ended"))?.eval_context();
        match alluvium_types::text::parse(value, DataType::TIMESTAMPTZ, &context)? {
            Datum::Timestamptz(time_us) if time_us <= (self.server.clock)() => Ok(time_us),
            _ => {
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("{AS_OF} is in the future: \"{value}\"")))
            }
        }
    }

    /// Returns the LSN that a value of `alluvium.as_of` names. All sessions agree on an LSN. They may disagree on a recent time, because
    /// a commit of that time may become durable between their lookups.
    fn resolve_as_of(&self, value: &str) -> Result<Lsn> {
        let history = self.server.history(AS_OF)?;
        match value.parse::<Lsn>() {
            Ok(lsn) => history.require_readable(lsn).map(|()| lsn),
            Err(_) => history.lsn_at(self.parse_as_of(value)?),
        }
    }

    fn past(&self, text: &Arc<str>) -> Result<Arc<Past>> {
        if let Some(known) = self.connection.past.known.lock().clone().filter(|known| known.text == *text) {
            return Ok(known);
        }
        let store = &*self.server.store;
        let lsn = match self.past_position().filter(|(known, _)| known == text) {
            Some((_, lsn)) => lsn,
            None => self.resolve_as_of(text)?,
        };
        // A replica may not have come so far.
        store.block_until_durable(lsn)?;
        let reader = snapshot_reader(store, lsn)?;
        let then = Catalog::load(&reader, store, self.database)?;
        if then.database(self.database).is_none() {
            let message = format!("database \"{}\" did not exist at {text}", self.activity.database);
            return Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, message));
        }
        let past = Arc::new(Past { text: text.clone(), lsn, catalog: Arc::new(PastCatalog::new(then)) });
        *self.connection.past.known.lock() = Some(past.clone());
        *self.connection.past.position.lock() = Some((text.clone(), lsn));
        Ok(past)
    }

    /// Fails with 25001 if `alluvium.as_of` has changed since the transaction's first statement.
    pub(crate) fn require_same_time(&self, transaction: &dyn Transaction) -> Result<()> {
        let wanted = self.settings().typed().as_of.clone();
        let entered = self.transaction.lock().as_ref().and_then(|state| state.as_of.clone());
        let entered = entered.filter(|_| transaction.reads_history());
        if wanted == entered { Ok(()) } else { Err(changed_too_late()) }
    }

    /// Implements `pg_create_restore_point`.
    #[expect(clippy::disallowed_methods, reason = "it passes as `Effect::RestorePoint`")]
    pub(crate) fn create_restore_point(&self, name: &str) -> Result<Datum> {
        self.catalog()?.require_built_in_call(self.role(), "pg_create_restore_point", 1)?;
        self.before_effect(Effect::RestorePoint)?;
        // The point must hold the asynchronous commits before it.
        self.server.store.block_until_durable(self.server.store.visible_lsn())?;
        Ok(Datum::PgLsn(self.server.history("pg_create_restore_point")?.create_restore_point(name)?.0))
    }

    /// Returns the historical state of the database at a value of `alluvium.as_of`. Fails with 42501 unless the current
    /// role may read the past.
    pub(crate) fn usable_past(&self, text: &Arc<str>) -> Result<Arc<Past>> {
        self.require_read_history()?;
        let past = self.past(text)?;
        // A transaction must not be pinned to a catalog that it cannot use.
        past.catalog.with_rights_of(&*self.server.catalogs.committed(self.database)?)?;
        Ok(past)
    }

    /// Makes the running transaction read the historical state `past`. The transaction must not have run a statement.
    pub(crate) fn enter_past(&self, transaction: &dyn Transaction, past: &Past) -> Result<()> {
        transaction.read_history(past.lsn)?;
        self.connection.changes.lock().pin_past(past.catalog.clone());
        self.running().as_of = Some(past.text.clone());
        Ok(())
    }
}
