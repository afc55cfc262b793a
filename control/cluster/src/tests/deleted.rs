//! Deleted branches and restore points, protection, and changes of the policy.

use std::time::Duration;

use alluvium_directory::Directory;
use alluvium_directory::branches::BranchPoint;
use alluvium_directory::policy::RetentionOptions;
use alluvium_directory::record::{MAIN_BRANCH, MAIN_NAME};
use alluvium_logstore_api::time::WallTime;

use super::world::{DAY_US, EXPIRES, World, now_of};
use crate::branches::deleted::Kind;
use crate::branches::policy::PolicyChange;
use crate::{Refusal, Storage, hold_restored_history};

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, Refusal>, reason: &str) {
    let message = outcome.expect_err(reason).message;
    assert!(message.contains(reason), "{message}");
}

async fn undelete(storage: &Storage, kind: Kind, id_or_name: &str, name: &str) -> Result<(), Refusal> {
    storage.undelete(&storage.find_deleted(kind, id_or_name).await?, name).await
}

async fn count_leases(world: &World) -> usize {
    Directory::new(world.log.metadata()).load().await.unwrap().leases.len()
}

#[tokio::test]
async fn a_branch_comes_back_with_its_restore_points_and_its_children() {
    let world = World::new().await;
    let storage = &world.late;
    storage.create("trial", &now_of(MAIN_NAME), None).await.unwrap();
    // The restore gives the branch a name that overrides the one in its record.
    let first = storage.restore("trial", &now_of(MAIN_NAME), None).await.unwrap().0.number;
    storage.create("child", &now_of("trial"), None).await.unwrap();
    storage.create_restore_point("point", "trial", BranchPoint::Now, None).await.unwrap();
    storage.delete(Kind::Branch, "trial").await.unwrap();
    assert!(storage.load().await.unwrap().0.iter().all(|branch| branch.number != first));
    assert_eq!(storage.branch("child").await.unwrap().parent, None);
    assert_eq!(storage.restore_points().await.unwrap(), []);
    assert_refused(undelete(storage, Kind::RestorePoint, "point", "point").await, "its branch is deleted");

    storage.create("trial", &now_of(MAIN_NAME), None).await.unwrap();
    assert_refused(undelete(storage, Kind::Branch, "trial", "trial").await, "already exists");
    storage.delete(Kind::Branch, "trial").await.unwrap();
    assert_refused(undelete(storage, Kind::Branch, "trial", "trial").await, "deleted 2 times");
    undelete(storage, Kind::Branch, &first.to_string(), "again").await.unwrap();
    assert_eq!(storage.branch("again").await.unwrap().number, first);
    assert_eq!(storage.branch("child").await.unwrap().parent.unwrap().0, "again");
    assert_eq!(storage.restore_point("point").await.unwrap().branch, first);
    assert_eq!(count_leases(&world).await, 1);

    storage.delete(Kind::Branch, "again").await.unwrap();
    storage.purge(&storage.find_deleted(Kind::Branch, "again").await.unwrap()).await.unwrap();
    assert_refused(undelete(storage, Kind::Branch, "again", "again").await, "no deleted branch");
    assert_eq!(count_leases(&world).await, 0);
    assert!(world.has("child").await);
}

#[tokio::test]
async fn an_expired_restore_point_holds_its_history_until_it_is_purged() {
    let world = World::new().await;
    let storage = &world.late;
    world.early.create_restore_point("point", MAIN_NAME, BranchPoint::Now, Some(EXPIRES)).await.unwrap();
    storage.expire().await.unwrap();
    assert_eq!(storage.leases(MAIN_NAME).await.unwrap()[0].expires, None);
    // A new point of the same name and LSN shares the lease.
    storage.create_restore_point("point", MAIN_NAME, BranchPoint::Now, None).await.unwrap();
    storage.delete_and_purge(Kind::RestorePoint, "point").await.unwrap();
    assert_eq!(count_leases(&world).await, 1);
    undelete(storage, Kind::RestorePoint, "point", "renamed").await.unwrap();
    storage.expire().await.unwrap();
    assert_eq!(storage.restore_point("renamed").await.unwrap().expires, None);
    assert_eq!(count_leases(&world).await, 1);
    storage.delete_and_purge(Kind::RestorePoint, "renamed").await.unwrap();
    assert_eq!(count_leases(&world).await, 0);
}

