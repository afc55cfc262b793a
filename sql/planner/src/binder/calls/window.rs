//! Window function calls.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{self, Ident, Over, Window};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::FunctionKind;
use alluvium_types::{BaseType, DataType};

use super::builtin_form::BuiltinForm;
use super::call::Call;
use crate::binder::Binder;
use crate::binder::names::{Clause, Level, Scope};
use crate::binder::queries::order;
use crate::logical::rel::{WindowCall, WindowFunction};
use crate::logical::scalar::{Order, Scalar};
use crate::plan::{FrameBound, FrameUnits, WindowFrame, WindowFunction as Plain};

impl Binder<'_> {
    /// Registers the named windows of a WINDOW clause.
    pub(crate) fn define_windows(&mut self, named: &[(Ident, Window)], level: &Level) -> Result<()> {
        for (Ident { name, .. }, definition) in named {
            if level.window_definitions.borrow().iter().any(|(known, _)| known == name) {
                let error = SqlError::new(SqlState::WINDOWING_ERROR, format!("window \"{name}\" is already defined"));
                return Err(self.place(error, definition.pos));
            }
            let window = based(level, definition.clone()).map_err(|error| self.place(error, definition.pos))?;
            level.window_definitions.borrow_mut().push((name.clone(), window));
        }
        Ok(())
    }

    pub(crate) fn window_call(&mut self, call: &Call<'_>, over: &Over, scope: &Scope<'_>) -> Result<Scalar> {
        if !scope.clause.allows_windows() {
            return Err(SqlError::new(
                SqlState::WINDOWING_ERROR,
                format!("window functions are not allowed in {}", scope.clause.name()),
            ));
        }
        if scope.level.in_window.get() {
            return Err(SqlError::new(SqlState::WINDOWING_ERROR, "window function calls cannot be nested"));
        }
        if scope.level.in_aggregate.get() {
            let message = "aggregate function calls cannot contain window function calls";
            return Err(SqlError::new(SqlState::GROUPING_ERROR, message));
        }
        if call.distinct {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "DISTINCT is not implemented for window functions",
            ));
        }
        let window = match over {
            Over::Window(window) => {
                based(scope.level, Window::clone(window)).map_err(|error| self.place(error, window.pos))?
            }
            Over::Named(name) => find_window(scope.level, name).map_err(|error| self.place(error, name.pos))?,
        };
        scope.level.in_window.set(true);
        let bound = self.window_parts(call, &window, scope);
        scope.level.in_window.set(false);
        let bound = bound?;
        if let Some((id, _)) = scope.level.windows.borrow().iter().find(|(_, present)| present.same(&bound)) {
            return Ok(self.columns.scalar(*id));
        }
        let id = self.columns.add(bound.data_type, call.name);
        scope.level.windows.borrow_mut().push((id, bound));
        Ok(self.columns.scalar(id))
    }

    fn window_parts(&mut self, call: &Call<'_>, spec: &Window, scope: &Scope<'_>) -> Result<WindowCall> {
        let mut partition_by = Vec::with_capacity(spec.partition_by.len());
        for expr in &spec.partition_by {
            let scalar = self.expr(expr, scope)?;
            order::require_equality(scalar.data_type(), &self.context.eval)?;
            partition_by.push(self.settle(scalar)?);
        }
        let mut order_by: Vec<Order> = Vec::with_capacity(spec.order_by.len());
        for item in &spec.order_by {
            let scalar = self.expr(&item.expr, scope)?;
            let scalar = self.settle(scalar)?;
            order_by.push(self.order_key(scalar, item)?);
        }
        let frame = self.frame(spec, &order_by, scope)?;
        let window =
            |function, args, data_type| WindowCall { function, args, partition_by, order_by, frame, data_type };
        // The arguments may hold aggregates of the level: sum(sum(x)) OVER ().
        let args = self.args(call.args, scope)?;
        let args = self.packed_arguments(call, args)?;
        let types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
        if let Some(BuiltinForm::Window(plain, result)) = BuiltinForm::of(call.name, &call.overloads)
            && !(call.overloads.has_routines() && call.overloads.aggregate(&types).is_ok())
        {
            if call.filter.is_some() {
                return Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "FILTER is not implemented for non-aggregate window functions",
                ));
            }
            self.note_call_of(call.name);
            let (args, result) = self.window_args(call.name, &plain, args, result)?;
            return Ok(window(WindowFunction::Plain(plain), args, result));
        }
        if !call.overloads.has(FunctionKind::Aggregate) {
            return Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("OVER specified, but {} is not a window function nor an aggregate function", call.name),
            ));
        }
        if !call.order_by.is_empty() {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "aggregate ORDER BY is not implemented for window functions",
            ));
        }
        let resolved = self.typed_aggregate(call.overloads.aggregate(&types)?, &types, call.pos)?;
        if args.is_empty() && !call.star {
            return Err(super::call::missing_star(call.name));
        }
        let mut coerced = Vec::with_capacity(args.len());
        for (position, arg) in args.into_iter().enumerate() {
            let to = resolved.args.get(position).copied().unwrap_or(arg.data_type());
            coerced.push(self.coerce(arg, to, Context::Implicit)?);
        }
        let filter = match call.filter {
            Some(filter) => Some(self.condition(filter, &scope.in_clause(Clause::Filter), "FILTER")?),
            None => None,
        };
        let aggregate = crate::logical::scalar::Aggregate {
            function: resolved.function,
            args: coerced,
            distinct: false,
            filter,
            order_by: Vec::new(),
            data_type: resolved.result,
        };
        Ok(window(WindowFunction::Aggregate(aggregate), Vec::new(), resolved.result))
    }

    /// Checks and coerces the arguments of a non-aggregate window function. If `result` is `None`, the function returns
    /// the type of its argument.
    fn window_args(
        &mut self,
        name: &str,
        function: &Plain,
        args: Vec<Scalar>,
        result: Option<DataType>,
    ) -> Result<(Vec<Scalar>, DataType)> {
        let accepted = match function {
            Plain::Ntile | Plain::FirstValue | Plain::LastValue => 1..=1,
            Plain::Lag | Plain::Lead => 1..=3,
            Plain::NthValue => 2..=2,
            _ => 0..=0,
        };
        if !accepted.contains(&args.len()) {
            let types: Vec<String> = args.iter().map(|arg| arg.data_type().name(&self.context.eval)).collect();
            return Err(SqlError::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("function {name}({}) does not exist", types.join(", ")),
            )
            .with_hint(
                "No function matches the given name and argument types. You might need to add explicit type casts.",
            ));
        }
        let mut args = args;
        if matches!(function, Plain::Ntile) {
            let buckets = args.remove(0);
            args.push(self.coerce(buckets, DataType::INT4, Context::Implicit)?);
        } else if !args.is_empty() {
            if matches!(function, Plain::Lag | Plain::Lead) && args.len() == 3 {
                let default = args.pop().expect("three arguments");
                let value = args.remove(0);
                let (mut pair, _) = self.unify(vec![value, default], "CASE")?;
                let default = pair.pop().expect("two values");
                args.insert(0, pair.pop().expect("two values"));
                args.push(default);
            }
            let value = args.remove(0);
            args.insert(0, self.settle(value)?);
            if args.len() > 1 {
                let offset = args.remove(1);
                args.insert(1, self.coerce(offset, DataType::INT4, Context::Implicit)?);
            }
        }
        // The default of lag and lead need not obey the rules of a domain, nor a length or a precision.
        let of_value = || if args.len() == 3 { args[0].data_type().bare() } else { args[0].data_type() };
        let data_type = result.unwrap_or_else(of_value);
        Ok((args, data_type))
    }
}

