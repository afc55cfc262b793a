//! Checks a setting's text, normalises it, and decodes it into [`Typed`].

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::plan_options::EngineUse;
use alluvium_base::store::IsolationLevel;
use alluvium_storage::Lsn;
use alluvium_types::datetime::{DateFormat, IntervalStyle, setting_zone};
use alluvium_types::functions::DateOrder;
use alluvium_types::functions::extensions::SettingValues;
use alluvium_types::text::encoding::Encoding;

use super::{
    Definition, Effect, Kind, LogSettings, MessageLevel, PlanCacheMode, SettingRole, StatementClass, TcpSettings,
    TrackedStatements, Typed, Unit,
};

/// The length to which `application_name` is truncated, as in PostgreSQL. `pg_stat_activity` copies the name of every
/// session.
const MAX_APPLICATION_NAME_BYTES: usize = 63;
/// The longest `TimeZone`, as in PostgreSQL. It is reported to clients, which expect a short message.
const MAX_TIME_ZONE_BYTES: usize = 255;
/// The maximum number of schemas in `search_path`. A stored search path is parsed by every new session.
const MAX_SEARCH_PATH: usize = 1000;
const MAX_SEARCH_PATH_BYTES: usize = 256 << 10;

/// Puts a checked value into its typed field.
pub type Apply = Box<dyn FnOnce(&mut Typed)>;

/// Returns the decoded settings as they are before any value has been applied.
pub fn defaults() -> Typed {
    Typed {
        statement_timeout_ms: 0,
        transaction_timeout_ms: 0,
        lock_timeout_ms: 0,
        idle_in_transaction_session_timeout_ms: 0,
        idle_session_timeout_ms: 0,
        deadlock_timeout_ms: 0,
        log: LogSettings::default(),
        tcp: TcpSettings::default(),
        escapes_bytea: false,
        xml_binary_is_hex: false,
        xml_is_document: false,
        work_mem_bytes: 0,
        temp_file_limit_bytes: None,
        extra_float_digits: 1,
        client_encoding: Encoding::default(),
        time_zone: jiff::tz::TimeZone::UTC,
        date_order: DateOrder::Mdy,
        date_format: DateFormat::Iso,
        interval_style: IntervalStyle::Postgres,
        search_path: [].into(),
        default_isolation: IsolationLevel::ReadCommitted,
        default_read_only: false,
        session_role: SettingRole::default(),
        role: SettingRole::default(),
        client_min_messages: MessageLevel::Notice,
        plan_cache_mode: PlanCacheMode::Auto,
        is_replica_session: false,
        checks_constraints: true,
        scans: Default::default(),
        operators: Default::default(),
        columnar: EngineUse::On,
        distributed: EngineUse::Off,
        read_after: Lsn::ZERO,
        as_of: None,
        max_lag_ms: 0,
        synchronous_commit: true,
        tracked_statements: TrackedStatements::Top,
    }
}

