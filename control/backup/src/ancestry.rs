//! The check that a database descends from its backups, which fails if its disks and its store were put back from a copy.
//!
//! Such a database gives the names of layers and of pieces of the log to other contents than before. A backup knows its objects by
//! name, so it would mix the two histories. Each backup therefore records the last command of its recovery point, and the log's
//! [`History`] must include that command. A restore starts a new history, and keeps the old one in the metadata map.

use alluvium_logstore::History;
use alluvium_logstore::archive::{LogState, RecoveryObject, RecoveryPoint};
use alluvium_logstore_api::client::MetadataValue;
use alluvium_objects::ObjectStore;
use alluvium_storage::LogPosition;

use crate::catalog::{BackupStore, Catalog};
use crate::error::BackupError;
use crate::record::BackupRecord;

/// The prefix of the keys that hold the histories of earlier timelines.
const ANCESTORS: &str = "backups/ancestors/";
/// The number of earlier timelines whose histories are kept.
const KEPT_ANCESTORS: usize = 8;

fn ancestor_key(timeline: u32) -> String {
    format!("{ANCESTORS}{timeline:010}")
}

/// Adds the history of `ancestor` to the state that is restored from it.
pub(crate) fn note_ancestor(state: &mut LogState, ancestor: &RecoveryPoint) {
    let mut bytes = Vec::new();
    ancestor.state.history.abridged().encode(&mut bytes);
    let value = MetadataValue { version: state.index, bytes: bytes.into() };
    state.metadata.insert(ancestor_key(ancestor.lineage.timeline), value);
    let newest_first = state.metadata.keys().rev().filter(|key| key.starts_with(ANCESTORS));
    let outdated: Vec<String> = newest_first.skip(KEPT_ANCESTORS).cloned().collect();
    state.metadata.retain(|key, _| !outdated.contains(key));
}

/// Returns whether `point` is known not to descend from a backup. Version 0.4.0 has recorded no histories, so only the order of its
/// points can be checked.
fn has_left(point: &RecoveryPoint, backup: &BackupRecord) -> Result<bool, BackupError> {
    if point.position() < backup.position {
        return Ok(true);
    }
    let Some((term_id, index)) = backup.last_command else { return Ok(false) };
    let last_command = LogPosition { term_id, index };
    if backup.position.timeline == point.lineage.timeline {
        return Ok(point.state.history.excludes(last_command));
    }
    let Some(value) = point.state.metadata.get(&ancestor_key(backup.position.timeline)) else { return Ok(false) };
    let history = History::decode(&mut value.bytes.clone())
        .map_err(|error| BackupError::Damaged(format!("the history of an earlier timeline is invalid: {error}")))?;
    Ok(history.excludes(last_command))
}

/// Refuses a database that lacks a part of what one of its backups has. `point` must have been read after `catalog`.
pub(crate) fn refuse_put_back(catalog: &Catalog, point: &RecoveryPoint) -> Result<(), BackupError> {
    // A deleted backup still has its objects, and can be brought back.
    let deleted = catalog.deleted.iter().map(|deleted| &deleted.record);
    for backup in catalog.backups.iter().rev().chain(deleted) {
        if has_left(point, backup)? {
            return Err(BackupError::Refused(format!(
                "the database was restored from a snapshot that is older than backup {}: choose an empty location for further backups",
                backup.id
            )));
        }
    }
    Ok(())
}

/// Refuses backups as a source of repairs if they may hold other contents under the names that the log in `archive` uses.
pub async fn refuse_other_history(archive: &ObjectStore, backups: &BackupStore) -> Result<(), BackupError> {
    let checked = async {
        let Some((catalog, _)) = backups.read().await? else { return Ok(()) };
        match RecoveryObject::read(archive).await? {
            Some((found, _)) if found.point.lineage.log == catalog.log => refuse_put_back(&catalog, &found.point),
            // The pieces of another log have other names.
            _ => Ok(()),
        }
    };
    match checked.await {
        // Damage of the catalog or of the recovery point must not prevent the repair of other objects.
        Err(BackupError::Damaged(_)) => Ok(()),
        outcome => outcome,
    }
}
