//! The master keys that each process would get if it started now.
//!
//! A running process keeps the data keys that it has opened, so it does not notice that its host lacks a master key. That shows only at
//! its next start, or when another process needs it to take over. So each process with a key reads its key text again, and publishes the
//! fingerprints.
//!
//! ```text
//! volatile/keys/question              counts the requests to read the text at once   u64
//! volatile/keys/hosts/<tier>/<name>   the answer of one process                      HostKeys
//! ```
//!
//! Neither holds a key. While nothing changes, a process asks neither the log nor a store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use alluvium_logstore_api::client::{LogClient, MetadataClient, MetadataSnapshot};
use async_trait::async_trait;
use futures::StreamExt;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use crate::health::events::Severity;
use crate::health::processes::Process;
use crate::health::{Problem, ProblemKind, processes};
use crate::metadata::{change, decode};
use crate::{Refusal, Storage, log_keys};

const PREFIX: &str = "volatile/keys/";
const QUESTION: &str = "volatile/keys/question";
const HOSTS: &str = "volatile/keys/hosts/";
/// The number of records beyond which a publishing process removes the records of processes that have ended.
const MANY_HOSTS: usize = 64;
/// The pause after a failure of the log, and after a write, which may trigger writes by other processes.
const PAUSE: Duration = Duration::from_millis(250);

/// The keys of one process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostKeys {
    /// The number of the last request to reread its keys that the process has answered.
    pub question: u64,
    /// The fingerprints of the master keys in the process's key text, in their order.
    pub masters: Vec<String>,
    /// The key rings that the process uses, by location, each with the fingerprint of the master key that wraps it.
    pub rings: BTreeMap<String, String>,
    /// The reason why the process cannot read its key text or open one of its key rings.
    pub failure: Option<String>,
}

impl HostKeys {
    /// Why the process could not start now, in a cluster whose log nodes need one of `log_masters`.
    pub fn fault(&self, log_masters: &BTreeSet<String>) -> Option<String> {
        if let Some(failure) = &self.failure {
            return Some(format!("cannot use its encryption key: {failure}"));
        }
        let lacks = |master: &&String| !self.masters.contains(master);
        let of_ring = self.rings.iter().find(|(_, master)| lacks(master)).map(|(place, master)| (&**place, master));
        let of_log = log_masters.first().filter(|_| log_masters.iter().all(|master| lacks(&master)));
        let (place, master) = of_ring.or(of_log.map(|master| ("the log", master)))?;
        Some(format!("lacks the encryption key {master}, which wraps the key ring of {place}"))
    }
}

/// The key text and the key rings of this process.
#[async_trait]
pub trait KeyHost: Send + Sync {
    /// Returns the interval at which the key text is reread without a request.
    fn read_every(&self) -> Duration;

    /// Reads the key text, and returns the fingerprints of its keys.
    async fn masters(&self) -> Result<Vec<String>, Refusal>;

    /// Returns the state of this process's key rings, for [`HostKeys::rings`]. They are read from their stores if
    /// `must_read` is set, and otherwise the last seen state is used.
    async fn rings(&self, must_read: bool) -> Result<BTreeMap<String, String>, Refusal>;
}

fn host_of(process: &Process) -> String {
    format!("{}/{}", process.tier, processes::reported_name(&process.name))
}

/// The records of the running processes, by tier and name. Processes without a key have none.
pub async fn load(metadata: &dyn MetadataClient, running: &[Process]) -> Result<BTreeMap<String, HostKeys>, Refusal> {
    let running: BTreeSet<String> = running.iter().map(host_of).collect();
    let mut hosts = BTreeMap::new();
    for (key, value) in metadata.list(HOSTS).await? {
        let host = &key[HOSTS.len()..];
        if running.contains(host) {
            hosts.insert(host.to_owned(), decode(&key, &value)?);
        }
    }
    Ok(hosts)
}

/// Asks all processes to reread their master keys and key rings. Returns a request number, which [`HostKeys::question`]
/// reaches once a process has done so.
pub async fn ask(metadata: &dyn MetadataClient) -> Result<u64, Refusal> {
    change(metadata, QUESTION, |last: Option<u64>| Some(last.unwrap_or(0) + 1)).await?;
    metadata.get(QUESTION).await?.map_or(Ok(0), |found| decode(QUESTION, &found))
}

/// The fingerprints of the master keys that wrap the rings of the log nodes.
pub async fn log_masters(metadata: &dyn MetadataClient) -> Result<BTreeSet<String>, Refusal> {
    Ok(log_keys::load(metadata).await?.into_values().map(|node| node.master).collect())
}

