//! Function calls: scalar functions and aggregates.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Function, ParameterMode, RoutineKind};
use alluvium_syntax::ast::{self, Expr, OrderBy};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::extensions::{extension_of_function, postgis};
use alluvium_types::functions::framework::variadic::{spread_function, variadic_function};
use alluvium_types::functions::system::replication::{returns_one_row, takes_variadic_array};
use alluvium_types::functions::{FunctionKind, Intrinsic, Overloads};
use alluvium_types::{BaseType, Category, DataType};

use super::builtin_form::BuiltinForm;
use super::resolve;
use super::routine_call::Meaning;
use crate::binder::Binder;
use crate::binder::names::{Clause, Scope};
use crate::binder::queries::{group, order};
use crate::logical::rel::{Rel, SetCall};
use crate::logical::scalar::{Aggregate, ColumnId, Order, Scalar, Subquery, SubqueryKind};

/// The parts of a call.
pub(crate) struct Call<'a> {
    pub name: &'a str,
    /// The position of the name.
    pub pos: ast::Pos,
    pub overloads: Overloads<'a>,
    /// The arguments, in the order of the signature. The value of WITHIN GROUP comes last.
    pub args: &'a [&'a Expr],
    pub distinct: bool,
    pub order_by: &'a [OrderBy],
    pub star: bool,
    pub filter: Option<&'a Expr>,
    /// The syntax tree of the call. It is set only if a VARIADIC aggregate has the called name.
    pub variadic: Option<&'a ast::Call>,
}

/// Returns whether an argument is a parameter of type void. JDBC's `{? = call f(?)}` sends such a parameter as a
/// placeholder for the result.
pub(crate) fn is_void(arg: &Scalar) -> bool {
    matches!(arg, Scalar::Parameter { data_type, .. } if data_type.base == BaseType::Void)
}

fn is_variadic_aggregate(function: &Function) -> bool {
    function.kind == RoutineKind::Aggregate && function.inputs().any(|input| input.mode == ParameterMode::Variadic)
}

