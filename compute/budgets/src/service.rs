//! [`BudgetService`]: the connection of a SQL server to the scheduler.

use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::budget::Limits;
use alluvium_base::error::Result;
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_catalog::{Catalog, ListBudgets, Oid, POSTGRES_DATABASE_OID};
use alluvium_session::{Registry, Server, Service, ServiceCall, SessionContext, Workload};
use alluvium_types::Row;
use parking_lot::Mutex;

use crate::branch::Branch;
use crate::clocks;
use crate::governor::SessionGovernor;
use crate::groups::Groups;
use crate::groups::membership::Roles;
use crate::publisher::Publisher;
use crate::scheduler::Scheduler;
use crate::status::BudgetStatus;

/// The time between two checks for a new catalog, and between two updates of the metrics.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);
/// The time after which a read of the catalog is given up, so that it does not keep a stopped server alive.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The budgets of one SQL server.
struct BudgetService {
    scheduler: Arc<Scheduler>,
    branch: Arc<Branch>,
}

impl Roles for Catalog {
    fn version(&self) -> u64 {
        Catalog::version(self)
    }

    fn budget(&self, role: Oid) -> Option<(&str, Option<Limits>)> {
        self.role(role).map(|role| (role.name.as_str(), alluvium_settings::budget::of_role(self, role)))
    }
}

impl BudgetService {
    fn of(server: &Server) -> &Self {
        server.service().expect("the scheduler governs the server")
    }

    /// Changes the groups of sessions, and wakes the scheduler if it is needed now.
    fn regroup<T>(&self, change: impl FnOnce(&mut Groups) -> T) -> T {
        self.branch.update(clocks::now_us(), |groups| {
            let result = change(groups);
            if !groups.is_measured() && groups.has_limited_sessions() {
                self.scheduler.wake();
            }
            result
        })
    }
}

impl Service for BudgetService {
    fn register(&self, registry: &mut Registry) {
        registry.request(list_budgets);
    }

    fn enter_budget(&self, context: &SessionContext, catalog: &Catalog, workload: Workload) {
        let interrupt = &context.interrupt;
        let (session, seat) =
            self.regroup(|groups| groups.join(interrupt.clone(), context.login_role.oid, workload, catalog));
        seat.memory.activity.get_or_init(|| Arc::downgrade(&context.activity));
        interrupt.budget.attach(Box::new(SessionGovernor { branch: self.branch.clone(), session, seat }));
    }

    fn follow_budgets(&self, catalog: &Catalog) {
        self.regroup(|groups| groups.follow(catalog));
    }
}

impl Scheduler {
    /// Makes the sessions of a server subject to budgets. `is_hosted` says that the process serves the branch beside its own. The call
    /// must be made within a tokio runtime, and fails if the system refuses the scheduler's thread.
    pub fn govern(self: &Arc<Self>, server: Server, branch: &str, is_hosted: bool) -> std::io::Result<Arc<Server>> {
        let branch = Arc::new(Branch {
            name: branch.to_owned(),
            is_hosted,
            is_replica: server.store.is_standby(),
            store: Some(Arc::downgrade(&server.store)),
            groups: Mutex::new(Groups::new(is_hosted)),
        });
        self.add(&branch)?;
        let server = Arc::new(server.with_service(BudgetService { scheduler: self.clone(), branch }));
        // UNSUPERVISED: the task serves all sessions of the server, and ends with it.
        tokio::spawn(follow(Arc::downgrade(&server), Publisher::new(self.labelled.clone())));
        Ok(server)
    }
}

/// Publishes the metrics of a server, and brings changed budgets to its sessions even if none of them sends a message.
async fn follow(server: Weak<Server>, mut publisher: Publisher) {
    loop {
        tokio::time::sleep(FOLLOW_INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        let branch = &BudgetService::of(&server).branch;
        let version = server.store.schema_version();
        let (status, is_behind) = branch.update(clocks::now_us(), |groups| {
            let is_used = groups.is_measured() || publisher.has_published();
            (if is_used { groups.status(&branch.name, None) } else { Vec::new() }, groups.is_behind(version))
        });
        publisher.publish(status);
        if is_behind && version <= server.store.durable_lsn().0 {
            read_budgets(server).await;
        }
    }
}

async fn read_budgets(server: Arc<Server>) {
    let interrupt = Arc::new(Interrupt::default());
    let own = interrupt.clone();
    // UNSUPERVISED: all sessions share the catalog.
    let mut reading = tokio::task::spawn_blocking(move || {
        let _waits = supervision::interruptible(&own);
        match server.catalogs.committed(POSTGRES_DATABASE_OID) {
            Ok(catalog) => BudgetService::of(&server).follow_budgets(&catalog),
            // Statements meet the same error and report it, and the read is repeated.
            Err(error) => tracing::debug!(%error, "cannot read the budgets of roles"),
        }
    });
    if tokio::time::timeout(READ_TIMEOUT, &mut reading).await.is_err() {
        interrupt.raise(InterruptReason::StatementTimeout);
        let _ = reading.await;
    }
}

/// Sets the budget of all sessions of a server together, including those of superusers. It panics unless a scheduler governs the server.
pub fn set_branch_limits(server: &Server, limits: Limits) {
    BudgetService::of(server).regroup(|groups| groups.set_branch_limits(limits));
}

/// Describes the groups of a server. For the process's own branch, the groups of the hosted branches follow.
pub fn snapshot(server: &Server) -> Vec<BudgetStatus> {
    let Some(BudgetService { scheduler, branch: own }) = server.service() else { return Vec::new() };
    let mut branches = scheduler.branches();
    branches.retain(|other| !own.is_hosted && other.is_hosted && other.is_replica == own.is_replica);
    std::iter::once(own).chain(&branches).flat_map(|branch| branch.groups.lock().status(&branch.name, None)).collect()
}

fn list_budgets(request: &ListBudgets, call: ServiceCall<'_>) -> Result<Vec<Row>> {
    let server = &call.context.server;
    let groups = if request.sees_all {
        snapshot(server)
    } else {
        let branch = &BudgetService::of(server).branch;
        branch.groups.lock().status(&branch.name, Some(call.context.login_role.oid))
    };
    Ok(groups.iter().map(BudgetStatus::row).collect())
}
