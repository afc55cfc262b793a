//! [`Program`]: the parsed body of a routine, and the layout of the variables that it starts with.
//!
//! The slots begin with the parameters, in order. FOUND follows them, then `$0` or the variables of a trigger.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{PlProgram, PlResult, PlRoutine, PlVariableId};
use alluvium_types::DataType;

use crate::trigger::{TRIGGER_VARIABLES, system_slots};

/// The way in which a body is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum RoutineKind {
    Function,
    Procedure,
    Trigger,
    EventTrigger,
}

/// A parameter of a routine.
#[derive(Clone, Debug)]
pub struct Parameter {
    /// The parameter's name, or an empty string if it has none.
    pub name: String,
    /// Whether the caller supplies a value for the parameter.
    pub is_input: bool,
    /// Whether the parameter is part of the result.
    pub is_output: bool,
}

/// The parts of a routine's signature that parsing its body depends on.
#[derive(Clone, Debug)]
pub struct Declaration {
    pub name: String,
    pub kind: RoutineKind,
    /// All parameters, in order.
    pub parameters: Vec<Parameter>,
    /// The declared result type.
    pub result: DataType,
    /// `RETURNS SETOF` or `RETURNS TABLE`.
    pub returns_set: bool,
}

impl Declaration {
    /// Returns the declaration of a DO block.
    pub fn inline() -> Self {
        let name = "inline_code_block".to_owned();
        let kind = RoutineKind::Function;
        Self { name, kind, parameters: Vec::new(), result: DataType::VOID, returns_set: false }
    }
}

/// A parsed body. Sessions share it.
pub struct Program {
    pub(crate) tree: PlProgram,
    pub(crate) declaration: Declaration,
    pub(crate) result: PlResult,
    /// For each variable, whether any SQL references it.
    pub(crate) is_read: Vec<bool>,
    /// Whether any statement may end the transaction.
    pub(crate) may_commit: bool,
}

impl Program {
    /// Parses a body. An error with a position has the body as its internal query.
    pub fn parse(body: &str, declaration: Declaration) -> Result<Self> {
        let parameters = &declaration.parameters;
        let mut variables = Vec::new();
        for (at, Parameter { name, .. }) in parameters.iter().enumerate() {
            if !name.is_empty() && parameters[..at].iter().any(|earlier| earlier.name == *name) {
                let message = format!("parameter name \"{name}\" used more than once");
                return Err(SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message));
            }
            variables
                .push([format!("${}", at + 1), name.clone()].into_iter().filter(|name| !name.is_empty()).collect());
        }
        let result = match declaration.kind {
            RoutineKind::Procedure => PlResult::Procedure,
            _ if parameters.iter().any(|parameter| parameter.is_output) => PlResult::Outputs,
            _ if declaration.result == DataType::VOID => PlResult::Void,
            _ => PlResult::Value,
        };
        let mut implicit = vec!["found"];
        if declaration.kind == RoutineKind::Trigger {
            implicit.extend(["new", "old"].into_iter().chain(TRIGGER_VARIABLES.map(|(name, _)| name)));
        } else if declaration.kind == RoutineKind::EventTrigger {
            implicit.extend(["tg_event", "tg_tag"]);
        } else if result == PlResult::Value && declaration.result.base.is_polymorphic() {
            implicit.push("$0");
        }
        variables.extend(implicit.into_iter().map(|name| vec![name.to_owned()]));
        if declaration.kind == RoutineKind::Trigger {
            variables.extend(system_slots().map(|_| Vec::new()));
        }
        let routine =
            PlRoutine { name: declaration.name.clone(), variables, result, returns_set: declaration.returns_set };
        let tree = alluvium_syntax::parse_plpgsql(body, &routine).map_err(|error| in_body(error, body))?;
        let may_commit = tree.places.iter().any(|(_, name)| ["COMMIT", "ROLLBACK", "CALL", "DO"].contains(name));
        let mut program = Self { is_read: vec![false; tree.variables.len()], tree, declaration, result, may_commit };
        for reference in program.tree.queries.iter().flat_map(|query| &query.references) {
            for slot in program.system_slot(&reference.target).into_iter().chain([reference.target.variable]) {
                program.is_read[slot] = true;
            }
        }
        Ok(program)
    }

    /// Returns the id of the variable FOUND.
    pub(crate) fn found(&self) -> PlVariableId {
        self.declaration.parameters.len()
    }
}

/// Converts an error's position in the body to a position in an internal query.
pub(crate) fn in_body(error: SqlError, body: &str) -> SqlError {
    match error.fields().position {
        Some(position) => error.in_query(body, position),
        None => error,
    }
}
