//! Compilation of [`Expr`] to [`CompiledExpr`].

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Catalog;
use alluvium_planner::plan::{Expr, Node, Plan, SAMPLE_SEED, Subquery, SubqueryKind};
use alluvium_types::functions::framework::operand;
use alluvium_types::functions::strings::collation::SORT_KEY;
use alluvium_types::functions::{Builtin, FunctionRef, Intrinsic, MEMBER_POSITION, ROW_POSITION, Reach, Volatility};
use alluvium_types::{BaseType, DataType, Datum};

use super::{Compiler, Scope};
use crate::expr::{
    Arithmetic, CompiledExpr, CompiledSubqueryKind, ConstantList, IntegerTree, ListSource, Steps, SubqueryCode,
    keyed_text,
};

/// Lists of constants longer than this become hash sets.
const HASHED_LIST: usize = 8;

/// Returns whether an operand is a parameter, or an immutable cast of a parameter to a built-in type.
fn is_parameter(operand: &CompiledExpr) -> bool {
    match operand {
        CompiledExpr::Cast { inner, from, to, .. } => {
            to.custom == 0 && alluvium_types::cast::is_immutable(*from, *to) && is_parameter(inner)
        }
        other => matches!(other, CompiledExpr::Parameter(_)),
    }
}

impl Compiler {
    pub(super) fn expr(&mut self, expr: &Expr) -> Result<CompiledExpr> {
        alluvium_base::supervision::descend()?;
        self.note_type(expr.data_type());
        Ok(match expr {
            Expr::Literal { value, .. } => CompiledExpr::Literal(value.clone()),
            Expr::Column { index, .. } => CompiledExpr::Column(*index),
            Expr::Outer { depth, index, .. } => {
                self.note_outer(*depth, *index)?;
                CompiledExpr::Outer { depth: *depth, index: *index }
            }
            Expr::Parameter { index, .. } => CompiledExpr::Parameter(*index),
            Expr::Call { function, args, .. } => self.call(function, args)?,
            Expr::Cast { expr, to, explicit } => CompiledExpr::Cast {
                from: expr.data_type(),
                to: *to,
                explicit: *explicit,
                inner: self.boxed_expr(expr)?,
            },
            Expr::And(args) => CompiledExpr::And(self.exprs(args)?.into()),
            Expr::Or(args) => CompiledExpr::Or(self.exprs(args)?.into()),
            Expr::Not(inner) => CompiledExpr::Not(self.boxed_expr(inner)?),
            Expr::IsNull { expr, negated } => CompiledExpr::IsNull { inner: self.boxed_expr(expr)?, negated: *negated },
            Expr::BooleanTest { expr, value, negated } => {
                CompiledExpr::BooleanTest { inner: self.boxed_expr(expr)?, value: *value, negated: *negated }
            }
            Expr::Distinct { left, right, negated } => CompiledExpr::Distinct {
                left: Box::new(self.compared(left)?),
                right: Box::new(self.compared(right)?),
                negated: *negated,
            },
            Expr::Case { branches, otherwise, .. } => {
                let branch = |(condition, result): &(Expr, Expr)| Ok((self.expr(condition)?, self.expr(result)?));
                let branches = branches.iter().map(branch).collect::<Result<Vec<_>>>()?;
                let otherwise = otherwise.as_ref().map(|otherwise| self.boxed_expr(otherwise)).transpose()?;
                CompiledExpr::Case { branches: branches.into(), otherwise }
            }
            Expr::Coalesce { args, .. } => CompiledExpr::Coalesce(self.exprs(args)?.into()),
            Expr::Extremum { args, greatest, .. } => {
                CompiledExpr::Extremum { args: self.exprs(args)?.into(), greatest: *greatest }
            }
            Expr::InList { expr, list, negated } => self.in_list(expr, list, *negated)?,
            Expr::Quantified { expr, operator, array, all } => self.any_or_all(expr, operator, array, *all)?,
            Expr::ArrayLiteral { elements, data_type } => {
                let element_type = data_type.element().unwrap_or(*data_type);
                let nested = !element_type.array && elements.iter().any(|element| element.data_type().array);
                CompiledExpr::Array { elements: self.exprs(elements)?.into(), element_type, nested }
            }
            Expr::Subscript { array, indexes, .. } => {
                CompiledExpr::Subscript { array: self.boxed_expr(array)?, indexes: self.exprs(indexes)?.into() }
            }
            Expr::Record { fields, names } => {
                let row_type = alluvium_planner::plan::row_type(fields, names.as_deref());
                CompiledExpr::Record { fields: self.exprs(fields)?.into(), row_type }
            }
            Expr::Subquery(subquery) => self.subquery(subquery)?,
        })
    }

