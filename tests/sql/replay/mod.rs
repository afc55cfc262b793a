//! The scripts that claim PostgreSQL's answers, replayed on PostgreSQL 18: `sql/tests/**/*.slt` and `tests/sql/interleavings/`.
//!
//! Rows, row counts and SQLSTATEs are compared, but not the texts of errors and notices. A step may differ only if it expects
//! 0A000, if it follows a comment `# ours`, or if `tests/sql/replay/known_differences.txt` lists it. `BLESS=1` rewrites that list;
//! review what it adds. Scripts that create the extension `vector` or `postgis` are left out, because that server lacks them.
//! So are those of `sql/tests/sessions/ours`, which test features that PostgreSQL lacks.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use tokio_postgres::{Client, SimpleQueryMessage};

use crate::harness::postgres::Postgres;
use crate::harness::{config, connect, tools};
use crate::sql::interleavings::{Target, play};

const LIST_HEADER: &str = "\
# Steps of the test scripts to which PostgreSQL 18 answers otherwise: the script, and the beginning of the step.
# Most have a comment in their script. See tests/sql/replay/mod.rs.
";
/// The length of a step in the list, in characters.
const LISTED_CHARACTERS: usize = 100;
/// The beginnings of the lines of notices in a script.
const NOTICE_LINES: [&str; 5] = ["NOTICE:", "WARNING:", "INFO:", "DETAIL:", "drop cascades to "];
/// The database that each script gets anew.
const DATABASE: &str = "replay";

/// The files with an extension in the folders, sorted.
fn scripts(folders: &[&str], extension: &str) -> BTreeSet<PathBuf> {
    folders
        .iter()
        .flat_map(|folder| crate::harness::scripts::find(&tools::repository().join(folder), extension))
        .collect()
}

/// The line of the list for a step.
fn entry(script: &Path, step: &str) -> String {
    let words = step.split_whitespace().collect::<Vec<_>>().join(" ");
    let beginning: String = words.chars().take(LISTED_CHARACTERS).collect();
    format!("{}: {}", script.file_name().unwrap_or_default().display(), beginning.trim_end())
}

/// Drops the databases, roles and other shared objects of the last script, and makes an empty database.
///
/// It never connects to a script's database, where a login trigger could refuse the connection.
async fn reset(admin: &Client) {
    // A subscription blocks DROP DATABASE, and a membership blocks DROP ROLE of its grantor. Their rows are deleted,
    // because DROP SUBSCRIPTION works only in the subscription's database, and REVOKE depends on the order of the grants.
    let shared = "
        DELETE FROM pg_subscription;
        DELETE FROM pg_replication_origin;
        DELETE FROM pg_auth_members WHERE oid >= 16384;
        DELETE FROM pg_parameter_acl;
        DELETE FROM pg_shdepend WHERE classid = ANY ('{pg_subscription, pg_auth_members, pg_parameter_acl}'::regclass[])";
    admin.batch_execute(shared).await.expect("the shared catalogs can be changed");
    let commands = "
        SELECT unnest(ARRAY[format('ALTER DATABASE %I IS_TEMPLATE false', datname), format('DROP DATABASE %I (FORCE)', datname)])
            FROM pg_database WHERE oid >= 16384
        UNION ALL SELECT format('DROP OWNED BY %I CASCADE', rolname) FROM pg_roles WHERE oid >= 16384
        UNION ALL SELECT format('DROP ROLE %I', rolname) FROM pg_roles WHERE oid >= 16384";
    for row in admin.query(commands, &[]).await.expect("the catalog can be read") {
        admin.batch_execute(row.get(0)).await.expect("a script's object can be dropped");
    }
    let defaults = "ALTER DATABASE postgres RESET ALL; ALTER ROLE postgres RESET ALL";
    admin.batch_execute(defaults).await.expect("the defaults are reset");
    admin.batch_execute(&format!("CREATE DATABASE {DATABASE}")).await.expect("a database is created");
}

