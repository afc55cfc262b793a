//! Privileges on named stores, their prefix, their failures, and concurrent loads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use super::{CREDENTIALS, LOAD, add_command, ctl, producer};
use crate::harness::Program;
use crate::harness::s3::{Fault, Honesty, S3Server};
use crate::harness::tools::succeeded;
use crate::replication::{error_of, run, wait_for_rows};

#[tokio::test(flavor = "multi_thread")]
async fn a_store_needs_a_privilege_and_confines_its_paths() {
    let directory = tempfile::tempdir().expect("a directory");
    let server = S3Server::honest().await;
    let program = Program::start(&directory.path().join("data"));
    let add = || succeeded("ctl", ctl(&program, &add_command("landing", &server, directory.path())));
    let sql = |script: &str| run(program.address, script);
    let fails = |script: &str, part: &str| {
        let error = error_of(program.address, script);
        assert!(error.contains(part), "{script}: {error}");
    };
    let grant = "GRANT USAGE ON STORE landing TO clerk";
    let export = "SET ROLE clerk; COPY (SELECT 1) TO 'store://landing/a'";
    sql("CREATE ROLE clerk; CREATE TABLE t (n int)");
    fails(grant, "42704");
    add();
    fails(export, "permission denied for store landing");
    fails(&format!("SET ROLE clerk; {grant}"), "42501");
    sql(grant);
    // New credentials keep the privileges.
    add();
    assert_eq!(sql(&format!("{export}; SELECT name, url FROM alluvium_stores")), "landing|s3://alluvium/landing");
    assert!(matches!(&server.keys()[..], [key] if key.ends_with("landing/a")));
    assert_eq!(sql("COPY t FROM 'store://landing/*'; TABLE t"), "1");
    for path in ["../a", "/a", "b/../../*", "b\\..\\..\\a", ""] {
        fails(&format!("COPY t FROM 'store://landing/{path}' (NEW_FILES)"), "42602");
        fails(&format!("COPY t TO 'store://landing/{path}'"), "42602");
    }
    fails("COPY t FROM 'store://landing/%2e%2e/landing/a'", "58P01");

    fails("DROP ROLE clerk", "privileges for store landing");
    for revocation in ["REVOKE USAGE ON STORE landing FROM clerk", "DROP OWNED BY clerk"] {
        fails(&format!("{revocation}; {export}"), "42501");
        sql(grant);
    }
    succeeded("ctl", ctl(&program, "store remove landing"));
    fails(LOAD, "has been removed");
    add();
    fails(export, "42501");
    sql("DROP ROLE clerk");
}

