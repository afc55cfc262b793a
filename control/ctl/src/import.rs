//! `alluvium ctl import`: the options and the output of `alluvium_import`.

use alluvium_import::{Context, Direction, Sample, StartOptions};
use alluvium_process::CommandError;
use clap::{ArgMatches, Args, Subcommand};
use serde_json::{Value, json};

use crate::output::Output;
use crate::transfer::{
    AcceptArguments, CopyArguments, SwitchArguments, TransferArguments, check, copy, explain, print_status,
    print_switch, refuse_with_subcommand, verify,
};

/// Settings of `alluvium ctl import`.
#[derive(Args)]
pub struct ImportArguments {
    #[command(flatten)]
    transfer: TransferArguments,
    /// Number of rows of each table that the check tries, or `all`.
    #[arg(long, default_value = "10000")]
    sample_rows: Sample,
    /// Keep old rows that break a CHECK constraint or a foreign key, and mark that constraint NOT VALID.
    #[arg(long)]
    carry_not_valid: bool,
    /// Replicate schema changes, also in reverse replication. It needs a superuser at the source, and each server must trust the other.
    #[arg(long)]
    follow_ddl: bool,
    #[command(subcommand)]
    command: Option<ImportCommand>,
}

/// The options of an import alone that have no meaning for a subcommand.
const START_OPTIONS: [&str; 3] = ["sample_rows", "carry_not_valid", "follow_ddl"];

#[derive(Subcommand)]
enum ImportCommand {
    /// Shows the step, the lag and any problems.
    Status,
    /// Compares every row on both sides, while the application keeps writing.
    Verify,
    /// Copies tables again to the side that follows, while the application keeps writing.
    Copy(CopyArguments),
    /// Moves the writes to Alluvium. It verifies the rows if that has not been done, and refuses after a failed or outdated verification.
    Cutover {
        /// Stream all later changes to the source, so that `rollback` is possible.
        #[arg(long)]
        keep_source_current: bool,
        /// Keywords in which the source's connection to Alluvium differs from --to, such as "host=10.0.0.9 port=5432".
        #[arg(long, requires = "keep_source_current")]
        target_route: Option<String>,
        /// Role whose tables and schema changes the source follows, even if they can run code as a superuser there. It can be repeated.
        #[arg(long, requires = "keep_source_current")]
        trust_role: Vec<String>,
        #[command(flatten)]
        switch: SwitchArguments,
    },
    /// Takes tables out of reverse replication, which then goes on without them. The rollback copies them whole.
    Unstream {
        /// Names of tables, in `public` unless they are qualified.
        #[arg(required = true)]
        tables: Vec<String>,
    },
    /// Moves the writes back to the source.
    Rollback(SwitchArguments),
    /// Ends the import after its cutover, and stops reverse replication.
    Finish(AcceptArguments),
    /// Ends the import before its cutover or after a rollback, and removes it from the source.
    Abort(AcceptArguments),
}

/// Runs the command. A signal makes it fail at its next wait, so that it can end a pause of writes.
pub async fn run(arguments: ImportArguments, matches: &ArgMatches, output: Output) -> Result<(), CommandError> {
    refuse_with_subcommand(&START_OPTIONS, matches)?;

    let pauses_writes = matches!(arguments.command, Some(ImportCommand::Cutover { .. } | ImportCommand::Rollback(_)));
    let context = arguments.transfer.context(Direction::Import, pauses_writes, matches)?;
    tokio::task::spawn_blocking(move || execute(arguments, &context, output)).await?
}

fn execute(arguments: ImportArguments, context: &Context, output: Output) -> Result<(), CommandError> {
    let done = |result: Value, text: &str| output.show(&result, |_| println!("{text}"));
    let options = StartOptions {
        sample: arguments.sample_rows,
        carries_not_valid: arguments.carry_not_valid,
        follows_ddl: arguments.follow_ddl,
        ..arguments.transfer.start_options()
    };
    match arguments.command {
        None if arguments.transfer.check => check(context, &options, output)?,
        None => {
            alluvium_import::start(context, &options).map_err(explain)?;
            done(
                json!({ "step": "following" }),
                "Alluvium follows the source. Next: `import verify` and `import cutover`.",
            );
        }
        Some(ImportCommand::Status) => output.show(&alluvium_import::status(context).map_err(explain)?, print_status),
        Some(ImportCommand::Verify) => verify(context, output)?,
        Some(ImportCommand::Copy(arguments)) => copy(context, &arguments, output)?,
        Some(ImportCommand::Cutover { keep_source_current, target_route, trust_role, switch }) => {
            let way_back = keep_source_current.then_some(target_route.as_deref().unwrap_or_default());
            let pause = alluvium_import::cut_over(context, &switch.into(), way_back, &trust_role).map_err(explain)?;
            print_switch(pause, "Alluvium takes the writes.", output);
        }
        Some(ImportCommand::Unstream { tables }) => {
            let tables = alluvium_import::unstream(context, &tables).map_err(explain)?;
            done(json!({ "tables": tables }), "The source follows the other tables.");
        }
        Some(ImportCommand::Rollback(switch)) => {
            let pause = alluvium_import::roll_back(context, &switch.into()).map_err(explain)?;
            print_switch(pause, "The source takes the writes again.", output);
        }
        Some(ImportCommand::Finish(accept)) => {
            alluvium_import::finish(context, &accept.labels()).map_err(explain)?;
            done(json!({}), "The import is finished. The source stays read-only.");
        }
        Some(ImportCommand::Abort(accept)) => {
            alluvium_import::abort(context, &accept.labels()).map_err(explain)?;
            done(json!({}), "The import has been removed from the source.");
        }
    }
    Ok(())
}
