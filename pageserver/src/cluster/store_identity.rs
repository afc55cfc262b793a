//! The pairing of a log with its object store, which together are one database.
//!
//! A server on another store would serve its shards from there and let the log be trimmed. A log that was lost, or replaced by an
//! older copy, would hand out LSNs that the store's layers already cover, and these commits would never be read. So a server
//! checks, before it writes anything:
//!
//! 1. Both have the same random identity. The first server writes the object `identity/<uuid>`, records the identity in the log's
//!    metadata map, and then writes `identity/current`. A start that ends between these steps can be repeated.
//! 2. No manifest reaches past the end of its branch's log, or belongs to a branch that the log has not created yet.
//!    This includes the manifest of columnar copies, which are often newer than the layers and would show rows of the lost commits.
//! 3. The log has the position that each manifest names: an older copy may have grown past the layers.
//!
//! A manifest is read before the log that it is compared with. Both only advance, the log first, so servers that work
//! meanwhile cause no refusal.

use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::branch_history::BranchHistory;
use alluvium_directory::record::MAIN_BRANCH;
use alluvium_directory::{ACCEPTED_RUN, Directory, DirectoryError, REFUSAL, STORE, Snapshot};
use alluvium_layers::layer::shard_prefix;
use alluvium_layers::manifest::{Head, Manifest, ManifestError, manifest_key};
use alluvium_logstore_api::client::branch_offset::ShiftedLog;
use alluvium_logstore_api::client::{LogClient, SwapOutcome};
use alluvium_logstore_api::findings::report;
use alluvium_logstore_api::runs::witness_value;
use alluvium_objects::{ObjectStore, SwapError, stored_columns};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::object::finding::{ALTERED, MISSING};
use alluvium_storage::object::{Finding, ObjectError};
use alluvium_storage::{BranchId, Lsn, ShardId};
use bytes::Bytes;
use futures::future::try_join_all;
use uuid::Uuid;

use crate::shard::owner::check_log_position;

/// The object that holds the identity which the store's log has recorded.
pub const IDENTITY_OBJECT: &str = "identity/current";
/// The number of supposedly unused branch IDs that are looked up in the object store. Several are checked, because
/// deleted branches leave gaps.
const UNUSED_NUMBERS: u64 = 8;
/// Branches whose manifests are read concurrently.
const BRANCHES_AT_ONCE: usize = 16;
/// Commits wait this long at most for the store after a restart of the log: they must not depend on it.
const CHECK_RUN_WITHIN: Duration = Duration::from_secs(2);

/// Returns the key of the object whose name contains the database's identity.
pub fn identity_key(identity: &str) -> String {
    format!("identity/{identity}")
}

/// Suffix of the key of an object that marks an identity as replaced by a restore.
pub const SUPERSEDED: &str = "-superseded";

/// Returns whether the store belongs to `identity`, given the contents `current` of its [`IDENTITY_OBJECT`] object. If that
/// object is missing or corrupt, the object named after the identity decides, unless a restore has replaced that
/// identity.
pub async fn is_paired(store: &ObjectStore, current: Option<&[u8]>, identity: &str) -> Result<bool, ObjectError> {
    match current {
        Some(current) if current == identity.as_bytes() => Ok(true),
        Some(current) if is_other_identity(current, identity) => Ok(false),
        _ => {
            let named = identity_key(identity);
            let is_superseded = store.read_versioned(&format!("{named}{SUPERSEDED}")).await?.is_some();
            Ok(!is_superseded && store.read_versioned(&named).await?.is_some())
        }
    }
}

/// Returns whether `stored` is a different identity. Identities are random, so a value that differs in a single byte is
/// just a corrupt copy.
fn is_other_identity(stored: &[u8], identity: &str) -> bool {
    Uuid::try_parse_ascii(stored).is_ok()
        && (stored.len() != identity.len() || stored.iter().zip(identity.bytes()).filter(|(a, b)| *a != b).count() > 1)
}

fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn other_store(reason: &str) -> DirectoryError {
    DirectoryError::Mismatch(format!("--store is not the object store of this cluster: {reason}"))
}

pub(super) fn other_log(reason: &str) -> DirectoryError {
    DirectoryError::Mismatch(format!(
        "the log does not belong to this object store: {reason}; use the store's own log, `alluvium ctl disaster-recovery` if that is lost, or an empty store for a new database"
    ))
}

