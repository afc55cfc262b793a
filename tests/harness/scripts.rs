//! Discovery of test scripts. The tests of `sql/` include this file too.

use std::path::{Path, PathBuf};

/// The files with an extension in a folder and its subfolders, in the order of their names.
pub fn find(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let pattern = format!("{}/**/*.{extension}", glob::Pattern::escape(&folder.to_string_lossy()));
    let paths = glob::glob(&pattern).expect("a valid pattern");
    let mut found: Vec<PathBuf> = paths.map(|path| path.expect("a readable folder")).collect();
    assert!(!found.is_empty(), "no file matches {pattern}");
    found.sort_by(|left, right| left.file_name().cmp(&right.file_name()));
    found
}
