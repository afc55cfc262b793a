//! The environment in which a session plans: its role, its search path and the settings that the planner reads.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_catalog::{Catalog, Oid};
use alluvium_planner::dependencies::PlanEnvironment;

use super::SessionContext;
use crate::plans::decision::Basis;
use crate::plans::prepared::{CachedPlan, Prepared};

/// A plan environment, and the inputs that it was computed from.
pub(super) struct KnownEnvironment {
    /// The number of changes to the settings when the environment was computed.
    changes: u64,
    /// Whether the session had temporary objects.
    has_temporary: bool,
    /// The catalog from which the role's privileges were read, or `None` if the role was a superuser and no catalog was
    /// loaded. Only the catalog's identity is compared. The reference is weak so that an idle session does not keep
    /// dropped definitions in memory.
    rights: Option<std::sync::Weak<Catalog>>,
    /// The version of the committed catalog in which the role is known to be a superuser.
    superuser_at: Option<u64>,
    now: Arc<PlanEnvironment>,
}

impl KnownEnvironment {
    /// Creates a placeholder planning environment, which is recomputed at its first use.
    pub fn outdated(database: Oid) -> Self {
        let now = Arc::new(PlanEnvironment { database, ..PlanEnvironment::default() });
        Self { changes: u64::MAX, has_temporary: false, rights: None, superuser_at: None, now }
    }
}

impl SessionContext {
    /// Returns the session state that planning reads, besides the catalog. The same `Arc` is returned until that state
    /// changes.
    pub(crate) fn environment(&self) -> Arc<PlanEnvironment> {
        let (changes, was_superuser) = {
            let frame_role = self.statement.frames.role().map(|frame| frame.role);
            let settings = self.settings();
            (settings.changes(), frame_role.unwrap_or(settings.typed().role).superuser)
        };
        let has_temporary = self.connection.temporary.is_used();
        // A superuser may look into every schema, until a change of the catalog takes the attribute away.
        let version = (was_superuser && !self.has_changed_catalog()).then(|| self.server.store.catalog_version());
        if version.is_some()
            && let known = self.caches.environment.lock()
            && (known.changes, known.has_temporary, known.superuser_at) == (changes, has_temporary, version)
        {
            return known.now.clone();
        }
        let at_hand = self.catalog_at_hand();
        let superuser_at =
            version.filter(|_| at_hand.as_ref().is_some_and(|catalog| catalog.is_superuser(self.role())));
        let mut known = self.caches.environment.lock();
        known.superuser_at = superuser_at;
        // While the newest catalog has not been read yet, the rights known so far count: planning reads the catalog first.
        let has_same_rights = match (&at_hand, &known.rights) {
            (Some(now), known) => known.as_ref().is_some_and(|known| known.as_ptr() == Arc::as_ptr(now)),
            (None, known) => known.is_some() || was_superuser,
        };
        if !has_same_rights || (known.changes, known.has_temporary) != (changes, has_temporary) {
            // If the catalog cannot be read, no name can be looked up along this path. The next call computes the path again.
            let rights = at_hand.or_else(|| if was_superuser { None } else { self.held_catalog().ok() });
            let settings = self.settings().read_by_planning();
            let search_path = self.effective_search_path(rights.as_deref().map(Arc::as_ref));
            let now = PlanEnvironment {
                database: self.database,
                role: self.role(),
                search_path,
                settings,
                transition_tables: self.statement.frames.transition_names(),
            };
            if *known.now != now {
                known.now = Arc::new(now);
            }
            known.changes = changes;
            known.has_temporary = has_temporary;
            known.rights = rights.as_deref().map(Arc::downgrade);
        }
        known.now.clone()
    }

    /// Returns the session state that planning reads. The caller passes the catalog that it has just obtained, which
    /// saves a lookup.
    pub(crate) fn environment_in(&self, catalog: &Catalog) -> Arc<PlanEnvironment> {
        let changes = self.connection.settings.changes();
        let has_temporary = self.connection.temporary.is_used();
        let known = self.caches.environment.lock();
        if (known.changes, known.has_temporary) == (changes, has_temporary)
            && known.rights.as_ref().is_some_and(|rights| std::ptr::eq(rights.as_ptr(), catalog))
        {
            return known.now.clone();
        }
        drop(known);
        self.environment()
    }

    /// Returns a number that rises with every change of a built-in setting, of the role or of the committed catalog. A decision about
    /// a client's statement holds while the number stays the same. There is none while the session has a catalog of its own.
    #[inline]
    pub(crate) fn decision_epoch(&self) -> Option<u64> {
        let changes = self.connection.changes.lock();
        let has_own_catalog = !changes.is_empty() || changes.is_pinned() || self.connection.temporary.is_used();
        // Neither term ever falls, so the sum changes with each of them.
        (!has_own_catalog).then(|| self.server.store.catalog_version() + self.connection.settings.changes())
    }

    /// Returns the basis of a decision about a statement, or `None` while the session has a catalog of its own.
    #[inline]
    pub(crate) fn decision_basis(&self, prepared: &Prepared) -> Option<Basis> {
        let plans_version = prepared.plans_version.load(Ordering::Relaxed);
        Some(Basis { epoch: self.decision_epoch()?, role: self.role(), plans_version })
    }

    /// Invalidates the plan environment, so that it is recomputed when it is next needed.
    pub(crate) fn forget_environment(&self) {
        self.caches.environment.lock().changes = u64::MAX;
    }

    /// The generic plan of a statement, if there is one that holds for this session and its current catalog.
    pub(crate) fn generic_plan(&self, prepared: &Prepared, catalog: &Arc<Catalog>) -> Option<Arc<CachedPlan>> {
        let environment = self.environment_in(catalog);
        self.caches.validated_plans.lock().find(prepared, environment, catalog)
    }
}