fn log_is_behind(reason: &str) -> DirectoryError {
    DirectoryError::Mismatch(format!(
        "the log is behind the object store: {reason}; it may be an older copy: put the current one back"
    ))
}

async fn read_if_present(store: &ObjectStore, key: &str) -> Result<Option<Bytes>, DirectoryError> {
    match store.get(key).await {
        Ok(bytes) => Ok(Some(bytes)),
        Err(ObjectError::NotFound { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// A shard's manifest without its parts; `None` if there is none, or one from before `timeline`.
async fn stored_head(
    store: &ObjectStore,
    timeline: u32,
    branch: BranchId,
    shard: ShardId,
) -> Result<Option<Manifest>, DirectoryError> {
    let found = read_if_present(store, &manifest_key(&shard_prefix(branch, shard))).await?;
    match found.map(|bytes| Head::decode(&bytes).map(|head| head.manifest)) {
        None => Ok(None),
        Some(Ok(manifest)) => Ok((manifest.generation.timeline() >= timeline).then_some(manifest)),
        Some(Err(outdated @ ManifestError::Outdated { .. })) => Err(DirectoryError::Mismatch(outdated.to_string())),
        // A damaged manifest is reported when its shard is attached, and must not keep other shards from being served.
        Some(Err(_)) => Ok(Some(Manifest::empty(branch, shard, ShardLayout::SINGLE))),
    }
}

async fn check_branch(
    store: &ObjectStore,
    timeline: u32,
    log: &Arc<dyn LogClient>,
    directory: &Directory,
    snapshot: &Snapshot,
    branch: BranchId,
) -> Result<(), DirectoryError> {
    let (history, shards) = match (snapshot.branches.get(&branch), snapshot.branch_history(branch)) {
        (Some(record), Some(history)) => (history, record.layout.ids().collect()),
        // An orphan is never served.
        (Some(_), None) => return Ok(()),
        // A single process keeps no record of its one shard.
        (None, _) => (BranchHistory::root(branch), vec![ShardId(0)]),
    };
    let stored = try_join_all(shards.into_iter().map(|shard| stored_head(store, timeline, branch, shard))).await?;
    let Some(pages_lsn) = stored.iter().flatten().map(|head| head.durable_lsn).max() else { return Ok(()) };
    let key = format!("{}/{}", stored_columns::prefix(branch, timeline), stored_columns::MANIFEST);
    let columns_lsn = read_if_present(store, &key).await?.and_then(|bytes| stored_columns::newest_lsn(&key, &bytes));
    check_log_end(directory, log, &history, pages_lsn.max(columns_lsn.unwrap_or(Lsn::ZERO))).await?;
    // A restore does not rewrite the manifests of other branches.
    if snapshot.branches.get(&branch).is_none_or(|record| record.is_served()) {
        try_join_all(stored.iter().flatten().map(|head| check_log_position(&**log, head))).await?;
    }
    Ok(())
}

/// The lowest number that no branch of a directory has had.
pub fn first_unused_number(snapshot: &Snapshot) -> u64 {
    (snapshot.branches.keys().max().unwrap_or(&MAIN_BRANCH).0 + 1).max(snapshot.next_branch.0)
}

/// Refuses a log that ends before `pages_lsn`, which must have been observed before the call.
pub(super) async fn check_log_end(
    directory: &Directory,
    log: &Arc<dyn LogClient>,
    history: &BranchHistory,
    pages_lsn: Lsn,
) -> Result<(), DirectoryError> {
    let branch = history.branch();
    let end = ShiftedLog::new(log.clone(), history.begins()).status(branch).await?.durable_lsn;
    if end >= pages_lsn {
        return Ok(());
    }
    // The stream of a deleted branch is dropped, and a restore leaves out that of a retired one.
    let now = directory.load().await?;
    if now.is_gone(branch) || now.branches.get(&branch).is_some_and(|record| record.swept || record.retired) {
        return Ok(());
    }
    Err(log_is_behind(&format!("branch {branch} has data up to {pages_lsn}, but its log ends at {end}")))
}

/// Checks that `store` and `log` belong together, and returns their identity; [`DirectoryError::Mismatch`] if they do not. The
/// first server of a cluster pairs them under the identity `new`, which must be random.
pub async fn join_store(
    directory: &Directory,
    store: &ObjectStore,
    log: &Arc<dyn LogClient>,
    new: Uuid,
) -> Result<String, DirectoryError> {
    let stored = read_if_present(store, IDENTITY_OBJECT).await?;
    let snapshot = directory.load().await?;
    match (stored.as_ref().map(text), &snapshot.store) {
        (_, Some(recorded)) if is_paired(store, stored.as_deref(), recorded).await? => {}
        (Some(current), Some(recorded)) => {
            return Err(other_log(&format!(
                "the store holds database {current}, but the log belongs to database {recorded}"
            )));
        }
        (Some(current), None) => {
            return Err(other_log(&format!("the store holds database {current}, of which the log has no record")));
        }
        (None, Some(recorded)) => find_store(store, recorded).await?,
        (None, None) => check_unpaired(directory, store).await?,
    }
    check_positions(directory, store, log, &snapshot).await?;
    if let Some(recorded) = snapshot.store {
        for finding in repair_identity(directory, store).await? {
            report(directory.metadata().as_ref(), &finding).await;
        }
        return Ok(recorded);
    }
    let identity = record_store(directory, store, &new.to_string()).await?;
    find_store(store, &identity).await?;
    store.put(IDENTITY_OBJECT, Bytes::from(identity.clone())).await?;
    Ok(identity)
}

/// Checks a restarted log against the object store, and then allows computes to commit to it. This server's own log
/// position is not enough, because the server may have been paused since before the log was copied.
pub(super) async fn accept_run(
    directory: &Directory,
    store: &ObjectStore,
    log: &Arc<dyn LogClient>,
) -> Result<(), DirectoryError> {
    // In this order: the swap then replaces no later run, and the store is read after the run has begun.
    let (version, accepted) =
        directory.metadata().get(ACCEPTED_RUN).await?.map(|found| (found.version, found.bytes)).unzip();
    let run = log.position().map(witness_value);
    if run != accepted {
        let snapshot = directory.load().await?;
        match tokio::time::timeout(CHECK_RUN_WITHIN, check_positions(directory, store, log, &snapshot)).await {
            Err(_) | Ok(Err(DirectoryError::Store(_))) => tracing::warn!(
                "cannot compare the restarted log service with the object store in time; commits resume without that check"
            ),
            Ok(checked) => checked?,
        }
        directory.metadata().compare_and_swap(ACCEPTED_RUN, version, run).await?;
    }
    Ok(())
}

/// Writes the two objects of the identity again where they differ from the log's record. [`DirectoryError::Mismatch`] if the
/// store is not that of this log.
pub async fn repair_identity(directory: &Directory, store: &ObjectStore) -> Result<Vec<Finding>, DirectoryError> {
    // The object first: a restore that changes it afterwards makes the swap fail.
    let current = store.read_versioned(IDENTITY_OBJECT).await?;
    let snapshot = directory.load().await?;
    let Some(identity) = &snapshot.store else { return Ok(Vec::new()) };
    if !is_paired(store, current.as_ref().map(|found| &found.bytes[..]), identity).await? {
        return Err(other_store(&format!("it does not hold database {identity}")));
    }
    let named = identity_key(identity);
    let bytes = Bytes::from(identity.clone());
    let mut findings = Vec::new();
    for (key, found) in [(IDENTITY_OBJECT, current), (&named, store.read_versioned(&named).await?)] {
        if found.as_ref().is_some_and(|found| found.bytes == bytes) {
            continue;
        }
        refuse_restored(directory, store, &snapshot).await?;
        match store.swap(key, found.as_ref(), bytes.clone()).await {
            // The first server of a cluster writes the object after the record.
            Ok(_) if found.is_none() && snapshot.branches.is_empty() => {}
            Ok(_) => {
                let fault = if found.is_some() { ALTERED } else { MISSING };
                findings.push(Finding::repaired(key, fault, "it was rewritten from the log's metadata"));
            }
            Err(SwapError::Object(error)) => return Err(error.into()),
            Err(error) => {
                return Err(ObjectError::Transient { key: key.to_owned(), reason: error.to_string() }.into());
            }
        }
    }
    Ok(findings)
}

/// Refuses a store that was restored as a later timeline. It still has the named object of this log's identity.
async fn refuse_restored(
    directory: &Directory,
    store: &ObjectStore,
    snapshot: &Snapshot,
) -> Result<(), DirectoryError> {
    let own = directory.lineage().await?.timeline;
    let branch =
        snapshot.branches.values().find(|record| record.is_served()).map_or(MAIN_BRANCH, |record| record.branch);
    let key = manifest_key(&shard_prefix(branch, ShardId(0)));
    let head = read_if_present(store, &key).await?.and_then(|bytes| Head::decode(&bytes).ok());
    match head.map(|head| head.manifest.generation.timeline()).filter(|timeline| *timeline > own) {
        Some(timeline) => Err(other_log(&format!("the store was restored as timeline {timeline}"))),
        None => Ok(()),
    }
}

/// Refuses a new log beside a used store that has lost [`IDENTITY_OBJECT`].
async fn check_unpaired(directory: &Directory, store: &ObjectStore) -> Result<(), DirectoryError> {
    let is_used = stored_head(store, 0, MAIN_BRANCH, ShardId(0)).await?.is_some();
    // Another server may have paired the two meanwhile.
    if is_used && directory.metadata().get(STORE).await?.is_none() {
        return Err(other_log("the store holds a database, of which the log has no record"));
    }
    Ok(())
}

async fn check_positions(
    directory: &Directory,
    store: &ObjectStore,
    log: &Arc<dyn LogClient>,
    snapshot: &Snapshot,
) -> Result<(), DirectoryError> {
    let timeline = directory.lineage().await?.timeline;
    let mut branches: Vec<BranchId> = snapshot.branches.keys().copied().collect();
    if branches.is_empty() {
        branches.push(MAIN_BRANCH);
    }
    for some in branches.chunks(BRANCHES_AT_ONCE) {
        try_join_all(some.iter().map(|branch| check_branch(store, timeline, log, directory, snapshot, *branch)))
            .await?;
    }
    let first = first_unused_number(snapshot);
    let unused =
        (first..first + UNUSED_NUMBERS).map(|number| stored_head(store, timeline, BranchId(number), ShardId(0)));
    let last = try_join_all(unused).await?.iter().rposition(Option::is_some).map(|offset| first + offset as u64);
    if let Some(branch) = last
        && branch >= first_unused_number(&directory.load().await?)
    {
        return Err(log_is_behind(&format!("the store holds branch {branch}, which the log has not created")));
    }
    Ok(())
}

/// Publishes or withdraws the reason why a server was refused, for the status of other processes.
pub(super) async fn set_refusal(directory: &Directory, reason: Option<&str>) -> Result<(), DirectoryError> {
    let version = directory.metadata().get(REFUSAL).await?.map(|found| found.version);
    // After a conflict, another server's newer report stands.
    directory
        .metadata()
        .compare_and_swap(REFUSAL, version, reason.map(|reason| Bytes::from(reason.to_owned())))
        .await?;
    Ok(())
}

/// Checks that `store` belongs to this log, for a process that only assists page servers. Returns false while no
/// page server has paired the two yet.
pub async fn is_store(directory: &Directory, store: &ObjectStore) -> Result<bool, DirectoryError> {
    match directory.metadata().get(STORE).await? {
        Some(found) => find_store(store, &text(&found.bytes)).await.map(|()| true),
        None => Ok(false),
    }
}

async fn find_store(store: &ObjectStore, identity: &str) -> Result<(), DirectoryError> {
    match store.get(&identity_key(identity)).await {
        Ok(_) => Ok(()),
        Err(ObjectError::NotFound { .. }) => Err(other_store(&format!("it has no object identity/{identity}"))),
        Err(error) => Err(DirectoryError::Store(error)),
    }
}

/// Records the identity of the cluster's object store. Returns the identity that is finally recorded.
async fn record_store(directory: &Directory, store: &ObjectStore, new: &str) -> Result<String, DirectoryError> {
    if let Some(found) = directory.metadata().get(STORE).await? {
        return Ok(text(&found.bytes));
    }
    // The object first: an identity that is recorded and whose object is missing is that of another store.
    let bytes = Bytes::copy_from_slice(new.as_bytes());
    store.put(&identity_key(new), bytes.clone()).await.map_err(DirectoryError::Store)?;
    match directory.metadata().compare_and_swap(STORE, None, Some(bytes)).await? {
        SwapOutcome::Conflict { current: Some(current) } => Ok(text(&current.bytes)),
        _ => Ok(new.to_owned()),
    }
}
