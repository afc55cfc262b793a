//! [`Load`]: a writer on each side at all times, which overrides the read-only default and commits asynchronously.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio_postgres::{Config, NoTls};

use super::Move;
use crate::harness::{config, wait_for};

/// The keys of the acknowledged orders, with the servers that took them.
type Orders = Arc<Mutex<Vec<(SocketAddr, i64)>>>;

pub(super) struct Load {
    runtime: Runtime,
    orders: Orders,
}

impl Load {
    /// Starts the writer of the source.
    pub fn start(import: &Move) -> Load {
        let load = Load { runtime: Runtime::new().expect("a runtime"), orders: Orders::default() };
        load.add_writer(import.source, "postgres");
        load.wait_for_writes(import.source);
        load
    }

    pub fn add_writer(&self, address: SocketAddr, database: &str) {
        let mut config = config(address);
        let orders = self.orders.clone();
        config.user("shop").dbname(database);
        self.runtime.spawn(async move {
            loop {
                // Refusals and lost connections are expected.
                let _ = write(&config, address, &orders).await;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        });
    }

    /// Waits until a server has acknowledged some more orders.
    #[track_caller]
    pub fn wait_for_writes(&self, address: SocketAddr) {
        let count = || self.orders.lock().iter().filter(|(server, _)| *server == address).count();
        let before = count();
        wait_for("acknowledged writes", || count() >= before + 5);
    }

    /// Stops the writers, and checks that every acknowledged order is in each table once.
    #[track_caller]
    pub fn check(self, query: impl Fn(&str) -> String) {
        drop(self.runtime);
        let keys: Vec<String> = self.orders.lock().iter().map(|(_, key)| key.to_string()).collect();
        for table in ["orders", "audit", "recent"] {
            let found =
                query(&format!("SELECT count(*), count(DISTINCT id) FROM {table} WHERE id IN ({})", keys.join(",")));
            assert_eq!(found, format!("{0}|{0}", keys.len()), "{table}");
        }
        assert_eq!(query("SELECT count(*) = count(DISTINCT number) FROM recent"), "t", "a sequence has gone back");
    }
}

async fn write(config: &Config, address: SocketAddr, orders: &Orders) -> Result<(), tokio_postgres::Error> {
    let (client, connection) = config.connect(NoTls).await?;
    tokio::spawn(connection);
    loop {
        match client.query_one("INSERT INTO orders (customer) VALUES (2) RETURNING id", &[]).await {
            Ok(row) => orders.lock().push((address, row.get(0))),
            Err(error) if client.is_closed() => return Err(error),
            Err(_) => {}
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
