//! [`Service`]: the one way in which a crate above this one extends a server.
//!
//! A service runs its own statements in sessions, as a client does. This module serves the other direction, in which a session calls the
//! service. A service can keep state for three lifetimes:
//!
//! | lifetime | trait | the state is made |
//! |---|---|---|
//! | server | [`Service`] | by the program, which passes it to `Server::with_service` |
//! | connection | [`SessionExtension`] | at the first call of [`SessionContext::extension`] |
//! | transaction | [`TransactionExtension`] | at the first call of [`SessionContext::with_transaction_extension`] |
//!
//! The hooks of commits belong to the two extensions. So a session that has never used a service calls none of them.

use std::any::{Any, TypeId};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::Result;
use alluvium_catalog::{Catalog, Oid};
use alluvium_monitoring::activity::SessionActivity;
use alluvium_planner::ExplainOptions;
use alluvium_syntax::ast::Ddl;
use alluvium_types::Datum;
use alluvium_types::functions::system::service::ServiceRequest;
use alluvium_types::functions::{EvalContext, SessionFunction};
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::SessionContext;
use super::budget::Workload;
use super::server::Server;
use crate::plans::prepared::Prepared;

/// A part of the server that another crate implements. The value holds the state that all sessions share.
pub trait Service: Any + Send + Sync {
    /// Declares the functions, views, statements and settings of the service. It is called once.
    fn register(&self, registry: &mut Registry);

    /// The service's own sessions that are not in the activity table. `pg_stat_activity` shows them, and they can be signalled.
    fn workers(&self) -> Vec<ServiceWorker> {
        Vec::new()
    }

    /// Runs when a session becomes subject to budgets, with a committed catalog. It must not wait.
    fn enter_budget(&self, _context: &SessionContext, _catalog: &Catalog, _workload: Workload) {}

    /// Receives a committed catalog in which budgets may have changed. It must not wait.
    fn follow_budgets(&self, _catalog: &Catalog) {}

    /// Receives one of the first few executions of a client's statement, after it has been counted.
    fn observe_execution(&self, _context: &SessionContext, _execution: &EarlyExecution<'_>) {}

    /// Runs at CHECKPOINT. It may block.
    fn checkpoint(&self, _server: &Server) -> Result<()> {
        Ok(())
    }

    /// Runs after a call of `pg_stat_statements_reset`. Its arguments are a role, a database and a statement, where 0
    /// means all.
    fn reset_statements(&self, _arguments: [i64; 3]) {}
}

/// The state of a service in one session. It lasts until the session ends, and no rollback changes it.
pub trait SessionExtension: Any + Send + Sync {
    /// Returns a short name for the present state if the client would notice its loss. The session of a gateway then ends with
    /// its compute. Otherwise it may be resumed without this state. The call must not wait.
    fn pin(&self, context: &SessionContext) -> Option<&'static str>;

    /// Runs before each commit, after the last statement and the last trigger of the user. An error rolls the transaction back.
    fn before_commit(&self, _context: &SessionContext) -> Result<()> {
        Ok(())
    }

    /// Runs when a statement of the client has failed. It must not wait.
    fn statement_failed(&self) {}

    /// Returns the lines that EXPLAIN shows in place of those of the real plan, if this service's session state changes
    /// them.
    fn explain(
        &self,
        _context: &Arc<SessionContext>,
        _prepared: &Prepared,
        _values: &[Datum],
        _options: &ExplainOptions,
    ) -> Result<Option<Vec<String>>> {
        Ok(None)
    }

    /// Whether [`SessionExtension::confirm_delivery`] has work to do. It must not wait.
    fn awaits_delivery(&self) -> bool {
        false
    }

    /// Runs when the client has received all answers so far. It may block. After an error, it is called again later. A session can
    /// end without this call.
    fn confirm_delivery(&self, _context: &SessionContext) -> Result<()> {
        Ok(())
    }

    /// Runs after a procedure has committed writes. Its statement can then no longer be repeated. It may block.
    fn after_inner_commit(&self, _context: &SessionContext) -> Result<()> {
        Ok(())
    }

    /// Runs at DISCARD ALL.
    fn discard(&self) {}

