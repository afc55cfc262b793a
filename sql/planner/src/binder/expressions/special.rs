//! Expressions with a syntax of their own: COALESCE, NULLIF, GROUPING, CURRENT_DATE, LIKE and the like.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Expr, LikeKind, Pos, SpecialForm, ValueFunction};
use alluvium_types::DataType;

use super::constant;
use super::operand::SharedOperands;
use crate::binder::Binder;
use crate::binder::calls::call::{owner_of, without_sets};
use crate::binder::calls::resolve;
use crate::binder::names::Scope;
use crate::logical::scalar::Scalar;

/// LIKE, ILIKE or SIMILAR TO, with or without NOT.
#[derive(Clone, Copy)]
pub(crate) struct LikeOperator {
    pub(crate) kind: LikeKind,
    pub(crate) negated: bool,
}

impl Binder<'_> {
    pub(crate) fn special_form(&mut self, form: SpecialForm, args: &[Expr], scope: &Scope<'_>) -> Result<Scalar> {
        let mut bind = || args.iter().map(|arg| self.expr(arg, scope)).collect::<Result<Vec<_>>>();
        let args = if form == SpecialForm::Coalesce { without_sets("COALESCE", scope, bind)? } else { bind()? };
        match form {
            SpecialForm::Coalesce => {
                let (mut args, data_type) = self.unify(args, "COALESCE")?;
                Ok(if args.len() == 1 { args.remove(0) } else { Scalar::Coalesce { args, data_type } })
            }
            SpecialForm::Greatest | SpecialForm::Least => {
                let greatest = form == SpecialForm::Greatest;
                let (args, data_type) = self.unify(args, if greatest { "GREATEST" } else { "LEAST" })?;
                if !data_type.has_equality() {
                    let name = data_type.name(&self.context.eval);
                    let message = format!("could not identify a comparison function for type {name}");
                    return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
                }
                Ok(Scalar::Extremum { args, greatest, data_type })
            }
            SpecialForm::NullIf => {
                let [left, right] = args.try_into().map_err(|_| SqlError::internal("NULLIF takes two arguments"))?;
                self.null_if(left, right)
            }
            SpecialForm::Grouping => self.grouping_call(args, scope),
            SpecialForm::MergeAction => self.merge_action_call(),
        }
    }

    fn null_if(&mut self, left: Scalar, right: Scalar) -> Result<Scalar> {
        // What is unknown is of the type that it is compared with.
        let unknown = left.data_type().is_unknown();
        let other = right.data_type().bare();
        let left = match unknown && !other.is_unknown() {
            true => self.coerce(left, other, alluvium_types::cast::CastContext::Implicit)?,
            false => self.settle(left)?,
        };
        // The result is the first operand as the operator takes it.
        let resolved = self.resolve_operator("=", Some(left.data_type()), right.data_type())?;
        let left = match resolve::is_polymorphic(resolved.args[0]) {
            true => left,
            false => self.coerce_common(left, resolved.args[0], "NULLIF")?,
        };
        let mut shared = SharedOperands::default();
        let left = self.share(left, &mut shared);
        let test = self.operator("=", left.clone(), right)?;
        let data_type = left.data_type().outside_domain();
        Ok(shared.before(Scalar::Case {
            branches: vec![(test, Scalar::null(data_type))],
            otherwise: Some(Box::new(left)),
            data_type,
        }))
    }

    fn grouping_call(&mut self, args: Vec<Scalar>, scope: &Scope<'_>) -> Result<Scalar> {
        // Each argument has one bit of the result.
        if args.len() >= i32::BITS as usize {
            return Err(SqlError::new(SqlState::TOO_MANY_ARGUMENTS, "GROUPING must have fewer than 32 arguments"));
        }
        let id = self.columns.add(DataType::INT4, "grouping");
        // It may stand in a subquery, about the groups of a query around it.
        let mut columns = Vec::new();
        args.iter().for_each(|arg| arg.for_each_column(&mut |id| columns.push(id)));
        let owner = owner_of(&columns, scope);
        if !owner.clause.allows_aggregates() {
            let message = format!("grouping operations are not allowed in {}", owner.clause.name());
            return Err(SqlError::new(SqlState::GROUPING_ERROR, message));
        }
        owner.level.groupings.borrow_mut().push((id, args));
        Ok(self.columns.scalar(id))
    }

    /// Binds `CURRENT_DATE`, `CURRENT_TIME(3)` and the like as calls of functions with the same name.
    pub(crate) fn value_function(&mut self, function: ValueFunction, precision: Option<u32>) -> Result<Scalar> {
        self.named(function.name(), precision.map(|digits| super::expr::integer(digits.into())).into_iter().collect())
    }

    /// LIKE and ILIKE are the operators `~~` and `~~*`, and SIMILAR TO is `~` with a translated pattern.
    pub(crate) fn like(
        &mut self,
        operand: &Expr,
        operator: LikeOperator,
        pattern: &Expr,
        escape: Option<&Expr>,
        pos: Pos,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let LikeOperator { kind, negated } = operator;
        let value = self.expr(operand, scope)?;
        let mut args = vec![self.expr(pattern, scope)?];
        if let Some(escape) = escape {
            args.push(self.expr(escape, scope)?);
        }
        let pattern = match (kind, escape) {
            (LikeKind::SimilarTo, _) => self.named("similar_to_escape", args),
            (_, Some(_)) => self.named("like_escape", args),
            (_, None) => Ok(args.remove(0)),
        };
        let symbol = match (kind, negated) {
            (LikeKind::Like, false) => "~~",
            (LikeKind::Like, true) => "!~~",
            (LikeKind::ILike, false) => "~~*",
            (LikeKind::ILike, true) => "!~~*",
            (LikeKind::SimilarTo, _) => "~",
        };
        let matched = pattern.and_then(|pattern| self.operator(symbol, value, pattern));
        let matched = matched.map_err(|error| self.place(error, pos))?;
        Ok(if negated && kind == LikeKind::SimilarTo { constant::not(matched) } else { matched })
    }
}
