//! Expressions: one arm for each form of the syntax tree.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored;
use alluvium_syntax::ast::{Annotation, ColumnRef, Expr, ExprKind, Ident, Literal, Pos, Test, TypeName};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::Intrinsic;
use alluvium_types::{BaseType, DataType, Datum, DomainScope};

use super::coerce::as_result;
use super::comparison::list_agrees_with_operators;
use super::constant;
use super::operand::SharedOperands;
use super::row::{is_constructor, settled_row};
use super::special::LikeOperator;
use crate::binder::Binder;
use crate::binder::calls::overloads::Operator;
use crate::binder::calls::resolve;
use crate::binder::names::{Found, Scope};
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::Scalar;

/// The two bounds of a BETWEEN, in the order in which they are written.
#[derive(Clone, Copy)]
struct BetweenBounds<'a> {
    low: &'a Expr,
    high: &'a Expr,
}

impl Binder<'_> {
    /// Binds an expression.
    pub(crate) fn expr(&mut self, expr: &Expr, scope: &Scope<'_>) -> Result<Scalar> {
        if expr.pos.is_stored() || self.recorder.is_some() {
            return self.in_expression(expr, |binder, expr| binder.expr_of_definition(expr, scope));
        }
        self.nested(|binder| binder.expr_inner(expr, scope).or_else(|error| binder.retry_notation(expr, error, scope)))
    }

    fn expr_of_definition(&mut self, expr: &Expr, scope: &Scope<'_>) -> Result<Scalar> {
        // Implied operators belong to one node: neither its operands nor the node around it have them.
        let (node, implied) = match &expr.kind {
            ExprKind::Annotated { annotation, operand } if let Annotation::Operators(oids) = &**annotation => {
                (&**operand, oids.clone())
            }
            _ => (expr, Vec::new()),
        };
        let implied_outside = std::mem::replace(&mut self.implied_operators, implied);
        let noted_outside = self.replace_noted_operators(Vec::new());
        let mut bound = self
            .nested(|binder| binder.expr_inner(node, scope).or_else(|error| binder.retry_notation(node, error, scope)));
        if let Ok(scalar) = &bound
            && let Err(error) = self.record_expression(expr, node, scalar, scope)
        {
            bound = Err(error);
        }
        self.replace_noted_operators(noted_outside);
        self.implied_operators = implied_outside;
        bound
    }

    /// Binds a condition.
    pub(crate) fn condition(&mut self, expr: &Expr, scope: &Scope<'_>, clause: &str) -> Result<Scalar> {
        self.in_expression(expr, |binder, expr| {
            let scalar = binder.expr(expr, scope)?;
            binder.boolean(scalar, clause).map_err(|error| binder.place(error, expr.start()))
        })
    }

    /// Binds a condition into its conjuncts.
    pub(crate) fn conjuncts(&mut self, expr: &Expr, scope: &Scope<'_>, clause: &str) -> Result<Vec<Scalar>> {
        Ok(match self.condition(expr, scope, clause)? {
            Scalar::And(conjuncts) => conjuncts,
            scalar => vec![scalar],
        })
    }

    fn expr_inner(&mut self, expr: &Expr, scope: &Scope<'_>) -> Result<Scalar> {
        let pos = expr.pos;
        let bound = match &expr.kind {
            ExprKind::Literal(literal) => self.literal(literal).inspect(|scalar| {
                self.record_string(pos, scalar);
                self.note_literal(expr, scalar);
            }),
            ExprKind::Parameter(number) => self.parameter(*number as usize),
            ExprKind::Column(column) => self
                .column_ref(column, scope)
                .and_then(|scalar| self.record_column(pos, column, &scalar, scope).map(|()| scalar)),
            ExprKind::Unary { op, operand } => self.written_operator(op).and_then(|op| self.unary(op, operand, scope)),
            ExprKind::Default => Err(SqlError::new(SqlState::SYNTAX_ERROR, "DEFAULT is not allowed in this context")),
            ExprKind::CurrentOf(_) => Err(SqlError::unsupported("WHERE CURRENT OF in this statement")),
            ExprKind::Xml(call) => self.xml_call(call, scope),
            ExprKind::Json(call) => self.json_call(call, pos, scope),
            ExprKind::Value { function, precision } => self.value_function(*function, *precision),
            ExprKind::Indirection { base, steps } => return self.access(base, steps, scope),
            ExprKind::Binary { .. } => return self.binary(expr, scope),
            ExprKind::And(terms) => return self.connective(terms, true, scope),
            ExprKind::Or(terms) => return self.connective(terms, false, scope),
            ExprKind::Not(operand) => return self.negation(operand, scope),
            ExprKind::Is { operand, test, negated } => return self.test(operand, *test, *negated, scope),
            ExprKind::Distinct { left, right, negated } => return self.distinct(left, right, *negated, pos, scope),
            ExprKind::Between { operand, low, high, negated, symmetric } => {
                return self.between(operand, BetweenBounds { low, high }, *negated, *symmetric, pos, scope);
            }
            ExprKind::InList { operand, list, negated } => return self.in_list(operand, list, *negated, pos, scope),
            ExprKind::InQuery { operand, query, negated } => {
                return self.in_query(operand, query, *negated, pos, scope);
            }
            ExprKind::Like { operand, kind, pattern, escape, negated } => {
                let operator = LikeOperator { kind: *kind, negated: *negated };
                return self.like(operand, operator, pattern, escape.as_deref(), pos, scope);
            }
            ExprKind::QuantifiedArray { left, op, all, array } => {
                let op = self.written_operator(op)?;
                return self.quantified_array(left, op, array, *all, pos, scope);
            }
            ExprKind::QuantifiedQuery { left, op, all, query } => {
                let op = self.written_operator(op)?;
                return self.quantified_query(left, op, query, *all, pos, scope);
            }
            ExprKind::Cast { operand, to } => return self.cast_expr(operand, to, pos, scope),
            ExprKind::Collate { operand, collation } => return self.collate(operand, collation, scope),
            ExprKind::Case { operand, branches, otherwise } => {
                let bind = || self.case(operand.as_deref(), branches, otherwise.as_deref(), scope);
                return crate::binder::calls::call::without_sets("CASE", scope, bind);
            }
            ExprKind::Call(call) => return self.function(call, scope),
            ExprKind::Special { form, args } => return self.special_form(*form, args, scope),
            ExprKind::Row { fields, .. } => return self.row_constructor(fields, scope),
            ExprKind::Array(elements) => self.array(elements, scope),
            ExprKind::ArrayQuery(query) => return self.array_subquery(query, pos, scope),
            ExprKind::Subquery(query) => return self.scalar_subquery(query, pos, scope),
            ExprKind::Exists(query) => return self.exists(query, false, scope),
            ExprKind::Annotated { annotation, operand } => match (&**annotation, &operand.kind) {
                (Annotation::ProcedureCall, ExprKind::Call(call)) => self.procedure_call(call, scope),
                (Annotation::AddedAttribute(oid), _) => {
                    let domain = self.stored_catalog().type_of_oid(*oid);
                    domain
                        .map(Scalar::null)
                        .ok_or_else(|| SqlError::internal("the type of an attribute does not exist"))
                }
                _ => Err(SqlError::internal("a stored definition is bound with the annotations of its display")),
            },
        };
        bound.map_err(|error| self.place(error, pos))
    }

    fn column_ref(&mut self, column: &ColumnRef, scope: &Scope<'_>) -> Result<Scalar> {
        if let Some(value) = self.variable(column, scope)? {
            return Ok(value);
        }
        let reads = self.accesses.reads();
        let (scalar, qualifier, name) = match column.parts.as_slice() {
            parts if column.star => return self.starred_row(parts, scope),
            [name] => (self.identifier(name, scope)?, None, name),
            parts @ [relation, name] => (self.compound(parts, scope)?, Some((None, &*relation.name)), name),
            parts @ [.., schema, relation, name] => {
                (self.compound(parts, scope)?, Some((Some(&*schema.name), &*relation.name)), name)
            }
            [] => return Err(SqlError::internal("a column reference has no name")),
        };
        // A system column takes the privileges and policies of the whole row, also where its value is a constant.
        if let Some(key) = scope.system_column_key(qualifier, &name.name) {
            self.accesses.read_column(key);
            self.named_ctids.extend((name.name == "ctid").then_some(key));
        } else if crate::binder::CURSOR_LOCATOR.contains(&&*name.name) {
            self.accesses.forget_reads(reads);
        }
        Ok(scalar)
    }

    fn identifier(&mut self, Ident { name, pos, .. }: &Ident, scope: &Scope<'_>) -> Result<Scalar> {
        match scope.unqualified(name)? {
            Some(Found::Column(scalar)) => {
                self.note_use(&scalar, *pos, scope);
                Ok(scalar)
            }
            Some(Found::Row(row)) => {
                self.accesses.read(&row);
                Ok(row)
            }
            None => Err(SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))),
        }
    }

    fn compound(&mut self, parts: &[Ident], scope: &Scope<'_>) -> Result<Scalar> {
        let scalar = match parts {
            [relation, column] => scope.qualified(None, &relation.name, &column.name)?,
            [schema, relation, column] | [_, schema, relation, column] => {
                self.require_own_database(&parts[..parts.len() - 1])?;
                scope.qualified(Some(&schema.name), &relation.name, &column.name)?
            }
            _ => return Err(too_many_names(parts)),
        };
        self.note_use(&scalar, parts[0].pos, scope);
        Ok(scalar)
    }

    /// Records a column reference and its position, so that an ungrouped column can be reported later.
    fn note_use(&mut self, scalar: &Scalar, pos: Pos, scope: &Scope<'_>) {
        self.accesses.read(scalar);
        if let Scalar::Column { id, .. } = scalar
            && !scope.level.in_aggregate.get()
            && self.uses.len() < 10_000
        {
            self.uses.push((*id, pos));
        }
    }

    /// Binds an AND or OR expression.
    fn connective(&mut self, terms: &[Expr], and: bool, scope: &Scope<'_>) -> Result<Scalar> {
        let name = if and { "AND" } else { "OR" };
        let mut bound = Vec::with_capacity(terms.len());
        for term in terms {
            match (self.condition(term, scope, name)?, and) {
                (Scalar::And(inner), true) | (Scalar::Or(inner), false) => bound.extend(inner),
                (scalar, _) => bound.push(scalar),
            }
        }
        Ok(as_result(if and { constant::and(bound) } else { constant::or(bound) }, DataType::BOOL))
    }

    /// An infix operator. A chain `a + b + c + …` is as deep as it is long, so its left spine is walked in a loop.
    fn binary(&mut self, expr: &Expr, scope: &Scope<'_>) -> Result<Scalar> {
        let mut spine = Vec::new();
        let mut first = expr;
        while let ExprKind::Binary { left, op, right } = &first.kind {
            spine.push((&**left, self.written_operator(op)?, &**right, first.pos));
            first = left;
        }
        let mut scalar: Option<Scalar> = None;
        for (left_expr, operator, right_expr, pos) in spine.into_iter().rev() {
            let left = match scalar.take() {
                Some(scalar) => {
                    self.record_type(left_expr, &scalar);
                    scalar
                }
                None => {
                    if let Some(row) = self.row_comparison(operator, left_expr, right_expr, pos, scope)? {
                        scalar = Some(row);
                        continue;
                    }
                    self.expr(left_expr, scope)?
                }
            };
            let right = self.expr(right_expr, scope)?;
            let bound = self.operator(operator, left, right);
            scalar = Some(bound.map_err(|error| self.place_call(error, &[left_expr, right_expr], pos))?);
        }
        Ok(scalar.expect("the spine has at least one operator"))
    }

    /// Gives the error of an operator or function its position. Invalid input points at the string literal, if there is only one.
    pub(crate) fn place_call(&self, error: SqlError, args: &[&Expr], pos: Pos) -> SqlError {
        let mut strings = args.iter().filter(|arg| matches!(arg.as_literal(), Some(Literal::String(_))));
        match (strings.next(), strings.next()) {
            (Some(only), None) if error.code().starts_with("22") || error.state() == SqlState::UNDEFINED_TABLE => {
                self.place(error, only.pos)
            }
            _ => self.place(error, pos),
        }
    }

    /// Calls an operator on bound operands.
    pub(crate) fn operator<'n>(
        &mut self,
        operator: impl Into<Operator<'n>>,
        left: Scalar,
        right: Scalar,
    ) -> Result<Scalar> {
        let operator = operator.into();
        if let (Scalar::Record { fields: left, names: None }, Scalar::Record { fields: right, names: None }) =
            (&left, &right)
        {
            return self.compare_rows(operator, left.clone(), right.clone());
        }
        // `xmax = 0`: the number is taken as a transaction id, so that both operands compare and hash alike.
        let right = match left.data_type().base == BaseType::Xid && right.data_type().same_type(DataType::INT4) {
            true => {
                let digits = self.coerce(right, DataType::TEXT, alluvium_types::cast::CastContext::Explicit)?;
                self.coerce(digits, DataType::XID, alluvium_types::cast::CastContext::Explicit)?
            }
            false => right,
        };
        // `indkey = '1 2'`: the literal has the syntax of the vector, not that of an array.
        let right = match left.data_type().is_vector()
            && right.data_type().is_unknown()
            && matches!(operator.symbol, "=" | "<>")
        {
            true => self.coerce(right, left.data_type(), alluvium_types::cast::CastContext::Implicit)?,
            false => right,
        };
        let resolved = self.resolve_operator(operator, Some(left.data_type()), right.data_type())?;
        let (left, right) =
            if resolved.function.is_builtin() { self.comparable_rows(left, right)? } else { (left, right) };
        self.call(resolved, vec![left, right])
    }

    fn unary(&mut self, operator: Operator<'_>, operand: &Expr, scope: &Scope<'_>) -> Result<Scalar> {
        let scalar = self.expr(operand, scope)?;
        let resolved = self.resolve_operator(operator, None, scalar.data_type())?;
        self.call(resolved, vec![scalar])
    }

    fn negation(&mut self, operand: &Expr, scope: &Scope<'_>) -> Result<Scalar> {
        match &operand.kind {
            ExprKind::Exists(query) => self.exists(query, true, scope),
            _ => Ok(as_result(constant::not(self.condition(operand, scope, "NOT")?), DataType::BOOL)),
        }
    }

    /// Builds a resolved call. The arguments are coerced, and a constant call is folded.
    pub(crate) fn call(&mut self, resolved: resolve::Resolved, args: Vec<Scalar>) -> Result<Scalar> {
        self.note_call(&resolved.function);
        // These functions change the fields of a row, which must then obey its domain again.
        let domain = args.first().map(Scalar::data_type).filter(|of| {
            of.is_domain()
                && resolved.function.is_builtin()
                && matches!(
                    resolved.function.name(),
                    "json_populate_record" | "jsonb_populate_record" | "populate_record" | "#="
                )
        });
        let mut coerced = Vec::with_capacity(args.len());
        for (position, arg) in args.into_iter().enumerate() {
            let to = resolved.args.get(position).copied().unwrap_or(arg.data_type());
            // `text || anything` takes what can be assigned to text.
            let context = if resolved.function.intrinsic() == Some(Intrinsic::Concatenate) {
                Context::Assignment
            } else {
                Context::Implicit
            };
            let is_declared = resolved.function.args().get(position) == Some(&to);
            let arg = self.coerce(if is_declared { without_relabelling(arg, to) } else { arg }, to, context)?;
            coerced.push(settled_row(self, arg)?);
        }
        let scalar = Scalar::Call { function: resolved.function, args: coerced, data_type: resolved.result };
        let scalar = self.fold_call(scalar);
        match domain {
            Some(domain) => self.coerce(scalar, domain, Context::Assignment),
            None => Ok(scalar),
        }
    }

    fn cast_expr(&mut self, operand: &Expr, to: &TypeName, pos: Pos, scope: &Scope<'_>) -> Result<Scalar> {
        let to = self.data_type(to)?;
        self.explicit_cast(operand, to, pos, scope)
    }

    /// Binds an explicit CAST. A cast of `ARRAY[…]` is applied to the elements.
    fn explicit_cast(&mut self, inner: &Expr, to: DataType, pos: Pos, scope: &Scope<'_>) -> Result<Scalar> {
        // A constant array of a domain is read as such, and its elements are checked only once.
        let is_constant = match &inner.kind {
            // A stored constant has a cast to the type that it was read as.
            ExprKind::Cast { operand, .. } => matches!(operand.as_literal(), Some(Literal::Value(_))),
            _ => matches!(inner.as_literal(), Some(Literal::String(_) | Literal::Value(_))),
        };
        let is_constant_array =
            is_constant && (to.scope == DomainScope::Elements || self.array_of_domain_under(to).is_some());
        if to.beneath() != to && !is_constant_array {
            let value = self.explicit_cast(inner, to.beneath(), pos, scope)?;
            return self.coerce(value, to, Context::Explicit);
        }
        if let (true, Some(element), ExprKind::Array(_)) = (to.is_vector(), to.element(), &inner.kind) {
            let array = self.explicit_cast(inner, element.to_array(), pos, scope)?;
            return Ok(Scalar::Cast { expr: Box::new(array), to, explicit: true });
        }
        if to.array
            && !to.has_domain()
            && let ExprKind::Array(array) = &inner.kind
        {
            let mut bound = Vec::with_capacity(array.len());
            for element in array {
                bound.push(match element.kind {
                    ExprKind::Array(_) => self.explicit_cast(element, to, pos, scope)?,
                    _ => self.expr(element, scope)?,
                });
            }
            let nested = bound.iter().any(|element| element.data_type().array);
            let mut elements = Vec::with_capacity(bound.len());
            for (scalar, element) in bound.into_iter().zip(array) {
                let scalar = self.coerce(scalar, DataType { array: nested, ..to }, Context::Explicit);
                elements.push(scalar.map_err(|error| self.place(error, element.start()))?);
            }
            return Ok(Scalar::ArrayLiteral { elements, data_type: to });
        }
        let scalar = self.expr(inner, scope)?;
        let scalar = self.coerce(scalar, to, Context::Explicit).map_err(|error| {
            let pos = if error.state() == SqlState::CANNOT_COERCE { pos } else { inner.start() };
            self.place(error, pos)
        })?;
        // A value that needs no work still takes the type's name in the result, but a row keeps its own type.
        if !scalar.data_type().same_type(to) && !to.is_pseudo_record() {
            Ok(super::coerce::relabel(scalar, to))
        } else {
            Ok(scalar)
        }
    }

    /// `IS [NOT] NULL`, `TRUE`, `FALSE` and `UNKNOWN`.
    fn test(&mut self, operand: &Expr, test: Test, negated: bool, scope: &Scope<'_>) -> Result<Scalar> {
        let clause = match (test, negated) {
            (Test::Null, _) => {
                let operand = self.expr(operand, scope)?;
                let operand = self.settle(operand)?;
                if operand.data_type().is_record() {
                    let function = alluvium_types::functions::row_null_test(negated);
                    return Ok(Scalar::Call { function, args: vec![operand], data_type: DataType::BOOL });
                }
                return Ok(Scalar::IsNull { expr: Box::new(operand), negated });
            }
            (Test::Document, _) => {
                let test = self.document_test(operand, scope)?;
                return Ok(if negated { constant::not(test) } else { test });
            }
            (Test::Json { kind, unique_keys }, _) => {
                let test = self.json_test(operand, kind, unique_keys, scope)?;
                return Ok(if negated { constant::not(test) } else { test });
            }
            (Test::True, false) => "IS TRUE",
            (Test::True, true) => "IS NOT TRUE",
            (Test::False, false) => "IS FALSE",
            (Test::False, true) => "IS NOT FALSE",
            (Test::Unknown, false) => "IS UNKNOWN",
            (Test::Unknown, true) => "IS NOT UNKNOWN",
        };
        let expr = Box::new(self.condition(operand, scope, clause)?);
        Ok(match test {
            Test::Unknown => Scalar::IsNull { expr, negated },
            _ => Scalar::BooleanTest { expr, value: test == Test::True, negated },
        })
    }

    fn distinct(&mut self, left: &Expr, right: &Expr, negated: bool, pos: Pos, scope: &Scope<'_>) -> Result<Scalar> {
        let bound_left = self.expr(left, scope)?;
        let bound_right = self.expr(right, scope)?;
        self.distinct_from(bound_left, bound_right, negated).map_err(|error| self.place(error, pos))
    }

    fn in_list(&mut self, expr: &Expr, list: &[Expr], negated: bool, pos: Pos, scope: &Scope<'_>) -> Result<Scalar> {
        let left = self.expr(expr, scope)?;
        let mut items = Vec::with_capacity(list.len());
        for item in list {
            items.push(self.expr(item, scope)?);
        }
        let row = is_constructor(&left);
        let symbol = if negated { "<>" } else { "=" };
        // As a plain comparison it can be the key of a join.
        let is_one_column = matches!(&items[..], [item] if !ColumnSet::of(item).is_empty());
        if !row && !is_one_column && self.compares_by_builtins(symbol, &left, &items) {
            let mut all = vec![left.clone()];
            all.extend(items.iter().cloned());
            // All of one type: one list. Else each is compared on its own, as Postgres does.
            if let Ok(common) = self.common_type(&all, "IN")
                && common.has_equality()
                && let Ok(resolved) = resolve::builtin_operator("=", Some(common), common)
                && resolved.function.is_equality()
                && resolved
                    .args
                    .first()
                    .is_some_and(|arg| arg.same_type(common) || resolve::is_relabelling(common, *arg))
                && list_agrees_with_operators(left.data_type(), &items, common)
            {
                // The operator for another number and a real takes the number as double precision.
                let widens = common.same_type(DataType::FLOAT4)
                    && !left.data_type().is_unknown()
                    && !left.data_type().same_type(common);
                let compared = if widens { DataType::FLOAT8 } else { common };
                let left = self.coerce_common(left.widened(compared), compared, "IN")?;
                let mut coerced = Vec::with_capacity(items.len());
                for item in items {
                    let item = self.coerce_common(item, common, "IN")?;
                    coerced.push(self.coerce_common(item, compared, "IN")?);
                }
                self.note_set(list);
                return Ok(Scalar::InList { expr: Box::new(left), list: coerced, negated });
            }
        }
        let mut terms = Vec::with_capacity(items.len());
        let mut shared = SharedOperands::default();
        let left = if items.len() > 1 { self.share_large(left, &mut shared) } else { left };
        for item in items {
            alluvium_base::supervision::poll()?;
            let term = self.operator(symbol, left.clone(), item);
            terms.push(term.map_err(|error| self.place(error, pos))?);
        }
        Ok(shared.before(if negated { constant::and(terms) } else { constant::or(terms) }))
    }

    fn between(
        &mut self,
        expr: &Expr,
        bounds: BetweenBounds<'_>,
        negated: bool,
        symmetric: bool,
        pos: Pos,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let BetweenBounds { low, high } = bounds;
        let mut shared = SharedOperands::default();
        let written = [expr, low, high];
        let mut operands = Vec::with_capacity(written.len());
        for (operand, is_copied) in written.into_iter().zip([true, symmetric, symmetric]) {
            let operand = self.expr(operand, scope)?;
            operands.push(if is_copied { self.share_large(operand, &mut shared) } else { operand });
        }
        let mut is_used = [false; 3];
        let mut compare = |binder: &mut Self, symbol, bound: usize| {
            let mut operand = |at: usize| match std::mem::replace(&mut is_used[at], true) {
                // An untyped parameter has its type now.
                true if operands[at].data_type().is_unknown() => binder.expr(written[at], scope),
                _ => Ok(operands[at].clone()),
            };
            let value = operand(0)?;
            let bound = operand(bound)?;
            binder.operator(symbol, value, bound).map_err(|error| binder.place(error, pos))
        };
        let (above, below) = if negated { ("<", ">") } else { (">=", "<=") };
        let mut ranges = Vec::new();
        for (low, high) in [(1, 2), (2, 1)].into_iter().take(1 + usize::from(symmetric)) {
            let ends = vec![compare(self, above, low)?, compare(self, below, high)?];
            ranges.push(if negated { constant::or(ends) } else { constant::and(ends) });
        }
        Ok(shared.before(match ranges.len() {
            1 => ranges.swap_remove(0),
            _ if negated => constant::and(ranges),
            _ => constant::or(ranges),
        }))
    }

    fn case(
        &mut self,
        operand: Option<&Expr>,
        conditions: &[(Expr, Expr)],
        otherwise: Option<&Expr>,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let mut shared = SharedOperands::default();
        let operand = match operand {
            Some(operand) => {
                let scalar = self.expr(operand, scope)?;
                let scalar = self.settle(scalar)?;
                Some(self.share(scalar, &mut shared))
            }
            None => None,
        };
        let mut tests = Vec::with_capacity(conditions.len());
        let mut results = Vec::with_capacity(conditions.len() + 1);
        for (condition, result) in conditions {
            let test = match &operand {
                Some(operand) => {
                    let value = self.expr(condition, scope)?;
                    self.operator("=", operand.clone(), value).map_err(|error| self.place(error, condition.start()))?
                }
                None => self.condition(condition, scope, "CASE/WHEN")?,
            };
            tests.push(test);
            results.push(self.expr(result, scope)?);
        }
        // Postgres looks at ELSE first when it picks the type.
        let mut ordered = Vec::with_capacity(results.len() + 1);
        if let Some(otherwise) = otherwise {
            ordered.push(self.expr(otherwise, scope)?);
        }
        let has_else = !ordered.is_empty();
        ordered.extend(results);
        let (mut unified, data_type) = self.unify(ordered, "CASE")?;
        // A missing ELSE gives an untyped NULL, which has no modifier and which a domain may refuse. It has no elements to be refused.
        let data_type =
            if !has_else && data_type.scope == DomainScope::Value { data_type.unconstrained() } else { data_type };
        let otherwise = has_else.then(|| Box::new(unified.remove(0)));
        let branches: Vec<_> = tests.into_iter().zip(unified).collect();
        Ok(shared.before(as_result(constant::case(branches, otherwise, data_type), data_type)))
    }

    fn array(&mut self, elements: &[Expr], scope: &Scope<'_>) -> Result<Scalar> {
        if elements.is_empty() {
            return Err(SqlError::new(SqlState::INDETERMINATE_DATATYPE, "cannot determine type of empty array")
                .with_hint("Explicitly cast to the desired type, for example ARRAY[]::integer[]."));
        }
        let mut bound = Vec::with_capacity(elements.len());
        for element in elements {
            bound.push(self.expr(element, scope)?);
        }
        let (elements, element) = self.unify(bound, "ARRAY")?;
        Ok(Scalar::ArrayLiteral { elements, data_type: element.array_type() })
    }

    fn literal(&mut self, literal: &Literal) -> Result<Scalar> {
        let eval = &self.context.eval;
        let parsed = |text: &str, data_type| {
            Ok(Scalar::Literal { value: resolve::parse_text(text, data_type, eval)?, data_type })
        };
        match literal {
            Literal::Null => Ok(Scalar::null(DataType::UNKNOWN)),
            Literal::Boolean(value) => Ok(Scalar::bool(*value)),
            Literal::Integer(value) => Ok(integer(*value)),
            Literal::Numeric(digits) => parsed(digits, DataType::NUMERIC),
            Literal::String(text) => {
                let text = alluvium_types::SqlString::shared(text);
                // A stored definition, and the body of a function that is being inlined, may be another role's.
                if !self.in_stored() && !self.is_inlining() && self.literal_uses.is_none() {
                    self.written_strings.add(&text);
                }
                Ok(Scalar::Literal { value: Datum::Text(text), data_type: DataType::UNKNOWN })
            }
            Literal::Value(value) => {
                let (value, data_type) = stored::constant::load(value, self.stored_catalog())?;
                // The recorder knows this string by its address too.
                let value = match value {
                    Datum::Text(text) => Datum::Text(alluvium_types::SqlString::shared(&text)),
                    other => other,
                };
                Ok(Scalar::Literal { value, data_type })
            }
            Literal::Bits(digits) => parsed(digits, DataType::BIT),
        }
    }

    fn parameter(&mut self, number: usize) -> Result<Scalar> {
        if let Some(value) = self.numbered_variable(number) {
            return value;
        }
        if number == 0 || number > 65_535 {
            return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter ${number}")));
        }
        if self.parameters.len() < number {
            self.parameters.resize(number, DataType::UNKNOWN);
        }
        Ok(Scalar::Parameter { index: number - 1, data_type: self.parameters[number - 1] })
    }
}

/// Removes a written cast that has no effect from an argument. `lower(name::text)`, as a dump writes it, then matches
/// `lower(name)` for indexes and for GROUP BY.
fn without_relabelling(arg: Scalar, parameter: DataType) -> Scalar {
    match arg {
        Scalar::Cast { expr, to, .. }
            if to == parameter && !to.array && resolve::is_relabelling(expr.data_type(), to) =>
        {
            *expr
        }
        other => other,
    }
}

/// An integer constant: of type integer if it fits, or else bigint.
pub(crate) fn integer(value: i64) -> Scalar {
    match i32::try_from(value) {
        Ok(value) => Scalar::Literal { value: Datum::Int4(value), data_type: DataType::INT4 },
        Err(_) => Scalar::Literal { value: Datum::Int8(value), data_type: DataType::INT8 },
    }
}

/// 42601 for a column reference with more qualifiers than a database, a schema and a relation.
pub(crate) fn too_many_names(parts: &[Ident]) -> SqlError {
    let names: Vec<&str> = parts.iter().map(|part| part.name.as_str()).collect();
    let message = format!("improper qualified name (too many dotted names): {}", names.join("."));
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}