/// Validates `value` for a setting, and returns its normalised text. If the engine reads the setting, also returns a
/// function that updates [`Typed`].
pub fn check(definition: &Definition, value: &str) -> Result<(String, Option<Apply>)> {
    let text = match definition.kind {
        Kind::Bool => match parse_bool(value) {
            Some(true) => "on".to_owned(),
            Some(false) => "off".to_owned(),
            None => {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("parameter \"{}\" requires a Boolean value", definition.name),
                ));
            }
        },
        Kind::Integer { min, max, unit } => {
            let number = parse_integer(value, unit).ok_or_else(|| invalid(definition, value))?;
            if !(min..=max).contains(&number) {
                let name = definition.name;
                let unit = unit.as_str().map_or_else(String::new, |unit| format!(" {unit}"));
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("{number}{unit} is outside the valid range for parameter \"{name}\" ({min} .. {max})"),
                ));
            }
            number.to_string()
        }
        Kind::Real => {
            let number: f64 = value.trim().parse().map_err(|_| invalid(definition, value))?;
            // A cost of -1 turns a step of JIT compilation off.
            let least = if definition.name.starts_with("jit_") { -1.0 } else { 0.0 };
            if !number.is_finite() || number < least {
                return Err(invalid(definition, value));
            }
            let (min, max) = match crate::definitions::in_extension(definition.name).map(|setting| setting.values) {
                Some(SettingValues::Real(min, max)) => (min, max),
                _ => (least, f64::MAX),
            };
            if !(min..=max).contains(&number) {
                let message = format!(
                    "{number} is outside the valid range for parameter \"{}\" ({min} .. {max})",
                    definition.name
                );
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            number.to_string()
        }
        Kind::Enum(words) => check_word(definition, words, value)?,
        Kind::Text if definition.name == "application_name" => {
            value[..value.floor_char_boundary(MAX_APPLICATION_NAME_BYTES)].to_owned()
        }
        Kind::Text => value.to_owned(),
        Kind::Encoding => {
            // A driver may send `'utf-8'`, quotes and all.
            let (encoding, name) =
                Encoding::find(value).ok_or_else(|| Encoding::refusal(value, invalid(definition, value)))?;
            let apply: Apply = Box::new(move |typed| typed.client_encoding = encoding);
            return Ok((name.to_owned(), Some(apply)));
        }
        Kind::Lsn if value.is_empty() => String::new(),
        Kind::Lsn => value.trim().parse::<Lsn>().map_err(|_| invalid(definition, value))?.to_string(),
        Kind::TimeZone if value.len() > MAX_TIME_ZONE_BYTES => return Err(invalid(definition, value)),
        Kind::TimeZone => return check_time_zone(definition, value),
        Kind::DateStyle => return check_date_style(definition, value),
        Kind::Words(known) => {
            let words = alluvium_types::text::split_identifiers(value, ',')
                .ok_or_else(|| invalid(definition, value).with_detail("List syntax is invalid."))?;
            if let Some(word) = words.iter().find(|word| !known.iter().any(|known| known.eq_ignore_ascii_case(word))) {
                return Err(invalid(definition, value).with_detail(format!("Unrecognized key word: \"{word}\".")));
            }
            value.to_owned()
        }
        Kind::SearchPath if value.len() > MAX_SEARCH_PATH_BYTES => return Err(path_too_long()),
        Kind::SearchPath => {
            let mut path = alluvium_types::text::split_identifiers(value, ',')
                .ok_or_else(|| invalid(definition, value).with_detail("List syntax is invalid."))?;
            path.retain(|name| !name.is_empty());
            if path.len() > MAX_SEARCH_PATH {
                return Err(path_too_long());
            }
            let apply: Apply = Box::new(move |typed| typed.search_path = path.into());
            return Ok((value.to_owned(), Some(apply)));
        }
    };
    let is_supported = match definition.effect {
        Effect::Limited(supported) => supported.iter().any(|value| value.eq_ignore_ascii_case(&text)),
        Effect::Full | Effect::None => {
            cfg!(target_os = "linux") || definition.name != "tcp_user_timeout" || text == "0"
        }
    };
    if !is_supported {
        return Err(SqlError::unsupported(format!("{} = {text}", definition.name)).with_hint(definition.description));
    }
    let apply = apply(definition.name, &text);
    Ok((text, apply))
}

fn path_too_long() -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        format!("search_path exceeds the limit of {MAX_SEARCH_PATH} schemas or {MAX_SEARCH_PATH_BYTES} bytes"),
    )
}

