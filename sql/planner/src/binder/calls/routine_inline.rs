//! Inlining of functions in SQL. A body that is one expression replaces its call, and a query that returns a set becomes a
//! subquery in FROM. The planner then sees through the call, and the columnar engine can run it.
//!
//! An inlined body keeps the collation of its call (`binder/collation/inlined.rs`). It also keeps the rights of the call: its tables are
//! read with the privileges and policies of the current role, even in a view or a policy, and the plan requires EXECUTE.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::security::acl::PUBLIC_ROLE;
use alluvium_catalog::{Access, Dependent, Function, Language};
use alluvium_syntax::ast::{self, Dml, Expr, ExprKind, Ident, Origin, QueryBody, Select, Statement};
use alluvium_syntax::{Visitor, VisitorMut, Walk};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::Volatility;
use alluvium_types::functions::strings::collation::is_collatable;
use alluvium_types::{BaseType, DataType};

use super::routine_call::{BoundCall, argument_name};
use crate::binder::collation::unmarked_argument;
use crate::binder::definition::argument_fields::select_fields;
use crate::binder::expressions::coerce::relabel;
use crate::binder::names::{Clause, Level, Namespace, Scope};
use crate::binder::{Binder, fold_cast};
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};

/// The maximum number of calls that are inlined in one statement. Without this limit, functions that call each other
/// several times could expand exponentially.
pub(crate) const MAX_INLINED_CALLS: usize = 256;

/// Replaces `$n` by the name that [`Namespace::of_arguments`] gives it.
struct NumberedArguments;

impl VisitorMut for NumberedArguments {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let ExprKind::Parameter(number) = expr.kind {
            expr.kind = Expr::column(Ident::new(argument_name(number as usize))).kind;
        }
        Ok(())
    }
}

/// A syntax tree visitor that stops at the first subquery.
struct NoSubquery;

impl Visitor for NoSubquery {
    fn query(&mut self, _: &ast::Query) -> Result<()> {
        Err(SqlError::internal("a subquery"))
    }
}

/// The expression of `SELECT expression` without any other clause or a subquery.
fn only_expression(query: &ast::Query) -> Option<&Expr> {
    let QueryBody::Select(select) = &query.body else { return None };
    let bare = Select { targets: select.targets.clone(), ..Select::default() };
    let [target] = select.targets.as_slice() else { return None };
    let is_bare = query.is_bare() && **select == bare;
    (is_bare && target.expr.walk(&mut NoSubquery).is_ok()).then_some(&target.expr)
}

/// Whether an expression is NULL whenever a column that it reads is.
fn is_strict(scalar: &Scalar) -> bool {
    !scalar.any(&|part| match part {
        Scalar::Call { function, .. } => !function.is_strict(),
        Scalar::Literal { .. } | Scalar::Column { .. } | Scalar::Cast { .. } | Scalar::Not(_) => false,
        _ => true,
    })
}

/// Whether an argument may be evaluated any number of times.
fn may_repeat(arg: &Scalar) -> bool {
    !arg.is_volatile() && arg.size() <= Scalar::MAX_COPIED_SIZE && !arg.has_subquery()
}

/// Whether an argument calls a user-defined function, which may cost more than inlining saves.
fn calls_routine(arg: &Scalar) -> bool {
    arg.any(&|part| matches!(part, Scalar::Call { function, .. } if !function.is_builtin()))
}

/// Whether an argument may have a collation other than the default. A constant has that of its type, which is "C" for `name`.
fn may_have_own_collation(arg: &Scalar) -> bool {
    let is_plain_constant = matches!(arg, Scalar::Literal { data_type: DataType::TEXT, .. });
    is_collatable(arg.data_type()) && !is_plain_constant
}

