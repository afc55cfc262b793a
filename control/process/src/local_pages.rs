//! The only page server of a database that runs in one process. It serves all branches, by the same directory as the page servers of a cluster.

use std::sync::Arc;

use alluvium_directory::record::Identity;
use alluvium_directory::{Directory, DirectoryError};
use alluvium_logstore::LogStore;
use alluvium_objects::ObjectStore;
use alluvium_pageserver::cluster::agent::Agent;
use alluvium_pageserver::cluster::descendants::RegisteredDescendants;
use alluvium_pageserver::{PageHost, PageServerConfig};
use alluvium_storage::layout::ShardLayout;
use futures::future::BoxFuture;
use tokio::task::JoinHandle;
use uuid::Uuid;

use crate::{CommandError, Context};

/// Starts the page server, and returns once the branch `main` is served. The returned task ends only with a reason to
/// stop the process.
pub fn start<'a>(
    config: PageServerConfig,
    objects: &'a ObjectStore,
    log: &'a LogStore,
) -> BoxFuture<'a, Result<(Arc<PageHost>, JoinHandle<DirectoryError>), CommandError>> {
    Box::pin(async move {
        let directory = Directory::new(log.metadata());
        let descendants = Arc::new(RegisteredDescendants::new(directory.clone(), objects.clone()));
        let config = PageServerConfig { descendants: Some(descendants), ..config };
        let host = Arc::new(PageHost::new(config, objects.clone(), log.client()));
        #[expect(clippy::disallowed_methods, reason = "the shell is where randomness comes from")]
        let identity = Identity { id: "dev".to_owned(), address: String::new(), incarnation: Uuid::new_v4() };
        let serving = Agent::new(identity, directory, host.clone()).start_alone(ShardLayout::SINGLE).await;
        let serving = serving.context("cannot start the page server")?;
        Ok((host, tokio::spawn(serving)))
    })
}
