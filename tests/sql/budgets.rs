//! Budgets of roles: each limit holds, and a role cannot leave it. `compute/budgets` tests the shares with a model clock.

use std::time::Duration;

use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls};

use crate::harness::tools::{client_program, succeeded};
use crate::harness::{Program, connect, state, wait_for};

const PATIENCE: Duration = Duration::from_secs(60);
const ENDLESS: &str = "DO 'BEGIN LOOP END LOOP; END'";

/// A server with the role `analyst`, and a session of its superuser.
struct Site {
    admin: Client,
    program: Program,
    _directory: tempfile::TempDir,
}

impl Site {
    async fn start(budget: &str) -> Site {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let program = Program::start(directory.path());
        let admin = program.connect().await;
        let definitions = "CREATE ROLE analyst LOGIN CREATEROLE; GRANT ALL ON SCHEMA public TO analyst;
            CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (0); GRANT ALL ON t TO analyst";
        run(&admin, &format!("{definitions}; ALTER ROLE analyst SET alluvium.budget_{budget}")).await;
        Site { admin, program, _directory: directory }
    }

    async fn analyst(&self) -> Client {
        connect(self.program.config().user("analyst")).await
    }

    /// Waits until a query has a row.
    async fn until(&self, source: &str) {
        let query = format!("SELECT 1 FROM {source}");
        let wait = async {
            while self.admin.query(&query, &[]).await.expect("a valid query").is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        within(source, wait).await;
    }

    async fn until_budget(&self, condition: &str) {
        self.until(&format!("alluvium_budgets WHERE rolname = 'analyst' AND {condition}")).await;
    }

    async fn cancel(&self, condition: &str) {
        run(&self.admin, &format!("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE {condition}")).await;
    }
}

async fn within<T>(what: &str, work: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, work).await.unwrap_or_else(|_| panic!("it hangs: {what}"))
}

async fn run(client: &Client, text: &str) {
    within(text, client.batch_execute(text)).await.unwrap_or_else(|error| panic!("{text}: {error:?}"));
}

/// Returns the SQLSTATE of a statement, which is 00000 if it succeeds.
async fn outcome(client: &Client, text: &str) -> String {
    let result = within(text, client.batch_execute(text)).await;
    if result.is_ok() { "00000".to_owned() } else { state(result) }
}

fn spawn(client: Client, text: &'static str) -> JoinHandle<String> {
    tokio::spawn(async move { outcome(&client, text).await })
}

#[tokio::test]
async fn a_role_cannot_change_its_budget() {
    let site = Site::start("time = '1h'").await;
    let grants = "CREATE ROLE manager LOGIN CREATEROLE; GRANT analyst TO manager WITH ADMIN OPTION;
        CREATE ROLE free LOGIN CREATEROLE; GRANT free TO analyst WITH ADMIN OPTION; ALTER DATABASE postgres OWNER TO analyst;
        GRANT ALL ON PARAMETER alluvium.budget_time TO analyst";
    run(&site.admin, grants).await;
    let analyst = site.analyst().await;
    run(&analyst, "CREATE ROLE child; ALTER ROLE child RESET ALL; ALTER ROLE analyst RESET ALL; RESET ALL").await;
    for attempt in [
        "SET alluvium.budget_time = 0",
        "RESET alluvium.budget_time",
        "SELECT set_config('ALLUVIUM.budget_time', '0', true)",
        "ALTER ROLE analyst SET alluvium.budget_cpu_weight = 1000",
        "ALTER ROLE analyst RESET \"Alluvium.Budget_Time\"",
        "ALTER ROLE analyst IN DATABASE postgres SET alluvium.budget_time = 0",
        "ALTER ROLE ALL IN DATABASE postgres SET alluvium.budget_time = 0",
        "ALTER ROLE ALL SET alluvium.budget_time = 0",
        "ALTER DATABASE postgres SET alluvium.budget_time = 0",
        "ALTER SYSTEM SET alluvium.budget_time = 0",
        "CREATE FUNCTION f() RETURNS int LANGUAGE sql SET alluvium.budget_time = 0 RETURN 1",
        "CREATE USER second",
        "SET ROLE free; CREATE USER second",
        "SET ROLE free; ALTER ROLE free PASSWORD 'known'",
        "ALTER ROLE child LOGIN",
        "ALTER ROLE child RESET alluvium.budget_time",
    ] {
        assert_eq!(outcome(&analyst, attempt).await, "42501", "{attempt}");
    }
    let login = site.program.config().user("analyst").options("-c alluvium.budget_time=0").connect(NoTls).await;
    assert_eq!(state(login.map(drop)), "42501");
    let dump = client_program("pg_dumpall", site.program.address).arg("--roles-only").output().unwrap();
    let dump = succeeded("pg_dumpall", dump);
    let budgets: Vec<_> = dump.lines().filter(|line| line.contains("budget_time\" TO '1h'")).collect();
    assert_eq!(budgets.len(), 2, "{dump}");
    run(&site.admin, &budgets.concat()).await;

    let manager = connect(site.program.config().user("manager")).await;
    for invalid in ["cpu_weight = 0", "cpu_weight = 10000", "active = -1", "memory = '1MB'"] {
        assert_eq!(outcome(&manager, &format!("ALTER ROLE analyst SET alluvium.budget_{invalid}")).await, "22023");
    }
    run(&manager, "ALTER ROLE analyst SET alluvium.budget_time = '2h'").await;
    let shown = "SELECT current_setting('alluvium.budget_time') || rolname FROM alluvium_budgets";
    assert_eq!(analyst.query_one(shown, &[]).await.unwrap().get::<_, String>(0), "2hanalyst");
}

