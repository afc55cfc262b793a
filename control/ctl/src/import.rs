//! `alluvium ctl import`: the options and the output of `alluvium_import`.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::SqlError;
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_import::{Address, Context, Direction, Sample, StartOptions, SwitchOptions, Unkeyed};
use alluvium_process::{CommandError, Context as _, command_error};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Subcommand, ValueEnum};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use super::output::{Output, cell, printable, size};

/// Settings of `alluvium ctl import`.
#[derive(Args)]
pub struct ImportArguments {
    /// Connection string of the PostgreSQL database. It may contain a password only in the environment.
    #[arg(long, env = "ALLUVIUM_IMPORT_FROM", hide_env_values = true, global = true)]
    from: Option<String>,
    /// Connection string of a new or empty database in Alluvium, for a superuser. It may contain a password only in the environment.
    #[arg(long, env = "ALLUVIUM_IMPORT_TO", hide_env_values = true, global = true)]
    to: Option<String>,
    /// File with the password for --from.
    #[arg(long, env = "ALLUVIUM_IMPORT_FROM_PASSWORD_FILE", global = true)]
    from_password_file: Option<PathBuf>,
    /// File with the password for --to.
    #[arg(long, env = "ALLUVIUM_IMPORT_TO_PASSWORD_FILE", global = true)]
    to_password_file: Option<PathBuf>,
    /// Only list everything that would not carry over.
    #[arg(long)]
    check: bool,
    /// Number of tables that are copied, and of indexes that are built, at a time.
    #[arg(long, short, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=16))]
    jobs: u8,
    /// Treatment of tables without a primary key or another replica identity: `full` or `copy`.
    #[arg(long)]
    unkeyed: Option<UnkeyedArgument>,
    /// Leave out the objects that the check lists as unsupported. A routine with an unsupported statement is imported as it is.
    #[arg(long)]
    skip_unsupported: bool,
    /// Number of rows of each table that the check tries, or `all`.
    #[arg(long, default_value = "10000")]
    sample_rows: Sample,
    /// Keep old rows that break a CHECK constraint or a foreign key, and mark that constraint NOT VALID.
    #[arg(long)]
    carry_not_valid: bool,
    /// Continue after the changes of the source's schema have been repeated at the target.
    #[arg(long, conflicts_with = "check")]
    accept_schema: bool,
    /// Replicate schema changes, also on the way back. It needs a superuser at the source, and each server must trust the other.
    #[arg(long)]
    follow_ddl: bool,
    /// Keywords in which Alluvium's connection to the source differs from --from, such as "host=10.0.0.5 port=5432".
    #[arg(long)]
    source_route: Option<String>,
    /// Role whose code may run for the rows of other roles' tables, with the rights of those roles. It can be repeated.
    #[arg(long)]
    trust_role: Vec<String>,

    #[command(subcommand)]
    command: Option<ImportCommand>,
}

/// The options that have no meaning for a subcommand.
const START_OPTIONS: [&str; 10] = [
    "check",
    "jobs",
    "unkeyed",
    "skip_unsupported",
    "sample_rows",
    "carry_not_valid",
    "accept_schema",
    "follow_ddl",
    "source_route",
    "trust_role",
];

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum UnkeyedArgument {
    /// Give them REPLICA IDENTITY FULL, and stream their changes.
    Full,
    /// Copy them at the cutover, while writes pause.
    Copy,
}

impl From<UnkeyedArgument> for Unkeyed {
    fn from(choice: UnkeyedArgument) -> Self {
        match choice {
            UnkeyedArgument::Full => Self::Full,
            UnkeyedArgument::Copy => Self::Copy,
        }
    }
}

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
    /// Takes tables out of the way back, which then goes on without them. The rollback copies them whole.
    Unstream {
        /// Names of tables, in `public` unless they are qualified.
        #[arg(required = true)]
        tables: Vec<String>,
    },
    /// Moves the writes back to the source.
    Rollback(SwitchArguments),
    /// Ends the import after its cutover, and gives up the way back.
    Finish,
    /// Ends the import before its cutover or after a rollback, and removes it from the source.
    Abort,
}

