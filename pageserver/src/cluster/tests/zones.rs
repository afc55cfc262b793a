//! Secondaries: their placement, their pages through flushes and compactions, and the loss of an owner.

use alluvium_pageserver_api::client::{GetPage, PageClient, PageError, PageImage, PageServerStatus};
use alluvium_storage::{BranchId, ShardId};
use async_trait::async_trait;

use super::servers::Cluster;
use crate::tests::eventually;
use crate::tests::workload::BRANCH;

/// Reads through a client without asking for a status, which only owners have.
struct Reads<'a>(&'a dyn PageClient);

#[async_trait]
impl PageClient for Reads<'_> {
    async fn get_pages(&self, branch: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        self.0.get_pages(branch, requests).await
    }

    async fn status(&self, _: BranchId) -> Result<PageServerStatus, PageError> {
        Ok(PageServerStatus::default())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secondary_answers_as_its_owner_does_and_then_replaces_it() {
    let mut cluster = Cluster::new(410, 1).await;
    let directory = cluster.directory.clone();
    let key = (BRANCH, ShardId(0));
    cluster.start("a@east");
    cluster.settles(&[1]).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 100);
    cluster.start("b@east");
    cluster.start("c@west");
    let is_ready = async || directory.load().await.unwrap().secondaries_of(key).eq(["c@west"]);
    eventually("the other zone has the secondary", is_ready).await;

    // The owner's layers end within the secondary's buffers, and replace them.
    let secondary = cluster.host("c@west");
    let flushed = async || secondary.secondaries().all()[&key].client().status(BRANCH).await.unwrap().durable_lsn;
    let before = flushed().await;
    let began = tokio::time::Instant::now();
    while flushed().await == before {
        cluster.fixture.workload.run(&cluster.fixture.log, 3);
        cluster.fixture.check(&Reads(&*secondary), 30).await;
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        assert!(began.elapsed().as_secs() < 60, "the secondary never saw a new manifest");
    }
    cluster.fixture.check(&Reads(&*secondary), 300).await;

    // Any error would fail the check: the reads do not wait for the takeover.
    let client = cluster.client();
    cluster.fixture.check(&client, 30).await;
    cluster.kill("a@east");
    cluster.fixture.workload.run(&cluster.fixture.log, 5);
    cluster.fixture.check(&Reads(&client), 100).await;
    let has_moved = async || {
        let found = directory.load().await.unwrap();
        found.branches[&BRANCH].placements[0].owner == "c@west" && found.secondaries_of(key).eq(["b@east"])
    };
    eventually("the secondary's server owns the shard, and the first zone has a secondary", has_moved).await;
    cluster.fixture.check(&Reads(&client), 100).await;
}
