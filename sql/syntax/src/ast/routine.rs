//! CREATE and ALTER of functions and procedures, and CREATE of aggregates, operators and casts.

use super::{
    Definition, Expr, FunctionName, Ident, Literal, ObjectKind, OperatorName, RoutineParameter, RoutineSignature,
    SettingClause, Statement, TypeName,
};

/// `CREATE [OR REPLACE] {FUNCTION | PROCEDURE} name (parameters) [RETURNS …] options [body]`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateRoutine {
    /// `OR REPLACE`.
    pub or_replace: bool,
    /// [`ObjectKind::Function`] or [`ObjectKind::Procedure`].
    pub kind: ObjectKind,
    pub name: FunctionName,
    /// The parameters, each with its default.
    pub parameters: Vec<(RoutineParameter, Option<Expr>)>,
    /// `RETURNS`. Without it, the result follows from the output parameters.
    pub returns: Option<RoutineResult>,
    /// The options in the order written, also those that repeat or contradict one another.
    pub options: Vec<RoutineOption>,
    /// The body, if it is written directly in SQL. A body in a string constant is [`RoutineOption::As`].
    pub body: Option<RoutineBody>,
}

/// `ALTER {FUNCTION | PROCEDURE | ROUTINE} signature options`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterRoutine {
    /// [`ObjectKind::Function`], [`ObjectKind::Procedure`] or [`ObjectKind::Routine`].
    pub kind: ObjectKind,
    /// The routine.
    pub signature: RoutineSignature,
    /// One or more options.
    pub options: Vec<RoutineOption>,
}

/// The RETURNS clause.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum RoutineResult {
    /// `[SETOF] type`.
    Type { set: bool, of: ResultType },
    /// `TABLE (name type, …)`.
    Table(Vec<(Ident, ResultType)>),
}

/// `type` or `table.column%TYPE`.
#[derive(Clone, Debug, PartialEq)]
pub struct ResultType {
    /// The type, or the column.
    pub name: TypeName,
    /// `%TYPE`.
    pub of_column: bool,
}

/// An option of a routine. The first four belong to CREATE only.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum RoutineOption {
    /// `AS 'definition' [, 'link symbol']`.
    As { definition: String, symbol: Option<String> },
    /// `LANGUAGE name`.
    Language(String),
    /// `TRANSFORM FOR TYPE type, …`.
    Transform(Vec<TypeName>),
    /// `WINDOW`.
    Window,
    /// `IMMUTABLE`, `STABLE` or `VOLATILE`.
    Volatility(RoutineVolatility),
    /// `STRICT` or `RETURNS NULL ON NULL INPUT`; false for `CALLED ON NULL INPUT`.
    Strict(bool),
    /// `SECURITY DEFINER`; false for `SECURITY INVOKER`.
    SecurityDefiner(bool),
    /// `[NOT] LEAKPROOF`.
    Leakproof(bool),
    /// `COST number`.
    Cost(Literal),
    /// `ROWS number`.
    Rows(Literal),
    /// `SUPPORT function`.
    Support(FunctionName),
    /// `PARALLEL mode`.
    Parallel(Ident),
    /// `SET …` or `RESET …`.
    Setting(SettingClause),
}

/// The declared volatility of a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum RoutineVolatility {
    Immutable,
    Stable,
    Volatile,
}

/// A routine body in SQL-standard form, which is parsed together with the CREATE statement.
#[derive(Clone, Debug, PartialEq)]
pub enum RoutineBody {
    /// `RETURN value`.
    Return(Expr),
    /// `BEGIN ATOMIC statement; … END`.
    Atomic(Vec<BodyStatement>),
}

/// A statement of `BEGIN ATOMIC … END`.
#[derive(Clone, Debug, PartialEq)]
pub enum BodyStatement {
    /// `RETURN value`.
    Return(Expr),
    /// Any other statement.
    Sql(Statement),
}

/// `CREATE [OR REPLACE] AGGREGATE name [(parameters)] (attributes)`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateAggregate {
    /// `OR REPLACE`.
    pub or_replace: bool,
    /// The aggregate. In the old syntax it has no parameters, and BASETYPE is among the attributes.
    pub signature: RoutineSignature,
    /// The attributes of the aggregate, such as `SFUNC` and `STYPE`.
    pub attributes: Vec<Definition>,
}

/// `CREATE OPERATOR name (attributes)`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateOperator {
    pub name: OperatorName,
    /// The attributes of the operator, such as `FUNCTION` and `LEFTARG`.
    pub attributes: Vec<Definition>,
}

/// `ALTER OPERATOR name (left, right) SET (attributes)`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterOperator {
    pub operator: super::ObjectAddress,
    /// The attributes to change: `RESTRICT` and `JOIN`.
    pub attributes: Vec<Definition>,
}

/// `CREATE CAST (from AS to) method [AS {ASSIGNMENT | IMPLICIT}]`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateCast {
    /// The source type.
    pub from: TypeName,
    /// The target type.
    pub to: TypeName,
    /// The conversion.
    pub method: CastMethod,
    /// `Some(true)` for `AS IMPLICIT`, `Some(false)` for `AS ASSIGNMENT`.
    pub implicit: Option<bool>,
}

/// The conversion of a new cast.
#[derive(Clone, Debug, PartialEq)]
pub enum CastMethod {
    /// `WITH FUNCTION signature`.
    Function(RoutineSignature),
    /// `WITH INOUT`.
    Text,
    /// `WITHOUT FUNCTION`.
    Binary,
}
