//! [`Samples`]: a few executions of each statement of a client, with their values and settings.
//!
//! A session offers only the first executions that it adds to the pending statistics. Later ones cost one comparison.

use std::cmp::Reverse;
use std::sync::Arc;

use alluvium_monitoring::fair_share::by_turns;
use alluvium_monitoring::statement_statistics::EARLY_EXECUTIONS;
use alluvium_session::{EarlyExecution, Server, SessionContext};
use alluvium_syntax::StatementText;
use alluvium_types::{DataType, Datum};
use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::service::AdvisorService;

/// The maximum number of samples of one statement.
pub(crate) const MAX_SAMPLES: usize = EARLY_EXECUTIONS;
/// The maximum size of one sample. A larger sample loses its values, and is discarded if it is still too large.
const MAX_SAMPLE_BYTES: usize = 16 << 10;
/// The number of separately locked partitions of the statement samples.
const SHARDS: usize = 16;
/// The size limit of a shard. Beyond it, half of the contents is evicted, starting with the fastest statements of the
/// roles that hold the most.
const MAX_SHARD_BYTES: usize = 512 << 10;
/// The age at which a sample gives way to a new one.
const REPLACED_AFTER_US: i64 = 60_000_000;

/// Role and database by OID, and the statement's number.
pub(crate) type Key = (u32, u32, i64);

/// One recorded execution of a statement.
pub(crate) struct Sample {
    /// The statement with its literals, or the PREPARE that has made it.
    pub text: StatementText,
    pub types: Vec<DataType>,
    /// The parameter values, or `None` if they were too large.
    pub values: Option<Arc<[Datum]>>,
    /// The settings that another session needs to interpret the statement in the same way, from `Settings::for_replay`.
    pub settings: Vec<(String, String)>,
    taken_us: i64,
    spent_us: i64,
    bytes: usize,
}

/// The samples of a server.
#[derive(Default)]
pub(crate) struct Samples([Mutex<Shard>; SHARDS]);

#[derive(Default)]
struct Shard {
    /// The samples of each statement, oldest first.
    statements: HashMap<Key, Vec<Arc<Sample>>>,
    bytes: usize,
}

impl Samples {
    fn shard(&self, key: Key) -> &Mutex<Shard> {
        &self.0[key.2 as usize % SHARDS]
    }

    fn wants(&self, key: Key, now_us: i64) -> bool {
        let shard = self.shard(key).lock();
        let kept = shard.statements.get(&key);
        kept.is_none_or(|kept| kept.len() < MAX_SAMPLES || now_us - kept[0].taken_us > REPLACED_AFTER_US)
    }

    fn add(&self, key: Key, sample: Sample) {
        let Shard { statements, bytes } = &mut *self.shard(key).lock();
        let kept = statements.entry(key).or_default();
        *bytes += sample.bytes;
        kept.push(Arc::new(sample));
        if kept.len() > MAX_SAMPLES {
            *bytes -= kept.remove(0).bytes;
        }
        if *bytes > MAX_SHARD_BYTES {
            let mut all: Vec<_> = statements.drain().collect();
            all.sort_by_key(|(_, kept)| Reverse(kept.iter().map(|sample| sample.spent_us).max()));
            for (key, kept) in by_turns(all, |(key, kept)| (key.0, bytes_of(kept))).into_iter().rev() {
                match *bytes > MAX_SHARD_BYTES / 2 {
                    true => *bytes -= bytes_of(&kept),
                    false => _ = statements.insert(key, kept),
                }
            }
        }
    }

    /// Returns the samples of one statement.
    pub(crate) fn of(&self, key: Key) -> Vec<Arc<Sample>> {
        self.shard(key).lock().statements.get(&key).cloned().unwrap_or_default()
    }

    /// Discards the samples that match a role, a database and a statement. A value of 0 matches all.
    pub(crate) fn reset(&self, wanted: [i64; 3]) {
        let is_meant = |key: &Key| {
            let own = [key.0.into(), key.1.into(), key.2];
            wanted.iter().zip(own).all(|(wanted, own)| *wanted == 0 || *wanted == own)
        };
        for shard in &self.0 {
            let Shard { statements, bytes } = &mut *shard.lock();
            statements.retain(|key, _| !is_meant(key));
            *bytes = statements.values().map(|kept| bytes_of(kept)).sum();
        }
    }