#[derive(Args)]
pub(super) struct CopyArguments {
    /// Names of the tables, as in SQL. The default schema is public.
    #[arg(required = true)]
    tables: Vec<String>,
}

#[derive(Args)]
pub(super) struct SwitchArguments {
    /// Pause of writes after which the command gives up, and lets them continue where they were.
    #[arg(long, default_value = "10s", value_parser = humantime::parse_duration)]
    timeout: Duration,
    /// Shell command that points the application at the other database. It runs as soon as that accepts writes.
    #[arg(long)]
    then: Option<String>,
    /// Move the writes although the verification is missing, has failed or is outdated. The application may then find wrong rows.
    #[arg(long)]
    risk_wrong_rows: bool,
}

impl From<SwitchArguments> for SwitchOptions {
    fn from(SwitchArguments { timeout, then, risk_wrong_rows }: SwitchArguments) -> Self {
        Self { timeout, then, risks_wrong_rows: risk_wrong_rows }
    }
}

/// Runs the command. A signal makes it fail at its next wait, so that it can end a pause of writes.
pub async fn run(arguments: ImportArguments, matches: &ArgMatches, output: Output) -> Result<(), CommandError> {
    refuse_with_subcommand(&START_OPTIONS, matches)?;
    let direction = Direction::Import;
    let pauses_writes = matches!(arguments.command, Some(ImportCommand::Cutover { .. } | ImportCommand::Rollback(_)));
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
        interrupt: interrupt_at_signals(pauses_writes)?,
        report,
    };
    tokio::task::spawn_blocking(move || execute(arguments, &context, output)).await?
}

/// Fails if one of these options is given together with a subcommand.
pub(super) fn refuse_with_subcommand(options: &[&str], matches: &ArgMatches) -> Result<(), CommandError> {
    if matches.subcommand().is_some()
        && let Some(option) = options.iter().find(|option| is_on_command_line(matches, option))
    {
        return Err(command_error!("--{} cannot be used with a subcommand", option.replace('_', "-")));
    }
    Ok(())
}

/// An interrupt that the signals for ending a process raise.
pub(super) fn interrupt_at_signals(pauses_writes: bool) -> Result<Arc<Interrupt>, CommandError> {
    let interrupt = Arc::new(Interrupt::default());
    let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
    // The other commands may run under nohup.
    if pauses_writes {
        kinds.push(SignalKind::hangup());
    }
    for kind in kinds {
        let (mut signals, interrupt) = (signal(kind)?, interrupt.clone());
        tokio::spawn(async move {
            signals.recv().await;
            interrupt.raise(InterruptReason::UserCancel);
        });
    }
    Ok(interrupt)
}

fn is_on_command_line(matches: &ArgMatches, option: &str) -> bool {
    matches.value_source(option) == Some(ValueSource::CommandLine)
}

pub(super) fn address(
    direction: Direction,
    option: &str,
    text: Option<&str>,
    password_file: Option<&Path>,
    matches: &ArgMatches,
) -> Result<Address, CommandError> {
    let variable = format!("alluvium_{direction}_{option}").to_uppercase();
    let address = Address::parse(text.with_context(|| format!("give --{option} or {variable}"))?).map_err(explain)?;
    match (address.get("password"), password_file) {
        (Some(_), _) if is_on_command_line(matches, option) => Err(command_error!(
            "other users could see the password in --{option}: put the string into {variable}, or use --{option}-password-file"
        )),
        (None, Some(file)) => {
            let password = std::fs::read_to_string(file).context(file.display())?;
            Ok(address.with("password", password.trim_end_matches(['\r', '\n'])))
        }
        _ => Ok(address),
    }
}

/// Prints a line about progress. A closed terminal must not end the command while writes pause.
pub(super) fn report(line: &str) {
    let _ = writeln!(std::io::stderr(), "{}", printable(line));
}

