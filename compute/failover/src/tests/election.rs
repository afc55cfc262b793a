//! Claims of the next epoch.

use alluvium_directory::record::MAIN_BRANCH;
use alluvium_storage::{BranchId, Epoch};

use super::fixture::Cluster;
use crate::election::{CLAIM_TIMEOUT, Election};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_standby_holds_the_claim_until_it_times_out() {
    let cluster = Cluster::new().await;
    let candidate = |branch, name| Election::new(&*cluster.clients.metadata, branch, name);
    let mut a = candidate(MAIN_BRANCH, "a");
    let mut b = candidate(MAIN_BRANCH, "b");
    assert_eq!(a.claim(Epoch(1)).await, Ok(true));
    assert_eq!(b.claim(Epoch(1)).await, Ok(false));
    assert_eq!(a.claim(Epoch(1)).await, Ok(true), "a claim whose answer was lost is still valid");
    assert_eq!(candidate(BranchId(2), "b").claim(Epoch(1)).await, Ok(true), "branches have their own claims");

    tokio::time::sleep(CLAIM_TIMEOUT).await;
    assert_eq!(b.claim(Epoch(1)).await, Ok(true));
    assert_eq!(a.claim(Epoch(1)).await, Ok(false));
    assert_eq!(a.claim(Epoch(2)).await, Ok(true), "the claim of an earlier epoch does not count");
}
