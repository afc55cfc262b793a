//! [`AdvisorService`]: the samples of a server, and the SQL that the advisor answers.

use alluvium_session::{EarlyExecution, Registry, Runner, Server, Service, SessionContext};
use alluvium_types::functions::system::index_advice::AdviceCall;

use crate::hypothetical::call_hypopg;
use crate::samples::Samples;
use crate::views::{missing_rows, sample_rows, unneeded_rows};

/// The service of the index advisor and of the extension `hypopg`.
#[derive(Default)]
pub struct AdvisorService {
    pub(crate) samples: Samples,
}

impl AdvisorService {
    /// The service of a server. It panics if the server has been assembled without it.
    pub(crate) fn of(server: &Server) -> &Self {
        server.service().expect("the server has the advisor's service")
    }
}

impl Service for AdvisorService {
    fn register(&self, registry: &mut Registry) {
        registry.request::<AdviceCall>(|request, call| {
            let runner = Runner::of(call.context.clone())?;
            match request {
                AdviceCall::Missing => missing_rows(&runner),
                AdviceCall::Unneeded => unneeded_rows(&runner),
                AdviceCall::Samples => sample_rows(&runner),
                _ => call_hypopg(&runner, *request, call.args, call.eval),
            }
        });
    }

    fn observe_execution(&self, context: &SessionContext, execution: &EarlyExecution<'_>) {
        self.samples.offer(context, execution);
    }

    fn reset_statements(&self, arguments: [i64; 3]) {
        self.samples.reset(arguments);
    }
}
