//! PL/pgSQL.
//!
//! Its grammar depends on what has been declared, so the parser resolves the names of variables and labels. Variables are numbered
//! from 0 through the whole program. An expression is a SELECT without its first keyword, and is kept as a query. Code is stored as
//! the string that it came in, and these nodes have no printer.

use std::sync::Arc;

use alluvium_base::error::SqlState;

use super::{Ident, ParsedStatement, Pos, QualifiedName, TypeName};

/// The properties of a routine that are needed to parse its PL/pgSQL body.
#[derive(Clone, Debug, Default)]
pub struct PlRoutine {
    /// The routine's name, which is the label of its parameters.
    pub name: String,
    /// The names of each variable that exists from the start. These are the first variables of the program.
    pub variables: Vec<Vec<String>>,
    /// The result, which decides the form of RETURN.
    pub result: PlResult,
    /// `RETURNS SETOF` or `RETURNS TABLE`.
    pub returns_set: bool,
}

/// The source of a routine's result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PlResult {
    /// The routine has no result.
    #[default]
    Void,
    /// The routine is a procedure, with or without output parameters.
    Procedure,
    /// The output parameters of a function.
    Outputs,
    /// The expression of RETURN.
    Value,
}

/// The parsed body of a PL/pgSQL routine or DO block.
#[derive(Debug)]
pub struct PlProgram {
    /// All variables.
    pub variables: Vec<PlVariable>,
    /// All SQL statements and expressions.
    pub queries: Vec<PlQuery>,
    /// The line and the name of each statement, for the context of errors.
    pub places: Vec<(u32, &'static str)>,
    /// The outermost block.
    pub body: PlStatement,
    /// The value of `#variable_conflict`.
    pub conflict: Option<&'static str>,
    /// The value of `#print_strict_params`.
    pub print_strict_params: Option<bool>,
    /// The declarations that hide another variable.
    pub shadowing: Vec<Ident>,
    /// The source text of the body.
    pub source: Arc<str>,
}

/// An index into [`PlProgram::variables`].
pub type PlVariableId = usize;

/// An index into [`PlProgram::queries`].
pub type PlQueryId = usize;

/// An index into [`PlProgram::places`]. It also identifies a block or loop for EXIT and CONTINUE.
pub type PlPlace = usize;

#[derive(Debug)]
pub struct PlVariable {
    pub name: String,
    /// The location of the variable's declaration, or `None` if it has no declaration.
    pub place: Option<PlPlace>,
    pub data_type: PlType,
    /// `COLLATE`.
    pub collation: Option<QualifiedName>,
    /// `CONSTANT`.
    pub constant: bool,
    /// `NOT NULL`.
    pub not_null: bool,
    /// The variable's initial value.
    pub default: Option<PlQueryId>,
    /// The query of a bound cursor.
    pub cursor: Option<PlCursor>,
}

/// The type of a variable.
#[derive(Debug)]
pub enum PlType {
    /// The caller supplies the type, because the variable is one of [`PlRoutine::variables`].
    Given,
    /// A type name.
    Named(TypeName),
    /// `variable%TYPE`.
    OfVariable(PlTarget),
    /// `table.column%TYPE`.
    OfColumn(QualifiedName, String),
    /// `table%ROWTYPE`.
    RowOf(QualifiedName),
    /// An array of a `%TYPE` or `%ROWTYPE` type, written with `[]`.
    ArrayOf(Box<PlType>),
}

/// `CURSOR [(arguments)] FOR query`.
#[derive(Debug)]
pub struct PlCursor {
    /// The cursor's arguments, which are variables that only its query sees.
    pub arguments: Vec<PlVariableId>,
    pub query: PlQueryId,
    /// `SCROLL` or `NO SCROLL`, if written.
    pub scroll: Option<bool>,
}

/// An SQL statement or an expression.
#[derive(Debug)]
pub struct PlQuery {
    /// The statement. Its positions refer to the whole body, and its text is what errors show.
    pub parsed: ParsedStatement,
    /// The position in the body at which the query's text begins.
    pub start: Pos,
    /// The term for the query in error messages: `SQL statement`, `SQL expression` or `PL/pgSQL assignment`.
    pub noun: &'static str,
    /// The names in the query that may refer to variables.
    pub references: Vec<PlReference>,
}

/// A name in embedded SQL that refers to a PL/pgSQL variable, unless it resolves to a column.
#[derive(Debug, PartialEq)]
pub struct PlReference {
    /// The dotted names, up to the field.
    pub names: Vec<String>,
    /// The variable or its field.
    pub target: PlTarget,
}

/// A variable, or a field of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlTarget {
    pub variable: PlVariableId,
    pub field: Option<String>,
}

