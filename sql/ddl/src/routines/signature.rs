//! The parameters and the result of a new routine, and the rules for replacing one.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored::{Definition, identity};
use alluvium_catalog::{Function, Parameter, ParameterMode, Relation, RoutineKind};
use alluvium_planner::binder::ScalarColumns;
use alluvium_syntax::ast::{self, CreateRoutine, Expr, ExprKind, Literal, RoutineResult, TypeName};
use alluvium_types::{BaseType, DataType};

use crate::transaction::{DdlTransaction, relation_of_column, undefined_relation};

/// The maximum number of input parameters of a routine.
const MAX_ARGUMENTS: usize = 100;

/// Returns an error for an invalid function definition (42P13).
pub(crate) fn invalid_definition(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
}

/// The mode of a parameter as it was written.
pub(crate) fn mode_of(parameter: &ast::RoutineParameter) -> ParameterMode {
    match parameter.mode {
        None | Some(ast::ParameterMode::In) => ParameterMode::In,
        Some(ast::ParameterMode::Out) => ParameterMode::Out,
        Some(ast::ParameterMode::InOut) => ParameterMode::InOut,
        Some(ast::ParameterMode::Variadic) => ParameterMode::Variadic,
    }
}

/// A type as messages about signatures show it: its catalog name if it was written with keywords, and no modifiers.
pub(crate) fn as_written(name: &TypeName) -> String {
    name.name.dotted() + if name.array_bounds.is_empty() { "" } else { "[]" }
}

