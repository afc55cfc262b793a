//! The terminal: results as text or JSON, tables, progress and confirmations.

use std::fmt::Display;
use std::io::IsTerminal;
use std::time::Duration;

use alluvium_backup::{BackupError, Progress};
use alluvium_process::{CommandError, command_error};
use bytesize::ByteSize;
use clap::Args;
use serde::Serialize;
use serde_json::Value;

/// The interval between progress messages.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// The form of a command's output.
#[derive(Args, Clone, Copy, Default)]
pub struct Output {
    /// Print the result as one JSON document. Messages go to standard error.
    #[arg(long, global = true)]
    json: bool,
}

impl Output {
    /// Prints a command's result: as JSON, or by `print`.
    pub fn show<T: Serialize>(self, result: &T, print: impl FnOnce(&T)) {
        if self.json { println!("{:#}", json_of(result)) } else { print(result) }
    }

    /// Prints the result of a command whose messages have already described it.
    pub fn finish(self, result: &impl Serialize) {
        self.show(result, |_| ());
    }

    /// Prints a message, without disturbing JSON on standard output.
    pub fn note(self, message: impl Display) {
        if self.json { eprintln!("{message}") } else { println!("{message}") }
    }
}

/// A text without control characters: names and statements come from the database's clients, and must not drive the terminal.
pub fn printable(text: &str) -> String {
    text.chars().map(|character| if character.is_control() { ' ' } else { character }).collect()
}

/// Converts a request or a result to JSON.
pub fn json_of(value: &impl Serialize) -> Value {
    serde_json::to_value(value).expect("texts, numbers and lists are JSON")
}

/// Makes the row of a table: one [`cell`] for each argument.
macro_rules! row {
    ($($value:expr),+ $(,)?) => { vec![$($crate::output::cell(&$value)),+] };
}
pub(crate) use row;

/// Returns a value as the cell of a table. `None` is empty, the items of a list have commas between them, and an enum has its name in the API.
pub fn cell(value: &impl Serialize) -> String {
    cell_of_json(&json_of(value))
}

fn cell_of_json(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(values) => values.iter().map(cell_of_json).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// A number of bytes with a unit.
pub fn size(bytes: u64) -> String {
    ByteSize(bytes).to_string()
}

/// Prints aligned columns.
pub fn table(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) {
    print_table(headings, rows.collect());
}

fn print_table(headings: &[&str], rows: Vec<Vec<String>>) {
    let headings: Vec<String> = headings.iter().map(|heading| (*heading).to_owned()).collect();
    let lines: Vec<Vec<String>> =
        [headings].into_iter().chain(rows).map(|row| row.iter().map(|cell| printable(cell)).collect()).collect();
    let width = |column: usize| lines.iter().filter_map(|line| line.get(column)).map(|cell| cell.chars().count()).max();
    let widths: Vec<usize> = (0..lines[0].len()).map(|column| width(column).unwrap_or(0).min(200)).collect();
    for line in &lines {
        let padded: Vec<String> =
            line.iter().zip(widths.iter().copied()).map(|(cell, width)| format!("{cell:width$}")).collect();
        println!("{}", padded.join("  ").trim_end());
    }
}

/// Prints a line about bytes that are done.
pub fn show_progress(verb: &str, done: u64, total: u64) {
    if let Some(percent) = (done.min(total) * 100).checked_div(total) {
        eprintln!("{verb} {} of {} ({percent}%)", ByteSize(done), ByteSize(total));
    }
}

/// Runs `work`, and shows its progress on standard error meanwhile.
pub async fn with_progress<T>(
    verb: &str,
    progress: &Progress,
    work: impl Future<Output = Result<T, BackupError>>,
) -> Result<T, CommandError> {
    let mut work = std::pin::pin!(work);
    loop {
        match tokio::time::timeout(PROGRESS_EVERY, &mut work).await {
            Ok(outcome) => return outcome.map_err(CommandError::from),
            Err(_) => {
                let (done, total) = progress.bytes();
                show_progress(verb, done, total);
            }
        }
    }
}

/// The option `--yes`.
#[derive(Args, Clone, Copy)]
pub struct Consent {
    /// Do not ask for confirmation.
    #[arg(long, short)]
    pub yes: bool,
}

impl Consent {
    /// Asks for confirmation like `Consent::confirm`, but proceeds if there is no terminal. This is for commands that
    /// scripts run routinely.
    pub fn confirm_at_terminal(self, question: &str) -> Result<(), CommandError> {
        if std::io::stdin().is_terminal() { self.confirm(question) } else { Ok(()) }
    }

    /// Asks at the terminal, unless `--yes` is given. Without a terminal it refuses.
    pub fn confirm(self, question: &str) -> Result<(), CommandError> {
        if self.yes {
            return Ok(());
        }
        if !std::io::stdin().is_terminal() {
            return Err(command_error!("nothing was changed: confirm with --yes"));
        }
        eprint!("{question} [y/N] ");
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer)?;
        if matches!(answer.trim(), "y" | "yes") { Ok(()) } else { Err(command_error!("nothing was changed")) }
    }
}