pub(super) fn explain(error: SqlError) -> CommandError {
    CommandError::new(error.message().lines().map(printable).collect::<Vec<_>>().join("\n"))
}

fn execute(arguments: ImportArguments, context: &Context, output: Output) -> Result<(), CommandError> {
    let done = |result: Value, text: &str| output.show(&result, |_| println!("{text}"));
    let options = StartOptions {
        jobs: arguments.jobs,
        unkeyed: arguments.unkeyed.map(Into::into),
        skips_unsupported: arguments.skip_unsupported,
        sample: arguments.sample_rows,
        carries_not_valid: arguments.carry_not_valid,
        accepts_schema: arguments.accept_schema,
        follows_ddl: arguments.follow_ddl,
        source_route: arguments.source_route.unwrap_or_default(),
        trusted_roles: arguments.trust_role,
    };
    match arguments.command {
        None if arguments.check => check(context, &options, output)?,
        None => {
            alluvium_import::start(context, &options).map_err(explain)?;
            done(
                json!({ "step": "following" }),
                "Alluvium follows the source. Next: `import verify` and `import cutover`.",
            );
        }
        Some(ImportCommand::Status) => {
            output.show(&json!(alluvium_import::status(context).map_err(explain)?), print_status)
        }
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
        Some(ImportCommand::Finish) => {
            alluvium_import::finish(context).map_err(explain)?;
            done(json!({}), "The import is finished. The source stays read-only.");
        }
        Some(ImportCommand::Abort) => {
            alluvium_import::abort(context).map_err(explain)?;
            done(json!({}), "The import has been removed from the source.");
        }
    }
    Ok(())
}

pub(super) fn check(context: &Context, options: &StartOptions, output: Output) -> Result<(), CommandError> {
    let findings = alluvium_import::check(context, options).map_err(explain)?;
    findings.iter().for_each(|finding| output.note(printable(&finding.to_string())));
    output.finish(&json!({ "findings": findings }));
    options.accept(&findings).map_err(explain)?;
    output.note(format!("The {} can begin.", context.direction));
    Ok(())
}

pub(super) fn print_switch(pause: Option<Duration>, text: &str, output: Output) {
    let pause_ms = pause.map(|pause| pause.as_millis() as u64);
    let pause = pause_ms.map(|pause_ms| format!(" They paused for {pause_ms} ms.")).unwrap_or_default();
    output.show(&json!({ "pause_ms": pause_ms }), |_| println!("{text}{pause}"));
}

pub(super) fn verify(context: &Context, output: Output) -> Result<(), CommandError> {
    let verification = alluvium_import::verify(context).map_err(explain)?;
    for table in &verification.unstreamed {
        output.note(printable(&format!("{table}: not compared, because it is copied while writes pause")));
    }
    for difference in &verification.differences {
        output.note(printable(&difference.to_string()));
    }
    output.finish(&json!(verification));
    if !verification.differences.is_empty() {
        return Err(command_error!("the two sides differ; `copy TABLE` copies a table again"));
    }
    output.note(format!("All {} rows of {} tables are equal.", verification.rows, verification.tables));
    Ok(())
}

pub(super) fn copy(context: &Context, arguments: &CopyArguments, output: Output) -> Result<(), CommandError> {
    let tables = alluvium_import::copy(context, &arguments.tables).map_err(explain)?;
    for table in &tables {
        output.note(printable(&format!("{table} has been copied again, and its rows are equal.")));
    }
    output.finish(&json!({ "tables": tables }));
    Ok(())
}

pub(super) fn print_status(status: &Value) {
    for (name, value) in status.as_object().into_iter().flatten() {
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        for value in values.iter().filter(|value| !value.is_null()) {
            let text = if name.ends_with("_bytes") { size(value) } else { cell(value) };
            println!("{:16}{}", name.trim_end_matches("_bytes").replace('_', " "), printable(&text));
        }
    }
}
