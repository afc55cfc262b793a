//! [`Function`]: the descriptor of a user-defined function, procedure or aggregate.

use std::sync::Arc;

use alluvium_types::functions::{Routine, RoutineBody, Volatility};
use alluvium_types::{DataType, RowType};
use serde::{Deserialize, Serialize};

use crate::dependents::{add, of_type};
use crate::stored::{Definition, Dependency};
use crate::{Dependent, Derived, Edge, FIRST_USER_OID, Grant, Oid};

/// A row of `pg_proc` that a user has created.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Function {
    /// `pg_proc.oid`
    pub oid: Oid,
    /// Schema's OID.
    pub schema: Oid,
    /// Name without schema.
    pub name: String,
    /// Owning role's OID.
    pub owner: Oid,
    /// Function, procedure or aggregate.
    pub kind: RoutineKind,
    /// The language of the routine's body.
    pub language: Language,
    /// All parameters, in order. Their types have no modifiers, except those of domains.
    pub parameters: Vec<Parameter>,
    /// The declared type of the result. It is `record` for several output parameters, and for a procedure with any.
    pub result: DataType,
    /// `SETOF` or `TABLE`.
    pub returns_set: bool,
    pub volatility: Volatility,
    /// `STRICT`
    pub strict: bool,
    /// `SECURITY DEFINER`
    pub security_definer: bool,
    /// `LEAKPROOF`
    pub leakproof: bool,
    /// `pg_proc.proparallel`. Users' functions always run on the session's thread.
    pub parallel: char,
    /// The option `COST`.
    pub cost: f32,
    /// The `ROWS` estimate, or 0 if the function does not return a set.
    pub rows: f32,
    /// The SET clauses: names and values.
    pub settings: Vec<(String, String)>,
    /// A body that was given as a string. Its names are resolved when it runs.
    pub source: String,
    /// A body that was bound when the routine was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<SqlBody>,
    /// The definition of an aggregate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aggregate: Option<Aggregate>,
    /// Privileges granted.
    pub privileges: Vec<Grant>,
    /// The cached compiled form of the body.
    #[serde(skip)]
    pub compiled: Derived,
}

/// The kinds of rows of `pg_proc`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum RoutineKind {
    Function,
    Procedure,
    Aggregate,
}

impl RoutineKind {
    /// The kind as messages name it.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Procedure => "procedure",
            Self::Aggregate => "aggregate",
        }
    }
}

/// The languages of routines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Language {
    Sql,
    Plpgsql,
    /// The language of aggregates and of range type constructors, which have no body.
    Internal,
}

impl Language {
    /// Returns the value of `pg_language.lanname`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sql => "sql",
            Self::Plpgsql => "plpgsql",
            Self::Internal => "internal",
        }
    }
}

/// A parameter of a routine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Parameter {
    /// The parameter's name, or an empty string if it is unnamed.
    pub name: String,
    /// The parameter's mode.
    pub mode: ParameterMode,
    /// The parameter's declared type. For a VARIADIC parameter, this is the array type.
    pub data_type: DataType,
    /// `DEFAULT`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<Definition>,
}

/// `pg_proc.proargmodes`
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum ParameterMode {
    In,
    Out,
    InOut,
    Variadic,
    /// A column of `RETURNS TABLE`.
    Table,
}

impl ParameterMode {
    /// Returns whether a call passes a value for a parameter of this mode.
    pub fn is_input(self) -> bool {
        matches!(self, Self::In | Self::InOut | Self::Variadic)
    }

    /// Returns whether a parameter of this mode is part of the result.
    pub fn is_output(self) -> bool {
        matches!(self, Self::Out | Self::InOut | Self::Table)
    }
}

/// `RETURN value` or `BEGIN ATOMIC … END`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SqlBody {
    /// The value, as a query of one column.
    Return(Definition),
    /// The statements.
    Atomic(Vec<Definition>),
}

impl SqlBody {
    pub fn statements(&self) -> &[Definition] {
        match self {
            Self::Return(query) => std::slice::from_ref(query),
            Self::Atomic(statements) => statements,
        }
    }
}

/// A row of `pg_aggregate`. Its functions are built in or user-defined.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Aggregate {
    /// The transition and final functions that the aggregate runs.
    pub steps: AggregateMode,
    /// The moving-aggregate mode, which would give the same results faster. It is kept for dumps.
    pub moving: Option<AggregateMode>,
    /// `MINVFUNC`, with `moving`.
    pub inverse: Option<Oid>,
    /// `COMBINEFUNC`, kept for dumps.
    pub combine: Option<Oid>,
    /// `SORTOP`, kept for dumps.
    pub sort_operator: Option<Oid>,
}

