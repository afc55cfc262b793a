//! Calls of user-defined routines: in expressions, in FROM, as operators and aggregates, and by CALL.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Function, Oid, RoutineKind, VisibleFunctions};
use alluvium_syntax::ast::{self, Alias, Dml, Expr, ExprKind, Pos, QueryBody, Select, Target};
use alluvium_types::functions::{
    AggregateRef, AggregateSteps, Builtin, FunctionRef, Polymorphic, Resolved, Routine, RoutineBody, Volatility,
};
use alluvium_types::{DataType, RowType};

use super::routine_choice::resolved_call;
use crate::binder::Binder;
use crate::binder::names::{Clause, Item, ItemColumns, Namespace, Scope};
use crate::logical::rel::{Rel, SetCall};
use crate::logical::scalar::Scalar;
use crate::plan::RowNames;

/// The query that evaluates the arguments of a CALL. Its only value is a call with [`RoutineBody::Procedure`].
pub fn procedure_query(call: &ast::Call) -> Dml {
    let pos = call.name.0.pos;
    let annotated = Expr::new(ExprKind::Call(Box::new(call.clone())), pos).annotated(ast::Annotation::ProcedureCall);
    let select = Select { targets: vec![Target { expr: Expr { pos, ..annotated }, alias: None }], ..Select::default() };
    Dml::Query(Box::new(ast::Query::new(QueryBody::Select(Box::new(select)), Pos::NONE)))
}

/// The result of resolving a call whose name matches a user-defined routine.
pub(crate) enum Meaning<T> {
    /// A user-defined function.
    Routine(T),
    /// A user-defined aggregate, with the bound arguments.
    Aggregate(Vec<Scalar>),
    /// A built-in function, with the bound arguments if they are positional.
    Builtin(Option<Vec<Scalar>>),
}

/// A user-defined function with the values of its input parameters.
pub(crate) struct BoundCall<'a> {
    pub function: &'a Arc<Function>,
    pub routine: Routine,
    pub args: Vec<Scalar>,
}

pub(crate) fn reference<F: Builtin>(routine: Routine) -> Result<FunctionRef<F>> {
    FunctionRef::routine(&Arc::new(routine))
        .ok_or_else(|| SqlError::internal("a call does not match the kind of its routine"))
}

/// Resolves the polymorphic types among the `declared` parameter types from the `given` argument types.
fn polymorphic(declared: &[DataType], given: &[DataType], catalog: &Catalog) -> Result<Polymorphic> {
    let mismatch = || SqlError::new(SqlState::DATATYPE_MISMATCH, "polymorphic arguments are not all alike");
    Polymorphic::bind(declared, given, Some(catalog)).ok_or_else(mismatch)
}

/// A scalar function, built in or user-defined, for arguments of these types.
pub fn scalar_function(catalog: &Catalog, oid: Oid, given: &[DataType]) -> Result<FunctionRef> {
    match catalog.function(oid) {
        Some(found) => {
            reference(resolved_call(found, &polymorphic(&found.argument_types(), given, catalog)?, catalog)?)
        }
        None => catalog.scalar_function(oid).ok_or_else(|| SqlError::internal(format!("function {oid} is missing"))),
    }
}

