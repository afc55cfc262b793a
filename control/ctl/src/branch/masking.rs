//! The options of `alluvium ctl branch create` that make a masked branch.

use std::collections::BTreeMap;
use std::path::PathBuf;

use alluvium_control::admin::{Allowed, Branch};
use alluvium_control::console::MaskRequest;
use alluvium_process::{CommandError, Context, command_error};
use clap::Args;

use crate::console::read_password;

/// The scripts of a masked branch, and the password of the role that runs them.
#[derive(Args)]
pub struct MaskArguments {
    /// Create a masked branch: run this SQL file before the first login, and keep no earlier history and no inherited password.
    /// Repeat the option for each database; the others are dropped. The default database is postgres.
    #[arg(long, value_name = "[DATABASE=]FILE")]
    script: Vec<String>,
    /// File with the password of the superuser that runs the scripts. Default: the variable PGPASSWORD.
    #[arg(long, requires = "script")]
    password_file: Option<PathBuf>,
}

impl MaskArguments {
    pub(super) fn has_script(&self) -> bool {
        !self.script.is_empty()
    }

    /// Reads the files. Returns `None` if there is no script. The one role of `branch` is the superuser that runs the scripts.
    pub(super) fn request(self, branch: &Branch) -> Result<Option<MaskRequest>, CommandError> {
        if !self.has_script() {
            return Ok(None);
        }
        let mut allowed = branch.allowed.clone().unwrap_or_default();
        let user =
            allowed.roles.pop().or_else(|| std::env::var("PGUSER").ok()).unwrap_or_else(|| "postgres".to_owned());
        // The server refuses all else that is allowed.
        let branch = Branch { allowed: Some(allowed).filter(Allowed::is_any), ..branch.clone() };
        let mut scripts = BTreeMap::new();
        for option in &self.script {
            let (database, file) = option.split_once('=').unwrap_or(("postgres", option));
            if scripts.insert(database.to_owned(), alluvium_base::text_file::read(file).context(file)?).is_some() {
                return Err(command_error!("database {database:?} has more than one --script"));
            }
        }
        let password = read_password(self.password_file.as_deref())?.or_else(|| std::env::var("PGPASSWORD").ok());
        Ok(Some(MaskRequest { branch, user, password, scripts }))
    }
}
