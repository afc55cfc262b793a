//! `alluvium ctl export`: its options and output. The work is that of an import with the two servers exchanged.

use std::collections::BTreeSet;

use alluvium_import::{Context, Direction};
use alluvium_process::CommandError;
use clap::{Arg, ArgMatches, Args, Subcommand};
use serde_json::{Value, json};

use crate::output::Output;
use crate::transfer::{
    AcceptArguments, CopyArguments, SwitchArguments, TransferArguments, check, copy, explain, print_status,
    print_switch, verify,
};

/// Settings of `alluvium ctl export`.
#[derive(Args)]
#[command(mut_args = reword)]
pub struct ExportArguments {
    #[command(flatten)]
    transfer: TransferArguments,

    #[command(subcommand)]
    command: Option<ExportCommand>,
}

/// Gives a shared option the variable and the help of an export.
fn reword(option: Arg) -> Arg {
    match option.get_id().as_str() {
        "from" => option.env("ALLUVIUM_EXPORT_FROM").help(
            "Connection string of the database in Alluvium, for a superuser. It may contain a password only in the environment",
        ),
        "to" => option.env("ALLUVIUM_EXPORT_TO").help(
            "Connection string of a new or empty database in PostgreSQL, for a superuser. It may contain a password only in the environment",
        ),
        "from_password_file" => option.env("ALLUVIUM_EXPORT_FROM_PASSWORD_FILE"),
        "to_password_file" => option.env("ALLUVIUM_EXPORT_TO_PASSWORD_FILE"),
        "check" => option.help("Only list the definitions that would not carry over"),
        "jobs" => option.help("Number of indexes that are built at a time"),
        "skip_unsupported" => option.help("Leave out the objects that the check lists as unsupported. A dictionary is exported without its word list"),
        "accept_schema" => option.help("Continue after the changes of Alluvium's schema have been repeated in PostgreSQL"),
        "source_route" => option.help(
            "Keywords in which PostgreSQL's connection to Alluvium differs from --from, such as \"host=10.0.0.9 port=5432\"",
        ),
        "trust_role" => option.help(
            "Role whose objects are exported, although their code can run as a superuser in PostgreSQL. It can be repeated",
        ),
        _ => option,
    }
}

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
    Finish(AcceptArguments),
    /// Ends the export before its cutover, and removes it from Alluvium.
    Abort,
}

/// Runs the command. A signal makes it fail at its next wait, so that it can end a pause of writes.
pub async fn run(arguments: ExportArguments, matches: &ArgMatches, output: Output) -> Result<(), CommandError> {
    let pauses_writes = matches!(arguments.command, Some(ExportCommand::Cutover(_)));
    let context = arguments.transfer.context(Direction::Export, pauses_writes, matches)?;
    tokio::task::spawn_blocking(move || execute(arguments, &context, output)).await?
}

fn execute(arguments: ExportArguments, context: &Context, output: Output) -> Result<(), CommandError> {
    let done = |result: Value, text: &str| output.show(&result, |_| println!("{text}"));
    let options = arguments.transfer.start_options();
    match arguments.command {
        None if arguments.transfer.check => check(context, &options, output)?,
        None => {
            alluvium_import::start(context, &options).map_err(explain)?;
            done(
                json!({ "step": "following" }),
                "PostgreSQL follows Alluvium. Next: `export verify` and `export cutover`.",
            );
        }
        Some(ExportCommand::Status) => output.show(&alluvium_import::status(context).map_err(explain)?, print_status),
        Some(ExportCommand::Verify) => verify(context, output)?,
        Some(ExportCommand::Copy(arguments)) => copy(context, &arguments, output)?,
        Some(ExportCommand::Cutover(switch)) => {
            let pause = alluvium_import::cut_over(context, &switch.into(), None, &[]).map_err(explain)?;
            print_switch(pause, "PostgreSQL takes the writes.", output);
        }
        Some(ExportCommand::Finish(accept)) => {
            alluvium_import::finish(context, &accept.labels()).map_err(explain)?;
            done(json!({}), "The export is finished. The database in Alluvium stays read-only.");
        }
        Some(ExportCommand::Abort) => {
            alluvium_import::abort(context, &BTreeSet::new()).map_err(explain)?;
            done(json!({}), "The export has been removed from Alluvium.");
        }
    }
    Ok(())
}
