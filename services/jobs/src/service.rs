//! [`JobService`]: the state of `pg_cron` in a server, and the SQL that it answers.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::SubscriptionHome;
use alluvium_session::{Registry, Server, Service, SessionContext};
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction;
use parking_lot::Mutex;

use crate::status::JobStatus;

/// The service of scheduled jobs.
pub struct JobService {
    /// The jobs of all databases, as the scheduler has last read them.
    pub(crate) jobs: Mutex<Arc<Vec<JobStatus>>>,
    home: fn(&Server) -> Result<Option<SubscriptionHome>>,
}

impl JobService {
    /// A service whose jobs belong to the store and the branch that `home` returns. They do not run in a copy of their database elsewhere.
    pub fn new(home: fn(&Server) -> Result<Option<SubscriptionHome>>) -> Self {
        Self { jobs: Mutex::default(), home }
    }

    /// The service of a server. It panics if the server has been assembled without it.
    pub(crate) fn of(server: &Server) -> &Self {
        server.service().expect("the server has the service of jobs")
    }
}

impl Service for JobService {
    fn register(&self, registry: &mut Registry) {
        registry.functions(&[SessionFunction::AlluviumHome], |context, _, _| home(context).map(Datum::text));
    }
}

/// `alluvium_home`: a text that differs in every copy of this database, and is the same on all computes of its branch.
fn home(context: &SessionContext) -> Result<String> {
    let home = (JobService::of(&context.server).home)(&context.server)?;
    let branch = home.map(|home| format!("{}/{}/", home.store, home.branch));
    Ok(format!("{}{}", branch.unwrap_or_default(), context.database))
}
