//! `alluvium ctl import`, from database `postgres` of a peer.

mod assessment;
mod check;
mod ddl;
mod export;
mod globals;
mod load;
mod managed;
mod migrations;
mod moves;
mod parts;
mod way_back;

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::{peer_programs, run};
use crate::harness::postgres::Postgres;
use crate::harness::tools::{POSTGRES_PROGRAMS, succeeded};
use crate::harness::{PASSWORD, Program, binary};

const START: [&str; 2] = ["--unkeyed", "full"];
const CUTOVER: [&str; 4] = ["cutover", "--keep-source-current", "--trust-role", "shop"];
/// The beginning of a session that changes a read-only side.
const BYPASS: &str = "SET default_transaction_read_only = off; SET alluvium_import.bypass = on;";

/// A PostgreSQL with the application of `schema.sql`, and an empty Alluvium.
struct Move {
    /// The subcommand of `ctl`: `import` or `export`.
    direction: &'static str,
    source: SocketAddr,
    target: SocketAddr,
    /// The importing role at the source.
    role: &'static str,
    /// The database at the target.
    database: &'static str,
    _servers: (Postgres, Program),
    _directory: tempfile::TempDir,
}

impl Move {
    fn new(role: &'static str, database: &'static str) -> Move {
        Move::in_direction("import", role, database)
    }

    /// For an export, the application is in Alluvium, and PostgreSQL is empty.
    fn in_direction(direction: &'static str, role: &'static str, database: &'static str) -> Move {
        Move::with_peer(&peer_programs(), direction, role, database)
    }

    /// Uses the version of PostgreSQL whose programs are in the folder `programs`.
    fn with_peer(programs: &Path, direction: &'static str, role: &'static str, database: &'static str) -> Move {
        let directory = tempfile::tempdir().expect("a temporary directory");
        // Asynchronous commits stay unflushed, and so out of the stream, for a long time.
        let settings = [
            "wal_level=logical",
            "max_prepared_transactions=2",
            "wal_writer_delay=10s",
            "wal_retrieve_retry_interval=100ms",
        ];
        let peer = Postgres::start_with(programs, &settings);
        let program = Program::start(directory.path());
        let (source, target) =
            if direction == "import" { (peer.address, program.address) } else { (program.address, peer.address) };
        run(source, include_str!("schema.sql"));
        Move { direction, source, target, role, database, _servers: (peer, program), _directory: directory }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let password = PASSWORD.replace(' ', "%20");
        let variable = |option: &str| format!("alluvium_{}_{option}", self.direction).to_uppercase();
        let mut command = Command::new(binary());
        command
            .args(["ctl", self.direction])
            .args(arguments)
            .env("PATH", format!("{POSTGRES_PROGRAMS}:/usr/bin:/bin"))
            .env(variable("from"), format!("postgres://{}:{password}@{}/postgres", self.role, self.source))
            .env(variable("to"), format!("postgres://postgres:{password}@{}/{}", self.target, self.database));
        command
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    fn ctl(&self, arguments: &[&str]) -> String {
        succeeded(&format!("import {arguments:?}"), self.command(arguments).output().expect("the program starts"))
    }

    /// Runs a command that must fail and print all of `expected`. Returns both of its streams.
    #[track_caller]
    fn fails(&self, arguments: &[&str], expected: &[&str]) -> String {
        let output = self.command(arguments).output().expect("the program starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!output.status.success() && !text.contains(PASSWORD), "{arguments:?}: {text}");
        for part in expected {
            assert!(text.contains(part), "{arguments:?} does not print {part}: {text}");
        }
        text
    }

    /// Starts a command, and returns once it has printed a message.
    #[track_caller]
    fn run_until(&self, arguments: &[&str], message: &str) -> Child {
        let mut child =
            self.command(arguments).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("the program starts");
        let mut errors = BufReader::new(child.stderr.take().expect("piped"));
        let mut text = String::new();
        while !text.contains(message) {
            assert!(errors.read_line(&mut text).expect("text") > 0, "{arguments:?} has ended before {message}: {text}");
        }
        child
    }

    fn status(&self) -> serde_json::Value {
        serde_json::from_str(&self.ctl(&["status", "--json"])).expect("JSON")
    }

    fn at_target(&self, script: &str) -> String {
        run(self.target, &format!("\\connect {}\n{script}", self.database))
    }

    /// All definitions, settings and slots of the source.
    fn source_definitions(&self) -> String {
        let mut command = Command::new(peer_programs().join("pg_dumpall"));
        command.args(["--schema-only", "--dbname", &super::connection_string(self.source)]);
        let dump = succeeded("pg_dumpall", command.output().expect("pg_dumpall starts"));
        // `\restrict` has a random key.
        let lines: Vec<&str> = dump.lines().filter(|line| !line.starts_with('\\')).collect();
        let others = "SELECT slot_name FROM pg_replication_slots; SELECT setconfig FROM pg_db_role_setting ORDER BY 1";
        lines.join("\n") + &run(self.source, others)
    }
}

/// Sends a signal to a command, and waits for its end.
fn signal(mut child: Child, number: libc::c_int) {
    // SAFETY: the process is our child, and has not been waited for.
    unsafe { libc::kill(child.id() as libc::pid_t, number) };
    child.wait().expect("the command ends");
}
