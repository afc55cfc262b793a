//! Data at rest, with processes: its encryption, and the stores of other providers.
//! `storage/objects/src/encrypted/tests.rs` has the tampering with objects.

mod keys;
mod marker;
mod providers;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use alluvium_storage::testing::master_key_text;

use crate::harness::binary;

/// Writes a key file whole, and returns its path.
fn key_file(directory: &Path, name: &str, keys: &[u8]) -> String {
    let path = directory.join(name);
    let staged = directory.join("staged-keys");
    std::fs::write(&staged, master_key_text(keys)).expect("the directory can be written");
    std::fs::rename(staged, &path).expect("the directory can be written");
    path.display().to_string()
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Whether a command line of the program has succeeded, and all that it printed.
fn attempt(line: &str) -> (bool, String) {
    let mut command = Command::new("timeout");
    command.args(["120", &binary()]).args(words(line)).stdin(Stdio::null());
    let output = command.output().expect("it starts");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[track_caller]
fn run(line: &str) -> String {
    let (succeeded, said) = attempt(line);
    assert!(succeeded, "{line}: {said}");
    said
}

#[track_caller]
fn assert_refused(line: &str, reason: &str) {
    let (succeeded, said) = attempt(line);
    assert!(!succeeded && said.contains(reason), "{line} does not say {reason:?}: {said}");
}

/// The files at or below a path, in order.
fn files(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(path) else { return vec![path.to_owned()] };
    let mut found: Vec<PathBuf> = entries.flatten().flat_map(|entry| files(&entry.path())).collect();
    found.sort();
    found
}
