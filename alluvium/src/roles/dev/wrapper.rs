//! `alluvium run`: a temporary server around a command.
//!
//! The server is a child process. It can therefore remove its files even if this process is killed.

use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{ChildStdout, Command, ExitCode, Stdio};

use alluvium_process::temporary::{remove_abandoned, run_command};
use alluvium_process::{CommandError, Context};
use clap::Args;
use serde_json::Value;

/// The variables of libpq that would lead the command to another server or branch, or make it refuse this one.
const MISLEADING_VARIABLES: [&str; 10] = [
    "PGCHANNELBINDING",
    "PGGSSENCMODE",
    "PGHOSTADDR",
    "PGOPTIONS",
    "PGREQUIREAUTH",
    "PGREQUIRESSL",
    "PGSERVICE",
    "PGSSLNEGOTIATION",
    "PGSSLROOTCERT",
    "PGTARGETSESSIONATTRS",
];

/// Settings of `alluvium run`.
#[derive(Args)]
pub struct RunArguments {
    /// Option for `alluvium dev --temporary`, as in `-o memory=512MiB`. It may be repeated.
    #[arg(long, short, value_name = "NAME=VALUE")]
    option: Vec<String>,

    /// The command and its arguments.
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
}

/// Runs the command, and returns its status when the server and its files are gone.
pub fn run(arguments: &RunArguments) -> Result<ExitCode, CommandError> {
    let mut server = Command::new(std::env::current_exe().context("cannot find this program")?)
        .args(["dev", "--temporary"])
        .args(arguments.option.iter().map(|option| format!("--{option}")))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        // Ctrl-C must not reach the server: psql goes on after it, and a test runner cleans up.
        .process_group(0)
        .spawn()
        .context("cannot start the temporary server")?;
    let outcome = prepare(&arguments.command, server.stdout.take().expect("it is piped")).and_then(run_command);
    drop(server.stdin.take());
    let status = server.wait().context("cannot wait for the temporary server")?;
    if !status.success() {
        tracing::warn!("the temporary server has ended with {status}");
        remove_abandoned();
    }
    outcome
}

/// Waits until the server is ready, and returns the command with the variables that lead to it.
fn prepare(words: &[OsString], output: ChildStdout) -> Result<Command, CommandError> {
    let mut line = String::new();
    BufReader::new(output).read_line(&mut line).context("cannot read from the temporary server")?;
    // A server that prints no line has written its reason to the standard error.
    let server: Value = serde_json::from_str(&line).ok().context("the temporary server did not start")?;
    let text = |key: &str| server[key].as_str().with_context(|| format!("the temporary server has told no {key}"));
    let (program, words) = words.split_first().expect("the parser requires a command");
    let mut command = Command::new(program);
    for name in MISLEADING_VARIABLES {
        command.env_remove(name);
    }
    command
        .args(words)
        .env("ALLUVIUM_TEMPORARY_SERVER", line.trim_end())
        .env("DATABASE_URL", text("url")?)
        .env("PGHOST", text("host")?)
        .env("PGPORT", server["port"].to_string())
        .env("PGUSER", "postgres")
        .env("PGPASSWORD", text("password")?)
        .env("PGDATABASE", "postgres")
        .env("PGSSLMODE", "disable");
    Ok(command)
}