/// Whether an expression reads a column or a computed value of the query level of `scope`. Those of outer queries are constant for it.
fn reads_own_level(scalar: &Scalar, scope: &Scope<'_>) -> bool {
    let mut columns = Vec::new();
    let level = scope.level;
    crate::binder::queries::group::columns_read(scalar, false, &mut columns);
    columns.iter().any(|(id, _)| {
        scope.namespace.owns(*id)
            || level.aggregates.borrow().iter().any(|(own, _)| own == id)
            || level.groupings.borrow().iter().any(|(own, _)| own == id)
            || level.sets.borrow().iter().any(|set| set.column == *id)
    })
}

/// A window by its name.
fn find_window(level: &Level, Ident { name, .. }: &Ident) -> Result<Window> {
    let definitions = level.window_definitions.borrow();
    let found = definitions.iter().find(|(defined, _)| defined == name).map(|(_, window)| window.clone());
    found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("window \"{name}\" does not exist")))
}

/// Completes a window definition with the clauses of the existing window that it names, if any.
fn based(level: &Level, mut spec: Window) -> Result<Window> {
    let Some(name) = spec.base.take() else { return Ok(spec) };
    let base = find_window(level, &name)?;
    let refuse = |what: &str| {
        let message = format!("cannot {what} of window \"{}\"", name.name);
        Err(SqlError::new(SqlState::WINDOWING_ERROR, message))
    };
    if !spec.partition_by.is_empty() {
        return refuse("override PARTITION BY clause");
    }
    if !spec.order_by.is_empty() && !base.order_by.is_empty() {
        return refuse("override ORDER BY clause");
    }
    if base.frame.is_some() {
        let message = format!("cannot copy window \"{}\" because it has a frame clause", name.name);
        return Err(SqlError::new(SqlState::WINDOWING_ERROR, message));
    }
    let order_by = if spec.order_by.is_empty() { base.order_by } else { spec.order_by };
    Ok(Window { partition_by: base.partition_by, order_by, ..spec })
}

