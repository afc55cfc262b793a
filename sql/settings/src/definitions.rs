//! Every setting that `SET` and `SHOW` know. `docs/reference/settings.md` is generated from this table.

use std::sync::LazyLock;

use alluvium_base::postgres_version;
use alluvium_types::functions::extensions::{self, SettingDefinition, SettingValues};
use hashbrown::HashMap;

use super::accepted::{ACCEPTED, accepted};
use super::budget::{BUDGET, is_budget};
use super::limited::LIMITED;
use super::server::SERVER;
use super::setting::{
    Context, Definition, Effect, Kind, LOG_LEVELS, MAX_INTEGER, Unit, at_login, integer, of_server, real, reported,
    superuser,
};

const fn internal(name: &'static str, kind: Kind, default: &'static str, description: &'static str) -> Definition {
    Definition { context: Context::Internal, ..user(name, kind, default, description) }
}

const fn user(name: &'static str, kind: Kind, default: &'static str, description: &'static str) -> Definition {
    Definition::new(name, kind, default, Effect::Full, description)
}

const fn timeout(name: &'static str, description: &'static str) -> Definition {
    user(name, Kind::Integer { min: 0, max: MAX_INTEGER, unit: Unit::Milliseconds }, "0", description)
}

const INTERVAL_STYLES: Kind = Kind::Enum(&["postgres", "postgres_verbose", "sql_standard", "iso_8601"]);
const ISOLATION: Kind = Kind::Enum(&["serializable", "repeatable read", "read committed", "read uncommitted"]);

/// Defines the settings that show the version.
fn versions() -> [Definition; 2] {
    static TEXT: LazyLock<String> = LazyLock::new(postgres_version::text);
    static NUMBER: LazyLock<String> = LazyLock::new(|| postgres_version::NUMBER.to_string());
    let number = i64::from(postgres_version::NUMBER);
    [
        reported(internal(
            "server_version",
            Kind::Text,
            &TEXT,
            "The PostgreSQL version that the server is compatible with.",
        )),
        internal(
            "server_version_num",
            integer(number, number, Unit::None),
            &NUMBER,
            "The server version as an integer.",
        ),
    ]
}

/// Defines the setting [`TRUSTED_EXTENSIONS`]. It cannot name `pg_cron`, whose owner could drop the jobs of all roles.
fn trusted_extensions() -> Definition {
    static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let names = extensions::EXTENSIONS.iter().map(|extension| extension.name);
        names.filter(|name| *name != extensions::cron::PG_CRON).collect()
    });
    superuser(user(
        TRUSTED_EXTENSIONS,
        Kind::Words(NAMES.as_slice()),
        "",
        "A list of built-in extensions that a role with CREATE on the database may create, besides the trusted ones.",
    ))
}

/// All settings, sorted by name (compared without case).
pub static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let mut all = [OWN, SERVER, LIMITED, ACCEPTED, &BUDGET, &versions(), &[trusted_extensions()]].concat();
    all.extend(extensions::settings().map(|(setting, _)| of_extension(setting)));
    all.sort_by_cached_key(|definition| definition.name.to_ascii_lowercase());
    all
});

fn of_extension(setting: &SettingDefinition) -> Definition {
    let kind = match setting.values {
        SettingValues::Integer(min, max) => integer(min, max, Unit::None),
        SettingValues::Real(min, max) => real(min, max, Unit::None),
        SettingValues::Words(words) => Kind::Enum(words),
    };
    match setting.effect {
        Some(description) => user(setting.name, kind, setting.default, description),
        None => accepted(setting.name, kind, setting.default),
    }
}

/// The definition of a setting in its extension.
fn in_extension(name: &str) -> Option<&'static SettingDefinition> {
    extensions::settings().map(|(setting, _)| setting).find(|setting| setting.name == name)
}

/// Whether sessions that differ in a setting need plans of their own.
pub(super) fn changes_plans(name: &str) -> bool {
    in_extension(name)
        .map_or_else(|| !UNREAD_BY_PLANNING.contains(&name) && !is_budget(name), |setting| setting.changes_plans)
}

/// The name of the setting by which a session reads the database as of an earlier time.
pub const AS_OF: &str = "alluvium.as_of";

/// The name of the setting with which a superuser turns off CHECK constraints, in order to write rows that another
/// database has accepted.
pub const CHECK_CONSTRAINTS: &str = "alluvium.check_constraints";

/// The name of the setting by which a superuser restores the definitions of another role.
pub const DDL_OWNER: &str = "alluvium.ddl_owner";

