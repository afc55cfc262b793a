//! The choice among user-defined routines: parameters by name, defaults, VARIADIC, and polymorphic types.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Catalog, Function, Parameter, ParameterMode, Privilege, RoutineKind, VisibleFunctions};
use alluvium_syntax::ast;
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::{Overloads, Polymorphic, Routine};
use alluvium_types::{BaseType, DataType};

use super::precedence::{Precedence, is_builtin_name, is_positional};
use crate::binder::Binder;
use crate::binder::expressions::row::settled_row;
use crate::binder::names::{Clause, Level, Namespace, Scope};
use crate::logical::scalar::Scalar;

/// A routine that fits the number and the names of a call's arguments.
#[derive(Clone)]
pub(crate) struct Candidate<'a> {
    pub function: &'a Arc<Function>,
    /// For each argument as written, the position of its parameter.
    pub slots: Vec<usize>,
    /// Whether the last arguments are the elements of the VARIADIC parameter.
    spreads: bool,
}

impl<'a> Candidate<'a> {
    /// Matches a routine against a call with `count` arguments. The arguments of a CALL statement include the output
    /// parameters.
    fn new(function: &'a Arc<Function>, call: &ast::Call, count: usize, is_procedure: bool) -> Option<Self> {
        let all = &function.parameters;
        let passed: Vec<usize> = (0..all.len()).filter(|at| is_procedure || all[*at].mode.is_input()).collect();
        let named: Vec<&str> = call.args.iter().filter_map(|arg| Some(arg.name.as_ref()?.name.as_str())).collect();
        let variadic = passed.last().copied().filter(|at| all[*at].mode == ParameterMode::Variadic);
        let spread = variadic.filter(|_| !call.variadic && named.is_empty() && count >= passed.len());
        let positional = 0..count.checked_sub(named.len())?;
        let mut slots: Vec<usize> = positional.map(|at| passed.get(at).copied().or(spread)).collect::<Option<_>>()?;
        for name in named {
            slots.push(passed.iter().copied().find(|at| all[*at].name == name && !slots.contains(at))?);
        }
        let is_complete = passed.iter().all(|at| slots.contains(at) || all[*at].default.is_some());
        // An array is passed for a VARIADIC parameter only with the keyword.
        let lacks_keyword = spread.is_none() && !call.variadic && variadic.is_some_and(|at| slots.contains(&at));
        (is_complete && !lacks_keyword).then_some(Self { function, slots, spreads: spread.is_some() })
    }

    fn is_spread(&self, parameter: &Parameter) -> bool {
        self.spreads && parameter.mode == ParameterMode::Variadic
    }

    /// The declared type of each argument.
    fn declared_types(&self) -> Vec<DataType> {
        let declared = |parameter: &Parameter| match parameter.data_type.base {
            _ if !self.is_spread(parameter) => parameter.data_type,
            BaseType::AnyArray => DataType::new(BaseType::AnyElement),
            BaseType::AnyCompatibleArray => DataType::new(BaseType::AnyCompatible),
            _ => parameter.data_type.element().unwrap_or(parameter.data_type),
        };
        self.slots.iter().map(|at| declared(&self.function.parameters[*at])).collect()
    }
}

/// A candidate, after its position among the visible routines and the types that it declares for the call's arguments.
pub(super) type Fitting<'a> = (usize, Vec<DataType>, Candidate<'a>);

/// Whether the arguments of a call have exactly the declared types.
pub(super) fn is_exact(declared: &[DataType], given: &[DataType]) -> bool {
    declared.iter().zip(given).all(|(declared, given)| declared.declared_oid() == given.declared_oid())
}

