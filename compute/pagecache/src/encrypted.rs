//! [`EncryptedClient`]: a cache node that sees only ciphertext, and needs no key.
//!
//! Pages are sealed under the master key itself, so computes share them without an object store. Each master key has keyspaces of
//! its own: during a rotation, computes with different keys do not meet. Page numbers and LSNs stay readable, and the node is
//! trusted to apply [`crate::Validity`].

use std::sync::Arc;

use alluvium_pageserver_api::client::{GetPage, PageImage};
use alluvium_storage::encryption::{DataKeys, Fingerprint, Purpose};
use alluvium_storage::{Lsn, PageNo};
use async_trait::async_trait;

use crate::client::{CacheClient, CacheUnavailable, Renewal};
use crate::entry::{CachedPage, Keyspace, mix};

/// A client that encrypts pages, so that the cache node sees only ciphertext and needs no key.
pub struct EncryptedClient {
    node: Arc<dyn CacheClient>,
    master: Fingerprint,
    keys: DataKeys,
}

/// Returns the name under which a page version is encrypted.
fn name(space: Keyspace, page: PageNo, page_lsn: Lsn) -> [[u8; 8]; 3] {
    [space.0, page.0, page_lsn.0].map(u64::to_le_bytes)
}

impl EncryptedClient {
    /// A client that encrypts with the result of [`alluvium_storage::encryption::MasterKeys::first`].
    pub fn new(node: Arc<dyn CacheClient>, master_key: (Fingerprint, DataKeys)) -> EncryptedClient {
        let (master, keys) = master_key;
        EncryptedClient { node, master, keys }
    }

    fn own(&self, space: Keyspace) -> Keyspace {
        Keyspace(mix(space.0 ^ self.master.0))
    }
}

#[async_trait]
impl CacheClient for EncryptedClient {
    async fn get(&self, space: Keyspace, requests: &[GetPage]) -> Result<Vec<Option<PageImage>>, CacheUnavailable> {
        let open = |request: &GetPage, PageImage { bytes, page_lsn, .. }: PageImage| {
            let name = name(space, request.page, page_lsn);
            match self.keys.unseal(Purpose::CacheNode, name.as_flattened(), &bytes) {
                Ok(bytes) => Ok(PageImage { bytes: bytes.into(), page_lsn, seal: None }),
                Err(error) => Err(CacheUnavailable(format!("page {}: {error}", request.page))),
            }
        };
        let found = self.node.get(self.own(space), requests).await?;
        requests.iter().zip(found).map(|(request, found)| found.map(|image| open(request, image)).transpose()).collect()
    }

    async fn put(&self, space: Keyspace, mut pages: Vec<CachedPage>) -> Result<(), CacheUnavailable> {
        for CachedPage { page, validity, bytes } in &mut pages {
            let name = name(space, *page, validity.page_lsn);
            *bytes = self.keys.seal(Purpose::CacheNode, name.as_flattened(), &[bytes]).into();
        }
        self.node.put(self.own(space), pages).await
    }

    async fn renew(&self, space: Keyspace, renewal: Renewal) -> Result<(), CacheUnavailable> {
        self.node.renew(self.own(space), renewal).await
    }

    async fn renewed_through(&self, space: Keyspace) -> Result<Option<Lsn>, CacheUnavailable> {
        self.node.renewed_through(self.own(space)).await
    }
}

#[cfg(test)]
mod tests {
    use alluvium_storage::page::PAGE_SIZE_BYTES;
    use alluvium_storage::testing::master_keys;

    use super::*;
    use crate::Validity;
    use crate::node::CacheNode;

    #[tokio::test]
    async fn a_node_holds_ciphertext_and_cannot_exchange_pages() {
        let node = Arc::new(CacheNode::new(1 << 20));
        let space = Keyspace(1);
        let client = |key| EncryptedClient::new(node.clone(), master_keys(&[key]).first());
        let priority = alluvium_pageserver_api::client::Priority::default();
        let request = |page| [GetPage { page: PageNo(page), at: Lsn(5), not_modified_since: Lsn(5), priority }];
        let validity = Validity { page_lsn: Lsn(5), valid_through: Lsn(5) };
        let page = CachedPage { page: PageNo(1), validity, bytes: vec![7; PAGE_SIZE_BYTES].into() };
        client(1).put(space, vec![page.clone()]).await.unwrap();
        assert_eq!(client(1).get(space, &request(1)).await.unwrap()[0].as_ref().unwrap().bytes, page.bytes);
        assert!(client(2).get(space, &request(1)).await.unwrap()[0].is_none());
        assert!(node.read(space, &request(1)[0]).is_none());

        let own = client(1).own(space);
        let held = node.read(own, &request(1)[0]).unwrap().bytes;
        assert!(!held.windows(8).any(|bytes| bytes == [7; 8]));
        node.store(own, CachedPage { page: PageNo(2), validity, bytes: held });
        assert!(client(1).get(space, &request(2)).await.is_err());
    }
}