/// The setting that identifies the time zone rules of the compute.
pub const TIME_ZONE_RULES: &str = "alluvium.time_zone_rules";

/// The name of the setting by which a superuser lets other roles create further built-in extensions.
pub const TRUSTED_EXTENSIONS: &str = "alluvium.trusted_extensions";

/// The fully implemented settings, sorted by name.
const OWN: &[Definition] = &[
    user(
        AS_OF,
        Kind::Text,
        "",
        "A past time or LSN: transactions are read-only, and read the database as it was then. For members of pg_read_history.",
    ),
    internal(
        "alluvium.branch",
        Kind::Text,
        "",
        "The branch of the session. As a start-up option it chooses the branch.",
    ),
    superuser(user(
        CHECK_CONSTRAINTS,
        Kind::Bool,
        "on",
        "Whether new rows and values are tested against the CHECK constraints of tables and domains. An import turns it off.",
    )),
    user(
        "alluvium.columnar",
        Kind::Enum(&["off", "on", "force"]),
        "on",
        "Whether large queries use the columnar engine: never, when a columnar copy is ready, or always, building \
         the copy first if needed.",
    ),
    user(
        "alluvium.ddl_max_pause",
        integer(1, MAX_INTEGER, Unit::Milliseconds),
        "1000",
        "Longest time for which one attempt of DDL to lock a large table may hold up other sessions.",
    ),
    superuser(user(
        DDL_OWNER,
        Kind::Text,
        "",
        "A role for which a superuser's DDL is run: it owns the new objects, and functions run as it in a \
         security-restricted operation.",
    )),
    user(
        "alluvium.ddl_yield_timeout",
        integer(1, MAX_INTEGER, Unit::Milliseconds),
        "3000",
        "Time for which DDL gives way to the users of a large table, before it waits in the lock queue.",
    ),
    // Roles, databases, functions, dumps and moving sessions of version 0.4.0 may have this setting. An unknown name with this prefix
    // would be refused.
    accepted("alluvium.distributed", Kind::Enum(&["off", "on", "force"]), "off"),
    user(
        "alluvium.forward",
        Kind::Enum(&["off", "on", "force"]),
        "off",
        "Whether the primary forwards read-only queries to the branch's read pool: never, from alluvium.forward_cost \
         on, or whenever possible.",
    ),
    user(
        "alluvium.forward_cost",
        integer(0, MAX_INTEGER, Unit::None),
        "1000",
        "The estimated cost from which a query is forwarded to the read pool.",
    ),
    timeout(
        "alluvium.max_lag",
        "Maximum replication lag on a read replica; transactions fail beyond it. 0 disables the limit.",
    ),
    user(
        "alluvium.online_ddl",
        Kind::Enum(&["off", "on", "require"]),
        "on",
        "Whether DDL on large tables works beside readers and writers: never, where possible, or always, refusing \
         a statement that cannot.",
    ),
    user(
        "alluvium.online_ddl_min_rows",
        integer(0, MAX_INTEGER, Unit::None),
        "10000",
        "Estimated number of rows from which DDL treats a table as large. With 0, every permanent table is large.",
    ),
    superuser(user(
        "alluvium.publish_ddl",
        Kind::Bool,
        "on",
        "Whether publications with the option `ddl` get the session's statements.",
    )),
    user(
        "alluvium.read_after",
        Kind::Lsn,
        "",
        "On a read replica: transactions wait until it has applied the log up to this position, as pg_current_wal_lsn() \
         gave it on the primary.",
    ),
    user(
        "alluvium.replica_reads",
        Kind::Enum(&["any", "current"]),
        "any",
        "On a read replica: whether a statement reads any recent state, or waits for every commit that was acknowledged before it.",
    ),
    internal(
        TIME_ZONE_RULES,
        Kind::Text,
        "",
        "The release and the origin of the time zone rules that the compute uses.",
    ),
    reported(user("application_name", Kind::Text, "", "Name of the application, shown in pg_stat_activity.")),
    of_server(user("autovacuum", Kind::Bool, "on", "Whether ANALYZE runs automatically. There is nothing to vacuum.")),
    of_server(user(
        "autovacuum_analyze_scale_factor",
        real(0.0, 100.0, Unit::None),
        "0.1",
        "Share of a table's rows that is added to autovacuum_analyze_threshold.",
    )),
    of_server(user(
        "autovacuum_analyze_threshold",
        integer(0, 2_147_483_647, Unit::None),
        "50",
        "Number of written rows beyond which a table is analyzed.",
    )),
    of_server(user(
        "autovacuum_naptime",
        integer(1, 2_147_483, Unit::Seconds),
        "60",
        "Time between two automatic runs of ANALYZE on a table that is written to without pause.",
    )),
    user("bytea_output", Kind::Enum(&["escape", "hex"]), "hex", "Output format of bytea."),
    user("check_function_bodies", Kind::Bool, "on", "Whether the body of a routine is checked when it is created."),
    timeout(
        "client_connection_check_interval",
        "With any value but 0, a statement whose client has left is cancelled even if it could commit. The interval is fixed.",
    ),
    reported(user("client_encoding", Kind::Encoding, "UTF8", "Encoding of the client.")),
    user(
        "client_min_messages",
        Kind::Enum(&["debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error"]),
        "notice",
        "Minimum severity of messages sent to the client.",
    ),
    user(
        "createrole_self_grant",
        Kind::Words(&["inherit", "set"]),
        "",
        "The options with which a role with CREATEROLE becomes a member of the roles that it creates.",
    ),
    reported(user("DateStyle", Kind::DateStyle, "ISO, MDY", "Output format and field order of dates.")),
    superuser(user(
        "deadlock_timeout",
        integer(1, MAX_INTEGER, Unit::Milliseconds),
        "20",
        "Time to wait for a lock before checking for a deadlock.",
    )),
    user("default_text_search_config", Kind::Text, "pg_catalog.english", "Default text search configuration."),
    user("default_transaction_deferrable", Kind::Bool, "off", "Whether new transactions are deferrable."),
    user("default_transaction_isolation", ISOLATION, "read committed", "Isolation level of new transactions."),
    reported(user("default_transaction_read_only", Kind::Bool, "off", "Whether new transactions are read-only.")),
    user(
        "enable_bitmapscan",
        Kind::Bool,
        "on",
        "Whether plans may use GIN indexes, or combine several index searches.",
    ),
    user("enable_hashagg", Kind::Bool, "on", "Whether GROUP BY and DISTINCT may hash where they could sort."),
    user("enable_hashjoin", Kind::Bool, "on", "Whether plans may use hash joins where another join is possible."),
    user("enable_incremental_sort", Kind::Bool, "on", "Whether a sort may use a partial order of its input."),
    user("enable_indexonlyscan", Kind::Bool, "on", "Whether plans may answer from an index without reading the rows."),
    user(
        "enable_indexscan",
        Kind::Bool,
        "on",
        "Whether plans may use primary keys, B-tree indexes and vector indexes to find or order rows.",
    ),
    user("enable_material", Kind::Bool, "on", "Whether a nested loop may keep the rows of its inner table."),
    user("enable_memoize", Kind::Bool, "on", "Whether a nested loop may cache the results of its lookups."),
    user("enable_mergejoin", Kind::Bool, "on", "Whether plans may use merge joins."),
    user("enable_nestloop", Kind::Bool, "on", "Whether plans may use nested loops where another join is possible."),
    user("enable_partition_pruning", Kind::Bool, "on", "Whether plans may skip the partitions that a filter excludes."),
    user(
        "enable_seqscan",
        Kind::Bool,
        "on",
        "Whether plans may read a whole table although an index matches its filter.",
    ),
    user("enable_sort", Kind::Bool, "on", "Whether plans may sort where an index gives the order."),
    user("enable_tidscan", Kind::Bool, "on", "Whether plans may find rows by `ctid`."),
    user("escape_string_warning", Kind::Bool, "on", "Whether a backslash that escapes in '…' gives a warning."),
    superuser(user("event_triggers", Kind::Bool, "on", "Whether event triggers fire.")),
    user(
        "extra_float_digits",
        Kind::Integer { min: -15, max: 3, unit: Unit::None },
        "1",
        "Digits of floating-point output; above 0, the shortest that reads back exactly.",
    ),
    timeout(
        "idle_in_transaction_session_timeout",
        "Maximum idle time within a transaction before the session is terminated. 0 disables the timeout.",
    ),
    timeout(
        "idle_session_timeout",
        "Maximum idle time outside a transaction before the session is terminated. 0 disables the timeout.",
    ),
    reported(internal("in_hot_standby", Kind::Bool, "off", "Whether this compute is a read-only replica.")),
    reported(internal("integer_datetimes", Kind::Bool, "on", "Whether datetimes are 64-bit integers.")),
    reported(user("IntervalStyle", INTERVAL_STYLES, "postgres", "Output format of intervals.")),
    reported(internal("is_superuser", Kind::Bool, "off", "Whether the session's role is a superuser.")),
    timeout("lock_timeout", "Maximum time to wait for a lock (55P03). 0 disables the timeout."),
    at_login(user(
        "log_connections",
        Kind::Words(&["receipt", "authentication", "authorization", "setup_durations", "all"]),
        "",
        "The steps of a successful login that are logged: a list of receipt, authentication and authorization, or all.",
    )),
    at_login(user("log_disconnections", Kind::Bool, "off", "Logs the end of each session, with its duration.")),
    superuser(user("log_duration", Kind::Bool, "off", "Logs the duration of every statement, without its text.")),
    superuser(user("log_lock_waits", Kind::Bool, "off", "Logs each wait for a lock that outlasts deadlock_timeout.")),
    superuser(user(
        "log_min_duration_statement",
        integer(-1, MAX_INTEGER, Unit::Milliseconds),
        "-1",
        "Minimum duration of statements that are logged. -1 disables this logging.",
    )),
    superuser(user("log_min_error_statement", LOG_LEVELS, "panic", "At `error` or below, logs statements that fail.")),
    superuser(user(
        "log_statement",
        Kind::Enum(&["none", "ddl", "mod", "all"]),
        "none",
        "Kinds of statements that are logged when they start.",
    )),
    user(
        "maintenance_work_mem",
        integer(1_024, 2_147_483_647, Unit::Kilobytes),
        "65536",
        "Memory of the build of a vector index. Other builds use work_mem.",
    ),
    user("md5_password_warnings", Kind::Bool, "on", "Whether storing a password as an MD5 hash gives a warning."),
    superuser(user(
        "pg_stat_statements.track",
        Kind::Enum(&["none", "top", "all"]),
        "top",
        "The statements that pg_stat_statements counts: none, those of clients, or also those of routines and triggers.",
    )),
    user(
        "password_encryption",
        Kind::Enum(&["md5", "scram-sha-256"]),
        "scram-sha-256",
        "The form in which a new password is stored. An MD5 hash needs an access rule with md5 or password.",
    ),
    user(
        "cursor_tuple_fraction",
        real(0.0, 1.0, Unit::None),
        "0.1",
        "Share of a cursor's rows that the planner expects to be fetched.",
    ),
    user(
        "plan_cache_mode",
        Kind::Enum(&["auto", "force_generic_plan", "force_custom_plan"]),
        "auto",
        "Whether statements with parameters use custom plans: when they are cheaper, never, or always.",
    ),
    superuser(user(
        "lo_compat_privileges",
        Kind::Bool,
        "off",
        "Lets every role read, write and delete every large object.",
    )),
    user("plpgsql.check_asserts", Kind::Bool, "on", "Whether ASSERT tests its condition."),
    user("plpgsql.extra_errors", Kind::Text, "none", "The extra checks of PL/pgSQL that raise an error."),
    user("plpgsql.extra_warnings", Kind::Text, "none", "The extra checks of PL/pgSQL that send a warning."),
    user("plpgsql.print_strict_params", Kind::Bool, "off", "Shows the parameters of a query that fails INTO STRICT."),
    superuser(user(
        "plpgsql.variable_conflict",
        Kind::Enum(&["error", "use_variable", "use_column"]),
        "error",
        "The meaning of a name that is both a variable of PL/pgSQL and a column.",
    )),
    user(
        "restrict_nonsystem_relation_kind",
        Kind::Words(&["view", "foreign-table"]),
        "",
        "A list of view and foreign-table. With view, a statement that uses a view of a user fails (55000).",
    ),
    user("role", Kind::Text, "none", "The current role."),
    user("row_security", Kind::Bool, "on", "When off, a statement that a policy would restrict fails instead."),
    superuser(user(
        "session_replication_role",
        Kind::Enum(&["origin", "replica", "local"]),
        "origin",
        "With replica, foreign keys are not enforced and only triggers enabled as REPLICA or ALWAYS fire.",
    )),
    reported(user(
        "scram_iterations",
        integer(1, MAX_INTEGER, Unit::None),
        "4096",
        "Rounds of hashing in a new SCRAM verifier. An access rule with password accepts at most 1000000.",
    )),
    reported(user("search_path", Kind::SearchPath, "\"$user\", public", "Schemas searched for unqualified names.")),
    reported(internal("server_encoding", Kind::Text, "UTF8", "Encoding of stored text.")),
    reported(user("session_authorization", Kind::Text, "", "The session user.")),
    reported(user(
        "standard_conforming_strings",
        Kind::Bool,
        "on",
        "When off, a backslash escapes in '…' as in E'…'. A routine whose body would change fails (0A000).",
    )),
    timeout("statement_timeout", "Maximum duration of a statement (57014). 0 disables the timeout."),
    user(
        "tcp_keepalives_count",
        integer(0, 127, Unit::None),
        "0",
        "Unanswered TCP keepalives that end the connection. 0 is the system's default.",
    ),
    user(
        "tcp_keepalives_idle",
        integer(0, 32_767, Unit::Seconds),
        "0",
        "Idle time before the first TCP keepalive. 0 is the system's default.",
    ),
    user(
        "tcp_keepalives_interval",
        integer(0, 32_767, Unit::Seconds),
        "0",
        "Time between TCP keepalives. 0 is the system's default.",
    ),
    timeout(
        "tcp_user_timeout",
        "Time for which sent data may stay unacknowledged (Linux only). 0 is the system's default.",
    ),
    superuser(user(
        "temp_file_limit",
        integer(-1, 2_147_483_647, Unit::Kilobytes),
        "-1",
        "Limit on the temporary files of a session (53400). With -1 they may use half of the available disk space \
         (53100).",
    )),
    reported(user("TimeZone", Kind::TimeZone, "UTC", "Time zone of timestamptz input and output.")),
    user(
        "transaction_deferrable",
        Kind::Bool,
        "off",
        "Whether the current transaction waits for a snapshot at which it cannot fail, if it is serializable and read-only.",
    ),
    user("transaction_isolation", ISOLATION, "read committed", "Isolation level of the current transaction."),
    user("transaction_read_only", Kind::Bool, "off", "Whether the current transaction is read-only."),
    timeout(
        "transaction_timeout",
        "Maximum duration of a transaction before the session is terminated (25P04). 0 disables the timeout.",
    ),
    user(
        "wal_sender_timeout",
        Kind::Integer { min: 0, max: i32::MAX as i64, unit: Unit::Milliseconds },
        "60000",
        "Time without a message from a replication consumer before it is disconnected. 0 disables the timeout.",
    ),
    user(
        "work_mem",
        Kind::Integer { min: 64, max: 16 * 1024 * 1024, unit: Unit::Kilobytes },
        "65536",
        "Memory of one sort or hash before it spills to disk.",
    ),
    user("xmlbinary", Kind::Enum(&["base64", "hex"]), "base64", "Encoding of bytea values in XML."),
    user("xmloption", Kind::Enum(&["content", "document"]), "content", "Whether the input of xml must be a document."),
];

