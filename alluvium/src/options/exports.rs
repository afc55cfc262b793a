//! The directory of `COPY … TO`. SQL can replace any file in it, so it must be apart from everything else that the options name.

use std::path::{Path, PathBuf};

use alluvium_process::directory::create_private;
use alluvium_process::{CommandError, Context, command_error};
use clap::{ArgMatches, Args};

/// The option.
#[derive(Args)]
pub struct ExportArguments {
    /// Directory in which COPY TO may write files; without it, SQL writes no file on this machine. It must be apart from all other
    /// files and directories of the process, and is closed to other users.
    #[arg(long, env = "ALLUVIUM_EXPORT_DIR")]
    export_dir: Option<PathBuf>,
}

const OWN_ID: &str = "export_dir";

impl ExportArguments {
    /// Closes the directory to other users, and returns it as an absolute path.
    pub fn directory(&self) -> Result<Option<PathBuf>, CommandError> {
        let open = |path: &Path| create_private(path).and_then(|()| std::path::absolute(path));
        self.export_dir.as_deref().map(open).transpose().context("--export-dir")
    }
}

/// Returns a path with its symbolic links resolved. Its last components need not exist.
fn resolved(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    path.ancestors().find_map(|known| Some(known.canonicalize().ok()?.join(path.strip_prefix(known).ok()?)))
}

/// The local paths among the values of an option. An option of another type has none.
fn paths(matches: &ArgMatches, id: &str) -> Vec<PathBuf> {
    let paths = matches.try_get_many::<PathBuf>(id).into_iter().flatten().flatten().cloned();
    let texts = matches.try_get_many::<String>(id).into_iter().flatten().flatten().filter(|text| !text.is_empty());
    let named =
        texts.filter_map(|text| if id.ends_with("_file") { Some(&**text) } else { text.strip_prefix("file://") });
    paths.chain(named.map(PathBuf::from)).collect()
}

/// Refuses an export directory that holds the program or a path of another option, or lies within one. `matches` are those of
/// any subcommand, so that an option which is added later is covered too.
pub fn check_apart(matches: &ArgMatches) -> Result<(), CommandError> {
    let Some(given) = paths(matches, OWN_ID).pop() else { return Ok(()) };
    let exports = given.canonicalize().ok().filter(|path| path.is_dir());
    let exports = exports.with_context(|| format!("--export-dir: {} is not a directory", given.display()))?;
    let ids = matches.ids().map(clap::Id::as_str).filter(|id| *id != OWN_ID);
    let others = ids.flat_map(|id| paths(matches, id)).chain(std::env::current_exe());
    match others.filter_map(|path| resolved(&path)).find(|path| path.starts_with(&exports) || exports.starts_with(path))
    {
        Some(path) => {
            Err(command_error!("--export-dir must be apart from {}, which SQL could overwrite", path.display()))
        }
        None => Ok(()),
    }
}
