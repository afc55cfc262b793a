//! The one binary. Each subcommand wires the crates together; there is no logic here.

#[cfg(test)]
mod documentation_tests;
mod hypot;
mod options;
mod roles;
mod system;

use std::io::Write;
use std::process::ExitCode;

use alluvium_base::memory::Metered;
use alluvium_embedded::Embedded;
use alluvium_process::kept_buffers::Keeping;
use alluvium_process::{CommandError, Context, server_log};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use tikv_jemallocator::Jemalloc;

use crate::roles::dev::temporary_options;

/// The global allocator: jemalloc, in a wrapper that counts the memory of sessions. Bulk loads and large transactions
/// allocate and free memory in bursts, on many threads. The C library's allocator retains much of that memory, far
/// beyond `--memory`, whereas jemalloc returns it to the system.
#[global_allocator]
static ALLOCATOR: Metered<&Keeping<Jemalloc>> = Metered(&KEPT_BUFFERS);
static KEPT_BUFFERS: Keeping<Jemalloc> = Keeping::new(Jemalloc);

/// Lets the allocator keep freed buffers for their next use, up to a sixteenth of a process's memory.
fn keep_buffers(memory_bytes: u64) -> Result<(), CommandError> {
    KEPT_BUFFERS.start(memory_bytes / 16).context("cannot start a thread")
}

/// The output of `--version`, which also names the kind of build.
const LONG_VERSION: &str = if alluvium_wire::IS_PROFILE_GUIDED {
    concat!(env!("CARGO_PKG_VERSION"), " (profile-guided release build)")
} else if cfg!(debug_assertions) {
    concat!(env!("CARGO_PKG_VERSION"), " (debug build)")
} else {
    concat!(env!("CARGO_PKG_VERSION"), " (release build without a profile)")
};

/// A disaggregated, Postgres-compatible database engine.
#[derive(Parser)]
#[command(name = "alluvium", version, about)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs a whole database in one process, on a local directory.
    Dev(Box<roles::dev::DevArguments>),
    /// Runs a command with a temporary database, which DATABASE_URL and the PG* variables name, and returns its status.
    Run(roles::dev::wrapper::RunArguments),
    /// Runs one node of the log service.
    Logstore(roles::logstore::LogstoreArguments),
    /// Runs a page server, which replays the log into layers in the object store, or a compactor.
    Pageserver(roles::pageserver::PageServerArguments),
    /// Runs a compute, which serves PostgreSQL clients as a primary, a standby or a read replica.
    Compute(Box<roles::compute::ComputeArguments>),
    /// Runs a gateway, which leads clients to the computes and keeps their sessions through a failover.
    Gateway(Box<roles::gateway::GatewayArguments>),
    /// Runs a regional standby, which serves reads in a second region from the continuous backup alone.
    Standby(Box<roles::standby::StandbyArguments>),
    /// Runs a cache node, which holds a page cache that all computes share.
    Cache(roles::cache::CacheArguments),
    /// Serves the admin API and the console of a cluster.
    Control(Box<roles::control::ControlArguments>),
    /// Runs a standard benchmark against any PostgreSQL-compatible server.
    Bench(roles::bench::BenchArguments),
    /// Administers a running database through the admin API.
    Ctl(alluvium_ctl::CtlArguments),
    /// Prints the completion script for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

/// The definition of the command line.
fn command() -> clap::Command {
    Arguments::command().long_version(LONG_VERSION).mut_subcommands(|one| match one.get_name() {
        "ctl" => alluvium_ctl::arrange(one),
        "dev" => {
            options::short_help::shorten(one.mut_args(options::headings::group).mut_args(temporary_options::restrict))
        }
        _ => one.mut_args(options::headings::group),
    })
}

fn print_completions(shell: clap_complete::Shell) -> Result<(), CommandError> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command(), "alluvium", &mut script);
    std::io::stdout().write_all(&script).context("cannot write the shell completion script")
}

/// Whether a subcommand may write data or secrets. The others run a user's command, which must get the user's umask, or write
/// only reports.
fn writes_private_files(matches: &clap::ArgMatches) -> bool {
    match matches.subcommand() {
        Some(("ctl", ctl)) => !matches!(ctl.subcommand_name(), Some("import" | "export")),
        other => !matches!(other, Some(("run" | "bench", _))),
    }
}

/// Prints the help or a usage error, and ends the process.
fn exit_for_usage(error: &clap::Error) -> ! {
    if error.use_stderr() {
        alluvium_ctl::answer_failed_command(std::env::args_os().skip(1), true);
    }
    error.exit()
}

fn main() -> ExitCode {
    let is_temporary = temporary_options::is_requested();
    if is_temporary {
        // SAFETY: the program has started no thread yet, and those of the allocator do not read the environment.
        unsafe { temporary_options::forget_environment() };
    }
    let matches = command().try_get_matches().unwrap_or_else(|error| exit_for_usage(&error));
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| exit_for_usage(&error));
    if writes_private_files(&matches) {
        alluvium_process::privacy::keep_files_private();
    }
    // A temporary server shares the terminal with the tests, so it logs as little as a client does.
    let is_server =
        !is_temporary && !matches!(arguments.command, Command::Run(_) | Command::Ctl(_) | Command::Completions { .. });
    let check = |()| matches.subcommand().map_or(Ok(()), |(_, matches)| options::exports::check_apart(matches));
    let mut status = ExitCode::SUCCESS;
    let result = server_log::install(is_server).and_then(check).and_then(|()| match arguments.command {
        Command::Dev(arguments) => roles::dev::run(*arguments),
        Command::Run(arguments) => roles::dev::wrapper::run(&arguments).map(|code| status = code),
        Command::Pageserver(arguments) => roles::pageserver::run(arguments),
        Command::Logstore(arguments) => roles::logstore::run(arguments),
        Command::Compute(arguments) => roles::compute::run(*arguments),
        Command::Gateway(arguments) => roles::gateway::run(*arguments),
        Command::Standby(arguments) => roles::standby::run(*arguments),
        Command::Cache(arguments) => roles::cache::run(arguments),
        Command::Control(arguments) => roles::control::run(*arguments),
        Command::Bench(arguments) => roles::bench::run(arguments),
        Command::Ctl(arguments) => {
            alluvium_ctl::run(arguments, matches.subcommand_matches("ctl").expect("it was parsed"), &Embedded)
        }
        Command::Completions { shell } => print_completions(shell),
    });
    let code = match result {
        Ok(()) => status,
        Err(error) => {
            server_log::fatal(&error);
            alluvium_ctl::answer_failed_command(std::env::args_os().skip(1), false);
            ExitCode::FAILURE
        }
    };
    server_log::flush();
    code
}
