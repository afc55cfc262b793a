//! Statements of several sessions in a fixed order, from the scripts in `tests/sql/interleavings/`.
//!
//! ```text
//! a: BEGIN; UPDATE t SET n = 1      session `a` runs this, and it must succeed
//! b: UPDATE t SET n = 2 => waits    it blocks on a lock, or for a safe snapshot
//! a: COMMIT
//! b: => #1                          the outcome of the blocked statement: the count of its command tag,
//! b: TABLE t => 1|2; 2|NULL         rows, a SQLSTATE, or `closed`
//! a: SELECT 1 => $one               the outcome replaces `$one` in later lines
//! ```
//!
//! A session whose name begins with `replica` is connected to a read replica, which has caught up before each statement.
//! `name@database` connects to another database. Outcomes are those of PostgreSQL 18 unless a comment says otherwise:
//! `replay.rs` checks that.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio_postgres::types::{Kind, Type};
use tokio_postgres::{Client, SimpleQueryMessage};

use super::plan_oracle::Text;
use crate::harness::{Program, config, connect, tools};

/// A statement that takes longer is taken to hang.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The server that a script runs on.
#[derive(Clone, Copy)]
pub enum Target<'a> {
    Alluvium(&'a Program),
    /// With the database of the sessions that name none.
    Postgres(SocketAddr, &'a str),
}

struct Session {
    client: Arc<Client>,
    process: String,
    running: Option<JoinHandle<Result<String, String>>>,
}

/// The rows or the count of the last statement, or the SQLSTATE of the error. COPY FROM STDIN is sent no rows.
async fn outcome(client: &Client, statement: &str) -> Result<String, String> {
    let answered = answer(client, statement).await;
    if answered.is_err() {
        // PostgreSQL sends an error before it releases the transaction's locks. Its next answer comes after that.
        // The request fails only if the error has ended the session.
        let _ = client.batch_execute("").await;
    }
    answered
}

async fn answer(client: &Client, statement: &str) -> Result<String, String> {
    let state = |error: tokio_postgres::Error| error.code().map_or("closed", |code| code.code()).to_owned();
    if statement.ends_with("FROM STDIN") {
        let sink = client.copy_in::<_, &[u8]>(statement).await.map_err(state)?;
        return std::pin::pin!(sink).finish().await.map(|count| format!("#{count}")).map_err(state);
    }
    let mut rows = Vec::new();
    let mut last = String::new();
    for message in client.simple_query(statement).await.map_err(state)? {
        match message {
            SimpleQueryMessage::Row(row) => {
                rows.push((0..row.len()).map(|at| row.get(at).unwrap_or("NULL")).collect::<Vec<_>>().join("|"));
            }
            SimpleQueryMessage::CommandComplete(count) if rows.is_empty() => last = format!("#{count}"),
            SimpleQueryMessage::CommandComplete(_) => last = std::mem::take(&mut rows).join("; "),
            _ => {}
        }
    }
    Ok(last)
}

impl Session {
    async fn open(target: Target<'_>, name: &str) -> Session {
        let (address, database) = match target {
            Target::Alluvium(program) if name.starts_with("replica") => (program.address_of("reads"), "postgres"),
            Target::Alluvium(program) => (program.address, "postgres"),
            Target::Postgres(address, database) => (address, database),
        };
        let database = name.split_once('@').map_or(database, |(_, database)| database);
        let client = Arc::new(connect(config(address).dbname(database)).await);
        let process = outcome(&client, "SELECT pg_backend_pid()").await.expect("a process number");
        Session { client, process, running: None }
    }

    /// Starts a statement unless one is running. With an `observer`, returns as soon as it is blocked.
    async fn step(&mut self, statement: String, observer: Option<&Client>) -> Result<String, String> {
        let client = self.client.clone();
        let start = || tokio::spawn(async move { outcome(&client, &statement).await });
        let running = self.running.take().unwrap_or_else(start);
        let is_blocked = format!(
            "SELECT cardinality(pg_blocking_pids({0})) > 0 OR pg_isolation_test_session_is_blocked({0}, '{{}}')",
            self.process
        );
        while let Some(observer) = observer.filter(|_| !running.is_finished()) {
            if outcome(observer, &is_blocked).await? == "t" {
                self.running = Some(running);
                return Ok("waits".to_owned());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        running.await.expect("the client does not panic")
    }
}

async fn catch_up(program: &Program, primary: &Client) {
    let lsn = outcome(primary, "SELECT pg_current_wal_lsn()").await.expect("an LSN");
    let replica = connect(&config(program.address_of("reads"))).await;
    replica.batch_execute(&format!("SET alluvium.read_after = '{lsn}'; SELECT 1")).await.expect("it catches up");
}

/// Runs a script on a new server, which is returned.
async fn run(name: &str) -> (Program, tempfile::TempDir) {
    run_with(name, &[]).await
}

/// [`run`] with more options of the server.
async fn run_with(name: &str, options: &[&str]) -> (Program, tempfile::TempDir) {
    let path = tools::repository().join(format!("tests/sql/interleavings/{name}.txt"));
    let script = std::fs::read_to_string(path).expect("a readable script");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let replica = ["--replicas", "1", "--read-listen", "127.0.0.1:0"];
    let replica: &[&str] = if script.contains("\nreplica") { &replica } else { &[] };
    let program = Program::start_with(directory.path(), &[replica, options].concat());
    let failures = play(&script, Target::Alluvium(&program)).await;
    let failures: String = failures.iter().map(|(line, found)| format!("{line}\n    found {found}\n")).collect();
    assert!(failures.is_empty(), "{name}:\n{failures}");
    assert_eq!(program.check(), "");
    (program, directory)
}

/// Runs a script, and returns the lines whose outcome differs, each with that outcome.
pub async fn play(script: &str, target: Target<'_>) -> Vec<(String, String)> {
    let observer = Session::open(target, "observer").await.client;
    let mut sessions = HashMap::new();
    let mut variables = HashMap::<&str, String>::new();
    let mut failures = Vec::new();
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (step, expected) = line.rsplit_once(" => ").map_or((line, None), |(step, end)| (step, Some(end)));
        let (session, statement) = step.split_once(':').expect("a line begins with its session");
        let statement = variables.iter().fold(statement.to_owned(), |text, (name, value)| text.replace(name, value));
        if let (Target::Alluvium(program), true) = (target, session.starts_with("replica")) {
            catch_up(program, &observer).await;
        }
        if !sessions.contains_key(session) {
            sessions.insert(session, Session::open(target, session).await);
        }
        let session = sessions.get_mut(session).expect("opened above");
        // PostgreSQL may wait where the script does not expect it, and nothing would end that wait.
        let may_wait = expected == Some("waits") || matches!(target, Target::Postgres(..)) && session.running.is_none();
        let step = session.step(statement, may_wait.then_some(&*observer));
        let found = tokio::time::timeout(TIMEOUT, step).await.unwrap_or_else(|_| panic!("{line}: it hangs"));
        match (expected, found) {
            (None, Ok(_)) => {}
            (Some(variable), Ok(found)) if variable.starts_with('$') => _ = variables.insert(variable, found),
            (Some(expected), Ok(found) | Err(found)) if expected == found => {}
            (_, Ok(found) | Err(found)) => failures.push((line.to_owned(), found)),
        }
    }
    failures
}

#[tokio::test]
async fn writers_follow_a_row_to_its_new_primary_key() {
    run("moved_rows").await.0.stop();
}

#[tokio::test]
async fn versions_tell_rows_apart_also_after_a_crash() {
    let (program, directory) = run("row_versions").await;
    let write = "BEGIN; UPDATE t SET n = 0 WHERE id = 2 RETURNING xmin";
    let number = |xmin: Result<String, String>| xmin.expect("a row").parse::<u32>().expect("a number");
    let lost = number(outcome(&program.connect().await, write).await);
    program.kill();
    let program = Program::start(directory.path());
    assert!(number(outcome(&program.connect().await, write).await) > lost);
    program.stop();
}

#[tokio::test]
async fn a_cursor_follows_its_row_to_a_new_primary_key() {
    run("current_of").await.0.stop();
}

#[tokio::test]
async fn a_cursor_keeps_its_view_beside_other_statements() {
    run("open_cursors").await.0.stop();
}

#[tokio::test]
async fn refresh_and_foreign_keys_respect_the_snapshot() {
    run("repeatable_read").await.0.stop();
}

#[tokio::test]
async fn a_key_of_the_snapshot_is_not_used_again() {
    let (program, directory) = run("reused_keys").await;
    // The counters of row ids and of long values begin anew.
    program.stop();
    let program = Program::start(directory.path());
    let script = "a: BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1\n\
                  b: DELETE FROM keyless\n\
                  a: INSERT INTO keyless SELECT 2, 'new' || s FROM keyless\n\
                  a: SELECT n, left(s, 3) FROM keyless ORDER BY n => 1|old; 2|new\n\
                  a: COMMIT";
    let failures = play(script, Target::Alluvium(&program)).await;
    assert!(failures.is_empty(), "{failures:?}");
    program.stop();
}

#[tokio::test]
async fn serializable_transactions_fail_only_in_a_dangerous_structure() {
    run("serializable").await.0.stop();
}

#[tokio::test]
async fn an_old_safe_snapshot_does_not_bring_back_old_policies() {
    run("safe_snapshots").await.0.stop();
}

#[tokio::test]
async fn a_snapshot_keeps_its_rows_beside_ddl() {
    run("older_snapshots").await.0.stop();
}

#[tokio::test]
async fn a_stable_routine_keeps_its_rows_beside_ddl() {
    run("stable_routines").await.0.stop();
    run("stable_routines_on_replicas").await.0.stop();
}

#[tokio::test]
async fn a_replica_answers_as_a_hot_standby_and_can_be_dumped() {
    let (program, directory) = run("replicas").await;
    let replica = program.address_of("reads");
    let archive = directory.path().join("dump");
    let dump = tools::client_program("pg_dump", replica).args(["-Fd", "-j2", "-f"]).arg(&archive).output();
    tools::succeeded("pg_dump", dump.expect("pg_dump starts"));
    let script = tools::client_program("pg_restore", replica).args(["-f", "-"]).arg(&archive).output();
    let script = tools::succeeded("pg_restore", script.expect("pg_restore starts"));
    assert!(script.contains("FROM stdin;\n1\n") && script.contains("setval('public.t_id_seq', 9000"), "{script}");
    program.stop();
}

#[tokio::test]
async fn only_snapshots_of_open_transactions_are_imported() {
    run("exported_snapshots").await.0.stop();
}

#[tokio::test]
async fn constraints_hold_on_every_way_in() {
    let (program, _directory) = run("constraints").await;
    // A client declares a parameter as a domain.
    let client = program.connect().await;
    let oid = client.query_one("SELECT 'positive'::regtype::oid", &[]).await.expect("the domain").get(0);
    let domain = Type::new("positive".to_owned(), oid, Kind::Domain(Type::INT4), "public".to_owned());
    let insert = client.prepare_typed("INSERT INTO d VALUES ($1)", &[domain]).await.expect("a statement");
    assert_eq!(crate::harness::state(client.execute(&insert, &[&Text("-1".to_owned())]).await), "23514");
    program.stop();
}

#[tokio::test]
async fn writers_of_an_exclusion_constraint_wait_only_for_conflicts() {
    run("locks/exclusion").await.0.stop();
}

#[tokio::test]
async fn a_foreign_key_locks_the_referenced_row() {
    run("locks/referenced_rows").await.0.stop();
}

#[tokio::test]
async fn the_check_of_a_key_waits_only_for_its_writers() {
    run("locks/unique_keys").await.0.stop();
}

#[tokio::test]
async fn a_deferred_check_locks_when_it_is_made() {
    run("locks/deferred_checks").await.0.stop();
}

#[tokio::test]
async fn the_reference_of_a_superseded_row_is_not_checked() {
    run("locks/superseded_references").await.0.stop();
}

#[tokio::test]
async fn checks_actions_and_triggers_run_in_the_order_of_their_rows() {
    run("locks/event_order").await.0.stop();
}

#[tokio::test]
async fn an_update_under_the_strongest_lock_counts_as_a_change_of_keys() {
    run("locks/key_updates").await.0.stop();
}

#[tokio::test]
async fn a_statement_does_not_wait_for_a_row_that_it_cannot_write() {
    run("locks/needless_waits").await.0.stop();
}

#[tokio::test]
async fn a_writer_holds_no_more_than_it_has_come_to() {
    run("locks/order_within_rows").await.0.stop();
}

#[tokio::test]
async fn an_insert_takes_its_keys_in_the_order_of_its_rows() {
    run("locks/insert_order").await.0.stop();
}

#[tokio::test]
async fn a_row_that_waits_for_its_key_stays_visible() {
    run("locks/blocked_updates").await.0.stop();
}

#[tokio::test]
async fn a_large_transaction_locks_only_its_own_rows() {
    run("large_transactions").await.0.stop();
}

#[tokio::test]
async fn temporary_objects_are_transactional_and_keep_their_dependencies() {
    run("temporary").await.0.stop();
}

#[tokio::test]
async fn temporary_objects_are_local_and_work_on_replicas() {
    run("temporary_local").await.0.stop();
}

#[tokio::test]
async fn partitions_and_children_change_beside_other_sessions() {
    run("hierarchies").await.0.stop();
}

#[tokio::test]
async fn outer_joins_and_lateral_columns_follow_a_locked_row() {
    run("dependent_columns").await.0.stop();
}

#[tokio::test]
async fn ddl_that_has_waited_uses_the_definitions_that_it_waited_for() {
    run("waiting_ddl").await.0.stop();
}

#[tokio::test]
async fn a_drop_that_has_waited_spares_a_renamed_object() {
    run("renamed_targets").await.0.stop();
}

#[tokio::test]
async fn lock_table_holds_what_its_names_mean_after_a_wait() {
    run("waiting_lock_table").await.0.stop();
}

#[tokio::test]
async fn a_statement_locks_the_views_that_it_uses() {
    run("used_views").await.0.stop();
}

#[tokio::test]
async fn a_new_definition_locks_its_extensions_but_lets_an_enum_grow() {
    run("used_types").await.0.stop();
}

#[tokio::test]
async fn a_routine_does_not_confuse_the_fields_of_a_changed_row_type() {
    run("changed_row_types").await.0.stop();
}

#[tokio::test]
async fn a_changed_row_runs_through_its_plan_again() {
    run("rechecks").await.0.stop();
}

#[tokio::test]
async fn a_recheck_takes_no_further_job_from_a_queue() {
    run("locking_clauses/job_queues").await.0.stop();
}

#[tokio::test]
async fn conditions_pass_a_locking_clause_and_are_rechecked() {
    run("locking_clauses/outer_conditions").await.0.stop();
}

#[tokio::test]
async fn lists_and_volatile_or_constant_conditions_precede_the_locks() {
    run("locking_clauses/early_conditions").await.0.stop();
}

#[tokio::test]
async fn a_row_takes_its_keys_in_the_order_in_which_they_were_declared() {
    run("locks/index_order").await.0.stop();
}

#[tokio::test]
async fn merge_rechecks_rows_that_are_not_matched_by_source() {
    run("merge_by_source").await.0.stop();
}

#[tokio::test]
async fn no_object_refers_to_a_concurrently_dropped_role() {
    run("locks/dropped_roles").await.0.stop();
}

#[tokio::test]
async fn a_referential_action_stays_with_a_renamed_table() {
    run("locks/renamed_referencing_table").await.0.stop();
}
