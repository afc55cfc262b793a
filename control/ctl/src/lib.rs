//! `alluvium ctl`: the command-line client of the admin API.
//!
//! [`arrange`] gives every command the options of the connection to the API, except for the few that do not use the API.
//!
//! Requests and responses are the API's own types, so a command that uses a renamed field does not compile.
//!
//! The crate depends on no compute and on no SQL crate but `base`. A command that runs a server gets it from the caller's [`Servers`].
//! The servers' own commands use [`options`] too, so that a store or a log service is named alike everywhere.

mod api;
mod backup;
mod branch;
mod console;
mod disaster_recovery;
mod encryption;
mod export;
mod import;
mod instance;
mod log;
mod memory;
pub mod options;
mod output;
mod region;
mod repair;
mod response;
mod secrets;
pub mod servers;
mod setup;
mod shard;
mod status;
mod store;
#[cfg(test)]
mod tests;
mod transfer;

use std::fmt::Write as _;

use alluvium_process::{CommandError, Context, shell};
use clap::{ArgMatches, Args, Command, Subcommand};

use self::api::ApiArguments;
pub use self::branch::connection_string::answer_failed_command;
use self::branch::{restore_point, retention};
use self::output::Output;
use self::servers::Servers;

/// The commands without `--api`.
const OFFLINE: &[&str] =
    &["import", "export", "secrets", "certificates", "prepare-store", "encryption", "promote", "switchover"];

/// The sections of `alluvium ctl --help`.
const SUBJECTS: &[(&str, &[&str])] = &[
    ("Monitoring", &["status", "overview", "health", "events", "processes", "forget"]),
    (
        "Sessions and queries",
        &[
            "connection",
            "sql",
            "sessions",
            "locks",
            "cancel",
            "terminate",
            "tables",
            "indexes",
            "roles",
            "schema-diff",
            "insights",
            "plans",
            "charts",
            "replication",
        ],
    ),
    ("Branches and backups", &["branch", "restore-point", "retention", "backup", "standby", "disaster-recovery"]),
    ("Compute", &["instance", "node", "cache"]),
    ("Storage", &["storage", "store", "shard", "compactors", "repair", "log"]),
    ("Security", &["rotate-tokens"]),
    ("Offline (these do not use the admin API)", OFFLINE),
];

/// Settings of `alluvium ctl`.
#[derive(Args)]
pub struct CtlArguments {
    #[command(flatten)]
    output: Output,

    #[command(subcommand)]
    command: CtlCommand,
}