    /// Whether [`SessionExtension::close`] would wait, so that it needs a thread that may block.
    fn close_may_wait(&self) -> bool {
        false
    }

    /// Runs once at the end of the session, after its transaction has been rolled back. The state is dropped afterwards.
    fn close(&self, _context: &SessionContext) {}
}

/// The state of a service in one transaction. A rollback drops it, and a rollback to a savepoint leaves it as it is.
pub trait TransactionExtension: Any + Send {
    /// Runs as the last work of the transaction. An error rolls the transaction back.
    fn before_commit(&mut self, context: &Arc<SessionContext>) -> Result<()>;

    /// Runs after the commit, when the session holds none of the transaction's locks. The commit may not be durable yet.
    fn committed(self: Box<Self>, context: &SessionContext);
}

/// A background session that runs on behalf of a service, such as the job scheduler.
pub struct ServiceWorker {
    /// The session as other sessions see it.
    pub activity: Arc<SessionActivity>,
    /// The value of `pg_stat_activity.backend_type`.
    pub backend_type: &'static str,
}

/// One of the first few executions of a client's statement, which is reported to services after it has ended.
pub struct EarlyExecution<'a> {
    /// The statement that has run. For an EXECUTE, it is the statement that PREPARE has made.
    pub prepared: &'a Prepared,
    /// The text of that statement, with the literals of this execution.
    pub text: &'a str,
    /// Whether the client has sent an EXECUTE.
    pub is_execute: bool,
    /// The values of the parameters.
    pub values: &'a Arc<[Datum]>,
    /// The `queryid` under which `pg_stat_statements` has counted the execution.
    pub statement_id: i64,
    /// The role for which the execution has been counted.
    pub role: Oid,
    /// The duration of the execution.
    pub spent_us: i64,
}

/// The calling context of a [`ServiceRequest`].
#[derive(Clone, Copy)]
pub struct ServiceCall<'a> {
    /// The session whose statement makes the request.
    pub context: &'a Arc<SessionContext>,
    /// The arguments of the SQL function. A view has none.
    pub args: &'a [Datum],
    /// The evaluation context of the statement.
    pub eval: &'a EvalContext,
}

/// A DDL statement to which a service adds steps.
pub struct DdlCall<'a> {
    /// The session that runs the statement.
    pub context: &'a Arc<SessionContext>,
    /// The statement.
    pub statement: &'a Ddl,
    /// Whether the statement runs in a transaction block or in a routine, so that no commit follows it at once.
    pub is_in_block: bool,
    /// Checks the privileges, changes the catalog and fires the event triggers. It returns the command tag.
    pub execute: Box<dyn FnOnce() -> Result<String> + 'a>,
}

