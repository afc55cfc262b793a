//! `alluvium ctl export`: its options and output. The work is that of an import with the two servers exchanged.

use std::path::PathBuf;

use alluvium_import::{Context, Direction, Sample, StartOptions};
use alluvium_process::CommandError;
use clap::{ArgMatches, Args, Subcommand};
use serde_json::{Value, json};

use super::import;
use super::import::{CopyArguments, SwitchArguments, UnkeyedArgument, address, explain};
use super::output::Output;

/// Settings of `alluvium ctl export`.
#[derive(Args)]
pub struct ExportArguments {
    /// Connection string of the database in Alluvium, for a superuser. It may contain a password only in the environment.
    #[arg(long, env = "ALLUVIUM_EXPORT_FROM", hide_env_values = true, global = true)]
    from: Option<String>,
    /// Connection string of a new or empty database in PostgreSQL, for a superuser. It may contain a password only in the environment.
    #[arg(long, env = "ALLUVIUM_EXPORT_TO", hide_env_values = true, global = true)]
    to: Option<String>,
    /// File with the password for --from.
    #[arg(long, env = "ALLUVIUM_EXPORT_FROM_PASSWORD_FILE", global = true)]
    from_password_file: Option<PathBuf>,
    /// File with the password for --to.
    #[arg(long, env = "ALLUVIUM_EXPORT_TO_PASSWORD_FILE", global = true)]
    to_password_file: Option<PathBuf>,
    /// Only list the definitions that would not carry over.
    #[arg(long)]
    check: bool,
    /// Number of indexes that are built at a time.
    #[arg(long, short, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=16))]
    jobs: u8,
    /// Treatment of tables without a primary key or another replica identity: `full` or `copy`.
    #[arg(long)]
    unkeyed: Option<UnkeyedArgument>,
    /// Leave out the objects that the check lists as unsupported.
    #[arg(long)]
    skip_unsupported: bool,
    /// Continue after the changes of Alluvium's schema have been repeated in PostgreSQL.
    #[arg(long, conflicts_with = "check")]
    accept_schema: bool,
    /// Keywords in which PostgreSQL's connection to Alluvium differs from --from, such as "host=10.0.0.9 port=5432".
    #[arg(long)]
    source_route: Option<String>,
    /// Role whose objects are exported, although their code can run as a superuser in PostgreSQL. It can be repeated.
    #[arg(long)]
    trust_role: Vec<String>,

    #[command(subcommand)]
    command: Option<ExportCommand>,
}

/// The options that have no meaning for a subcommand.
const START_OPTIONS: [&str; 7] =
    ["check", "jobs", "unkeyed", "skip_unsupported", "accept_schema", "source_route", "trust_role"];

#[derive(Subcommand)]
enum ExportCommand {
    /// Shows the step, the lag and any problems.
    Status,
    /// Compares every row on both sides, while the application keeps writing.
    Verify,
    /// Copies tables to PostgreSQL again, while the application keeps writing.
    Copy(CopyArguments),
    /// Moves the writes to PostgreSQL. It needs a current verification.
    Cutover(SwitchArguments),
    /// Ends the export after its cutover.
    Finish,
    /// Ends the export before its cutover, and removes it from Alluvium.
    Abort,
}

/// Runs the command. A signal makes it fail at its next wait, so that it can end a pause of writes.
pub async fn run(arguments: ExportArguments, matches: &ArgMatches, output: Output) -> Result<(), CommandError> {
    import::refuse_with_subcommand(&START_OPTIONS, matches)?;
    let direction = Direction::Export;
    let context = Context {
        direction,
        source: address(
            direction,
            "from",
            arguments.from.as_deref(),
            arguments.from_password_file.as_deref(),
            matches,
        )?,
        target: address(direction, "to", arguments.to.as_deref(), arguments.to_password_file.as_deref(), matches)?,
        interrupt: import::interrupt_at_signals(matches!(arguments.command, Some(ExportCommand::Cutover(_))))?,
        report: import::report,
    };
    tokio::task::spawn_blocking(move || execute(arguments, &context, output)).await?
}

fn execute(arguments: ExportArguments, context: &Context, output: Output) -> Result<(), CommandError> {
    let done = |result: Value, text: &str| output.show(&result, |_| println!("{text}"));
    let options = StartOptions {
        jobs: arguments.jobs,
        unkeyed: arguments.unkeyed.map(Into::into),
        skips_unsupported: arguments.skip_unsupported,
        sample: Sample::Rows(0),
        carries_not_valid: false,
        accepts_schema: arguments.accept_schema,
        follows_ddl: false,
        source_route: arguments.source_route.unwrap_or_default(),
        trusted_roles: arguments.trust_role,
    };
    match arguments.command {
        None if arguments.check => import::check(context, &options, output)?,
        None => {
            alluvium_import::start(context, &options).map_err(explain)?;
            done(
                json!({ "step": "following" }),
                "PostgreSQL follows Alluvium. Next: `export verify` and `export cutover`.",
            );
        }
        Some(ExportCommand::Status) => {
            output.show(&json!(alluvium_import::status(context).map_err(explain)?), import::print_status)
        }
        Some(ExportCommand::Verify) => import::verify(context, output)?,
        Some(ExportCommand::Copy(arguments)) => import::copy(context, &arguments, output)?,
        Some(ExportCommand::Cutover(switch)) => {
            let pause = alluvium_import::cut_over(context, &switch.into(), None, &[]).map_err(explain)?;
            import::print_switch(pause, "PostgreSQL takes the writes.", output);
        }
        Some(ExportCommand::Finish) => {
            alluvium_import::finish(context).map_err(explain)?;
            done(json!({}), "The export is finished. The database in Alluvium stays read-only.");
        }
        Some(ExportCommand::Abort) => {
            alluvium_import::abort(context).map_err(explain)?;
            done(json!({}), "The export has been removed from Alluvium.");
        }
    }
    Ok(())
}
