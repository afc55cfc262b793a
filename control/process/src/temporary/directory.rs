//! The private directory of a temporary server, in a place that all users of the machine share.
//!
//! A process may use or remove such a directory only after it has *claimed* it, by locking the directory itself. A lock file would not
//! do, because it is missing both from a new directory and from one that is half removed.

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::owner::ENDING_SIGNALS;
use super::random_digits;
use crate::{CommandError, Context, command_error, server_log};

/// The beginning of a directory's name. The rest is [`random_digits`].
const PREFIX: &str = "alluvium-temporary-";
/// The number of new directories that a start may lose to other servers, before it gives up.
const MAX_ATTEMPTS: usize = 16;

/// A claimed directory that only this user can enter. Dropping the value removes it.
pub struct TemporaryDirectory {
    path: PathBuf,
    _lock: File,
}

impl TemporaryDirectory {
    /// Creates a directory in the system's place for temporary files.
    pub fn create() -> Result<TemporaryDirectory, CommandError> {
        let parent = std::path::absolute(std::env::temp_dir()).context("TMPDIR")?;
        Self::create_in(&parent, Self::claim)
    }

    /// Creates directories in `parent` until `claim` gets one of them.
    fn create_in(
        parent: &Path,
        mut claim: impl FnMut(&Path) -> io::Result<Option<Self>>,
    ) -> Result<Self, CommandError> {
        let failed = || format!("cannot create a directory in {} (TMPDIR chooses another place)", parent.display());
        for _ in 0..MAX_ATTEMPTS {
            let path = parent.join(format!("{PREFIX}{}", random_digits()));
            DirBuilder::new().mode(0o700).create(&path).with_context(failed)?;
            match claim(&path) {
                Ok(Some(directory)) => return Ok(directory),
                // Until it is claimed, the directory looks abandoned. Another server has been faster, and removes it.
                Ok(None) => {}
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                // The file system cannot lock a directory, so no later start could remove this one.
                Err(error) => return std::fs::remove_dir(&path).and(Err(error)).with_context(failed),
            }
        }
        Err(command_error!("{}: other processes have taken {MAX_ATTEMPTS} directories", failed()))
    }

    /// Returns `None` if another process has the directory. Fails for a link, a file, and a directory of another user.
    fn claim(path: &Path) -> io::Result<Option<TemporaryDirectory>> {
        let lock = OpenOptions::new().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(path)?;
        let opened = lock.metadata()?;
        // SAFETY: the call has no arguments, and cannot fail.
        if opened.uid() != unsafe { libc::geteuid() } {
            return Err(io::Error::other("the directory belongs to another user"));
        }
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        // The last holder of the lock may have removed the directory since it was opened here.
        let named = std::fs::symlink_metadata(path)?;
        let is_same = named.dev() == opened.dev() && named.ino() == opened.ino();
        Ok(is_same.then(|| TemporaryDirectory { path: path.to_owned(), _lock: lock }))
    }

    /// The absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Ends the process at once, whatever its other threads are doing, and removes the directory.
    ///
    /// The process replaces itself by `rm`. That stops all threads first, so none can create a file during the removal. And the parent
    /// sees the process end only when the directory is gone.
    pub fn remove_and_exit(&self) -> ! {
        for signal in ENDING_SIGNALS {
            // SAFETY: no handler is installed. `rm` inherits the setting, so a second signal does not interrupt it.
            unsafe { libc::signal(signal, libc::SIG_IGN) };
        }
        server_log::flush();
        let _ = Command::new("/bin/rm").arg("-rf").arg(&self.path).exec();
        // The system has no `rm`, as in the container image. A file that is created meanwhile stays until the next start.
        let is_removed = self.remove();
        server_log::flush();
        std::process::exit(i32::from(!is_removed))
    }

    /// Removes the directory without following links, and returns whether it is gone.
    fn remove(&self) -> bool {
        let error = std::fs::remove_dir_all(&self.path).err().filter(|error| error.kind() != ErrorKind::NotFound);
        error.inspect(|error| tracing::warn!(%error, "cannot remove {}", self.path.display())).is_none()
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        self.remove();
    }
}

/// Removes the directories of this user's temporary servers that were killed.
pub fn remove_abandoned() {
    let is_random = |digits: &str| digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    // Some systems let users create temporary files, but not list them.
    for entry in std::fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        if entry.file_name().to_str().and_then(|name| name.strip_prefix(PREFIX)).is_some_and(is_random) {
            // An entry that cannot be claimed is in use, or is not ours.
            drop(TemporaryDirectory::claim(&entry.path()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a directory while another server takes the first `losses` candidates.
    fn create_after(losses: usize, parent: &Path) -> Result<TemporaryDirectory, CommandError> {
        let mut attempts = 0_usize;
        TemporaryDirectory::create_in(parent, |path| {
            attempts += 1;
            let rival = if attempts <= losses { TemporaryDirectory::claim(path)? } else { None };
            // In turn, the other server has already removed the directory, or still holds it.
            let _held = rival.filter(|_| attempts.is_multiple_of(2));
            TemporaryDirectory::claim(path)
        })
    }

    #[test]
    fn a_start_gives_up_when_it_has_lost_too_many_directories() {
        let parent = tempfile::tempdir().unwrap();
        assert!(create_after(MAX_ATTEMPTS - 1, parent.path()).unwrap().path().is_dir());
        for losses in [MAX_ATTEMPTS, usize::MAX] {
            let message = create_after(losses, parent.path()).map(drop).unwrap_err().to_string();
            assert!(message.ends_with(&format!("have taken {MAX_ATTEMPTS} directories")), "{message}");
        }
        assert_eq!(std::fs::read_dir(parent.path()).unwrap().count(), 0);
    }
}
