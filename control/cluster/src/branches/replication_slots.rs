//! The place of each branch's replication slots in the metadata map. Computes define the value
//! (`sql/decoding/src/slots/table.rs`).

use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_logstore_api::liveness::group::Group;
use alluvium_storage::BranchId;
use serde_json::{Value, json};

use crate::instances::presence::GONE_AFTER;
use crate::metadata::{change, decode};
use crate::{Refusal, Storage};

/// The key of a branch's slots.
pub fn key(branch: BranchId) -> String {
    format!("branches/slots/{branch}")
}

/// Sends a compute's heartbeat, and returns the computes that have sent one recently.
pub async fn heartbeat(log: &dyn LogClient, compute: u64) -> Result<Vec<u64>, LogError> {
    let heard = Group::SlotHolders.show(log, &compute.to_string()).await?.heard_within(GONE_AFTER);
    Ok(heard.filter_map(|name| name.parse().ok()).collect())
}

impl Storage {
    /// Copies the replication slots to the new branch of a restore in place, where they have the state lost. A consumer
    /// that found no slot might create one, and continue without noticing the restore.
    pub(crate) async fn copy_replication_slots(&self, from: BranchId, to: BranchId) -> Result<(), Refusal> {
        let Some(found) = self.metadata.get(&key(from)).await? else { return Ok(()) };
        let slots: Value = decode(&key(from), &found)?;
        change(&*self.metadata, &key(to), |_| Some(slots.clone())).await
    }

    /// Prepares the slots of a saved branch for its return in the place of `interim`.
    ///
    /// A slot goes on unless a consumer has made a new one of its name on `interim`. That consumer has read another history, so it must
    /// find its slot lost. The call can be repeated.
    pub(crate) async fn resume_replication_slots(&self, interim: BranchId, saved: BranchId) -> Result<(), Refusal> {
        let Some(found) = self.metadata.get(&key(interim)).await? else { return Ok(()) };
        let interim_table: Value = decode(&key(interim), &found)?;
        // Without a table of its own, the saved branch gets a copy, in which all slots are lost.
        let resume =
            |own: Option<Value>| Some(own.map_or_else(|| interim_table.clone(), |own| resumed(own, &interim_table)));
        change(&*self.metadata, &key(saved), resume).await
    }

    pub(crate) async fn forget_replication_slots(&self, branch: BranchId) -> Result<(), Refusal> {
        change::<Value>(&*self.metadata, &key(branch), |_| None).await
    }
}

/// Returns the slot table of a saved branch, extended by the slots that were created in the `interim` table. Those
/// slots are marked as lost.
fn resumed(mut own: Value, interim: &Value) -> Value {
    // No compute has written to the interim table, so it is still a copy.
    if interim["timeline"] == own["timeline"] {
        return own;
    }
    for (name, slot) in interim["slots"].as_object().into_iter().flatten() {
        let is_inherited =
            slot["lost"] == "restored" && own["slots"][name].get("id").is_some_and(|id| *id == slot["id"]);
        if is_inherited || slot["is_temporary"] == true {
            continue;
        }
        let id = own["last_id"].as_u64().unwrap_or(0) + 1;
        let mut lost = slot.clone();
        for (field, value) in
            [("id", json!(id)), ("lost", json!("restored")), ("created", json!(0)), ("holder", Value::Null)]
        {
            lost[field] = value;
        }
        own["last_id"] = id.into();
        own["slots"][name] = lost;
    }
    own
}
