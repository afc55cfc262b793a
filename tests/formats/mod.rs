//! The promise that stored formats upgrade: this program opens the data directories, logs, buckets and backups that each version has written.
//!
//! `tests/formats/write` makes them, and `docs/internals/formats.md` says when. If a test here fails, mend the program: users have such data.

mod cluster;
mod refused;
mod text;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::tools::{psql_text, repository, succeeded};
use crate::harness::{Program, binary};

/// A running database: `alluvium dev`, or a cluster.
trait Server {
    /// The address of the primary.
    fn address(&self) -> SocketAddr;
    /// Runs `alluvium ctl`, and returns its output.
    fn ctl(&self, line: &str) -> String;
    /// Shuts it down in good order.
    fn stop(self);
}

impl Server for Program {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn ctl(&self, line: &str) -> String {
        ctl(&Vec::from_iter(format!("{line} --api http://{}", self.address_of("watch")).split(' ')))
    }

    fn stop(self) {
        Program::stop(self);
    }
}

fn unpack(archive: &Path) -> TempDir {
    let unpacked = tempfile::tempdir().expect("a temporary directory");
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "--touch", "-xJf"]).arg(archive).arg("-C").arg(unpacked.path());
    succeeded("tar", tar.output().expect("tar starts"));
    unpacked
}

/// The folder of a version, and a fresh copy of its archive's contents.
struct Stored {
    folder: PathBuf,
    unpacked: TempDir,
}

impl Stored {
    fn of(version: &str) -> Stored {
        let folder = repository().join("tests/formats").join(version);
        let unpacked = unpack(&folder.join("data.tar.xz"));
        Stored { folder, unpacked }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.unpacked.path().join(name)
    }

    fn url(&self, name: &str) -> String {
        format!("file://{}", self.path(name).display())
    }

    /// Starts the program on one of the directories, with its store of backups.
    fn start(&self, name: &str, options: &[&str]) -> Program {
        let backups = self.url(&format!("{name}/backups"));
        Program::start_with(&self.path(name), &[&["--autovacuum", "off", "--backup-to", &backups], options].concat())
    }

    /// Restores the backup of one of the directories into an empty store, and starts the program on that.
    fn restore(&self, name: &str, options: &[&str]) -> Program {
        let backups = self.url(&format!("{name}/backups"));
        let store = self.url("restored-store");
        ctl(&[&["disaster-recovery", "--from", &backups, "--store", &store, "--yes"], options].concat());
        Program::start_with(&self.path("restored"), &[&["--autovacuum", "off", "--store", &store], options].concat())
    }

    /// The output of one of the version's SQL files.
    fn run(&self, server: &impl Server, file: &str) -> String {
        psql_text(server.address(), &["-Atq"], &read(&self.folder.join(file)))
    }

    /// Checks the contents of a server that `start` opens, writes to it, and checks the writes after a restart.
    fn read_and_write<S: Server>(&self, start: impl Fn() -> S) {
        let server = start();
        self.assert_as_written(&server);
        server.ctl("branch create past --restore-point first");
        assert_eq!(query(&server, "past", "TABLE note"), "at the restore point\n");

        self.run(&server, "writes.sql");
        let changed = self.run(&server, "questions.sql");
        server.stop();
        let server = start();
        assert_eq!(self.run(&server, "questions.sql"), changed);
        assert_sound(&server);
    }

    /// Asserts that the answers are those of the version itself, and that the database is sound.
    fn assert_as_written(&self, server: &impl Server) {
        let mut given = self.run(server, "questions.sql");
        // Version 0.4.0 listed these functions with the argument `refcursor` instead of `text`. They could not be called.
        for corrected in ["f|47 textout 1790\n", "f|2415 textsend 1790\n"] {
            given = given.replace(corrected, "");
        }
        let expected = read(&self.folder.join("answers.txt"));
        for (number, (given, expected)) in given.lines().zip(expected.lines()).enumerate() {
            assert_eq!(given, expected, "line {} of answers.txt in {}", number + 1, self.folder.display());
        }
        assert_eq!(given.len(), expected.len(), "the length of answers.txt in {}", self.folder.display());
        let branches: Value = serde_json::from_str(&server.ctl("branch list --json")).expect("JSON");
        let expected = serde_json::from_str(&read(&self.folder.join("branches.json"))).expect("JSON");
        assert!(includes(&branches, &expected), "{branches:#} lacks a part of {expected:#}");
        assert_sound(server);
    }
}