/// A field or a subscript in the target of an assignment.
#[derive(Debug)]
#[allow(missing_docs)]
pub enum PlStep {
    Field(String),
    Index(PlQueryId),
    Slice(Option<PlQueryId>, Option<PlQueryId>),
}

/// `INTO [STRICT] targets`.
#[derive(Debug)]
pub struct PlInto {
    /// One row variable, or a target for each column.
    pub targets: Vec<PlTarget>,
    /// `STRICT`: exactly one row.
    pub strict: bool,
}

/// `EXECUTE text [USING values]`.
#[derive(Debug)]
pub struct PlDynamic {
    /// The expression whose value is SQL text.
    pub text: PlQueryId,
    /// The values of `$1`, `$2` ….
    pub using: Vec<PlQueryId>,
}

/// The query that supplies rows to a PL/pgSQL statement, either static or dynamic (EXECUTE).
#[derive(Debug)]
#[allow(missing_docs)]
pub enum PlRows {
    Static(PlQueryId),
    Dynamic(PlDynamic),
}

/// `[DECLARE variables] BEGIN statements [EXCEPTION handlers] END`.
#[derive(Debug)]
pub struct PlBlock {
    /// The variables that the block initialises, in order.
    pub variables: Vec<PlVariableId>,
    /// The body.
    pub statements: Vec<PlStatement>,
    /// The handlers, of which the first that matches runs.
    pub handlers: Vec<PlHandler>,
    /// The variable SQLSTATE of the handlers; SQLERRM is the next one.
    pub sqlstate: PlVariableId,
}

/// `WHEN condition [OR …] THEN statements`.
#[derive(Debug)]
pub struct PlHandler {
    /// The errors that the handler catches.
    pub conditions: Vec<PlCondition>,
    /// The body.
    pub statements: Vec<PlStatement>,
}

/// The condition of an exception handler, which matches a set of errors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlCondition {
    /// `OTHERS`.
    Others,
    /// An SQLSTATE, written as such or by its name.
    State(String),
}

impl PlCondition {
    /// Whether an error belongs to the set. `OTHERS` leaves out a cancellation and a failed assertion, and a code that ends in `000`
    /// is a whole class.
    pub fn matches(&self, state: SqlState) -> bool {
        match self {
            Self::Others => state != SqlState::QUERY_CANCELED && state != SqlState::ASSERT_FAILURE,
            Self::State(code) => match code.strip_suffix("000") {
                Some(class) => state.as_str().starts_with(class),
                None => state.as_str() == code,
            },
        }
    }
}

/// A statement of PL/pgSQL.
#[derive(Debug)]
pub struct PlStatement {
    /// The index of the statement's line number and name.
    pub place: PlPlace,
    /// The statement.
    pub kind: PlKind,
}