fn apply(name: &str, text: &str) -> Option<Apply> {
    let number = || text.parse::<i64>().expect("the value was checked");
    let unsigned = || u64::try_from(number()).expect("the range was checked");
    Some(match name {
        "statement_timeout" => {
            let value = unsigned();
            Box::new(move |typed| typed.statement_timeout_ms = value)
        }
        "lock_timeout" => {
            let value = unsigned();
            Box::new(move |typed| typed.lock_timeout_ms = value)
        }
        "transaction_timeout" => field(unsigned(), |typed| &mut typed.transaction_timeout_ms),
        "deadlock_timeout" => field(unsigned(), |typed| &mut typed.deadlock_timeout_ms),
        "synchronous_commit" => field(text != "off", |typed| &mut typed.synchronous_commit),
        "bytea_output" => field(text == "escape", |typed| &mut typed.escapes_bytea),
        "xmlbinary" => field(text == "hex", |typed| &mut typed.xml_binary_is_hex),
        "xmloption" => field(text == "document", |typed| &mut typed.xml_is_document),
        "tcp_keepalives_idle" => field(unsigned(), |typed| &mut typed.tcp.keepalive_idle_s),
        "tcp_keepalives_interval" => field(unsigned(), |typed| &mut typed.tcp.keepalive_interval_s),
        "tcp_keepalives_count" => field(unsigned() as u32, |typed| &mut typed.tcp.keepalive_count),
        "tcp_user_timeout" => field(unsigned(), |typed| &mut typed.tcp.user_timeout_ms),
        "log_duration" => field(text == "on", |typed| &mut typed.log.durations),
        "log_min_duration_statement" => field(u64::try_from(number()).ok(), |typed| &mut typed.log.min_duration_ms),
        "log_min_error_statement" => field(!matches!(text, "log" | "fatal" | "panic"), |typed| &mut typed.log.errors),
        "pg_stat_statements.track" => {
            let value = match text {
                "none" => TrackedStatements::None,
                "all" => TrackedStatements::All,
                _ => TrackedStatements::Top,
            };
            field(value, |typed| &mut typed.tracked_statements)
        }
        "log_statement" => {
            let value = match text {
                "ddl" => Some(StatementClass::Definition),
                "mod" => Some(StatementClass::Modification),
                "all" => Some(StatementClass::Other),
                _ => None,
            };
            field(value, |typed| &mut typed.log.statements)
        }
        "idle_in_transaction_session_timeout" => {
            let value = unsigned();
            Box::new(move |typed| typed.idle_in_transaction_session_timeout_ms = value)
        }
        "idle_session_timeout" => {
            let value = unsigned();
            Box::new(move |typed| typed.idle_session_timeout_ms = value)
        }
        "alluvium.max_lag" => {
            let value = unsigned();
            Box::new(move |typed| typed.max_lag_ms = value)
        }
        "work_mem" => {
            let value = usize::try_from(unsigned() * 1024).expect("the range was checked");
            Box::new(move |typed| typed.work_mem_bytes = value)
        }
        "temp_file_limit" => {
            let value = u64::try_from(number() * 1024).ok();
            Box::new(move |typed| typed.temp_file_limit_bytes = value)
        }
        "extra_float_digits" => {
            let value = i32::try_from(number()).expect("the range was checked");
            Box::new(move |typed| typed.extra_float_digits = value)
        }
        "alluvium.as_of" => {
            let value = (!text.is_empty()).then(|| std::sync::Arc::from(text));
            Box::new(move |typed| typed.as_of = value)
        }
        "alluvium.read_after" => {
            let value = text.parse().unwrap_or(Lsn::ZERO);
            Box::new(move |typed| typed.read_after = value)
        }
        "default_transaction_read_only" => {
            let value = text == "on";
            Box::new(move |typed| typed.default_read_only = value)
        }
        "default_transaction_isolation" => {
            let value = isolation(text);
            Box::new(move |typed| typed.default_isolation = value)
        }
        "alluvium.columnar" | "alluvium.distributed" => {
            let value = match text {
                "off" => EngineUse::Off,
                "force" => EngineUse::Force,
                _ => EngineUse::On,
            };
            let is_columnar = name == "alluvium.columnar";
            Box::new(move |typed| {
                *if is_columnar { &mut typed.columnar } else { &mut typed.distributed } = value;
            })
        }
        "enable_bitmapscan" => {
            let value = text == "on";
            Box::new(move |typed| typed.scans.bitmap = value)
        }
        "enable_indexonlyscan" => {
            let value = text == "on";
            Box::new(move |typed| typed.scans.index_only = value)
        }
        "enable_indexscan" => {
            let value = text == "on";
            Box::new(move |typed| typed.scans.index = value)
        }
        "enable_partition_pruning" => field(text == "on", |typed| &mut typed.scans.pruning),
        "enable_seqscan" => {
            let value = text == "on";
            Box::new(move |typed| typed.scans.sequential = value)
        }
        "enable_tidscan" => field(text == "on", |typed| &mut typed.scans.tid),
        "enable_hashagg" => field(text == "on", |typed| &mut typed.operators.hash_aggregate),
        "enable_hashjoin" => field(text == "on", |typed| &mut typed.operators.hash_join),
        "enable_incremental_sort" => field(text == "on", |typed| &mut typed.operators.incremental_sort),
        "enable_material" => field(text == "on", |typed| &mut typed.operators.material),
        "enable_memoize" => field(text == "on", |typed| &mut typed.operators.memoize),
        "enable_mergejoin" => field(text == "on", |typed| &mut typed.operators.merge_join),
        "enable_nestloop" => field(text == "on", |typed| &mut typed.operators.nested_loop),
        "enable_sort" => field(text == "on", |typed| &mut typed.operators.sort),
        crate::CHECK_CONSTRAINTS => field(text == "on", |typed| &mut typed.checks_constraints),
        "session_replication_role" => field(text == "replica", |typed| &mut typed.is_replica_session),
        "plan_cache_mode" => {
            let value = match text {
                "force_generic_plan" => PlanCacheMode::ForceGeneric,
                "force_custom_plan" => PlanCacheMode::ForceCustom,
                _ => PlanCacheMode::Auto,
            };
            Box::new(move |typed| typed.plan_cache_mode = value)
        }
        "IntervalStyle" => {
            let value = match text {
                "postgres_verbose" => IntervalStyle::PostgresVerbose,
                "sql_standard" => IntervalStyle::SqlStandard,
                "iso_8601" => IntervalStyle::Iso8601,
                _ => IntervalStyle::Postgres,
            };
            Box::new(move |typed| typed.interval_style = value)
        }
        "client_min_messages" => {
            let value = match text {
                "error" => MessageLevel::Error,
                "warning" => MessageLevel::Warning,
                "notice" => MessageLevel::Notice,
                "log" => MessageLevel::Log,
                _ => MessageLevel::Debug,
            };
            Box::new(move |typed| typed.client_min_messages = value)
        }
        _ => return None,
    })
}