    /// Records that the plan may create values of a type, and so may run the checks of its domains.
    pub(super) fn note_type(&mut self, data_type: DataType) {
        if data_type.custom != 0 && !self.shape.has_hidden_routines {
            self.shape.has_hidden_routines =
                Catalog::of_types(&self.eval).is_some_and(|types| types.checks_may_call_routines(data_type));
        }
    }

    fn boxed_expr(&mut self, expr: &Expr) -> Result<Box<CompiledExpr>> {
        self.expr(expr).map(Box::new)
    }

    /// Records a reference to a column of an enclosing row. `depth` is relative to the current level.
    fn note_outer(&mut self, depth: usize, index: usize) -> Result<()> {
        let Some(target) = self.level.checked_sub(depth) else {
            return Err(SqlError::internal(format!(
                "outer column {index} is referenced at depth {depth}, but there are {} query levels",
                self.level
            )));
        };
        for scope in self.scopes.iter_mut().filter(|scope| target < scope.level) {
            scope.reads.insert((scope.level - target, index));
        }
        Ok(())
    }

    /// Records a function call. The result of a subquery that calls a volatile function is not cached.
    fn note_call<F: Builtin>(&mut self, function: &FunctionRef<F>) {
        // A built-in function that runs queries is like a routine: it reads through the calling statement, and may call any code.
        let runs_queries = !function.is_builtin() || function.reach() == Reach::Snapshot;
        if runs_queries || function.intrinsic() == Some(Intrinsic::Snapshot) {
            self.shape.routines = self.shape.routines.max(Some(function.volatility()));
            self.routine_calls += 1;
            self.shape.may_read_settings |= function.volatility() != Volatility::Immutable;
        }
        if function.volatility() == Volatility::Volatile {
            self.side_effects += 1;
            self.scopes.iter_mut().for_each(|scope| scope.unstable = true);
        }
    }

    /// Records that the plan calls an aggregate or a set-returning function, and returns the function.
    pub(super) fn called<F: Builtin>(&mut self, function: &FunctionRef<F>) -> FunctionRef<F> {
        self.note_call(function);
        function.clone()
    }

