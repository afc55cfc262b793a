//! Options of output plugins and of replication commands.

use alluvium_base::error::{Result, SqlError, SqlState};
use hashbrown::HashSet;

/// An option as the client wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginOption {
    pub name: String,
    /// The option's value. A Boolean option without a value is true.
    pub value: Option<String>,
}

impl PluginOption {
    pub(crate) fn text(&self) -> &str {
        self.value.as_deref().unwrap_or_default()
    }

    pub(crate) fn flag(&self) -> Result<bool> {
        self.value.as_deref().map_or(Ok(true), alluvium_types::text::parse_bool).map_err(|_| self.invalid())
    }

    pub(crate) fn number(&self) -> Result<u32> {
        self.text().parse().map_err(|_| self.invalid())
    }

    /// 0A000 if a Boolean option is true.
    pub(crate) fn require_off(&self) -> Result<()> {
        if self.flag()? { Err(self.unsupported()) } else { Ok(()) }
    }

    pub(crate) fn unsupported(&self) -> SqlError {
        SqlError::unsupported(format!("logical decoding with option \"{}\"", self.name))
    }

    pub(crate) fn invalid(&self) -> SqlError {
        let message = format!("could not parse value \"{}\" for parameter \"{}\"", self.text(), self.name);
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    }

    pub(crate) fn unknown(&self) -> SqlError {
        let message =
            format!("option \"{}\" = \"{}\" is unknown", self.name, self.value.as_deref().unwrap_or("(null)"));
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    }
}

/// 54000 if the options are too long together. A plugin parses its lists in one step, and searches them for each change.
pub(crate) fn require_short(options: &[PluginOption]) -> Result<()> {
    const MAX_BYTES: usize = 1 << 20;
    // One byte is added for each option, so that their number is bounded too.
    let bytes: usize = options.iter().map(|option| 1 + option.name.len() + option.text().len()).sum();
    if bytes <= MAX_BYTES {
        return Ok(());
    }
    let message = format!("the options of the output plugin exceed the limit of {MAX_BYTES} bytes");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
}

/// 42601 if an option is given twice.
pub(crate) fn require_distinct(options: &[PluginOption]) -> Result<()> {
    let mut seen = HashSet::new();
    if options.iter().all(|option| seen.insert(option.name.as_str())) {
        return Ok(());
    }
    Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"))
}