#[derive(Subcommand)]
enum CtlCommand {
    /// Shows the log service, page servers, branches and instances.
    Status,
    /// Checks one process, and fails if it is unhealthy.
    ///
    /// --api is the admin port of that process. This is the health check of containers.
    Health(status::HealthArguments),
    #[command(flatten)]
    Console(console::ConsoleCommand),
    /// Creates, lists, restores and deletes branches.
    #[command(subcommand)]
    Branch(branch::BranchCommand),
    /// Manages restore points, which are named states of a branch.
    #[command(subcommand)]
    RestorePoint(restore_point::RestorePointCommand),
    /// Shows or changes how long history and deleted branches are kept.
    ///
    /// Before a change that removes something, the command lists it and asks for confirmation.
    Retention(retention::RetentionArguments),
    /// Creates, lists, verifies, holds and deletes backups, and sets their retention.
    ///
    /// With --backup-to, the command works on the object stores directly and needs no running cluster.
    Backup(Box<backup::BackupCommandArguments>),
    /// Manages primary instances and read pools.
    #[command(subcommand)]
    Instance(instance::InstanceCommand),
    /// Resizes a compute node.
    #[command(subcommand)]
    Node(memory::NodeCommand),
    /// Lists, resizes and removes cache nodes.
    #[command(subcommand)]
    Cache(memory::CacheCommand),
    /// Adds, lists and removes named stores, the buckets that COPY can use.
    #[command(subcommand)]
    Store(store::StoreCommand),
    /// Lists, checks, splits and moves shards.
    #[command(subcommand)]
    Shard(shard::ShardCommand),
    /// Lists the compactors and compaction jobs of each page server.
    Compactors,
    /// Repairs damaged objects from intact copies, or reports what is lost.
    Repair(Box<repair::RepairArguments>),
    /// Manages the log service's nodes and its archive.
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Replaces the cluster token and the API tokens while the cluster runs.
    ///
    /// The command authenticates with the directory's operator-token. --token-file applies only before the first step.
    RotateTokens(secrets::RotateArguments),
    /// Moves a running PostgreSQL database into Alluvium, and back.
    ///
    /// Without a subcommand, it checks the source, copies it, and returns once Alluvium follows its changes. Repeat any command to
    /// resume it. It connects to both databases, so it has no --api. It needs pg_dump of the source's version or later.
    Import(Box<import::ImportArguments>),
    /// Moves a running database from Alluvium to PostgreSQL.
    ///
    /// Without a subcommand, it checks the database, copies it, and returns once PostgreSQL follows its changes. Repeat any command to
    /// resume it. It connects to both databases, so it has no --api. It needs pg_dump of version 18 or later.
    Export(Box<export::ExportArguments>),
    /// Generates the passwords and tokens of a new cluster.
    ///
    /// It runs before the cluster exists, so it has no --api. Existing files are kept.
    Secrets(secrets::SecretsArguments),
    /// Generates a certificate authority and one certificate, for testing.
    ///
    /// It runs before the cluster exists, so it has no --api.
    Certificates(setup::CertificatesArguments),
    /// Waits for the object store, and checks that it supports conditional PUT.
    ///
    /// It runs before the cluster exists, so it has no --api. With --store-endpoint, a missing bucket is created.
    PrepareStore(setup::PrepareArguments),
    /// Shows and rotates the keys of encryption at rest.
    ///
    /// It works on the stores and the log service directly, also while the database runs, so it has no --api.
    Encryption(Box<encryption::EncryptionCommandArguments>),
    /// Shows the state and the lag of a regional standby.
    ///
    /// --api is the admin port of `alluvium standby`.
    Standby(region::StatusArguments),
    /// Makes the backup store of a second region the store of a cluster, after the first region has failed.
    ///
    /// It fences the old store if it can reach it, and otherwise needs --force. Commits that were not backed up are lost. It works on the
    /// stores directly, so it has no --api. Repeat it after an error.
    Promote(Box<region::PromoteArguments>),
    /// Moves a running cluster to the second region without losing a commit.
    ///
    /// It stops writes, backs up the last commit, fences the old store and promotes the backup store. It works on the stores and the log
    /// service directly, so it has no --api. Repeat it after an interruption.
    Switchover(Box<region::SwitchoverArguments>),
    /// Rebuilds a cluster after the log's disks were lost.
    ///
    /// The source is the cluster's object store, a surviving log node, a backup, or the directory of `alluvium dev`. With --api
    /// instead of --store, `alluvium control` recovers from its own store. The command reports what may be lost, and asks for
    /// confirmation. For point-in-time recovery, use `alluvium ctl branch restore`.
    DisasterRecovery(Box<disaster_recovery::RecoveryArguments>),
}

/// Adds the connection options to the commands of `ctl`, and groups its help by subject.
pub fn arrange(ctl: Command) -> Command {
    let header = *ctl.get_styles().get_header();
    let mut help = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (subject, names) in SUBJECTS {
        let _ = writeln!(help, "\n{header}{subject}:{header:#}");
        for name in *names {
            let about = ctl.find_subcommand(name).and_then(Command::get_about).expect("SUBJECTS names commands");
            let _ = writeln!(help, "  {name:<19}{about}");
        }
    }
    let options = ApiArguments::augment_args(Command::new("options"));
    ctl.help_template(format!("{help}\n{header}Options:{header:#}\n{{options}}")).mut_subcommands(|command| {
        // Three commands declare those for HTTP only.
        match OFFLINE.contains(&command.get_name())
            || ["health", "standby", "disaster-recovery"].contains(&command.get_name())
        {
            true => command,
            false => command.args(options.get_arguments().map(|arg| arg.clone().help_heading("Connection options"))),
        }
    })
}

