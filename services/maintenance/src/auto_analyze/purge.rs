//! The purge and compression of GIN indexes. An index that is written to is purged once in `autovacuum_naptime`.

use alluvium_base::error::Result;
use alluvium_catalog::Oid;
use alluvium_ddl::{Purged, purge_index};
use alluvium_storage::TreeId;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

use super::schedule::SECOND_US;
use super::settings::AutoAnalyzeSettings;
use super::{AnalyzeRound, AutoAnalyzer, State};

/// The time after which a round starts no further purge step. It is half of the server's budget, so that ANALYZE does
/// not starve.
const PURGE_US: i64 = SECOND_US / 20;

/// The state that is kept of an index between rounds.
pub(super) struct PurgeState {
    /// The index's tree and the count of writes to it, as they were before the last complete purge.
    purged: Option<(TreeId, u64)>,
    /// The end of the last purge, or the time at which the index was first seen.
    rested_since_us: i64,
}

impl AutoAnalyzer {
    /// Purges the indexes that are due, beginning with the one that has waited longest.
    pub(super) fn purge(&self, state: &mut State, round: &mut AnalyzeRound) {
        let server = &self.server;
        let began_us = (self.server.clock)();
        let naptime_us = i64::from(AutoAnalyzeSettings::of(server).naptime_seconds) * SECOND_US;
        let mut known = std::mem::take(&mut state.purges);
        let mut due = Vec::new();
        for &database in &state.seen.1 {
            // The search for tables to analyze has reported the error.
            let Ok(catalog) = server.catalogs.committed(database) else { continue };
            for table in catalog.tables().filter(|table| !table.is_partitioned()) {
                for index in table.indexes.iter().filter(|index| index.has_posting_lists()) {
                    let own = known.remove(&(database, index.oid));
                    let own = own.unwrap_or(PurgeState { purged: None, rested_since_us: began_us });
                    let written = (index.tree(), server.store.written_rows(index.tree()));
                    let is_written = own.purged != Some(written);
                    state.is_idle &= !is_written;
                    if is_written && (began_us - own.rested_since_us).abs() >= naptime_us {
                        due.push((own.rested_since_us, database, table.clone(), index.oid, written));
                    }
                    state.purges.insert((database, index.oid), own);
                }
            }
        }
        due.sort_by_key(|(since_us, ..)| *since_us);
        let deadline_us = (server.clock)() + PURGE_US;
        for (_, database, table, index, written) in due {
            let mut outcome = Some(Purged::Partly);
            while outcome == Some(Purged::Partly) {
                if (server.clock)() >= deadline_us {
                    return;
                }
                let step = || self.purge_step(database, table.oid, index);
                outcome = self.guarded(database, Some(table.name.as_str()), round, step);
            }
            let purged = (outcome == Some(Purged::All)).then_some(written);
            state.purges.insert((database, index), PurgeState { purged, rested_since_us: (server.clock)() });
        }
    }

    fn purge_step(&self, database: Oid, table: Oid, index: Oid) -> Result<Purged> {
        let session = self.server.background_session(database, BOOTSTRAP_ROLE_OID, self.interrupt.clone())?;
        let Some(mut session) = session else { return Ok(Purged::All) };
        let purged = session.runner()?.with_ddl(|context| purge_index(context, table, index))?;
        session.end_statement_group()?;
        Ok(purged)
    }
}
