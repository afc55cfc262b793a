//! COPY TO a file on the server, or to the object store.
//!
//! This is the only place where SQL names a file of the server. No role may choose one outside the export directory: the process can
//! also write its audit log, its keys and its access rules.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::WRITE_SERVER_FILES_OID;
use alluvium_executor::copy::CopyOptions;
use alluvium_executor::engine::ExportFile;

use super::stores::StoreUrl;
use super::to::CopyTo;
use crate::Effect;
use crate::client::Session;
use crate::context::SessionContext;

/// The size of the buffer in which COPY TO writes its output.
const BUFFER_BYTES: usize = 256 << 10;

/// A COPY whose query has begun, and where its data goes.
pub(crate) struct Export {
    pub(crate) copy: CopyTo,
    pub(crate) file: Box<dyn ExportFile>,
    pub(crate) context: Arc<SessionContext>,
}

impl Export {
    /// Writes all rows, and returns the command tag.
    #[expect(clippy::disallowed_methods, reason = "it passes as `Effect::Export`")]
    pub(crate) fn run(&mut self) -> Result<String> {
        let mut buffer = Vec::new();
        loop {
            let tag = self.copy.give(&mut |bytes| {
                buffer.extend_from_slice(bytes);
                buffer.len() < BUFFER_BYTES
            })?;
            // The file outlives a crash, so it must not get rows of a commit that the crash could undo.
            self.context.block_until_all_visible()?;
            self.file.write(&buffer)?;
            buffer.clear();
            if let Some(tag) = tag {
                // Until now, a repeated request would only replace an incomplete file.
                self.context.before_effect(Effect::Export)?;
                return self.file.finish().map(|()| tag);
            }
        }
    }
}

impl Session {
    /// Fails with 42501 unless the role may write files on the server.
    pub(crate) fn require_export_privilege(&self) -> Result<()> {
        if self.context.catalog()?.acts_as(self.context.role(), WRITE_SERVER_FILES_OID) {
            return Ok(());
        }
        let message = "must be superuser or have privileges of the pg_write_server_files role to COPY to a file";
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
            .with_hint("COPY TO STDOUT and psql's \\copy need no such privilege."))
    }

    /// Creates or replaces the destination of COPY TO: a file at an absolute path, or the object at `url`.
    pub(super) fn create_export(
        &mut self,
        name: &str,
        url: Option<&StoreUrl<'_>>,
        options: &CopyOptions,
    ) -> Result<Box<dyn ExportFile>> {
        if let Some(url) = url {
            let transaction = self.transaction()?.clone();
            let engine = self.engine_for("COPY to the object store")?;
            return engine.export(url.path(), options.compression_of(name)?, transaction.interrupt());
        }
        if !name.starts_with('/') {
            let error = match name.contains("://") {
                true => SqlError::unsupported("COPY to a URL outside the server's object store"),
                false => SqlError::new(SqlState::INVALID_NAME, "relative path not allowed for COPY to file"),
            };
            return Err(error.with_hint("Give an absolute path, or store://name for the server's object store."));
        }
        let directory = self.context.server.host.export_directory.as_deref();
        let path = permitted(directory, name)?;
        // A branch has a directory of its own, which its first export creates.
        if let Some(directory) = directory.filter(|directory| path.starts_with(directory)) {
            std::fs::create_dir_all(directory)
                .map_err(|error| failed("could not create the export directory", &error))?;
        }
        // A link could lead out of the directory.
        let file = OpenOptions::new().write(true).create(true).truncate(true).custom_flags(libc::O_NOFOLLOW).open(path);
        Ok(Box::new(ServerFile(
            file.map_err(|error| failed(&format!("could not open file \"{name}\" for writing"), &error))?,
        )))
    }
}

/// Returns the path of a file directly in `directory`, or of the null device. Fails with 42501 for any other name,
/// whether it exists or not.
fn permitted(directory: Option<&Path>, name: &str) -> Result<PathBuf> {
    let path = Path::new(name);
    let hint = match (directory, path.file_name()) {
        _ if name == "/dev/null" => return Ok(path.to_owned()),
        (Some(directory), Some(file)) if path.parent() == Some(directory) => return Ok(directory.join(file)),
        (Some(directory), _) => format!("Name a file directly in {}.", directory.display()),
        (None, _) => "Start the server with --export-dir, or use store://name or psql's \\copy.".to_owned(),
    };
    let message = format!("permission denied to write file \"{name}\": it is not in the export directory");
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).with_hint(hint))
}

/// A file on the server.
struct ServerFile(File);

impl ExportFile for ServerFile {
    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.write_all(bytes).map_err(|error| failed("could not write to COPY file", &error))
    }

    fn finish(&mut self) -> Result<()> {
        // As in PostgreSQL, the file is not synced.
        Ok(())
    }
}

fn failed(what: &str, error: &std::io::Error) -> SqlError {
    let state = match error.kind() {
        ErrorKind::NotFound => SqlState::UNDEFINED_FILE,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => SqlState::INSUFFICIENT_PRIVILEGE,
        ErrorKind::IsADirectory | ErrorKind::NotADirectory => SqlState::WRONG_OBJECT_TYPE,
        ErrorKind::StorageFull => SqlState::DISK_FULL,
        _ if error.raw_os_error() == Some(libc::ELOOP) => SqlState::INSUFFICIENT_PRIVILEGE,
        _ => SqlState::IO_ERROR,
    };
    SqlError::new(state, format!("{what}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_reported() {
        let mut file = ServerFile(OpenOptions::new().write(true).open("/dev/full").unwrap());
        assert_eq!(file.write(b"row").unwrap_err().code(), "53100");
    }
}
