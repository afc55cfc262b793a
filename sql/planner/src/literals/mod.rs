//! Literals as parameters, so that statements which differ only in their literals can share a plan.
//!
//! No list says where a parameter means the same as a literal. Instead, one statement, the [`Example`], is bound as it is
//! written and again with parameters. A literal may become a parameter only on this evidence:
//!
//! 1. The binder has bound the literal as an expression, and has read it as exactly one type.
//! 2. The parameter gets that type, and appears in the bound statement.
//! 3. With the example's values in place of the parameters, both bound statements are the same.
//!
//! The example cannot show what happens when other values make two expressions equal. The module `matching` covers that.
//!
//! A statement may also have parameters of the client. They keep their numbers and must keep their types. The parameters for
//! literals are numbered after them.

mod matching;
mod values;

use std::collections::BTreeSet;
use std::mem::{Discriminant, discriminant};

use alluvium_base::error::Result;
use alluvium_syntax::ast::{Dml, Expr, ExprKind};
use alluvium_syntax::{Shape, VisitorMut, Walk};
use alluvium_types::functions::{EvalContext, Volatility};
use alluvium_types::{BaseType, DataType, Datum};
pub use values::LiteralParameters;
use values::Reading;

use crate::PlanContext;
use crate::binder::expressions::constant::fold;
use crate::binder::{Binder, Bound, fold_cast};
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;

/// A statement that has been bound as it is written, against which its forms with parameters are checked.
pub struct Example<'a> {
    statement: &'a Dml,
    shape: &'a Shape<'a>,
    /// The types that the client has given for its parameters. The type of any other of its parameters is unknown here.
    hints: Vec<DataType>,
    /// The types that the binder has found for the client's parameters.
    client_types: Vec<DataType>,
    operators: Operators,
    /// The literals that may become parameters, in the order of the text.
    candidates: Vec<Reading>,
}

/// A form of an [`Example`] in which some literals are parameters.
pub struct Parameterized {
    /// The statement with parameters.
    pub bound: Bound,
    /// The way from the literals of a statement to the values of the parameters.
    pub parameters: LiteralParameters,
    /// The values of the parameters in the example, with NULL for those of the client.
    pub values: Vec<Datum>,
    /// Whether some values of the parameters might match the definition of a partial index or an expression index.
    pub may_match_index: bool,
}

impl<'a> Example<'a> {
    /// Binds a statement whose positions refer to `shape`. Returns `None` if no other statement may share its plan.
    pub fn bind(
        statement: &'a Dml,
        shape: &'a Shape<'a>,
        hints: &[Option<DataType>],
        context: &PlanContext<'_>,
    ) -> Option<Self> {
        if matching::has_grouping_sets(statement).ok()? {
            return None;
        }
        let mut hints: Vec<_> = hints.iter().map(|hint| hint.unwrap_or(DataType::UNKNOWN)).collect();
        let (bound, uses) = Binder::with_literal_uses(statement, shape, hints.clone(), usize::MAX, context).ok()?;
        hints.resize(bound.parameters.len(), DataType::UNKNOWN);
        if !shape.long_lists().iter().all(|first| uses.sets.contains(first)) {
            return None;
        }
        let candidates = uses.values.into_iter().filter_map(|(literal, used)| {
            let data_type = *used.types.first()?;
            let is_plain = used.types.iter().all(|other| *other == data_type) && has_plain_input(data_type);
            is_plain.then_some(Reading { literal, is_negated: used.is_negated, is_string: used.is_string, data_type })
        });
        Some(Self {
            statement,
            shape,
            hints,
            client_types: bound.parameters.clone(),
            operators: Operators::of(bound, &context.eval),
            candidates: candidates.collect(),
        })
    }

    /// Returns the types of the client's parameters.
    pub fn client_types(&self) -> &[DataType] {
        &self.client_types
    }

    /// Returns the numbers of the literals that may become parameters, in ascending order.
    pub fn candidates(&self) -> Vec<usize> {
        self.candidates.iter().map(|reading| reading.literal).collect()
    }

