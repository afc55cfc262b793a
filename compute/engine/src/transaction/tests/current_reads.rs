//! Current reads of a replica whose log ends within a batch, or whose branch is closed.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::store::{Durability, ReplicationStatus};
use alluvium_logstore_api::client::LogClient;

use super::World;
use crate::testing::always_open;
use crate::{Compute, IsClosed};

const LIMIT: Duration = Duration::from_secs(30);

fn follow(world: &World, is_closed: IsClosed) -> Arc<Compute> {
    let replica = Compute::follow(world.config.clone(), world.log.clone(), world.pages.clone(), is_closed);
    world.runtime.block_on(replica).expect("a replica")
}

#[test]
fn an_unfinished_batch_holds_up_no_read() {
    let world = World::new(256);
    let replica = follow(&world, always_open());
    world.tree();
    world.runtime.block_on(world.compute.shutdown()).unwrap();
    let branch = world.config.branch;
    let grant = world.runtime.block_on(world.log.acquire_epoch(branch)).unwrap();
    let beginning = world.log.bytes()[..4].to_vec();
    world.runtime.block_on(world.log.append(branch, grant.epoch, grant.end_lsn, beginning.into())).unwrap();
    replica.block_until_current(LIMIT).unwrap();
    assert_eq!(replica.durable_lsn(), grant.end_lsn);
}

#[test]
fn a_closed_branch_is_never_current() {
    let world = World::new(256);
    let replica = follow(&world, Box::new(|| Box::pin(async { Ok(true) })));
    assert_eq!(replica.block_until_current(LIMIT).unwrap_err().code(), "55000");
}
