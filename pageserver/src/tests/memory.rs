//! The memory of buffers and of jobs.

use alluvium_layers::layer::{LayerDescriptor, LayerKind};
use alluvium_storage::BranchId;

use super::*;
use crate::ingest::buffer_budget::{BufferBudget, BufferLimits};
use crate::read::caches::Caches;

#[test]
fn buffers_follow_the_shards_that_a_server_has() {
    let mib = |mib: usize| BufferLimits { buffer_bytes: mib << 20, frozen_bytes: mib << 21 };
    // One of 32 shards.
    let config = PageServerConfig { buffer_bytes: 4 << 20, frozen_bytes: 8 << 20, ..config() };
    let budget = BufferBudget::new(128 << 20);
    let first = budget.share(&config, false);
    assert_eq!(first.limits(), mib(64));
    let mut others: Vec<_> = (0..3).map(|_| budget.share(&config, false)).collect();
    assert_eq!(first.limits(), mib(32));
    others.extend((0..4).map(|_| budget.share(&config, true)));
    assert_eq!([first.limits(), others[6].limits()], [mib(8), mib(16)]);
    others.extend((0..40).map(|_| budget.share(&config, false)));
    assert_eq!(first.limits(), mib(4));
    others.truncate(3);
    assert_eq!(first.limits(), mib(32));
    // Other branches take only the memory beyond what each branch is guaranteed.
    let of_branch = |branch| budget.share(&PageServerConfig { branch: BranchId(branch), ..config.clone() }, false);
    let _of_other_branches: Vec<_> = (90..99).map(of_branch).collect();
    assert_eq!(first.limits(), mib(16));
}

#[tokio::test(start_paused = true)]
async fn jobs_wait_for_memory_and_flushes_do_not() {
    let mut fixture = Fixture::new(81, 40);
    let caches = Caches::new(&config(), &fixture.store);
    let taken = caches.job_slots.clone().acquire_owned().await.unwrap();
    let server = PageServer::start_beside(config(), &caches, fixture.store.clone(), fixture.log.clone()).await.unwrap();
    fixture.workload.run(&fixture.log, 300);
    tokio::time::sleep(Duration::from_secs(100)).await;
    let is_image = |layer: &LayerDescriptor| layer.kind == LayerKind::Image;
    let manifest = server.manifest().await;
    assert!(manifest.durable_lsn == fixture.workload.end && !manifest.layers.iter().any(is_image), "{manifest:#?}");
    drop(taken);
    tokio::time::sleep(Duration::from_secs(100)).await;
    assert!(server.manifest().await.layers.iter().any(is_image));
    fixture.check(server.client().as_ref(), 100).await;
}
