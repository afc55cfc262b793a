//! Ordinary schema changes beside other sessions.
//!
//! No test depends on timing. The open transaction of a writer holds a statement after its long work and before its lock. Whatever
//! commits from then on can reach the new table only through the catch-up.

mod bounds;
mod copies;
mod deferred;
mod explain;
mod locks;
mod outcomes;
mod policy;
mod premises;
mod retyped;
mod verification;

use std::net::{SocketAddr, TcpStream};

use tempfile::TempDir;

use crate::harness::conversation::{Conversation, query};
use crate::harness::gateway::knock;
use crate::harness::schema_changes::{DEFINITION, tables};
use crate::harness::{Program, wait_for};

type Session = Conversation<TcpStream>;

const ALL_ARE_LARGE: &str = "SET alluvium.online_ddl_min_rows = 0";
const REWRITE: &str = "ALTER TABLE t ALTER id TYPE bigint";
const WRITE: &str = "UPDATE t SET amount = amount + 1 WHERE id = 0";

/// A server with the tables of [`tables`], and three sessions.
struct Scene {
    migrator: Session,
    writer: Session,
    other: Session,
    program: Program,
    directory: TempDir,
}

impl Scene {
    fn start(options: &[&str]) -> Scene {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let program = Program::start_with(directory.path(), options);
        let [mut migrator, writer, mut other] = [program.address; 3].map(connect);
        migrator.text(ALL_ARE_LARGE);
        // The tests hold statements for as long as their checks take on a busy machine.
        migrator.text("SET alluvium.ddl_yield_timeout = '10min'");
        other.text(&tables(20, false));
        // A queue behind a held statement would never move.
        other.text("SET lock_timeout = '20s'");
        Scene { migrator, writer, other, program, directory }
    }

    /// Leaves `write` uncommitted, sends `statement`, and returns when that waits for its lock.
    #[track_caller]
    fn hold(&mut self, write: &str, statement: &str) {
        self.writer.text(&format!("BEGIN; {write}"));
        self.migrator.send(&query(statement));
        wait_for(&format!("a wait of {statement}"), || {
            assert!(!has_answer(&self.migrator), "{statement} has not waited: {:?}", self.migrator.reply());
            self.other.text("SELECT count(*) FROM pg_locks WHERE NOT granted") != "0"
        });
    }

    /// Commits the writer's transaction, and returns the SQLSTATE of the statement, which is empty after a success.
    fn release(&mut self) -> String {
        self.writer.text("COMMIT");
        self.answer()
    }

    /// Waits for the end of the statement, and returns its SQLSTATE.
    fn answer(&mut self) -> String {
        let reply = self.migrator.reply();
        println!("{reply:?}");
        assert!(!reply.is_closed);
        reply.state().unwrap_or_default().to_owned()
    }

    #[track_caller]
    fn assert_clean(&mut self) {
        assert_eq!(self.other.text("SELECT * FROM alluvium_check(); TABLE alluvium_schema_changes"), "");
    }
}

fn connect(address: SocketAddr) -> Session {
    Conversation::begin(knock(address, "user\0postgres\0"))
}

/// Whether the answer of a session has arrived up to its ReadyForQuery.
fn has_answer(session: &Session) -> bool {
    let mut bytes = [0; 4096];
    session.stream.set_nonblocking(true).expect("an open socket");
    let length = session.stream.peek(&mut bytes).unwrap_or(0);
    session.stream.set_nonblocking(false).expect("an open socket");
    bytes[..length.saturating_sub(1)].ends_with(b"Z\0\0\0\x05")
}

/// Returns the definition and the rows of `t`, without added columns.
fn contents(session: &mut Session) -> String {
    session.text(&format!(
        "SELECT * FROM ({DEFINITION}) AS parts (part) ORDER BY part COLLATE \"C\";
        SELECT tag, id, part, code, amount, parent, md5(note), derived FROM t ORDER BY tag"
    ))
}