type FunctionHandler = fn(&SessionContext, SessionFunction, &[Datum]) -> Result<Datum>;
type RequestHandler = Box<dyn Fn(&dyn Any, ServiceCall<'_>) -> Result<Box<dyn Any>> + Send + Sync>;

struct DdlHandler {
    applies_to: fn(&Ddl) -> bool,
    run: fn(DdlCall<'_>) -> Result<String>,
}

/// The declarations of a server's services. A handler runs with the rights of its caller, and checks the privileges that it needs.
#[derive(Default)]
pub struct Registry {
    functions: Vec<(SessionFunction, FunctionHandler)>,
    requests: HashMap<TypeId, RequestHandler>,
    statements: Vec<DdlHandler>,
    default_settings: Vec<(String, String)>,
    fixed_settings: Vec<(&'static str, String)>,
}

impl Registry {
    /// Registers `handler` as the implementation of these built-in scalar functions.
    pub fn functions(&mut self, functions: &[SessionFunction], handler: FunctionHandler) {
        for function in functions {
            assert!(self.functions.iter().all(|(known, _)| known != function), "{function}() is registered twice");
            self.functions.push((*function, handler));
        }
    }

    /// Registers the handler for requests of the type `R`, which set-returning functions and system views make.
    pub fn request<R: ServiceRequest>(&mut self, handler: fn(&R, ServiceCall<'_>) -> Result<R::Answer>) {
        let untyped: RequestHandler = Box::new(move |request, call| {
            let request = request.downcast_ref().expect("a handler is found by the type of its request");
            Ok(Box::new(handler(request, call)?))
        });
        let earlier = self.requests.insert(TypeId::of::<R>(), untyped);
        assert!(earlier.is_none(), "{} is registered twice", std::any::type_name::<R>());
    }

    /// Takes over the DDL statements for which `applies_to` holds. `run` returns the command tag.
    pub fn statements(&mut self, applies_to: fn(&Ddl) -> bool, run: fn(DdlCall<'_>) -> Result<String>) {
        self.statements.push(DdlHandler { applies_to, run });
    }

    /// Gives a setting a default in the sessions of clients. ALTER SYSTEM overrides it.
    pub fn default_setting(&mut self, name: String, value: String) {
        self.default_settings.push((name, value));
    }

    /// Gives a read-only setting the value that the sessions of clients show.
    pub fn fixed_setting(&mut self, name: &'static str, value: String) {
        self.fixed_settings.push((name, value));
    }
}

/// The services by which other crates extend a server.
#[derive(Default)]
pub(crate) struct Services {
    all: Vec<Box<dyn Service>>,
    registry: Registry,
}

impl Services {
    pub fn add<S: Service>(&mut self, service: S) {
        assert!(self.find::<S>().is_none(), "{} is added twice", std::any::type_name::<S>());
        service.register(&mut self.registry);
        self.all.push(Box::new(service));
    }

    pub fn iter(&self) -> impl Iterator<Item = &dyn Service> {
        self.all.iter().map(|service| &**service)
    }

    pub fn find<S: Service>(&self) -> Option<&S> {
        self.iter().find_map(|service| (service as &dyn Any).downcast_ref())
    }

    pub fn workers(&self) -> Vec<ServiceWorker> {
        self.iter().flat_map(Service::workers).collect()
    }

    pub fn default_settings(&self) -> &[(String, String)] {
        &self.registry.default_settings
    }

    pub fn fixed_settings(&self) -> &[(&'static str, String)] {
        &self.registry.fixed_settings
    }

    /// The implementation of a scalar function, if a service has registered one.
    pub fn function(&self, function: SessionFunction) -> Option<FunctionHandler> {
        self.registry.functions.iter().find(|(known, _)| *known == function).map(|(_, handler)| *handler)
    }

    /// The answer to a request, if a service has registered its type.
    pub fn answer(&self, request: &dyn Any, call: ServiceCall<'_>) -> Result<Option<Box<dyn Any>>> {
        self.registry.requests.get(&request.type_id()).map(|handler| handler(request, call)).transpose()
    }

    /// Runs a DDL statement, through the service that has registered it if there is one.
    pub fn run_ddl(&self, call: DdlCall<'_>) -> Result<String> {
        match self.registry.statements.iter().find(|handler| (handler.applies_to)(call.statement)) {
            Some(handler) => (handler.run)(call),
            None => (call.execute)(),
        }
    }
}

/// The state objects that services keep in one session. There is at most one of each type.
#[derive(Default)]
pub(crate) struct SessionExtensions {
    all: Mutex<Vec<Arc<dyn SessionExtension>>>,
    /// Whether a service has ever stored state in this session. If not, commits need not lock the list.
    is_used: AtomicBool,
}

impl SessionExtensions {
    pub fn get_or_create<E: SessionExtension + Default>(&self) -> Arc<E> {
        let mut all = self.all.lock();
        let known = all.iter().find_map(|extension| (extension.clone() as Arc<dyn Any + Send + Sync>).downcast().ok());
        known.unwrap_or_else(|| {
            let extension = Arc::new(E::default());
            all.push(extension.clone());
            self.is_used.store(true, Ordering::Relaxed);
            extension
        })
    }

    /// Returns a copy of the list of service states, so that a hook can itself access the list.
    #[inline]
    pub fn list(&self) -> Vec<Arc<dyn SessionExtension>> {
        if self.is_used.load(Ordering::Relaxed) { self.all.lock().clone() } else { Vec::new() }
    }

    /// Removes the states of all services from the session, and returns them.
    pub fn take(&self) -> Vec<Arc<dyn SessionExtension>> {
        std::mem::take(&mut *self.all.lock())
    }
}
