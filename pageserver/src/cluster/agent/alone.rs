//! The agent of a page server that shares its process with the log service. No other server can join, so it sends no heartbeats,
//! and an idle database writes nothing.

use alluvium_directory::DirectoryError;
use alluvium_directory::record::Placement;
use alluvium_storage::layout::ShardLayout;
use futures::future::BoxFuture;

use super::Agent;

impl Agent {
    /// Attaches the shards of the branch `main`, which a new database gets with `layout`. Returns the task that serves the other
    /// branches; it ends only when the log is no longer that of the object store.
    pub async fn start_alone(
        mut self,
        layout: ShardLayout,
    ) -> Result<BoxFuture<'static, DirectoryError>, DirectoryError> {
        let database = self.enter(layout).await?;
        let snapshot = self.directory.load().await?;
        let main = snapshot.main_branch();
        let (Some(record), Some(history)) = (snapshot.branches.get(&main), snapshot.branch_history(main)) else {
            return Err(DirectoryError::Refused(format!(
                "branch {main} or an ancestor is missing from the cluster metadata"
            )));
        };
        let own = Placement { owner: self.identity.id.clone(), moving_to: String::new() };
        for shard in record.layout.ids() {
            let attached = self.host.attach(&history, shard, record.layout).await;
            attached.map_err(|error| DirectoryError::Refused(error.to_string()))?;
            self.change((main, shard), |placement| placement.clone_from(&own)).await?;
        }
        Ok(Box::pin(async move {
            let watching = self.watch_branches();
            tokio::select! {
                mismatch = self.work(&database) => mismatch,
                () = watching => unreachable!("the watch has no end"),
            }
        }))
    }
}