fn field<T: 'static>(value: T, place: fn(&mut Typed) -> &mut T) -> Apply {
    Box::new(move |typed| *place(typed) = value)
}

/// The isolation level of a checked setting.
pub fn isolation(text: &str) -> IsolationLevel {
    match text {
        "read uncommitted" => IsolationLevel::ReadUncommitted,
        "repeatable read" => IsolationLevel::RepeatableRead,
        "serializable" => IsolationLevel::Serializable,
        _ => IsolationLevel::ReadCommitted,
    }
}

fn invalid(definition: &Definition, value: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("invalid value for parameter \"{}\": \"{value}\"", definition.name),
    )
}

fn check_word(definition: &Definition, words: &[&str], value: &str) -> Result<String> {
    let canonical = match parse_bool(value) {
        Some(true) => "on",
        Some(false) => "off",
        None => value.trim(),
    };
    match words.iter().find(|word| word.eq_ignore_ascii_case(canonical)) {
        Some(word) => Ok((*word).to_owned()),
        None => Err(invalid(definition, value).with_hint(format!("Available values: {}.", words.join(", ")))),
    }
}

fn parse_bool(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "on" | "true" | "tru" | "tr" | "t" | "yes" | "ye" | "y" | "1" => Some(true),
        "off" | "of" | "false" | "fals" | "fal" | "fa" | "f" | "no" | "n" | "0" => Some(false),
        _ => None,
    }
}

/// Parses a number and converts it to the setting's unit. If the setting has a unit, the text may name one, as in `5s`
/// or `64MB`.
fn parse_integer(value: &str, unit: Unit) -> Option<i64> {
    let value = value.trim();
    let digits = value.find(|character: char| !matches!(character, '0'..='9' | '.' | '-' | '+')).unwrap_or(value.len());
    let (number, suffix) = value.split_at(digits);
    let factor = match (unit, suffix.trim()) {
        (_, "") => 1.0,
        (Unit::Milliseconds, "us") => 0.001,
        (Unit::Milliseconds, "ms") => 1.0,
        (Unit::Milliseconds, "s") => 1_000.0,
        (Unit::Milliseconds, "min") => 60_000.0,
        (Unit::Milliseconds, "h") => 3_600_000.0,
        (Unit::Milliseconds, "d") => 86_400_000.0,
        (Unit::Seconds, "ms") => 0.001,
        (Unit::Seconds, "s") => 1.0,
        (Unit::Seconds, "min") => 60.0,
        (Unit::Seconds, "h") => 3_600.0,
        (Unit::Seconds, "d") => 86_400.0,
        (Unit::Pages, suffix) => {
            return parse_integer(&format!("{number}{suffix}"), Unit::Kilobytes).map(|size| size / 8);
        }
        (Unit::Kilobytes, "B") => 1.0 / 1024.0,
        (Unit::Kilobytes, "kB") => 1.0,
        (Unit::Kilobytes, "MB") => 1024.0,
        (Unit::Kilobytes, "GB") => 1024.0 * 1024.0,
        (Unit::Kilobytes, "TB") => 1024.0 * 1024.0 * 1024.0,
        _ => return None,
    };
    let number: f64 = number.parse().ok()?;
    let scaled = (number * factor).round();
    (scaled.abs() < 9e15).then_some(scaled as i64)
}