#[tokio::test]
async fn a_branch_that_is_brought_back_at_any_step_of_a_purge_stays_or_is_refused() {
    let world = World::new().await;
    let mut outcomes = Vec::new();
    for step in 0.. {
        let name = format!("step {step}");
        world.late.create(&name, &now_of(MAIN_NAME), None).await.unwrap();
        world.late.delete(Kind::Branch, &name).await.unwrap();
        let deleted = world.late.find_deleted(Kind::Branch, &name).await.unwrap();
        let (tell, told) = tokio::sync::oneshot::channel();
        let rescuer = world.late.clone();
        let wanted = deleted.clone();
        let work = async move { tell.send(rescuer.undelete(&wanted, &wanted.name).await.is_ok()).unwrap() };
        let (purger, map) = world.interrupted(step, Box::pin(work));
        let is_purged = purger.purge(&deleted).await.is_ok();
        if map.other.lock().is_some() {
            break;
        }
        let is_back = told.await.unwrap();
        assert_eq!((world.has(&name).await, is_purged), (is_back, !is_back), "{name}");
        outcomes.push(is_back);
    }
    assert!(outcomes.contains(&true) && outcomes.contains(&false), "{outcomes:?}");
}

#[tokio::test]
async fn a_protected_branch_is_not_deleted_restored_or_expired() {
    let world = World::new().await;
    let storage = &world.late;
    world.create_expiring("kept").await;
    assert_eq!(storage.protect("kept", true).await.unwrap().expires, None);
    assert_refused(storage.delete(Kind::Branch, "kept").await, "is protected");
    assert_refused(storage.delete_and_purge(Kind::Branch, "kept").await, "is protected");
    assert_refused(storage.restore("kept", &now_of(MAIN_NAME), None).await, "is protected");
    assert_refused(world.early.set_expiry("kept", Some(EXPIRES)).await, "is protected");
    storage.protect("kept", false).await.unwrap();
    storage.delete(Kind::Branch, "kept").await.unwrap();
}

#[tokio::test]
async fn a_deleted_child_does_not_keep_its_parent_from_expiry() {
    let world = World::new().await;
    world.create_expiring("parent").await;
    world.early.create("child", &now_of("parent"), Some(EXPIRES)).await.unwrap();
    world.late.expire().await.unwrap();
    assert!(!world.has("parent").await);
    undelete(&world.late, Kind::Branch, "child", "child").await.unwrap();
    world.late.expire().await.unwrap();
    assert!(world.has("child").await);
}

#[tokio::test]
async fn a_preview_names_what_a_change_removes_and_changes_nothing() {
    let world = World::new().await;
    let storage = world.at(3 * DAY_US, 3 * DAY_US);
    let days = |days: u64| RetentionOptions { bytes: None, time_us: Some(days * DAY_US) };
    for name in ["own", "gone"] {
        storage.create(name, &now_of(MAIN_NAME), None).await.unwrap();
    }
    world.late.delete(Kind::Branch, "gone").await.unwrap();
    let longer = PolicyChange::Branch { branch: "own".to_owned(), retention: Some(days(30)) };
    assert_eq!(storage.change_policy(&longer).await.unwrap().history, []);
    let inherit = PolicyChange::Branch { branch: "own".to_owned(), retention: None };
    assert_eq!(storage.preview(&inherit).await.unwrap().history.len(), 1);

    let shorter = PolicyChange::Database { retention: days(1), keep_deleted: Some(Duration::from_micros(DAY_US)) };
    let effect = storage.preview(&shorter).await.unwrap();
    assert_eq!(effect.history.iter().map(|loss| &loss.branch).collect::<Vec<_>>(), ["main", "3"]);
    assert_eq!(effect.history[0].kept_from, WallTime::from_unix_us(2 * DAY_US));
    assert_eq!(effect.purged, storage.deleted().await.unwrap());
    assert_eq!(storage.policy().await.unwrap().retention.time_us, 7 * DAY_US);
    assert_eq!(storage.change_policy(&shorter).await.unwrap(), effect);
    assert_eq!((storage.policy().await.unwrap(), storage.deleted().await.unwrap()), (effect.policy, Vec::new()));
}

#[tokio::test]
async fn the_periods_of_a_restored_cluster_begin_when_it_runs() {
    let world = World::new().await;
    let on_day = |day: u64| world.at(day * DAY_US, day * DAY_US);
    world.late.create("gone", &now_of(MAIN_NAME), None).await.unwrap();
    world.late.create_restore_point("point", "gone", BranchPoint::Now, None).await.unwrap();
    world.late.delete(Kind::Branch, "gone").await.unwrap();
    let directory = Directory::new(world.log.metadata());
    hold_restored_history(&*world.log.metadata(), &directory).await.unwrap();
    for (day, kept) in [(100, 2), (106, 2), (107, 0)] {
        on_day(day).purge_due().await.unwrap();
        assert_eq!(on_day(day).deleted().await.unwrap().len(), kept, "day {day}");
        let lease = directory.load().await.unwrap().leases[&(MAIN_BRANCH, "restored".to_owned())];
        assert_eq!(lease.until, WallTime::from_unix_us(107 * DAY_US));
    }
}