/// Removes the conversions from `varchar` to `text` of the operands of a node that takes either type. The same node has none
/// where it is written, so an index on `lower(name)` would not match otherwise.
fn drop_relabeling(node: &mut Scalar) {
    let unwrap = |operand: &mut Scalar| {
        let operand = unmarked_argument(operand);
        if let Scalar::Cast { expr, to: DataType::TEXT, explicit: false } = operand
            && matches!(expr.data_type(), DataType { base: BaseType::Varchar | BaseType::Text, array: false, .. })
        {
            *operand = std::mem::replace(&mut **expr, Scalar::bool(false));
        }
    };
    let is_marker = crate::binder::collation::is_marker(node);
    match node {
        Scalar::Call { function, args, .. } if !function.is_typed() && !is_marker => {
            let texts = args.iter_mut().zip(function.args()).filter(|(_, declared)| **declared == DataType::TEXT);
            texts.for_each(|(arg, _)| unwrap(arg));
        }
        Scalar::InList { expr, .. } | Scalar::IsNull { expr, .. } => unwrap(expr),
        _ => {}
    }
}

/// Returns whether the body of a function keeps its meaning when it replaces the call.
fn is_transparent(function: &Function) -> bool {
    function.language == Language::Sql && !function.security_definer && function.settings.is_empty()
}

/// Returns whether an expression gives the same result for the same column values in every session.
fn is_immutable(scalar: &Scalar) -> bool {
    !scalar.any(&|part| match part {
        Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => !function.may_be_stored(),
        Scalar::Cast { expr, to, .. } => !alluvium_types::cast::is_immutable(expr.data_type(), *to),
        other => matches!(other, Scalar::Subquery(_) | Scalar::Parameter { .. }),
    })
}

