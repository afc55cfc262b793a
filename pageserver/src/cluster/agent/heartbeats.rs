//! [`Heartbeats`]: how page servers show each other that they are running.
//!
//! A server sends its heartbeats to the log's leader, which keeps them in memory. In a settled cluster they cost the log no write.
//! A server also *stores* its heartbeats, by advancing the counter in its record of the directory, in these cases:
//!
//! | case | reason |
//! |---|---|
//! | the log has a new leader, or has not answered | The leader does not know the heartbeats that its predecessor received. |
//! | a server has appeared or fallen silent | Computes prefer the secondary with the newest record. The write also detects a second process with the same name. |
//! | the record is missing, or belongs to another process | The write restores the record, or ends this process. |
//! | a process of version 0.4.0 runs | That version reads only stored heartbeats. |

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_directory::record::{DEAD_AFTER, Identity, ServerRecord};
use alluvium_directory::{Directory, DirectoryError, Snapshot};
use alluvium_logstore_api::client::{LogClient, LogError, SwapOutcome};
use alluvium_logstore_api::liveness::group::{Group, Members};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use super::{BEAT, failed, rounds};

/// The time for which heartbeats are stored after a change among the servers or the log nodes.
const UNSETTLED_FOR: Duration = Duration::from_secs(5);
/// The age up to which the answer to a heartbeat is used to judge other servers.
const ANSWER_LASTS: Duration = BEAT.saturating_mul(2);
/// The time without an answer from which the other servers may have been unable to reach the log too.
const OUTAGE_FROM: Duration = BEAT.saturating_mul(3);
/// The time after such an outage within which a server must have sent a heartbeat again.
const RESUMES_WITHIN: Duration = BEAT.saturating_mul(3);

/// The heartbeats of one server, and what it knows of those of the others.
pub(super) struct Heartbeats {
    identity: Identity,
    directory: Directory,
    log: Arc<dyn LogClient>,
    /// Whether a process of version 0.4.0 is reporting to the log.
    has_old_process: Arc<AtomicBool>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The time at which the last answered request to the leader was sent.
    asked_at: Option<Instant>,
    /// The time at which the last answer arrived.
    answered_at: Option<Instant>,
    /// The time of the last heartbeat that the leader has had from each process. Entries expire after [`DEAD_AFTER`].
    heard: BTreeMap<Uuid, Instant>,
    /// The last stored heartbeat of each server, and the time at which it was first seen.
    stored: HashMap<String, ((Uuid, u64), Instant)>,
    /// The time until which this server stores its heartbeats.
    stores_until: Option<Instant>,
}

impl State {
    fn unsettle(&mut self) {
        self.stores_until = Some(Instant::now() + UNSETTLED_FOR);
    }

    /// Gives the servers that were alive when an outage began time to be heard again. Otherwise all would take each other's shards.
    fn excuse_silence(&mut self, began: Instant) {
        let Some(excused) = (Instant::now() + RESUMES_WITHIN).checked_sub(DEAD_AFTER) else { return };
        for at in self.heard.values_mut().chain(self.stored.values_mut().map(|(_, at)| at)) {
            if *at + DEAD_AFTER > began {
                *at = excused.max(*at);
            }
        }
    }

    fn note(&mut self, asked_at: Instant, members: Members) {
        let now = Instant::now();
        if let Some(answered_at) = self.answered_at.replace(now).filter(|at| now.duration_since(*at) >= OUTAGE_FROM) {
            self.excuse_silence(answered_at);
        }
        let before: BTreeSet<Uuid> = self.heard.keys().copied().collect();
        for (name, silence) in members.silences {
            if let Some((process, at)) = Uuid::try_parse(&name).ok().zip(now.checked_sub(silence)) {
                let known = self.heard.entry(process).or_insert(at);
                *known = at.max(*known);
            }
        }
        self.heard.retain(|_, at| now.duration_since(*at) < DEAD_AFTER);
        self.asked_at = self.asked_at.max(Some(asked_at));
        if members.observed_for < UNSETTLED_FOR || !before.iter().eq(self.heard.keys()) {
            self.unsettle();
        }
    }
}

/// Returns the error for a server whose name another process has taken.
fn usurped(id: &str) -> DirectoryError {
    DirectoryError::Refused(format!("another process has registered as page server {id:?}; each needs a unique --id"))
}

impl Heartbeats {
    pub(super) fn new(
        identity: Identity,
        directory: Directory,
        log: Arc<dyn LogClient>,
        has_old_process: Arc<AtomicBool>,
    ) -> Arc<Heartbeats> {
        Arc::new(Heartbeats { identity, directory, log, has_old_process, state: Mutex::default() })
    }