#[tokio::test]
async fn no_work_outlasts_the_time_budget() {
    let site = Site::start("cpu_weight = 100").await;
    let definitions =
        "CREATE ROLE free; GRANT free TO analyst; CREATE EXTENSION pg_cron; GRANT USAGE ON SCHEMA cron TO analyst;
        CREATE FUNCTION nap() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS 'BEGIN PERFORM pg_sleep(600); END';
        CREATE CONSTRAINT TRIGGER nap AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION nap()";
    run(&site.admin, definitions).await;
    let analyst = site.analyst().await;
    run(&analyst, "SELECT cron.schedule('1 second', 'SELECT pg_sleep(600)')").await;
    let running = spawn(site.analyst().await, "SELECT pg_sleep(601)");
    site.until("pg_stat_activity WHERE query = 'SELECT pg_sleep(601)'").await;
    run(&site.admin, "ALTER ROLE analyst SET alluvium.budget_time = 200").await;
    assert_eq!(running.await.unwrap(), "57014");
    for attempt in [
        "SET ROLE free; SELECT pg_sleep(600)",
        "DO 'BEGIN LOOP BEGIN PERFORM pg_sleep(600); EXCEPTION WHEN query_canceled THEN END; END LOOP; END'",
        "DO 'BEGIN LOOP PERFORM pg_sleep(0.01); COMMIT; END LOOP; END'",
    ] {
        assert_eq!(outcome(&analyst, attempt).await, "57014", "{attempt}");
    }
    assert_eq!(state(within("a commit at Sync", analyst.execute("INSERT INTO t VALUES (1)", &[])).await), "57014");
    site.until("cron.job_run_details WHERE return_message ~ 'time budget'").await;
    site.until_budget("timeouts >= 6").await;
}

#[tokio::test]
async fn statements_queue_unless_another_role_waits_for_them() {
    let site = Site::start("active = 1").await;
    let holder = site.analyst().await;
    run(&holder, "BEGIN; UPDATE t SET v = 'held'").await;
    let blocked = spawn(site.analyst().await, "DO 'BEGIN UPDATE t SET v = 1; END'");
    site.until("pg_stat_activity WHERE wait_event_type = 'Lock'").await;
    let sleeping = spawn(site.analyst().await, "DO 'BEGIN PERFORM pg_sleep(600); END'");
    site.until("pg_stat_activity WHERE wait_event = 'PgSleep'").await;
    let queued = spawn(site.analyst().await, ENDLESS);
    site.until("pg_stat_activity WHERE wait_event = 'Budget'").await;
    site.cancel("wait_event = 'Budget'").await;
    assert_eq!(queued.await.unwrap(), "57014");

    let committing = spawn(holder, "DO 'BEGIN END'; COMMIT");
    site.until_budget("waiting = 1 AND queue_wait_time > 0").await;
    run(&site.admin, "UPDATE t SET v = 'urgent'").await;
    site.cancel("wait_event = 'PgSleep'").await;
    assert_eq!([committing.await, blocked.await, sleeping.await].map(Result::unwrap), ["00000", "00000", "57014"]);
}

#[tokio::test]
async fn the_sessions_of_a_role_share_its_memory() {
    let site = Site::start("memory = '64MB'").await;
    let hoard = "DO $$ DECLARE kept text[] := ARRAY(SELECT repeat('x', 100000) || n FROM generate_series(1, 400) n);
        BEGIN PERFORM pg_advisory_xact_lock(1); END $$";
    run(&site.admin, "SELECT pg_advisory_lock(1)").await;
    let first = spawn(site.analyst().await, hoard);
    site.until("pg_stat_activity WHERE wait_event = 'advisory'").await;
    let second = site.analyst().await;
    assert_eq!(outcome(&second, hoard).await, "53200");
    run(&site.admin, "SELECT pg_advisory_unlock(1)").await;
    assert_eq!(first.await.unwrap(), "00000");
    // The log caches what these transactions write, which must not count against later ones.
    for _ in 0..30 {
        run(
            &second,
            "INSERT INTO t SELECT (SELECT max(id) FROM t) + n, repeat('x', 1000) FROM generate_series(1, 1000) n",
        )
        .await;
    }
    run(&second, hoard).await;
    assert_eq!(outcome(&second, "SELECT length(repeat('x', 40000000))").await, "53200");
}

