//! The builds of missing order indexes, with rounds and a clock that the tests advance.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_catalog::{POSTGRES_DATABASE_OID, Table};
use alluvium_session::testing::{connect, query};
use alluvium_session::{Server, Session};

use super::server_with_clock;
use crate::{MaintenanceService, OrderIndexBuilder};

/// A server with a table as version 0.4.0 created it, which has no order index.
struct World {
    hours: Arc<AtomicI64>,
    server: Arc<Server>,
    builder: OrderIndexBuilder,
    session: Session,
}

impl World {
    fn new() -> Self {
        let hours = Arc::new(AtomicI64::new(0));
        let read = hours.clone();
        let server = server_with_clock(Arc::new(move || read.load(Ordering::Relaxed) * 3_600_000_000));
        let mut world =
            Self { hours, builder: OrderIndexBuilder::new(server.clone()), session: connect(&server), server };
        assert_eq!(world.run(r#"CREATE TABLE t (id text COLLATE "en-x-icu" PRIMARY KEY)"#), "CREATE TABLE");
        let mut table = world.table();
        table.indexes.clear();
        world.session.runner().unwrap().with_ddl(|context| alluvium_ddl::testing::put_table(context, table)).unwrap();
        world.session.end_statement_group().unwrap();
        assert_eq!(world.run("INSERT INTO t VALUES ('B'), ('a')"), "INSERT 0 2");
        assert!(!world.has_index());
        world
    }

    fn run(&mut self, text: &str) -> String {
        query(&mut self.session, text)
    }

    fn table(&self) -> Table {
        let catalog = self.server.catalogs.committed(POSTGRES_DATABASE_OID).unwrap();
        Table::clone(catalog.tables().find(|table| table.name == "t").unwrap())
    }

    fn has_index(&self) -> bool {
        self.table().order_indexes().any(|index| index.is_usable())
    }

    /// Runs a round an hour later, and returns whether it has attempted a step.
    fn attempts_later(&self) -> bool {
        self.hours.fetch_add(1, Ordering::Relaxed);
        self.builder.run_round()
    }
}

#[test]
fn nothing_is_built_under_a_size_limit() {
    let world = World::new();
    MaintenanceService::set_size_limited(&world.server, true);
    assert!(!world.attempts_later());
    MaintenanceService::set_size_limited(&world.server, false);
    assert!(world.attempts_later());
    assert!(world.has_index());
}

#[test]
fn the_pause_after_failures_grows_to_an_hour_at_most() {
    let mut world = World::new();
    assert_eq!(world.run("BEGIN; LOCK t"), "LOCK TABLE");
    for _ in 0..20 {
        assert!(world.attempts_later());
        assert!(!world.builder.run_round());
    }
    assert_eq!(world.run("COMMIT"), "COMMIT");
    assert!(world.attempts_later());
    assert!(world.has_index());
}

#[test]
fn a_table_with_too_long_a_key_is_left_to_reindex() {
    let mut world = World::new();
    assert_eq!(world.run("INSERT INTO t VALUES (repeat('Ab', 300000))"), "INSERT 0 1");
    assert!(world.attempts_later());
    assert!(!world.attempts_later());
    assert_eq!(world.run("REINDEX TABLE t"), "REINDEX");
    assert_eq!(world.run("REINDEX INDEX t_pkey"), "54000");
    assert_eq!(world.run("DELETE FROM t WHERE length(id) > 1"), "DELETE 1");
    assert_eq!(world.run("REINDEX INDEX t_pkey"), "REINDEX");
    assert!(world.has_index());
    assert_eq!(world.run("SET enable_sort = off; SELECT id FROM t ORDER BY id"), "a B SELECT 2");
}