/// The settings that affect no plan. Sessions that differ only in these settings share their plans. Every other setting
/// is assumed to affect plans.
const UNREAD_BY_PLANNING: &[&str] = &[
    "alluvium.ddl_max_pause",
    "alluvium.ddl_yield_timeout",
    "alluvium.forward",
    "alluvium.forward_cost",
    "alluvium.online_ddl",
    "alluvium.online_ddl_min_rows",
    "alluvium.replica_reads",
    TRUSTED_EXTENSIONS,
    "application_name",
    "client_connection_check_interval",
    "client_min_messages",
    "deadlock_timeout",
    "default_transaction_deferrable",
    "default_transaction_isolation",
    "default_transaction_read_only",
    "idle_in_transaction_session_timeout",
    "idle_session_timeout",
    "is_superuser",
    "lock_timeout",
    "log_connections",
    "log_disconnections",
    "log_duration",
    "log_error_verbosity",
    "log_lock_waits",
    "log_min_duration_statement",
    "log_min_error_statement",
    "log_statement",
    "md5_password_warnings",
    "pg_stat_statements.track",
    "plan_cache_mode",
    "role",
    "scram_iterations",
    "search_path",
    "session_authorization",
    "statement_timeout",
    "tcp_keepalives_count",
    "tcp_keepalives_idle",
    "tcp_keepalives_interval",
    "tcp_user_timeout",
    "temp_file_limit",
    "transaction_deferrable",
    "transaction_isolation",
    "transaction_read_only",
    "transaction_timeout",
    "wal_sender_timeout",
];

/// Position of a setting in [`DEFINITIONS`], by name without case.
pub fn position(name: &str) -> Option<usize> {
    static POSITIONS: LazyLock<HashMap<String, usize>> = LazyLock::new(|| {
        DEFINITIONS.iter().enumerate().map(|(at, definition)| (definition.name.to_ascii_lowercase(), at)).collect()
    });
    POSITIONS.get(name).or_else(|| POSITIONS.get(&name.to_ascii_lowercase())).copied()
}

impl Definition {
    /// The setting of this name, compared without case.
    pub fn find(name: &str) -> Option<&'static Self> {
        position(name).map(|position| &DEFINITIONS[position])
    }
}
