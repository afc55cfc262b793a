//! Copies that are too large to be waited for, or to be given up lightly.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use alluvium_objects::RetryPolicy;

use super::*;

const SUM: &str = "SELECT kind, sum(amount), max(day) FROM t GROUP BY kind";

fn server_of(
    store: &Arc<dyn Store>,
    directory: &Path,
    objects: Option<&ObjectStore>,
    headroom: Option<Headroom>,
) -> Arc<Server> {
    let directory = tempfile::tempdir_in(directory).unwrap().keep();
    let server = open_server(store.clone(), directory.clone(), Arc::new(|| 0)).unwrap();
    let limits = Limits {
        memory_bytes: 20_000,
        disk_bytes: MUCH,
        directory,
        headroom,
        operator_memory: server.operator_memory.clone(),
    };
    let objects = objects.map(|objects| (objects.clone(), "columns".to_owned()));
    Arc::new(server.with_engine(Arc::new(Columnar::new(limits, objects).unwrap())))
}

fn wait_for(server: &Server, holds: impl Fn(&EngineTable) -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !server.columnar_tables().iter().any(&holds) {
        assert!(Instant::now() < deadline, "{:?}", server.columnar_tables());
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn a_large_stored_copy_is_loaded_in_the_background() {
    let directory = tempfile::tempdir().unwrap();
    let store = empty_store();
    let objects = ObjectStore::memory(RetryPolicy::none());
    let first = server_of(&store, directory.path(), Some(&objects), None);
    let session = &mut connect(&first);
    run(session, &TABLES.replace("12000", "110000"));
    let expected = run(session, &format!("SET alluvium.columnar = force; {SUM}"));
    wait_for(&first, |table| table.stored_lsn.is_some());

    let second = server_of(&store, directory.path(), Some(&objects), None);
    let session = &mut connect(&second);
    let explained = run(session, &format!("EXPLAIN ANALYZE {SUM}")).join("\n");
    assert!(!explained.contains("segments"), "{explained}");
    wait_for(&second, |table| table.loaded_bytes > 0);
    assert!(run(session, &format!("EXPLAIN ANALYZE {SUM}")).join("\n").contains("segments"));
    assert_eq!(run(session, SUM), expected);
}

#[test]
fn a_copy_outlasts_a_shortage_of_disk_space() {
    static FREE_BYTES: AtomicU64 = AtomicU64::new(1 << 40);
    let directory = tempfile::tempdir().unwrap();
    let headroom = Headroom::measure(directory.path(), |_| Some(FREE_BYTES.load(Ordering::Relaxed)));
    let server = server_of(&empty_store(), directory.path(), None, headroom);
    let session = &mut connect(&server);
    run(session, TABLES);
    assert!(check(session, SUM).contains("segments"));
    FREE_BYTES.store(0, Ordering::Relaxed);
    run(session, "UPDATE t SET amount = 1 WHERE id % 3 = 0");
    check(session, SUM);
    // The background work meets the shortage too.
    std::thread::sleep(Duration::from_millis(2500));
    let table = &server.columnar_tables()[0];
    assert_eq!((table.rows, &table.refusal), (12_000, &None));
    FREE_BYTES.store(1 << 40, Ordering::Relaxed);
    assert!(check(session, SUM).contains("segments"));
}