/// Runs one command. `matches` holds the parsed arguments of `ctl`. The process ends silently when its output pipe is
/// closed, as in `alluvium ctl … | head -1`.
pub fn run(arguments: CtlArguments, matches: &ArgMatches, servers: &dyn Servers) -> Result<(), CommandError> {
    end_with_the_reader();
    let user = std::env::var("USER").map(|user| format!(" of user {user}")).unwrap_or_default();
    alluvium_cluster::health::actor::name_process(format!("ctl{user}"));
    // Verifying a backup runs a whole database, which needs threads.
    if matches!(arguments.command, CtlCommand::Backup(_)) {
        return shell::run(64, dispatch(arguments, matches, servers));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(dispatch(arguments, matches, servers))
}

async fn dispatch(
    CtlArguments { output, command }: CtlArguments,
    matches: &ArgMatches,
    servers: &dyn Servers,
) -> Result<(), CommandError> {
    let (_, matches) = matches.subcommand().expect("a command is required");
    let target = || ApiArguments::of(matches);
    let api = async || target()?.connect(servers, output).await;
    match command {
        CtlCommand::Status => status::run(&api().await?).await,
        CtlCommand::Health(arguments) => status::health(&arguments, output).await,
        CtlCommand::Console(command) => console::run(command, &api().await?).await,
        CtlCommand::Branch(command) => branch::run(command, &api().await?).await,
        CtlCommand::RestorePoint(command) => restore_point::run(command, &api().await?).await,
        CtlCommand::Retention(arguments) => retention::run(arguments, &api().await?).await,
        CtlCommand::Backup(arguments) => backup::run(*arguments, &target()?, servers, output).await,
        CtlCommand::Instance(command) => instance::run(command, &api().await?).await,
        CtlCommand::Node(command) => memory::node(command, &api().await?).await,
        CtlCommand::Cache(command) => memory::cache(command, &api().await?).await,
        CtlCommand::Store(command) => store::run(command, &api().await?).await,
        CtlCommand::Shard(command) => shard::run(command, &api().await?).await,
        CtlCommand::Compactors => api().await?.show("compactors", shard::print_compactors).await,
        CtlCommand::Repair(arguments) => repair::run(*arguments, &api().await?).await,
        CtlCommand::Log(command) => log::run(command, &api().await?).await,
        CtlCommand::RotateTokens(arguments) => secrets::rotate(arguments, target()?, servers, output).await,
        CtlCommand::Import(arguments) => import::run(*arguments, matches, output).await,
        CtlCommand::Export(arguments) => export::run(*arguments, matches, output).await,
        CtlCommand::Secrets(arguments) => secrets::secrets(&arguments, output).await,
        CtlCommand::Certificates(arguments) => setup::certificates(arguments, output),
        CtlCommand::PrepareStore(arguments) => setup::prepare_store(arguments, output).await,
        CtlCommand::Encryption(arguments) => encryption::run(*arguments, output).await,
        CtlCommand::Standby(arguments) => region::status(&arguments, output).await,
        CtlCommand::Promote(arguments) => region::promote(*arguments, output).await,
        CtlCommand::Switchover(arguments) => region::switchover(*arguments, output).await,
        CtlCommand::DisasterRecovery(arguments) => disaster_recovery::run(*arguments, matches, output).await,
    }
}

/// Turns the panic of `println!` on a closed pipe into the usual end by SIGPIPE. Leaving that signal at its default would also end the
/// process, without a message, whenever a server closes a connection that is being written to.
fn end_with_the_reader() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let is_printing = |message: &&str| message.starts_with("failed printing to");
        let broken_pipe = std::io::Error::from_raw_os_error(libc::EPIPE).to_string();
        if panic.payload_as_str().filter(is_printing).is_some_and(|message| message.ends_with(&broken_pipe)) {
            // SAFETY: both calls are thread-safe, and no handler of ours is replaced.
            unsafe {
                libc::signal(libc::SIGPIPE, libc::SIG_DFL);
                libc::raise(libc::SIGPIPE);
            }
        }
        report(panic);
    }));
}
