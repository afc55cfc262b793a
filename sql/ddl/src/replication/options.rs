//! The options of publications and subscriptions, as they are written.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Definition, DefinitionValue, Literal, OptionValue, UtilityOption};

/// A list of known options, each given once.
pub(super) struct Options(Vec<UtilityOption>);

impl Options {
    /// 42601 for an option that is repeated or not among `known`. `noun` is the kind of object.
    pub fn new(given: &[Definition], known: &[&str], noun: &str) -> Result<Self> {
        let mut options = Self(Vec::new());
        for Definition { namespace, name, value } in given {
            if namespace.is_some() || !known.contains(&name.name.as_str()) {
                return Err(syntax_error(format!("unrecognized {noun} parameter: \"{}\"", name.name)));
            }
            if options.find(&name.name).is_some() {
                return Err(syntax_error("conflicting or redundant options"));
            }
            let value = value.as_ref().map(|value| match value {
                DefinitionValue::Name(word) => OptionValue::Text(word.name.dotted()),
                DefinitionValue::Operator(symbol) => OptionValue::Text(symbol.0.dotted()),
                DefinitionValue::Literal(Literal::String(text)) => OptionValue::Text(text.clone()),
                DefinitionValue::Literal(number) => OptionValue::Number(number.to_string()),
            });
            options.0.push(UtilityOption { name: name.clone(), value });
        }
        Ok(options)
    }

    fn find(&self, name: &str) -> Option<&UtilityOption> {
        self.0.iter().find(|option| option.name.name == name)
    }

    /// Returns whether an option is given.
    pub fn has(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    /// The value of a Boolean option, or `default` if it is not given.
    pub fn boolean(&self, name: &str, default: bool) -> Result<bool> {
        self.find(name).map_or(Ok(default), UtilityOption::boolean)
    }

    /// Returns the value of a non-Boolean option.
    pub fn text(&self, name: &str) -> Result<Option<String>> {
        self.find(name).map(UtilityOption::text).transpose()
    }
}

/// Returns a syntax error (42601).
pub(super) fn syntax_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

/// Returns an error for an invalid parameter value (22023).
pub(super) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
