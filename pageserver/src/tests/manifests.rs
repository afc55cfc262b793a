//! A damaged or missing manifest, with and without an owner.

use alluvium_layers::manifest::Head;
use alluvium_logstore_api::client::branch_offset::ShiftedLog;
use alluvium_storage::BranchId;

use super::*;
use crate::shard::owner::WriterIdentity;

const KEY: &str = "branches/3/shards/0/manifest";

async fn flip(store: &ObjectStore) {
    damage(store, KEY, false).await;
}

/// Flips a bit of an object, or deletes it.
async fn damage(store: &ObjectStore, key: &str, deletes: bool) {
    let mut bytes = store.get(key).await.unwrap().to_vec();
    bytes[40] ^= 1;
    if deletes { store.delete(key).await.unwrap() } else { store.put(key, bytes.into()).await.unwrap() }
}

/// The number of the latest repairs that are of this object.
fn repairs(server: &PageServer, key: &str) -> usize {
    server.check_record("").damage.iter().filter(|damage| damage.object == key && damage.remedy.is_some()).count()
}

async fn flushed(fixture: &mut Fixture, server: &PageServer) {
    fixture.workload.run(&fixture.log, 100);
    tokio::time::sleep(Duration::from_secs(100)).await;
    assert_eq!(server.manifest().await.durable_lsn, fixture.workload.end);
    fixture.log.trim();
}