    /// Binds the statement with parameters in place of some candidates. Returns `None` unless it keeps its meaning.
    pub fn with_parameters(&self, literals: &BTreeSet<usize>, context: &PlanContext<'_>) -> Option<Parameterized> {
        let readings: Vec<_> = self.candidates.iter().filter(|own| literals.contains(&own.literal)).copied().collect();
        let first = self.client_types.len();
        let mut statement = self.statement.clone();
        statement.walk_mut(&mut Replacer { shape: self.shape, readings: &readings, first }).ok()?;
        let types = readings.iter().map(|own| if own.is_string { DataType::UNKNOWN } else { own.data_type });
        let types = self.hints.iter().copied().chain(types).collect();
        let (mut bound, _) = Binder::with_literal_uses(&statement, self.shape, types, first, context).ok()?;
        let mut used = BTreeSet::new();
        let mut needs_values = bound.needs_values;
        for_each_part(&mut bound.query.rel, &mut |part| {
            needs_values |= needs_constants(part, first);
            if let Scalar::Parameter { index, .. } = part
                && *index >= first
            {
                used.insert(*index);
            }
        });
        if needs_values
            || used.len() != readings.len()
            || !bound.parameters.iter().eq(self.client_types.iter().chain(readings.iter().map(|own| &own.data_type)))
            || matching::may_merge_volatile_calls(&mut bound.query.rel)
            || matching::may_merge_sets(&mut bound.query.rel)
        {
            return None;
        }
        let parameters = LiteralParameters::new(first, readings, &mut bound);
        let values = parameters.values(self.shape, &context.eval)?;
        let mut with_values = bound.clone();
        for_each_part(&mut with_values.query.rel, &mut |part| {
            if let Scalar::Parameter { index, data_type } = *part
                && index >= first
            {
                let data_type = if data_type.is_unknown() { bound.parameters[index] } else { data_type };
                *part = Scalar::Literal { value: values[index].clone(), data_type };
            }
        });
        if !Operators::of(with_values, &context.eval).same(&self.operators) {
            return None;
        }
        let may_match_index = matching::may_match_index(&mut bound, &context.eval).ok()?;
        Some(Parameterized { bound, parameters, values, may_match_index })
    }
}

/// Returns whether reading a value of a type needs neither a privilege nor the check of a domain.
fn has_plain_input(data_type: DataType) -> bool {
    use BaseType::*;
    let names_object = matches!(
        data_type.base,
        Regclass
            | Regtype
            | Regproc
            | Regprocedure
            | Regoper
            | Regoperator
            | Regnamespace
            | Regrole
            | Regconfig
            | Regdictionary
            | Aclitem
    );
    !names_object && data_type == data_type.bare() && (data_type.custom == 0 || data_type.base == Enum)
}

/// Returns whether a node reads only parameters and constants, and would change how often other code runs if it read only
/// constants. A constant condition removes parts of a plan, and an immutable routine of constants is called only once.
/// Only the parameters from the index `first` on count, because the written statement has the others too.
fn needs_constants(scalar: &Scalar, first: usize) -> bool {
    let is_routine = matches!(scalar, Scalar::Call { function, .. } if !function.is_builtin());
    let is_condition = scalar.data_type() == DataType::BOOL && !is_parameter(scalar);
    let is_mutable =
        |part: &Scalar| matches!(part, Scalar::Call { function, .. } if function.volatility() != Volatility::Immutable);
    (is_routine || is_condition)
        && scalar.is_stable_constant()
        && !scalar.any(&is_mutable)
        && scalar.any(&|part| is_parameter_from(part, first))
}

/// Visits each node of each expression of a statement, operands first.
fn for_each_part(rel: &mut Rel, visit: &mut dyn FnMut(&mut Scalar)) {
    rel.for_each_scalar_deep_mut(&mut |scalar| scalar.rewrite(visit));
}

fn is_parameter(scalar: &Scalar) -> bool {
    matches!(scalar, Scalar::Parameter { .. })
}

fn is_parameter_from(scalar: &Scalar, first: usize) -> bool {
    matches!(scalar, Scalar::Parameter { index, .. } if *index >= first)
}

/// Puts parameters in the places of literals.
struct Replacer<'a> {
    shape: &'a Shape<'a>,
    readings: &'a [Reading],
    /// The index of the parameter for the first reading.
    first: usize,
}

impl VisitorMut for Replacer<'_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Some((literal, _)) = self.shape.literal_of(expr)
            && let Ok(index) = self.readings.binary_search_by_key(&literal, |reading| reading.literal)
            && let Ok(number) = (self.first + index + 1).try_into()
        {
            expr.kind = ExprKind::Parameter(number);
        }
        Ok(())
    }
}

/// The operators of a bound statement and of its subqueries, each with its folded expressions.
struct Operators(Vec<(Discriminant<Rel>, Vec<Scalar>)>);

impl Operators {
    fn of(mut bound: Bound, eval: &EvalContext) -> Self {
        let take = |scalar: &mut Scalar| std::mem::replace(scalar, Scalar::bool(true));
        for_each_part(&mut bound.query.rel, &mut |part| *part = fold_cast(fold(take(part), eval), eval));
        let mut operators = Vec::new();
        bound.query.rel.for_each_rel_mut(&mut |rel| {
            let mut scalars = Vec::new();
            rel.for_each_scalar_mut(&mut |scalar| scalars.push(take(scalar)));
            operators.push((discriminant(rel), scalars));
            // The comparison of expressions knows only some operators, so it must find none in a subquery.
            *rel = Rel::unit();
        });
        Self(operators)
    }

    fn same(&self, other: &Self) -> bool {
        self.0.len() == other.0.len()
            && self.0.iter().zip(&other.0).all(|((left_kind, left), (right_kind, right))| {
                left_kind == right_kind
                    && left.len() == right.len()
                    && left.iter().zip(right).all(|(left, right)| left.same_key(right))
            })
    }
}
