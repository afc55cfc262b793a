//! The named stores of the cluster, for COPY. Each statement reads the record anew, so a removal takes effect at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::unsupervised;
use alluvium_catalog::Catalog;
use alluvium_cluster::branches::allowance::command_to_allow;
use alluvium_cluster::branches::effects::{Fate, OuterEffect, Standing, separate_directory};
use alluvium_cluster::{NamedStore, Refusal, Storage};
use alluvium_compute::blocking::block_on;
use alluvium_failover::Branch;
use alluvium_objects::{Bucket, ObjectStore, RetryPolicy};
use alluvium_session::NamedStores;
use alluvium_storage::BranchId;
use alluvium_storage::object::StoreHandle;
use alluvium_types::functions::system::ingest::StoreEntry;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::confined::refused;
use crate::{Environment, MainCatalog, Node};

/// The maximum number of object store clients that are cached, with their connections.
const MAX_CLIENTS: usize = 16;

/// The named stores of the cluster, for COPY. Each statement reads the store's record again, so a removal takes effect
/// at once.
pub struct ClusterStores {
    storage: Storage,
    branch: BranchId,
    branch_name: String,
    standing: Standing,
    main: Arc<MainCatalog>,
    clients: Mutex<ClientCache>,
    runtime: Handle,
    environment: Arc<dyn Environment>,
}

impl ClusterStores {
    /// Creates a handle to the cluster's named object stores, for the server of `branch`. Must be called within a tokio runtime.
    pub fn new(node: &Node, branch: &Branch) -> Self {
        Self {
            storage: node.storage(),
            branch: branch.id,
            branch_name: branch.name.clone(),
            standing: node.standing(branch),
            main: Arc::new(MainCatalog::new(node, format!("stores-of-{}", branch.id))),
            clients: Mutex::default(),
            runtime: Handle::current(),
            environment: node.environment.clone(),
        }
    }

    /// Returns the client with which the branch writes to a store on request. Fails with 42501 if no operator has made that request.
    fn writer_on_request(&self, store: &NamedStore, client: ObjectStore) -> Result<ObjectStore> {
        let denied = |message: String| Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        let name = &store.name;
        let branch = &self.branch_name;
        if store.is_detached {
            return denied(format!(
                "store \"{name}\" is read-only, because this cluster is a restored copy: repeat `alluvium ctl store add` to write to it"
            ));
        }
        if self.standing == Standing::Restored {
            return Ok(client);
        }
        if !block_on(&self.runtime, self.storage.allowance(self.branch))?.map_err(failed)?.includes_store(store) {
            let command = command_to_allow(branch, "--write-store", name);
            return denied(format!("branch {branch:?} is not allowed to write to store \"{name}\": run `{command}`"));
        }
        Ok(client.signed_by(branch))
    }
}

/// The clients by the names of their stores.
#[derive(Default)]
struct ClientCache(BTreeMap<String, (Bucket, ObjectStore)>);

impl ClientCache {
    fn client(&mut self, name: &str, bucket: Bucket, retry: RetryPolicy) -> Result<ObjectStore> {
        let clients = &mut self.0;
        if let Some((_, client)) = clients.get(name).filter(|(known, _)| *known == bucket) {
            return Ok(client.clone());
        }
        if clients.len() >= MAX_CLIENTS {
            clients.pop_first();
        }
        let client = bucket.open_foreign(retry).map_err(|reason| {
            SqlError::new(SqlState::IO_ERROR, format!("could not open store \"{name}\": {reason}"))
        })?;
        clients.insert(name.to_owned(), (bucket, client.clone()));
        Ok(client)
    }
}

fn failed(refusal: Refusal) -> SqlError {
    SqlError::new(SqlState::IO_ERROR, format!("could not read the named stores: {}", refusal.message))
}

impl NamedStores for ClusterStores {
    fn list(&self) -> Result<Vec<StoreEntry>> {
        if self.standing.fate(OuterEffect::StoreReads) == Fate::Refused {
            return Ok(Vec::new());
        }
        let stores = block_on(&self.runtime, self.storage.stores())?.map_err(failed)?;
        let entry =
            |store: NamedStore| Some(StoreEntry { url: store.bucket?.url, name: store.name, id: store.created_us });
        Ok(stores.into_iter().filter_map(entry).collect())
    }

    fn open(&self, name: &str, is_export: bool) -> Result<Option<(StoreEntry, StoreHandle)>> {
        let store = block_on(&self.runtime, self.storage.store(name))?.map_err(failed)?;
        let fate = self.standing.fate(match store {
            None => OuterEffect::OwnStore,
            Some(_) if is_export => OuterEffect::StoreWrites,
            Some(_) => OuterEffect::StoreReads,
        });
        if fate == Fate::Refused {
            return Err(refused("use object stores"));
        }
        let Some(store) = store else { return Ok(None) };
        let Some(bucket) = store.bucket.clone() else {
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("store \"{name}\" has been removed")));
        };
        let entry = StoreEntry { name: store.name.clone(), id: store.created_us, url: bucket.url.clone() };
        let client = unsupervised(|| self.clients.lock().client(name, bucket, self.environment.retry_policy()))?;
        let client = if fate == Fate::Kept { client } else { self.writer_on_request(&store, client)? };
        Ok(Some((entry, client.into_handle())))
    }

    fn limiting_catalog(&self) -> Result<Option<Arc<Catalog>>> {
        if self.standing.keeps(OuterEffect::RevokedStoreUse) {
            return Ok(None);
        }
        let main = self.main.clone();
        // UNSUPERVISED: the replica must shut down even after a cancellation. Its memory and its time have bounds of their own.
        let read = block_on(&self.runtime, self.runtime.spawn(async move { main.read().await }))?;
        read.map_err(|error| SqlError::internal(error.to_string()))?.map(Some)
    }

    fn separate_exports(&self) -> Option<String> {
        (!self.standing.keeps(OuterEffect::OwnStore)).then(|| separate_directory(self.branch))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_number_of_clients_is_bounded() {
        let credentials = Some("AccountName=a;AccountKey=AA==".to_owned());
        let bucket = Bucket {
            url: "az://b".to_owned(),
            endpoint: Some("http://127.0.0.1:1".to_owned()),
            region: None,
            credentials,
        };
        let mut cache = ClientCache::default();
        for number in 0..=MAX_CLIENTS {
            cache.client(&number.to_string(), bucket.clone(), RetryPolicy::none()).unwrap();
        }
        assert_eq!(cache.0.len(), MAX_CLIENTS);
    }
}
