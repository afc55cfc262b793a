//! IS DISTINCT FROM, and the operand types of comparisons that are answered without a call of their operator.
//!
//! Hash tables, IN lists and IS DISTINCT FROM compare values directly. That agrees with the resolved operator only after the
//! conversions that the operator would make.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::cast::{CastContext as Context, CastContext, can_cast};
use alluvium_types::functions::{FunctionRef, Overloads, widening};
use alluvium_types::{BaseType, DataType};

use super::constant;
use super::operand::SharedOperands;
use crate::binder::Binder;
use crate::binder::calls::resolve;
use crate::logical::scalar::Scalar;

/// Returns the equivalent operator on the wider type alone, given an operator that converts one of its operands itself.
/// Such operators compare date, timestamp and timestamptz with each other.
pub(crate) fn same_type_operator(operator: &FunctionRef) -> Option<FunctionRef> {
    const WIDENING: [DataType; 3] = [DataType::DATE, DataType::TIMESTAMP, DataType::TIMESTAMPTZ];
    let rank = |at: usize| operator.args().get(at).and_then(|arg| WIDENING.iter().position(|own| own.same_type(*arg)));
    let left = rank(0)?;
    let right = rank(1)?;
    if left == right {
        return None;
    }
    let wider = WIDENING[left.max(right)];
    let symbol = operator.intrinsic()?.symbol()?;
    Overloads::builtin(symbol).operator(Some(wider), wider).ok().map(|resolved| resolved.function)
}

/// Whether `left IN (items)` may be answered in the common type of all. PostgreSQL does so for two or more items that read no
/// column, and resolves an operator for each other item.
pub(crate) fn list_agrees_with_operators(left: DataType, items: &[Scalar], common: DataType) -> bool {
    let reads_column = |item: &Scalar| item.any(&|part| matches!(part, Scalar::Column { .. }));
    let constants = items.iter().filter(|item| !reads_column(item)).count();
    let integer = |of: DataType| matches!(of.base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8);
    let fits = |arg: &DataType| resolve::is_relabelling(common, *arg) || integer(common) && integer(*arg);
    let agrees = |item: &Scalar| {
        resolve::builtin_operator("=", Some(left), item.data_type())
            .is_ok_and(|resolved| resolved.args.iter().all(fits))
    };
    let converts = |from: DataType| {
        from.is_unknown() || from.same_type(common) || can_cast(from.beneath(), common, CastContext::Implicit)
    };
    items.iter().map(Scalar::data_type).chain([left]).all(converts)
        && (left.is_unknown() || items.iter().filter(|item| constants < 2 || reads_column(item)).all(agrees))
}

impl Scalar {
    /// Converts a date or timestamp as a comparison with the wider type `to` would. Any other value is returned
    /// unchanged.
    pub(crate) fn widened(self, to: DataType) -> Scalar {
        match widening(self.data_type(), to) {
            Some(function) => Scalar::Call { function, args: vec![self], data_type: to.bare() },
            None => self,
        }
    }
}

impl Binder<'_> {
    /// `left IS [NOT] DISTINCT FROM right`. Row constructors are compared field by field.
    pub(crate) fn distinct_from(&mut self, left: Scalar, right: Scalar, negated: bool) -> Result<Scalar> {
        let is_null = |scalar: &Scalar| scalar.data_type().is_unknown() && constant::known(scalar) == Some(None);
        match (left, right) {
            (Scalar::Record { fields: left, names: None }, Scalar::Record { fields: right, names: None }) => {
                if left.len() != right.len() {
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, "unequal number of entries in row expressions"));
                }
                let terms = left.into_iter().zip(right).map(|(left, right)| self.distinct_from(left, right, negated));
                let terms = terms.collect::<Result<_>>()?;
                Ok(if negated { constant::and(terms) } else { constant::or(terms) })
            }
            // A test against a plain NULL needs no operator.
            (left, right) if is_null(&left) || is_null(&right) => {
                let value = self.settle(if is_null(&left) { right } else { left })?;
                let null = Scalar::null(value.data_type());
                Ok(Scalar::Distinct { left: Box::new(value), right: Box::new(null), negated })
            }
            (left, right) => {
                let resolved = self.resolve_operator("=", Some(left.data_type()), right.data_type())?;
                if !resolved.function.is_equality() {
                    return self.distinct_by_call(left, right, resolved, negated);
                }
                let (left, right) = self.comparable_rows(left, right)?;
                let left = self.coerce(left, resolved.args[0], Context::Implicit)?.widened(resolved.args[1]);
                let right = self.coerce(right, resolved.args[1], Context::Implicit)?.widened(resolved.args[0]);
                Ok(Scalar::Distinct {
                    left: Box::new(self.settle(left)?),
                    right: Box::new(self.settle(right)?),
                    negated,
                })
            }
        }
    }

    /// IS DISTINCT FROM with an `=` that is user-defined or geometric: NULLs are compared here, other values by the operator.
    fn distinct_by_call(
        &mut self,
        left: Scalar,
        right: Scalar,
        equal: resolve::Resolved,
        negated: bool,
    ) -> Result<Scalar> {
        if !equal.result.same_type(DataType::BOOL) {
            return Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                "IS DISTINCT FROM requires = operator to yield boolean",
            ));
        }
        let left = self.coerce(left, equal.args[0], Context::Implicit)?;
        let right = self.coerce(right, equal.args[1], Context::Implicit)?;
        let mut shared = SharedOperands::default();
        let left = self.share(left, &mut shared);
        let right = self.share(right, &mut shared);
        let is_null = |value: &Scalar| Scalar::IsNull { expr: Box::new(value.clone()), negated: false };
        let branches = vec![(is_null(&left), is_null(&right)), (is_null(&right), Scalar::bool(false))];
        let same = constant::case(branches, Some(Box::new(self.call(equal, vec![left, right])?)), DataType::BOOL);
        Ok(shared.before(if negated { same } else { constant::not(same) }))
    }
}