fn check_time_zone(definition: &Definition, value: &str) -> Result<(String, Option<Apply>)> {
    let (name, zone) = setting_zone(value).ok_or_else(|| invalid(definition, value))?;
    Ok((name, Some(Box::new(move |typed| typed.time_zone = zone))))
}

/// Checks a DateStyle value, which names a format, an order or both. An omitted part is unchanged, except that the
/// German format implies that the day comes first.
fn check_date_style(definition: &Definition, value: &str) -> Result<(String, Option<Apply>)> {
    let mut format: Option<DateFormat> = None;
    let mut order: Option<DateOrder> = None;
    let mut conflict = false;
    for word in value.split(',').map(|word| word.trim().to_ascii_lowercase()) {
        let mut take_format = |found| conflict |= format.replace(found).is_some_and(|before| before != found);
        match word.as_str() {
            "" => {}
            "iso" => take_format(DateFormat::Iso),
            "sql" => take_format(DateFormat::Sql),
            "german" => take_format(DateFormat::German),
            word if word.starts_with("postgres") => take_format(DateFormat::Postgres),
            word => {
                let found = match word {
                    "mdy" | "us" => DateOrder::Mdy,
                    "dmy" => DateOrder::Dmy,
                    "ymd" => DateOrder::Ymd,
                    word if word.starts_with("euro") => DateOrder::Dmy,
                    word if word.starts_with("noneuro") => DateOrder::Mdy,
                    "default" => continue,
                    _ => return Err(invalid(definition, value)),
                };
                conflict |= order.replace(found).is_some_and(|before| before != found);
            }
        }
    }
    if conflict {
        return Err(invalid(definition, value).with_detail("Conflicting \"datestyle\" specifications."));
    }
    Ok((
        value.to_owned(),
        Some(Box::new(move |typed| {
            typed.date_format = format.unwrap_or(typed.date_format);
            let german = format == Some(DateFormat::German);
            typed.date_order = order.unwrap_or(if german { DateOrder::Dmy } else { typed.date_order });
        })),
    ))
}

/// Returns the full text of a setting that was only partly specified. For example, `SET DateStyle = DMY` keeps the
/// format.
pub fn combined(definition: &Definition, typed: &Typed) -> Option<String> {
    if definition.kind != Kind::DateStyle {
        return None;
    }
    let format = match typed.date_format {
        DateFormat::Iso => "ISO",
        DateFormat::Postgres => "Postgres",
        DateFormat::Sql => "SQL",
        DateFormat::German => "German",
    };
    let order = match typed.date_order {
        DateOrder::Mdy => "MDY",
        DateOrder::Dmy => "DMY",
        DateOrder::Ymd => "YMD",
    };
    Some(format!("{format}, {order}"))
}

/// The value as SHOW prints it: whole numbers in their largest exact unit.
pub fn display(definition: &Definition, text: &str) -> String {
    let Kind::Integer { unit, .. } = definition.kind else { return text.to_owned() };
    let Ok(number) = text.parse::<i64>() else { return text.to_owned() };
    let number = if unit == Unit::Pages { number * 8 } else { number };
    let units: &[(i64, &str)] = match unit {
        Unit::None => return text.to_owned(),
        Unit::Milliseconds => &[(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s"), (1, "ms")],
        Unit::Seconds => &[(86_400, "d"), (3_600, "h"), (60, "min"), (1, "s")],
        Unit::Bytes => &[(1024 * 1024 * 1024, "GB"), (1024 * 1024, "MB"), (1024, "kB"), (1, "B")],
        Unit::Megabytes => &[(1024 * 1024, "TB"), (1024, "GB"), (1, "MB")],
        Unit::Pages | Unit::Kilobytes => &[(1024 * 1024 * 1024, "TB"), (1024 * 1024, "GB"), (1024, "MB"), (1, "kB")],
    };
    match units.iter().find(|(size, _)| number > 0 && number % size == 0) {
        Some((size, name)) => format!("{}{name}", number / size),
        None => text.to_owned(),
    }
}