    fn call(&mut self, function: &FunctionRef, args: &[Expr]) -> Result<CompiledExpr> {
        // Few domains have checks that run code, and `note_type` finds those.
        if !function.is_domain_cast() {
            self.note_call(function);
        }
        // The binder may have given the call the type beneath the domain.
        if let [_, Expr::Literal { value: Datum::Oid(oid), .. }] = args
            && function.is_domain_cast()
        {
            self.shape.checks_domains = true;
            let domain = Catalog::of_types(&self.eval).and_then(|types| types.type_of_oid(*oid));
            domain.into_iter().for_each(|domain| self.note_type(domain));
        }
        self.shape.takes_locks |= function.uses_advisory_locks();
        self.shape.may_change_settings |= function.changes_settings();
        self.shape.may_read_settings |= function.reach() > Reach::Values && function.volatility() == Volatility::Stable;
        if operand::takes_slot(function)
            && let [Expr::Literal { value: Datum::Int4(slot), .. }, rest @ ..] = args
        {
            let slot = *slot as usize;
            return Ok(match rest {
                [value, body] => {
                    CompiledExpr::WithOperand { slot, value: self.boxed_expr(value)?, body: self.boxed_expr(body)? }
                }
                _ => CompiledExpr::Operand(slot),
            });
        }
        self.tids.reads_ctid |= function.is(&ROW_POSITION) || function.is(&MEMBER_POSITION);
        if let Some(comparison) = function.comparison()
            && let [left, right] = args
            && let Some((_, collator)) = keyed_text(left).or(keyed_text(right))
        {
            let left = self.compared_text(left)?;
            let right = self.compared_text(right)?;
            return Ok(CompiledExpr::CompareTexts { comparison, collator: collator.clone(), left, right });
        }
        // Any function of several values may compare them.
        let mut codes = if args.len() > 1 { self.all_compared(args) } else { self.exprs(args) }?;
        self.hoist_constants(&mut codes);
        if codes.len() == 2 {
            let types = (args[0].data_type(), args[1].data_type());
            if let Some(comparison) = function.comparison()
                && is_ordered_alike(types.0, types.1)
            {
                let right = Box::new(codes.pop().expect("two arguments"));
                let left = Box::new(codes.pop().expect("two arguments"));
                return Ok(CompiledExpr::Compare { comparison, left, right });
            }
            if let Some(operation) = Arithmetic::of(function)
                && let integers = IntegerTree::over(&codes[0], types.0, &codes[1], types.1)
                && (integers.is_some() || has_fast_arithmetic(types.0, types.1))
            {
                let right = Box::new(codes.pop().expect("two arguments"));
                let left = Box::new(codes.pop().expect("two arguments"));
                return Ok(CompiledExpr::Arithmetic { operation, integers, function: function.clone(), left, right });
            }
        }
        let types = if function.is_typed() { args.iter().map(Expr::data_type).collect() } else { Box::default() };
        let is_constant_routine = !function.is_builtin()
            && function.volatility() == Volatility::Immutable
            && codes
                .iter()
                .all(|code| matches!(code, CompiledExpr::Literal(_) | CompiledExpr::Once { is_stable: false, .. }));
        // The planner folds the sort key of a literal, but cannot fold that of a parameter.
        let is_constant_key = function.is(&SORT_KEY)
            && matches!(codes.as_slice(), [value, CompiledExpr::Literal(_)] if is_parameter(value));
        let is_constant = self.has_slots && (is_constant_routine || is_constant_key);
        let steps = Steps::for_call(function, &codes).map(Box::new);
        let prepared = steps.is_none().then(|| self.slot_to_prepare(function, &codes)).flatten();
        let call = CompiledExpr::Call { function: function.clone(), args: codes.into(), types, steps, prepared };
        // The planner may have copied a sampled scan, and all copies must find the same rows.
        if function.is(&SAMPLE_SEED)
            && let [Expr::Literal { value: Datum::Int8(clause), .. }] = args
        {
            let slot = *self.sample_seeds.entry(*clause).or_insert_with(|| {
                self.shape.constants += 1;
                self.shape.constants - 1
            });
            return Ok(CompiledExpr::Once { slot, is_stable: false, call: Box::new(call) });
        }
        if !is_constant {
            return Ok(call);
        }
        Ok(CompiledExpr::Once { slot: self.constant_slot(), is_stable: false, call: Box::new(call) })
    }

    /// Compiles a sort key as an operand of [`CompiledExpr::CompareTexts`], which needs only its text.
    fn compared_text(&mut self, key: &Expr) -> Result<Box<CompiledExpr>> {
        self.boxed_expr(keyed_text(key).map_or(key, |(text, _)| text))
    }

    fn in_list(&mut self, expr: &Expr, list: &[Expr], negated: bool) -> Result<CompiledExpr> {
        let inner = Box::new(self.compared(expr)?);
        if list.len() > HASHED_LIST && !self.checks_compared(expr.data_type()) {
            let constant = |item: &Expr| match item {
                Expr::Literal { value, .. } => Some(value.clone()),
                _ => None,
            };
            if let Some(values) = list.iter().map(constant).collect::<Option<Vec<Datum>>>() {
                return Ok(CompiledExpr::InConstants { inner, list: Box::new(ConstantList::new(values)), negated });
            }
        }
        let list_code = self.all_compared(list)?.into();
        if list.len() > HASHED_LIST && list.iter().all(|item| self.is_fixed(item)) && self.has_slots {
            return Ok(CompiledExpr::InOnce {
                inner,
                source: ListSource::Items(list_code),
                slot: self.list(),
                negated,
            });
        }
        Ok(CompiledExpr::InList { inner, list: list_code, negated })
    }

