//! Errors as a Postgres client sees them: SQLSTATE, message, detail, hint, position.

use std::fmt;

use alluvium_storage::spill::SpillError;

/// A five-character SQLSTATE of PostgreSQL's Appendix A.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct SqlState([u8; 5]);

impl SqlState {
    /// Creates an SQLSTATE from a code of five ASCII characters. Panics for other text; see [`SqlState::is_code`].
    pub const fn new(code: &str) -> Self {
        match code.as_bytes() {
            &[a, b, c, d, e] if code.is_ascii() => Self([a, b, c, d, e]),
            _ => panic!("an SQLSTATE has five characters"),
        }
    }

    /// Returns the five characters of the SQLSTATE.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("the characters are ASCII")
    }
}

impl fmt::Debug for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

macro_rules! states {
    ($($name:ident = $code:literal),* $(,)?) => {
        /// The SQLSTATE codes in use, named as in PostgreSQL's Appendix A.
        #[allow(missing_docs)]
        impl SqlState {
            $(pub const $name: SqlState = SqlState::new($code);)*
        }
    };
}

states! {
    SUCCESSFUL_COMPLETION = "00000",
    WARNING = "01000",
    WARNING_DEPRECATED_FEATURE = "01P01",
    PRIVILEGE_NOT_REVOKED = "01006",
    PRIVILEGE_NOT_GRANTED = "01007",
    CONNECTION_FAILURE = "08006",
    TRANSACTION_RESOLUTION_UNKNOWN = "08007",
    PROTOCOL_VIOLATION = "08P01",
    FEATURE_NOT_SUPPORTED = "0A000",
    INVALID_GRANT_OPERATION = "0LP01",
    CARDINALITY_VIOLATION = "21000",
    STRING_DATA_RIGHT_TRUNCATION = "22001",
    STRING_DATA_LENGTH_MISMATCH = "22026",
    NUMERIC_VALUE_OUT_OF_RANGE = "22003",
    NULL_VALUE_NOT_ALLOWED = "22004",
    INVALID_DATETIME_FORMAT = "22007",
    DATETIME_FIELD_OVERFLOW = "22008",
    INVALID_TIME_ZONE_DISPLACEMENT_VALUE = "22009",
    DIVISION_BY_ZERO = "22012",
    INVALID_PRECEDING_OR_FOLLOWING_SIZE = "22013",
    INTERVAL_FIELD_OVERFLOW = "22015",
    INVALID_ARGUMENT_FOR_LOGARITHM = "2201E",
    INVALID_ARGUMENT_FOR_POWER_FUNCTION = "2201F",
    INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION = "2201G",
    INVALID_ROW_COUNT_IN_LIMIT_CLAUSE = "2201W",
    INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE = "2201X",
    INVALID_TABLESAMPLE_REPEAT = "2202G",
    INVALID_TABLESAMPLE_ARGUMENT = "2202H",
    CHARACTER_NOT_IN_REPERTOIRE = "22021",
    INVALID_PARAMETER_VALUE = "22023",
    INVALID_ESCAPE_SEQUENCE = "22025",
    INVALID_USE_OF_ESCAPE_CHARACTER = "2200C",
    ZERO_LENGTH_CHARACTER_STRING = "2200F",
    INVALID_TEXT_REPRESENTATION = "22P02",
    INVALID_BINARY_REPRESENTATION = "22P03",
    BAD_COPY_FILE_FORMAT = "22P04",
    UNTRANSLATABLE_CHARACTER = "22P05",
    NONSTANDARD_USE_OF_ESCAPE_CHARACTER = "22P06",
    INVALID_SQL_JSON_SUBSCRIPT = "22033",
    NON_NUMERIC_SQL_JSON_ITEM = "22036",
    SINGLETON_SQL_JSON_ITEM_REQUIRED = "22038",
    SQL_JSON_ARRAY_NOT_FOUND = "22039",
    SQL_JSON_MEMBER_NOT_FOUND = "2203A",
    SQL_JSON_NUMBER_NOT_FOUND = "2203B",
    SQL_JSON_OBJECT_NOT_FOUND = "2203C",
    SUBSTRING_ERROR = "22011",
    SEQUENCE_GENERATOR_LIMIT_EXCEEDED = "2200H",
    ARRAY_SUBSCRIPT_ERROR = "2202E",
    ARRAY_ELEMENT_ERROR = "2202E",
    INVALID_REGULAR_EXPRESSION = "2201B",
    RESTRICT_VIOLATION = "23001",
    NOT_NULL_VIOLATION = "23502",
    FOREIGN_KEY_VIOLATION = "23503",
    UNIQUE_VIOLATION = "23505",
    CHECK_VIOLATION = "23514",
    EXCLUSION_VIOLATION = "23P01",
    WITH_CHECK_OPTION_VIOLATION = "44000",
    INVALID_CURSOR_STATE = "24000",
    INVALID_TRANSACTION_STATE = "25000",
    ACTIVE_SQL_TRANSACTION = "25001",
    READ_ONLY_SQL_TRANSACTION = "25006",
    NO_ACTIVE_SQL_TRANSACTION = "25P01",
    IN_FAILED_SQL_TRANSACTION = "25P02",
    IDLE_IN_TRANSACTION_SESSION_TIMEOUT = "25P03",
    TRANSACTION_TIMEOUT = "25P04",
    INVALID_SQL_STATEMENT_NAME = "26000",
    TRIGGERED_DATA_CHANGE_VIOLATION = "27000",
    TRIGGER_PROTOCOL_VIOLATED = "39P01",
    EVENT_TRIGGER_PROTOCOL_VIOLATED = "39P03",
    TRIGGERED_ACTION_EXCEPTION = "09000",
    INVALID_AUTHORIZATION_SPECIFICATION = "28000",
    INVALID_PASSWORD = "28P01",
    DEPENDENT_OBJECTS_STILL_EXIST = "2BP01",
    INVALID_TRANSACTION_TERMINATION = "2D000",
    INVALID_CURSOR_NAME = "34000",
    INVALID_SAVEPOINT_SPECIFICATION = "3B001",
    INVALID_CATALOG_NAME = "3D000",
    INVALID_SCHEMA_NAME = "3F000",
    EXTERNAL_ROUTINE_INVOCATION_EXCEPTION = "39000",
    SERIALIZATION_FAILURE = "40001",
    DEADLOCK_DETECTED = "40P01",
    INSUFFICIENT_PRIVILEGE = "42501",
    SYNTAX_ERROR = "42601",
    INVALID_NAME = "42602",
    INVALID_COLUMN_DEFINITION = "42611",
    NAME_TOO_LONG = "42622",
    DUPLICATE_COLUMN = "42701",
    AMBIGUOUS_COLUMN = "42702",
    INVALID_FOREIGN_KEY = "42830",
    UNDEFINED_COLUMN = "42703",
    UNDEFINED_OBJECT = "42704",
    DUPLICATE_OBJECT = "42710",
    DUPLICATE_ALIAS = "42712",
    DUPLICATE_FUNCTION = "42723",
    AMBIGUOUS_FUNCTION = "42725",
    GROUPING_ERROR = "42803",
    DATATYPE_MISMATCH = "42804",
    COLLATION_MISMATCH = "42P21",
    INDETERMINATE_COLLATION = "42P22",
    WRONG_OBJECT_TYPE = "42809",
    CANNOT_COERCE = "42846",
    UNDEFINED_FUNCTION = "42883",
    GENERATED_ALWAYS = "428C9",
    RESERVED_NAME = "42939",
    UNDEFINED_TABLE = "42P01",
    UNDEFINED_PARAMETER = "42P02",
    DUPLICATE_CURSOR = "42P03",
    DUPLICATE_DATABASE = "42P04",
    DUPLICATE_PREPARED_STATEMENT = "42P05",
    DUPLICATE_SCHEMA = "42P06",
    DUPLICATE_TABLE = "42P07",
    AMBIGUOUS_PARAMETER = "42P08",
    AMBIGUOUS_ALIAS = "42P09",
    INVALID_COLUMN_REFERENCE = "42P10",
    INVALID_CURSOR_DEFINITION = "42P11",
    INVALID_FUNCTION_DEFINITION = "42P13",
    INVALID_SCHEMA_DEFINITION = "42P15",
    INVALID_TABLE_DEFINITION = "42P16",
    INVALID_RECURSION = "42P19",
    WINDOWING_ERROR = "42P20",
    INVALID_OBJECT_DEFINITION = "42P17",
    INDETERMINATE_DATATYPE = "42P18",
    INSUFFICIENT_RESOURCES = "53000",
    DISK_FULL = "53100",
    OUT_OF_MEMORY = "53200",
    TOO_MANY_CONNECTIONS = "53300",
    CONFIGURATION_LIMIT_EXCEEDED = "53400",
    PROGRAM_LIMIT_EXCEEDED = "54000",
    STATEMENT_TOO_COMPLEX = "54001",
    TOO_MANY_COLUMNS = "54011",
    TOO_MANY_ARGUMENTS = "54023",
    OBJECT_NOT_IN_PREREQUISITE_STATE = "55000",
    OBJECT_IN_USE = "55006",
    CANT_CHANGE_RUNTIME_PARAM = "55P02",
    LOCK_NOT_AVAILABLE = "55P03",
    QUERY_CANCELED = "57014",
    ADMIN_SHUTDOWN = "57P01",
    CANNOT_CONNECT_NOW = "57P03",
    DATABASE_DROPPED = "57P04",
    IO_ERROR = "58030",
    CONFIG_FILE_ERROR = "F0000",
    UNDEFINED_FILE = "58P01",
    RAISE_EXCEPTION = "P0001",
    ERROR_IN_ASSIGNMENT = "22005",
    CASE_NOT_FOUND = "20000",
    NO_DATA_FOUND = "P0002",
    TOO_MANY_ROWS = "P0003",
    ASSERT_FAILURE = "P0004",
    PROHIBITED_SQL_STATEMENT_ATTEMPTED = "2F003",
    FUNCTION_EXECUTED_NO_RETURN_STATEMENT = "2F005",
    STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER = "0Z002",
    INTERNAL_ERROR = "XX000",
    DATA_CORRUPTED = "XX001",
}