    /// Keeps an execution that has ended, if it has used a table and its statement lacks recent samples.
    pub(crate) fn offer(&self, context: &SessionContext, execution: &EarlyExecution<'_>) {
        let &EarlyExecution { prepared, text, is_execute, values, statement_id, role, spent_us } = execution;
        let key = (role, context.database, statement_id);
        let taken_us = (context.server.clock)();
        // A statement that has changed the role is counted for the new one, which must not get its values.
        // Nor may the role of an EXECUTE get the text that another one has prepared.
        let may_be_foreign = is_execute && role != context.login_role.oid;
        if may_be_foreign || !prepared.uses_tables_as(role) || !self.wants(key, taken_us) {
            return;
        }
        let settings = context.settings().for_replay();
        let setting_bytes = |(name, value): &(String, String)| size_of::<(String, String)>() + name.len() + value.len();
        let bare_bytes = size_of::<(Key, Sample)>()
            + text.len()
            + size_of_val(&prepared.parameters[..])
            + settings.iter().map(setting_bytes).sum::<usize>();
        let whole_bytes =
            bare_bytes + values.iter().map(|value| size_of::<Datum>() + value.heap_bytes()).sum::<usize>();
        let (values, bytes) =
            if whole_bytes <= MAX_SAMPLE_BYTES { (Some(values.clone()), whole_bytes) } else { (None, bare_bytes) };
        if bytes <= MAX_SAMPLE_BYTES {
            let text = StatementText::new(text);
            let types = prepared.parameters.clone();
            self.add(key, Sample { text, types, values, settings, taken_us, spent_us, bytes });
        }
    }
}

/// The memory of the samples that the index advisor keeps.
pub fn sample_bytes(server: &Server) -> usize {
    AdvisorService::of(server).samples.0.iter().map(|shard| shard.lock().bytes).sum()
}

fn bytes_of(samples: &[Arc<Sample>]) -> usize {
    samples.iter().map(|sample| sample.bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(taken_us: i64, spent_us: i64) -> Sample {
        let types = Vec::new();
        let settings = Vec::new();
        Sample {
            text: StatementText::default(),
            types,
            values: None,
            settings,
            taken_us,
            spent_us,
            bytes: MAX_SAMPLE_BYTES,
        }
    }

    #[test]
    fn an_old_sample_gives_way() {
        let samples = Samples::default();
        let key = (1, 1, 1);
        (0..MAX_SAMPLES as i64).for_each(|time_us| samples.add(key, sample(time_us, 0)));
        assert!(!samples.wants(key, REPLACED_AFTER_US) && samples.wants(key, REPLACED_AFTER_US + 1));
        samples.add(key, sample(7, 0));
        assert_eq!(samples.of(key).iter().map(|sample| sample.taken_us).collect::<Vec<_>>(), [1, 2, 7]);
        assert_eq!(samples.shard(key).lock().bytes, MAX_SAMPLES * MAX_SAMPLE_BYTES);
    }

    #[test]
    fn a_role_with_many_slow_statements_loses_its_own() {
        let samples = Samples::default();
        samples.add((1, 1, 0), sample(0, 1));
        for number in 1..=(3 * MAX_SHARD_BYTES / MAX_SAMPLE_BYTES) as i64 {
            samples.add((2, 1, number * SHARDS as i64), sample(0, 1_000_000 - number));
        }
        assert_eq!(samples.of((1, 1, 0)).len(), 1);
        assert_eq!(samples.of((2, 1, SHARDS as i64)).len(), 1, "its slowest one stays");
    }

    #[test]
    fn the_slowest_statements_stay() {
        let samples = Samples::default();
        samples.add((0, 1, 0), sample(0, 1000));
        for role in 1..=(3 * MAX_SHARD_BYTES / MAX_SAMPLE_BYTES) as u32 {
            samples.add((role, 1, 0), sample(0, 1));
            let shard = samples.0[0].lock();
            assert!(shard.statements.len() * MAX_SAMPLE_BYTES == shard.bytes && shard.bytes <= MAX_SHARD_BYTES);
        }
        assert_eq!(samples.of((0, 1, 0)).len(), 1);
        samples.reset([0, 1, 0]);
        assert_eq!(samples.0[0].lock().bytes, 0);
    }
}
