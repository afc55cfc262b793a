//! The effects of settings, and of the options of roles and databases, that show only on real connections.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use futures::SinkExt;
use tokio_postgres::{Client, Config, NoTls};

use crate::harness::tier::Tier;
use crate::harness::{self, connect, state};

/// A server that asks for passwords and logs to a file.
struct Server {
    tier: Tier,
    directory: tempfile::TempDir,
}

impl Server {
    /// Starts it, and runs statements as the superuser, whose client is returned.
    async fn start(setup: &str) -> (Server, Client) {
        Self::with_log_format("text", setup).await
    }

    async fn with_log_format(format: &str, setup: &str) -> (Server, Client) {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let child = Command::new(harness::binary())
            .args(["dev", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--memory", "256MiB"])
            .args(["--require-password", "--data-dir"])
            .arg(directory.path().join("data"))
            .env("ALLUVIUM_INITIAL_PASSWORD", harness::PASSWORD)
            .env("ALLUVIUM_LOG", "warn,statements=info")
            .env("ALLUVIUM_LOG_FORMAT", format)
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(directory.path().join("log")).expect("a new file"))
            .spawn()
            .expect("the program starts");
        let server = Server { tier: Tier::of(child, "dev"), directory };
        let admin = connect(&server.config("postgres", "postgres")).await;
        run(&admin, &format!("CREATE USER app PASSWORD '{}'; {setup}", harness::PASSWORD)).await;
        (server, admin)
    }

    fn config(&self, user: &str, database: &str) -> Config {
        let mut config = harness::config(self.tier.address("psql"));
        config.user(user).dbname(database);
        config
    }

    /// The log, once it contains a text.
    async fn log_with(&self, text: &str) -> String {
        let read = || std::fs::read_to_string(self.directory.path().join("log")).expect("the log is text");
        eventually(text, async || read().contains(text)).await;
        read()
    }
}

async fn run(client: &Client, statements: &str) {
    client.batch_execute(statements).await.unwrap_or_else(|error| panic!("{statements}: {error:?}"));
}

async fn value(client: &Client, expression: &str) -> String {
    client.query_one(&format!("SELECT ({expression})::text"), &[]).await.expect(expression).get(0)
}

async fn refusal(config: &Config) -> String {
    state(config.connect(NoTls).await.map(drop))
}

async fn eventually(what: &str, condition: impl AsyncFn() -> bool) {
    let begun = Instant::now();
    while !condition().await {
        assert!(begun.elapsed() < Duration::from_secs(60), "timed out waiting for: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn logins_obey_the_options_of_roles_and_databases() {
    let (server, admin) = Server::start("CREATE DATABASE d").await;
    let app = server.config("app", "d");
    let first = connect(&app).await;
    for (option, closed, open, refused) in [
        ("ROLE app VALID UNTIL", "'2001-01-01'", "'2999-01-01'", "28P01"),
        ("ROLE app VALID UNTIL", "'-infinity'", "'infinity'", "28P01"),
        ("ROLE app CONNECTION LIMIT", "1", "2", "53300"),
        ("DATABASE d CONNECTION LIMIT", "1", "2", "53300"),
        ("DATABASE d ALLOW_CONNECTIONS", "false", "true", "55000"),
    ] {
        run(&admin, &format!("ALTER {option} {closed}")).await;
        assert_eq!(refusal(&app).await, refused, "{option} {closed}");
        run(&admin, &format!("ALTER {option} {open}")).await;
        let second = connect(&app).await;
        let process = value(&second, "pg_backend_pid()").await;
        assert_eq!(value(&admin, &format!("pg_terminate_backend({process}, 60000)")).await, "true");
    }
    let seen = "SELECT (count(*), count(client_addr), count(state)) FROM pg_stat_activity";
    assert_eq!(value(&first, seen).await, "(2,1,1)");

    run(&admin, "ALTER DATABASE d CONNECTION LIMIT 0").await;
    let superuser = connect(&server.config("postgres", "d")).await;
    run(&superuser, "CREATE TABLE t AS SELECT generate_series(1, 2000) a").await;
    assert_eq!(value(&admin, "pg_database_size('d') > pg_database_size('postgres')").await, "true");
    run(&admin, "DROP DATABASE d WITH (FORCE)").await;
    assert!(first.batch_execute("SELECT 1").await.is_err());
}

#[tokio::test]
async fn a_template_is_copied() {
    let (server, admin) = Server::start("").await;
    let template = connect(&server.config("postgres", "template1")).await;
    run(&template, "REVOKE ALL ON SCHEMA public FROM PUBLIC; CREATE EXTENSION hstore").await;
    run(&admin, "CREATE DATABASE copied").await;
    let app = connect(&server.config("app", "copied")).await;
    let copied = "SELECT (has_schema_privilege('public', 'usage'), count(*)) FROM pg_extension";
    assert_eq!(value(&app, copied).await, "(f,2)");
    run(&template, "CREATE TABLE t (a serial UNIQUE, b text); INSERT INTO t (b) VALUES (repeat('long', 9000))").await;
    run(&admin, "CREATE DATABASE d").await;
    // The copy has the same OIDs, but its own rows, sequences and locks.
    run(&template, "BEGIN; TRUNCATE t RESTART IDENTITY").await;
    let copy = connect(&server.config("postgres", "d")).await;
    run(&copy, "SET lock_timeout = '5s'; INSERT INTO t (b) VALUES ('x')").await;
    run(&template, "COMMIT").await;
    assert_eq!(value(&copy, "SELECT (count(*), min(a) < max(a), sum(length(b))) FROM t").await, "(2,t,36001)");
    assert_eq!(state(copy.batch_execute("INSERT INTO t VALUES (1)").await), "23505");
    run(&admin, "CREATE DATABASE e TEMPLATE template0").await;
    assert_eq!(value(&connect(&server.config("postgres", "e")).await, "to_regclass('t') IS NULL").await, "true");
}

#[tokio::test]
async fn defaults_of_a_session_take_effect() {
    let setup = r#"CREATE SCHEMA "A" AUTHORIZATION app; CREATE SCHEMA "B" AUTHORIZATION app;
        ALTER ROLE app SET search_path = "A"; ALTER ROLE app SET lock_timeout = 10; ALTER ROLE app SET app.tenant = 7;
        SELECT pg_advisory_lock(1)"#;
    let (server, _admin) = Server::start(setup).await;
    let mut config = server.config("app", "postgres");
    let app = connect(config.options("-c statement_timeout=60s")).await;
    assert_eq!(state(app.batch_execute("SELECT pg_advisory_lock(1)").await), "55P03");
    run(&app, "SET app.tenant = 8; RESET ALL").await;
    assert_eq!(value(&app, "current_schema() || current_setting('app.tenant')").await, "A7");
    run(&app, "BEGIN; SAVEPOINT s; SET lock_timeout = 0; ROLLBACK TO s").await;
    assert_eq!(state(app.batch_execute("SELECT pg_advisory_lock(1)").await), "55P03");

    let other = connect(config.options(r#"-c search_path="B""#)).await;
    assert_eq!(value(&other, "current_schema()").await, "B");
    assert_eq!(refusal(config.options("-c log_statement=none")).await, "42501");
    assert_eq!(refusal(config.options("-c transaction_read_only=on")).await, "0A000");
}

#[tokio::test]
async fn the_most_specific_stored_default_applies() {
    let (server, admin) = Server::start("ALTER ROLE app IN DATABASE template1 SET work_mem = 999").await;
    let levels = [
        ("ROLE app IN DATABASE postgres", "database user"),
        ("ROLE app", "user"),
        ("ROLE ALL IN DATABASE postgres", "database"),
        ("ROLE ALL", "global"),
        ("SYSTEM", "configuration file"),
    ];
    for ((level, _), size) in levels.into_iter().zip(1000..) {
        run(&admin, &format!("ALTER {level} SET work_mem = {size}")).await;
    }
    for ((level, source), size) in levels.into_iter().zip(1000..) {
        let app = connect(&server.config("app", "postgres")).await;
        let shown = value(&app, "SELECT setting || ' ' || source FROM pg_settings WHERE name = 'work_mem'").await;
        assert_eq!(shown, format!("{size} {source}"));
        run(&admin, &format!("ALTER {level} RESET ALL")).await;
    }

    run(&admin, "CREATE DATABASE doomed").await;
    let app = connect(&server.config("app", "postgres")).await;
    run(&app, "BEGIN; ALTER ROLE app IN DATABASE doomed SET work_mem = 999").await;
    run(&admin, "SET lock_timeout = 10; ALTER DATABASE doomed CONNECTION LIMIT 5").await;
    assert_eq!(state(admin.batch_execute("DROP DATABASE doomed").await), "55P03");
}

#[tokio::test]
async fn timeouts_take_effect() {
    let (server, one) = Server::start("CREATE TABLE t (a int)").await;
    let config = server.config("postgres", "postgres");
    for idle in [
        "SET idle_session_timeout = 10",
        "SET idle_in_transaction_session_timeout = 10; BEGIN",
        "SET transaction_timeout = 200; BEGIN",
    ] {
        let client = connect(&config).await;
        run(&client, idle).await;
        eventually(idle, async || client.is_closed()).await;
    }

    // Neither session looks for the deadlock before the lock timeout ends it.
    let two = connect(&config).await;
    run(&one, "SET deadlock_timeout = '1h'; BEGIN; SELECT pg_advisory_xact_lock(1)").await;
    run(&two, "SET deadlock_timeout = '1h'; SELECT pg_advisory_lock(2)").await;
    let (waited, ()) = tokio::join!(one.batch_execute("SELECT pg_advisory_lock(2)"), async {
        let waiters = "SELECT count(*) FROM pg_locks WHERE NOT granted";
        eventually(waiters, async || value(&two, waiters).await == "1").await;
        assert_eq!(state(two.batch_execute("SET lock_timeout = 200; SELECT pg_advisory_lock(1)").await), "55P03");
        run(&two, "SELECT pg_advisory_unlock(2)").await;
    });
    waited.expect("the lock is granted");

    let copy = two.prepare("COPY t FROM STDIN").await.expect("a valid statement");
    run(&two, "SET statement_timeout = 200").await;
    let copied = async {
        let mut sink = std::pin::pin!(two.copy_in::<_, &[u8]>(&copy).await?);
        sink.send(b"1\n".as_slice()).await?;
        run(&one, "ROLLBACK; SELECT pg_sleep(1)").await;
        sink.finish().await
    };
    assert_eq!(state(copied.await), "57014");
}

#[tokio::test]
async fn long_lock_waits_are_logged() {
    let (server, holder) = Server::start("SELECT pg_advisory_lock(1)").await;
    let waiter = connect(&server.config("postgres", "postgres")).await;
    run(&waiter, "SET log_lock_waits = on").await;
    let pid: i32 = holder.query_one("SELECT pg_backend_pid()", &[]).await.expect("it runs").get(0);
    tokio::join!(run(&waiter, "SELECT pg_advisory_lock(1)"), async {
        server.log_with("still waiting for ExclusiveLock on advisory lock [").await;
        server.log_with(&format!(" ms; blocked by process {pid}")).await;
        run(&holder, "SELECT pg_advisory_unlock(1)").await;
    });
    server.log_with("acquired ExclusiveLock on advisory lock [").await;
}

#[tokio::test]
async fn statements_are_logged_without_passwords() {
    let (server, admin) = Server::start("SET log_statement = ddl").await;
    run(&admin, "CREATE TABLE t (a text); INSERT INTO t VALUES ('unlogged')").await;
    run(&admin, "SET log_statement = mod; SELECT 'unlogged'").await;
    for _ in 0..5 {
        run(&admin, "INSERT INTO t VALUES ('cached')").await;
    }
    admin.execute("DELETE FROM t WHERE a = $1", &[&"unlogged"]).await.expect("a valid statement");
    run(&admin, "RESET ALL; SET log_min_duration_statement = '1h'; SET log_duration = on").await;
    run(&admin, "SELECT 'unlogged'").await;
    server.log_with("duration: ").await;
    run(&admin, "RESET ALL; SET log_min_duration_statement = 10; SET log_min_error_statement = error").await;
    run(&admin, "SELECT pg_sleep(0.02)").await;
    admin.execute("SELECT pg_sleep(0.03)", &[]).await.expect("a valid statement");
    assert_eq!(state(admin.batch_execute("SELECT 1 / 0").await), "22012");
    run(&admin, "SET log_statement = 'all'; SET log_min_duration_statement = 0").await;
    run(&admin, "ALTER ROLE app PASSWORD E'unlogged'; DO $$ BEGIN ALTER ROLE app PASSWORD 'unlogged'; END $$").await;
    assert_eq!(state(admin.batch_execute("ALTER ROLE app PASSWORD 'unlogged").await), "42601");
    for statement in ["SET log_min_messages = fatal", "SELECT 'unlogged'", "RESET log_min_messages"] {
        run(&admin, statement).await;
    }
    run(&admin, "SELECT 'last'").await;

    let log = server.log_with("'last'").await;
    for (event, text, times) in [
        ("statement pid", "CREATE TABLE t", 1),
        ("statement pid", "'cached'", 5),
        ("statement pid", "DELETE FROM t", 1),
        ("statement pid", "ALTER ROLE app PASSWORD $1", 1),
        ("ms (query)", "pg_sleep(0.02)", 1),
        ("ms (execute)", "pg_sleep(0.03)", 1),
        ("division by zero", "SELECT 1 / 0", 1),
        ("error 42601", "ALTER ROLE", 1),
        ("", "unlogged", 0),
    ] {
        let found = log.lines().filter(|line| line.contains(event) && line.contains(text)).count();
        assert_eq!(found, times, "{event} {text}:\n{log}");
    }
}

#[tokio::test]
async fn the_query_of_a_named_portal_is_logged_once() {
    let (server, mut admin) = Server::start("SET log_statement = 'all'").await;
    let transaction = admin.transaction().await.expect("a transaction");
    let portal = transaction.bind("SELECT 'in parts' FROM generate_series(1, 3)", &[]).await.expect("a valid query");
    for _ in 0..2 {
        transaction.query_portal(&portal, 2).await.expect("some rows");
    }
    transaction.batch_execute("SELECT 'last'").await.expect("a valid query");
    let log = server.log_with("'last'").await;
    assert_eq!(log.lines().filter(|line| line.contains("'in parts'")).count(), 1, "{log}");
}

#[tokio::test]
async fn the_log_has_the_format_of_postgres_on_request() {
    let setup = "ALTER ROLE app SET log_connections = on; ALTER ROLE app SET log_disconnections = on; \
        ALTER ROLE app SET log_min_duration_statement = 0; ALTER ROLE app SET log_statement = ddl";
    let (server, _admin) = Server::with_log_format("postgres", setup).await;
    assert!(server.config("app", "postgres").password("wrong").connect(NoTls).await.is_err());
    let app = connect(&server.config("app", "postgres")).await;
    run(&app, "CREATE TEMP TABLE once (a int);").await;
    run(&app, "SELECT 'one\ntwo'").await;
    app.execute("SELECT $1::text", &[&"unlogged"]).await.expect("a valid statement");
    let raise = "DO $$ BEGIN RAISE 'failed' USING DETAIL = 'Why.', HINT = 'How.'; END $$";
    assert_eq!(state(app.batch_execute(raise).await), "P0001");
    assert_eq!(state(app.batch_execute("ALTER ROLE app PASSWORD 'unlogged").await), "42601");
    drop(app);

    let log = server.log_with("app@postgres LOG:  disconnection: session time: 0:").await;
    for expected in [
        "[0] app@postgres FATAL:  password authentication failed",
        "LOG:  connection authorized: user=app database=postgres\n",
        "statement: CREATE TEMP TABLE once",
        " ms  statement: SELECT 'one\n\ttwo'\n",
        " ms  execute <unnamed>: SELECT $1::text\n",
        "ERROR:  failed\n",
        "DETAIL:  Why.\n",
        "HINT:  How.\n",
        "CONTEXT:  PL/pgSQL function",
        "STATEMENT:  DO $$",
        "ERROR:  error 42601\n",
    ] {
        assert_eq!(log.matches(expected).count(), 1, "{expected}:\n{log}");
    }
    assert!(!log.contains("unlogged"), "{log}");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_keepalive_timer_follows_its_setting() {
    let (_server, admin) = Server::start("SET tcp_keepalives_idle = 30000").await;
    let ports = admin.query_one("SELECT inet_server_port(), inet_client_port()", &[]).await.expect("one row");
    let ends = format!(":{:04X} 0100007F:{:04X}", ports.get::<_, i32>(0), ports.get::<_, i32>(1));
    // The sixth column is the kind of timer, 2 for keepalive, and the time left in hundredths of a second.
    let left_s = || {
        let sockets = std::fs::read_to_string("/proc/net/tcp").ok()?;
        let timer = sockets.lines().find(|line| line.contains(&ends))?.split_whitespace().nth(5)?;
        u64::from_str_radix(timer.strip_prefix("02:")?, 16).ok().map(|left| left / 100)
    };
    eventually("the timer", async || left_s().is_some_and(|left| (29_000..=30_000).contains(&left))).await;
}

#[tokio::test]
async fn a_loaded_table_is_analyzed_without_a_statement() {
    let (_server, admin) = Server::start("CREATE TABLE loaded AS SELECT generate_series(1, 5000) AS n").await;
    let analyzed = "SELECT reltuples = 5000 FROM pg_class WHERE relname = 'loaded'";
    let counted = "SELECT autoanalyze_count FROM pg_stat_user_tables";
    eventually("automatic ANALYZE", async || value(&admin, counted).await == "1").await;
    // The run is counted at its commit, and its statistics show once that is durable.
    eventually("its statistics", async || value(&admin, analyzed).await == "true").await;
}

#[tokio::test]
async fn the_live_rows_after_analyze_are_those_that_it_has_counted() {
    let load = "CREATE TABLE counted (id int PRIMARY KEY, v int); INSERT INTO counted SELECT g, g FROM generate_series(1, 1000) g";
    let (_server, admin) = Server::start(load).await;
    for statement in ["DELETE FROM counted WHERE id > 990", "ANALYZE counted"] {
        admin.batch_execute(statement).await.expect(statement);
    }
    assert_eq!(value(&admin, "SELECT n_live_tup FROM pg_stat_user_tables").await, "990");
}
