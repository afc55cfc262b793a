//! The versions of a stored extension, and the shortest chains of scripts that lead to them.
//!
//! As in PostgreSQL, the names of versions have no order. They are compared only to choose between chains of equal length.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_types::functions::FunctionRows;
use alluvium_types::{Datum, Row};

use super::files::FileKind;
use crate::Catalog;

/// For each version that can be reached, the versions on the way to it, with both ends.
pub type Paths<'a> = BTreeMap<&'a str, Vec<&'a str>>;

/// The graph that the scripts of one extension form.
#[derive(Default)]
pub struct Versions {
    /// All versions, each with the versions to which one script updates it.
    updates: BTreeMap<String, Vec<String>>,
    /// The versions that have an installation script.
    installable: BTreeSet<String>,
}

impl Versions {
    /// Builds the graph from the names of an extension's stored files.
    pub fn of(catalog: &Catalog, extension: &str) -> Self {
        let mut versions = Self::default();
        for file in catalog.extension_file_names().filter(|file| file.extension == extension) {
            match file.kind {
                FileKind::Installation(version) => {
                    versions.updates.entry(version.to_owned()).or_default();
                    versions.installable.insert(version.to_owned());
                }
                FileKind::Update(old, new) => {
                    versions.updates.entry(old.to_owned()).or_default().push(new.to_owned());
                    versions.updates.entry(new.to_owned()).or_default();
                }
                FileKind::PrimaryControl | FileKind::SecondaryControl => {}
            }
        }
        versions
    }

    /// Returns the shortest update paths from a version. Among equal paths, the predecessor with the lowest name wins.
    pub fn paths_from<'a>(&'a self, start: &'a str) -> Paths<'a> {
        let mut paths = Paths::from([(start, vec![start])]);
        let mut frontier = BTreeSet::from([start]);
        while !frontier.is_empty() {
            for old in std::mem::take(&mut frontier) {
                for new in self.updates.get(old).into_iter().flatten().map(String::as_str) {
                    if !paths.contains_key(new) {
                        paths.insert(new, [&paths[old][..], &[new]].concat());
                        frontier.insert(new);
                    }
                }
            }
        }
        paths
    }

    /// Returns the shortest paths that begin with an installation script. Among equal paths, the start with the
    /// highest name wins.
    pub fn installation_paths(&self) -> Paths<'_> {
        let mut best = Paths::new();
        for (version, path) in self.installable.iter().flat_map(|start| self.paths_from(start)) {
            if best.get(version).is_none_or(|known| path.len() <= known.len()) {
                best.insert(version, path);
            }
        }
        best
    }

    /// Returns the rows of `pg_extension_update_paths`. They are computed for one source version at a time.
    pub(crate) fn into_update_rows(self) -> FunctionRows {
        let sources: Vec<String> = self.updates.keys().cloned().collect();
        Box::new(sources.into_iter().flat_map(move |source| self.update_rows_from(&source)).map(Ok))
    }

    fn update_rows_from(&self, source: &str) -> Vec<Row> {
        let paths = self.paths_from(source);
        let row = |target: &String| {
            let path = paths.get(target.as_str()).map_or(Datum::Null, |path| Datum::text(path.join("--")));
            vec![Datum::text(source), Datum::text(target), path]
        };
        self.updates.keys().filter(|target| *target != source).map(row).collect()
    }
}