impl Binder<'_> {
    pub(crate) fn function(&mut self, function: &ast::Call, scope: &Scope<'_>) -> Result<Scalar> {
        let pos = function.name.0.pos;
        let place = |binder: &Self, error| binder.place(error, pos);
        let name = &function.name.0.name;
        self.look_into_existing_schema(&function.name.0)?;
        self.refuse_absent(name).map_err(|error| place(self, error))?;
        let mut overloads = Overloads::builtin(name).naming(&self.context.eval).casting(self.implicit_casts());
        let mut bound = None;
        if extension_of_function(name).is_some() && !self.overloads(&function.name.0).has_builtins() {
            overloads = Overloads::new(name).naming(&self.context.eval);
        }
        let mut variadic = None;
        if let Some(visible) = self.user_functions(&function.name.0) {
            let meaning = match function.over.is_some() || function.within_group {
                // Only built-in aggregates are of ordered sets.
                true if function.within_group => Ok(Meaning::Builtin(None)),
                true => Ok(Meaning::Aggregate(Vec::new())),
                false => self.resolve_call(function, &visible, scope),
            };
            let written: Vec<&Expr> = function.args.iter().map(|arg| &arg.value).collect();
            match meaning.map_err(|error| self.place_call(error, &written, pos))? {
                Meaning::Routine(call) => return self.routine_value(call, scope).map_err(|error| place(self, error)),
                Meaning::Builtin(args) => bound = args,
                Meaning::Aggregate(args) => {
                    overloads = self.overloads(&function.name.0);
                    bound = Some(args).filter(|args| !args.is_empty());
                    variadic = visible.functions.iter().any(|found| is_variadic_aggregate(found)).then_some(function);
                }
            }
        }
        let without_keyword = variadic.map(|written| ast::Call { variadic: false, ..written.clone() });
        let function = without_keyword.as_ref().unwrap_or(function);
        if function.variadic && function.over.is_none() && !takes_variadic_array(name, function.args.len()) {
            return self.variadic_call(function, scope).map_err(|error| place(self, error));
        }
        if function.within_group
            && overloads.has_builtins()
            && let Some(rank) = super::hypothetical::Rank::named(name)
        {
            self.note_call_of(name);
            return self.hypothetical_rank(rank, function, scope).map_err(|error| place(self, error));
        }
        let args = self.call_arguments(function).map_err(|error| place(self, error))?;
        let ast::Call { distinct, star, ref order_by, .. } = *function;
        let filter = function.filter.as_ref();
        let call = Call { name, pos, overloads, args: &args, distinct, order_by, star, filter, variadic };
        if let Some(over) = &function.over {
            return self.window_call(&call, over, scope).map_err(|error| place(self, error));
        }
        let mut is_aggregate = call.overloads.has(FunctionKind::Aggregate);
        // The types of the arguments decide between an aggregate and a function of the same name, such as ST_Collect.
        if is_aggregate && !call.overloads.has_routines() && call.overloads.has(FunctionKind::Scalar) {
            let args = bound.map_or_else(|| self.args(call.args, scope), Ok)?;
            let types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
            is_aggregate = call.overloads.aggregate(&types).is_ok() || call.overloads.function(&types).is_err();
            bound = Some(args);
        }
        if is_aggregate {
            return self.aggregate(&call, bound, scope).map_err(|error| place(self, error));
        }
        if let Some(BuiltinForm::Window(..)) = BuiltinForm::of(name, &call.overloads) {
            let error = SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("window function {} requires an OVER clause", call.name),
            );
            return Err(place(self, error));
        }
        require_plain_call(function).map_err(|error| place(self, error))?;
        let bound = bound.map_or_else(|| self.args(call.args, scope), Ok)?;
        self.plain_call(&call, bound, function.variadic, scope).map_err(|error| self.place_call(error, call.args, pos))
    }

    /// Fails with 0A000 if the database has the extension `postgis`, and the name is that of a function that only PostGIS has.
    pub(crate) fn refuse_absent(&self, name: &str) -> Result<()> {
        let catalog = &self.context.catalog;
        let may_be_absent = catalog.extension_named(postgis::EXTENSION.name).is_some()
            && extension_of_function(name).is_none()
            && !catalog.has_routine_named(name)
            && [FunctionKind::Scalar, FunctionKind::Aggregate].iter().all(|kind| !Overloads::builtin(name).has(*kind));
        if may_be_absent { postgis::refuse_absent(name) } else { Ok(()) }
    }

    /// Binds a call of a built-in function whose last argument is `VARIADIC array`.
    fn variadic_call(&mut self, function: &ast::Call, scope: &Scope<'_>) -> Result<Scalar> {
        require_plain_call(function)?;
        let name = &function.name.0;
        let mut args = self.args(&super::named_args::positional(&name.name, &function.args)?, scope)?;
        let is_visible = self.written_schema(name)?.is_none_or(|schema| schema == "pg_catalog");
        let Some(called) =
            variadic_function(&name.name).filter(|called| is_visible && called.args().len() == args.len())
        else {
            let types: Vec<String> = args.iter().map(|arg| arg.data_type().name(&self.context.eval)).collect();
            let message = format!("function {}({}) does not exist", name.dotted(), types.join(", "));
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
        };
        self.note_call(called);
        let last = args.len() - 1;
        let declared = called.args();
        if declared[last].base == BaseType::Any && !args[last].data_type().array {
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "VARIADIC argument must be an array"));
        }
        let mut coerced =
            vec![Scalar::Literal { value: alluvium_types::Datum::text(&name.name), data_type: DataType::TEXT }];
        for (at, (arg, to)) in args.drain(..).zip(declared).enumerate() {
            coerced.push(match to.base {
                BaseType::Any => self.settle(arg)?,
                _ => self.coerce(arg, if at == last { to.to_array() } else { *to }, Context::Implicit)?,
            });
        }
        Ok(self.fold_call(Scalar::Call {
            function: spread_function(called),
            args: coerced,
            data_type: called.signature().result,
        }))
    }

    /// Validates the name and the clauses of a call, and returns its arguments in the order of the signature.
    pub(crate) fn call_arguments<'a>(&self, function: &'a ast::Call) -> Result<Vec<&'a Expr>> {
        let name = &function.name.0;
        self.refuse_absent(&name.name)?;
        let overloads = self.overloads(name);
        if self.written_schema(name)?.is_some() && !overloads.has_builtins() && !overloads.has_routines() {
            return Err(SqlError::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("function {} does not exist", name.dotted()),
            ));
        }
        if function.variadic && !takes_variadic_array(&name.name, function.args.len()) {
            return Err(SqlError::unsupported("VARIADIC in a call in FROM or of a window function"));
        }
        let mut args = super::named_args::positional(&name.name, &function.args)?;
        let ordered_set = matches!(BuiltinForm::of(&name.name, &overloads), Some(BuiltinForm::OrderedSet))
            && (function.within_group || !overloads.has_routines());
        if ordered_set || function.within_group {
            args.push(within_group(&name.name, ordered_set, function)?);
        }
        Ok(args)
    }

    /// Binds the arguments of a call.
    pub(crate) fn args(&mut self, args: &[&Expr], scope: &Scope<'_>) -> Result<Vec<Scalar>> {
        let mut bound = Vec::with_capacity(args.len());
        for arg in args {
            bound.push(self.expr(arg, scope)?);
        }
        bound.retain(|arg| !is_void(arg));
        Ok(bound)
    }

    /// Resolves a call whose arguments are already bound. The name may refer to a scalar function, a set-returning
    /// function or a function-style cast.
    fn plain_call(&mut self, call: &Call<'_>, args: Vec<Scalar>, variadic: bool, scope: &Scope<'_>) -> Result<Scalar> {
        let name = call.name;
        let types = resolve::argument_types(name, &args, variadic);
        // A type's name with an untyped literal is a cast, whatever functions have that name. So is a string type's with an
        // untyped parameter.
        if let [arg] = args.as_slice()
            && arg.data_type().is_unknown()
            && !call.overloads.has_routines()
            && let Some(to) = self.type_of_call(name)
            && (matches!(arg, Scalar::Literal { .. }) || to.category() == Category::String)
        {
            return self.coerce(arg.clone(), to, Context::Explicit);
        }
        if let Some(resolved) = resolve::table_function(&call.overloads, &types)? {
            let is_value = matches!(scope.clause, Clause::Select | Clause::Where) && returns_one_row(name);
            if !is_value && (!scope.clause.allows_sets() || scope.level.in_aggregate.get()) {
                return Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    format!("set-returning functions are not allowed in {}", scope.clause.name()),
                ));
            }
            let coerced = self.table_arguments(&resolved, args)?;
            let row_type = resolved.row_type();
            let column = match resolved.columns.as_slice() {
                [single] => self.columns.add(*single, name),
                _ => self.columns.add_row(&row_type, name),
            };
            let set = SetCall { column, function: resolved.function, args: coerced, row_type };
            if !is_value {
                return Ok(self.add_set(set, scope));
            }
            return Ok(Scalar::Subquery(Box::new(Subquery {
                kind: SubqueryKind::Scalar,
                query: Rel::ProjectSet { input: Box::new(Rel::unit()), sets: vec![set] },
                output: vec![column],
                data_type: DataType::RECORD,
                is_subplan: true,
            })));
        }
        self.has_collations |= name == "pg_collation_for";
        match call.overloads.function(&types) {
            // An untyped literal is reported as such, not as the text that other functions take it for.
            Ok(resolved)
                if resolved.function.intrinsic() == Some(Intrinsic::TypeOf)
                    && matches!(args.as_slice(), [Scalar::Literal { .. }]) =>
            {
                self.note_call(&resolved.function);
                Ok(Scalar::Call { function: resolved.function, args, data_type: resolved.result })
            }
            // An index on `geography(shape)` must serve a search for `shape::geography`, and the other way round.
            Ok(resolved)
                if let [arg] = args.as_slice()
                    && postgis::is_cast_function(name)
                    && resolved.function.is_builtin()
                    && arg.data_type().same_type(resolved.function.args()[0]) =>
            {
                self.coerce(arg.clone(), resolved.result, Context::Explicit)
            }
            Ok(resolved) => self.call(resolved, args),
            Err(error) => {
                // `int4('1')`, `text(x)`: a type's name called with one argument is a cast.
                if let [arg] = args.as_slice()
                    && !arg.data_type().is_record()
                    && let Some(to) = self.type_of_call(name)
                    && (arg.data_type().is_unknown()
                        || alluvium_types::cast::can_cast(arg.data_type(), to, Context::Explicit))
                {
                    return self.coerce(arg.clone(), to, Context::Explicit);
                }
                Err(error)
            }
        }
    }

    /// Returns the target type if a one-argument call of this name can be a function-style cast.
    pub(super) fn type_of_call(&self, name: &str) -> Option<DataType> {
        let exists = |found: &DataType| self.context.catalog.schema_of_builtin(found.extension()).is_some();
        DataType::from_name(name).ok().filter(|found| found.modifier < 0 && (self.in_stored() || exists(found)))
    }

    /// Registers a set-returning call and returns its column. An ORDER BY or GROUP BY key reuses an equal call in the
    /// select list.
    pub(crate) fn add_set(&self, set: SetCall, scope: &Scope<'_>) -> Scalar {
        let mut sets = scope.level.sets.borrow_mut();
        let is_same = |other: &&SetCall| {
            other.function == set.function
                && other.args.len() == set.args.len()
                && other.args.iter().zip(&set.args).all(|(left, right)| left.same_key(right))
        };
        if scope.clause != Clause::Select
            && let Some(earlier) = sets.iter().find(is_same)
        {
            return self.columns.scalar(earlier.column);
        }
        let column = set.column;
        sets.push(set);
        self.columns.scalar(column)
    }

    /// Builds a call of the named built-in function on bound arguments, for syntax that is equivalent to a call.
    pub(crate) fn named(&mut self, name: &str, args: Vec<Scalar>) -> Result<Scalar> {
        let types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
        let resolved = Overloads::builtin(name).naming(&self.context.eval).function(&types)?;
        self.call(resolved, args)
    }

    /// Binds an aggregate call, whose result is a column of the query level's aggregation. `bound` holds the arguments
    /// if they are already bound.
    fn aggregate(&mut self, call: &Call<'_>, bound: Option<Vec<Scalar>>, scope: &Scope<'_>) -> Result<Scalar> {
        bound.iter().flatten().try_for_each(|arg| require_plain_argument(arg, scope))?;
        let nested = scope.level.in_aggregate.replace(true);
        let aggregate = self.aggregate_parts(call, bound, scope);
        scope.level.in_aggregate.set(nested);
        self.add_aggregate(aggregate?, call.name, scope)
    }

    /// The arguments of an aggregate, with those of a VARIADIC parameter as one array.
    pub(crate) fn packed_arguments(&mut self, call: &Call<'_>, args: Vec<Scalar>) -> Result<Vec<Scalar>> {
        let Some((written, visible)) = call.variadic.and_then(|own| Some((own, self.user_functions(&own.name.0)?)))
        else {
            return Ok(args);
        };
        let types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
        match self.choose_routine(written, &visible, &types, false)? {
            Some(chosen) if is_variadic_aggregate(chosen.function) => {
                Ok(self.routine_arguments(written, &chosen, args)?.1)
            }
            _ => Ok(args),
        }
    }

    /// Adds an aggregate to the query level that it belongs to, and returns its result column.
    pub(crate) fn add_aggregate(&mut self, aggregate: Aggregate, name: &str, scope: &Scope<'_>) -> Result<Scalar> {
        let mut columns = Vec::new();
        aggregate.for_each_scalar(&mut |scalar| scalar.for_each_column(&mut |id| columns.push(id)));
        // The arguments before WITHIN GROUP are visited first. They are not aggregated, so they do not choose the level.
        let mut direct_columns = 0;
        group::direct_args(&aggregate).iter().for_each(|arg| arg.for_each_column(&mut |_| direct_columns += 1));
        let (direct, aggregated) = columns.split_at(direct_columns);
        let owner = owner_of(aggregated, scope);
        let scopes = std::iter::successors(Some(scope), |inner| inner.parent);
        let mut below_owner = scopes.take_while(|inner| !std::ptr::eq(inner.level, owner.level));
        if below_owner.any(|inner| direct.iter().any(|id| inner.namespace.owns(*id))) {
            let message = "outer-level aggregate cannot contain a lower-level variable in its direct arguments";
            return Err(SqlError::new(SqlState::GROUPING_ERROR, message));
        }
        // One of the same level within its arguments or its FILTER, found from a subquery.
        let holds_aggregate = owner.level.aggregates.borrow().iter().any(|(id, _)| columns.contains(id))
            || owner.level.groupings.borrow().iter().any(|(id, _)| columns.contains(id));
        if owner.level.in_aggregate.get() || holds_aggregate {
            return Err(SqlError::new(SqlState::GROUPING_ERROR, "aggregate function calls cannot be nested"));
        }
        if !owner.clause.allows_aggregates() {
            return Err(SqlError::new(
                SqlState::GROUPING_ERROR,
                format!("aggregate functions are not allowed in {}", owner.clause.name()),
            ));
        }
        let mut aggregates = owner.level.aggregates.borrow_mut();
        if let Some((id, _)) = aggregates.iter().find(|(_, present)| present.same(&aggregate)) {
            return Ok(self.columns.scalar(*id));
        }
        let id: ColumnId = self.columns.add(aggregate.data_type, name);
        aggregates.push((id, aggregate));
        Ok(self.columns.scalar(id))
    }

    fn aggregate_parts(&mut self, call: &Call<'_>, bound: Option<Vec<Scalar>>, scope: &Scope<'_>) -> Result<Aggregate> {
        let args = bound.map_or_else(|| self.args(call.args, scope), Ok)?;
        let args = self.packed_arguments(call, args)?;
        if call.star && call.overloads.aggregate(&[]).is_err() {
            return Err(SqlError::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("function {}() does not exist", call.name),
            ));
        }
        if args.is_empty() && !call.star {
            return Err(missing_star(call.name));
        }
        let types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
        let resolved = self.typed_aggregate(call.overloads.aggregate(&types)?, &types, call.pos)?;
        let mut coerced = Vec::with_capacity(args.len());
        for (position, arg) in args.into_iter().enumerate() {
            let to = resolved.args.get(position).copied().unwrap_or(arg.data_type());
            let arg = self.coerce(arg, to, Context::Implicit)?;
            if call.distinct {
                order::require_equality(arg.data_type(), &self.context.eval)?;
            }
            coerced.push(self.settle(arg)?);
        }
        let filter = match call.filter {
            Some(filter) => Some(self.condition(filter, &scope.in_clause(Clause::Filter), "FILTER")?),
            None => None,
        };
        let mut order_by: Vec<Order> = Vec::with_capacity(call.order_by.len());
        for item in call.order_by {
            let scalar = self.expr(&item.expr, scope)?;
            let scalar = self.settle(scalar)?;
            if call.distinct && !coerced.iter().any(|arg| arg.same(&scalar)) {
                return Err(SqlError::new(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list",
                ));
            }
            order_by.push(self.order_key(scalar, item)?);
        }
        Ok(Aggregate {
            function: resolved.function,
            args: coerced,
            distinct: call.distinct,
            filter,
            order_by,
            data_type: resolved.result,
        })
    }
}