impl DdlTransaction<'_> {
    /// Resolves a type in the signature of a new object, like [`Self::address_type`]. It also requires USAGE on the
    /// type.
    pub fn signature_type(&mut self, name: &TypeName, of_column: bool) -> Result<DataType> {
        let found = self.address_type(name, of_column)?;
        self.require_type_usage(found).map(|()| found)
    }

    /// Resolves a type in a routine's signature, without its modifier. If `of_column` is set, `name` is a column whose
    /// type is used, as with `%TYPE`.
    pub fn address_type(&mut self, name: &TypeName, of_column: bool) -> Result<DataType> {
        let data_type = if of_column {
            self.type_of_column(&name.name)?
        } else {
            self.named_type(name).or_else(|error| self.require_named_schema(&name.name).and(Err(error)))?
        };
        Ok(if data_type.is_domain() { data_type } else { data_type.with_modifier(-1) })
    }

    fn type_of_column(&mut self, column: &ast::QualifiedName) -> Result<DataType> {
        let Some(name) = relation_of_column(column, self)? else {
            let message = format!("improper %TYPE reference (too few dotted names): {}", column.name);
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        };
        let found = match self.find(&name)?.ok_or_else(|| undefined_relation(&name))? {
            Relation::Table(table) => table.column(&column.name).map(|at| table.columns[at].data_type),
            Relation::View(view) => view.columns.iter().find(|(name, _)| *name == column.name).map(|found| found.1),
            Relation::System(view) => view.columns.iter().find(|(name, _)| *name == column.name).map(|found| found.1),
            _ => None,
        };
        let data_type = found.ok_or_else(|| {
            let message = format!("column \"{}\" of relation \"{}\" does not exist", column.name, name.name);
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })?;
        self.keep_type(data_type)?;
        let message =
            format!("type reference {}%TYPE converted to {}", column.dotted(), data_type.name(self.context.eval));
        self.notice(SqlState::SUCCESSFUL_COMPLETION, message);
        Ok(data_type)
    }

    /// A parameter without its default.
    pub fn parameter(&mut self, written: &ast::RoutineParameter) -> Result<Parameter> {
        let data_type = self.signature_type(&written.data_type, written.of_column).map_err(|error| {
            match error.state() == SqlState::UNDEFINED_OBJECT {
                true => SqlError::new(error.state(), format!("type {} does not exist", as_written(&written.data_type))),
                false => error,
            }
        })?;
        let name = written.name.as_ref().map(|name| name.name.clone()).unwrap_or_default();
        Ok(Parameter { name, mode: mode_of(written), data_type, default: None })
    }

    /// Gives a new routine its parameters and its result.
    pub fn define_signature(&mut self, function: &mut Function, statement: &CreateRoutine) -> Result<()> {
        for (written, default) in &statement.parameters {
            let mut parameter = self.parameter(written)?;
            if let Some(default) = default {
                if !parameter.mode.is_input() {
                    return Err(invalid_definition("only input parameters can have default values"));
                }
                parameter.default = Some(self.parameter_default(default, parameter.data_type)?);
            }
            add_parameter(function, parameter)?;
        }
        let mut declared = None;
        match &statement.returns {
            Some(RoutineResult::Table(columns)) => {
                if function.outputs().next().is_some() {
                    let message = "OUT and INOUT arguments aren't allowed in TABLE functions";
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
                }
                for (name, of) in columns {
                    let mode = ParameterMode::Table;
                    let data_type = self.signature_type(&of.name, of.of_column)?;
                    add_parameter(function, Parameter { name: name.name.clone(), mode, data_type, default: None })?;
                }
                function.returns_set = true;
            }
            Some(RoutineResult::Type { set, of }) => {
                (function.returns_set, declared) = (*set, Some(self.signature_type(&of.name, of.of_column)?));
            }
            None => {}
        }
        let outputs: Vec<DataType> = function.outputs().map(|output| output.data_type).collect();
        let implied = match (outputs.as_slice(), function.kind) {
            ([], RoutineKind::Procedure) => Some(DataType::VOID),
            ([], _) => None,
            ([only], RoutineKind::Function) => Some(*only),
            _ => Some(DataType::RECORD),
        };
        if let (Some(implied), Some(declared)) = (implied, declared)
            && implied != declared
        {
            let name = implied.name(self.context.eval);
            return Err(invalid_definition(format!("function result type must be {name} because of OUT parameters")));
        }
        function.result =
            declared.or(implied).ok_or_else(|| invalid_definition("function result type must be specified"))?;
        let inputs = function.argument_types();
        outputs.into_iter().chain([function.result]).try_for_each(|result| {
            undecided_by(&inputs, result).map_or(Ok(()), |detail| {
                Err(invalid_definition("cannot determine result data type").with_detail(detail))
            })
        })
    }

    fn parameter_default(&mut self, expr: &Expr, data_type: DataType) -> Result<Definition> {
        let target = (!data_type.base.is_polymorphic()).then_some(data_type);
        let mut expr = expr.clone();
        if target.is_some() && expr.as_literal() == Some(&Literal::Null) {
            expr = ExprKind::Cast { operand: Box::new(expr), to: Box::new(identity::type_name(data_type)) }.into();
        }
        let columns = ScalarColumns { relation: "", columns: &[] };
        self.define(|definer, context| definer.expression(&expr, columns, target, context)).map_err(|error| {
            let found = self.bind(&expr, None, None).ok().filter(|_| error.state() == SqlState::DATATYPE_MISMATCH);
            let name = |data_type: DataType| data_type.name(self.context.eval);
            found.map_or(error, |found| {
                let message = format!(
                    "argument of DEFAULT must be type {}, not type {}",
                    name(data_type),
                    name(found.data_type())
                );
                SqlError::new(SqlState::DATATYPE_MISMATCH, message)
            })
        })
    }
}

