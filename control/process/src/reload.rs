//! Files that are loaded again while the process runs: when they change, and on SIGHUP.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use crate::{CommandError, Context};

/// Interval at which the files are read. Mounted files change without a signal.
const READ_EVERY: Duration = Duration::from_millis(500);

/// Calls `load` on SIGHUP, and when `paths` have changed and then stayed the same for one interval, so not while they are being
/// written. After an error `load` must keep the earlier contents. `kind` names the files in the log and
/// in the metric. To be called within a tokio runtime.
pub fn follow(
    kind: &'static str,
    paths: Vec<PathBuf>,
    load: impl Fn() -> Result<(), CommandError> + Send + Sync + 'static,
) -> Result<(), CommandError> {
    let mut hangups = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
    let read = Arc::new(move || paths.iter().map(|path| std::fs::read(path).ok()).collect::<Vec<_>>());
    let load = Arc::new(load);
    tokio::spawn(async move {
        // The files may have changed since the caller has loaded them, so the first contents are loaded again.
        let mut loaded = None;
        let mut seen = None;
        let mut is_valid = true;
        loop {
            metrics::gauge!("alluvium_reloaded_file_valid", "file" => kind).set(f64::from(u8::from(is_valid)));
            let is_asked = matches!(tokio::time::timeout(READ_EVERY, hangups.recv()).await, Ok(Some(())));
            let read = read.clone();
            let load = load.clone();
            let Ok(contents) = tokio::task::spawn_blocking(move || Some(read())).await else { return };
            if is_asked || (contents == seen && contents != loaded) {
                let Ok(outcome) = tokio::task::spawn_blocking(move || load()).await else { return };
                match &outcome {
                    Ok(()) if loaded.is_none() && !is_asked => {}
                    Ok(()) => tracing::info!(file = kind, "reloaded a file"),
                    Err(error) => {
                        tracing::error!(file = kind, %error, "cannot reload a file; keeping its old contents")
                    }
                }
                loaded = contents.clone();
                is_valid = outcome.is_ok();
            }
            seen = contents;
        }
    });
    Ok(())
}

/// The text, in UTF-8, of a file that an option names.
pub fn read(path: &Path) -> Result<Vec<u8>, CommandError> {
    crate::tokens::read(path).map(String::into_bytes)
}
