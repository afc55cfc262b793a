//! COPY's options, with Postgres' defaults and refusals.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{OptionValue, UtilityOption};
use alluvium_types::text::encoding::Encoding;

use super::names::{self, Compression};

/// The default of MAX_FILES.
const DEFAULT_MAX_FILES: u32 = 10_000;
/// The largest allowed value of MAX_FILES.
const MOST_FILES: u32 = 100_000;

/// How rows are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum CopyFormat {
    #[default]
    Text,
    Csv,
    Binary,
    Parquet,
    Json,
}

/// The HEADER option.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Header {
    /// There is no header, so the first line is a data row.
    #[default]
    None,
    /// The first line holds column names, which are not checked.
    Names,
    /// The first line holds column names, which must match the table's columns.
    Match,
}

/// The LOG_VERBOSITY option: the notices about rows that ON_ERROR skips.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogVerbosity {
    /// No notices are sent.
    Silent,
    /// One notice reports the number of skipped rows.
    #[default]
    Default,
    /// A notice is also sent for each skipped row.
    Verbose,
}

/// `ON_ERROR ignore`, with the options that belong to it.
#[derive(Clone, Copy, Debug)]
pub struct IgnoreErrors {
    /// REJECT_LIMIT: the most rows that may be skipped.
    pub limit: Option<u64>,
    /// LOG_VERBOSITY
    pub verbosity: LogVerbosity,
}

/// Columns named by an option.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Columns {
    #[default]
    None,
    All,
    Named(Vec<String>),
}

impl Columns {
    fn of(option: &UtilityOption) -> Result<Self> {
        match &option.value {
            Some(OptionValue::Star) => Ok(Columns::All),
            Some(OptionValue::List(names)) => Ok(Columns::Named(names.clone())),
            _ => Err(invalid(format!("argument to option \"{}\" must be a list of column names", option.name.name))),
        }
    }

    /// Returns, for each of these columns, whether the option applies to it. Fails with 42P10 if the option names any
    /// other column.
    pub(super) fn resolve(&self, option: &str, names: &[&str]) -> Result<Vec<bool>> {
        let Columns::Named(columns) = self else { return Ok(vec![*self == Columns::All; names.len()]) };
        if let Some(unknown) = columns.iter().find(|column| !names.contains(&column.as_str())) {
            let message = format!("{option} column \"{unknown}\" not referenced by COPY");
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
        }
        Ok(names.iter().map(|name| columns.iter().any(|column| column == name)).collect())
    }
}

/// All options of one COPY.
#[derive(Clone, Debug)]
pub struct CopyOptions {
    /// FORMAT
    pub format: CopyFormat,
    /// Whether the statement has the option FORMAT.
    pub(super) is_format_given: bool,
    /// COMPRESSION, for objects only.
    pub(super) compression: Option<Compression>,
    /// DELIMITER
    pub delimiter: u8,
    /// The NULL option: the text that represents a null value.
    pub null: String,
    /// HEADER
    pub header: Header,
    /// QUOTE, csv only.
    pub quote: u8,
    /// ESCAPE, csv only.
    pub escape: u8,
    /// FORCE_QUOTE, csv TO only.
    pub force_quote: Columns,
    /// FORCE_NOT_NULL, csv FROM only.
    pub force_not_null: Columns,
    /// FORCE_NULL, csv FROM only.
    pub force_null: Columns,
    /// The ENCODING option. `None` means the client encoding.
    pub encoding: Option<Encoding>,
    /// NEW_FILES, with the value of MAX_FILES.
    pub new_files: Option<u32>,
    /// DEFAULT: the text that stands for a column's default. FROM only.
    pub default: Option<String>,
    /// ON_ERROR; none is `stop`.
    pub ignore_errors: Option<IgnoreErrors>,
}

