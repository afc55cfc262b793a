//! The files of the audit log: one JSON object in each line, rotated by size.
//!
//! Refused logins have files of their own, so that a client without a password cannot push other records out. A record is handed
//! to the operating system before its action takes effect, and is not synced.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_monitoring::audit::{AuditEvent, AuditLog, AuditRecord};
use alluvium_process::{CommandError, Context, shell};
use parking_lot::Mutex;
use serde_json::{Value, json};

const ACTIONS: &str = "audit.log";
const REFUSED_LOGINS: &str = "refused.log";
/// The number of rotated files that are kept of each kind. `NAME.1` is the newest.
const KEPT_FILES: u32 = 9;

/// The treatment of logins and DDL while the audit log cannot be written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OnFailure {
    /// Logins and DDL fail with SQLSTATE 58030.
    Refuse,
    /// Logins and DDL succeed without an audit record.
    Continue,
}

/// The audit log of a process.
pub struct AuditFiles {
    directory: PathBuf,
    file_bytes: u64,
    on_failure: OnFailure,
    writing: Mutex<()>,
}

/// A handle to the audit log for the SQL server of one branch.
struct OfBranch(Arc<AuditFiles>, String);

impl AuditFiles {
    /// Creates the directory and its files if they are missing. Fails if they cannot be written.
    pub fn open(directory: &Path, file_bytes: u64, on_failure: OnFailure) -> Result<AuditFiles, CommandError> {
        let files = AuditFiles { directory: directory.to_owned(), file_bytes, on_failure, writing: Mutex::default() };
        let opened =
            std::fs::create_dir_all(directory).and_then(|()| files.file(ACTIONS)).and(files.file(REFUSED_LOGINS));
        opened.with_context(|| format!("cannot write the audit log in {}", directory.display()))?;
        metrics::counter!("alluvium_audit_records_total", "outcome" => "failed").increment(0);
        Ok(files)
    }

    /// The destination for the records of a branch.
    pub fn of_branch(self: &Arc<Self>, branch: &str) -> Arc<dyn AuditLog> {
        Arc::new(OfBranch(self.clone(), branch.to_owned()))
    }

    /// Opens an audit file. This happens for each record, so a collector may move or delete a file at any time.
    fn file(&self, name: &str) -> std::io::Result<File> {
        OpenOptions::new().append(true).create(true).mode(0o600).open(self.directory.join(name))
    }

    fn append(&self, name: &str, line: &[u8]) -> std::io::Result<()> {
        let _writing = self.writing.lock();
        let mut file = self.file(name)?;
        let mut length = file.metadata()?.len();
        if length > 0 && length + line.len() as u64 > self.file_bytes {
            self.rotate(name)?;
            file = self.file(name)?;
            length = 0;
        }
        // A part of a line would spoil the next record too.
        file.write_all(line).inspect_err(|_| drop(file.set_len(length)))
    }

    fn rotate(&self, name: &str) -> std::io::Result<()> {
        let path = |age: u32| self.directory.join(if age == 0 { name.to_owned() } else { format!("{name}.{age}") });
        (0..KEPT_FILES).rev().try_for_each(|age| match std::fs::rename(path(age), path(age + 1)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            renamed => renamed,
        })
    }
}

impl AuditLog for OfBranch {
    fn write(&self, record: &AuditRecord<'_>) -> Result<(), SqlError> {
        let OfBranch(files, branch) = self;
        let time = jiff::Timestamp::from_microsecond(shell::clock_since_1970().cast_signed()).unwrap_or_default();
        let mut line = json!({ "time": format!("{time:.6}"), "branch": branch });
        if let (Value::Object(line), Value::Object(fields)) = (&mut line, json!(record)) {
            line.extend(fields);
        }
        let name = if matches!(record.event, AuditEvent::LoginRefused { .. }) { REFUSED_LOGINS } else { ACTIONS };
        let written = files.append(name, format!("{line}\n").as_bytes());
        let outcome = if written.is_ok() { "written" } else { "failed" };
        metrics::counter!("alluvium_audit_records_total", "outcome" => outcome).increment(1);
        let Err(error) = written else { return Ok(()) };
        tracing::error!(%error, record = line.to_string(), "cannot write the audit log");
        match files.on_failure {
            OnFailure::Refuse => {
                Err(SqlError::new(SqlState::IO_ERROR, format!("could not write the audit log: {error}")))
            }
            OnFailure::Continue => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_rotated_and_refused_logins_displace_nothing_else() {
        let directory = tempfile::tempdir().unwrap();
        let files = AuditFiles::open(directory.path(), 10, OnFailure::Refuse).unwrap();
        files.append(ACTIONS, b"longer than a file\n").unwrap();
        (0..100).for_each(|number| files.append(REFUSED_LOGINS, format!("{number:04}\n").as_bytes()).unwrap());
        let read = |name: &str| std::fs::read_to_string(directory.path().join(name)).unwrap();
        assert_eq!([read("refused.log"), read("refused.log.9")], ["0098\n0099\n", "0080\n0081\n"]);
        assert_eq!(read(ACTIONS), "longer than a file\n");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 11);
    }

    #[test]
    fn a_failure_is_an_error_only_if_that_is_asked_for() {
        for on_failure in [OnFailure::Refuse, OnFailure::Continue] {
            let directory = tempfile::tempdir().unwrap();
            let log = Arc::new(AuditFiles::open(directory.path(), 1 << 20, on_failure).unwrap()).of_branch("main");
            drop(directory);
            let event = AuditEvent::Commit { first: 1, last: 1 };
            let written = log.write(&AuditRecord { event, session: None, user: "", database: "", client: "" });
            assert_eq!(written.is_err(), on_failure == OnFailure::Refuse);
        }
    }
}