/// Fails with 42601 if an argument name is used twice, or if a positional argument follows a named one.
fn check_names(call: &ast::Call) -> Result<()> {
    let mut seen: Vec<&str> = Vec::new();
    for arg in &call.args {
        let message = match &arg.name {
            None if seen.is_empty() => continue,
            None => "positional argument cannot follow named argument".to_owned(),
            Some(name) if seen.contains(&name.name.as_str()) => {
                format!("argument name \"{}\" used more than once", name.name)
            }
            Some(name) => {
                seen.push(&name.name);
                continue;
            }
        };
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    Ok(())
}

/// Builds a call of a routine, with its polymorphic types resolved from the arguments.
pub(crate) fn resolved_call(function: &Function, types: &Polymorphic, catalog: &Catalog) -> Result<Routine> {
    let resolve = |parameter: &Parameter| types.resolve(parameter.data_type);
    let parameters: Vec<DataType> = function.parameters.iter().map(resolve).collect::<Result<_>>()?;
    let args = function.inputs().map(resolve).collect::<Result<_>>()?;
    let result = types.resolve(function.result)?;
    let row_type = function.output_row(&parameters).or_else(|| catalog.row_type(result).filter(|_| result.is_record()));
    Ok(Routine { args, parameters, result, row_type, ..function.declared_call() })
}

impl<'c> Binder<'c> {
    /// Returns the catalog in which the objects of stored definitions are looked up. Expressions that read only one row
    /// are bound with an empty catalog, so their routines come from the same source as their types.
    pub(crate) fn stored_catalog(&self) -> &'c Catalog {
        let context = self.context;
        let is_empty = context.catalog.database_oid() == 0;
        is_empty.then(|| Catalog::of_types(&context.eval)).flatten().unwrap_or(&context.catalog)
    }

    /// Returns the user-defined routines that a name can refer to, or `None` if the name refers only to built-in
    /// functions.
    pub(crate) fn user_functions(&self, name: &ast::QualifiedName) -> Option<VisibleFunctions<'c>> {
        let catalog: &'c Catalog = &self.context.catalog;
        let catalog = match (name.oid(), self.stored_catalog().written_schema(name)) {
            (Some(_), _) => self.stored_catalog(),
            (None, Ok(Some("pg_catalog"))) => return None,
            (None, Ok(None)) if !catalog.has_routine_named(&name.name) => return None,
            (None, _) => catalog,
        };
        let visible = catalog.functions_of_call(name, self.context.search_path);
        self.context.eval.functions_were_read(visible.functions.first().map_or(&name.name, |found| &found.name));
        (!visible.functions.is_empty() || visible.builtins_at.is_none()).then_some(visible)
    }

    /// A call as messages show it.
    pub(crate) fn call_text(&self, call: &ast::Call, types: &[DataType]) -> String {
        let shown = |(at, data_type): (usize, &DataType)| match call.args.get(at).and_then(|arg| arg.name.as_ref()) {
            Some(name) => format!("{} => {}", name.name, data_type.name(&self.context.eval)),
            None => data_type.name(&self.context.eval),
        };
        format!("{}({})", call.name.0.dotted(), types.iter().enumerate().map(shown).collect::<Vec<_>>().join(", "))
    }

    /// Chooses the user-defined routine for a call. Returns `None` if the built-in functions should be tried instead.
    /// Fails with 42883 if nothing matches, and with 42725 if the call is ambiguous.
    pub(crate) fn choose_routine(
        &mut self,
        call: &ast::Call,
        visible: &VisibleFunctions<'c>,
        types: &[DataType],
        is_procedure: bool,
    ) -> Result<Option<Candidate<'c>>> {
        check_names(call)?;
        self.look_into_schema_of(&call.name.0)?;
        let name = call.name.0.name.as_str();
        let is_positional = is_positional(call);
        let fitting = visible.functions.iter().enumerate().filter_map(|(at, function)| {
            let candidate = Candidate::new(function, call, types.len(), is_procedure)?;
            Some((at, candidate.declared_types(), candidate))
        });
        let mut fitting: Vec<Fitting<'c>> = fitting.collect();
        // Selection takes a domain for its base type, so an exact match must exclude its likes.
        let first_exact = fitting.iter().find(|(_, declared, _)| is_exact(declared, types)).map(|(at, ..)| *at);
        let precedence = (!is_procedure).then(|| self.precedence(call, visible, types, &fitting, first_exact));
        let builtins_at = match precedence.flatten() {
            Some(Precedence::Builtin) => return Ok(None),
            Some(Precedence::Routine) => None,
            None => visible.builtins_at.filter(|_| is_positional),
        };
        if first_exact.is_some() {
            fitting.retain(|(_, declared, _)| is_exact(declared, types));
        }
        let mut overloads = Overloads::new(name).naming(&self.context.eval).casting(self.implicit_casts());
        let mut offered: Vec<(Vec<DataType>, Candidate<'c>)> = Vec::new();
        for (at, declared, candidate) in &fitting {
            let rivals = |other: &Candidate<'_>| other.function.schema == candidate.function.schema && !other.spreads;
            if candidate.spreads && fitting.iter().any(|(_, same, other)| same == declared && rivals(other)) {
                continue;
            }
            if builtins_at.is_some_and(|builtins| builtins <= *at) {
                overloads.push_builtins();
            }
            overloads.push(&Arc::new(Routine { args: declared.clone(), ..candidate.function.declared_call() }));
            offered.push((declared.clone(), candidate.clone()));
        }
        if builtins_at.is_some() {
            overloads.push_builtins();
        }
        let state = match overloads.choose(types) {
            Ok(None) => return Ok(None),
            Ok(Some(routine)) => {
                let mut same = offered.into_iter().filter(|(declared, _)| *declared == routine.args);
                let (_, chosen) =
                    same.next().ok_or_else(|| SqlError::internal("the chosen routine is not among the candidates"))?;
                if !same.any(|(_, other)| other.function.schema == chosen.function.schema) {
                    return Ok(Some(chosen));
                }
                SqlState::AMBIGUOUS_FUNCTION
            }
            Err(error) => error.state(),
        };
        // Syntax and casts are called like functions, too.
        let may_be_builtin = visible.builtins_at.is_some() && (is_positional || is_builtin_name(name));
        if state == SqlState::UNDEFINED_FUNCTION && may_be_builtin && !is_procedure && !call.name.0.is_qualified() {
            return Ok(None);
        }
        let kind = if is_procedure { "procedure" } else { "function" };
        let text = self.call_text(call, types);
        let (problem, hint) = match state == SqlState::AMBIGUOUS_FUNCTION {
            true => ("is not unique", format!("Could not choose a best candidate {kind}.")),
            false => ("does not exist", format!("No {kind} matches the given name and argument types.")),
        };
        let hint = format!("{hint} You might need to add explicit type casts.");
        Err(SqlError::new(state, format!("{kind} {text} {problem}")).with_hint(hint))
    }

    /// Returns the schema of a name, if one is written. Fails with 0A000 for a name in another database.
    pub(crate) fn written_schema<'n>(&self, name: &'n ast::QualifiedName) -> Result<Option<&'n str>> {
        self.stored_catalog().written_schema(name).map_err(|error| self.place(error, name.pos))
    }

    /// Checks the database of the relation in `database.schema.relation.column` or `database.schema.relation.*`.
    pub(crate) fn require_own_database(&self, relation: &[ast::Ident]) -> Result<()> {
        let [database, schema, name] = relation else { return Ok(()) };
        let qualifiers = vec![database.name.clone(), schema.name.clone()];
        self.written_schema(&ast::QualifiedName::at(qualifiers, name.name.clone(), database.pos)).map(drop)
    }

    /// Requires the right to use the schema that qualifies the name of a function or an operator, even a built-in one. A missing
    /// schema is reported when the name is resolved.
    pub(crate) fn look_into_existing_schema(&mut self, name: &ast::QualifiedName) -> Result<()> {
        let exists = self.written_schema(name)?.is_some_and(|schema| self.context.catalog.schema_oid(schema).is_some());
        if exists && !self.in_stored() { self.look_into_schema_of(name) } else { Ok(()) }
    }

    /// Requires the schema that qualifies a name, and the right to use it.
    pub(crate) fn look_into_schema_of(&mut self, name: &ast::QualifiedName) -> Result<()> {
        let Some(schema) = self.written_schema(name)?.filter(|schema| *schema != "pg_temp") else {
            return Ok(());
        };
        let missing = || SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"));
        let oid = self.context.catalog.schema_oid(schema).ok_or_else(missing)?;
        self.accesses.look_into(oid);
        let definer = self.recorder.as_ref().map(|recorder| recorder.role());
        definer.map_or(Ok(()), |role| self.context.catalog.require_schema_privilege(role, oid, Privilege::Usage))
    }

    /// The call of the chosen routine, and the value of each of its input parameters.
    pub(crate) fn routine_arguments(
        &mut self,
        call: &ast::Call,
        chosen: &Candidate<'_>,
        args: Vec<Scalar>,
    ) -> Result<(Routine, Vec<Scalar>)> {
        let function = chosen.function;
        self.record_routine(call.name.0.pos, function.oid);
        let mut slots = chosen.slots.clone();
        let mut declared = chosen.declared_types();
        let mut args = args;
        for (at, parameter) in function.parameters.iter().enumerate().filter(|(at, _)| !chosen.slots.contains(at)) {
            let Some(default) = &parameter.default else { continue };
            args.push(self.parameter_default(default, parameter.data_type)?);
            slots.push(at);
            declared.push(parameter.data_type);
        }
        let given: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
        let types =
            Polymorphic::bind(&declared, &given, self.context.eval.types_for_ranges(&given)).ok_or_else(|| {
                SqlError::new(SqlState::DATATYPE_MISMATCH, "arguments declared \"anyelement\" are not all alike")
            })?;
        let routine = resolved_call(function, &types, self.stored_catalog())?;
        self.depends_on_type(routine.result);
        let mut values: Vec<Vec<Scalar>> = vec![Vec::new(); function.parameters.len()];
        for ((arg, slot), declared) in args.into_iter().zip(slots).zip(declared) {
            let arg = self.coerce(arg, types.resolve(declared)?, Context::Implicit)?;
            values[slot].push(settled_row(self, arg)?);
        }
        let mut inputs = Vec::with_capacity(routine.args.len());
        for ((parameter, mut elements), data_type) in function.parameters.iter().zip(values).zip(&routine.parameters) {
            if chosen.is_spread(parameter) {
                inputs.push(Scalar::ArrayLiteral { elements, data_type: *data_type });
            } else if parameter.mode.is_input() {
                inputs.extend(elements.pop());
            }
        }
        Ok((routine, inputs))
    }

    fn parameter_default(&mut self, default: &Definition, data_type: DataType) -> Result<Scalar> {
        let expr = default.expression(None)?;
        let namespace = Namespace::default();
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent: None, level: &level, clause: Clause::Default };
        self.in_definition(default, |binder| {
            let value = binder.expr(&expr, &scope)?;
            if data_type.base.is_polymorphic() {
                Ok(value)
            } else {
                binder.coerce(value, data_type, Context::Assignment)
            }
        })
    }

    /// Fails with 42809 unless the chosen routine is of a kind that this call may invoke.
    pub(crate) fn require_routine_kind(
        &self,
        call: &ast::Call,
        types: &[DataType],
        kind: RoutineKind,
        is_procedure: bool,
    ) -> Result<()> {
        let (problem, hint) = match (kind == RoutineKind::Procedure, is_procedure) {
            (true, false) => ("is a procedure", "To call a procedure, use CALL."),
            (false, true) => ("is not a procedure", "To call a function, use SELECT."),
            _ => return Ok(()),
        };
        let message = format!("{} {problem}", self.call_text(call, types));
        Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_hint(hint))
    }
}