/// Returns error 42809 for the call of an aggregate with neither arguments nor `*`.
pub(super) fn missing_star(name: &str) -> SqlError {
    let message = format!("{name}(*) must be used to call a parameterless aggregate function");
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
}

/// Fails with 42809 if the call of a non-aggregate function has clauses that only aggregates accept.
pub(crate) fn require_plain_call(call: &ast::Call) -> Result<()> {
    let name = &call.name.0.name;
    let clause = match call {
        _ if call.star => format!("{name}(*)"),
        _ if call.distinct => "DISTINCT".to_owned(),
        _ if !call.order_by.is_empty() => "ORDER BY".to_owned(),
        _ if call.filter.is_some() => "FILTER".to_owned(),
        _ => return Ok(()),
    };
    let message = format!("{clause} specified, but {name} is not an aggregate function");
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// Refuses window and set-returning calls in an argument that was bound before its call was known to be an aggregate.
fn require_plain_argument(arg: &Scalar, scope: &Scope<'_>) -> Result<()> {
    let reads = |column: ColumnId| arg.any(&|part| matches!(part, Scalar::Column { id, .. } if *id == column));
    if scope.level.windows.borrow().iter().any(|(column, _)| reads(*column)) {
        let message = "aggregate function calls cannot contain window function calls";
        return Err(SqlError::new(SqlState::GROUPING_ERROR, message));
    }
    if scope.level.sets.borrow().iter().any(|set| reads(set.column)) {
        let message = "aggregate function calls cannot contain set-returning function calls";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(())
}

/// Binds a conditional expression. Set-returning calls in it are refused, because they would run unconditionally.
pub(crate) fn without_sets<T>(construct: &str, scope: &Scope<'_>, bind: impl FnOnce() -> Result<T>) -> Result<T> {
    let before = scope.level.sets.borrow().len();
    let bound = bind()?;
    if scope.level.sets.borrow().len() == before {
        return Ok(bound);
    }
    let message = format!("set-returning functions are not allowed in {construct}");
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_hint("You might be able to move the set-returning function into a LATERAL FROM item."))
}

/// The value that an ordered-set aggregate orders by. Refuses what Postgres refuses.
fn within_group<'a>(name: &str, ordered_set: bool, function: &'a ast::Call) -> Result<&'a Expr> {
    let wrong = |message: String| Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    match function.order_by.as_slice() {
        _ if !function.within_group => wrong(format!("WITHIN GROUP is required for ordered-set aggregate {name}")),
        _ if ordered_set && function.over.is_some() => Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "OVER is not supported for ordered-set aggregate ".to_owned() + name,
        )),
        [key] if ordered_set => Ok(&key.expr),
        _ if ordered_set => {
            Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("{name} takes one ORDER BY, in WITHIN GROUP")))
        }
        _ if Overloads::builtin(name).has(FunctionKind::Aggregate) => {
            wrong(format!("{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP"))
        }
        _ => Err(SqlError::unsupported(format!("{name} WITHIN GROUP"))),
    }
}

/// Returns the query level that an aggregate or GROUPING call belongs to. This is the innermost level whose columns the
/// call reads, or else the level where the call is written.
pub(crate) fn owner_of<'s>(columns: &[ColumnId], scope: &'s Scope<'s>) -> Scope<'s> {
    let mut level = Some(scope);
    while let Some(candidate) = level {
        if columns.iter().any(|id| candidate.namespace.owns(*id)) {
            return *candidate;
        }
        level = candidate.parent;
    }
    *scope
}
