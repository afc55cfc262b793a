//! The options of `alluvium ctl branch create` that make a masked branch.

use std::collections::BTreeMap;
use std::path::PathBuf;

use alluvium_control::admin::Branch;
use alluvium_control::console::MaskRequest;
use alluvium_process::{CommandError, Context, command_error};
use clap::Args;

use crate::console::read_password;

/// The scripts of a masked branch, and the role that runs them.
#[derive(Args)]
pub struct MaskArguments {
    /// Create a masked branch: run this SQL file before the first login, and keep no earlier history and no inherited password.
    /// Repeat the option for each database; the others are dropped. The default database is postgres.
    #[arg(long, value_name = "[DATABASE=]FILE")]
    script: Vec<String>,
    /// Superuser of main that runs the scripts.
    #[arg(long, env = "PGUSER", default_value = "postgres")]
    user: String,
    /// File with that role's password. Default: the variable PGPASSWORD.
    #[arg(long, requires = "script")]
    password_file: Option<PathBuf>,
}

impl MaskArguments {
    /// Reads the files. Returns `None` if there is no script.
    pub(super) fn request(self, branch: &Branch) -> Result<Option<MaskRequest>, CommandError> {
        if self.script.is_empty() {
            return Ok(None);
        }
        let mut scripts = BTreeMap::new();
        for option in &self.script {
            let (database, file) = option.split_once('=').unwrap_or(("postgres", option));
            if scripts.insert(database.to_owned(), std::fs::read_to_string(file).context(file)?).is_some() {
                return Err(command_error!("database {database:?} has more than one --script"));
            }
        }
        let password = read_password(self.password_file.as_deref())?.or_else(|| std::env::var("PGPASSWORD").ok());
        Ok(Some(MaskRequest { branch: branch.clone(), user: self.user, password, scripts }))
    }
}