/// The lines of the rows of all statements and the count of the last, or the SQLSTATE.
async fn answer(client: &Client, statement: &str) -> Result<(Vec<String>, u64), String> {
    let state = |error: tokio_postgres::Error| error.code().map_or("closed", |code| code.code()).to_owned();
    let mut lines = Vec::new();
    let mut count = 0;
    for message in client.simple_query(statement).await.map_err(state)? {
        match message {
            SimpleQueryMessage::Row(row) => {
                let cells = (0..row.len()).map(|at| row.try_get(at).unwrap_or(Some("?")).unwrap_or("NULL"));
                let text = cells.collect::<Vec<_>>().join("|");
                lines.extend(if text.is_empty() { "(empty)" } else { &text }.lines().map(str::to_owned));
            }
            SimpleQueryMessage::CommandComplete(rows) => count = rows,
            _ => {}
        }
    }
    Ok((lines, count))
}

/// Whether the expected text of a block is this answer. The command tag after the rows is optional.
fn agrees(expected: &str, answer: &Result<(Vec<String>, u64), String>) -> bool {
    let state = expected.lines().find_map(|line| line.strip_prefix("ERROR:  ")?.get(..5));
    let (rows, count) = match (state, answer) {
        (None, Ok(answer)) => answer,
        (state, answer) => return state == Some("0A000") || state == answer.as_ref().err().map(String::as_str),
    };
    let is_notice = |line: &&str| NOTICE_LINES.iter().any(|kind| line.starts_with(kind));
    let lines: Vec<&str> = expected.trim_matches('\n').lines().filter(|line| !is_notice(line)).collect();
    let is_tag = |tag: &str| {
        tag.starts_with(|first: char| first.is_ascii_uppercase())
            && tag.rsplit(' ').next().and_then(|last| last.parse::<u64>().ok()).is_none_or(|rows| rows == *count)
    };
    lines == *rows || lines.split_last().is_some_and(|(tag, before)| before == rows.as_slice() && is_tag(tag))
}

/// The steps of a script of one session that differ, each with PostgreSQL's answer.
async fn replay_blocks(postgres: &Postgres, script: &str) -> Vec<(String, String)> {
    let client = connect(config(postgres.address).dbname(DATABASE).options("-c statement_timeout=20s")).await;
    let mut differences = Vec::new();
    for block in script.split("\n\n") {
        let is_ours = block.lines().any(|line| line.starts_with("# ours"));
        let block = block.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>().join("\n");
        let Some((statement, expected)) = block.split_once("\n----") else { continue };
        let found = answer(&client, statement).await;
        if !is_ours && !agrees(expected, &found) {
            differences.push((statement.to_owned(), format!("{found:?}")));
        }
    }
    differences
}

#[tokio::test]
async fn the_scripts_hold_the_answers_of_postgres() {
    let postgres = Postgres::start();
    let admin = connect(config(postgres.address).dbname("postgres")).await;
    let mut differences = Vec::new();
    let blocks = scripts(&["sql/tests/golden", "sql/tests/sessions"], "slt");
    for path in blocks.iter().chain(&scripts(&["tests/sql/interleavings"], "txt")) {
        let script = std::fs::read_to_string(path).expect("a readable script");
        reset(&admin).await;
        let found = match blocks.contains(path) {
            true if script.to_lowercase().contains("create extension vector") => continue,
            true if script.to_lowercase().contains("create extension postgis") => continue,
            true if path.parent().is_some_and(|folder| folder.ends_with("ours")) => continue,
            true => replay_blocks(&postgres, &script).await,
            // They would need a hot standby.
            false if script.contains("\nreplica") => continue,
            false => play(&script, Target::Postgres(postgres.address, DATABASE)).await,
        };
        let refusals_left_out = found.into_iter().filter(|(step, _)| !step.ends_with("=> 0A000"));
        differences.extend(refusals_left_out.map(|(step, found)| (entry(path, &step), found)));
    }
    let path = tools::repository().join("tests/sql/replay/known_differences.txt");
    if std::env::var_os("BLESS").is_some() {
        let entries: BTreeSet<String> = differences.iter().map(|(entry, _)| format!("{entry}\n")).collect();
        std::fs::write(&path, LIST_HEADER.to_owned() + &String::from_iter(entries)).expect("the list can be written");
    }
    let known = std::fs::read_to_string(&path).expect("a readable list");
    let new = differences.iter().filter(|(entry, _)| !known.lines().any(|line| line == entry));
    let new: String = new.map(|(entry, found)| format!("{entry}\n    PostgreSQL: {found}\n")).collect();
    assert!(new.is_empty(), "not in {}:\n{new}", path.display());
}
