//! The options of encryption at rest, and the key ring beside a log.

use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use alluvium_cluster::{Refusal, RefusalKind, log_keys};
use alluvium_logstore::grpc::RemoteLog;
use alluvium_logstore::segment::parse_file_name;
use alluvium_objects::{KeyRing, ObjectStore, RING_OBJECTS};
use alluvium_process::{CommandError, Context, command_error, shell};
use alluvium_storage::encryption::{MasterKeys, local};
use alluvium_storage::object::ObjectError;
use clap::Args;
use futures::future::BoxFuture;

use super::key_host::OpenRings;

const FILE_VARIABLE: &str = "ALLUVIUM_ENCRYPTION_KEY_FILE";
const COMMAND_VARIABLE: &str = "ALLUVIUM_ENCRYPTION_KEY_COMMAND";
/// Longest text of keys.
const MAX_TEXT_BYTES: u64 = 64 << 10;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which a process reads the key ring of a place that it writes to, to encrypt with the newest data key.
const REFRESH_EVERY: Duration = Duration::from_secs(10);
/// The interval at which a process reads the key ring of a store that it does not write to. The read repairs a damaged
/// copy of the ring.
const IDLE_REFRESH_EVERY: Duration = Duration::from_secs(3600);
/// The timeout for reading a store's key ring. After it, the store counts as unavailable, and the key is checked at its
/// first use.
const STORE_ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// The interval at which a log that has not published its keys is polled.
const ASK_LOG_EVERY: Duration = Duration::from_millis(50);
/// The additional pause after a request that the log has not answered.
const LOG_RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The source of the master keys. An empty variable names none.
#[derive(Args, Clone, Default)]
pub struct EncryptionArguments {
    /// File with the key for encryption at rest, in 64 hexadecimal digits. Further lines hold earlier keys, during a rotation.
    /// A database is encrypted from its creation or its restore into an empty store, or never.
    #[arg(long, env = FILE_VARIABLE, value_name = "FILE", global = true)]
    encryption_key_file: Option<String>,

    /// Shell command that prints the text of --encryption-key-file, such as a call to a key management service. It runs at
    /// startup, at a rotation and once an hour.
    #[arg(long, env = COMMAND_VARIABLE, value_name = "COMMAND", hide_env_values = true, global = true)]
    encryption_key_command: Option<String>,

    #[arg(skip)]
    loaded: Arc<OnceLock<Result<Option<MasterKeys>, CommandError>>>,

    #[arg(skip)]
    pub(super) open_rings: OpenRings,
}

fn random(bytes: &mut [u8]) {
    rand::fill(bytes);
}

fn read_bounded(source: impl Read) -> std::io::Result<String> {
    alluvium_base::text_file::read_within(source, MAX_TEXT_BYTES)
}

fn read_file(path: &str) -> Result<String, CommandError> {
    std::fs::File::open(path).and_then(read_bounded).with_context(|| format!("cannot read {path}"))
}

/// Runs a command, and returns its output. Errors quote neither the command nor its output.
fn run_command(command: &str, timeout: Duration) -> Result<String, CommandError> {
    let failed = |error: std::io::Error| command_error!("cannot run the key command: {error}");
    let started = Command::new("sh").args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let mut child = started.map_err(failed)?;
    let process = child.id();
    let (sender, outcome) = std::sync::mpsc::sync_channel(1);
    let wait = move || {
        let text = read_bounded(child.stdout.take().expect("it is piped"));
        // Fails after the timeout.
        let _ = sender.send(child.wait().and_then(|status| Ok((status, text?))));
    };
    let builder = std::thread::Builder::new().name("key-command".to_owned());
    alluvium_base::thread::Thread::spawn(builder, wait).map_err(failed)?;
    let Ok(outcome) = outcome.recv_timeout(timeout) else {
        // SAFETY: the call takes only numbers, and the child has not been waited for, so its ID is still its own.
        unsafe { libc::kill(process.cast_signed(), libc::SIGKILL) };
        return Err(command_error!("the key command has not ended within {timeout:?}"));
    };
    let (status, text) = outcome.map_err(failed)?;
    if status.success() { Ok(text) } else { Err(command_error!("the key command has failed with {status}")) }
}

