//! [`MaintenanceService`]: the state of maintenance in a server, and the SQL that it answers.

use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_executor::table::OweVectorStep;
use alluvium_session::{Registry, Server, Service, ServiceWorker};
use alluvium_types::functions::system::check::MeasureRecall;

use crate::auto_analyze::settings::AutoAnalyzeSettings;
use crate::vector_indexes::recall::measure_recall;
use crate::vector_indexes::step_session::StepSessions;
use crate::vector_indexes::writers::OwedSteps;

/// The service of automatic ANALYZE and of the steps of vector indexes.
#[derive(Default)]
pub struct MaintenanceService {
    pub(crate) auto_analyze: AutoAnalyzeSettings,
    pub(crate) step_sessions: StepSessions,
    /// See [`MaintenanceService::set_size_limited`].
    pub(crate) is_size_limited: AtomicBool,
}

impl MaintenanceService {
    /// A service with these settings, which ALTER SYSTEM can override.
    pub fn new(auto_analyze: AutoAnalyzeSettings) -> Self {
        Self { auto_analyze, ..Self::default() }
    }

    /// Tells the maintenance of a server whether its branch has a size limit. No order index is built in the background under a limit,
    /// because it could take the room that the application's writes need.
    pub fn set_size_limited(server: &Server, is_limited: bool) {
        Self::of(server).is_size_limited.store(is_limited, Ordering::Relaxed);
    }

    /// The service of a server. It panics if the server has been assembled without it.
    pub(crate) fn of(server: &Server) -> &Self {
        server.service().expect("the server has the maintenance service")
    }
}

impl Service for MaintenanceService {
    fn register(&self, registry: &mut Registry) {
        registry.request::<MeasureRecall>(|request, call| measure_recall(call.context, request, call.eval));
        registry.request::<OweVectorStep>(|step, call| {
            call.context.with_transaction_extension(|owed: &mut OwedSteps| owed.add(step));
            Ok(())
        });
        for (name, value) in self.auto_analyze.as_settings() {
            registry.default_setting(name, value);
        }
    }

    fn workers(&self) -> Vec<ServiceWorker> {
        let worker = |activity| ServiceWorker { activity, backend_type: "vector index worker" };
        self.step_sessions.activities().into_iter().map(worker).collect()
    }
}