impl Binder<'_> {
    /// Whether a function that is not declared IMMUTABLE stands for an immutable expression. PostgreSQL judges a definition after
    /// inlining, so it accepts such a function in an index or a generated column.
    pub(crate) fn has_immutable_body(&self, call: &BoundCall<'_>) -> bool {
        let BoundCall { function, routine, .. } = call;
        if function.volatility == Volatility::Immutable
            || function.returns_set
            || routine.result.is_record()
            || !is_transparent(function)
            || self.inlining.is_in_body()
        {
            return false;
        }
        let Some(query) = self.only_query(function) else { return false };
        let Some(expr) = only_expression(&query) else { return false };
        // A binder of its own, so that a definition records nothing of the body.
        let mut binder = Binder::new(self.context);
        binder.inlining.calls_left = 1;
        let ids: Vec<ColumnId> = routine.args.iter().map(|arg| binder.columns.add(*arg, "argument")).collect();
        let stand_ins: Vec<Scalar> = ids.iter().map(|id| binder.columns.scalar(*id)).collect();
        let body = binder.in_body(function, stand_ins.into_iter(), |binder, scope| {
            let value = binder.in_statement(&query.origin, |binder| binder.expr(expr, scope))?;
            binder.as_result(value, routine.result)
        });
        body.is_some_and(|body| is_immutable(&body) && (!function.strict || is_strict(&body)))
    }

    /// Whether the body of a function is being bound.
    pub(crate) fn is_inlining(&self) -> bool {
        !self.inlining.functions.is_empty()
    }

    /// The only query of a function that may be inlined.
    fn inlinable_query(&self, function: &Function) -> Option<Box<ast::Query>> {
        let catalog = &self.context.catalog;
        let role = || self.context.eval.caller().map(|session| session.current_role());
        // The call itself refuses a body to which this setting would give another meaning.
        let is_nonconforming = || {
            let setting = self.context.eval.caller().and_then(|session| session.setting("standard_conforming_strings"));
            setting.is_ok_and(|value| value == "off")
        };
        // An index matches the call, and not what it stands for.
        let is_candidate = self.inlining.calls_left > 0
            && is_transparent(function)
            && !(function.source.contains('\\') && is_nonconforming())
            && !self.inlining.functions.contains(&function.oid)
            && (catalog.may_execute(PUBLIC_ROLE, function)
                || role().is_ok_and(|role| catalog.may_execute(role, function)))
            && !catalog.dependents_on_object(function.oid).iter().any(|user| matches!(user, Dependent::Index(..)));
        if is_candidate { self.only_query(function) } else { None }
    }

    /// The body of a function in SQL, if it is one query.
    fn only_query(&self, function: &Function) -> Option<Box<ast::Query>> {
        let catalog = self.stored_catalog();
        let mut query = match function.body.as_ref().map(|body| body.statements()) {
            Some([only]) if let Ok(Dml::Query(query)) = only.statement(catalog) => query,
            Some(_) => return None,
            None => match <[_; 1]>::try_from(alluvium_syntax::parse(&function.source).ok()?).ok()? {
                [ast::ParsedStatement { ast: Statement::Dml(mut statement), .. }] => {
                    select_fields(&mut statement, function).ok()?;
                    let Dml::Query(query) = statement else { return None };
                    query
                }
                _ => return None,
            },
        };
        query.walk_mut(&mut NumberedArguments).ok().map(|()| query)
    }

    /// Binds a part of a function's body, which sees nothing of the statement but the arguments. A body that does not bind is not
    /// inlined: the call reports the error, if it is ever made.
    fn in_body<T>(
        &mut self,
        function: &Function,
        args: impl Iterator<Item = Scalar>,
        bind: impl FnOnce(&mut Self, &Scope<'_>) -> Result<T>,
    ) -> Option<T> {
        let namespace = Namespace::of_arguments(function, args);
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent: None, level: &level, clause: Clause::Check };
        let outside = (self.has_source, self.at_top_level, std::mem::take(&mut self.ctes));
        self.has_source = false;
        self.at_top_level = false;
        self.inlining.calls_left -= 1;
        self.inlining.functions.push(function.oid);
        // The names in a body that is a string are resolved now, also where a stored definition calls it.
        let was_stored = function.body.is_none().then(|| self.accesses.replace_stored(false));
        let bound = self.with_origin(Origin::Written, |binder| bind(binder, &scope));
        if let Some(was_stored) = was_stored {
            self.accesses.replace_stored(was_stored);
        }
        self.inlining.functions.pop();
        (self.has_source, self.at_top_level, self.ctes) = outside;
        bound.ok()
    }

    /// Converts the value of a function body to the declared result type. As in PostgreSQL, this conversion is not part
    /// of a bound body, so it may use any cast.
    fn as_result(&mut self, value: Scalar, to: DataType) -> Result<Scalar> {
        let value = self.settle(value)?;
        let value = self.coerce(value, to, Context::Assignment)?;
        Ok(if value.data_type() == to { value } else { relabel(value, to) })
    }

    /// Makes the plan require EXECUTE on an inlined function. A role can lose that privilege with a membership, which leaves its
    /// plans valid.
    fn require_execute(&mut self, function: &Function) {
        if !self.context.catalog.may_execute(PUBLIC_ROLE, function) {
            self.accesses.add(Access::Routine(function.oid));
        }
    }

    /// The expression that a call of a scalar function stands for.
    pub(crate) fn inline_expression(&mut self, call: &BoundCall<'_>) -> Option<Scalar> {
        let BoundCall { function, routine, args } = call;
        if routine.result.is_record() || routine.result == DataType::VOID {
            return None;
        }
        let query = self.inlinable_query(function)?;
        let expr = only_expression(&query)?;
        let ids: Vec<ColumnId> =
            routine.args.iter().map(|data_type| self.columns.add(*data_type, "argument")).collect();
        let stand_ins: Vec<Scalar> = ids.iter().map(|id| self.columns.scalar(*id)).collect();
        let mut body = self.in_body(function, stand_ins.into_iter(), |binder, scope| {
            let value = binder.in_statement(&query.origin, |binder| binder.expr(expr, scope))?;
            binder.as_result(value, routine.result)
        })?;
        let mut read = Vec::new();
        body.for_each_column(&mut |id| read.push(id));
        let keeps_meaning = |(id, arg): (&ColumnId, &Scalar)| match read.iter().filter(|found| *found == id).count() {
            // An argument that is left out could not contribute its collation to the call.
            0 if self.has_collations && may_have_own_collation(arg) => false,
            0 => !function.strict && !arg.is_volatile(),
            1 => true,
            _ => may_repeat(arg) && !calls_routine(arg),
        };
        let is_as_declared = (function.volatility == Volatility::Volatile || !body.is_volatile())
            && (!function.strict || is_strict(&body));
        if !is_as_declared || !ids.iter().zip(args).all(keeps_meaning) || !body.stays_shallow_with(args.iter()) {
            return None;
        }
        let eval = &self.context.eval;
        body.rewrite(&mut |part| {
            drop_relabeling(part);
            *part = match std::mem::replace(part, Scalar::bool(false)) {
                Scalar::Column { id, data_type } => match ids.iter().position(|known| *known == id) {
                    Some(at) if args[at].data_type().same_type(data_type) => {
                        self.inlined_argument(args[at].clone(), function.oid)
                    }
                    Some(at) => self.inlined_argument(relabel(args[at].clone(), data_type), function.oid),
                    None => Scalar::Column { id, data_type },
                },
                other => fold_cast(self.fold_call(other), eval),
            };
        });
        self.require_execute(function);
        let body = if body.data_type() == routine.result { body } else { relabel(body, routine.result) };
        Some(self.inlined_body(body, function.oid, &routine.args))
    }

    /// The subquery that a call in FROM stands for, with columns of these types.
    pub(crate) fn inline_set(
        &mut self,
        call: &BoundCall<'_>,
        columns: &[(String, DataType)],
    ) -> Option<(Rel, Vec<(String, Scalar)>)> {
        let BoundCall { function, args, .. } = call;
        let is_candidate = function.returns_set
            && !function.strict
            && function.volatility != Volatility::Volatile
            && args.iter().all(|arg| may_repeat(arg) && (arg.is_stable_constant() || !calls_routine(arg)));
        let query = is_candidate.then(|| self.inlinable_query(function)).flatten()?;
        let wrote = std::mem::take(&mut self.writes);
        // The parameters of a body in standard SQL have the collations of their types.
        let sources = if function.body.is_some() { &[] } else { args.as_slice() };
        let parameters: Vec<Scalar> = args
            .iter()
            .map(|arg| {
                // The body would call the routine for each of its rows.
                let value = if calls_routine(arg) { self.evaluated_once(arg.clone(), "argument") } else { arg.clone() };
                self.collated_as(value, sources)
            })
            .collect();
        let first_column = self.columns.infos.len();
        // The body runs with the rights of the current role, and not with those of a view's owner.
        let caller = self.accesses.enter_definition(None);
        let inlined = self.in_body(function, parameters.into_iter(), |binder, scope| {
            let query = binder.derived_table(&query, Some(scope))?;
            if binder.writes || query.output.len() != columns.len() {
                return Err(SqlError::internal("the function's query cannot be inlined"));
            }
            let mut computed = Vec::new();
            let mut listed = Vec::new();
            let declared = binder.context.catalog.field_collations(call.routine.result).unwrap_or_default();
            for (at, (output, (name, data_type))) in query.output.iter().zip(columns).enumerate() {
                let mut value = binder.columns.scalar(output.id);
                if value.data_type() != *data_type {
                    value = binder.as_result(value, *data_type)?;
                }
                // The fields of a row have the collations of their declarations, and a single value has that of the call.
                value = match declared.get(at) {
                    Some((_, Some(collation))) => binder.with_collation(value, *collation, false),
                    _ => binder.collated_as(value, if call.routine.result.is_record() { &[] } else { args }),
                };
                if !matches!(value, Scalar::Column { .. }) {
                    let id = binder.columns.add(*data_type, name);
                    computed.push((id, value));
                    value = binder.columns.scalar(id);
                }
                listed.push((name.clone(), value));
            }
            Ok((query.rel.mapped(computed), listed))
        });
        self.writes = wrote;
        self.accesses.leave_view(caller);
        self.inlining.columns.push(first_column..self.columns.infos.len());
        inlined.inspect(|_| self.require_execute(function))
    }
}

/// The state of inlining in one statement.
#[derive(Default)]
pub(crate) struct Inlining {
    /// The number of calls that may still be inlined. It is zero in a definition and in an expression outside a
    /// statement, because both outlive the current version of a function.
    pub calls_left: usize,
    /// The functions whose bodies are being bound.
    functions: Vec<alluvium_catalog::Oid>,
    /// The columns of the body of each set-returning function that has been bound.
    columns: Vec<std::ops::Range<ColumnId>>,
}

impl Inlining {
    /// Whether a column belongs to the body of an inlined set-returning function.
    pub fn has_column(&self, id: ColumnId) -> bool {
        self.columns.iter().any(|body| body.contains(&id))
    }

    /// Whether the body of a function is being bound.
    pub fn is_in_body(&self) -> bool {
        !self.functions.is_empty()
    }
}
