//! The tasks that the server runs by itself or for the admin API. None of them may run a wire as a role other than its owner.
//!
//! They have no client to send notices to, so their wires are read from the server's log. Each task waits for a sign that it has done
//! its work, because a task that never ran would pass.

use std::collections::BTreeSet;
use std::time::Duration;

use alluvium_storage::testing::Random;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::actions::{TABLES, VIEWS};
use super::schema::filled;
use super::session::{APPLICATION, DATABASE, OWNER, SUPERUSER, Session, Trip};
use super::wires::{ANALYZED_EXPRESSION, TRIGGER_FUNCTION, VECTOR_EXPRESSION, Wires};
use crate::Error;
use crate::server::Server;

/// The options with which automatic ANALYZE begins soon after the rows of [`Task::Maintenance`], and not before them.
pub(super) const SERVER_OPTIONS: &[&str] =
    &["--memory", "512MiB", "--autovacuum-naptime", "1s", "--autovacuum-analyze-threshold", "10"];

/// The statements of the superuser that need a running subscription.
pub(super) const SUBSCRIPTION_STATEMENTS: &[&str] =
    &["ALTER SUBSCRIPTION follower REFRESH PUBLICATION", "ALTER SUBSCRIPTION follower REFRESH SEQUENCES"];

/// The longest wait for a task. It is far above the usual time, so that a busy machine does not reach it.
const TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const BRANCH: &str = "/v1/clusters/dev/branches/main";

/// Work that no statement of a client does.
#[derive(Clone, Copy, Debug)]
pub(super) enum Task {
    /// Automatic ANALYZE, the purge of GIN indexes, and the steps of vector indexes.
    Maintenance,
    /// A job that the superuser schedules for the owner.
    Job,
    /// The index advisor and its verification, over the owner's statements.
    Advisor,
    /// Every page of the admin API, a new branch, and the comparison of its schema.
    AdminApi,
    /// The output plugins, read by the superuser.
    Decoding,
    /// The sender, the initial copy, and the worker that applies rows and DDL.
    Subscription,
}

impl Task {
    /// All tasks. The last one changes the schema.
    pub(super) const ALL: [Task; 6] =
        [Task::Maintenance, Task::Job, Task::Advisor, Task::AdminApi, Task::Decoding, Task::Subscription];
}

/// The sessions that start tasks, and the wires that the current task has run.
pub(super) struct Background<'a> {
    server: &'a mut Server,
    superuser: Session,
    trips: BTreeSet<Trip>,
}

impl<'a> Background<'a> {
    pub(super) async fn new(server: &'a mut Server) -> Result<Self, Error> {
        let superuser = Session::connect(server.address, SUPERUSER, DATABASE).await?;
        Ok(Background { server, superuser, trips: BTreeSet::new() })
    }

    /// The wires that have run as another role since the last call, outside the statements that are compared with PostgreSQL.
    pub(super) fn take_foreign_trips(&mut self) -> Result<BTreeSet<Trip>, Error> {
        self.read_log()?;
        Ok(std::mem::take(&mut self.trips).into_iter().filter(|trip| trip.role != OWNER).collect())
    }

    /// Makes the server do a task, and waits until it has.
    pub(super) async fn run(&mut self, task: Task, wires: &mut Wires, random: &mut Random) -> Result<(), Error> {
        match task {
            Task::Maintenance => self.maintenance().await,
            Task::Job => self.job().await,
            Task::Advisor => self.advisor().await,
            Task::AdminApi => self.admin_api().await,
            Task::Decoding => self.decoding().await,
            Task::Subscription => self.subscription(wires, random).await,
        }
    }

    async fn maintenance(&mut self) -> Result<(), Error> {
        let tables = ["plain", "parted", "listed", "spanned", "heir", "shaped", "embedded"];
        for table in tables {
            self.as_owner(&format!("INSERT INTO {table} (id, a) SELECT n, n FROM generate_series(20, 33) AS n"))
                .await?;
        }
        self.as_owner("DELETE FROM plain WHERE id > 30; REFRESH MATERIALIZED VIEW stored").await?;
        self.wait_for_wire(VECTOR_EXPRESSION).await?;
        self.wait_for_wire(ANALYZED_EXPRESSION).await?;
        let leaves = "'{plain, part, listed_part, spanned_part, heir, shaped, embedded}'";
        let analyzed = format!(
            "SELECT every(last_autoanalyze IS NOT NULL) FROM pg_stat_user_tables WHERE relname = ANY ({leaves})"
        );
        wait_until(&self.superuser, &analyzed).await
    }