/// Appends a parameter, if it may follow the others.
pub(crate) fn add_parameter(function: &mut Function, parameter: Parameter) -> Result<()> {
    let earlier = &function.parameters;
    let mode = parameter.mode;
    let is_passed = mode.is_input() || function.kind == RoutineKind::Procedure;
    let is_array = parameter.data_type.element().is_some()
        || matches!(parameter.data_type.base, BaseType::AnyArray | BaseType::AnyCompatibleArray | BaseType::Any);
    let clashes = |other: &Parameter| {
        other.name == parameter.name
            && (other.mode.is_input() && mode.is_input() || other.mode.is_output() && mode.is_output())
    };
    let problem = if is_passed && earlier.iter().any(|other| other.mode == ParameterMode::Variadic) {
        format!("VARIADIC parameter must be the last {}parameter", if mode.is_input() { "input " } else { "" })
    } else if mode == ParameterMode::Variadic && !is_array {
        "VARIADIC parameter must be an array".to_owned()
    } else if !parameter.name.is_empty() && earlier.iter().any(clashes) {
        format!("parameter name \"{}\" used more than once", parameter.name)
    } else if is_passed && parameter.default.is_none() && earlier.iter().any(|other| other.default.is_some()) {
        match mode.is_input() {
            true => "input parameters after one with a default value must also have defaults".to_owned(),
            false => "procedure OUT parameters cannot appear after one with a default value".to_owned(),
        }
    } else if mode.is_input() && function.inputs().count() == MAX_ARGUMENTS {
        let message = format!("functions cannot have more than {MAX_ARGUMENTS} arguments");
        return Err(SqlError::new(SqlState::TOO_MANY_ARGUMENTS, message));
    } else {
        function.parameters.push(parameter);
        return Ok(());
    };
    Err(invalid_definition(problem))
}

/// The reason why inputs of these types do not decide a polymorphic result; `None` if they do.
pub(crate) fn undecided_by(inputs: &[DataType], result: DataType) -> Option<String> {
    use BaseType::*;
    let (deciding, names): (&[BaseType], _) = match result.base {
        AnyRange | AnyMultirange => (&[AnyRange, AnyMultirange], "anyrange or anymultirange"),
        AnyCompatibleRange | AnyCompatibleMultirange => {
            (&[AnyCompatibleRange, AnyCompatibleMultirange], "anycompatiblerange or anycompatiblemultirange")
        }
        AnyElement | AnyArray | AnyNonArray | AnyEnum => (
            &[AnyElement, AnyArray, AnyNonArray, AnyEnum, AnyRange, AnyMultirange],
            "anyelement, anyarray, anynonarray, anyenum, anyrange, or anymultirange",
        ),
        AnyCompatible | AnyCompatibleArray | AnyCompatibleNonArray => (
            &[AnyCompatible, AnyCompatibleArray, AnyCompatibleNonArray, AnyCompatibleRange, AnyCompatibleMultirange],
            "anycompatible, anycompatiblearray, anycompatiblenonarray, anycompatiblerange, or anycompatiblemultirange",
        ),
        _ => return None,
    };
    let is_decided = inputs.iter().any(|input| deciding.contains(&input.base));
    (!is_decided)
        .then(|| format!("A result of type {} requires at least one input of type {names}.", result.builtin_name()))
}

/// Rejects a replacement that would break calls bound to the old routine.
pub(crate) fn check_replacement(work: &DdlTransaction<'_>, old: &Function, new: &Function) -> Result<()> {
    if old.kind != new.kind {
        let kind = if old.kind == RoutineKind::Aggregate {
            "an aggregate function"
        } else {
            &format!("a {}", old.kind.noun())
        };
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot change routine kind")
            .with_detail(format!("\"{}\" is {kind}.", old.name)));
    }
    let defaults = |function: &Function| function.inputs().filter(|input| input.default.is_some()).count();
    let renamed = old.inputs().zip(new.inputs()).find(|(old, new)| !old.name.is_empty() && old.name != new.name);
    let error = if (old.result, old.returns_set) != (new.result, new.returns_set) {
        invalid_definition(match old.kind {
            RoutineKind::Procedure => "cannot change whether a procedure has output parameters",
            _ => "cannot change return type of existing function",
        })
    } else if old.declared_call().row_type != new.declared_call().row_type {
        invalid_definition("cannot change return type of existing function")
            .with_detail("Row type defined by OUT parameters is different.")
    } else if let Some((old, _)) = renamed {
        invalid_definition(format!("cannot change name of input parameter \"{}\"", old.name))
    } else if defaults(new) < defaults(old) {
        invalid_definition("cannot remove parameter defaults from existing function")
    } else {
        return Ok(());
    };
    let signature = work.catalog.function_signature(old.oid, work.context.search_path).unwrap_or_default();
    Err(error.with_hint(format!("Use DROP {} {signature} first.", old.kind.noun().to_uppercase())))
}