#[tokio::test(flavor = "multi_thread")]
async fn reading_and_writing_are_separate_privileges_and_a_branch_replaces_only_its_own_objects() {
    let directory = tempfile::tempdir().expect("a directory");
    let server = S3Server::honest().await;
    let program = Program::start(&directory.path().join("data"));
    let done = |line: &str| succeeded("ctl", ctl(&program, line));
    let add = add_command("landing", &server, directory.path());
    let sql = |script: &str| run(program.address, script);
    let fails = |script: &str, part: &str| {
        let error = error_of(program.address, script);
        assert!(error.contains("42501") && error.contains(part), "{script}: {error}");
    };
    let export = |n: u32, name: &str| format!("COPY (SELECT {n}) TO 'store://landing/{name}'");
    let sum = "CREATE TEMP TABLE t (n int); COPY t FROM 'store://landing/*'; SELECT sum(n) FROM t";
    done(&add);
    sql("CREATE ROLE reader; CREATE ROLE writer; GRANT USAGE ON STORE landing TO reader");
    sql("REVOKE INSERT ON STORE landing FROM reader; GRANT INSERT ON STORE landing TO writer");
    sql(&format!("SET ROLE writer; {}", export(1, "a")));
    fails(&format!("SET ROLE writer; {sum}"), "permission denied for store");
    fails(
        &format!("SET ROLE reader; {}", sum.replace("landing", "landin")),
        "No store is named \"landin\". You may use: landing.",
    );
    fails(&format!("SET ROLE reader; {}", export(2, "a")), "permission denied for store");
    assert_eq!(sql(&format!("SET ROLE reader; {sum}")), "1");

    done("branch create trial");
    let on_trial = |script: &str| format!("\\c -reuse-previous=on options=pg_branch.trial\n{script}");
    assert_eq!(sql(&on_trial(sum)), "1");
    assert_eq!(sql(&on_trial(&format!("SET ROLE reader; {sum}"))), "1");
    sql("REVOKE SELECT ON STORE landing FROM reader");
    fails(&on_trial(&format!("SET ROLE reader; {sum}")), "permission denied for the store in branch");
    fails(&on_trial(&export(10, "b")), "alluvium ctl branch allow trial --write-store landing");
    done("branch allow trial --write-store landing");
    sql(&on_trial(&format!("{}; {}", export(10, "b"), export(20, "b"))));
    fails(&on_trial(&export(10, "a")), "which it has not written");
    assert_eq!(sql(sum), "21");
    sql(&export(2, "b"));
    fails(&on_trial(&export(10, "b")), "which it has not written");

    // A restored main still writes. A store that is added anew is another store.
    done("branch restore main --from trial --yes");
    sql(&export(4, "b"));
    assert_eq!(sql(sum), "5");
    done("store remove landing");
    done(&add);
    fails(&on_trial(&export(10, "c")), "is not allowed to write");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_bucket_is_not_an_empty_listing() {
    let directory = tempfile::tempdir().expect("a directory");
    let server = S3Server::honest().await;
    let program = Program::start(&directory.path().join("data"));
    succeeded("ctl", ctl(&program, &add_command("landing", &server, directory.path())));
    let one = "COPY t FROM 'store://landing/a.csv' (NEW_FILES)";
    run(program.address, &format!("CREATE TABLE t (n int); {LOAD}; {one}"));
    server.remove_bucket();
    for load in [LOAD, one, "COPY t FROM 'store://landing/*.csv'"] {
        let error = error_of(program.address, load);
        assert!(error.contains("58030"), "{load}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_and_the_size_of_stores_are_bounded() {
    let directory = tempfile::tempdir().expect("a directory");
    let server = S3Server::honest().await;
    let program = Program::start(&directory.path().join("data"));
    let command = |number: u32| add_command(&format!("s{number}"), &server, directory.path());
    assert_eq!((0..100).position(|number| !ctl(&program, &command(number)).status.success()), Some(64));
    succeeded("ctl", ctl(&program, "store remove s0"));
    let last = command(64);
    succeeded("ctl", ctl(&program, &last));
    std::fs::write(directory.path().join("credentials"), CREDENTIALS.repeat(200)).expect("a file");
    assert!(String::from_utf8_lossy(&ctl(&program, &last).stderr).contains("exceed 8192 bytes"));
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_failures_of_the_store_nor_concurrent_runs_lose_or_repeat_a_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let status = Arc::new(AtomicU16::new(503));
    let shared = status.clone();
    let server = S3Server::start(Honesty::Honest, move |_, request| match shared.load(Ordering::Relaxed) {
        status @ 400.. if request.method == "GET" && request.path.ends_with("2.csv") => Fault::Status(status),
        _ => Fault::None,
    })
    .await;
    let program = Program::start(&directory.path().join("data"));
    succeeded("ctl", ctl(&program, &add_command("landing", &server, directory.path())));
    for n in 1..=3 {
        producer(&server).put(&format!("{n}.csv"), format!("{n}\n").into()).await.expect("a file");
    }
    let address = program.address;
    let states = "SELECT string_agg(state, ' ' ORDER BY file) FROM alluvium_loaded_files('t')";
    assert!(error_of(address, &format!("CREATE TABLE t (n int); {LOAD}")).contains("58030"));
    assert_eq!(run(address, states), "");
    status.store(403, Ordering::Relaxed);
    assert_eq!(run(address, &format!("{LOAD}; {states}")), "loaded unreadable loaded");

    status.store(0, Ordering::Relaxed);
    let first = program.connect().await;
    first.batch_execute(&format!("BEGIN; {LOAD}")).await.expect("it loads");
    let second = std::thread::spawn(move || {
        run(address, &format!("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t; {LOAD}; COMMIT"))
    });
    wait_for_rows(address, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1");
    first.batch_execute("COMMIT").await.expect("it commits");
    second.join().expect("it succeeds");
    assert_eq!(run(address, "SELECT count(*), sum(n) FROM t"), "3|6");
    assert_eq!(program.check(), "");
    run(address, &format!("TRUNCATE t; {LOAD}; DROP TABLE t"));
    assert_eq!(program.check(), "");
}