/// The forms of [`PlStatement`].
#[derive(Debug)]
#[allow(missing_docs)]
pub enum PlKind {
    Null,
    Block(PlBlock),
    Assign {
        variable: PlVariableId,
        steps: Vec<PlStep>,
        value: PlQueryId,
    },
    /// `IF` and each `ELSIF` with their conditions, and `ELSE`.
    If {
        branches: Vec<(PlQueryId, Vec<PlStatement>)>,
        otherwise: Vec<PlStatement>,
    },
    /// A CASE statement. Its operand is stored in a record variable with the single field [`CASE_FIELD`], which the
    /// conditions read.
    Case {
        operand: Option<(PlQueryId, PlVariableId)>,
        branches: Vec<(PlQueryId, Vec<PlStatement>)>,
        otherwise: Option<Vec<PlStatement>>,
    },
    Loop {
        kind: Box<PlLoop>,
        body: Vec<PlStatement>,
    },
    /// `EXIT` or `CONTINUE`, with the place of its loop or block.
    Exit {
        continues: bool,
        target: PlPlace,
        condition: Option<PlQueryId>,
    },
    Return(Option<PlQueryId>),
    ReturnNext(Option<PlQueryId>),
    ReturnQuery(PlRows),
    Raise(Box<PlRaise>),
    /// `RAISE` alone, in a handler.
    Reraise,
    Assert {
        condition: PlQueryId,
        message: Option<PlQueryId>,
    },
    Sql {
        statement: PlQueryId,
        into: Option<PlInto>,
    },
    Execute {
        statement: PlDynamic,
        into: Option<PlInto>,
    },
    /// A query whose rows are discarded.
    Perform(PlQueryId),
    /// `CALL` or `DO`. `targets` has the variable, if any, that each argument names.
    Call {
        statement: PlQueryId,
        targets: Vec<Option<PlTarget>>,
    },
    /// `OPEN` of a bound cursor, with the values of its arguments in their order.
    OpenBound {
        cursor: PlVariableId,
        arguments: Vec<PlQueryId>,
    },
    Open {
        cursor: PlVariableId,
        scroll: Option<bool>,
        rows: PlRows,
    },
    /// `FETCH`, or `MOVE` without targets.
    Fetch {
        cursor: PlVariableId,
        direction: PlDirection,
        targets: Vec<PlTarget>,
    },
    Close(PlVariableId),
    Diagnostics {
        stacked: bool,
        items: Vec<(PlTarget, PlDiagnostic)>,
    },
    /// `COMMIT` or `ROLLBACK`.
    EndTransaction {
        commit: bool,
        chain: bool,
    },
}

/// The field in which CASE keeps its operand.
pub const CASE_FIELD: &str = "operand";

/// The header of a PL/pgSQL loop, which determines the kind of loop.
#[derive(Debug)]
#[allow(missing_docs)]
pub enum PlLoop {
    Endless,
    While(PlQueryId),
    Integers {
        variable: PlVariableId,
        reverse: bool,
        from: PlQueryId,
        to: PlQueryId,
        step: Option<PlQueryId>,
    },
    Rows {
        targets: Vec<PlTarget>,
        rows: PlRows,
    },
    Cursor {
        variable: PlVariableId,
        cursor: PlVariableId,
        arguments: Vec<PlQueryId>,
    },
    /// `FOREACH`. A slice of 0 dimensions is an element.
    Elements {
        targets: Vec<PlTarget>,
        slice: usize,
        array: PlQueryId,
    },
}

/// The direction of FETCH and MOVE.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub enum PlDirection {
    Fixed(super::FetchDirection),
    /// A direction whose count is given by an expression.
    Counted(fn(i32) -> super::FetchDirection, PlQueryId),
}

/// `RAISE [level] [condition | 'format', values] [USING options]`.
#[derive(Debug)]
pub struct PlRaise {
    /// The severity.
    pub level: RaiseLevel,
    /// A condition name or an SQLSTATE.
    pub condition: Option<String>,
    /// The message, in which each `%` stands for a value.
    pub format: Option<String>,
    pub values: Vec<PlQueryId>,
    /// The options, named in capitals.
    pub options: Vec<(&'static str, PlQueryId)>,
}

/// The severity of a RAISE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum RaiseLevel {
    Debug,
    Log,
    Info,
    Notice,
    Warning,
    Exception,
}

/// An item of GET DIAGNOSTICS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum PlDiagnostic {
    RowCount,
    Context,
    RoutineOid,
    State,
    Message,
    Detail,
    Hint,
    ExceptionContext,
    Column,
    Constraint,
    DataType,
    Table,
    Schema,
}
