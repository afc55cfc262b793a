//! The implicit casts of a definition, which PostgreSQL shows on the operands of operators, calls and conditional expressions.
//!
//! They are stored as annotations, and loading leaves them to the binder again. When a column gets another type, they become explicit,
//! so that the definition keeps its meaning. A cast that is not found here is derived anew then.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{Call, Expr, ExprKind, LikeKind, Literal, SpecialForm};
use alluvium_syntax::{Visitor, Walk};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::FunctionKind;
use alluvium_types::functions::extensions::CaselessType;
use alluvium_types::{BaseType, DataType};

use super::number;
use crate::binder::Binder;
use crate::binder::calls::overloads::Operator;
use crate::binder::calls::resolve;
use crate::logical::scalar::Scalar;

/// Operands with the types that they are converted to.
type Casts<'e> = Vec<(&'e Expr, DataType)>;

/// The types of the parameters to which arguments are converted, from the declared and the resolved ones. `"any"` stays as it is.
fn parameters(declared: &[DataType], resolved: &[DataType]) -> Vec<Option<DataType>> {
    let parameter = |(at, to): (usize, &DataType)| match *declared.get(at).or(declared.last())? {
        any if any.base == BaseType::Any => Some(any),
        open if matches!(open.base, BaseType::AnyCompatible | BaseType::AnyCompatibleArray)
            && to.base != BaseType::Record =>
        {
            Some(*to)
        }
        open if resolve::is_polymorphic(open) => None,
        _ => Some(*to),
    };
    resolved.iter().enumerate().map(parameter).collect()
}

fn paired<'e>(operands: impl IntoIterator<Item = &'e Expr>, types: Vec<Option<DataType>>) -> Casts<'e> {
    operands.into_iter().zip(types).filter_map(|(operand, to)| Some((operand, to?))).collect()
}

/// Whether an expression has a column reference.
pub(super) fn reads_column(expr: &Expr) -> bool {
    struct Finder(bool);
    impl Visitor for Finder {
        fn column(&mut self, _: &alluvium_syntax::ast::ColumnRef) -> Result<()> {
            self.0 = true;
            Ok(())
        }
    }
    let mut finder = Finder(false);
    expr.walk(&mut finder).is_err() || finder.0
}

