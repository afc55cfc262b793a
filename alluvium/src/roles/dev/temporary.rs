//! `alluvium dev --temporary`: a server for tests. It runs the same tiers as any `dev`, on files that are never synced.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use alluvium_control::admin::{Access, Scope, Token};
use alluvium_directory::policy::{HistoryPolicy, PolicyOrigin};
use alluvium_logstore::{LogStore, LogStoreConfig, OpenError};
use alluvium_pageserver_api::retention::Retention;
use alluvium_process::temporary::{Owner, TemporaryDirectory, random_digits, remove_abandoned};
use alluvium_process::{CommandError, Context, command_error, say, shell};
use serde_json::json;

use super::DevArguments;

/// The largest size of the read pool. One node serves the replicas of all branches.
pub(super) const REPLICAS: u32 = 1;

/// Ten minutes of history, and no deleted branches. A test suite deletes thousands of them.
pub(super) const HISTORY: HistoryPolicy = HistoryPolicy {
    retention: Retention { bytes: 0, time_us: 10 * 60 * 1_000_000 },
    keep_deleted: Duration::ZERO,
    origin: PolicyOrigin::Command,
};

/// The size of a segment of the log, and the amount of log that is kept for a replica that lags.
const SEGMENT_BYTES: u64 = 32 << 20;

/// The random credentials of a temporary server. They keep out the other users of the machine.
pub(super) struct Credentials {
    password: String,
    token: String,
}

/// The addresses that a temporary server has taken.
pub(super) struct Addresses {
    pub(super) writes: SocketAddr,
    pub(super) reads: SocketAddr,
    pub(super) http: Option<SocketAddr>,
    pub(super) admin: SocketAddr,
}

/// Runs until the owner of the process leaves.
pub(super) fn run(mut arguments: DevArguments, blocking_threads: usize) -> Result<(), CommandError> {
    if arguments.replicas.is_some_and(|replicas| replicas > REPLICAS) {
        return Err(command_error!("a temporary server has at most {REPLICAS} read replica"));
    }
    alluvium_objects::forbid_buckets();
    remove_abandoned();
    // After a failure, the directory is removed only when the runtime has stopped writing to it.
    let mut directory = None;
    shell::run(blocking_threads, async {
        // This comes first, so that no signal can end the process while it has a directory.
        let owner = Owner::watch()?;
        let directory = &*directory.insert(TemporaryDirectory::create()?);
        let credentials = Credentials { password: random_digits(), token: random_digits() };
        let password_file = directory.path().join("password");
        std::fs::write(&password_file, &credentials.password).context(password_file.display())?;
        arguments.data_dir = directory.path().to_owned();
        arguments.front.initial_password_file = Some(password_file);
        arguments.require_password = true;
        // Tests run on branches, and leave `main` idle.
        arguments.front.branch_connections = Some(arguments.front.max_connections);
        // The future is only borrowed below, because dropping it would wait for the tiers to stop.
        let mut serving = Box::pin(super::serve(arguments, Some(&credentials)));
        tokio::select! {
            biased;
            () = owner.left() => directory.remove_and_exit(),
            outcome = &mut serving => outcome,
        }
    })
}

/// Begins a log that is not synced, and that takes little space.
pub(super) fn begin_log(config: LogStoreConfig) -> Result<LogStore, OpenError> {
    LogStore::begin_unsynced(LogStoreConfig { segment_bytes: SEGMENT_BYTES, retention_bytes: SEGMENT_BYTES, ..config })
}

impl Credentials {
    /// The access to the admin API.
    pub(super) fn access(&self) -> Access {
        Access::Tokens(vec![Token::unnamed(&self.token, Scope::Operate)])
    }

    /// Prints the line of JSON that tells the owner how to reach the server. Nothing else is written to the standard output.
    pub(super) fn announce(&self, addresses: &Addresses, directory: &Path) {
        let url = |address| format!("postgresql://postgres:{}@{address}/postgres", self.password);
        let line = json!({
            "url": url(addresses.writes),
            "read_url": url(addresses.reads),
            "http": addresses.http.map(|address| format!("http://{address}")),
            "admin": format!("http://{}", addresses.admin),
            "token": self.token,
            "host": addresses.writes.ip().to_string(),
            "port": addresses.writes.port(),
            "password": self.password,
            "pid": std::process::id(),
            "directory": directory.to_string_lossy(),
            "fsync": false,
        });
        say!("{line}");
    }
}
