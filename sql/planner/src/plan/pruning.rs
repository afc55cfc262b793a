//! [`Pruning`]: the choice of the partitions that may have rows for a scan.
//!
//! The conditions on each level's key are reduced to comparisons with *operands*, which read no row of the table. The choice is made
//! with the operands that are known: literals when the statement is planned, parameters when its tables are locked, and all of them
//! when the scan starts. An unknown operand excludes nothing, so each choice is within the one before.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::{KeyInterval, Oid, PartitionSet};
use alluvium_types::collation::key_type;
use alluvium_types::functions::{Comparison, EvalContext};
use alluvium_types::{DataType, Datum, Place, SearchEnd, place};

use super::Expr;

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
    IsNull {
        column: usize,
        negated: bool,
    },
    Compare(KeyComparison),
    /// The operand is an array: ANY or ALL.
    Quantified {
        comparison: KeyComparison,
        all: bool,
    },
}

/// `key operator operand`
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyComparison {
    pub column: usize,
    pub operator: Comparison,
    pub operand: usize,
    /// Whether a search by the operand's type is inexact and may find extra values (see
    /// [`alluvium_types::SearchFit::Loose`]).
    pub is_loose: bool,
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
            Self::IsNull { column, negated } => *column == fixed && !negated,
            Self::Compare(with) => with.column == fixed && with.operator == Comparison::Equal && !with.is_loose,
            Self::Or(_) | Self::Quantified { .. } => false,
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
        let compared = |with: &KeyComparison, value: &Datum| -> Alternatives {
            let intervals = match set.collator(with.column) {
                // The sort key has the declared type bytea, for which it needs no conversion.
                Some(collator) => match collator.apply(value) {
                    Ok(key) => with.intervals(&key, key_type(types[with.column]), eval),
                    // No partition is pruned, and the comparison itself reports the error.
                    Err(_) => return any_key(),
                },
                None => with.intervals(value, types[with.column], eval),
            };
            intervals.into_iter().flatten().map(|interval| of_column(with.column, interval)).collect()
        };
        match self {
            Self::And(terms) => {
                terms.iter().map(|term| term.alternatives(set, values, eval)).reduce(both).unwrap_or_else(any_key)
            }
            Self::Or(terms) => terms.iter().flat_map(|term| term.alternatives(set, values, eval)).collect(),
            Self::IsNull { column, negated: false } => vec![of_column(*column, KeyInterval::point(Datum::Null))],
            Self::IsNull { column, negated: true } => {
                vec![of_column(*column, KeyInterval { lower: Unbounded, upper: Excluded(Datum::Null) })]
            }
            Self::Compare(with) => values[with.operand].as_ref().map_or_else(any_key, |value| compared(with, value)),
            Self::Quantified { comparison, all } => match &values[comparison.operand] {
                Some(Datum::Null) => Vec::new(),
                Some(Datum::Array(array)) => {
                    let each = array.elements.iter().map(|value| compared(comparison, value));
                    if *all {
                        each.take(MAX_ALTERNATIVES / 64).reduce(both).unwrap_or_else(any_key)
                    } else {
                        each.flatten().collect()
                    }
                }
                _ => any_key(),
            },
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

impl KeyComparison {
    /// Returns the intervals of column values for which the comparison may be true.
    fn intervals(&self, value: &Datum, column: DataType, eval: &EvalContext) -> [Option<KeyInterval>; 2] {
        if value.is_null() {
            return [None, None];
        }
        let above = |is_inclusive: bool| {
            let lower = match place(value, column, SearchEnd::Lower, eval) {
                Place::First => Unbounded,
                Place::At(value) if is_inclusive || self.is_loose => Included(value),
                Place::Below(value) => Included(value),
                Place::At(value) | Place::Above(value) => Excluded(value),
                Place::Last => return None,
            };
            Some(KeyInterval { lower, upper: Excluded(Datum::Null) })
        };
        let below = |is_inclusive: bool| {
            let upper = match place(value, column, SearchEnd::Upper, eval) {
                Place::First => return None,
                Place::At(value) if is_inclusive || self.is_loose => Included(value),
                Place::Above(value) => Included(value),
                Place::At(value) | Place::Below(value) => Excluded(value),
                Place::Last => Excluded(Datum::Null),
            };
            Some(KeyInterval { lower: Unbounded, upper })
        };
        match self.operator {
            Comparison::Equal => {
                [above(true).zip(below(true)).and_then(|(above, below)| above.intersection(&below)), None]
            }
            Comparison::NotEqual => [below(false), above(false)],
            operator if operator.is_lower_bound() => [above(operator.is_inclusive()), None],
            operator => [below(operator.is_inclusive()), None],
        }
    }
}
