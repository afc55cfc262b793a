//! The functions of SQL/JSON: constructors, query functions and JSON_TABLE.

use super::{Expr, Ident, OrderBy, Over, Query, TypeName};

/// A function of SQL/JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum JsonFunction {
    Object,
    Array,
    ObjectAgg,
    ArrayAgg,
    /// `JSON(…)`.
    Parse,
    Scalar,
    Serialize,
    Exists,
    Value,
    Query,
    Table,
}

impl JsonFunction {
    /// The keyword in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Object => "json_object",
            Self::Array => "json_array",
            Self::ObjectAgg => "json_objectagg",
            Self::ArrayAgg => "json_arrayagg",
            Self::Parse => "json",
            Self::Scalar => "json_scalar",
            Self::Serialize => "json_serialize",
            Self::Exists => "json_exists",
            Self::Value => "json_value",
            Self::Query => "json_query",
            Self::Table => "json_table",
        }
    }

    /// Returns whether the function accepts a RETURNING clause.
    pub fn takes_returning(self) -> bool {
        !matches!(self, Self::Parse | Self::Scalar | Self::Exists | Self::Table)
    }

    /// Returns whether the function omits null values by default.
    pub fn omits_nulls(self) -> bool {
        matches!(self, Self::Array | Self::ArrayAgg)
    }
}

/// A call of an SQL/JSON function. It has fields for the clauses of all such functions, and the grammar fills in only
/// the clauses that the called function accepts.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonCall {
    pub function: JsonFunction,
    /// The values; for an object, keys and values alternately; for a query function, the document and the path.
    pub args: Vec<JsonValue>,
    /// `JSON_ARRAY(SELECT …)`.
    pub query: Option<Box<Query>>,
    /// `PASSING value AS name, …`.
    pub passing: Vec<(JsonValue, Ident)>,
    /// `ABSENT ON NULL`, written or implied.
    pub absent_on_null: bool,
    /// `WITH UNIQUE KEYS`.
    pub unique_keys: bool,
    /// `RETURNING`.
    pub returning: Option<JsonReturning>,
    /// The clauses of an SQL/JSON query function.
    pub options: JsonOptions,
    /// `ORDER BY` of JSON_ARRAYAGG.
    pub order_by: Vec<OrderBy>,
    /// `FILTER` of an aggregate.
    pub filter: Option<Expr>,
    /// `OVER` of an aggregate.
    pub over: Option<Over>,
    /// The path and columns of JSON_TABLE.
    pub table: Option<JsonTablePath>,
}

impl JsonCall {
    /// A call without arguments and clauses.
    pub fn new(function: JsonFunction) -> Self {
        Self {
            function,
            args: Vec::new(),
            query: None,
            passing: Vec::new(),
            absent_on_null: function.omits_nulls(),
            unique_keys: false,
            returning: None,
            options: JsonOptions::default(),
            order_by: Vec::new(),
            filter: None,
            over: None,
            table: None,
        }
    }
}

/// `value [FORMAT JSON]`.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonValue {
    /// The value.
    pub expr: Expr,
    /// Whether the value is the text of a JSON document rather than a string.
    pub format_json: bool,
}

/// `type [FORMAT JSON]`.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonReturning {
    /// The result's type.
    pub type_name: TypeName,
    /// `FORMAT JSON`.
    pub format_json: bool,
}

/// The clauses that decide the result of an SQL/JSON query function or of a column of JSON_TABLE.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JsonOptions {
    /// `… WRAPPER`.
    pub wrapper: Option<JsonWrapper>,
    /// `OMIT QUOTES` (true) or `KEEP QUOTES`.
    pub omit_quotes: Option<bool>,
    /// `… ON EMPTY`.
    pub on_empty: Option<JsonBehavior>,
    /// `… ON ERROR`.
    pub on_error: Option<JsonBehavior>,
}

/// The WRAPPER clause, which decides whether the items of a result are wrapped in an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum JsonWrapper {
    Without,
    Conditional,
    Unconditional,
}

/// The behaviour that an ON EMPTY or ON ERROR clause specifies.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum JsonBehavior {
    Error,
    Null,
    True,
    False,
    Unknown,
    EmptyArray,
    EmptyObject,
    Default(Expr),
}

/// `'path' [AS name] COLUMNS (…)`.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonTablePath {
    /// The path whose items are the rows.
    pub path: String,
    pub name: Option<Ident>,
    pub columns: Vec<JsonColumn>,
}

/// An entry of COLUMNS.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum JsonColumn {
    /// `name FOR ORDINALITY`.
    Ordinality(Ident),
    /// `name type [EXISTS] [PATH 'path'] …`.
    Value { name: Ident, returning: JsonReturning, exists: bool, path: Option<String>, options: Box<JsonOptions> },
    /// `NESTED PATH …`.
    Nested(JsonTablePath),
}
