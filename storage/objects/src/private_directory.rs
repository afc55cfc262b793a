//! Closing a directory to the other users of the machine. The process's umask keeps new files private, so this is for directories
//! that an operator or an earlier version has made.

use std::fs::Permissions;
use std::io::{ErrorKind, Result};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const GROUP_AND_OTHERS: u32 = 0o077;
const STICKY: u32 = 0o1000;
/// The directories that version 0.5.0 has made at the root of a store.
const STORE_DIRECTORIES: [&str; 8] = ["backup", "branches", "exports", "identity", "keys", "log", "probe", "repair"];

/// Takes all rights on a directory from its group and from others. Returns false if it must stay as it is: it is shared like `/tmp`,
/// belongs to another user like the root of a volume, or is on a read-only file system.
pub fn make_private(directory: &Path) -> Result<bool> {
    let mode = std::fs::metadata(directory)?.permissions().mode();
    if mode & GROUP_AND_OTHERS == 0 {
        return Ok(true);
    }
    if mode & STICKY != 0 {
        return Ok(false);
    }
    match std::fs::set_permissions(directory, Permissions::from_mode(mode & !GROUP_AND_OTHERS)) {
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem) => Ok(false),
        outcome => outcome.map(|()| true),
    }
}

/// Makes the root of a store private, or else the store's directories in it.
pub(super) fn make_store_private(root: &Path) -> Result<()> {
    if make_private(root)? {
        return Ok(());
    }
    let mut present = STORE_DIRECTORIES.into_iter().map(|name| root.join(name)).filter(|path| path.is_dir());
    present.try_for_each(|directory| make_private(&directory).map(drop))
}