/// The state and the functions of an aggregate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AggregateMode {
    /// The option `STYPE`.
    pub state_type: DataType,
    /// The option `SSPACE`.
    pub state_bytes: i32,
    /// The option `SFUNC`.
    pub transition: Oid,
    /// The option `FINALFUNC`.
    pub finish: Option<Oid>,
    /// The option `FINALFUNC_EXTRA`.
    pub final_extra: bool,
    /// `pg_aggregate.aggfinalmodify`
    pub final_modify: char,
    /// The option `INITCOND`.
    pub initial: Option<String>,
}

impl Function {
    /// The parameters that a call passes values for.
    pub fn inputs(&self) -> impl Iterator<Item = &Parameter> + Clone {
        self.parameters.iter().filter(|parameter| parameter.mode.is_input())
    }

    /// The parameters that make up the result.
    pub fn outputs(&self) -> impl Iterator<Item = &Parameter> + Clone {
        self.parameters.iter().filter(|parameter| parameter.mode.is_output())
    }

    /// Returns the types of the input parameters, which distinguish the function from its overloads.
    pub fn argument_types(&self) -> Vec<DataType> {
        self.inputs().map(|parameter| parameter.data_type).collect()
    }

    /// Returns whether the function's input parameters have these types, ignoring modifiers.
    pub fn takes(&self, types: &[DataType]) -> bool {
        self.inputs()
            .map(|parameter| parameter.data_type.declared_oid())
            .eq(types.iter().map(|given| given.declared_oid()))
    }

    /// Returns the range or multirange type, if the function is the constructor of one.
    pub fn constructed_type(&self) -> Option<Oid> {
        (self.language == Language::Internal && self.kind == RoutineKind::Function).then_some(self.result.custom)
    }

    /// Returns whether each call determines the function's argument types.
    pub fn is_polymorphic(&self) -> bool {
        self.inputs().any(|parameter| parameter.data_type.base.is_polymorphic())
    }

    /// Returns the columns of the function's result, if the result is a row of output parameters. `types` has the types
    /// of all parameters.
    pub fn output_row(&self, types: &[DataType]) -> Option<Arc<RowType>> {
        let outputs = self.parameters.iter().zip(types).filter(|(parameter, _)| parameter.mode.is_output());
        let column = |(at, (parameter, data_type)): (usize, (&Parameter, &DataType))| match parameter.name.as_str() {
            "" => (format!("column{}", at + 1), *data_type),
            name => (name.to_owned(), *data_type),
        };
        let columns: Vec<_> = outputs.enumerate().map(column).collect();
        let least = if self.kind == RoutineKind::Procedure { 1 } else { 2 };
        (columns.len() >= least).then(|| Arc::new(RowType::new(None, columns)))
    }

    /// A call with the declared types. The columns of a composite result are not filled in.
    pub fn declared_call(&self) -> Routine {
        let parameters: Vec<DataType> = self.parameters.iter().map(|parameter| parameter.data_type).collect();
        Routine {
            oid: self.oid,
            name: self.name.clone(),
            operator: None,
            args: self.argument_types(),
            row_type: self.output_row(&parameters),
            parameters,
            result: self.result,
            strict: self.strict,
            volatility: self.volatility,
            leakproof: self.leakproof,
            cost: self.cost,
            collation: None,
            body: match self.kind {
                RoutineKind::Aggregate => RoutineBody::Aggregate(None),
                _ if self.returns_set => RoutineBody::Table { expands: false, in_select_list: false },
                _ => RoutineBody::Scalar,
            },
        }
    }

    /// Returns the dependencies of the function's signature, defaults and bound body, and of an aggregate's components.
    pub fn edges(&self) -> Vec<Edge> {
        let own = Dependent::Function(self.oid);
        let mut edges = Vec::new();
        let modes =
            self.aggregate.iter().flat_map(|aggregate| std::iter::once(&aggregate.steps).chain(&aggregate.moving));
        let types = self.parameters.iter().map(|parameter| parameter.data_type).chain([self.result]);
        let types = types.chain(modes.clone().map(|mode| mode.state_type));
        edges.extend(types.filter_map(of_type).map(|dependency| (own, dependency)));
        add(&mut edges, own, self.parameters.iter().filter_map(|parameter| parameter.default.as_ref()));
        add(&mut edges, own, self.body.iter().flat_map(SqlBody::statements));
        let others = self.aggregate.iter().flat_map(|aggregate| [aggregate.inverse, aggregate.combine]);
        let functions = modes.flat_map(|mode| [Some(mode.transition), mode.finish]).chain(others).flatten();
        edges.extend(functions.filter(|oid| *oid >= FIRST_USER_OID).map(|oid| (own, Dependency::Function(oid))));
        let operator = self.aggregate.as_ref().and_then(|aggregate| aggregate.sort_operator);
        edges.extend(operator.filter(|oid| *oid >= FIRST_USER_OID).map(|oid| (own, Dependency::Operator(oid))));
        edges
    }
}
