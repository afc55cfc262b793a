//! The options and the steps that `alluvium ctl import` and `alluvium ctl export` share.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::SqlError;
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_import::{Address, Context, Direction, Sample, StartOptions, Status, SwitchOptions, Unkeyed};
use alluvium_process::{CommandError, Context as _, command_error};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, ValueEnum};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use crate::output::{Output, cell, json_of, printable, size};

/// The options of both directions. Their variables and their help are those of an import, and an export replaces those that differ.
#[derive(Args)]
pub struct TransferArguments {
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
    pub check: bool,
    /// Number of tables that are copied, and of indexes that are built, at a time.
    #[arg(long, short, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=16))]
    jobs: u8,
    /// Treatment of tables without a primary key or another replica identity: `full` or `copy`.
    #[arg(long)]
    unkeyed: Option<UnkeyedArgument>,
    /// Leave out the objects that the check lists as unsupported, but never rows, policies or constraints. A routine with an unsupported statement is imported as it is.
    #[arg(long)]
    skip_unsupported: bool,
    /// Object to leave out, by its label in the check, such as "TABLE public.scratch". It can be repeated.
    #[arg(long, value_name = "LABEL")]
    skip: Vec<String>,
    /// Schema to leave out, with all that it contains. It can be repeated.
    #[arg(long, value_name = "NAME")]
    skip_schema: Vec<String>,
    /// Continue after the changes of the source's schema have been repeated at the target.
    #[arg(long, conflicts_with = "check")]
    accept_schema: bool,
    /// Keywords in which Alluvium's connection to the source differs from --from, such as "host=10.0.0.5 port=5432".
    #[arg(long)]
    source_route: Option<String>,
    /// Role whose code may run for the rows of other roles' tables, with the rights of those roles, and that may become a superuser at the target. It can be repeated.
    #[arg(long)]
    trust_role: Vec<String>,
}

/// The options that have no meaning for a subcommand.
const START_OPTIONS: [&str; 9] = [
    "check",
    "jobs",
    "unkeyed",
    "skip_unsupported",
    "skip",
    "skip_schema",
    "accept_schema",
    "source_route",
    "trust_role",
];

impl TransferArguments {
    /// Checks the options, and returns the two servers with an interrupt that signals raise.
    pub fn context(
        &self,
        direction: Direction,
        pauses_writes: bool,
        matches: &ArgMatches,
    ) -> Result<Context, CommandError> {
        refuse_with_subcommand(&START_OPTIONS, matches)?;
        Ok(Context {
            direction,
            source: address(direction, "from", self.from.as_deref(), self.from_password_file.as_deref(), matches)?,
            target: address(direction, "to", self.to.as_deref(), self.to_password_file.as_deref(), matches)?,
            interrupt: interrupt_at_signals(pauses_writes)?,
            report,
        })
    }

    /// Returns the options of the start. Those that only an import has are switched off.
    pub fn start_options(&self) -> StartOptions {
        StartOptions {
            jobs: self.jobs,
            unkeyed: self.unkeyed.map(Into::into),
            skips_unsupported: self.skip_unsupported,
            skipped: self.skip.clone(),
            skipped_schemas: self.skip_schema.clone(),
            sample: Sample::Rows(0),
            carries_not_valid: false,
            accepts_schema: self.accept_schema,
            follows_ddl: false,
            source_route: self.source_route.clone().unwrap_or_default(),
            trusted_roles: self.trust_role.clone(),
        }
    }
}

#[derive(Clone, Copy, ValueEnum)]
enum UnkeyedArgument {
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

#[derive(Args)]
pub(super) struct CopyArguments {
    /// Names of the tables, as in SQL, or "large objects". The default schema is public.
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
    #[command(flatten)]
    accept: AcceptArguments,
}

#[derive(Args)]
pub(super) struct AcceptArguments {
    /// Difference between the two sides that does not stop the command, by the label that the refusal names. It can be repeated.
    #[arg(long, value_name = "LABEL")]
    accept: Vec<String>,
}

impl AcceptArguments {
    pub fn labels(self) -> BTreeSet<String> {
        self.accept.into_iter().collect()
    }
}

impl From<SwitchArguments> for SwitchOptions {
    fn from(SwitchArguments { timeout, then, risk_wrong_rows, accept }: SwitchArguments) -> Self {
        Self { timeout, then, risks_wrong_rows: risk_wrong_rows, accepted: accept.labels() }
    }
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

/// Returns an interrupt that is raised by termination signals.
fn interrupt_at_signals(pauses_writes: bool) -> Result<Arc<Interrupt>, CommandError> {
    let interrupt = Arc::new(Interrupt::default());
    let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
    // The other commands may run under nohup.
    if pauses_writes {
        kinds.push(SignalKind::hangup());
    }
    for kind in kinds {
        let mut signals = signal(kind)?;
        let interrupt = interrupt.clone();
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

fn address(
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
            let password = alluvium_base::text_file::read(file).context(file.display())?;
            Ok(address.with("password", password.trim_end_matches(['\r', '\n'])))
        }
        _ => Ok(address),
    }
}

/// Prints a line about progress. A closed terminal must not end the command while writes pause.
fn report(line: &str) {
    let _ = writeln!(std::io::stderr(), "{}", printable(line));
}

pub(super) fn explain(error: SqlError) -> CommandError {
    CommandError::new(error.message().lines().map(printable).collect::<Vec<_>>().join("\n"))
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
    for name in &verification.unstreamed {
        let differs = verification.differences.iter().any(|difference| difference.table == *name);
        if !differs && !verification.outdated.contains(name) {
            output.note(printable(&format!("{name}: equal, and copied again while writes pause")));
        }
    }
    for name in &verification.outdated {
        output.note(printable(&format!("{name}: not streamed, and differs until the writes move")));
    }
    for difference in &verification.differences {
        output.note(printable(&difference.to_string()));
    }
    output.finish(&verification);
    if !verification.differences.is_empty() {
        return Err(command_error!("the two sides differ; `copy TABLE` copies a table again"));
    }
    output.note(format!("All {} rows of {} tables are equal.", verification.rows, verification.tables));
    Ok(())
}

pub(super) fn copy(context: &Context, arguments: &CopyArguments, output: Output) -> Result<(), CommandError> {
    let tables = alluvium_import::copy(context, &arguments.tables).map_err(explain)?;
    for table in &tables {
        output.note(printable(&format!("{table} has been copied again.")));
    }
    output.finish(&json!({ "tables": tables }));
    Ok(())
}

/// Prints one line for each field that has a value, under the name of that field.
pub(super) fn print_status(status: &Status) {
    for (name, value) in json_of(status).as_object().into_iter().flatten() {
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        for value in values.iter().filter(|value| !value.is_null()) {
            let bytes = value.as_u64().filter(|_| name.ends_with("_bytes"));
            let text = bytes.map_or_else(|| cell(value), size);
            println!("{:16}{}", name.trim_end_matches("_bytes").replace('_', " "), printable(&text));
        }
    }
}