    fn any_or_all(&mut self, expr: &Expr, operator: &FunctionRef, array: &Expr, all: bool) -> Result<CompiledExpr> {
        let inner = Box::new(self.compared(expr)?);
        let array_code = Box::new(self.compared(array)?);
        self.note_call(operator);
        let listed = is_membership_test(operator, all);
        let alike = array.data_type().element().is_some_and(|element| is_ordered_alike(expr.data_type(), element));
        if listed && alike && self.is_fixed(array) && self.has_slots {
            let source = ListSource::Array(array_code);
            return Ok(CompiledExpr::InOnce { inner, source, slot: self.list(), negated: all });
        }
        let comparison = operator.comparison().filter(|_| alike);
        Ok(CompiledExpr::Quantified { inner, operator: operator.clone(), comparison, array: array_code, all })
    }

    /// Whether an expression has one value in the whole execution.
    pub(super) fn is_fixed(&self, expr: &Expr) -> bool {
        let here = match expr {
            Expr::Column { .. } => false,
            Expr::Outer { depth, index, .. } => {
                self.level.checked_sub(*depth).is_some_and(|level| self.fixed_operands.contains(&(level, *index)))
            }
            Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } => {
                function.volatility() != Volatility::Volatile
            }
            Expr::Subquery(subquery) => {
                let mut fixed = !subquery.correlated;
                // A recursive query's working table changes.
                subquery.plan.for_each_node(&mut |plan| fixed &= !matches!(plan.node, Node::CteScan { .. }));
                fixed
            }
            _ => true,
        };
        let mut below = true;
        expr.for_each_child(&mut |child| below = below && self.is_fixed(child));
        here && below
    }

    fn list(&mut self) -> usize {
        self.shape.lists += 1;
        self.shape.lists - 1
    }

    fn subquery(&mut self, subquery: &Subquery) -> Result<CompiledExpr> {
        let question = match &subquery.kind {
            SubqueryKind::Scalar => CompiledSubqueryKind::Scalar,
            SubqueryKind::Exists { negated } => CompiledSubqueryKind::Exists { negated: *negated },
            SubqueryKind::Array => {
                CompiledSubqueryKind::Array { element: subquery.data_type.element().unwrap_or(subquery.data_type) }
            }
            SubqueryKind::Quantified { left, operators, all } => self.quantified(left, operators, *all)?,
        };
        let mut code = self.asked(question, &subquery.plan, subquery.correlated)?;
        if let Some(hashed) = &subquery.hashed {
            let question = CompiledSubqueryKind::In { left: self.all_compared(&hashed.keys)?.into(), negated: false };
            let set = self.asked(question, &hashed.plan, false)?;
            if set.constant {
                code.hashed = Some((Box::new(set), hashed.after as usize));
            }
        }
        Ok(CompiledExpr::Subquery(Box::new(code)))
    }

    pub(super) fn asked(
        &mut self,
        question: CompiledSubqueryKind,
        plan: &Arc<Plan>,
        correlated: bool,
    ) -> Result<SubqueryCode> {
        // Copies of a subquery that is run once share its answer.
        let shared = if correlated { None } else { self.run_once.get(&Arc::as_ptr(plan)).copied() };
        let slot = shared.unwrap_or_else(|| {
            self.shape.subqueries += 1;
            self.shape.subqueries - 1
        });
        self.run_once.insert(Arc::as_ptr(plan), slot);
        self.scopes.push(Scope { level: self.level + 1, first_cte: self.shape.ctes, ..Scope::default() });
        let is_limited = matches!(question, CompiledSubqueryKind::Exists { .. });
        let is_compared = matches!(question, CompiledSubqueryKind::In { .. } | CompiledSubqueryKind::Quantified { .. });
        let compile = if is_compared { Self::compared_rows } else { Self::boxed };
        let node = self.limited(is_limited, |inner| inner.nested(|inner| compile(inner, plan)));
        let scope = self.scopes.pop().expect("pushed above");
        let node = node?;
        let constant = scope.is_constant();
        let reads = (!scope.unstable && !scope.changing_cte).then(|| scope.reads.into_iter().collect());
        Ok(SubqueryCode { slot, question, node, constant, reads, hashed: None })
    }

    fn quantified(&mut self, left: &[Expr], operators: &[FunctionRef], all: bool) -> Result<CompiledSubqueryKind> {
        operators.iter().for_each(|operator| self.note_call(operator));
        let by_order = left.iter().all(|expr| expr.data_type().base != BaseType::Json);
        if by_order && operators.iter().all(|operator| is_membership_test(operator, all)) {
            return Ok(CompiledSubqueryKind::In { left: self.all_compared(left)?.into(), negated: all });
        }
        match (left, operators) {
            ([left], [operator]) => {
                Ok(CompiledSubqueryKind::Quantified { left: self.compared(left)?, operator: operator.clone(), all })
            }
            _ => Err(SqlError::unsupported(format!(
                "operator {} between a row and a subquery",
                operators.first().map_or("?", FunctionRef::name)
            ))),
        }
    }
}

