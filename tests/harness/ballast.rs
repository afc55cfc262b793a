//! A table larger than the smallest compute's memory, and a client that knows every value in it: a stale page is a wrong answer.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use alluvium_storage::testing::Random;
use tokio_postgres::Client;

use super::writers::config;

/// Rows of 1,500 bytes: 5,000 pages, where a compute of 64 MiB has room for 4,600.
const ROWS: usize = 20_000;

/// The client.
pub struct Ballast {
    client: Client,
    values: Vec<i64>,
    random: Random,
}

async fn connect(address: SocketAddr) -> Client {
    let client = super::connect(&config(address)).await;
    client.batch_execute("SET alluvium.columnar = off").await.expect("the setting exists");
    client
}

impl Ballast {
    /// Creates the table.
    pub async fn load(address: SocketAddr) -> Ballast {
        let client = connect(address).await;
        let load = format!(
            "CREATE TABLE ballast (id bigint PRIMARY KEY, value bigint NOT NULL, padding text);
             INSERT INTO ballast SELECT i, 0, repeat(md5(i::text), 47) FROM generate_series(0, {}) AS i",
            ROWS - 1
        );
        client.batch_execute(&load).await.expect("the table is loaded");
        Ballast { client, values: vec![0; ROWS], random: Random(29) }
    }

    /// Continues at another compute, or a restarted one.
    pub async fn reconnect(&mut self, address: SocketAddr) {
        self.client = connect(address).await;
    }

    /// Changes random rows, each after a check of its value. Returns the duration of the longest statement.
    pub async fn change(&mut self, rows: usize) -> Duration {
        let mut longest = Duration::ZERO;
        for _ in 0..rows {
            let id = self.random.below(ROWS as u64) as usize;
            let began = Instant::now();
            let update = format!("UPDATE ballast SET value = value + 1 WHERE id = {id} RETURNING value");
            let row = self.client.query_one(&update, &[]).await.expect("a fault of a cache is not an error");
            self.values[id] += 1;
            assert_eq!(row.get::<_, i64>(0), self.values[id], "row {id}");
            longest = longest.max(began.elapsed());
        }
        longest
    }

    /// Checks all rows, which replaces everything in the compute's memory.
    pub async fn check(&self) {
        self.check_with(&self.client).await;
    }

    /// The same at a replica, once it has applied what the primary has committed.
    pub async fn check_at(&self, replica: SocketAddr) {
        let lsn = self.client.query_one("SELECT pg_current_wal_lsn()::text", &[]).await.expect("the primary answers");
        let client = connect(replica).await;
        let wait = format!("SET alluvium.read_after = '{}'", lsn.get::<_, String>(0));
        client.batch_execute(&wait).await.expect("the replica catches up");
        self.check_with(&client).await;
    }

    async fn check_with(&self, client: &Client) {
        let rows = client.query("SELECT id, value FROM ballast WHERE value > 0 ORDER BY id", &[]).await;
        let found: Vec<(i64, i64)> = rows.expect("it is readable").iter().map(|row| (row.get(0), row.get(1))).collect();
        assert_eq!(found, (0..).zip(self.values.iter().copied()).filter(|(_, value)| *value > 0).collect::<Vec<_>>());
    }
}
