//! The choice of the time zone rules at the start of a process.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use alluvium_process::{CommandError, Context, command_error};
use alluvium_types::datetime::ZoneRules;

/// The entries that hold the host's own zone, or further copies of all zones.
const IGNORED: [&str; 4] = ["localtime", "posixrules", "posix", "right"];
/// The greatest number of folders in the name of a zone, as in `America/Argentina/Salta`.
const MAX_FOLDERS: usize = 2;
/// The limit on the size of all files together. A release has less than 2 MiB.
const MAX_BYTES: u64 = 32 << 20;

/// Chooses the rules of a directory, or else the bundled ones. The call must precede all use of time zones.
pub fn choose(directory: Option<&Path>) -> Result<(), CommandError> {
    if let Some(directory) = directory {
        load(directory).with_context(|| format!("cannot use --time-zone-directory {}", directory.display()))?.install();
    }
    tracing::info!(rules = ZoneRules::in_use().identity(), "time zone rules chosen");
    Ok(())
}

/// Reads all files now, so that a later update of the directory cannot mix two releases.
fn load(directory: &Path) -> Result<ZoneRules, CommandError> {
    let mut files = BTreeMap::new();
    let mut total_bytes = 0;
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(directory.join(&folder)).context("cannot list the files")? {
            let entry = entry.context("cannot list the files")?;
            let name = format!("{folder}{}", entry.file_name().display());
            if name[folder.len()..].starts_with('.') || IGNORED.contains(&name.as_str()) {
                continue;
            }
            let unreadable = || format!("cannot read {name}");
            let metadata = fs::metadata(entry.path()).with_context(unreadable)?;
            total_bytes += metadata.len();
            if total_bytes > MAX_BYTES {
                return Err(command_error!("the files are too large for a time zone database"));
            } else if metadata.is_file() {
                let bytes = fs::read(entry.path()).with_context(unreadable)?;
                files.insert(name, bytes);
            } else if metadata.is_dir() && folder.matches('/').count() < MAX_FOLDERS {
                folders.push(name + "/");
            } else {
                return Err(command_error!("{name} does not belong to a time zone database"));
            }
        }
    }
    ZoneRules::of_files(&files).map_err(|error| command_error!("{error}"))
}
