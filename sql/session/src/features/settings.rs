//! [`SessionSettings`]: the settings of a session, with a copy of the few values that every statement reads.
//!
//! The copy needs no lock. It cannot become stale, because the only way to change the settings is a [`SettingsGuard`], which renews
//! the copy when it is dropped.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};

use alluvium_base::plan_options::EngineUse;
use alluvium_catalog::Oid;
use alluvium_settings::{Settings, TrackedStatements};
use parking_lot::{Mutex, MutexGuard};

/// A feature that is off by default. A statement tests one bit for it, and reads its settings only if that is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionalFeature {
    /// Statements, their durations or their errors are logged.
    StatementLog,
    /// `statement_timeout` is set.
    StatementTimeout,
    /// `transaction_timeout` is set.
    TransactionTimeout,
    /// A timeout for idle sessions or idle transactions is set.
    IdleTimeout,
    /// Queries may be forwarded to read replicas.
    Forwarding,
    /// `temp_file_limit` is set.
    TemporaryFileLimit,
    /// `synchronous_commit` is off.
    AsynchronousCommit,
    /// Statements are left out of `pg_stat_statements`.
    Untracked,
    /// `standard_conforming_strings` is off.
    NonconformingStrings,
}

/// The settings of a session.
pub struct SessionSettings {
    settings: Mutex<Settings>,
    summary: Summary,
}

#[derive(Default)]
struct Summary {
    /// One bit for each [`OptionalFeature`] that is on.
    features: AtomicU32,
    role: AtomicU32,
    changes: AtomicU64,
    work_mem_bytes: AtomicUsize,
    is_settled: AtomicBool,
}

impl Summary {
    fn renew(&self, settings: &Settings) {
        let typed = settings.typed();
        let log = &typed.log;
        let logs = log.statements.is_some() || log.min_duration_ms.is_some() || log.durations || log.errors;
        let has_idle_timeout = typed.idle_session_timeout_ms > 0 || typed.idle_in_transaction_session_timeout_ms > 0;
        let bit = |feature: OptionalFeature, is_on: bool| u32::from(is_on) << feature as u32;
        let features = bit(OptionalFeature::StatementLog, logs)
            | bit(OptionalFeature::StatementTimeout, typed.statement_timeout_ms > 0)
            | bit(OptionalFeature::TransactionTimeout, typed.transaction_timeout_ms > 0)
            | bit(OptionalFeature::IdleTimeout, has_idle_timeout)
            | bit(OptionalFeature::Forwarding, typed.forward != EngineUse::Off)
            | bit(OptionalFeature::TemporaryFileLimit, typed.temp_file_limit_bytes.is_some())
            | bit(OptionalFeature::AsynchronousCommit, !typed.synchronous_commit)
            | bit(OptionalFeature::Untracked, typed.tracked_statements == TrackedStatements::None)
            | bit(OptionalFeature::NonconformingStrings, settings.raw("standard_conforming_strings") == "off");
        self.features.store(features, Ordering::Relaxed);
        self.role.store(typed.role.oid, Ordering::Relaxed);
        self.is_settled.store(settings.is_settled(), Ordering::Relaxed);
        self.changes.store(settings.changes(), Ordering::Relaxed);
        self.work_mem_bytes.store(typed.work_mem_bytes, Ordering::Relaxed);
    }
}

impl SessionSettings {
    pub(crate) fn new(settings: Settings) -> Self {
        let summary = Summary::default();
        summary.renew(&settings);
        Self { settings: Mutex::new(settings), summary }
    }

    /// Locks the settings.
    #[inline]
    pub fn lock(&self) -> SettingsGuard<'_> {
        SettingsGuard { settings: self.settings.lock(), summary: &self.summary, may_have_changed: false }
    }

    /// Locks the settings, unless they are locked already.
    pub fn try_lock(&self) -> Option<SettingsGuard<'_>> {
        Some(SettingsGuard { settings: self.settings.try_lock()?, summary: &self.summary, may_have_changed: false })
    }

    /// Returns whether an optional feature is on.
    #[inline]
    pub fn uses(&self, feature: OptionalFeature) -> bool {
        self.summary.features.load(Ordering::Relaxed) & (1 << feature as u32) != 0
    }

    /// Returns [`Settings::changes`].
    #[inline]
    pub fn changes(&self) -> u64 {
        self.summary.changes.load(Ordering::Relaxed)
    }

    /// Calls [`Settings::end_transaction`]. A transaction that has changed no setting takes no lock.
    #[inline]
    pub(crate) fn end_transaction(&self, committed: bool) -> bool {
        !self.summary.is_settled.load(Ordering::Relaxed) && self.lock().end_transaction(committed)
    }

    /// Returns the role that SET ROLE, SET SESSION AUTHORIZATION or the login has chosen.
    #[inline]
    pub(crate) fn role(&self) -> Oid {
        self.summary.role.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn work_mem_bytes(&self) -> usize {
        self.summary.work_mem_bytes.load(Ordering::Relaxed)
    }
}

/// The locked settings of a session.
pub struct SettingsGuard<'s> {
    settings: MutexGuard<'s, Settings>,
    summary: &'s Summary,
    may_have_changed: bool,
}

impl Deref for SettingsGuard<'_> {
    type Target = Settings;

    #[inline]
    fn deref(&self) -> &Settings {
        &self.settings
    }
}

impl DerefMut for SettingsGuard<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Settings {
        self.may_have_changed = true;
        &mut self.settings
    }
}

impl Drop for SettingsGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.may_have_changed {
            self.summary.renew(&self.settings);
        }
    }
}
