//! The file of access rules, and the rules in force.

use std::path::PathBuf;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::text_file;
use alluvium_session::AccessFile;
use alluvium_types::functions::system::access::RuleEntry;
use parking_lot::Mutex;

use super::rules::{self, Rule};

/// The maximum size of the rules file. Each login searches the rules from the beginning.
pub(super) const MAX_FILE_BYTES: usize = 1 << 20;

/// A file in the syntax of `pg_hba.conf`. Its rules take effect together or not at all.
pub struct RulesFile {
    path: PathBuf,
    in_force: Mutex<Arc<Vec<Rule>>>,
    /// Held during a reload, so that an older text cannot replace a newer one.
    reloading: Mutex<()>,
}

impl RulesFile {
    /// Loads the file. F0000 if it cannot be read, has an error, or has no rule.
    pub fn open(path: PathBuf) -> Result<RulesFile> {
        let file = RulesFile { path, in_force: Mutex::default(), reloading: Mutex::default() };
        file.reload().map(|()| file)
    }

    pub(super) fn in_force(&self) -> Arc<Vec<Rule>> {
        self.in_force.lock().clone()
    }

    fn error(&self, reason: impl std::fmt::Display) -> SqlError {
        let message = format!("could not load the access rules in {}: {reason}", self.path.display());
        SqlError::new(SqlState::CONFIG_FILE_ERROR, message)
    }

    fn read(&self) -> Result<String> {
        let file = std::fs::File::open(&self.path).map_err(|error| self.error(error))?;
        text_file::read_within(file, MAX_FILE_BYTES as u64).map_err(|error| self.error(error))
    }
}

impl AccessFile for RulesFile {
    fn entries(&self) -> Result<Vec<RuleEntry>> {
        let entries = rules::parse(&self.read()?).into_iter().map(|(line_number, rule)| match rule {
            Ok(rule) => rule.entry(line_number),
            Err(error) => RuleEntry { line_number, error: Some(error.to_string()), ..RuleEntry::default() },
        });
        Ok(entries.map(|entry| RuleEntry { file_name: Some(self.path.display().to_string()), ..entry }).collect())
    }

    fn reload(&self) -> Result<()> {
        let _reloading = self.reloading.lock();
        let lines = rules::parse(&self.read()?).into_iter();
        let rules = lines.map(|(number, rule)| rule.map_err(|error| self.error(format!("line {number}: {error}"))));
        let rules = rules.collect::<Result<Vec<_>>>()?;
        if rules.is_empty() {
            return Err(self.error("the file contains no entries"));
        }
        *self.in_force.lock() = Arc::new(rules);
        Ok(())
    }
}