/// One error, ready for an ErrorResponse. Boxed inside: `Result<T, SqlError>` stays small.
#[derive(Clone, PartialEq, Eq)]
pub struct SqlError(Box<ErrorFields>);

/// The fields of an ErrorResponse or NoticeResponse that Alluvium fills.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorFields {
    /// SQLSTATE.
    pub state: SqlState,
    /// Primary message: lower case, no full stop, as Postgres writes them.
    pub message: String,
    /// Details of the error, as a full sentence.
    pub detail: Option<String>,
    /// Advice, as a full sentence.
    pub hint: Option<String>,
    /// 1-based character position in the statement's text.
    pub position: Option<u32>,
    /// Call stack of the error as Postgres gives it, such as `COPY t, line 3`.
    pub context: Option<String>,
    /// The text of a nested statement, and the position in it (characters, from 1).
    pub internal_query: Option<(String, u32)>,
    /// The data type concerned.
    pub data_type: Option<String>,
    /// Names of the objects concerned, as Postgres fills `s`, `t`, `c`, `n`.
    pub schema: Option<String>,
    /// OID of the schema, where its name is not at hand; the session fills in the name.
    pub schema_oid: Option<u32>,
    /// Table concerned.
    pub table: Option<String>,
    /// Column concerned.
    pub column: Option<String>,
    /// Constraint concerned.
    pub constraint: Option<String>,
    /// The name of the PostgreSQL function that reports this error. It is set where drivers depend on that name.
    pub routine: Option<&'static str>,
}