    /// Sends heartbeats until another process takes the server's name.
    pub(super) async fn send(self: Arc<Self>) -> DirectoryError {
        let name = self.identity.incarnation.to_string();
        let mut rounds = rounds();
        let mut version = None;
        for beat in 1.. {
            rounds.tick().await;
            let asked_at = Instant::now();
            match timeout(BEAT, Group::PageServers.show(&*self.log, &name)).await {
                Ok(Ok(members)) => self.state.lock().note(asked_at, members),
                // The stored heartbeat waits longer for the log, and reports its failure.
                Ok(Err(_)) | Err(_) => self.state.lock().unsettle(),
            }
            let is_unsettled = self.state.lock().stores_until.is_some_and(|until| Instant::now() < until);
            if !is_unsettled && !self.has_old_process.load(Ordering::Relaxed) {
                continue;
            }
            match self.store(beat, version.take()).await {
                Ok(written) => version = written,
                Err(error @ DirectoryError::Refused(_)) => return error,
                Err(error) => failed(&error),
            }
        }
        unreachable!("half a second is long enough for 2^64 of them")
    }

    /// Stores one heartbeat. `version` is that of this process's last one, which saves a read. Returns the version of the new one.
    async fn store(&self, beat: u64, version: Option<u64>) -> Result<Option<u64>, DirectoryError> {
        let Heartbeats { identity, directory, .. } = self;
        let record = identity.record(beat);
        // A swap keeps waiting for a leader that hangs, whereas the read below finds the next leader.
        if version.is_some()
            && let Ok(Ok(SwapOutcome::Swapped { version })) =
                timeout(BEAT, directory.swap_server(&identity.id, version, &record)).await
        {
            return Ok(version);
        }
        let change = |found: Option<ServerRecord>| match found {
            Some(found) if found.incarnation != identity.incarnation => Err(usurped(&identity.id)),
            // An operator or another server may have taken this one for dead, and removed its record.
            _ => Ok(Some(record.clone())),
        };
        directory.change_server(&identity.id, &change).await?;
        let snapshot = directory.load().await?;
        let is_own = snapshot.servers.get(&identity.id) == Some(&record);
        Ok(snapshot.heartbeat_versions.get(&identity.id).copied().filter(|_| is_own))
    }

    /// Returns the servers of `snapshot` that have sent a heartbeat of either kind recently, including this one. The result does
    /// not depend on wall clocks.
    pub(super) async fn alive(&self, snapshot: &Snapshot) -> Result<BTreeSet<String>, LogError> {
        // After a pause of this process, an old answer would make all other servers seem dead.
        if self.state.lock().asked_at.is_none_or(|at| at.elapsed() >= ANSWER_LASTS) {
            let asked_at = Instant::now();
            let members = Group::PageServers.members(&*self.log).await?;
            self.state.lock().note(asked_at, members);
        }
        let now = Instant::now();
        let state = &mut *self.state.lock();
        let own = snapshot.servers.get(&self.identity.id);
        if own.is_none_or(|own| own.incarnation != self.identity.incarnation) || snapshot.has_old_server() {
            state.unsettle();
        }
        state.stored.retain(|id, _| snapshot.servers.contains_key(id));
        let mut alive = BTreeSet::new();
        for (id, record) in &snapshot.servers {
            let beat = (record.incarnation, record.beat);
            let stored = state.stored.entry(id.clone()).or_insert((beat, now));
            if stored.0 != beat {
                *stored = (beat, now);
            }
            let last = state.heard.get(&record.incarnation).map_or(stored.1, |heard| stored.1.max(*heard));
            if *id == self.identity.id || now.duration_since(last) < DEAD_AFTER {
                alive.insert(id.clone());
            }
        }
        Ok(alive)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_outage_of_the_log_is_not_a_silence_of_other_servers() {
        let process = Uuid::from_u128(1);
        let mut state = State::default();
        let mut hears = |silence: Duration| {
            let silences = [(process.to_string(), silence)].into_iter().collect();
            state.note(Instant::now(), Members { silences, observed_for: Duration::MAX });
            state.heard.contains_key(&process)
        };
        assert!(hears(Duration::ZERO));
        sleep(2 * DEAD_AFTER).await;
        for beat in 0..=3 {
            assert_eq!(hears(2 * DEAD_AFTER + beat * BEAT), beat < 3, "{beat}");
            sleep(BEAT).await;
        }
    }
}
