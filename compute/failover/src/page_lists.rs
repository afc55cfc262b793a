//! The published lists of the pages that a branch's computes have cached.
//!
//! A list is a value in the metadata map, where it has room for about a gibibyte of scattered pages. A longer list is also stored
//! whole in the object store. Its value then holds the beginning, which serves if the object cannot be read.

use std::sync::Arc;
use std::time::Duration;

use alluvium_blocking::blocking;
use alluvium_directory::Directory;
use alluvium_logstore_api::client::{LogError, MetadataClient};
use alluvium_logstore_api::limits::MAX_VALUE_BYTES;
use alluvium_objects::ObjectStore;
use alluvium_pagecache::page_list::PageList;
use alluvium_storage::BranchId;
use bytes::Bytes;
use tokio::time::timeout;

const LISTS: &str = "volatile/pages-in-use/";
/// The total size limit of the lists in the metadata map. It is a quarter of the map.
const ALL_LISTS_BYTES: usize = 1 << 20;
/// The minimum space that must be available for a list to be published.
const LEAST_LIST_BYTES: usize = 64;
/// The time after which the object store is done without.
const STORE_WITHIN: Duration = Duration::from_secs(30);

/// The place of the list of one kind of compute of a branch.
pub(crate) struct ListPlace {
    metadata: Arc<dyn MetadataClient>,
    objects: Option<ObjectStore>,
    key: String,
    object_key: String,
}

/// The sizes of a published list.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ListSizes {
    pub(crate) value_bytes: usize,
    /// The size of the object, or zero if there is none.
    pub(crate) object_bytes: usize,
}

impl ListPlace {
    /// Names the list of a branch's primary, or that of its read replicas.
    pub(crate) fn new(
        metadata: Arc<dyn MetadataClient>,
        objects: Option<ObjectStore>,
        branch: BranchId,
        of_primary: bool,
    ) -> Self {
        let kind = if of_primary { "primary" } else { "replica" };
        let object_key = format!("branches/{branch}/pages-in-use/{kind}");
        Self { metadata, objects, key: format!("{LISTS}{branch}/{kind}"), object_key }
    }

    /// Returns the version and the bytes of the list's value in the metadata map.
    pub(crate) async fn value(&self) -> Result<Option<(u64, Bytes)>, LogError> {
        Ok(self.metadata.get(&self.key).await?.map(|stored| (stored.version, stored.bytes)))
    }

    /// Returns the list that a value stands for, or `None` if the value is unreadable.
    pub(crate) async fn list_of(&self, value: &[u8]) -> Option<PageList> {
        if let Some(objects) = self.objects.as_ref().filter(|_| PageList::is_continued(value)) {
            match timeout(STORE_WITHIN, objects.get(&self.object_key)).await {
                Ok(Ok(bytes)) => match blocking(move || PageList::decode(&bytes)).await.flatten() {
                    Some(list) => return Some(list),
                    None => tracing::warn!(
                        key = self.object_key,
                        "the list of cached pages in the object store is unreadable"
                    ),
                },
                Ok(Err(error)) => tracing::warn!(%error, "cannot read the whole list of cached pages"),
                Err(_) => tracing::warn!("timed out reading the whole list of cached pages"),
            }
        }
        PageList::decode(value)
    }

    /// Stores a list, and removes the lists of deleted branches. Returns `None` if the metadata map has no room.
    pub(crate) async fn publish(&self, list: &Arc<PageList>) -> Result<Option<ListSizes>, LogError> {
        let metadata = &self.metadata;
        let (mine, others): (Vec<_>, Vec<_>) =
            metadata.list(LISTS).await?.into_iter().partition(|(key, _)| *key == self.key);
        let directory = if others.is_empty() { None } else { Directory::new(metadata.clone()).load().await.ok() };
        let mut room = ALL_LISTS_BYTES;
        for (key, value) in others {
            let branch = key[LISTS.len()..].split('/').next().and_then(|number| number.parse().ok()).map(BranchId);
            if branch.zip(directory.as_ref()).is_some_and(|(branch, directory)| directory.is_gone(branch)) {
                metadata.compare_and_swap(&key, Some(value.version), None).await?;
            } else {
                room = room.saturating_sub(key.len() + value.bytes.len());
            }
        }
        if room < LEAST_LIST_BYTES {
            return Ok(None);
        }
        let limit_bytes = room.min(MAX_VALUE_BYTES);
        let (mut value, is_whole) = list.encode(limit_bytes);
        let object_bytes = if is_whole { None } else { self.store_whole(list.clone()).await };
        if object_bytes.is_some() {
            value = list.encode_continued(limit_bytes);
        }
        let sizes = ListSizes { value_bytes: value.len(), object_bytes: object_bytes.unwrap_or(0) };
        // After a conflict the list of another replica stands, which is as good.
        metadata.compare_and_swap(&self.key, mine.first().map(|(_, value)| value.version), Some(value)).await?;
        Ok(Some(sizes))
    }

    /// Writes a list to the object store, and returns its size. Returns `None` if there is no store, or if it has failed.
    async fn store_whole(&self, list: Arc<PageList>) -> Option<usize> {
        let objects = self.objects.as_ref()?;
        let (bytes, _) = blocking(move || list.encode(usize::MAX)).await?;
        let size_bytes = bytes.len();
        match timeout(STORE_WITHIN, objects.put(&self.object_key, bytes)).await {
            Ok(Ok(())) => return Some(size_bytes),
            Ok(Err(error)) => tracing::warn!(%error, "cannot store the whole list of cached pages"),
            Err(_) => tracing::warn!("timed out storing the whole list of cached pages"),
        }
        None
    }
}