/// Whether ANY, or ALL, with an operator is IN or NOT IN.
fn is_membership_test(operator: &FunctionRef, all: bool) -> bool {
    operator.intrinsic() == Some(if all { Intrinsic::NOT_EQUAL } else { Intrinsic::EQUAL })
}

/// Whether values of the two types compare by [`crate::expr::compare`] as their operators do.
fn is_ordered_alike(left: DataType, right: DataType) -> bool {
    use BaseType::{
        Bool, Bpchar, Bytea, Date, Enum, Float4, Float8, Int2, Int4, Int8, Name, Numeric, Oid, Text, Time, Timestamp,
        Timestamptz, Uuid, Varchar,
    };
    if left.array || right.array {
        return false;
    }
    let integer = |base| matches!(base, Int2 | Int4 | Int8);
    let string = |base| matches!(base, Text | Varchar | Name);
    let float = |base| matches!(base, Float4 | Float8);
    let single = |base| {
        matches!(base, Bool | Bpchar | Bytea | Date | Enum | Numeric | Oid | Time | Timestamp | Timestamptz | Uuid)
    };
    let left = left.base;
    let right = right.base;
    integer(left) && integer(right)
        || string(left) && string(right)
        || float(left) && float(right)
        || single(left) && left == right
}

/// Whether [`Arithmetic`] has a fast path for the types.
fn has_fast_arithmetic(left: DataType, right: DataType) -> bool {
    let fast = matches!(left.base, BaseType::Int4 | BaseType::Int8 | BaseType::Float8);
    fast && left.base == right.base && !left.array && !right.array
}

/// The columns of the input row that an expression reads; `None` when a subquery may read any.
pub(super) fn columns_read(expr: &Expr) -> Option<Vec<usize>> {
    let mut columns = Vec::new();
    collect(expr, &mut columns).then_some(columns)
}

/// Collects the input columns that an expression reads. Returns false if the expression contains a subquery.
fn collect(expr: &Expr, columns: &mut Vec<usize>) -> bool {
    let mut all = |exprs: &[Expr]| exprs.iter().all(|expr| collect(expr, columns));
    match expr {
        Expr::Literal { .. } | Expr::Outer { .. } | Expr::Parameter { .. } => true,
        Expr::Column { index, .. } => {
            columns.push(*index);
            true
        }
        Expr::Call { args, .. } | Expr::Coalesce { args, .. } | Expr::Extremum { args, .. } => all(args),
        Expr::And(args) | Expr::Or(args) | Expr::Record { fields: args, .. } => all(args),
        Expr::ArrayLiteral { elements, .. } => all(elements),
        Expr::Cast { expr, .. } | Expr::IsNull { expr, .. } | Expr::BooleanTest { expr, .. } | Expr::Not(expr) => {
            collect(expr, columns)
        }
        Expr::Distinct { left, right, .. } => collect(left, columns) && collect(right, columns),
        Expr::Case { branches, otherwise, .. } => {
            branches.iter().all(|(condition, result)| collect(condition, columns) && collect(result, columns))
                && otherwise.as_ref().is_none_or(|otherwise| collect(otherwise, columns))
        }
        Expr::InList { expr, list, .. } => collect(expr, columns) && list.iter().all(|item| collect(item, columns)),
        Expr::Quantified { expr, array, .. } => collect(expr, columns) && collect(array, columns),
        Expr::Subscript { array, indexes, .. } => {
            collect(array, columns) && indexes.iter().all(|index| collect(index, columns))
        }
        Expr::Subquery(_) => false,
    }
}
