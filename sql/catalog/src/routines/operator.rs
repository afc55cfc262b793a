//! The descriptors of user-defined operators and casts.

use alluvium_types::DataType;
use alluvium_types::cast::CastContext;
use serde::{Deserialize, Serialize};

use crate::dependents::of_type;
use crate::stored::Dependency;
use crate::{Dependent, Edge, FIRST_USER_OID, Oid};

/// A row of `pg_operator` that a user has created.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Operator {
    /// `pg_operator.oid`
    pub oid: Oid,
    /// Schema's OID.
    pub schema: Oid,
    /// The operator's symbol.
    pub name: String,
    /// Owning role's OID.
    pub owner: Oid,
    /// The type of the left operand; `None` for a prefix operator.
    pub left: Option<DataType>,
    /// The type of the right operand.
    pub right: DataType,
    /// The type of the result.
    pub result: DataType,
    /// The function, built in or user-defined.
    pub function: Oid,
    /// Properties that the planner does not use. They are kept for dumps.
    pub hints: OperatorHints,
}

/// The optimizer hints of an operator.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct OperatorHints {
    /// `COMMUTATOR`: the schema and the symbol of an operator that need not exist yet.
    pub commutator: Option<(Oid, String)>,
    /// `NEGATOR`: the schema and the symbol of an operator that need not exist yet.
    pub negator: Option<(Oid, String)>,
    /// `RESTRICT`: a built-in estimator, or 0.
    pub restrict: Oid,
    /// `JOIN`: a built-in estimator, or 0.
    pub join: Oid,
    /// The option `HASHES`.
    pub hashes: bool,
    /// The option `MERGES`.
    pub merges: bool,
}

/// A row of `pg_cast` that a user has created.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cast {
    /// `pg_cast.oid`
    pub oid: Oid,
    /// The type that is converted.
    pub source: DataType,
    /// The target type of the cast.
    pub target: DataType,
    /// The conversion.
    pub method: CastMethod,
    /// The weakest context in which the cast is applied.
    pub context: CastContext,
}

/// `pg_cast.castmethod`
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CastMethod {
    /// `WITH FUNCTION`, built in or user-defined.
    Function(Oid),
    /// `WITH INOUT`
    Text,
    /// `WITHOUT FUNCTION`, between types whose values are their text. It converts like [`CastMethod::Text`].
    Binary,
}

fn edges(own: Dependent, types: &[DataType], function: Option<Oid>) -> Vec<Edge> {
    let function = function.filter(|oid| *oid >= FIRST_USER_OID).map(Dependency::Function);
    types.iter().copied().filter_map(of_type).chain(function).map(|dependency| (own, dependency)).collect()
}

impl Operator {
    /// Returns the operator's operand types.
    pub fn operands(&self) -> Vec<DataType> {
        self.left.into_iter().chain([self.right]).collect()
    }

    /// Returns the operator's dependencies on its types and its function.
    pub fn edges(&self) -> Vec<Edge> {
        edges(Dependent::Operator(self.oid), &self.operands(), Some(self.function))
    }
}

impl Cast {
    /// Returns the cast's function, if it has one.
    pub fn function(&self) -> Option<Oid> {
        match self.method {
            CastMethod::Function(oid) => Some(oid),
            CastMethod::Text | CastMethod::Binary => None,
        }
    }

    /// Returns the cast's dependencies on its types and its function.
    pub fn edges(&self) -> Vec<Edge> {
        edges(Dependent::Cast(self.oid), &[self.source, self.target], self.function())
    }
}