/// One problem for each running process that could not start again.
pub(crate) async fn problems(metadata: &dyn MetadataClient, running: &[Process]) -> Result<Vec<Problem>, Refusal> {
    let hosts = load(metadata, running).await?;
    if hosts.is_empty() {
        return Ok(Vec::new());
    }
    let log_masters = log_masters(metadata).await?;
    let problem = |(host, keys): (&String, &HostKeys)| {
        let message = format!("{host} {}", keys.fault(&log_masters)?);
        Some(Problem::new(Severity::Warning, ProblemKind::KeyMissing, host, message))
    };
    Ok(hosts.iter().filter_map(problem).collect())
}

impl Storage {
    /// The running processes that have a key, each with its tier and name, its keys, and its [fault](HostKeys::fault).
    pub async fn key_hosts(&self) -> Result<Vec<(String, HostKeys, Option<String>)>, Refusal> {
        let hosts = load(&*self.metadata, &processes::reported(&*self.log).await?).await?;
        let log_masters = log_masters(&*self.metadata).await?;
        let with_fault = |(host, keys): (String, HostKeys)| {
            let fault = keys.fault(&log_masters);
            (host, keys, fault)
        };
        Ok(hosts.into_iter().map(with_fault).collect())
    }
}

/// The task that publishes the key fingerprints of one process.
pub struct Publisher<'a> {
    /// The log, which knows the running processes.
    pub log: &'a dyn LogClient,
    /// The metadata map of the log service.
    pub metadata: &'a dyn MetadataClient,
    /// The tier and the name of this process.
    pub process: Process,
    /// The keys of this process.
    pub host: &'a dyn KeyHost,
}

impl Publisher<'_> {
    /// Keeps the record of this process up to date, without end.
    pub async fn run(self) {
        let mut own = None;
        loop {
            // Only the log can fail here, and its own monitoring reports that.
            let _ = self.follow(&mut own).await;
            sleep(PAUSE).await;
        }
    }

    /// Returns when the watch breaks. `own` is the last record with the time at which it was examined, so that a failure of the log
    /// does not run the operator's key command again.
    async fn follow(&self, own: &mut Option<(HostKeys, Instant)>) -> Result<(), Refusal> {
        let key = format!("{HOSTS}{}", host_of(&self.process));
        let mut states = self.metadata.watch(PREFIX).await?;
        let Some(mut state) = states.next().await.transpose()? else { return Ok(()) };
        loop {
            let question = value_in::<u64>(&state, QUESTION)?.unwrap_or(0);
            let is_current = |(keys, examined): &(HostKeys, Instant)| {
                keys.question >= question && examined.elapsed() < self.host.read_every()
            };
            if !own.as_ref().is_some_and(is_current) {
                let keys = self.examine(own.as_ref().map(|(keys, _)| keys), question).await;
                *own = Some((keys, Instant::now()));
            }
            let (keys, examined) = own.as_ref().expect("it has just been examined");
            if value_in::<HostKeys>(&state, &key)?.as_ref() != Some(keys) {
                change(self.metadata, &key, |_| Some(keys.clone())).await?;
                self.remove_ended(&state, &key).await?;
                sleep(PAUSE).await;
            }
            match timeout_at(*examined + self.host.read_every(), states.next()).await {
                Ok(Some(next)) => state = next?,
                Ok(None) => return Ok(()),
                Err(_) => {}
            }
        }
    }

    async fn examine(&self, last: Option<&HostKeys>, question: u64) -> HostKeys {
        let mut keys = HostKeys { question, ..HostKeys::default() };
        let examined = async {
            keys.masters = self.host.masters().await?;
            // A ring may have been rotated unseen. That matters when the text changes, and may be the end of a fault.
            let is_settled = |last: &HostKeys| {
                last.question == question && last.masters == keys.masters && last.fault(&BTreeSet::new()).is_none()
            };
            keys.rings = self.host.rings(!last.is_none_or(is_settled)).await?;
            Ok::<_, Refusal>(())
        };
        let failure = examined.await.err().map(|refusal| refusal.message);
        HostKeys { failure, ..keys }
    }

    /// Removes the records of processes that have ended, if there are many. A process that is in fact still running
    /// publishes its record again.
    async fn remove_ended(&self, state: &MetadataSnapshot, own_key: &str) -> Result<(), Refusal> {
        if state.values.len() <= MANY_HOSTS {
            return Ok(());
        }
        let running: BTreeSet<String> = processes::reported(self.log).await?.iter().map(host_of).collect();
        for (key, _) in state.values.iter().filter(|(key, _)| key != own_key) {
            if key.strip_prefix(HOSTS).is_some_and(|host| !running.contains(host)) {
                change::<HostKeys>(self.metadata, key, |_| None).await?;
            }
        }
        Ok(())
    }
}

fn value_in<T: serde::de::DeserializeOwned>(state: &MetadataSnapshot, key: &str) -> Result<Option<T>, Refusal> {
    state.values.iter().find(|(found, _)| found == key).map(|(_, value)| decode(key, value)).transpose()
}