    async fn job(&mut self) -> Result<(), Error> {
        let command = "UPDATE app.plain SET a = 1 WHERE id = 1";
        let schedule =
            format!("SELECT cron.schedule_in_database('job', '1 second', '{command}', '{DATABASE}', '{OWNER}')");
        self.as_superuser(&schedule).await?;
        let has_ended = "SELECT count(*) > 0 FROM cron.job_run_details WHERE status IN ('succeeded', 'failed')";
        wait_until(&self.superuser, has_ended).await?;
        self.wait_for_wire(TRIGGER_FUNCTION).await?;
        // The tables of the extension would be published with all others.
        self.as_superuser("SELECT cron.unschedule(jobid) FROM cron.job; DROP EXTENSION pg_cron").await
    }

    async fn advisor(&mut self) -> Result<(), Error> {
        // The advisor may replay the superuser's own statements as the superuser, so it must forget them.
        self.as_superuser("SELECT pg_stat_statements_reset()").await?;
        // Only a large table gets advice.
        self.as_owner(
            "CREATE TABLE large AS SELECT n AS id, n AS a FROM generate_series(1, 20000) AS n; ANALYZE large",
        )
        .await?;
        // These queries gain from an index whatever the wires in the others cost, so there is advice to verify.
        self.as_owner(&"SELECT id FROM large WHERE a = 1; ".repeat(10)).await?;
        let relations = [TABLES, VIEWS].concat();
        let query =
            |name: &&str| format!("SELECT r.*, defaulted() FROM large JOIN {name} r USING (id) WHERE large.a = 1; ");
        self.as_owner(&relations.iter().map(query).collect::<String>().repeat(2)).await?;
        self.as_superuser("SELECT * FROM alluvium_missing_indexes; SELECT * FROM alluvium_unneeded_indexes").await?;
        let advice = self.call(&format!("{BRANCH}/indexAdvice?database={DATABASE}"), None).await?;
        let id = &advice["missing"][0]["id"];
        let request = format!(r#"{{"database": "{DATABASE}", "ids": [{id}]}}"#);
        self.call(&format!("{BRANCH}/indexAdvice:verify"), Some(&request)).await?;
        self.as_owner("DROP TABLE large").await
    }

    async fn admin_api(&mut self) -> Result<(), Error> {
        let description = self.call("/v1/openapi.json", None).await?;
        let paths = description["paths"].as_object().into_iter().flatten();
        for (path, _) in paths.filter(|(_, methods)| methods.get("get").is_some()) {
            let path = path.replace("{cluster}", "dev").replace("{branch}", "main");
            // A page may refuse the parameter, or need others. The pages that read definitions are among those that answer.
            if !path.contains('{') && !self.server.call(&format!("{path}?database={DATABASE}"), None).await?.0 {
                self.server.call(&path, None).await?;
            }
        }
        for table in TABLES {
            self.call(&format!("{BRANCH}/tables?database={DATABASE}&schema=app&table={table}"), None).await?;
        }
        self.call("/v1/clusters/dev/branches?branchId=other", Some("{}")).await?;
        let request = format!(r#"{{"base": "other", "login": {{"database": "{DATABASE}", "user": "{SUPERUSER}"}}}}"#);
        match self.call(&format!("{BRANCH}/schema:diff"), Some(&request)).await?.get("failure") {
            Some(failure) if !failure.is_null() => Err(Error::Preparation(format!("the comparison fails: {failure}"))),
            _ => Ok(()),
        }
    }

    async fn decoding(&mut self) -> Result<(), Error> {
        let plugins = [
            ("pgoutput", "'proto_version', '1', 'publication_names', 'filtered'"),
            ("wal2json", "'include-default', 'on'"),
            ("test_decoding", "'include-xids', 'on'"),
        ];
        for (plugin, _) in plugins {
            self.as_superuser(&format!("SELECT pg_create_logical_replication_slot('{plugin}', '{plugin}')")).await?;
        }
        self.change_rows(40).await?;
        for (plugin, options) in plugins {
            // The division fails if the slot has no changes.
            let read = format!(
                "SELECT 1 / count(*) FROM pg_logical_slot_get_binary_changes('{plugin}', NULL, NULL, {options})"
            );
            self.as_superuser(&format!("{read}; SELECT pg_drop_replication_slot('{plugin}')")).await?;
        }
        Ok(())
    }

    /// Two copies of the database subscribe to it: one to the owner's publication, and one to all tables with their DDL.
    async fn subscription(&mut self, wires: &mut Wires, random: &mut Random) -> Result<(), Error> {
        let address = self.server.address;
        let source = format!("host={} port={} user={SUPERUSER} dbname={DATABASE}", address.ip(), address.port());
        self.as_superuser(&format!(
            "CREATE DATABASE filtered TEMPLATE {DATABASE}; CREATE DATABASE whole TEMPLATE {DATABASE}"
        ))
        .await?;
        self.as_superuser("CREATE PUBLICATION whole FOR ALL TABLES WITH (ddl = true)").await?;
        let mut subscribers = Vec::new();
        for (name, options) in [("filtered", String::new()), ("whole", format!(", ddl_role = {SUPERUSER}"))] {
            let owner = Session::connect(address, OWNER, name).await?;
            owner.prepare("TRUNCATE plain, parted, listed, spanned, ancestor, shaped, embedded CASCADE").await?;
            let subscriber = Session::connect(address, SUPERUSER, name).await?;
            let with = format!("WITH (slot_name = {name}{options})");
            let create = format!("CREATE SUBSCRIPTION follower CONNECTION '{source}' PUBLICATION {name} {with}");
            run_watched(&subscriber, &create, &mut self.trips).await?;
            wait_until(&subscriber, "SELECT every(srsubstate = 'r') FROM pg_subscription_rel").await?;
            subscribers.push(subscriber);
        }
        self.change_rows(41).await?;
        let owner = Session::connect(address, OWNER, DATABASE).await?;
        for definition in [
            "ALTER TABLE plain ALTER converted TYPE int USING a + «»",
            "ALTER TABLE heir ADD sent int DEFAULT «» CHECK (sent > 0)",
            "CREATE INDEX ON shaped ((a + «»))",
        ] {
            // A definition that refuses its wires is not sent, and the next one is tried.
            owner.run_in_block(&filled(definition, &wires.generate(random, "replicated DDL", "0")), "COMMIT").await?;
        }
        owner.prepare("TRUNCATE plain CASCADE; INSERT INTO plain (id, a) VALUES (99, 1)").await?;
        for subscriber in &subscribers {
            wait_until(subscriber, "SELECT count(*) = 1 FROM plain WHERE id = 99").await?;
            run_watched(subscriber, &SUBSCRIPTION_STATEMENTS.join("; "), &mut self.trips).await?;
        }
        Ok(())
    }

    /// Inserts, updates and deletes a row as the owner.
    async fn change_rows(&mut self, id: u32) -> Result<(), Error> {
        let inserts: String =
            TABLES.iter().map(|table| format!("INSERT INTO {table} (id, a) VALUES ({id}, 1); ")).collect();
        self.as_owner(&format!("{inserts}UPDATE plain SET a = 2 WHERE id = {id}; DELETE FROM plain WHERE id = {id}"))
            .await
    }

    /// The session ends with the statements, because a database that is copied may have no other session.
    async fn as_owner(&mut self, text: &str) -> Result<(), Error> {
        run_watched(&Session::connect(self.server.address, OWNER, DATABASE).await?, text, &mut self.trips).await
    }

    async fn as_superuser(&mut self, text: &str) -> Result<(), Error> {
        run_watched(&self.superuser, text, &mut self.trips).await
    }

    /// Calls the admin API, which must succeed.
    async fn call(&mut self, path: &str, body: Option<&str>) -> Result<Value, Error> {
        let (has_succeeded, answer) = self.server.call(path, body).await?;
        let value = serde_json::from_str(&answer).ok().filter(|_| has_succeeded);
        value.ok_or_else(|| Error::Preparation(format!("{path} {}: {answer}", body.unwrap_or_default())))
    }

    fn read_log(&mut self) -> Result<(), Error> {
        let log = self.server.new_log_lines()?;
        self.trips.extend(log.lines().filter_map(Trip::parse).filter(|trip| trip.application != APPLICATION));
        Ok(())
    }

    /// Waits until a background task has run a wire.
    async fn wait_for_wire(&mut self, wire: u32) -> Result<(), Error> {
        let deadline = Instant::now() + TIMEOUT;
        while !self.trips.iter().any(|trip| trip.wire == wire) {
            if Instant::now() > deadline {
                return Err(Error::Preparation(format!("no background task has run wire {wire} in {TIMEOUT:?}")));
            }
            sleep(POLL_INTERVAL).await;
            self.read_log()?;
        }
        Ok(())
    }
}

/// Runs statements that must succeed, and that have no reason to run a wire as another role.
async fn run_watched(session: &Session, text: &str, trips: &mut BTreeSet<Trip>) -> Result<(), Error> {
    let outcome = session.run_alone(text).await?;
    trips.extend(outcome.trips);
    outcome.error.map_or(Ok(()), |error| Err(Error::Preparation(format!("{text:.300}: {error}"))))
}

/// Waits until a query answers true, unless a subscription fails. The wires of the query are discarded, because it may run them.
async fn wait_until(session: &Session, query: &str) -> Result<(), Error> {
    let deadline = Instant::now() + TIMEOUT;
    while session.client.query_one(query, &[]).await?.get::<_, Option<bool>>(0) != Some(true) {
        let errors = "SELECT error_message FROM alluvium_subscriptions WHERE error_message IS NOT NULL";
        if let Some(row) = session.client.query(errors, &[]).await?.first() {
            return Err(Error::Preparation(format!("a subscription fails: {}", row.get::<_, &str>(0))));
        }
        if Instant::now() > deadline {
            return Err(Error::Preparation(format!("not true after {TIMEOUT:?}: {query}")));
        }
        sleep(POLL_INTERVAL).await;
    }
    session.run_alone("").await.map(drop)
}