/// Options as they are given, before defaults.
#[derive(Default)]
struct Given {
    /// Whether the statement reads or writes an object store, which has more options than PostgreSQL's COPY.
    is_for_objects: bool,
    format: CopyFormat,
    is_format_given: bool,
    compression: Option<Compression>,
    delimiter: Option<String>,
    null: Option<String>,
    header: Header,
    quote: Option<String>,
    escape: Option<String>,
    force_quote: Columns,
    force_not_null: Columns,
    force_null: Columns,
    encoding: Option<Encoding>,
    new_files: bool,
    max_files: Option<u32>,
    default: Option<String>,
    /// Whether ON_ERROR is `ignore`, if it is given.
    ignores: Option<bool>,
    reject_limit: Option<u64>,
    verbosity: LogVerbosity,
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn unavailable(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// The value of an option that is one of some words.
fn choice<T: Copy>(option: &UtilityOption, choices: &[(&str, T)]) -> Result<T> {
    let given = option.text()?;
    let found = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(&given)).map(|(_, value)| *value);
    found.ok_or_else(|| invalid(format!("COPY {} \"{given}\" not recognized", option.name.name.to_uppercase())))
}

fn reject_limit(option: &UtilityOption) -> Result<u64> {
    let missing = |_| SqlError::new(SqlState::SYNTAX_ERROR, "reject_limit requires a numeric value");
    let given = option.text().map_err(missing)?;
    match given.trim().parse::<i64>() {
        Ok(limit @ 1..) => Ok(limit.unsigned_abs()),
        Ok(limit) => Err(invalid(format!("REJECT_LIMIT ({limit}) must be greater than zero"))),
        Err(_) => Err(SqlError::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type bigint: \"{given}\""),
        )),
    }
}

impl CopyOptions {
    /// Refuses a DEFAULT marker that could not be told from other input.
    fn check_default(&self, from: bool) -> Result<()> {
        let Some(marker) = &self.default else { return Ok(()) };
        if marker.contains(['\r', '\n']) {
            return Err(invalid("COPY default representation cannot use newline or carriage return"));
        }
        let has_quote = self.format == CopyFormat::Csv && marker.as_bytes().contains(&self.quote);
        let refusals = [
            (!from, "COPY DEFAULT cannot be used with COPY TO"),
            (
                marker.as_bytes().contains(&self.delimiter),
                "COPY delimiter character must not appear in the DEFAULT specification",
            ),
            (has_quote, "CSV quote character must not appear in the DEFAULT specification"),
            (*marker == self.null, "NULL specification and DEFAULT specification cannot be the same"),
        ];
        refusals.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, message)| Err(unavailable(message)))
    }

    /// The options of a COPY statement; `from`: COPY FROM.
    pub fn of(options: &[UtilityOption], from: bool) -> Result<Self> {
        Self::read(Given::default(), options, from)
    }

    /// The options of a COPY whose object or pattern has this name. Without FORMAT, the name's ending gives the format.
    pub fn of_objects(options: &[UtilityOption], from: bool, name: &str) -> Result<Self> {
        let format = names::format_of(name).unwrap_or_default();
        let options = Self::read(Given { is_for_objects: true, format, ..Given::default() }, options, from)?;
        // Some writers name the codec of the pages in this way, so such a file can be read.
        if !from
            && options.format == CopyFormat::Parquet
            && !matches!(names::compression_of(name), Ok(Compression::None))
        {
            return Err(SqlError::unsupported("compressing a whole Parquet file")
                .with_hint("Its pages are compressed already. Use a name that ends in .parquet."));
        }
        Ok(options)
    }

    /// Returns the compression of the object with this name. Parquet compresses its pages, whatever the name says.
    pub fn compression_of(&self, name: &str) -> Result<Compression> {
        match self.compression {
            Some(given) => Ok(given),
            None if self.format == CopyFormat::Parquet => Ok(Compression::None),
            None => names::compression_of(name),
        }
    }

    /// Fails with 22P04 if the statement names no format, and its pattern has matched an object whose name tells of another.
    pub fn check_format_of(&self, name: &str) -> Result<()> {
        if self.is_format_given || names::format_of(name).is_none_or(|format| format == self.format) {
            return Ok(());
        }
        let message = "the name of the file ends in another format than the pattern";
        Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message).with_hint("Give the option FORMAT."))
    }

    fn read(mut given: Given, options: &[UtilityOption], from: bool) -> Result<Self> {
        for (index, option) in options.iter().enumerate() {
            if options[..index].iter().any(|earlier| earlier.name == option.name) {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"));
            }
            given.add(option)?;
        }
        let options = given.complete(from)?;
        options.check_default(from).map(|()| options)
    }
}

