//! The data directory: made when missing, private to its user, and owned by one process at a time.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::Write;
use std::path::{Path, PathBuf};

use crate::{CommandError, Context, command_error};

/// A locked data directory. The lock ends with the process, however it ends.
pub struct DataDirectory {
    path: PathBuf,
    _lock: File,
}

impl DataDirectory {
    /// Creates the directory if need be and locks it.
    pub fn open(path: &Path) -> Result<Self, CommandError> {
        let shown = path.display();
        create_private(path).with_context(|| format!("cannot create data directory {shown}"))?;
        let lock_path = path.join("LOCK");
        let mut lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(&lock_path)
            .with_context(|| format!("cannot open {}", lock_path.display()))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let owner = std::fs::read_to_string(&lock_path).unwrap_or_default();
                let owner =
                    if owner.trim().is_empty() { String::new() } else { format!(" (process {})", owner.trim()) };
                return Err(command_error!(
                    "data directory {shown} is in use by another alluvium{owner}; stop it or choose another with --data-dir"
                ));
            }
            Err(TryLockError::Error(error)) => {
                return Err(command_error!("cannot lock {}: {error}", lock_path.display()));
            }
        }
        // Only for the message above; the lock itself is the kernel's.
        if let Err(error) = lock.set_len(0).and_then(|()| write!(lock, "{}", std::process::id())) {
            tracing::warn!(%error, "cannot write PID file {}", lock_path.display());
        }

        Ok(Self { path: path.to_owned(), _lock: lock })
    }

    /// Returns a subdirectory, which is created if it is missing.
    pub fn sub(&self, name: &str) -> Result<PathBuf, CommandError> {
        let path = self.path.join(name);
        create_private(&path).with_context(|| format!("cannot create {}", path.display()))?;
        std::path::absolute(&path).with_context(|| format!("cannot resolve {}", path.display()))
    }

    /// Returns an empty subdirectory. Anything that an earlier process has left in it is removed.
    pub fn emptied(&self, name: &str) -> Result<PathBuf, CommandError> {
        let path = self.sub(name)?;
        let failed = |error: std::io::Error| command_error!("cannot empty {}: {error}", path.display());
        // The directory itself stays: it may be a mount point or a link.
        for entry in std::fs::read_dir(&path).map_err(failed)? {
            let entry = entry.map_err(failed)?.path();
            let removed = if entry.is_dir() { std::fs::remove_dir_all(entry) } else { std::fs::remove_file(entry) };
            removed.map_err(failed)?;
        }
        Ok(path)
    }
}

/// Creates a directory if it is missing, and closes it to other users. The root of a volume may have to stay open, which is why
/// each subdirectory is closed too.
pub fn create_private(path: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(path)?;
    alluvium_objects::make_private(path).map(drop)
}