impl<'c> Binder<'c> {
    /// Binds the arguments of a call, and chooses the function.
    pub(crate) fn resolve_call(
        &mut self,
        call: &ast::Call,
        visible: &VisibleFunctions<'c>,
        scope: &Scope<'_>,
    ) -> Result<Meaning<BoundCall<'c>>> {
        let args = self.args(&call.args.iter().map(|arg| &arg.value).collect::<Vec<_>>(), scope)?;
        let types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
        let Some(chosen) = self.choose_routine(call, visible, &types, false)? else {
            return Ok(Meaning::Builtin(super::precedence::is_positional(call).then_some(args)));
        };
        self.require_routine_kind(call, &types, chosen.function.kind, false)?;
        if chosen.function.kind == RoutineKind::Aggregate {
            return Ok(Meaning::Aggregate(args));
        }
        super::call::require_plain_call(call)?;
        let (routine, args) = self.routine_arguments(call, &chosen, args)?;
        Ok(Meaning::Routine(BoundCall { function: chosen.function, routine, args }))
    }

    /// Binds a call of a user-defined function in an expression.
    pub(crate) fn routine_value(&mut self, call: BoundCall<'_>, scope: &Scope<'_>) -> Result<Scalar> {
        if let Some(inlined) = (!call.function.returns_set).then(|| self.inline_expression(&call)).flatten() {
            return Ok(inlined);
        }
        let is_immutable = self.has_immutable_body(&call);
        let BoundCall { function, mut routine, args } = call;
        if is_immutable {
            routine.volatility = Volatility::Immutable;
        }
        let data_type = routine.result;
        if !function.returns_set {
            return Ok(Scalar::Call { function: reference(routine)?, args, data_type });
        }
        if !scope.clause.allows_sets() || scope.level.in_aggregate.get() {
            let message = format!("set-returning functions are not allowed in {}", scope.clause.name());
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        routine.body = RoutineBody::Table { expands: false, in_select_list: true };
        let column = self.columns.add(data_type, &routine.name);
        self.columns.rows.extend(routine.row_type.clone().map(|row_type| (column, row_type)));
        let row_type = Arc::new(RowType::anonymous([data_type]));
        Ok(self.add_set(SetCall { column, function: reference(routine)?, args, row_type }, scope))
    }

    /// Returns the columns of a call in FROM, if the function returns rows. They come from the result type, or else
    /// from the query's column definition list.
    fn columns_in_from(&mut self, routine: &Routine, definitions: &[ast::TypedColumn]) -> Result<Option<Arc<RowType>>> {
        let is_anonymous = routine.result == DataType::RECORD;
        let message = match (&routine.row_type, definitions.is_empty()) {
            (None, true) if is_anonymous => "a column definition list is required for functions returning \"record\"",
            (known, true) => return Ok(known.clone()),
            (Some(_), false) if is_anonymous => {
                "a column definition list is redundant for a function with OUT parameters"
            }
            (Some(_), false) => "a column definition list is redundant for a function returning a named composite type",
            (None, false) if is_anonymous => {
                let columns = self.defined_columns(definitions)?.into_iter().map(|(name, of, _)| (name, of));
                return Ok(Some(Arc::new(RowType::new(None, columns.collect()))));
            }
            (None, false) => "a column definition list is only allowed for functions returning \"record\"",
        };
        Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
    }

    /// Binds a call of a user-defined function in FROM. `visible` is the name of the FROM entry.
    pub(crate) fn routine_in_from(
        &mut self,
        call: BoundCall<'_>,
        definitions: &[ast::TypedColumn],
        ordinality: bool,
        visible: String,
        alias: Option<&Alias>,
    ) -> Result<(Rel, Namespace)> {
        let BoundCall { function, routine, .. } = &call;
        let row_type = self.columns_in_from(routine, definitions)?;
        // A named row type is expanded afterwards, so that the entry's whole row keeps the type.
        let expands = routine.result == DataType::RECORD;
        let mut columns = match row_type.as_ref().filter(|_| expands) {
            Some(row_type) => row_type.columns.clone(),
            None => {
                let named = function.outputs().find(|output| !output.name.is_empty());
                vec![(named.map_or(&visible, |output| &output.name).clone(), routine.result)]
            }
        };
        let fields = row_type.as_ref().map_or(&columns, |row_type| &row_type.columns);
        // A domain over a row type has rules for the whole row.
        let may_inline = !ordinality && (row_type.is_none() || !routine.result.is_domain());
        if let Some((rel, fields)) = may_inline.then(|| self.inline_set(&call, fields)).flatten() {
            let mut names = self.listed(visible, None, fields, alias)?;
            names.items[0].is_value = row_type.is_none();
            names.items[0].row = row_type.filter(|_| !expands).map(|row_type| RowNames::new(routine.result, row_type));
            return Ok((rel, names));
        }
        let BoundCall { routine, args, .. } = call;
        columns.extend(ordinality.then(|| ("ordinality".to_owned(), DataType::INT8)));
        let ids: Vec<_> = columns.iter().map(|(name, data_type)| self.columns.add(*data_type, name)).collect();
        let columns = columns.into_iter().zip(&ids).map(|((name, _), id)| (name, self.columns.scalar(*id))).collect();
        let function =
            reference(Routine { body: RoutineBody::Table { expands, in_select_list: false }, row_type, ..routine })?;
        let rel = Rel::Function { function, args, ordinality, columns: ids, alias: visible.clone() };
        let (rel, mut names) = self.function_entry(rel, columns, ordinality, visible, alias)?;
        names.items[0].is_value &= !expands;
        Ok((rel, names))
    }

    /// Binds the procedure call that is the only output of [`procedure_query`].
    pub(crate) fn procedure_call(&mut self, call: &ast::Call, scope: &Scope<'_>) -> Result<Scalar> {
        let name = &call.name.0;
        let catalog: &'c Catalog = &self.context.catalog;
        let visible = catalog.visible_functions(self.written_schema(name)?, &name.name, self.context.search_path);
        self.context.eval.functions_were_read(&name.name);
        let written: Vec<&Expr> = call.args.iter().map(|arg| &arg.value).collect();
        let args = self.args(&written, &scope.in_clause(Clause::Call))?;
        if args.iter().any(Scalar::has_subquery) {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in CALL argument"));
        }
        let types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
        let chosen = self.choose_routine(call, &visible, &types, true)?;
        self.require_routine_kind(
            call,
            &types,
            chosen.as_ref().map_or(RoutineKind::Function, |it| it.function.kind),
            true,
        )?;
        let chosen = chosen.ok_or_else(|| SqlError::internal("a built-in function was resolved as a procedure"))?;
        super::call::require_plain_call(call)?;
        let (routine, args) = self.routine_arguments(call, &chosen, args)?;
        let outputs = chosen.function.parameters.iter().enumerate().filter(|(_, parameter)| parameter.mode.is_output());
        let outputs = outputs.map(|(at, _)| chosen.slots.iter().position(|slot| *slot == at)).collect();
        let function = reference(Routine { body: RoutineBody::Procedure { outputs }, ..routine })?;
        Ok(Scalar::Call { function, args, data_type: DataType::RECORD })
    }

    /// Specializes a user-defined operator for the operand types of one call.
    pub(crate) fn typed_operator(
        &self,
        resolved: Resolved<FunctionRef>,
        given: &[DataType],
    ) -> Result<Resolved<FunctionRef>> {
        let Some(declared) = resolved.function.as_routine() else { return Ok(resolved) };
        let catalog = self.stored_catalog();
        let types = polymorphic(&declared.args, given, catalog)?;
        let args: Vec<DataType> = declared.args.iter().map(|arg| types.resolve(*arg)).collect::<Result<_>>()?;
        let routine = match catalog.function(declared.oid) {
            Some(function) => {
                let typed =
                    resolved_call(function, &polymorphic(&function.argument_types(), &args, catalog)?, catalog)?;
                Routine { name: declared.name.clone(), operator: declared.operator, ..typed }
            }
            None => Routine { args: args.clone(), result: resolved.result, ..Routine::clone(declared) },
        };
        Ok(Resolved { args, result: routine.result, function: reference(routine)? })
    }

    /// Specializes a user-defined aggregate for the argument types of one call, and looks up its support functions.
    /// `pos` is the position of the aggregate's name.
    pub(crate) fn typed_aggregate(
        &mut self,
        resolved: Resolved<AggregateRef>,
        given: &[DataType],
        pos: Pos,
    ) -> Result<Resolved<AggregateRef>> {
        let catalog: &'c Catalog = &self.context.catalog;
        let Some(function) = resolved.function.as_routine().and_then(|routine| catalog.function(routine.oid)) else {
            self.note_call(&resolved.function);
            resolved.function.extension().into_iter().for_each(|extension| self.record_extension(pos, extension));
            return Ok(resolved);
        };
        let mode = &function
            .aggregate
            .as_ref()
            .ok_or_else(|| SqlError::internal("an aggregate has no support functions"))?
            .steps;
        self.record_routine(pos, function.oid);
        self.accesses.add(alluvium_catalog::Access::Routine(function.oid));
        let actual = polymorphic(&function.argument_types(), given, catalog)?;
        let routine = resolved_call(function, &actual, catalog)?;
        let types: Vec<DataType> =
            std::iter::once(actual.resolve(mode.state_type)?).chain(routine.args.clone()).collect();
        let eval = &self.context.eval;
        let steps = AggregateSteps {
            transition: scalar_function(catalog, mode.transition, &types)?,
            finish: mode.finish.map(|finish| scalar_function(catalog, finish, &types)).transpose()?,
            final_extra: mode.final_extra,
            initial: mode.initial.clone(),
            types,
        };
        let parts = || std::iter::once(&steps.transition).chain(&steps.finish);
        parts().for_each(|part| eval.functions_were_read(part.name()));
        let volatility = parts().map(FunctionRef::volatility).max().unwrap_or(Volatility::Volatile);
        let args = routine.args.clone();
        let result = routine.result;
        let routine = Routine { volatility, body: RoutineBody::Aggregate(Some(Arc::new(steps))), ..routine };
        Ok(Resolved { function: reference(routine)?, args, result })
    }
}

/// The name of the argument `$number` in [`Namespace::of_arguments`].
pub(crate) fn argument_name(number: usize) -> String {
    format!("${number}")
}

impl Namespace {
    /// The arguments of a routine, which its body sees like the columns of an outer query.
    pub(crate) fn of_arguments(function: &Function, values: impl Iterator<Item = Scalar>) -> Self {
        let mut columns = Vec::new();
        for (at, (input, value)) in function.inputs().zip(values).enumerate() {
            columns.extend((!input.name.is_empty()).then(|| (input.name.clone(), value.clone())));
            columns.push((argument_name(at + 1), value));
        }
        let columns = ItemColumns::Listed(columns.into());
        let item = Item { is_arguments: true, ..Item::new(function.name.clone(), None, columns, None) };
        Self { items: vec![item], merged: None }
    }
}
