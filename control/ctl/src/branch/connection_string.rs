//! The connection strings that `alluvium ctl branch` prints.
//!
//! They are used as in `psql "$(alluvium ctl branch create …)"`, where the shell ignores the exit status. An empty string would make psql
//! use its defaults, which lead to `main`. So a command that has no connection string prints one that cannot connect.

use std::ffi::OsString;
use std::io::{IsTerminal, Write};

use alluvium_control::admin::{Branch, percent_encoded};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

/// A URL that fails in four ways, because clients replace some of its parts: by its user name, host, port and option.
const NOWHERE: &str = "postgresql://pg_branch.@alluvium-ctl-failed.invalid:0/none?options=pg_branch.";

/// The option `--database` of the commands that print a connection string.
#[derive(Args)]
pub struct InDatabase {
    /// Database that the connection string names. Default: postgres.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    database: Option<String>,
}

impl InDatabase {
    /// Puts the database and a role into the branch's connection string, which names `postgres` for both.
    pub(super) fn applied_to(&self, role: Option<&str>, branch: Branch) -> Branch {
        let name = |given: Option<&str>| percent_encoded(given.unwrap_or("postgres"));
        let changed = |url: String| {
            let Some((user, rest)) = url.split_once("postgres@") else { return url };
            let rest = rest.replacen("/postgres", &format!("/{}", name(self.database.as_deref())), 1);
            format!("{user}{}@{rest}", name(role))
        };
        Branch { connection_string: branch.connection_string.map(changed), ..branch }
    }
}

/// Prints a URL that cannot connect, unless a person reads the output.
pub(super) fn print_nowhere() {
    let mut output = std::io::stdout();
    if !output.is_terminal() {
        // The command has failed already, and a reader that is gone connects to nothing.
        let _ = writeln!(output, "{NOWHERE}");
    }
}

/// Must be called when the program fails, with the words after its name. If they ask for a connection string, it prints one that
/// cannot connect. `is_unparsed` says that the words themselves are the cause of the failure.
pub fn answer_failed_command(words: impl Iterator<Item = OsString>, is_unparsed: bool) {
    let words: Vec<OsString> = words.collect();
    let has = |wanted: &str| words.iter().any(|word| word == wanted);
    let is_about_branches = words.iter().any(|word| word.to_string_lossy().starts_with("branch"));
    // One of the two words of the command may be mistyped.
    let asks = (is_about_branches && (is_unparsed || has("create")))
        || (is_unparsed && has("create"))
        || has("connection-string");
    if has("ctl") && asks && !has("--json") {
        print_nowhere();
    }
}
