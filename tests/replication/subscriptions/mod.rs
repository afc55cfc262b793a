//! Alluvium as a subscriber.

mod connections;
mod control;
mod copies;
mod faults;
mod options;
mod rows;

use std::net::SocketAddr;
use std::path::Path;

use super::{connection_string, run, start_peer, wait_for_rows};
use crate::harness::Program;
use crate::harness::postgres::Postgres;

/// A PostgreSQL and an Alluvium.
struct Pair {
    source: SocketAddr,
    target: SocketAddr,
    peer: Postgres,
    program: Program,
    directory: tempfile::TempDir,
}

impl Pair {
    /// Starts both with a schema. The source gets a publication `p` of all tables.
    fn start(schema: &str) -> Pair {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let peer = start_peer();
        let program = Program::start(directory.path());
        let source = peer.address;
        let target = program.address;
        run(source, &format!("{schema}; CREATE PUBLICATION p FOR ALL TABLES"));
        run(target, schema);
        Pair { source, target, peer, program, directory }
    }

    /// Creates the subscription `s`, and waits for the end of its initial copy.
    fn subscribe(&self) {
        run(self.target, &create(self.source));
        self.wait_for("state", "streaming");
    }

    /// Stops Alluvium, and replaces it by the one that `start` returns for its data directory.
    fn restart(self, start: impl FnOnce(&Path) -> Program) -> Pair {
        self.program.stop();
        let program = start(self.directory.path());
        Pair { target: program.address, program, ..self }
    }

    /// Waits until columns of `alluvium_subscriptions` have these values.
    #[track_caller]
    fn wait_for(&self, columns: &str, expected: &str) {
        wait_for_rows(self.target, &format!("SELECT {columns} FROM alluvium_subscriptions"), expected);
    }
}

fn create(source: SocketAddr) -> String {
    format!("CREATE SUBSCRIPTION s CONNECTION '{}' PUBLICATION p", connection_string(source))
}
