//! Lists of options in parentheses, as EXPLAIN, COPY, VACUUM and REINDEX take them. Their names are checked when they run.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::Ident;

/// `name [value]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UtilityOption {
    /// The option's name. `ANALYSE` is read as `analyze`.
    pub name: Ident,
    /// The option's value, if one is written.
    pub value: Option<OptionValue>,
}

/// The value of an option or a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OptionValue {
    /// A string, or a word.
    Text(String),
    /// A number with its sign.
    Number(String),
    /// `*`, in COPY only.
    Star,
    /// `(a, b)`, in COPY only.
    List(Vec<String>),
}

impl OptionValue {
    /// The value as text, without quotes.
    pub fn text(&self) -> String {
        match self {
            Self::Text(text) | Self::Number(text) => text.clone(),
            Self::Star => "*".to_owned(),
            Self::List(words) => words.join("."),
        }
    }
}

impl UtilityOption {
    /// Returns the option's value as a boolean, or true if it has no value. Fails with 42601 if the value is not a
    /// boolean.
    pub fn boolean(&self) -> Result<bool> {
        let is = |text: &str, words: [&str; 2]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
        match &self.value {
            None => Ok(true),
            Some(OptionValue::Number(number)) if is(number, ["0", "1"]) => Ok(number == "1"),
            Some(OptionValue::Text(text)) if is(text, ["true", "on"]) => Ok(true),
            Some(OptionValue::Text(text)) if is(text, ["false", "off"]) => Ok(false),
            Some(_) => Err(self.requires("a Boolean value")),
        }
    }

    /// Returns the value as text. Fails with 42601 if there is none.
    pub fn text(&self) -> Result<String> {
        self.value.as_ref().map(OptionValue::text).ok_or_else(|| self.requires("a parameter"))
    }

    fn requires(&self, what: &str) -> SqlError {
        SqlError::new(SqlState::SYNTAX_ERROR, format!("{} requires {what}", self.name.name))
    }
}
