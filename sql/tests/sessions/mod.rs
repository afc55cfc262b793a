//! Tests in sessions over a store in memory: what only a session does (foreign keys' actions, notices, settings, utility statements).
//!
//! `tests/sql/query_forms` runs the scripts of this folder on the real server. What they expect is what PostgreSQL 18 answers, notices
//! included. The scripts in `ours/` test features that PostgreSQL lacks.
//!
//! A script is a list of blocks with an empty line between them: a statement, `----`, and its answer. Rows are written as
//! `psql -At` writes them with `NULL` for NULL (a line with nothing in it as `(empty)`), then the command tag; errors as `ERROR:  <SQLSTATE>: <message>` with their
//! detail; notices before the rows. Lines that begin with `#` are comments. Each script has a server of its own.

#![allow(clippy::disallowed_methods, reason = "the test waits to see that somebody else waits")]

mod absence;
mod copy_options;
mod ctid;
mod frames;
mod index_scans;
mod jobs;
mod key_ranges;
mod large_inserts;
mod limits;
mod plan_settings;
mod reach;
mod spatial_scans;
mod system_searches;
mod vector_indexes;

use std::fmt::Write as _;
use std::time::Duration;

use alluvium_base::error::{ErrorFields, Result};
use alluvium_compute::testing::empty_store;
use alluvium_planner::plan::OutputColumn;
use alluvium_session::testing::connect;
use alluvium_session::{Fetched, Format, RowSink, Session};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, text};

use crate::servers::server;

/// Takes rows as text.
#[derive(Default)]
struct Lines(String);

impl RowSink for Lines {
    fn row(&mut self, row: &[Datum], columns: &[OutputColumn], _: &[Format], eval: &EvalContext) -> Result<bool> {
        let start = self.0.len();
        for (position, (datum, column)) in row.iter().zip(columns).enumerate() {
            self.0.push_str(if position > 0 { "|" } else { "" });
            if datum.is_null() {
                self.0.push_str("NULL");
            } else {
                text::format(datum, column.data_type, eval, &mut self.0)?;
            }
        }
        if self.0.len() == start {
            self.0.push_str("(empty)");
        }
        self.0.push('\n');
        Ok(true)
    }
}

fn run(session: &mut Session, statement: &str, lines: &mut Lines) -> Result<String> {
    let mut last = String::new();
    let statement = &*session.conforming(statement);
    if session.run_repeated(statement)?.is_some() {
        match session.fetch_simple(lines)? {
            Fetched::Complete(tag) => last = tag,
            _ => panic!("{statement} did not complete"),
        }
        session.end_statement_group()?;
        return Ok(last);
    }
    for parsed in session.parse_script(statement)? {
        session.run_statement(parsed)?;
        match session.fetch_simple(lines)? {
            Fetched::Complete(tag) => last = tag,
            _ => panic!("{statement} did not complete"),
        }
    }
    session.end_statement_group()?;
    Ok(last)
}

fn detail(fields: &ErrorFields) -> String {
    fields.detail.as_ref().map_or(String::new(), |detail| format!("DETAIL:  {detail}\n"))
}

/// A statement's output as a client sees it.
fn answer(session: &mut Session, statement: &str) -> String {
    let mut lines = Lines::default();
    let result = run(session, statement, &mut lines);
    let mut answer = String::new();
    for notice in session.take_notices() {
        let severity = format!("{:?}", notice.severity).to_uppercase();
        _ = writeln!(answer, "{severity}:  {}", notice.fields.message);
        answer.push_str(&detail(&notice.fields));
    }
    match result {
        Ok(tag) => {
            answer.push_str(&lines.0);
            answer.push_str(&tag);
        }
        Err(error) => {
            session.statement_failed();
            let fields = error.fields();
            _ = writeln!(answer, "ERROR:  {}: {}", fields.state.as_str(), fields.message);
            answer.push_str(&detail(fields));
        }
    }
    answer.trim_matches('\n').to_owned()
}

