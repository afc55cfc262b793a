//! Hypothetical-set aggregates, `rank(5) WITHIN GROUP (ORDER BY a)`. They are computed from counts of the rows that sort before
//! the given one, so nothing is sorted.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast;
use alluvium_types::DataType;
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::Overloads;

use super::overloads::Operator;
use crate::binder::Binder;
use crate::binder::expressions::{constant, expr};
use crate::binder::names::{Clause, Scope};
use crate::logical::scalar::{Aggregate, Scalar};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Rank {
    Plain,
    Dense,
    Percent,
    Cumulative,
}

impl Rank {
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "rank" => Some(Self::Plain),
            "dense_rank" => Some(Self::Dense),
            "percent_rank" => Some(Self::Percent),
            "cume_dist" => Some(Self::Cumulative),
            _ => None,
        }
    }
}

impl Binder<'_> {
    pub(crate) fn hypothetical_rank(&mut self, rank: Rank, call: &ast::Call, scope: &Scope<'_>) -> Result<Scalar> {
        let name = &call.name.0.name;
        if call.over.is_some() {
            return Err(SqlError::unsupported(format!("OVER for ordered-set aggregate {name}")));
        }
        if call.args.len() != call.order_by.len() {
            let message = format!("function {name} must have one argument for each ordering column");
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
        }
        let nested = scope.level.in_aggregate.replace(true);
        let compared = self.sorts_before(call, rank == Rank::Cumulative, scope);
        scope.level.in_aggregate.set(nested);
        let (is_before, keys) = compared?;
        let filter =
            call.filter.as_ref().map(|filter| self.condition(filter, &scope.in_clause(Clause::Filter), "FILTER"));
        let filter = filter.transpose()?;
        // A row of the keys is never NULL. Counting it keeps both counts in the query level that the keys belong to.
        let row = Scalar::Record { fields: keys, names: None };
        let function = Overloads::builtin("count").aggregate(&[row.data_type()])?.function;
        let count = |distinct, filter| Aggregate {
            function: function.clone(),
            args: vec![row.clone()],
            distinct,
            filter,
            order_by: Vec::new(),
            data_type: DataType::INT8,
        };
        let earlier = constant::and(filter.iter().cloned().chain([is_before]).collect());
        let before = self.add_aggregate(count(rank == Rank::Dense, Some(earlier)), name, scope)?;
        if matches!(rank, Rank::Plain | Rank::Dense) {
            return self.operator(Operator::builtin("+"), before, expr::integer(1));
        }
        let all = self.add_aggregate(count(false, filter), name, scope)?;
        let (dividend, divisor) = if rank == Rank::Cumulative {
            (
                self.operator(Operator::builtin("+"), before, expr::integer(1))?,
                self.operator(Operator::builtin("+"), all, expr::integer(1))?,
            )
        } else {
            let one = self.coerce(expr::integer(1), DataType::INT8, Context::Implicit)?;
            (before, Scalar::Extremum { args: vec![all, one], greatest: true, data_type: DataType::INT8 })
        };
        let dividend = self.coerce(dividend, DataType::FLOAT8, Context::Implicit)?;
        self.operator(Operator::builtin("/"), dividend, divisor)
    }

    /// Returns the condition that a row sorts before the call's arguments, together with the sort keys. With
    /// `with_peers`, rows that sort equal also meet the condition.
    fn sorts_before(&mut self, call: &ast::Call, with_peers: bool, scope: &Scope<'_>) -> Result<(Scalar, Vec<Scalar>)> {
        let mut before = Scalar::bool(with_peers);
        let mut keys = Vec::new();
        for (arg, item) in call.args.iter().zip(&call.order_by).rev() {
            let key = self.expr(&item.expr, scope)?;
            let given = self.expr(&arg.value, scope)?;
            if given.is_volatile()
                || key.is_volatile()
                || given.any(&|part| matches!(part, Scalar::Column { .. } | Scalar::Subquery(_)))
            {
                return Err(SqlError::unsupported("a hypothetical row that is not constant"));
            }
            let (both, _) = self.unify(vec![key, given], "WITHIN GROUP")?;
            let key = both[0].clone();
            let given = both[1].clone();
            let order = self.order_key(key.clone(), item)?;
            let is_null = |value: &Scalar, negated| Scalar::IsNull { expr: Box::new(value.clone()), negated };
            let by_null = constant::and(vec![is_null(&key, !order.nulls_first), is_null(&given, order.nulls_first)]);
            let by_value =
                self.operator(Operator::builtin(if order.descending { ">" } else { "<" }), key.clone(), given.clone())?;
            let is_peer = self.distinct_from(key.clone(), given, true)?;
            before = constant::or(vec![by_null, by_value, constant::and(vec![is_peer, before])]);
            keys.push(key);
        }
        Ok((before, keys))
    }
}
