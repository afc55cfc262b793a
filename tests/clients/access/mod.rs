//! Admission of clients, with libpq as the client: access rules, certificates, the limit on failed logins, and the audit log.

mod audit;
mod certificates;
mod files;
mod libpq;
mod other_users;
mod rules;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::harness::tools::{client_program, succeeded};
use crate::harness::{Program, binary};

/// The first rule of each file, so that the test itself is admitted.
const ADMIN_RULE: &str = "host all postgres 127.0.0.1/32 trust";

/// A directory with a server's certificate in `tls`.
struct Files(TempDir);

impl Files {
    fn new() -> Files {
        let files = Files(tempfile::tempdir().expect("a temporary directory"));
        let made = Command::new(binary()).args(["ctl", "certificates", &files.path("tls")]).output();
        succeeded("ctl certificates", made.expect("it starts"));
        files.set_rules("");
        files
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn set_rules(&self, rules: &str) {
        std::fs::write(self.path("rules.new"), format!("{ADMIN_RULE}\n{rules}")).expect("it can be written");
        std::fs::rename(self.path("rules.new"), self.path("rules")).expect("it can be renamed");
    }

    /// The options for the certificate and the rules.
    fn options(&self) -> String {
        let tls = self.path("tls");
        let rules = self.path("rules");
        format!("--tls-certificate {tls}/certificate.pem --tls-key {tls}/key.pem --hba-file {rules}")
    }

    fn start(&self, more: &str) -> Program {
        let options = format!("{} {more}", self.options());
        Program::start_with(&PathBuf::from(self.path("data")), &Vec::from_iter(options.split_whitespace()))
    }

    fn ctl(&self, program: &Program, line: &str) {
        let api = format!("http://{}", program.address_of("watch"));
        let output = Command::new(binary()).arg("ctl").args(line.split(' ')).args(["--api", &api]).output();
        succeeded(line, output.expect("it starts"));
    }
}

/// All that psql prints for statements, each a message of its own. `connection` has libpq's keywords.
fn told(address: SocketAddr, connection: &str, statements: &[&str]) -> String {
    let mut psql = client_program("psql", address);
    psql.env_remove("PGPASSWORD").env("PGSSLMODE", "disable").args(["-XAtqw", "-v", "VERBOSITY=verbose"]);
    psql.args(statements.iter().flat_map(|statement| ["-c", statement]));
    let output = psql.arg(format!("dbname=postgres {connection}")).output().expect("psql starts");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned()
}

/// Runs statements as `postgres`, which must print `expected`.
#[track_caller]
fn admin(address: SocketAddr, sql: &str, expected: &str) {
    assert_eq!(told(address, "", &[sql]), expected, "{sql}");
}

/// Tries logins. Each is admitted if its text is empty, and else refused with that text.
#[track_caller]
fn check(address: SocketAddr, logins: &[(&str, &str)]) {
    for (connection, refusal) in logins {
        let told = told(address, connection, &["SELECT 'admitted'"]);
        assert!(if refusal.is_empty() { told == "admitted" } else { told.contains(refusal) }, "{connection}: {told}");
    }
}