/// Shorthand for results of this crate.
pub type Result<T, E = SqlError> = std::result::Result<T, E>;

impl SqlError {
    /// An error with a SQLSTATE and a primary message.
    #[cold]
    pub fn new(state: SqlState, message: impl Into<String>) -> Self {
        Self(Box::new(ErrorFields {
            state,
            message: bounded(message.into()),
            detail: None,
            hint: None,
            position: None,
            context: None,
            internal_query: None,
            data_type: None,
            schema: None,
            schema_oid: None,
            table: None,
            column: None,
            constraint: None,
            routine: None,
        }))
    }

    /// Creates error 0A000 for a prepared statement whose result columns have changed. Drivers recognize the error by
    /// its routine field and prepare the statement again.
    #[cold]
    pub fn result_type_changed() -> Self {
        Self::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type")
            .with_routine("RevalidateCachedQuery")
    }

    /// Sets the name of the PostgreSQL function that raises the error, for errors that drivers recognize by that name.
    #[must_use]
    pub fn with_routine(mut self, routine: &'static str) -> Self {
        self.0.routine = Some(routine);
        self
    }

    /// Creates error 0A000, with a message that names the unsupported feature.
    #[cold]
    pub fn unsupported(feature: impl fmt::Display) -> Self {
        Self::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{feature} is not supported"))
    }

