//! [`Pruning`]: the choice of the partitions that may have rows for a scan.
//!
//! The conditions on each level's key are reduced to tests against *operands*, which read no row of the table. The choice is made
//! with the operands that are known: literals when the statement is planned, parameters when its tables are locked, and all of them
//! when the scan starts. An unknown operand excludes nothing, so each choice is within the one before.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::{KeyInterval, Oid, PartitionSet};
use alluvium_types::functions::{EvalContext, ValueTest};
use alluvium_types::{Datum, ValueSet};

use super::{Expr, Restriction};

/// The maximum number of alternatives that a conjunction is expanded into. Further terms are ignored.
const MAX_ALTERNATIVES: usize = 4096;

/// Run-time partition pruning, which selects the inputs of an Append to scan.
#[derive(Debug)]
pub struct Pruning {
    /// The values that keys are compared with.
    pub operands: Vec<Operand>,
    /// The partition that each input scans.
    pub tables: Vec<Oid>,
    /// Whether at most one input is chosen.
    pub is_single: bool,
    pub(crate) root: PruningLevel,
}

/// A value that a partition key is compared with.
#[derive(Clone, Debug)]
pub struct Operand {
    /// The expression for the value. It reads no row of the table.
    pub expr: Expr,
    /// Whether the comparison depends on the time zone.
    pub is_zoned: bool,
}

/// The pruning information for one partitioned table in a hierarchy.
#[derive(Clone, Debug)]
pub(crate) struct PruningLevel {
    pub partitions: Arc<PartitionSet>,
    pub condition: KeyCondition,
    /// The partitions that planning has kept, ascending by their numbers in the set.
    pub branches: Vec<(usize, Branch)>,
}

#[derive(Clone, Debug)]
pub(crate) enum Branch {
    /// The number of an input.
    Input(usize),
    Level(PruningLevel),
}

/// A condition that the keys of all wanted rows meet.
#[derive(Clone, Debug)]
pub(crate) enum KeyCondition {
    And(Vec<KeyCondition>),
    Or(Vec<KeyCondition>),
    /// A restriction of the key's column at a position. Its arguments are the numbers of operands.
    Column(usize, Restriction<usize>),
}

/// The partition keys that meet a condition, as a union of alternatives. Each alternative has one interval for each
/// column.
type Alternatives = Vec<Vec<KeyInterval>>;

impl Pruning {
    /// Returns the inputs that may have rows, in ascending order. `values` holds the operand values that are known.
    pub fn choose(&self, values: &[Option<Datum>], eval: &EvalContext) -> Result<Vec<usize>> {
        let mut inputs = Vec::new();
        self.root.choose(values, eval, &mut inputs)?;
        inputs.sort_unstable();
        Ok(inputs)
    }
}

impl PruningLevel {
    fn choose(&self, values: &[Option<Datum>], eval: &EvalContext, inputs: &mut Vec<usize>) -> Result<()> {
        for number in self.condition.partitions(&self.partitions, values, eval)? {
            match self.branches.binary_search_by_key(&number, |(number, _)| *number).map(|at| &self.branches[at].1) {
                Ok(Branch::Input(input)) => inputs.push(*input),
                Ok(Branch::Level(level)) => level.choose(values, eval, inputs)?,
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// About how many inputs are chosen when all operands are known.
    pub(crate) fn expected_inputs(&self) -> f64 {
        let inputs = self.branches.iter().map(|(_, branch)| match branch {
            Branch::Input(_) => 1.0,
            Branch::Level(level) => level.expected_inputs(),
        });
        let is_fixed = (0..self.partitions.types().len()).all(|column| self.condition.fixes(column));
        if is_fixed { inputs.fold(0.0, f64::max) } else { inputs.sum() }
    }
}

impl KeyCondition {
    /// The condition that every key meets.
    pub(crate) const TRUE: Self = Self::And(Vec::new());

    /// Returns the numbers of the partitions that may hold keys that meet the condition, in ascending order.
    pub(crate) fn partitions(
        &self,
        set: &PartitionSet,
        values: &[Option<Datum>],
        eval: &EvalContext,
    ) -> Result<Vec<usize>> {
        let mut found = Vec::new();
        for key in self.alternatives(set, values, eval) {
            set.select(&key, &mut found)?;
            if found.len() > 2 * set.members().len() {
                found.sort_unstable();
                found.dedup();
            }
        }
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }

    /// Returns whether the condition allows at most one value for a column.
    fn fixes(&self, fixed: usize) -> bool {
        match self {
            Self::And(terms) => terms.iter().any(|term| term.fixes(fixed)),
            Self::Column(column, restriction) if *column == fixed => match restriction {
                Restriction::Null { negated } => !negated,
                Restriction::Is(_) => true,
                Restriction::Test(test) => test.kind == ValueTest::EQUAL && test.is_exact && test.quantifier.is_none(),
                Restriction::All(_) | Restriction::Any(_) => false,
            },
            Self::Or(_) | Self::Column(..) => false,
        }
    }

    fn alternatives(&self, set: &PartitionSet, values: &[Option<Datum>], eval: &EvalContext) -> Alternatives {
        let types = set.types();
        let any_key = || vec![vec![KeyInterval::ALL; types.len()]];
        let of_column = |column: usize, interval: KeyInterval| {
            let mut key = vec![KeyInterval::ALL; types.len()];
            key[column] = interval;
            key
        };
        match self {
            Self::And(terms) => {
                terms.iter().map(|term| term.alternatives(set, values, eval)).reduce(both).unwrap_or_else(any_key)
            }
            Self::Or(terms) => terms.iter().flat_map(|term| term.alternatives(set, values, eval)).collect(),
            Self::Column(column, restriction) => {
                let collator = set.collator(*column);
                match restriction.values(types[*column], collator, eval, &mut |test| Ok(values[test.argument].clone()))
                {
                    Ok(allowed) => intervals(&allowed).into_iter().map(|own| of_column(*column, own)).collect(),
                    // No partition is pruned, and the condition itself reports the error.
                    Err(_) => any_key(),
                }
            }
        }
    }
}

/// Returns the intersection of two key sets, or a superset of it if there would be too many alternatives.
fn both(left: Alternatives, right: Alternatives) -> Alternatives {
    if left.len().min(right.len()) > 1 && left.len().saturating_mul(right.len()) > MAX_ALTERNATIVES {
        return left;
    }
    let common = |a: &[KeyInterval], b: &[KeyInterval]| {
        a.iter().zip(b).map(|(a, b)| a.intersection(b)).collect::<Option<Vec<_>>>()
    };
    left.iter().flat_map(|a| right.iter().filter_map(move |b| common(a, b))).collect()
}

/// Returns the intervals of a set in the form that partition bounds are searched by, in which NULL is the greatest value.
fn intervals(values: &ValueSet) -> Vec<KeyInterval> {
    let null = values.contains(&Datum::Null).then(|| KeyInterval::point(Datum::Null));
    if null.is_some() && values.has_all_values() {
        return vec![KeyInterval::ALL];
    }
    let below_null = |upper| if upper == Unbounded { Excluded(Datum::Null) } else { upper };
    values.spans().map(|span| KeyInterval { lower: span.lower, upper: below_null(span.upper) }).chain(null).collect()
}