impl EncryptionArguments {
    /// The keys in a file, or none.
    pub fn of_file(path: Option<String>) -> EncryptionArguments {
        EncryptionArguments { encryption_key_file: path, ..EncryptionArguments::default() }
    }

    /// Returns the master keys, which the first call reads. From then on, a process that has master keys encrypts its
    /// local files.
    pub fn masters(&self) -> Result<Option<MasterKeys>, CommandError> {
        let load = || {
            let masters = self.read_masters().context("cannot load the encryption key")?;
            if masters.is_some() {
                local::enable(random);
            }
            Ok(masters)
        };
        self.loaded.get_or_init(load).as_ref().cloned().map_err(|error| CommandError::new(error.to_string()))
    }

    /// Reads the keys that this process would get if it started now. It blocks.
    pub(super) fn read_masters(&self) -> Result<Option<MasterKeys>, CommandError> {
        let given = |option: &Option<String>| option.clone().filter(|text| !text.is_empty());
        match (given(&self.encryption_key_file), given(&self.encryption_key_command)) {
            (None, None) => Ok(None),
            (Some(path), None) => Ok(Some(MasterKeys::load(move || read_file(&path).map_err(Into::into), random)?)),
            (None, Some(command)) => {
                Ok(Some(MasterKeys::load(move || run_command(&command, COMMAND_TIMEOUT).map_err(Into::into), random)?))
            }
            _ => Err(command_error!("--encryption-key-file and --encryption-key-command exclude each other")),
        }
    }

    /// Returns a copy of the options for which `EncryptionArguments::masters` reads the keys again.
    pub fn unread(&self) -> EncryptionArguments {
        EncryptionArguments { loaded: Arc::default(), ..self.clone() }
    }

    /// Whether the keys come from a command.
    pub fn has_command(&self) -> bool {
        self.encryption_key_command.as_ref().is_some_and(|command| !command.is_empty())
    }

    /// Gives a child process the same options.
    pub fn pass_to(&self, child: &mut Command) {
        child.env(FILE_VARIABLE, self.encryption_key_file.as_deref().unwrap_or_default());
        child.env(COMMAND_VARIABLE, self.encryption_key_command.as_deref().unwrap_or_default());
    }

    /// The store at `url` under these keys. It sends no request. To be called within a tokio runtime.
    pub fn protect(&self, url: &str, store: ObjectStore) -> Result<ObjectStore, CommandError> {
        let store = store.with_master_keys(url, self.masters()?);
        store.key_ring().into_iter().for_each(|ring| follow(ring, IDLE_REFRESH_EVERY));
        store.key_ring().into_iter().for_each(|ring| self.open_rings.add(url, ring));
        Ok(store)
    }

    /// The ring beside the log in `directory`; `None` if the log is not encrypted. A new log gets one. Refuses a key that is
    /// wrong, missing or not expected.
    pub fn ring_of_log<'a>(&'a self, directory: &'a Path) -> BoxFuture<'a, Result<Option<Arc<KeyRing>>, CommandError>> {
        Box::pin(async move {
            let refuse =
                |reason: &str| command_error!("cannot use the WAL directory {}: {reason}", directory.display());
            let has_ring = RING_OBJECTS.iter().any(|name| directory.join(name).exists());
            let masters = match self.masters()? {
                None if has_ring => {
                    return Err(refuse("it is encrypted: set --encryption-key-file or --encryption-key-command"));
                }
                None => return Ok(None),
                Some(_) if !has_ring && has_log(directory) => {
                    return Err(refuse(
                        "an encryption key was given, but it is not encrypted, or has lost its folder keys/",
                    ));
                }
                Some(masters) => masters,
            };
            let url = format!(
                "file://{}",
                std::path::absolute(directory).map_err(|error| refuse(&error.to_string()))?.display()
            );
            let failed = |error| match error {
                ObjectError::Url { reason, .. } => refuse(&reason),
                error => refuse(&error.to_string()),
            };
            let ring =
                Arc::new(KeyRing::new(&ObjectStore::open(&url, shell::retry_policy()).map_err(failed)?, &url, masters));
            ring.prepare().await.map_err(failed)?;
            // The log takes its keys without asking the ring.
            follow(&ring, REFRESH_EVERY);
            self.open_rings.add(&directory.display().to_string(), &ring);
            Ok(Some(ring))
        })
    }

