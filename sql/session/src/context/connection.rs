//! The state of a session that outlasts its transactions.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use alluvium_catalog::{CatalogChanges, Derived, Oid, SequenceSession, TemporaryObjects};
use alluvium_monitoring::activity::SessionActivity;
use alluvium_monitoring::audit::SessionAudit;
use alluvium_monitoring::usage::UsageSource;
use alluvium_notifications::{Inbox, Listener};
use alluvium_settings::Settings;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::TidAliases;
use alluvium_types::functions::Generator;
use parking_lot::Mutex;

use super::environment::KnownEnvironment;
use super::history::PastState;
use super::mobility::Mobility;
use super::server::Server;
use super::service::SessionExtensions;
use crate::features::advisory_locks::AdvisoryLocks;
use crate::features::notices::Notices;
use crate::features::portals::Portals;
use crate::features::settings::SessionSettings;
use crate::plans::named::NamedStatements;
use crate::plans::validated::ValidatedPlans;

/// The state that a client can observe in a later transaction. The module `mobility` decides for each part whether it
/// moves with the session to another compute.
pub struct ConnectionState {
    /// The settings, with the values that a rollback would restore.
    pub settings: SessionSettings,
    /// The values that the session has taken from sequences.
    pub(crate) sequences: Mutex<SequenceSession>,
    /// The definitions of temporary objects, and on top of them the catalog changes of the running transaction.
    pub(crate) changes: Mutex<CatalogChanges>,
    /// The temporary schema and its ON COMMIT actions.
    pub(crate) temporary: TemporaryObjects,
    /// The named statements that PREPARE and Parse messages have made.
    pub(crate) named_statements: Mutex<NamedStatements>,
    /// The named portals, which include the cursors. Only cursors WITH HOLD outlast their transaction.
    pub(crate) portals: Portals,
    pub(crate) advisory_locks: AdvisoryLocks,
    pub(crate) listener: Listener,
    pub(crate) notices: Notices,
    pub(crate) audit: SessionAudit,
    pub(super) past: PastState,
    /// The session's entry in the server's usage counters.
    pub(crate) usage: Arc<UsageSource>,
    /// The 6-byte aliases for tids that are too wide for their type. The map is created at its first use.
    pub(crate) tid_aliases: OnceLock<TidAliases>,
    /// The generator of `random()`.
    pub(crate) generator: Generator,
    /// Whether the session replays a recorded statement, whose names may have come to mean other objects.
    pub(crate) is_replay: AtomicBool,
    /// The session's temporary files, with the default bound.
    pub(super) spill_space: Arc<SpillSpace>,
    /// The state of the services that the session has used.
    pub(crate) extensions: SessionExtensions,
    /// The record of what a gateway has of this state. Other sessions have none.
    pub(crate) mobility: OnceLock<Box<Mobility>>,
}

impl ConnectionState {
    pub(super) fn new(server: &Server, activity: &Arc<SessionActivity>, settings: Settings, is_client: bool) -> Self {
        let interrupt = &activity.interrupt;
        let database = activity.database_oid;
        let spill_space = server.new_spill_space();
        let inbox =
            Inbox::new(interrupt.clone(), server.new_spill_space(), server.clock.clone(), server.channels.limits());
        Self {
            past: PastState::new(&settings),
            settings: SessionSettings::new(settings),
            sequences: Mutex::default(),
            changes: Mutex::default(),
            temporary: TemporaryObjects::new(activity.process),
            named_statements: Mutex::default(),
            portals: Portals::default(),
            advisory_locks: AdvisoryLocks::new(server.store.clone(), interrupt.clone()),
            listener: Listener::new(server.store.clone(), server.channels.clone(), database, inbox),
            notices: Notices::default(),
            audit: SessionAudit::new(server.host.audit_log.clone(), activity.clone()),
            usage: UsageSource::new(database, is_client, interrupt, &spill_space),
            tid_aliases: OnceLock::new(),
            generator: Generator::default(),
            is_replay: AtomicBool::new(false),
            spill_space,
            extensions: SessionExtensions::default(),
            mobility: OnceLock::new(),
        }
    }
}

/// The results that a session keeps only to save work. Each is validated when it is used, so no rollback needs to know of them.
pub(crate) struct Caches {
    /// The cached planning environment: the role, the search path and the planner's settings.
    pub(super) environment: Mutex<KnownEnvironment>,
    pub validated_plans: Mutex<ValidatedPlans>,
    /// The last catalog version of the store at which this database's catalog was known to be loaded.
    pub(super) catalog_read_at: AtomicU64,
    /// The cached per-session instances of the routines that the session has called. They hold programs that other
    /// sessions have compiled, so they are dropped with those when memory is short.
    pub instances: Derived,
}

impl Caches {
    pub(super) fn new(database: Oid) -> Self {
        Self {
            environment: Mutex::new(KnownEnvironment::outdated(database)),
            validated_plans: Mutex::default(),
            catalog_read_at: AtomicU64::new(u64::MAX),
            instances: Derived::default(),
        }
    }
}
