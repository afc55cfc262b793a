//! Options in `WITH (…)`, `SET (…)` and `RESET (…)` of tables, columns, indexes and views.
//!
//! All are checked as PostgreSQL checks them, so that a dump restores there. Those of views and of automatic ANALYZE, and `lists`, have their effect.
//! The others are tuning hints without meaning here: pages have no fill factor, and there is no vacuum to tune.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::IndexMethod;
use alluvium_syntax::ast::{Definition, DefinitionValue, Ident, Literal, TableStorage};
use alluvium_types::text::parse_bool;

/// The kind of object that options are given for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OptionTarget {
    Table,
    Column,
    Index(IndexMethod),
    View,
}

/// The values that an option takes.
enum Values {
    Boolean,
    Integer(i32, i32),
    Real(f64, f64),
    /// The valid words, and their description in an error.
    Words(&'static [&'static str], &'static str),
}

fn values_of(target: OptionTarget, name: &str) -> Option<Values> {
    use IndexMethod::{BTree, Bloom, Brin, Gin, Hnsw, Ivfflat};
    use OptionTarget::{Column, Index, Table, View};
    use Values::{Boolean, Integer, Real, Words};
    Some(match (target, name) {
        (Index(Bloom | Brin | Gin | Hnsw | Ivfflat), "fillfactor") => return None,
        (Table | Index(_), "fillfactor") => Integer(10, 100),
        (Table, "toast_tuple_target") => Integer(128, 8160),
        (Table, "parallel_workers") => Integer(0, 1024),
        (Table, "autovacuum_analyze_threshold") => Integer(0, i32::MAX),
        (Table, "autovacuum_analyze_scale_factor") => Real(0.0, 100.0),
        (Table, "user_catalog_table" | "oids")
        | (Index(BTree), "deduplicate_items")
        | (Index(Brin), "autosummarize")
        | (Index(Gin), "fastupdate")
        | (View, "security_barrier" | "security_invoker") => Boolean,
        (Table, name) => return vacuum_values(name.strip_prefix("toast.").unwrap_or(name)),
        (Column, "n_distinct" | "n_distinct_inherited") => Real(-1.0, f64::MAX),
        (Index(Brin), "pages_per_range") => Integer(1, 131_072),
        (Index(IndexMethod::Gist), "buffering") => Words(&["auto", "on", "off"], r#""on", "off", and "auto""#),
        (Index(Gin), "gin_pending_list_limit") => Integer(64, i32::MAX),
        (Index(Bloom), "length") => Integer(1, 4096),
        (Index(Bloom), name) if (1..=32).any(|column| name == format!("col{column}")) => Integer(1, 4095),
        (Index(Hnsw), "m") => Integer(2, 100),
        (Index(Hnsw), "ef_construction") => Integer(4, 1000),
        (Index(Ivfflat), "lists") => Integer(1, 32_768),
        (View, "check_option") => Words(&["local", "cascaded"], r#""local" and "cascaded""#),
        _ => return None,
    })
}

/// The options that a table shares with its TOAST table.
fn vacuum_values(name: &str) -> Option<Values> {
    use Values::{Boolean, Integer, Real, Words};
    Some(match name {
        "autovacuum_enabled" | "vacuum_truncate" => Boolean,
        "vacuum_index_cleanup" => {
            Words(&["auto", "on", "off", "true", "false", "yes", "no", "1", "0"], r#""on", "off", and "auto""#)
        }
        "autovacuum_vacuum_threshold" => Integer(0, i32::MAX),
        "autovacuum_vacuum_insert_threshold" | "autovacuum_vacuum_max_threshold" | "log_autovacuum_min_duration" => {
            Integer(-1, i32::MAX)
        }
        "autovacuum_vacuum_scale_factor" | "autovacuum_vacuum_insert_scale_factor" | "autovacuum_vacuum_cost_delay" => {
            Real(0.0, 100.0)
        }
        "vacuum_max_eager_freeze_failure_rate" => Real(0.0, 1.0),
        "autovacuum_vacuum_cost_limit" => Integer(1, 10_000),
        "autovacuum_freeze_min_age" | "autovacuum_multixact_freeze_min_age" => Integer(0, 1_000_000_000),
        "autovacuum_freeze_max_age" => Integer(100_000, 2_000_000_000),
        "autovacuum_multixact_freeze_max_age" => Integer(10_000, 2_000_000_000),
        "autovacuum_freeze_table_age" | "autovacuum_multixact_freeze_table_age" => Integer(0, 2_000_000_000),
        _ => return None,
    })
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

impl Values {
    fn check(&self, name: &str, value: &str) -> Result<()> {
        let malformed = |kind: &str| invalid(format!("invalid value for {kind} option \"{name}\": {value}"));
        let number = |kind: &str| value.trim().parse::<f64>().map_err(|_| malformed(kind));
        let within = |number: f64, least: f64, most: f64, digits: usize| {
            if (least..=most).contains(&number) {
                return Ok(());
            }
            Err(invalid(format!("value {value} out of bounds for option \"{name}\""))
                .with_detail(format!("Valid values are between \"{least:.digits$}\" and \"{most:.digits$}\".")))
        };
        match *self {
            Self::Boolean => parse_bool(value).map(drop).map_err(|_| malformed("boolean")),
            Self::Integer(least, most) => within(number("integer")?.round(), least.into(), most.into(), 0),
            Self::Real(least, most) => within(number("floating point")?, least, most, 6),
            Self::Words(words, _) if words.iter().any(|word| word.eq_ignore_ascii_case(value)) => Ok(()),
            Self::Words(_, valid) => Err(malformed("enum").with_detail(format!("Valid values are {valid}."))),
        }
    }
}

fn split(option: &str) -> (&str, &str) {
    option.split_once('=').unwrap_or((option, "true"))
}

/// Checks options, each `name=value`, and returns those that are stored.
pub(crate) fn checked(target: OptionTarget, mut given: Vec<String>) -> Result<Vec<String>> {
    for (at, option) in given.iter().enumerate() {
        let (name, value) = split(option);
        let values = values_of(target, name).ok_or_else(|| invalid(format!("unrecognized parameter \"{name}\"")))?;
        values.check(name, value)?;
        if given[..at].iter().any(|earlier| split(earlier).0 == name) {
            return Err(invalid(format!("parameter \"{name}\" specified more than once")));
        }
        if name == "oids" && parse_bool(value)? {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "tables declared WITH OIDS are not supported"));
        }
    }
    given.retain(|option| split(option).0 != "oids");
    Ok(given)
}

/// Applies `SET (…)` or, with `reset`, `RESET (…)` to the stored options.
pub(crate) fn change(target: OptionTarget, stored: &mut Vec<String>, given: &[Definition], reset: bool) -> Result<()> {
    if reset && given.iter().any(|option| option.value.is_some()) {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "RESET must not include values for parameters"));
    }
    let given = written(given);
    stored.retain(|old| !given.iter().any(|new| split(new).0 == split(old).0));
    if !reset {
        stored.extend(checked(target, given)?);
    }
    Ok(())
}

