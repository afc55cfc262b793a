//! The upkeep of vector indexes on a primary: the steps that move pending rows into their cells (`sql/ddl/src/indexes/vector_steps.rs`).
//!
//! | steps run | in |
//! |---|---|
//! | in the background, soon after any write | [`background`] |
//! | by a writer after its commit, while too many rows are pending | [`writers`] |
//! | by VACUUM | the DDL of that statement |
//!
//! The first two use a [session of their own](step_session), so no role or setting of a client reaches the functions of an index.

mod background;
mod recall;
mod step_session;
#[cfg(test)]
mod tests;
mod writers;

use alluvium_types::functions::VectorSettings;

pub use self::background::{Lane, StepRound, VectorStepper};
pub(crate) use self::step_session::StepSessions;
pub(crate) use self::writers::OwedSteps;
use crate::SessionContext;

impl SessionContext {
    pub(crate) fn vector_settings(&self) -> VectorSettings {
        let settings = self.settings.lock();
        let number = |name: &str| settings.raw(name).parse::<u32>().expect("the setting has been checked");
        let build_bytes = number("maintenance_work_mem") as usize * 1024;
        VectorSettings { ef_search: number("hnsw.ef_search"), probes: number("ivfflat.probes"), build_bytes }
    }
}