#[tokio::test]
async fn memory_that_outlives_a_transaction_counts() {
    let site = Site::start("memory = '16MB'").await;
    for keep in [
        "SELECT length(set_config('kept.value#', repeat('x', 1000000), false))".to_owned(),
        "DECLARE kept# CURSOR WITH HOLD FOR SELECT repeat('x', 1000) || n FROM generate_series(1, 500) n".to_owned(),
        format!("PREPARE kept# AS SELECT '{}'", "x".repeat(500_000)),
        format!("PREPARE kept# AS SELECT 1; SELECT /* {} */", "x".repeat(1_000_000)),
        format!("PREPARE kept# AS WITH unused AS (SELECT ARRAY[{}1]) SELECT", "1,".repeat(10_000)),
        "SELECT count(pg_advisory_lock(#, n)) FROM generate_series(1, 10000) n".to_owned(),
    ] {
        let analyst = site.analyst().await;
        let mut kept = 0;
        let refusal = loop {
            match outcome(&analyst, &keep.replace('#', &kept.to_string())).await {
                success if success == "00000" => kept += 1,
                error => break error,
            }
            assert!(kept < 50, "{keep:.20} is not refused");
        };
        assert_eq!(refusal, "53200");
        assert!(kept >= 2, "{keep:.20} is refused too early");
        run(&analyst, "DISCARD ALL").await;
        site.until_budget("memory_bytes < 2000000").await;
    }
}

#[tokio::test]
async fn short_statements_keep_nothing_beyond_the_budget() {
    let site = Site::start("memory = '64MB'").await;
    let analyst = site.analyst().await;
    for number in 0..30 {
        run(&analyst, &format!("SELECT length(set_config('kept.value{number}', repeat('x', 1000000), false))")).await;
    }
    run(&site.admin, "ALTER ROLE analyst SET alluvium.budget_memory = '16MB'").await;
    // A login brings the new budget to all sessions of the role.
    site.analyst().await;
    for keep in [
        "SET kept.small = 'x'",
        "SELECT set_config('kept.small', 'x', false)",
        "RESET kept.unknown",
        "PREPARE small AS SELECT 1",
        "DECLARE small CURSOR WITH HOLD FOR SELECT 1",
        "SELECT pg_advisory_lock(1)",
    ] {
        assert_eq!(outcome(&analyst, keep).await, "53200", "{keep}");
    }
    assert_eq!(crate::harness::state(analyst.prepare("SELECT 1").await), "53200");
}

#[tokio::test]
async fn a_role_cannot_leave_work_to_another_role() {
    let site = Site::start("time = '1h'").await;
    let definitions = "CREATE USER free IN ROLE pg_create_subscription; GRANT free TO analyst; CREATE EXTENSION pg_cron;
        GRANT CREATE ON DATABASE postgres TO free; GRANT USAGE ON SCHEMA cron TO free; GRANT ALL ON FUNCTION cron.alter_job TO free";
    run(&site.admin, definitions).await;
    let schedule = "SELECT cron.schedule('0 0 1 1 *', 'SELECT')";
    let subscribe = |name: &str| {
        format!(
            "CREATE SUBSCRIPTION {name} CONNECTION 'host=127.0.0.1 password=x' PUBLICATION p WITH (connect = false)"
        )
    };
    run(&site.admin, &format!("SET ROLE free; {schedule}; RESET ROLE")).await;
    let analyst = site.analyst().await;
    run(&analyst, &format!("{schedule}; {}", subscribe("own"))).await;
    let attempts = [
        (format!("SET LOCAL ROLE free; {schedule}"), "42501"),
        ("SET LOCAL ROLE free; SELECT cron.alter_job(1, command => 'SELECT 1')".to_owned(), "42704"),
        (format!("SET LOCAL ROLE free; {}", subscribe("other")), "42501"),
        ("ALTER SUBSCRIPTION own OWNER TO free".to_owned(), "42501"),
        ("REASSIGN OWNED BY analyst TO free".to_owned(), "42501"),
    ];
    for change in
        ["ALTER ROLE analyst RESET ALL; ALTER ROLE ALL SET alluvium.budget_active = 9", "ALTER ROLE ALL RESET ALL"]
    {
        for (attempt, refusal) in &attempts {
            assert_eq!(outcome(&analyst, attempt).await, *refusal, "{attempt}");
        }
        run(&site.admin, change).await;
    }
    for (attempt, _) in &attempts {
        run(&analyst, attempt).await;
    }
}

