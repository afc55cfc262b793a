//! [`Summary`]: the facts about a session that remain visible while it is not on a compute.

use std::sync::Arc;

use alluvium_base::connection::Encryption;
use alluvium_base::interrupt::Interrupt;
use parking_lot::Mutex;

use crate::activity::{Now, SessionActivity};

/// The length of the longest last query that a parked session keeps.
const MAX_QUERY_BYTES: usize = 1024;

/// The part of a [`SessionActivity`] from which a gateway supplies an entry. The fields have the same meanings.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)]
pub struct Summary {
    pub process: u32,
    pub user: String,
    pub role_oid: u32,
    pub database: String,
    pub database_oid: u32,
    pub client: String,
    pub encryption: Option<Encryption>,
    pub started_us: i64,
    pub application_name: Arc<str>,
}

impl Summary {
    /// Describes a session as it is now.
    pub fn of(session: &SessionActivity) -> Summary {
        Summary {
            process: session.process,
            user: session.user.clone(),
            role_oid: session.role_oid,
            database: session.database.clone(),
            database_oid: session.database_oid,
            client: session.client.clone(),
            encryption: session.encryption.clone(),
            started_us: session.started_us,
            application_name: session.now.lock().application_name.clone(),
        }
    }

    /// Returns a session that has been idle since `idle_since_us`.
    pub(super) fn into_activity(self, interrupt: Arc<Interrupt>, idle_since_us: i64) -> SessionActivity {
        SessionActivity {
            process: self.process,
            secret: Vec::new(),
            user: self.user,
            role_oid: self.role_oid,
            database: self.database,
            database_oid: self.database_oid,
            client: self.client,
            server: String::new(),
            encryption: self.encryption,
            system_user: None,
            started_us: self.started_us,
            interrupt,
            now: Mutex::new(Now { has_gateway: true, ..Now::idle(self.application_name, idle_since_us) }),
        }
    }
}

/// Returns a copy of a session that holds none of its resources.
pub(super) fn parked(session: &SessionActivity, interrupt: Arc<Interrupt>) -> SessionActivity {
    let summary = Summary::of(session);
    let last = session.now.lock();
    let mut parked = summary.into_activity(interrupt, last.state_changed_us);
    let now = parked.now.get_mut();
    now.query_started_us = last.query_started_us;
    if last.query.bytes() <= MAX_QUERY_BYTES {
        now.query = last.query.clone();
    }
    parked
}