    /// Refuses a key that is wrong, missing or not expected in the cluster of `log`. A process may have no store
    /// against which to check the key. Waits for as long as the log does not respond.
    pub async fn check_against_log(&self, log: &RemoteLog) -> Result<(), CommandError> {
        let own = self.masters()?.map(|masters| masters.fingerprints());
        loop {
            match async { Ok::<_, Refusal>((log_keys::load(log).await?, log.is_encrypted().await?)) }.await {
                Ok((nodes, is_encrypted)) => match (&own, is_encrypted || !nodes.is_empty()) {
                    (None, false) => return Ok(()),
                    (None, true) => {
                        return Err(command_error!(
                            "the cluster is encrypted: set --encryption-key-file or --encryption-key-command"
                        ));
                    }
                    (Some(_), false) => {
                        return Err(command_error!("an encryption key was given, but the cluster is not encrypted"));
                    }
                    (Some(own), true) => {
                        if own.iter().any(|own| nodes.values().any(|node| node.master == own.to_string())) {
                            return Ok(());
                        }
                        // A new cluster has no record until its nodes have published theirs.
                        if let Some(first) = nodes.values().next() {
                            return Err(command_error!(
                                "wrong encryption key: the cluster needs the key {}",
                                first.master
                            ));
                        }
                    }
                },
                Err(refusal) if refusal.kind == RefusalKind::Unavailable => {
                    tracing::warn!(error = %refusal, "waiting for the log service");
                    tokio::time::sleep(LOG_RETRY_PAUSE).await;
                }
                Err(refusal) => return Err(refusal.into()),
            }
            tokio::time::sleep(ASK_LOG_EVERY).await;
        }
    }
}

/// Whether a directory has segments of a log.
pub fn has_log(directory: &Path) -> bool {
    let mut entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_str().and_then(parse_file_name).is_some())
}

/// Refuses a key that is wrong for a store, in a process that must start even if the store is unavailable.
pub async fn check_if_reachable(store: &ObjectStore) -> Result<(), CommandError> {
    match tokio::time::timeout(STORE_ANSWERS_WITHIN, store.check_key()).await {
        Ok(Err(refusal @ ObjectError::Url { .. })) => Err(refusal.into()),
        _ => Ok(()),
    }
}

/// Keeps a key ring up to date while it is in use. The ring is reread before writes, and at least once in each
/// `interval`.
fn follow(ring: &Arc<KeyRing>, interval: Duration) {
    let ring = Arc::downgrade(ring);
    tokio::spawn(async move {
        let mut read_at = tokio::time::Instant::now();
        loop {
            tokio::time::sleep(REFRESH_EVERY).await;
            let Some(ring) = ring.upgrade() else { return };
            if read_at.elapsed() < interval {
                ring.refresh_before_next_write();
                continue;
            }
            read_at = tokio::time::Instant::now();
            // An outage shows in the store's other requests.
            if let Err(error @ ObjectError::Url { .. }) = ring.refresh().await {
                tracing::warn!(%error, "cannot read a key ring; data that was encrypted with its newer keys cannot be read");
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_bounded_and_must_succeed() {
        let error = |command, timeout| run_command(command, timeout).unwrap_err().to_string();
        assert_eq!(run_command("echo a; echo b", COMMAND_TIMEOUT).unwrap(), "a\nb\n");
        assert_eq!(error("echo secret; exit 3", COMMAND_TIMEOUT), "the key command has failed with exit status: 3");
        assert!(error("exec cat /dev/zero", COMMAND_TIMEOUT).contains("exceeds"));
        assert!(error("exec sleep 600", Duration::from_millis(10)).contains("has not ended"));
    }

    #[test]
    fn a_key_file_is_bounded() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key").display().to_string();
        for (bytes, is_read) in [(MAX_TEXT_BYTES, true), (MAX_TEXT_BYTES + 1, false)] {
            std::fs::write(&path, "#".repeat(bytes as usize)).unwrap();
            assert_eq!(read_file(&path).is_ok(), is_read);
        }
        assert!(read_file("/dev/zero").unwrap_err().to_string().contains("exceeds"));
    }
}