    /// Creates error XX000 for a violated internal invariant. The message describes what was found.
    #[cold]
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(SqlState::INTERNAL_ERROR, message)
    }

    /// Converts an error from a statement's temporary file. This is not a `From` implementation, because a second one
    /// would make type inference for `?` ambiguous in many places.
    #[cold]
    pub fn of_spill(error: SpillError) -> Self {
        let state = match error {
            SpillError::Limit { limit_bytes } => {
                let message = format!("temporary file size exceeds \"temp_file_limit\" ({}kB)", limit_bytes / 1024);
                return Self::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message);
            }
            SpillError::Share { used_bytes, free_bytes } => {
                let used = used_bytes / 1024;
                let free = free_bytes / 1024;
                return Self::new(SqlState::DISK_FULL, "temporary file size exceeds this session's share of the disk")
                    .with_detail(format!(
                        "Its temporary files would take {used}kB and leave {free}kB to other sessions."
                    ))
                    .with_hint(
                        "A session may use at most half of the available disk space. Add disk space, or set \
                        temp_file_limit to replace this limit.",
                    );
            }
            SpillError::TooLong => SqlState::PROGRAM_LIMIT_EXCEEDED,
            SpillError::Damaged => SqlState::DATA_CORRUPTED,
            SpillError::Io(_) if error.is_disk_full() => SqlState::DISK_FULL,
            SpillError::Io(_) => SqlState::IO_ERROR,
        };
        Self::new(state, error.to_string())
    }

    /// Returns all fields of the error, for encoding in the wire protocol.
    pub fn fields(&self) -> &ErrorFields {
        &self.0
    }

    /// The SQLSTATE as text.
    pub fn code(&self) -> &str {
        self.0.state.as_str()
    }

    /// The SQLSTATE.
    pub fn state(&self) -> SqlState {
        self.0.state
    }

    /// The primary message.
    pub fn message(&self) -> &str {
        &self.0.message
    }
}

/// The longest text in one field of an error. Many messages quote their input, and an error is copied on its way to the client.
const MAX_FIELD_BYTES: usize = 1 << 20;

fn bounded(text: String) -> String {
    if text.len() <= MAX_FIELD_BYTES {
        text
    } else {
        format!("{}...", &text[..text.floor_char_boundary(MAX_FIELD_BYTES)])
    }
}

macro_rules! setters {
    ($($(#[$doc:meta])* $name:ident => $field:ident),* $(,)?) => {
        impl SqlError {
            $($(#[$doc])*
            #[must_use]
            pub fn $name(mut self, text: impl Into<String>) -> Self {
                self.0.$field = Some(bounded(text.into()));
                self
            })*
        }
    };
}

setters! {
    /// Adds the detail sentence.
    with_detail => detail,
    /// Adds the hint sentence.
    with_hint => hint,
    /// Adds the context line.
    with_context => context,
    /// Names the schema.
    with_schema => schema,
    /// Names the table.
    with_table => table,
    /// Names the column.
    with_column => column,
    /// Names the constraint.
    with_constraint => constraint,
    /// Names the data type.
    with_data_type => data_type,
}

impl SqlError {
    /// Names the table concerned, and its schema by OID.
    #[must_use]
    pub fn of_table(mut self, schema_oid: u32, table: &str) -> Self {
        self.0.schema_oid = Some(schema_oid);
        self.0.table = Some(table.to_owned());
        self
    }

    /// Sets the 1-based character position, unless an inner error has set it already.
    #[must_use]
    pub fn at(mut self, position: u32) -> Self {
        self.0.position.get_or_insert(position);
        self
    }

    /// Removes a position that refers to a text which the client did not send.
    #[must_use]
    pub fn without_position(mut self) -> Self {
        self.0.position = None;
        self
    }

    /// Attributes the error to a nested statement. The client is shown `query` and a position in it.
    #[must_use]
    pub fn in_query(mut self, query: &str, position: u32) -> Self {
        self.0.internal_query = (query.len() <= MAX_FIELD_BYTES).then(|| (query.to_owned(), position));
        self.without_position()
    }

    /// Drops the text of the nested statement.
    #[must_use]
    pub fn without_query(mut self) -> Self {
        self.0.internal_query = None;
        self
    }

    /// Appends a line for the next outer caller to the error's context.
    #[must_use]
    pub fn add_context(mut self, line: impl Into<String>) -> Self {
        /// The context length beyond which no more lines are added for outer callers.
        const MAX_CONTEXT_BYTES: usize = 16 << 10;
        match &mut self.0.context {
            None => self.0.context = Some(bounded(line.into())),
            Some(inner) if inner.len() < MAX_CONTEXT_BYTES => inner.extend(["\n", &bounded(line.into())]),
            Some(_) => {}
        }
        self
    }
}

impl fmt::Debug for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0.state.as_str(), self.0.message)?;
        self.0.detail.iter().try_for_each(|detail| write!(f, " ({detail})"))
    }
}

impl std::error::Error for SqlError {}
