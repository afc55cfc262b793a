//! TPC-B as pgbench has it: one account, its teller and its branch change, and a line of history is written.

use std::time::Instant;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio_postgres::{Client, Error, Statement};

use crate::connection::connect;
use crate::driver::{Done, Workload};

/// Accounts and tellers of a branch.
const ACCOUNTS: i32 = 100_000;
const TELLERS: i32 = 10;

/// Runs against one server.
pub struct TpcB {
    /// The server.
    pub url: String,
    /// Branches.
    pub scale: i32,
}

/// Makes and fills pgbench's tables, which must not be there yet.
pub async fn load(client: &Client, scale: i32) -> Result<(), Error> {
    let tellers = scale * TELLERS;
    let accounts = i64::from(scale) * i64::from(ACCOUNTS);
    client
        .batch_execute(&format!(
            "CREATE TABLE pgbench_branches (bid int PRIMARY KEY, bbalance int, filler char(88));
            CREATE TABLE pgbench_tellers (tid int PRIMARY KEY, bid int, tbalance int, filler char(84));
            CREATE TABLE pgbench_accounts (aid int PRIMARY KEY, bid int, abalance int, filler char(84));
            CREATE TABLE pgbench_history (tid int, bid int, aid int, delta int, mtime timestamp, filler char(22));
            INSERT INTO pgbench_branches SELECT b, 0, '' FROM generate_series(1, {scale}) b;
            INSERT INTO pgbench_tellers SELECT t, (t - 1) / {TELLERS} + 1, 0, '' FROM generate_series(1, {tellers}) t;
            INSERT INTO pgbench_accounts SELECT a, (a - 1) / {ACCOUNTS} + 1, 0, '' FROM generate_series(1, {accounts}) a;
            ANALYZE"
        ))
        .await
}

/// A client with its prepared statements.
pub struct Session {
    client: Client,
    statements: [Statement; 5],
    random: SmallRng,
}

async fn prepare(client: &Client) -> Result<[Statement; 5], Error> {
    Ok([
        client.prepare("UPDATE pgbench_accounts SET abalance = abalance + $1 WHERE aid = $2").await?,
        client.prepare("SELECT abalance FROM pgbench_accounts WHERE aid = $1").await?,
        client.prepare("UPDATE pgbench_tellers SET tbalance = tbalance + $1 WHERE tid = $2").await?,
        client.prepare("UPDATE pgbench_branches SET bbalance = bbalance + $1 WHERE bid = $2").await?,
        client.prepare("INSERT INTO pgbench_history VALUES ($1, $2, $3, $4, now(), NULL)").await?,
    ])
}

impl Workload for TpcB {
    type Session = Session;

    fn kinds(&self) -> Vec<String> {
        vec!["transaction".to_owned()]
    }

    async fn open(&self, number: usize) -> Result<Session, Error> {
        let client = connect(&self.url).await?;
        let statements = prepare(&client).await?;
        Ok(Session { client, statements, random: SmallRng::seed_from_u64(number as u64) })
    }

    async fn work(&self, session: &mut Session) -> Result<Done, Error> {
        let Session { client, statements: [account, balance, teller, branch, history], random } = session;
        let aid = random.random_range(1..=self.scale * ACCOUNTS);
        let tid = random.random_range(1..=self.scale * TELLERS);
        let bid = random.random_range(1..=self.scale);
        let delta = random.random_range(-5000..=5000);
        #[expect(clippy::disallowed_methods, reason = "measures a server")]
        let begun = Instant::now();
        let transaction = client.transaction().await?;
        transaction.execute(account, &[&delta, &aid]).await?;
        transaction.query_one(balance, &[&aid]).await?;
        transaction.execute(teller, &[&delta, &tid]).await?;
        transaction.execute(branch, &[&delta, &bid]).await?;
        transaction.execute(history, &[&tid, &bid, &aid, &delta]).await?;
        transaction.commit().await?;
        Ok(Done { kind: 0, counts: true, took: begun.elapsed() })
    }

    async fn reopen(&self, session: &mut Session) -> Result<(), Error> {
        if session.client.is_closed() {
            session.client = connect(&self.url).await?;
            session.statements = prepare(&session.client).await?;
        }
        Ok(())
    }
}

/// Whether accounts, tellers and branches have changed by what the history says.
pub async fn check(client: &Client) -> Result<bool, Error> {
    let sums = "SELECT (SELECT sum(abalance) FROM pgbench_accounts) = (SELECT sum(tbalance) FROM pgbench_tellers)
        AND (SELECT sum(tbalance) FROM pgbench_tellers) = (SELECT sum(bbalance) FROM pgbench_branches)
        AND (SELECT sum(bbalance) FROM pgbench_branches) = (SELECT coalesce(sum(delta), 0) FROM pgbench_history)";
    Ok(client.query_one(sums, &[]).await?.get(0))
}
