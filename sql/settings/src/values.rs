//! Checks a setting's text, normalises it, and decodes it into [`Typed`].

use alluvium_base::connection::TcpSettings;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::plan_options::EngineUse;
use alluvium_base::store::IsolationLevel;
use alluvium_base::system::HAS_TCP_USER_TIMEOUT;
use alluvium_storage::Lsn;
use alluvium_types::datetime::{DateFormat, IntervalStyle, setting_zone};
use alluvium_types::functions::DateOrder;
use alluvium_types::text::encoding::Encoding;

use super::{
    Definition, Effect, Kind, LogSettings, LoginSteps, MessageLevel, PlanCacheMode, SettingRole, StatementClass,
    TrackedStatements, Typed, numbers,
};

/// The length to which `application_name` is truncated, as in PostgreSQL. `pg_stat_activity` copies the name of every
/// session.
const MAX_APPLICATION_NAME_BYTES: usize = 63;
/// The longest `TimeZone`, as in PostgreSQL. It is reported to clients, which expect a short message.
const MAX_TIME_ZONE_BYTES: usize = 255;
/// The maximum number of schemas in `search_path`. A stored search path is parsed by every new session.
const MAX_SEARCH_PATH: usize = 1000;
const MAX_SEARCH_PATH_BYTES: usize = 256 << 10;
/// The longest value of a setting that is a list of key words.
const MAX_LIST_BYTES: usize = 1024;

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
        currency_symbol: None,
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
        restricts_views: false,
        scans: Default::default(),
        operators: Default::default(),
        columnar: EngineUse::On,
        forward: EngineUse::Off,
        forward_cost: 0,
        read_after: Lsn::ZERO,
        reads_current: false,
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
            let number = numbers::parse(value, unit).filter(|number| number.abs() < 9e15);
            let number = number.ok_or_else(|| invalid(definition, value))?.round() as i64;
            if !(min..=max).contains(&number) {
                return Err(numbers::out_of_range(
                    definition.name,
                    [number, min, max].map(|own| own.to_string()),
                    unit,
                ));
            }
            number.to_string()
        }
        Kind::Real { min, max, unit } => {
            let number = numbers::parse(value, unit).ok_or_else(|| invalid(definition, value))?;
            if !(min..=max).contains(&number) {
                return Err(numbers::out_of_range(definition.name, [number, min, max].map(numbers::rounded), unit));
            }
            number.to_string()
        }
        Kind::Enum(words) => check_word(definition, words, value)?,
        Kind::Text if definition.name == "application_name" => {
            value[..value.floor_char_boundary(MAX_APPLICATION_NAME_BYTES)].to_owned()
        }
        Kind::Words(known) if definition.name == "log_connections" => {
            let steps = check_login_steps(definition, value, known)?;
            return Ok((value.to_owned(), Some(field(steps, |typed| &mut typed.log.login))));
        }
        Kind::Words(known) => {
            let words = check_list(definition, value, known, "Unrecognized key word:")?;
            let apply = (definition.name == "restrict_nonsystem_relation_kind")
                .then(|| field(words.iter().any(|kind| kind == "view"), |typed| &mut typed.restricts_views));
            return Ok((value.to_owned(), apply));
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
        Effect::Full | Effect::Fixed | Effect::None => {
            HAS_TCP_USER_TIMEOUT || definition.name != "tcp_user_timeout" || text == "0"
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
        "lc_monetary" => {
            field(text.to_ascii_lowercase().starts_with("en_us").then_some('$'), |typed| &mut typed.currency_symbol)
        }
        "tcp_keepalives_idle" => field(unsigned(), |typed| &mut typed.tcp.keepalive_idle_s),
        "tcp_keepalives_interval" => field(unsigned(), |typed| &mut typed.tcp.keepalive_interval_s),
        "tcp_keepalives_count" => field(unsigned() as u32, |typed| &mut typed.tcp.keepalive_count),
        "tcp_user_timeout" => field(unsigned(), |typed| &mut typed.tcp.user_timeout_ms),
        "log_lock_waits" => field(text == "on", |typed| &mut typed.log.lock_waits),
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
        "alluvium.replica_reads" => field(text == "current", |typed| &mut typed.reads_current),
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
        "alluvium.columnar" => field(engine_use(text), |typed| &mut typed.columnar),
        "alluvium.forward" => field(engine_use(text), |typed| &mut typed.forward),
        "alluvium.forward_cost" => field(unsigned(), |typed| &mut typed.forward_cost),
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
                "notice" | "info" => MessageLevel::Notice,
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

fn engine_use(text: &str) -> EngineUse {
    match text {
        "off" => EngineUse::Off,
        "force" => EngineUse::Force,
        _ => EngineUse::On,
    }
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
        // PostgreSQL accepts these two levels of messages without listing them.
        None if words.contains(&"debug2") && value.trim().eq_ignore_ascii_case("debug") => "debug2",
        None if words.contains(&"debug2") && value.trim().eq_ignore_ascii_case("info") => return Ok("info".to_owned()),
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

/// Splits a list of words, which must all be `known`. `complaint` begins the detail of the error for another word.
fn check_list(definition: &Definition, value: &str, known: &[&str], complaint: &str) -> Result<Vec<String>> {
    let words = (value.len() <= MAX_LIST_BYTES)
        .then(|| alluvium_types::text::split_identifiers(&value.to_ascii_lowercase(), ','));
    let mut words = words.flatten().ok_or_else(|| invalid(definition, value).with_detail("List syntax is invalid."))?;
    words.retain(|word| !word.is_empty());
    match words.iter().find(|word| !known.contains(&word.as_str())) {
        Some(word) => Err(invalid(definition, value).with_detail(format!("{complaint} \"{word}\"."))),
        None => Ok(words),
    }
}

fn check_login_steps(definition: &Definition, value: &str, known: &[&str]) -> Result<LoginSteps> {
    let list = parse_bool(value).map_or(value, |is_on| if is_on { "all" } else { "" });
    let words = check_list(definition, list, known, "Invalid option")?;
    if words.iter().any(|word| word == "setup_durations") {
        return Err(SqlError::unsupported("log_connections = setup_durations"));
    }
    let has = |step: &str| words.iter().any(|word| word == step || word == "all");
    Ok(LoginSteps {
        receipt: has("receipt"),
        authentication: has("authentication"),
        authorization: has("authorization"),
    })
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
        return Err(invalid(definition, value).with_detail("Conflicting \"DateStyle\" specifications."));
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

/// Returns a value as `pg_settings.setting` shows it, in the setting's own unit.
pub fn without_unit(definition: &Definition, text: &str) -> String {
    match definition.kind {
        Kind::Real { .. } if let Ok(number) = text.parse() => numbers::rounded(number),
        _ if definition.name == "data_directory_mode"
            && let Ok(mode) = text.parse::<u32>() =>
        {
            format!("{mode:04o}")
        }
        _ => text.to_owned(),
    }
}

/// Returns a value as SHOW prints it. A number gets its largest exact unit.
pub fn display(definition: &Definition, text: &str) -> String {
    let (Kind::Integer { unit, .. } | Kind::Real { unit, .. }) = definition.kind else { return text.to_owned() };
    let with_unit = text.parse().ok().and_then(|number| numbers::with_largest_unit(number, unit));
    with_unit.unwrap_or_else(|| without_unit(definition, text))
}
