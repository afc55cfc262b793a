//! Expiry of branches, alone and against requests that arrive at each of its steps.

use alluvium_directory::Directory;
use alluvium_directory::branches::BranchPoint;
use alluvium_directory::record::{MAIN_BRANCH, MAIN_NAME};
use alluvium_logstore_api::time::WallTime;
use bytes::Bytes;

use super::world::{DAY_US, EXPIRES, LATER_US, World, now_of};
use crate::branches::deleted::Kind;
use crate::branches::replication_slots;
use crate::{RefusalKind, Storage};

#[tokio::test]
async fn a_restore_point_keeps_its_branch_from_expiry() {
    let world = World::new().await;
    world.create_expiring("kept").await;
    world.create_expiring("brief").await;
    world.early.create_restore_point("lasting", "kept", BranchPoint::Now, None).await.unwrap();
    world.early.create_restore_point("passing", "brief", BranchPoint::Now, Some(EXPIRES)).await.unwrap();
    world.late.expire().await.unwrap();
    assert_eq!((world.has("kept").await, world.has("brief").await), (true, false));
    // A branch that is only overdue can still be given more time.
    world.late.set_expiry("kept", Some(WallTime::from_unix_us(LATER_US + 1))).await.unwrap();
    world.early.set_expiry("kept", Some(EXPIRES)).await.unwrap();
    world.late.delete(Kind::RestorePoint, "lasting").await.unwrap();
    world.late.expire().await.unwrap();
    assert!(!world.has("kept").await);
}

#[tokio::test]
async fn the_saved_branch_of_a_restore_does_not_expire() {
    let world = World::new().await;
    world.create_expiring("trial").await;
    world.early.restore("trial", &now_of(MAIN_NAME), Some("saved")).await.unwrap();
    world.late.expire().await.unwrap();
    assert_eq!((world.has("trial").await, world.has("saved").await), (false, true));
}

#[tokio::test]
async fn replication_slots_go_with_their_branch() {
    let world = World::new().await;
    world.create_expiring("brief").await;
    let metadata = world.log.metadata();
    let branches = Directory::new(world.log.metadata()).load().await.unwrap().branches;
    for branch in branches.keys() {
        _ = metadata
            .compare_and_swap(&replication_slots::key(*branch), None, Some(Bytes::from_static(b"{}")))
            .await
            .unwrap();
    }
    world.late.expire().await.unwrap();
    world.at(8 * DAY_US, 8 * DAY_US).purge_due().await.unwrap();
    for branch in branches.keys() {
        assert_eq!(metadata.get(&replication_slots::key(*branch)).await.unwrap().is_some(), *branch == MAIN_BRANCH);
    }
}

/// A request that promises to keep the data of a branch.
#[derive(Clone, Copy, Debug)]
enum Rescue {
    RestorePoint,
    NoExpiry,
    Restore,
}

impl Rescue {
    /// Returns the name of the branch that must stay; none if the request is refused.
    async fn run(self, storage: &Storage, name: &str) -> Option<String> {
        let saved = format!("saved {name}");
        let outcome = match self {
            Rescue::RestorePoint => {
                storage.create_restore_point(name, name, BranchPoint::Now, None).await.map(|_| name)
            }
            Rescue::NoExpiry => storage.set_expiry(name, None).await.map(|_| name),
            Rescue::Restore => storage.restore(name, &now_of(MAIN_NAME), Some(&saved)).await.map(|_| &*saved),
        };
        let is_refusal = |kind| matches!(kind, RefusalKind::FailedPrecondition | RefusalKind::NotFound);
        outcome.inspect_err(|error| assert!(is_refusal(error.kind), "{self:?}: {error}")).ok().map(str::to_owned)
    }
}

#[tokio::test]
async fn a_rescue_at_any_step_of_expiry_keeps_the_branch_or_is_refused() {
    let world = World::new().await;
    for rescue in [Rescue::RestorePoint, Rescue::NoExpiry, Rescue::Restore] {
        let mut kept = 0;
        let mut refused = 0;
        for step in 0.. {
            let name = format!("{rescue:?} {step}");
            let rescuer = world.late.clone();
            world.create_expiring(&name).await;
            let (tell, told) = tokio::sync::oneshot::channel();
            let target = name.clone();
            let work = async move { tell.send(rescue.run(&rescuer, &target).await).unwrap() };
            let (expirer, map) = world.interrupted(step, Box::pin(work));
            expirer.expire().await.unwrap();
            if map.other.lock().is_some() {
                break;
            }
            world.late.expire().await.unwrap();
            match told.await.unwrap() {
                Some(stays) => {
                    assert!(world.has(&stays).await, "{name}");
                    world.late.delete(Kind::Branch, &stays).await.unwrap();
                    kept += 1;
                }
                None => {
                    assert!(!world.has(&name).await, "{name}");
                    refused += 1;
                }
            }
            assert_eq!(world.late.restore_points().await.unwrap(), [], "{name}");
        }
        assert!(kept > 0 && refused > 0, "{rescue:?}: {kept} kept, {refused} refused");
    }
}