impl Header {
    fn of(option: &UtilityOption) -> Result<Self> {
        match option.boolean() {
            Ok(true) => Ok(Header::Names),
            Ok(false) => Ok(Header::None),
            Err(_) if option.text()?.eq_ignore_ascii_case("match") => Ok(Header::Match),
            Err(_) => Err(SqlError::new(SqlState::SYNTAX_ERROR, "header requires a Boolean value or \"match\"")),
        }
    }
}

impl Given {
    fn add(&mut self, option: &UtilityOption) -> Result<()> {
        match option.name.name.as_str() {
            "format" => {
                let name = option.text()?;
                self.is_format_given = true;
                self.format = match name.to_ascii_lowercase().as_str() {
                    "text" => CopyFormat::Text,
                    "csv" => CopyFormat::Csv,
                    "binary" => CopyFormat::Binary,
                    "parquet" => CopyFormat::Parquet,
                    "json" if self.is_for_objects => CopyFormat::Json,
                    _ => return Err(invalid(format!("COPY format \"{name}\" not recognized"))),
                }
            }
            "compression" if self.is_for_objects => {
                let choices = [("none", Compression::None), ("gzip", Compression::Gzip), ("zstd", Compression::Zstd)];
                self.compression = Some(choice(option, &choices)?);
            }
            // Rows carry no transaction ids that could be frozen.
            "freeze" => _ = option.boolean()?,
            "new_files" => self.new_files = option.boolean()?,
            "max_files" => {
                let count = option.text()?.parse::<u32>().ok().filter(|count| (1..=MOST_FILES).contains(count));
                self.max_files =
                    Some(count.ok_or_else(|| invalid(format!("MAX_FILES must be between 1 and {MOST_FILES}")))?);
            }
            "delimiter" => self.delimiter = Some(option.text()?),
            "null" => self.null = Some(option.text()?),
            "header" => self.header = Header::of(option)?,
            "quote" => self.quote = Some(option.text()?),
            "escape" => self.escape = Some(option.text()?),
            "force_quote" => self.force_quote = Columns::of(option)?,
            "force_not_null" => self.force_not_null = Columns::of(option)?,
            "force_null" => self.force_null = Columns::of(option)?,
            "encoding" => {
                let unknown = || invalid("argument to option \"encoding\" must be a valid encoding name");
                let name = option.text()?;
                self.encoding = Some(Encoding::find(&name).ok_or_else(|| Encoding::refusal(&name, unknown()))?.0);
            }
            "default" => self.default = Some(option.text()?),
            "on_error" => self.ignores = Some(choice(option, &[("stop", false), ("ignore", true)])?),
            "log_verbosity" => {
                use LogVerbosity::{Default, Silent, Verbose};
                self.verbosity = choice(option, &[("silent", Silent), ("default", Default), ("verbose", Verbose)])?;
            }
            "reject_limit" => self.reject_limit = Some(reject_limit(option)?),
            name => return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("option \"{name}\" not recognized"))),
        }
        Ok(())
    }

    fn complete(self, from: bool) -> Result<CopyOptions> {
        let csv = self.format == CopyFormat::Csv;
        let mode = match self.format {
            CopyFormat::Text | CopyFormat::Csv => None,
            CopyFormat::Binary => Some("BINARY"),
            CopyFormat::Parquet => Some("PARQUET"),
            CopyFormat::Json => Some("JSON"),
        };
        if self.ignores.is_some() && !from {
            return Err(invalid("COPY ON_ERROR cannot be used with COPY TO"));
        }
        let ignores = self.ignores == Some(true);
        if self.reject_limit.is_some() && !ignores {
            return Err(invalid("COPY REJECT_LIMIT requires ON_ERROR to be set to IGNORE"));
        }
        if let Some(mode) = mode {
            if ignores && self.format != CopyFormat::Json {
                let message = format!("only ON_ERROR STOP is allowed in {mode} mode");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            let refused = [
                ("DELIMITER", self.delimiter.is_some()),
                ("NULL", self.null.is_some()),
                ("DEFAULT", self.default.is_some()),
            ];
            if let Some((name, _)) = refused.iter().find(|(_, given)| *given) {
                let message = format!("cannot specify {name} in {mode} mode");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            if self.header != Header::None {
                return Err(unavailable(format!("cannot specify HEADER in {mode} mode")));
            }
        }
        let is_always_utf8 = matches!(self.format, CopyFormat::Parquet | CopyFormat::Json);
        if let Some(mode) = mode.filter(|_| is_always_utf8 && self.encoding.is_some()) {
            return Err(unavailable(format!("cannot specify ENCODING in {mode} mode")));
        }
        if self.format == CopyFormat::Parquet && self.compression.is_some() {
            return Err(unavailable("cannot specify COMPRESSION in PARQUET mode"));
        }
        let one_byte = |given: &Option<String>, default: u8, what: &str| match given.as_deref().map(str::as_bytes) {
            None => Ok(default),
            Some(&[byte]) => Ok(byte),
            Some(_) => Err(unavailable(format!("COPY {what} must be a single one-byte character"))),
        };
        let delimiter = one_byte(&self.delimiter, if csv { b',' } else { b'\t' }, "delimiter")?;
        let quote = one_byte(&self.quote, b'"', "quote")?;
        let escape = one_byte(&self.escape, quote, "escape")?;
        let null = self.null.unwrap_or_else(|| if csv { String::new() } else { "\\N".to_owned() });
        if matches!(delimiter, b'\r' | b'\n') {
            return Err(invalid("COPY delimiter cannot be newline or carriage return"));
        }
        if null.contains(['\r', '\n']) {
            return Err(invalid("COPY null representation cannot use newline or carriage return"));
        }
        if !csv && b"\\.abcdefghijklmnopqrstuvwxyz0123456789".contains(&delimiter) {
            return Err(invalid(format!("COPY delimiter cannot be \"{}\"", char::from(delimiter))));
        }
        let only_in_csv = [
            ("QUOTE", self.quote.is_some()),
            ("ESCAPE", self.escape.is_some()),
            ("FORCE_QUOTE", self.force_quote != Columns::None),
            ("FORCE_NOT_NULL", self.force_not_null != Columns::None),
            ("FORCE_NULL", self.force_null != Columns::None),
        ];
        if let Some((name, _)) = only_in_csv.iter().find(|(_, given)| *given && !csv) {
            return Err(unavailable(format!("COPY {name} requires CSV mode")));
        }
        if csv && delimiter == quote {
            return Err(invalid("COPY delimiter and quote must be different"));
        }
        if !from && self.header == Header::Match {
            return Err(unavailable("cannot use \"match\" with HEADER in COPY TO"));
        }
        if from && self.force_quote != Columns::None {
            return Err(unavailable("COPY FORCE_QUOTE cannot be used with COPY FROM"));
        }
        if !from && self.force_not_null != Columns::None {
            return Err(invalid("COPY FORCE_NOT_NULL cannot be used with COPY TO"));
        }
        if !from && self.force_null != Columns::None {
            return Err(invalid("COPY FORCE_NULL cannot be used with COPY TO"));
        }
        if null.as_bytes().contains(&delimiter) {
            return Err(invalid("COPY delimiter character must not appear in the NULL specification"));
        }
        if csv && null.as_bytes().contains(&quote) {
            return Err(invalid("CSV quote character must not appear in the NULL specification"));
        }
        if self.max_files.is_some() && !self.new_files {
            return Err(invalid("COPY MAX_FILES requires NEW_FILES"));
        }
        Ok(CopyOptions {
            format: self.format,
            is_format_given: self.is_format_given,
            compression: self.compression,
            delimiter,
            null,
            header: self.header,
            quote,
            escape,
            force_quote: self.force_quote,
            force_not_null: self.force_not_null,
            force_null: self.force_null,
            encoding: if is_always_utf8 { Some(Encoding::default()) } else { self.encoding },
            new_files: self.new_files.then_some(self.max_files.unwrap_or(DEFAULT_MAX_FILES)),
            default: self.default,
            ignore_errors: ignores.then_some(IgnoreErrors { limit: self.reject_limit, verbosity: self.verbosity }),
        })
    }
}