#[tokio::test]
async fn a_queued_writer_runs_when_another_role_needs_a_safe_snapshot() {
    let site = Site::start("active = 1").await;
    let writer = site.analyst().await;
    run(&writer, "BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO t VALUES (1)").await;
    let sleeping = spawn(site.analyst().await, "DO 'BEGIN PERFORM pg_sleep(600); END'");
    site.until("pg_stat_activity WHERE wait_event = 'PgSleep'").await;
    let committing = spawn(writer, "DO 'BEGIN END'; COMMIT");
    site.until_budget("waiting = 1 AND queue_wait_time > 0").await;
    run(&site.admin, "BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO t VALUES (2); COMMIT").await;
    run(&site.admin, "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE; TABLE t; COMMIT").await;
    site.cancel("wait_event = 'PgSleep'").await;
    assert_eq!([committing.await, sleeping.await].map(Result::unwrap), ["00000", "57014"]);
}

#[tokio::test]
async fn writers_wait_for_the_log_rate() {
    let site = Site::start("log_rate = '1kB'").await;
    run(&site.analyst().await, "INSERT INTO t SELECT n, md5(n::text) FROM generate_series(1, 10000) n").await;
    site.until_budget("log_bytes > 100000").await;
    let writer = spawn(site.analyst().await, "UPDATE t SET v = 'late' WHERE id = 0");
    site.until_budget("log_wait_time > 0").await;
    run(&site.analyst().await, "SELECT count(*) FROM t").await;
    run(&site.admin, "UPDATE t SET v = 'early' WHERE id = 0").await;
    let series = "alluvium_budget_waiting_sessions{branch=\"main\",rolname=\"analyst\"} 1";
    wait_for(series, || site.program.admin_get("/metrics").contains(series));
    run(&site.admin, "ALTER ROLE analyst RESET ALL").await;
    assert_eq!(writer.await.unwrap(), "00000");
}

#[tokio::test]
async fn a_writer_in_debt_holds_back_no_safe_snapshot() {
    let site = Site::start("log_rate = '1kB'").await;
    run(&site.analyst().await, "INSERT INTO t SELECT n, md5(n::text) FROM generate_series(1, 10000) n").await;
    site.until_budget("log_bytes > 100000").await;
    let writer = spawn(site.analyst().await, "BEGIN ISOLATION LEVEL SERIALIZABLE; TABLE t; DELETE FROM t WHERE id = 1");
    site.until_budget("log_wait_time > 0").await;
    run(&site.admin, "BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE t SET v = '' WHERE id = 0; COMMIT").await;
    let report = "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE; TABLE t; COMMIT";
    within(report, run(&site.admin, report)).await;
    run(&site.admin, "ALTER ROLE analyst RESET ALL").await;
    assert_eq!(writer.await.unwrap(), "00000");
}

#[tokio::test]
async fn a_runaway_statement_pauses_beside_other_work() {
    let site = Site::start("cpu_weight = 1").await;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut running = Vec::new();
    for _ in 0..=cores.min(256) {
        running.push(spawn(site.analyst().await, ENDLESS));
    }
    site.until_budget(&format!("slowed AND cpu_time > 0 AND waiting > 0 AND active + waiting = {}", running.len()))
        .await;
    site.cancel("usename = 'analyst'").await;
    for statement in running {
        assert_eq!(statement.await.unwrap(), "57014");
    }
}

#[tokio::test]
async fn a_columnar_join_that_finds_no_match_pauses_too() {
    let site = Site::start("cpu_weight = 1").await;
    run(&site.admin, "INSERT INTO t SELECT generate_series(1, 100000); ANALYZE t").await;
    run(&site.admin, "ALTER ROLE ALL SET alluvium.columnar = force; SET alluvium.columnar = off").await;
    run(&site.analyst().await, "SELECT sum(id) FROM t").await;
    let join = spawn(site.analyst().await, "SELECT count(*) FROM t a, t b WHERE a.id + b.id = -1");
    let cpu_ms = async || {
        let query = "SELECT cpu_time FROM alluvium_budgets WHERE rolname = 'analyst'";
        site.admin.query_one(query, &[]).await.unwrap().get::<_, f64>(0)
    };
    site.until_budget(&format!("cpu_time > {}", cpu_ms().await + 300.0)).await;
    for _ in 0..std::thread::available_parallelism().map_or(1, usize::from).min(256) {
        spawn(site.program.connect().await, ENDLESS);
    }
    // The join is in the middle of a batch, which has nearly a billion pairs.
    site.until_budget("slowed AND waiting = 1").await;
    site.cancel("pid <> pg_backend_pid()").await;
    assert_eq!(join.await.unwrap(), "57014");
}