/// One session has done `first` in a transaction block when another sends `second`: whether that waits, and what it answers
/// once the first has ended its block with `end`.
fn meet(first: &str, second: &str, end: &str) -> (bool, String) {
    let tables =
        "create table p (id int primary key, note text); create table c (p_id int references p on update cascade);
        insert into p values (1, 'x'), (2, 'y'); insert into c values (2)";
    meet_after(tables, first, second, end)
}

/// The same on other tables.
fn meet_after(tables: &str, first: &str, second: &str, end: &str) -> (bool, String) {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let server = server(empty_store(), temporary.path());
    let mut one = connect(&server);
    for setup in [tables, "begin", first] {
        let answer = answer(&mut one, setup);
        assert!(!answer.starts_with("ERROR"), "{setup}: {answer}");
    }
    let mut two = connect(&server);
    let second = second.to_owned();
    let waiting = std::thread::spawn(move || answer(&mut two, &second));
    for _ in 0..30 {
        std::thread::sleep(Duration::from_millis(10));
        if waiting.is_finished() {
            break;
        }
    }
    let waits = !waiting.is_finished();
    assert_eq!(answer(&mut one, end), end.to_uppercase());
    (waits, waiting.join().expect("the other session answers"))
}

#[test]
fn references_and_what_they_refer_to_wait_for_each_other() {
    let missing = "ERROR:  23503: insert or update on table \"c\" violates foreign key constraint \"c_p_id_fkey\"\n\
                   DETAIL:  Key (p_id)=(1) is not present in table \"p\".";
    let referenced = "ERROR:  23503: update or delete on table \"p\" violates foreign key constraint \"c_p_id_fkey\" on \
                      table \"c\"\nDETAIL:  Key (id)=(1) is still referenced from table \"c\".";
    let insert = "insert into c values (1)";
    let delete = "delete from p where id = 1";
    for (first, second, end, waits, wanted) in [
        (insert, delete, "commit", true, referenced),
        (insert, delete, "rollback", true, "DELETE 1"),
        (delete, insert, "commit", true, missing),
        (delete, insert, "rollback", true, "INSERT 0 1"),
        (insert, insert, "commit", false, "INSERT 0 1"),
        (insert, "update p set note = 'z' where id = 1", "commit", false, "UPDATE 1"),
        ("update p set note = 'z' where id = 1", insert, "commit", false, "INSERT 0 1"),
        ("update p set id = 11 where id = 1", insert, "commit", true, missing),
        ("select * from p where id = 1 for update", insert, "commit", true, "INSERT 0 1"),
        ("select * from p where id = 1 for share", insert, "commit", false, "INSERT 0 1"),
        ("delete from c", "delete from p where id = 2", "commit", true, "DELETE 1"),
        // What the first adds is new to the snapshot of the second, and follows all the same.
        (insert, "update p set id = 11 where id = 1 returning id", "commit", true, "11\nUPDATE 1"),
    ] {
        assert_eq!(meet(first, second, end), (waits, wanted.to_owned()), "{first} meets {second}");
    }
}

/// PostgreSQL would join the row to the union's second row.
#[test]
fn a_recheck_fails_if_a_row_loses_its_match_in_a_union() {
    let table = "create table t (id int primary key, k int, v text); insert into t values (1, 1, '')";
    let update = "update t set v = u.v from (select 1 k, 'one' v union all select 2, 'two') u where u.k = t.k";
    let failed = "ERROR:  40001: could not serialize access due to concurrent update\n\
                  DETAIL:  The new version of a row no longer matches the row of a UNION ALL that it was joined to.";
    for (first, wanted) in [("update t set k = 2", failed), ("update t set v = 'other'", "UPDATE 1")] {
        assert_eq!(meet_after(table, first, update, "commit"), (true, wanted.to_owned()), "after {first}");
    }
}

