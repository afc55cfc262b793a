//! [`PeerTerms`]: asks other nodes for their terms over gRPC, on connections that carry nothing else.

use std::collections::HashMap;

use alluvium_proto::logstore as wire;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::{PeerClient, peer_client};
use crate::liveness::standing::TermSource;
use crate::stream::Credentials;

/// The number of clients at which all are dropped, so that those of former addresses do not pile up.
const MAX_CLIENTS: usize = 32;

/// A [`TermSource`] that keeps one connection to each node that it has asked.
pub(super) struct PeerTerms {
    credentials: Credentials,
    clients: Mutex<HashMap<String, PeerClient>>,
}

impl PeerTerms {
    pub(super) fn new(credentials: Credentials) -> Self {
        Self { credentials, clients: Mutex::default() }
    }

    fn client(&self, address: &str) -> Option<PeerClient> {
        let mut clients = self.clients.lock();
        if !clients.contains_key(address) {
            if clients.len() == MAX_CLIENTS {
                clients.clear();
            }
            clients.insert(address.to_owned(), peer_client(address, &self.credentials.token).ok()?);
        }
        clients.get(address).cloned()
    }
}

impl TermSource for PeerTerms {
    fn ask(&self, address: &str) -> BoxFuture<'static, Option<(u64, u64)>> {
        let client = self.client(address);
        let request = wire::TermRequest { introduction: Some(self.credentials.introduction()) };
        async move {
            let wire::TermResponse { raft_id, term } = client?.term(request).await.ok()?.into_inner();
            Some((raft_id, term))
        }
        .boxed()
    }
}
