//! SQL/JSON paths: `$.a[*] ? (@.b > 1)`. A value of jsonpath is kept as its text in canonical form.

mod escapes;
mod moments;
mod parse;
mod print;

use serde_json::Number;

pub use moments::MomentUse;
pub use parse::parse;

/// A parsed SQL/JSON path with its mode, lax or strict.
#[derive(Clone, Debug)]
pub struct JsonPath {
    /// Whether the path is in strict mode, in which structural errors are raised and arrays are not unwrapped
    /// automatically.
    pub strict: bool,
    /// The expression.
    pub expr: PathExpr,
}

/// Binary operators, of values and of conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum PathOperator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
    StartsWith,
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

/// The item methods of an SQL/JSON path, such as `.integer()`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum PathMethod {
    Type,
    Size,
    Double,
    Ceiling,
    Floor,
    Abs,
    KeyValue,
    Datetime,
    Bigint,
    Boolean,
    Date,
    Decimal,
    Integer,
    Number,
    String,
    Time,
    TimeTz,
    Timestamp,
    TimestampTz,
}

/// An expression of an SQL/JSON path.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum PathExpr {
    Null,
    Bool(bool),
    String(String),
    Number(Number),
    Root,
    Current,
    Variable(String),
    Last,
    /// A first item and the steps from there.
    Steps(Box<PathExpr>, Vec<PathStep>),
    Binary(PathOperator, Box<PathExpr>, Box<PathExpr>),
    /// A unary sign. The flag is true for `-`.
    Sign(bool, Box<PathExpr>),
    Not(Box<PathExpr>),
    IsUnknown(Box<PathExpr>),
    Exists(Box<PathExpr>),
    LikeRegex {
        expr: Box<PathExpr>,
        pattern: String,
        flags: String,
    },
}

/// An accessor step of an SQL/JSON path, which leads from one item to others.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum PathStep {
    Key(String),
    AnyKey,
    AnyElement,
    /// Subscripts, each with the end of its range.
    Elements(Vec<(PathExpr, Option<PathExpr>)>),
    /// `.**{first to last}`; `u32::MAX` is the deepest level.
    Any {
        first: u32,
        last: u32,
    },
    Filter(PathExpr),
    Method(PathMethod),
    /// `.decimal(precision[, scale])`, or `.time(precision)` and the like.
    Precision(PathMethod, i64, Option<i64>),
    /// `.datetime(template)`.
    Template(String),
}

impl PathOperator {
    /// Returns the operator as it is written.
    pub fn symbol(self) -> &'static str {
        use PathOperator::*;
        match self {
            Or => "||",
            And => "&&",
            Equal => "==",
            NotEqual => "!=",
            Less => "<",
            LessEqual => "<=",
            Greater => ">",
            GreaterEqual => ">=",
            StartsWith => "starts with",
            Add => "+",
            Subtract => "-",
            Multiply => "*",
            Divide => "/",
            Modulo => "%",
        }
    }

    /// Returns the operator's precedence. A greater number binds more tightly.
    fn priority(self) -> u8 {
        use PathOperator::*;
        match self {
            Or => 0,
            And => 1,
            Add | Subtract => 3,
            Multiply | Divide | Modulo => 4,
            _ => 2,
        }
    }
}

const METHODS: &[(PathMethod, &str)] = &[
    (PathMethod::Type, "type"),
    (PathMethod::Size, "size"),
    (PathMethod::Double, "double"),
    (PathMethod::Ceiling, "ceiling"),
    (PathMethod::Floor, "floor"),
    (PathMethod::Abs, "abs"),
    (PathMethod::KeyValue, "keyvalue"),
    (PathMethod::Datetime, "datetime"),
    (PathMethod::Bigint, "bigint"),
    (PathMethod::Boolean, "boolean"),
    (PathMethod::Date, "date"),
    (PathMethod::Decimal, "decimal"),
    (PathMethod::Integer, "integer"),
    (PathMethod::Number, "number"),
    (PathMethod::String, "string"),
    (PathMethod::Time, "time"),
    (PathMethod::TimeTz, "time_tz"),
    (PathMethod::Timestamp, "timestamp"),
    (PathMethod::TimestampTz, "timestamp_tz"),
];

impl PathMethod {
    pub fn name(self) -> &'static str {
        METHODS.iter().find(|(method, _)| *method == self).expect("every method has a name").1
    }

    fn of_name(name: &str) -> Option<Self> {
        METHODS.iter().find(|(_, known)| *known == name).map(|(method, _)| *method)
    }
}
