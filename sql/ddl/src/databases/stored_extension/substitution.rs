//! The substitutions in the script of an extension, such as `@extschema@`.
//!
//! A placeholder may stand in a string, a routine's body or a comment, and no way of quoting a name is right for all of them. A name
//! that could end such a place is therefore refused. The script is read once, so a name cannot introduce another placeholder.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::text::quote_identifier;

use super::files::{MAX_SCRIPT_BYTES, require_size};

/// The characters that begin or end a quoted text.
const QUOTING: &str = "\"$'\\";

/// The placeholders of one script.
pub(super) struct Substitutions {
    /// Each placeholder with its text, or with the error that a script gets for using it.
    values: Vec<(String, Result<String>)>,
    /// Whether the script runs as a superuser for another role, which may have chosen the names.
    is_elevated: bool,
}

impl Substitutions {
    pub fn new(module_pathname: Option<&str>, is_elevated: bool) -> Self {
        let module = module_pathname.map(|path| ("MODULE_PATHNAME".to_owned(), Ok(path.to_owned())));
        Self { values: Vec::from_iter(module), is_elevated }
    }

    /// Adds a placeholder for the name of a schema or a role. `subject` describes the name in an error.
    pub fn add_name(&mut self, placeholder: &str, name: &str, subject: &str) {
        let value = match self.broken_rule(name) {
            None => Ok(quote_identifier(name)),
            Some(rule) => {
                let message = format!("invalid character in {subject}: {rule}");
                Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message))
            }
        };
        self.values.push((placeholder.to_owned(), value));
    }

    fn broken_rule(&self, name: &str) -> Option<String> {
        if name.contains(|c| QUOTING.contains(c)) {
            Some(format!("must not contain any of \"{QUOTING}\""))
        } else if ["\n", "\r", "--", "/*", "*/"].iter().any(|delimiter| name.contains(delimiter)) {
            Some("must not contain a line break or a comment delimiter".to_owned())
        } else if self.is_elevated && !name.chars().all(|c| c.is_alphanumeric() || "_-.@".contains(c)) {
            // Inside a quoted identifier of the script, the quotes around the name would end that identifier.
            Some("must contain only letters, digits and \"_-.@\"".to_owned())
        } else {
            None
        }
    }

    /// Returns a script with its placeholders replaced. Lines that begin with `\echo` are emptied, because they only
    /// keep the script from being run by psql.
    pub fn apply(&self, file: &str, script: &str) -> Result<String> {
        let mut result = String::with_capacity(script.len());
        for line in script.split_inclusive('\n') {
            let mut rest = if line.starts_with("\\echo") { "\n" } else { line };
            while let Some(at) = rest.find(['@', 'M']) {
                alluvium_base::supervision::poll()?;
                let found = self.values.iter().find(|(placeholder, _)| rest[at..].starts_with(placeholder));
                let (length, value) = match found {
                    Some((placeholder, value)) => (placeholder.len(), value.as_deref().map_err(SqlError::clone)?),
                    None => (1, &rest[at..=at]),
                };
                result.extend([&rest[..at], value]);
                require_size(file, result.len(), MAX_SCRIPT_BYTES)?;
                rest = &rest[at + length..];
            }
            result.push_str(rest);
        }
        Ok(result)
    }
}
