//! The control files of stored extensions: their syntax and their parameters.

use alluvium_base::error::{Result, SqlError, SqlState};

/// The parameters of an extension, or of one of its versions.
#[derive(Clone, Debug)]
pub struct Control {
    /// The version that CREATE EXTENSION and ALTER EXTENSION UPDATE choose if the statement names none.
    pub default_version: Option<String>,
    /// The comment that a new extension gets.
    pub comment: Option<String>,
    /// The text that replaces `MODULE_PATHNAME` in scripts.
    pub module_pathname: Option<String>,
    /// The only schema in which the extension can be created.
    pub schema: Option<String>,
    /// The extensions that must be created first.
    pub requires: Vec<String>,
    /// The required extensions that must stay in their schemas.
    pub no_relocate: Vec<String>,
    /// Whether ALTER EXTENSION SET SCHEMA is allowed.
    pub relocatable: bool,
    /// Whether the scripts must run as a superuser.
    pub superuser: bool,
    /// Whether a role with CREATE on the database may have the scripts run as a superuser.
    pub trusted: bool,
}

impl Control {
    /// Parses the primary control file of an extension. `file` is the name for error messages.
    pub fn parse(file: &str, text: &str) -> Result<Self> {
        let defaults = Self {
            default_version: None,
            comment: None,
            module_pathname: None,
            schema: None,
            requires: Vec::new(),
            no_relocate: Vec::new(),
            relocatable: false,
            superuser: true,
            trusted: false,
        };
        defaults.with_file(file, text, false)
    }

    /// Overrides parameters with those of a secondary control file, which describes one version.
    pub fn with_secondary(self, file: &str, text: &str) -> Result<Self> {
        self.with_file(file, text, true)
    }

    fn with_file(mut self, file: &str, text: &str, is_secondary: bool) -> Result<Self> {
        for (at, line) in text.lines().enumerate().filter(|(_, line)| !is_blank(line)) {
            let Some((name, value)) = assignment(line) else {
                return Err(syntax_error(format!("syntax error in file \"{file}\" line {}", at + 1)));
            };
            match name {
                "directory" | "default_version" if is_secondary => {
                    let message = format!("parameter \"{name}\" cannot be set in a secondary extension control file");
                    return Err(syntax_error(message));
                }
                // Stored files are in no directory, and were converted from the client's encoding when they arrived.
                "directory" | "encoding" => {}
                "default_version" => self.default_version = Some(value),
                "comment" => self.comment = Some(value),
                "module_pathname" => self.module_pathname = Some(value),
                "schema" => self.schema = Some(value),
                "requires" => self.requires = extension_names(name, &value)?,
                "no_relocate" => self.no_relocate = extension_names(name, &value)?,
                "relocatable" => self.relocatable = boolean(name, &value)?,
                "superuser" => self.superuser = boolean(name, &value)?,
                "trusted" => self.trusted = boolean(name, &value)?,
                "include" | "include_if_exists" | "include_dir" => {
                    return Err(SqlError::unsupported(format!("{name} in an extension control file")));
                }
                _ => return Err(syntax_error(format!("unrecognized parameter \"{name}\" in file \"{file}\""))),
            }
        }
        if self.relocatable && self.schema.is_some() {
            return Err(syntax_error("parameter \"schema\" cannot be specified when \"relocatable\" is true".into()));
        }
        Ok(self)
    }
}

fn syntax_error(message: String) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

/// Returns whether the rest of a line has only white space and a comment.
fn is_blank(text: &str) -> bool {
    text.trim_start().chars().next().is_none_or(|first| first == '#')
}

/// Splits a text after its first unquoted word. Returns `None` if it does not begin with a word.
fn word(text: &str) -> Option<(&str, &str)> {
    let end = text.find(|c: char| !c.is_alphanumeric() && !"_-.:/".contains(c)).unwrap_or(text.len());
    (end > 0).then(|| text.split_at(end))
}

/// Parses the line `name [=] value`.
fn assignment(line: &str) -> Option<(&str, String)> {
    let (name, rest) = word(line.trim_start())?;
    let rest = rest.trim_start();
    let rest = rest.strip_prefix('=').unwrap_or(rest).trim_start();
    let (value, rest) = match rest.strip_prefix('\'') {
        Some(inside) => quoted(inside)?,
        None => word(rest).map(|(value, rest)| (value.to_owned(), rest))?,
    };
    is_blank(rest).then_some((name, value))
}

/// Reads a string after its opening quote. Returns its value and the text after its closing quote.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut rest = text.chars();
    loop {
        value.push(match rest.next()? {
            '\'' if rest.as_str().starts_with('\'') => rest.next()?,
            '\'' => return Some((value, rest.as_str())),
            '\\' => match rest.next()? {
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                // An octal escape stands for a byte, which need not be a character.
                '0'..='7' => return None,
                other => other,
            },
            other => other,
        });
    }
}

fn boolean(parameter: &str, value: &str) -> Result<bool> {
    alluvium_types::text::parse_bool(value).map_err(|_| {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("parameter \"{parameter}\" requires a Boolean value"))
    })
}

/// Parses a list of extensions. A name is folded to lower case unless it stands in double quotes.
fn extension_names(parameter: &str, list: &str) -> Result<Vec<String>> {
    let names = alluvium_types::text::split_identifiers(list, ',');
    names.filter(|names| names.iter().all(|name| super::files::is_valid_part(name))).ok_or_else(|| {
        let message = format!("parameter \"{parameter}\" must be a list of extension names");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    })
}