#[test]
fn locks_are_as_strong_as_in_postgres_and_go_with_their_savepoint() {
    let share = "select id from p where id = 1 for share";
    let key_share = "select id from p where id = 1 for key share";
    let no_key_update = "select id from p where id = 1 for no key update";
    let update = "update p set note = 'z' where id = 1";
    let insert = "insert into p values (7, 'a')";
    let duplicate = "ERROR:  23505: duplicate key value violates unique constraint \"p_pkey\"\n\
                     DETAIL:  Key (id)=(7) already exists.";
    let late = "begin isolation level repeatable read; select 1; insert into p values (7, 'b')";
    let keys = "create table g (n int, twice int generated always as (n * 2) stored unique, m numeric unique); \
                insert into g values (1, default, 1); commit; begin; select from g for key share";
    for (first, second, waits, wanted) in [
        (keys, "update g set n = 2", true, "UPDATE 1"),
        (keys, "merge into g using p on id = n when matched then update set n = 2", true, "MERGE 1"),
        (keys, "update g set n = 1, m = 1", false, "UPDATE 1"),
        (key_share, update, false, "UPDATE 1"),
        (key_share, "delete from p where id = 1", true, "DELETE 1"),
        (key_share, "update p set id = 11 where id = 1", true, "UPDATE 1"),
        (no_key_update, key_share, false, "1\nSELECT 1"),
        (no_key_update, "insert into c values (1)", false, "INSERT 0 1"),
        (no_key_update, share, true, "1\nSELECT 1"),
        ("savepoint s; update p set note = 'a' where id = 1; rollback to s", update, false, "UPDATE 1"),
        ("savepoint s; insert into p values (7, 'b'); rollback to s", insert, false, "INSERT 0 1"),
        ("savepoint s; lock table p; rollback to s", "select id from p where id = 1", false, "1\nSELECT 1"),
        ("savepoint s; insert into p values (7, 'b'); release s", insert, true, duplicate),
        (&format!("{share}; savepoint s; {update}; rollback to s"), share, false, "1\nSELECT 1"),
        (&format!("{share}; savepoint s; {update}; rollback to s"), update, true, "UPDATE 1"),
        (insert, late, true, duplicate),
        ("insert into p values (1, 'b') on conflict do nothing", update, false, "UPDATE 1"),
        ("insert into p values (7, 'b'), (7, 'c') on conflict do nothing", insert, true, duplicate),
        ("create view v as table p; select * from v where id = 1 for update", update, true, "UPDATE 1"),
        ("create view v as table p; select * from v where id = 2 for update", update, false, "UPDATE 1"),
        ("select * from p q (a, b) for share", update, true, "UPDATE 1"),
        (update, "select n from (select id, note || '!' n from p) q where id = 1 for update", true, "z!\nSELECT 1"),
        (update, "select id from (select id from p where note = 'x') q for update", true, "SELECT 0"),
        ("select pg_advisory_xact_lock(1)", "select pg_advisory_xact_lock(1)", true, "(empty)\nSELECT 1"),
        ("select pg_advisory_xact_lock(1)", "select pg_advisory_xact_lock(0, 1)", false, "(empty)\nSELECT 1"),
        ("select pg_advisory_xact_lock(1)", "select pg_try_advisory_lock(1)", false, "f\nSELECT 1"),
        ("select pg_advisory_xact_lock_shared(1)", "select pg_try_advisory_lock_shared(1)", false, "t\nSELECT 1"),
    ] {
        assert_eq!(meet(first, second, "commit"), (waits, wanted.to_owned()), "{first} meets {second}");
    }
}

#[test]
fn references_to_a_period_and_its_removal_wait_for_each_other() {
    let tables = "create extension btree_gist;
        create table p (id int, during int4range, note text, primary key (id, during without overlaps));
        create table c (id int, during int4range, foreign key (id, period during) references p);
        insert into p values (1, '[1,5)'), (1, '[5,9)')";
    let insert = "insert into c values (1, '[2,8)')";
    let delete = "delete from p where during = '[5,9)'";
    for (first, second, end, wanted) in [
        (insert, delete, "commit", "ERROR:  23503: update or delete"),
        (insert, delete, "rollback", "DELETE 1"),
        (delete, insert, "commit", "ERROR:  23503: insert or update"),
        (delete, insert, "rollback", "INSERT 0 1"),
        ("update p set note = 'n'", insert, "commit", "INSERT 0 1"),
    ] {
        let (_, found) = meet_after(tables, first, second, end);
        assert!(found.starts_with(wanted), "{first} meets {second}: {found}");
    }
}