#[tokio::test(start_paused = true)]
async fn an_owner_rewrites_its_damaged_manifest() {
    let mut fixture = Fixture::new(1, 30);
    let server = fixture.start(config()).await;
    flushed(&mut fixture, &server).await;
    flip(&fixture.store).await;
    flushed(&mut fixture, &server).await;
    assert!(!server.is_lost());
    assert!(Head::decode(&fixture.store.get(KEY).await.unwrap()).is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_idle_owner_notices_a_missing_manifest_and_the_next_one_writes_it_again() {
    let mut fixture = Fixture::new(5, 30);
    let server = fixture.start(config()).await;
    flushed(&mut fixture, &server).await;
    let layers = server.manifest().await.layers;
    fixture.store.delete(KEY).await.unwrap();
    let error = server.scrub(u64::MAX).await.unwrap_err().to_string();
    assert!(error.contains(&format!("file list {KEY} is missing")), "{error}");
    assert!(server.is_lost());
    assert_eq!(fixture.start(config()).await.manifest().await.layers, layers);
    assert!(Head::decode(&fixture.store.get(KEY).await.unwrap()).is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_layer_from_before_a_restore_stays_while_backups_are_kept() {
    let mut fixture = Fixture::new(6, 30);
    let name = alluvium_storage::LayerName { generation: alluvium_storage::Generation(1), sequence: 1 };
    let of_backup = alluvium_layers::layer::layer_key("branches/3/shards/0", name);
    fixture.store.put(&of_backup, "an older backup's".into()).await.unwrap();
    fixture.store.put(crate::deletion::KEPT_BACKUPS, "2".into()).await.unwrap();
    let lineage = alluvium_logstore_api::archive::Lineage { timeline: 1, ..Default::default() };
    let sweep_pause = Duration::from_secs(10);
    let config = PageServerConfig { first_generation: lineage.first_generation(), sweep_pause, ..config() };
    let server = fixture.start(config).await;
    flushed(&mut fixture, &server).await;
    assert!(fixture.store.get(&of_backup).await.is_ok());
    fixture.store.delete(crate::deletion::KEPT_BACKUPS).await.unwrap();
    tokio::time::sleep(3 * sweep_pause).await;
    assert!(fixture.store.get(&of_backup).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn an_outdated_manifest_has_no_layer_deleted() {
    let mut fixture = Fixture::new(6, 30);
    let server = fixture.start(config()).await;
    flushed(&mut fixture, &server).await;
    let outdated = fixture.store.get(KEY).await.unwrap();
    flushed(&mut fixture, &server).await;
    drop(server);
    let layers = fixture.store.list("branches/3/shards/0/layers").await.unwrap();
    fixture.store.put(KEY, outdated).await.unwrap();
    let _server = fixture.start(config()).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(fixture.store.list("branches/3/shards/0/layers").await.unwrap(), layers);
}

#[tokio::test(start_paused = true)]
async fn an_outdated_manifest_of_a_child_has_no_layer_deleted() {
    const CHILD_KEY: &str = "branches/4/shards/0/manifest";
    let mut fixture = Fixture::new(8, 30);
    let parent = fixture.start(config()).await;
    flushed(&mut fixture, &parent).await;
    drop(parent);
    // The child's first manifest ends before the branch point, in the parent's log.
    fixture.workload.run(&fixture.log, 5);
    let branch = BranchId(4);
    let begin = fixture.workload.last_commit().0;
    let branch_history = config().branch_history.child(branch, begin);
    let log = Arc::new(ShiftedLog::new(fixture.log.clone(), branch_history.begins()));
    let config = PageServerConfig { branch, branch_history, ..config() };
    let store = fixture.store.clone();
    let run = async || {
        let server = PageServer::start(config.clone(), store.clone(), log.clone()).await.unwrap();
        tokio::time::sleep(Duration::from_secs(100)).await;
        (server.manifest().await, store.list("branches/4/shards/0/layers").await.unwrap())
    };
    let set_deaf = |subscriptions| fixture.log.deaf.store(subscriptions, Ordering::SeqCst);
    set_deaf(usize::MAX);
    let (first, _) = run().await;
    assert!(first.durable_lsn < begin);
    let outdated = store.get(CHILD_KEY).await.unwrap();

    // A missing layer of the parent shows that the manifest may be outdated, too.
    let stray = "branches/4/shards/0/layers/00000001-00099999";
    let inherited = first.layers.iter().next().unwrap().key();
    let sound = store.get(&inherited).await.unwrap();
    store.delete(&inherited).await.unwrap();
    store.put(stray, "stray".into()).await.unwrap();
    assert!(run().await.1.iter().any(|key| key == stray));
    store.put(&inherited, sound).await.unwrap();
    assert!(!run().await.1.iter().any(|key| key == stray));

    set_deaf(0);
    fixture.workload.branched(branch, begin, 9).run(&fixture.log, 100);
    let (newest, layers) = run().await;
    assert!(newest.durable_lsn > begin && !layers.is_empty());
    set_deaf(usize::MAX);
    store.put(CHILD_KEY, outdated).await.unwrap();
    // Until the generations have caught up, its layers are not taken for strays anyway.
    for _ in first.generation.0..=newest.generation.0 {
        let (_, left) = run().await;
        assert!(layers.iter().all(|key| left.contains(key)), "{left:?} of {layers:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_staged_copy_does_not_outlive_its_layer() {
    let mut fixture = Fixture::new(7, 30);
    let server = fixture.start(config()).await;
    flushed(&mut fixture, &server).await;
    let named = format!("repair/{}", server.manifest().await.layers.iter().next().unwrap().key());
    drop(server);
    for key in [&named, "repair/branches/3/shards/0/layers/00000001-00099999"] {
        fixture.store.put(key, "copy".into()).await.unwrap();
    }
    let _server = fixture.start(config()).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(fixture.store.list("repair").await.unwrap(), [named]);
}

#[tokio::test(start_paused = true)]
async fn a_new_owner_begins_with_the_kept_version() {
    let mut fixture = Fixture::new(2, 30);
    for is_deleted in [false, true] {
        let server = fixture.start(config()).await;
        flushed(&mut fixture, &server).await;
        drop(server);
        if is_deleted {
            fixture.store.delete(KEY).await.unwrap()
        } else {
            flip(&fixture.store).await
        }
        let server = fixture.start(config()).await;
        // Time to delete what the manifest does not name.
        tokio::time::sleep(Duration::from_secs(30)).await;
        fixture.check(server.client().as_ref(), 200).await;
        assert!(Head::decode(&fixture.store.get(KEY).await.unwrap()).is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn an_overtaken_owner_does_not_take_damage_for_its_own() {
    let mut fixture = Fixture::new(3, 30);
    let history = config().branch_history;
    let old = crate::shard::owner::ManifestOwner::attach(
        &fixture.store,
        None,
        &history,
        config().shard,
        config().layout,
        WriterIdentity { id: uuid::Uuid::from_u128(1), first_generation: alluvium_storage::Generation(0) },
    );
    let old = old.await.unwrap();
    let new = fixture.start(config()).await;
    flushed(&mut fixture, &new).await;
    drop(new);
    flip(&fixture.store).await;
    assert_eq!(old.is_current().await, Ok(false));
    let outcome = old.update(|_| {}, |_| async { false }, |_| {}).await;
    assert!(matches!(outcome, Err(crate::shard::error::OwnerError::Lost { .. })), "{outcome:?}");
    let server = fixture.start(config()).await;
    fixture.check(server.client().as_ref(), 200).await;
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_update_is_not_overwritten() {
    use crate::shard::error::OwnerError;
    use crate::shard::owner::ManifestOwner;

    for is_cancelled in [false, true] {
        let fate = Arc::new(parking_lot::Mutex::new(Fate::Answered));
        let decided = fate.clone();
        let faulty = FaultyStore::new(Arc::new(object_store::memory::InMemory::new()), move |_| *decided.lock());
        let store = ObjectStore::new(Arc::new(faulty), Path::default(), RetryPolicy::none());
        let config = config();
        let writer = WriterIdentity { id: uuid::Uuid::nil(), first_generation: alluvium_storage::Generation(0) };
        let owner = ManifestOwner::attach(&store, None, &config.branch_history, config.shard, config.layout, writer);
        let owner = owner.await.unwrap();
        *fate.lock() = Fate::AnswerLost;
        let pause = |_| async move { is_cancelled && std::future::pending::<bool>().await };
        let flush = owner.update(|manifest| manifest.durable_lsn = Lsn(500), pause, |_| {});
        assert_eq!(tokio::time::timeout(Duration::from_secs(1), flush).await.is_err(), is_cancelled);
        *fate.lock() = Fate::Answered;
        let outcome = owner.update(|_| {}, |_| async { false }, |_| {}).await;
        assert_eq!(Head::decode(&store.get(KEY).await.unwrap()).unwrap().manifest.durable_lsn, Lsn(500));
        assert!(matches!(outcome, Err(OwnerError::Abandoned)), "{outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_has_layers_does_not_begin_empty() {
    let mut fixture = Fixture::new(4, 30);
    let server = fixture.start(config()).await;
    flushed(&mut fixture, &server).await;
    server.shutdown().await;
    for key in fixture.store.list("branches").await.unwrap().iter().filter(|key| key.starts_with(KEY)) {
        fixture.store.delete(key).await.unwrap();
    }
    let before = fixture.store.list("branches").await.unwrap();
    let refused = PageServer::start(config(), fixture.store.clone(), fixture.log.clone()).await;
    assert!(refused.is_err_and(|error| format!("{error:?}").contains("though the shard has layers")));
    assert_eq!(fixture.store.list("branches").await.unwrap(), before);
}

#[tokio::test(start_paused = true)]
async fn the_scrubber_replaces_every_damaged_kept_version() {
    for deletes in [false, true] {
        let mut fixture = Fixture::new(7, 30);
        let server = fixture.start(config()).await;
        flushed(&mut fixture, &server).await;
        for slot in 0..alluvium_layers::manifest::KEPT_VERSIONS {
            let key = format!("{KEY}-versions/{slot}");
            damage(&fixture.store, &key, deletes).await;
            server.scrub(u64::MAX).await.unwrap();
            assert!(Head::decode(&fixture.store.get(&key).await.unwrap()).is_ok());
            assert_eq!(repairs(&server, &key), 1, "{key}");
        }
    }
}

/// Writes layers until the manifest has a part, and returns that manifest.
async fn manifest_with_a_part(fixture: &mut Fixture) -> alluvium_layers::manifest::Manifest {
    let server = fixture.start(super::repair::without_rewrites()).await;
    while server.manifest().await.layers.part_names().next().is_none() {
        fixture.workload.run(&fixture.log, 1);
        tokio::time::sleep(Duration::from_millis(100)).await;
        server.freeze();
    }
    server.shutdown().await;
    server.manifest().await
}

#[tokio::test(start_paused = true)]
async fn two_owners_of_one_generation_give_their_parts_other_names() {
    // A store that was put back from a copy gives out a generation again, as these two stores do.
    let first = manifest_with_a_part(&mut Fixture::new(8, 30)).await;
    let second = manifest_with_a_part(&mut Fixture::new(8, 30)).await;
    assert_eq!(first.generation, second.generation);
    assert_ne!(first.layers.part_names().next(), second.layers.part_names().next());
}

#[tokio::test(start_paused = true)]
async fn either_object_of_a_part_is_enough_and_the_other_is_written_again() {
    let mut fixture = Fixture::new(8, 30);
    let config = super::repair::without_rewrites();
    let objects: Vec<_> = manifest_with_a_part(&mut fixture).await.encode_parts(|_| true).collect();
    assert_eq!(objects.len(), 2);
    for (deletes, (number, (key, sound))) in
        [false, true].into_iter().flat_map(|deletes| objects.iter().enumerate().map(move |object| (deletes, object)))
    {
        damage(&fixture.store, key, deletes).await;
        let server = fixture.start(config.clone()).await;
        // Time to delete what the manifest does not name.
        tokio::time::sleep(Duration::from_secs(30)).await;
        fixture.check(server.client().as_ref(), 50).await;
        // A start reads the second object only if it needs it.
        if number == 1 {
            server.scrub(u64::MAX).await.unwrap();
        }
        assert_eq!((fixture.store.get(key).await.as_ref(), repairs(&server, key)), (Ok(sound), 1), "{key}");
        server.shutdown().await;
    }
}

#[tokio::test]
async fn unreported_repairs_are_bounded() {
    use crate::shard::owner::{MAX_UNREPORTED, ManifestOwner};

    let fixture = Fixture::new(3, 30);
    let config = config();
    let writer = WriterIdentity { id: uuid::Uuid::nil(), first_generation: alluvium_storage::Generation(0) };
    let owner =
        ManifestOwner::attach(&fixture.store, None, &config.branch_history, config.shard, config.layout, writer);
    let owner = owner.await.unwrap();
    owner.note_repaired(vec![alluvium_storage::object::Finding::repaired(KEY, "fault", "remedy"); 10 * MAX_UNREPORTED]);
    assert_eq!([owner.take_repaired().len(), owner.take_repaired().len()], [MAX_UNREPORTED, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_server_with_an_older_log_leaves_the_owner_alone() {
    let mut fixture = Fixture::new(9, 30);
    *fixture.log.newest_index.lock() = Some(20);
    let owner = fixture.start(config()).await;
    flushed(&mut fixture, &owner).await;
    let older = FakeLog::new();
    let before = fixture.store.get(KEY).await;
    *older.newest_index.lock() = Some(19);
    let refused = PageServer::start(config(), fixture.store.clone(), Arc::new(older)).await;
    assert!(refused.is_err_and(|error| error.to_string().contains("rolled back")));
    assert_eq!(fixture.store.get(KEY).await, before);
    flushed(&mut fixture, &owner).await;
}

#[tokio::test(start_paused = true)]
async fn a_fenced_owner_does_not_change_the_log_position() {
    let mut fixture = Fixture::new(10, 30);
    *fixture.log.newest_index.lock() = Some(20);
    let fenced = fixture.start(config()).await;
    flushed(&mut fixture, &fenced).await;
    fixture.start(config()).await.shutdown().await;
    *fixture.log.newest_index.lock() = Some(19);
    fixture.workload.run(&fixture.log, 100);
    tokio::time::sleep(Duration::from_secs(100)).await;
    assert!(fenced.is_lost());
    let refused = PageServer::start(config(), fixture.store.clone(), fixture.log.clone()).await;
    assert!(refused.is_err_and(|error| error.to_string().contains("rolled back")));
}

#[tokio::test(start_paused = true)]
async fn an_idle_shard_renews_its_log_position_once_in_each_run() {
    let mut fixture = Fixture::new(11, 30);
    *fixture.log.newest_index.lock() = Some(20);
    let server = fixture.start(config()).await;
    flushed(&mut fixture, &server).await;
    for (run, index, stored) in [(0, 30, 20), (1, 40, 40), (1, 50, 40)] {
        *fixture.log.run.lock() = run;
        *fixture.log.newest_index.lock() = Some(index);
        tokio::time::sleep(Duration::from_secs(130)).await;
        assert_eq!(server.manifest().await.log_position.map(|position| position.index), Some(stored));
    }
}