/// The one version whose directories are refused. Formats upgrade only from 0.4.0 on.
const REFUSED_VERSION: &str = "0.3.0";

/// The versions whose stored directories can be opened, oldest first.
fn versions() -> Vec<String> {
    let entries = std::fs::read_dir(repository().join("tests/formats")).expect("the folder exists");
    let folders = entries.map(|entry| entry.expect("an entry")).filter(|entry| entry.path().is_dir());
    let mut versions: Vec<String> = folders.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    let numbers =
        |version: &String| version.split('.').map(|part| part.parse().expect("a number")).collect::<Vec<u32>>();
    versions.sort_by_key(numbers);
    assert_eq!(versions.remove(0), REFUSED_VERSION);
    versions
}

fn newest() -> Stored {
    Stored::of(&versions().pop().expect("there is a first version"))
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn ctl(arguments: &[&str]) -> String {
    let output = Command::new(binary()).arg("ctl").args(arguments).stdin(Stdio::null()).output();
    succeeded(&format!("ctl {arguments:?}"), output.expect("it starts"))
}

/// Whether a document has all fields and elements of another. Later versions may show more.
fn includes(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(_), Value::Object(fields)) => fields.iter().all(|(name, field)| includes(&whole[name], field)),
        (Value::Array(all), Value::Array(some)) => some.iter().all(|one| all.iter().any(|other| includes(other, one))),
        _ => whole == part,
    }
}

fn query(server: &impl Server, branch: &str, text: &str) -> String {
    psql_text(server.address(), &["-At", "-d", &format!("dbname=postgres options='-c alluvium.branch={branch}'")], text)
}

/// Checks every layer and page, and every table against its indexes.
fn assert_sound(server: &impl Server) {
    assert_eq!(query(server, "main", "SELECT * FROM alluvium_check()"), "");
    server.ctl("shard scrub");
}

#[test]
fn directories_of_every_version_are_read_and_written() {
    for stored in versions().iter().map(|version| Stored::of(version)) {
        stored.read_and_write(|| stored.start("plain", &[]));
    }
}

#[test]
fn backups_of_every_version_are_restored() {
    for stored in versions().iter().map(|version| Stored::of(version)) {
        stored.assert_as_written(&stored.restore("plain", &[]));
    }
}

#[test]
fn encrypted_directories_and_backups_of_every_version_are_read() {
    const ROWS: &str = "SELECT count(*), sum(n), count(DISTINCT place) FROM secret";
    for stored in versions().iter().map(|version| Stored::of(version)) {
        let key = stored.path("key").display().to_string();
        let options = ["--encryption-key-file", &key];
        assert_eq!(query(&stored.restore("encrypted", &options), "main", ROWS), "501|125751|2\n");

        let program = stored.start("encrypted", &options);
        query(&program, "main", "INSERT INTO secret VALUES (502, 'after the upgrade')");
        program.stop();
        let program = stored.start("encrypted", &options);
        assert_eq!(query(&program, "main", ROWS), "502|126253|3\n");
        assert_sound(&program);
    }
}

/// `tests/repository/tidy.rs` checks that the table has the values of the source.
#[test]
fn a_new_format_or_release_has_stored_directories() {
    let page = read(&repository().join("docs/internals/formats.md"));
    let written = read(&newest().path("formats.txt"));
    assert!(written.lines().count() > 10, "{written}");
    for (format, value) in written.lines().map(|line| line.split_once('|').expect("a name and a value")) {
        let row = page.lines().find_map(|line| line.strip_prefix(&format!("| {format} | ")));
        let present = row.and_then(|row| row.split(" | ").nth(1));
        assert_eq!(present, Some(value), "{format}: see \"Changing a stored format\" in docs/internals/formats.md");
    }
    let changelog = read(&repository().join("CHANGELOG.md"));
    let headings = changelog.lines().filter_map(|line| line.strip_prefix("## ")?.split_once(" ("));
    for (version, _) in headings.filter(|(version, date)| *date != "unreleased)" && *version != REFUSED_VERSION) {
        assert!(versions().iter().any(|stored| stored == version), "run tests/formats/write for {version}");
    }
}