/// Returns the type in which a RANGE offset is applied to the sort key, and the type of the offset.
fn range_types(key: DataType) -> Option<(DataType, DataType)> {
    if key.array {
        return None;
    }
    Some(match key.base {
        // No sum leaves the range of numeric.
        BaseType::Int2 | BaseType::Int4 | BaseType::Int8 | BaseType::Numeric => (DataType::NUMERIC, DataType::NUMERIC),
        BaseType::Float4 | BaseType::Float8 => (DataType::FLOAT8, DataType::FLOAT8),
        BaseType::Date | BaseType::Timestamp => (DataType::TIMESTAMP, DataType::INTERVAL),
        BaseType::Timestamptz | BaseType::Time | BaseType::Timetz | BaseType::Interval => {
            (key.bare(), DataType::INTERVAL)
        }
        _ => return None,
    })
}

impl Binder<'_> {
    fn frame(&mut self, spec: &Window, order_by: &[Order], scope: &Scope<'_>) -> Result<WindowFrame<Scalar>> {
        let default = if order_by.is_empty() { WindowFrame::whole() } else { WindowFrame::to_current() };
        let Some(frame) = &spec.frame else { return Ok(default) };
        use alluvium_syntax::ast::FrameBound::{
            CurrentRow, Following, Preceding, UnboundedFollowing, UnboundedPreceding,
        };
        let start = &frame.start;
        let end = &frame.end;
        let moves = |bound: &ast::FrameBound| matches!(bound, Preceding(_) | Following(_));
        let range = frame.units == ast::FrameUnits::Range && (moves(start) || moves(end));
        let refused = match frame.units {
            ast::FrameUnits::Groups if order_by.is_empty() => Some("GROUPS mode requires an ORDER BY clause"),
            ast::FrameUnits::Range if range && order_by.len() != 1 => {
                Some("RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column")
            }
            _ => None,
        };
        if let Some(message) = refused {
            return Err(SqlError::new(SqlState::WINDOWING_ERROR, message));
        }
        let (units, word) = match frame.units {
            ast::FrameUnits::Rows => (FrameUnits::Rows, "ROWS"),
            ast::FrameUnits::Range => (FrameUnits::Range, "RANGE"),
            ast::FrameUnits::Groups => (FrameUnits::Groups, "GROUPS"),
        };
        let mut key = None;
        let mut offset_type = DataType::INT8;
        if range {
            let by = &order_by[0].expr;
            let Some((key_type, offset)) = range_types(by.data_type()) else {
                let message = format!(
                    "RANGE with offset PRECEDING/FOLLOWING is not supported for column type {}",
                    by.data_type().name(&self.context.eval)
                );
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            };
            offset_type = offset;
            key = Some((self.coerce(by.clone(), key_type, Context::Explicit)?, order_by[0].descending));
        }
        let bound = |binder: &mut Self, bound: &ast::FrameBound| -> Result<FrameBound<Scalar>> {
            let (offset, preceding) = match bound {
                CurrentRow => return Ok(FrameBound::CurrentRow),
                UnboundedPreceding | UnboundedFollowing => return Ok(FrameBound::Unbounded),
                Preceding(offset) => (offset, true),
                Following(offset) => (offset, false),
            };
            let given = binder.expr(offset, scope)?;
            if reads_own_level(&given, scope) {
                let message = format!("argument of {word} must not contain variables");
                let error = SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message);
                return Err(binder.place(error, offset.start()));
            }
            let given_type = given.data_type();
            let offset = match range {
                false => binder.coerce(given, offset_type, Context::Assignment)?,
                true => binder.try_coerce(given, offset_type, Context::Implicit)?.ok_or_else(|| {
                    let eval = &binder.context.eval;
                    let message = format!(
                        "RANGE with offset PRECEDING/FOLLOWING is not supported for column type {} and offset type {}",
                        order_by[0].expr.data_type().name(eval),
                        given_type.name(eval)
                    );
                    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                })?,
            };
            let edge = match &key {
                None => None,
                Some((key, descending)) => {
                    let operator = if preceding == *descending { "+" } else { "-" };
                    Some(binder.operator(super::overloads::Operator::builtin(operator), key.clone(), offset.clone())?)
                }
            };
            Ok(FrameBound::Offset { offset, preceding, edge })
        };
        let start = bound(self, start)?;
        let end = bound(self, end)?;
        Ok(WindowFrame { units, start, end, exclude: frame.exclusion, key: key.map(|(key, _)| key) })
    }
}
