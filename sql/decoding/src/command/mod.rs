//! The commands of a replication connection. SHOW is left to SQL.

mod scanner;
#[cfg(test)]
mod tests;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::Lsn;

use self::scanner::Scanner;
use crate::plugins::require_distinct;
use crate::{OutputPlugin, PluginOption};

/// The longest command.
const MAX_COMMAND_BYTES: usize = 1 << 20;

/// A replication command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// IDENTIFY_SYSTEM
    IdentifySystem,
    /// TIMELINE_HISTORY
    TimelineHistory(u32),
    /// CREATE_REPLICATION_SLOT
    CreateSlot { slot: NewSlot, snapshot: SnapshotAction },
    /// ALTER_REPLICATION_SLOT
    AlterSlot { name: String, failover: Option<bool> },
    /// DROP_REPLICATION_SLOT
    DropSlot { name: String, waits: bool },
    /// START_REPLICATION
    Start { slot: String, from: Lsn, options: Vec<PluginOption> },
}

/// The definition of a slot that is to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewSlot {
    pub name: String,
    pub plugin: OutputPlugin,
    /// Whether the slot ends with its session.
    pub is_temporary: bool,
    /// The option FAILOVER.
    pub failover: bool,
}

/// The use of the snapshot at which a new slot begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotAction {
    /// Other sessions can import the snapshot until the next command.
    Export,
    /// The current transaction uses the snapshot.
    Use,
    /// The snapshot is not needed.
    Nothing,
}

impl Command {
    /// Parses a query string; `None` if it is SQL. 42601 for a malformed command, and 0A000 for one of physical replication.
    pub fn parse(text: &str) -> Result<Option<Self>> {
        let mut input = Scanner(text);
        let arguments: fn(&mut Scanner<'_>) -> Result<Self> = match input.identifier().as_deref() {
            Some("identify_system") => |_| Ok(Self::IdentifySystem),
            Some("create_replication_slot") => create_slot,
            Some("drop_replication_slot") => drop_slot,
            Some("start_replication") => start,
            Some("timeline_history") => timeline_history,
            Some("alter_replication_slot") => alter_slot,
            Some("base_backup" | "read_replication_slot") => return Err(physical()),
            _ => return Ok(None),
        };
        if text.len() > MAX_COMMAND_BYTES {
            let message = format!("replication command exceeds the limit of {MAX_COMMAND_BYTES} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let command = arguments(&mut input)?;
        input.symbol(';');
        if input.is_at_end() { Ok(Some(command)) } else { Err(syntax_error()) }
    }
}

fn syntax_error() -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "syntax error in replication command")
}

fn physical() -> SqlError {
    SqlError::unsupported("physical replication")
}

fn name(input: &mut Scanner<'_>) -> Result<String> {
    input.identifier().ok_or_else(syntax_error)
}

fn timeline_history(input: &mut Scanner<'_>) -> Result<Command> {
    let digits = input.run(|character| character.is_ascii_digit());
    let timeline = digits.and_then(|digits| digits.parse::<u32>().ok()).filter(|timeline| *timeline > 0);
    timeline.map(Command::TimelineHistory).ok_or_else(syntax_error)
}

fn create_slot(input: &mut Scanner<'_>) -> Result<Command> {
    let slot = name(input)?;
    let is_temporary = input.keyword("TEMPORARY");
    if !input.keyword("LOGICAL") {
        return Err(if input.keyword("PHYSICAL") { physical() } else { syntax_error() });
    }
    let plugin = OutputPlugin::named(&name(input)?)?;
    let given = if input.symbol('(') { options(input)? } else { keyword_options(input)? };
    require_distinct(&given)?;
    let mut snapshot = SnapshotAction::Export;
    let mut failover = false;
    for option in &given {
        match (option.name.as_str(), option.text()) {
            ("snapshot", "export") => snapshot = SnapshotAction::Export,
            ("snapshot", "use") => snapshot = SnapshotAction::Use,
            ("snapshot", "nothing") => snapshot = SnapshotAction::Nothing,
            ("two_phase", _) => option.require_off()?,
            ("failover", _) => failover = option.flag()?,
            _ => return Err(option.unknown()),
        }
    }
    Ok(Command::CreateSlot { slot: NewSlot { name: slot, plugin, is_temporary, failover }, snapshot })
}

fn alter_slot(input: &mut Scanner<'_>) -> Result<Command> {
    let name = name(input)?;
    if !input.symbol('(') {
        return Err(syntax_error());
    }
    let given = options(input)?;
    require_distinct(&given)?;
    let mut failover = None;
    for option in &given {
        match option.name.as_str() {
            "failover" => failover = Some(option.flag()?),
            "two_phase" => option.require_off()?,
            _ => return Err(option.unknown()),
        }
    }
    Ok(Command::AlterSlot { name, failover })
}

/// The options of CREATE_REPLICATION_SLOT in the syntax before PostgreSQL 15.
fn keyword_options(input: &mut Scanner<'_>) -> Result<Vec<PluginOption>> {
    let mut options = Vec::new();
    while let Some(word) = input.identifier() {
        let (name, value) = match word.as_str() {
            "export_snapshot" => ("snapshot", "export"),
            "use_snapshot" => ("snapshot", "use"),
            "noexport_snapshot" => ("snapshot", "nothing"),
            "two_phase" => ("two_phase", "true"),
            _ => return Err(syntax_error()),
        };
        options.push(PluginOption { name: name.to_owned(), value: Some(value.to_owned()) });
    }
    Ok(options)
}

/// The options after an opening parenthesis.
fn options(input: &mut Scanner<'_>) -> Result<Vec<PluginOption>> {
    let mut options = Vec::new();
    loop {
        options.push(PluginOption { name: name(input)?, value: input.quoted('\'').or_else(|| input.identifier()) });
        if !input.symbol(',') {
            return if input.symbol(')') { Ok(options) } else { Err(syntax_error()) };
        }
    }
}

fn drop_slot(input: &mut Scanner<'_>) -> Result<Command> {
    Ok(Command::DropSlot { name: name(input)?, waits: input.keyword("WAIT") })
}

fn start(input: &mut Scanner<'_>) -> Result<Command> {
    let slot = if input.keyword("SLOT") { Some(name(input)?) } else { None };
    if !input.keyword("LOGICAL") {
        return Err(physical());
    }
    let from = input.run(|character| character.is_ascii_hexdigit() || character == '/');
    let (slot, from) = slot.zip(from.and_then(|text| text.parse::<Lsn>().ok())).ok_or_else(syntax_error)?;
    Ok(Command::Start { slot, from, options: if input.symbol('(') { options(input)? } else { Vec::new() } })
}