/// The options of CREATE TABLE or CREATE MATERIALIZED VIEW. The access method and the tablespace are checked too.
pub(crate) fn table_options(storage: &TableStorage) -> Result<Vec<String>> {
    require_heap(storage.access_method.as_ref())?;
    require_default_tablespace(storage.tablespace.as_ref())?;
    checked(OptionTarget::Table, written(&storage.options))
}

/// Each option as `name=value`.
pub(crate) fn written(options: &[Definition]) -> Vec<String> {
    let written = |option: &Definition| {
        let namespace = option.namespace.as_ref().map_or(String::new(), |namespace| format!("{}.", namespace.name));
        let value = match &option.value {
            None => "true".to_owned(),
            Some(DefinitionValue::Name(name)) => name.name.dotted(),
            Some(DefinitionValue::Operator(name)) => name.0.dotted(),
            Some(DefinitionValue::Literal(value)) => literal_text(value),
        };
        format!("{namespace}{}={value}", option.name.name)
    };
    options.iter().map(written).collect()
}

/// A string without its quotes, or a number.
pub(crate) fn literal_text(value: &Literal) -> String {
    match value {
        Literal::String(text) => text.clone(),
        number => number.to_string(),
    }
}

/// Fails with 0A000 for any table access method other than `heap`, which the catalogs show for all tables.
pub(crate) fn require_heap(method: Option<&Ident>) -> Result<()> {
    match method.filter(|method| method.name != "heap") {
        Some(method) => Err(SqlError::unsupported(format!("table access method \"{}\"", method.name))),
        None => Ok(()),
    }
}

/// Fails with 42704 for any tablespace other than the default, which is the only one.
pub(crate) fn require_default_tablespace(name: Option<&Ident>) -> Result<()> {
    name.filter(|name| name.name != "pg_default").map_or(Ok(()), |name| Err(undefined_tablespace(&name.name)))
}

/// Returns the error for a tablespace that does not exist (42704).
pub(crate) fn undefined_tablespace(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("tablespace \"{name}\" does not exist"))
}
