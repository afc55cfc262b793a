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
    /// The language of its body.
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
    /// `COST`
    pub cost: f32,
    /// `ROWS`; 0 unless it returns a set.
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
    /// The body as its language has compiled it.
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
    /// That of aggregates and of the constructors of range types, which have no body.
    Internal,
}

impl Language {
    /// `pg_language.lanname`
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
    /// Empty if it has none.
    pub name: String,
    /// Its direction.
    pub mode: ParameterMode,
    /// Its declared type; of a VARIADIC one, the array.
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
    /// Whether a call passes a value for it.
    pub fn is_input(self) -> bool {
        matches!(self, Self::In | Self::InOut | Self::Variadic)
    }

    /// Whether it is part of the result.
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
    /// The functions that are run.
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
    /// `STYPE`
    pub state_type: DataType,
    /// `SSPACE`
    pub state_bytes: i32,
    /// `SFUNC`
    pub transition: Oid,
    /// `FINALFUNC`
    pub finish: Option<Oid>,
    /// `FINALFUNC_EXTRA`
    pub final_extra: bool,
    /// `pg_aggregate.aggfinalmodify`
    pub final_modify: char,
    /// `INITCOND`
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

    /// The types of the input parameters, which tell it from others of its name.
    pub fn argument_types(&self) -> Vec<DataType> {
        self.inputs().map(|parameter| parameter.data_type).collect()
    }

    /// Whether its input parameters have these types, modifiers aside.
    pub fn takes(&self, types: &[DataType]) -> bool {
        self.inputs()
            .map(|parameter| parameter.data_type.declared_oid())
            .eq(types.iter().map(|given| given.declared_oid()))
    }

    /// The range or multirange type whose constructor it is.
    pub fn constructed_type(&self) -> Option<Oid> {
        (self.language == Language::Internal && self.kind == RoutineKind::Function).then_some(self.result.custom)
    }

    /// Whether the types of its arguments are decided by each call.
    pub fn is_polymorphic(&self) -> bool {
        self.inputs().any(|parameter| parameter.data_type.base.is_polymorphic())
    }

    /// The columns of its result, if that is a row of output parameters. `types` are those of all parameters.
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

    /// The dependencies of its signature, its defaults, a bound body, and the parts of an aggregate.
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