impl Binder<'_> {
    /// Notes the type of a node that has been bound, and the casts of its operands.
    pub(in crate::binder) fn record_type(&mut self, expr: &Expr, scalar: &Scalar) {
        let Some(own) = number(expr.pos).filter(|_| self.recorder.is_some()) else { return };
        let mut casts = self.operand_types(expr, scalar).unwrap_or_default();
        casts.iter().for_each(|(operand, to)| self.retype_constant(operand, *to));
        casts.iter().for_each(|(operand, to)| self.record_rows(operand, *to));
        if let ExprKind::Cast { operand, .. } = &expr.kind {
            self.record_rows(operand, scalar.data_type());
        }
        casts.retain(|(operand, to)| self.is_shown(operand, *to));
        let Some(recorder) = &mut self.recorder else { return };
        recorder.types.insert(own, scalar.data_type());
        recorder.casts.extend(casts.into_iter().filter_map(|(operand, to)| Some((number(operand.pos)?, to.bare()))));
    }

    /// Gives a string constant the type that PostgreSQL would choose, where the binder chose another type with the same
    /// values.
    fn retype_constant(&mut self, operand: &Expr, to: DataType) {
        let (Some(recorder), Some(own)) = (&mut self.recorder, number(operand.pos)) else { return };
        let Some([(read_as, _)]) = recorder.constants.get_mut(&own).map(Vec::as_mut_slice) else { return };
        if to.base == BaseType::Any && *read_as == DataType::TEXT {
            recorder.constants.remove(&own);
        } else if (read_as.base, read_as.custom, to.base) == (BaseType::Varchar, 0, BaseType::Text) {
            read_as.base = BaseType::Text;
        }
    }

    fn type_of(&self, expr: &Expr) -> Option<DataType> {
        self.recorder.as_ref()?.types.get(&number(expr.pos)?).copied()
    }

    /// Returns whether an implicit cast is shown in the definition. The cast of a string constant is part of the
    /// constant.
    fn is_shown(&self, operand: &Expr, to: DataType) -> bool {
        let Some(from) = self.type_of(operand) else { return false };
        if to.is_unknown() || to.is_record() || to.is_pseudo_record() || to.is_domain() || resolve::is_polymorphic(to) {
            return false;
        }
        if from.is_unknown() {
            return operand.as_literal() == Some(&Literal::Null);
        }
        if from.same_type(to) {
            return from.is_domain();
        }
        alluvium_types::cast::can_cast(from, to, Context::Implicit)
            || self.user_cast(from, to, Context::Implicit).is_some()
    }

    /// The types of the two operands of an operator.
    fn operator_types<'n>(
        &self,
        operator: impl Into<Operator<'n>>,
        left: DataType,
        right: DataType,
    ) -> Option<Vec<Option<DataType>>> {
        let resolved = self.resolve_operator(operator, Some(left), right).ok()?;
        Some(parameters(resolved.function.args(), &resolved.args))
    }

    fn compared<'e, 'n>(&self, left: &'e Expr, op: impl Into<Operator<'n>>, right: &'e Expr) -> Option<Casts<'e>> {
        let op: Operator<'n> = op.into();
        if let (ExprKind::Row { fields: left, .. }, ExprKind::Row { fields: right, .. }) = (&left.kind, &right.kind) {
            let of_fields = |(left, right)| self.compared_values(left, op, right);
            return Some(left.iter().zip(right).map(of_fields).collect::<Option<Vec<_>>>()?.concat());
        }
        self.compared_values(left, op, right)
    }

    fn compared_values<'e>(&self, left: &'e Expr, op: Operator<'_>, right: &'e Expr) -> Option<Casts<'e>> {
        Some(paired([left, right], self.operator_types(op, self.type_of(left)?, self.type_of(right)?)?))
    }

    /// Returns the casts for comparing one operand with several others. The cast of `left` is shown only if all
    /// comparisons agree on it.
    fn compared_with_each<'e>(&self, left: &'e Expr, symbol: &str, others: &[&'e Expr]) -> Option<Casts<'e>> {
        let mut casts = Vec::new();
        let mut own = Vec::new();
        for other in others {
            let types = self.operator_types(symbol, self.type_of(left)?, self.type_of(other)?)?;
            own.push(*types.first()?);
            casts.extend(types.get(1)?.map(|to| (*other, to)));
        }
        own.dedup();
        if let [Some(to)] = own[..] {
            casts.push((left, to));
        }
        Some(casts)
    }

    fn in_list_types<'e>(&self, operand: &'e Expr, list: &'e [Expr]) -> Option<Casts<'e>> {
        let constants = list.iter().filter(|item| !reads_column(item)).count();
        if constants < 2 {
            return self.compared_with_each(operand, "=", &list.iter().collect::<Vec<_>>());
        }
        let types = [operand].into_iter().chain(list).map(|expr| self.type_of(expr)).collect::<Option<Vec<_>>>()?;
        let common = alluvium_types::functions::common_type(&types, "IN", &self.context.eval).ok()?;
        let mut casts = paired([operand], self.operator_types("=", types[0], common)?);
        casts.extend(list.iter().map(|item| (item, common)));
        (constants == list.len()).then_some(casts)
    }

    /// Returns the casts in a call of a user-defined function that names some of its arguments.
    fn named_argument_types<'e>(&self, call: &'e Call) -> Option<Casts<'e>> {
        let called = *self.recorder.as_ref()?.routines.borrow().get(&number(call.name.0.pos)?)?;
        let function = self.stored_catalog().function(called?)?;
        let types = call.args.iter().enumerate().map(|(at, arg)| {
            let input = match &arg.name {
                Some(name) => function.inputs().find(|input| input.name == name.name),
                None => function.inputs().nth(at),
            };
            input.map(|input| input.data_type).filter(|of| of.base != BaseType::Record)
        });
        // The positions in the call of a procedure also count its output parameters.
        (function.inputs().count() == function.parameters.len())
            .then(|| paired(call.args.iter().map(|arg| &arg.value), types.collect()))
    }

    fn argument_types<'e>(&self, call: &'e Call) -> Option<Casts<'e>> {
        if call.sql_syntax || call.variadic || call.within_group {
            return None;
        }
        if call.args.iter().any(|arg| arg.name.is_some()) {
            return self.named_argument_types(call);
        }
        let args = call.args.iter().map(|arg| &arg.value);
        let types = args.clone().map(|arg| self.type_of(arg)).collect::<Option<Vec<_>>>()?;
        let overloads = self.overloads(&call.name.0);
        let types = match overloads.choose(&types).ok()? {
            Some(routine) => {
                let called = *self.recorder.as_ref()?.routines.borrow().get(&number(call.name.0.pos)?)?;
                return (called == Some(routine.oid)).then(|| paired(args, parameters(&routine.args, &routine.args)));
            }
            None if overloads.has(FunctionKind::Scalar) => {
                overloads.function(&types).map(|found| parameters(found.function.args(), &found.args))
            }
            None if let Ok(Some(found)) = overloads.table_function(&types) => {
                Ok(parameters(found.function.args(), &found.args))
            }
            None => overloads.aggregate(&types).map(|found| parameters(found.function.args(), &found.args)),
        };
        Some(paired(args, types.ok()?))
    }

    /// The types that the operands of a node are given.
    fn operand_types<'e>(&self, expr: &'e Expr, scalar: &Scalar) -> Option<Casts<'e>> {
        let result = scalar.data_type();
        match &expr.kind {
            ExprKind::Binary { left, op, right } => self.compared(left, op, right),
            ExprKind::Unary { op, operand } => {
                let resolved = self.resolve_operator(op, None, self.type_of(operand)?).ok()?;
                Some(paired([&**operand], parameters(resolved.function.args(), &resolved.args)))
            }
            ExprKind::Distinct { left, right, .. } if right.as_literal() != Some(&Literal::Null) => {
                self.compared(left, "=", right)
            }
            ExprKind::Between { operand, low, high, .. } => self.compared_with_each(operand, ">=", &[&**low, &**high]),
            ExprKind::InList { operand, list, .. } => self.in_list_types(operand, list),
            ExprKind::Like { operand, kind, pattern, .. } => {
                self.compared(operand, if *kind == LikeKind::SimilarTo { "~" } else { "~~" }, pattern)
            }
            ExprKind::QuantifiedArray { left, op, array, .. } => {
                let array_type = self.type_of(array)?;
                let types = self.operator_types(op, self.type_of(left)?, array_type.element().unwrap_or(array_type))?;
                Some(paired([&**left, &**array], vec![*types.first()?, types.get(1)?.map(DataType::to_array)]))
            }
            ExprKind::InQuery { operand: left, .. } | ExprKind::QuantifiedQuery { left, .. } => {
                let subquery = match scalar {
                    Scalar::Not(inner) => &**inner,
                    other => other,
                };
                let Scalar::Subquery(subquery) = subquery else { return None };
                let crate::logical::scalar::SubqueryKind::Quantified { operators, .. } = &subquery.kind else {
                    return None;
                };
                if let ExprKind::Row { fields, .. } = &left.kind {
                    // The cast tells a field that is compared as text from one that is compared without regard to case.
                    let is_caseless = |(field, _): &(&Expr, DataType)| {
                        CaselessType::all().any(|of| self.type_of(field) == Some(DataType::new(of.base)))
                    };
                    let types = operators.iter().map(|operator| operator.args().first().copied()).collect();
                    return Some(paired(fields, types).into_iter().filter(is_caseless).collect());
                }
                let [operator] = operators.as_slice() else { return None };
                Some(paired([&**left], parameters(operator.args(), operator.args())))
            }
            ExprKind::Call(call) => self.argument_types(call),
            ExprKind::Special { form: SpecialForm::NullIf, args } => self.compared(args.first()?, "=", args.get(1)?),
            ExprKind::Special { form, args } if *form != SpecialForm::Grouping => {
                Some(args.iter().map(|arg| (arg, result)).collect())
            }
            ExprKind::Case { branches, otherwise, .. } => {
                let results = branches.iter().map(|(_, result)| result).chain(otherwise.as_deref());
                Some(results.map(|value| (value, result)).collect())
            }
            ExprKind::Array(elements) => {
                let is_nested = elements.iter().any(|value| self.type_of(value).is_some_and(|of| of.array));
                let element = if is_nested { result } else { result.element()? };
                Some(elements.iter().map(|value| (value, element)).collect())
            }
            _ => None,
        }
    }
}
