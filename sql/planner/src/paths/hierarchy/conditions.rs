//! Reduction of a scan's predicates to conditions on a partition key.

use alluvium_catalog::PartitionSet;
use alluvium_types::Datum;

use crate::conditions::{Operand, negation, normal_form};
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;
use crate::logical::scalar::Scalar;
use crate::paths::access::is_search_value;
use crate::plan::{KeyCondition, Test};

/// The values that one scan compares with partition keys, across all levels of partitioning.
pub(super) struct Operands {
    own: ColumnSet,
    /// The operands. Each is flagged if its comparison depends on the time zone.
    values: Vec<(Scalar, bool)>,
    /// The value of each operand, if it is known at planning time.
    literals: Vec<Option<Datum>>,
}

impl Operands {
    pub(super) fn new(scan: &Scan) -> Self {
        Self { own: ColumnSet::output_of_scan(scan), values: Vec::new(), literals: Vec::new() }
    }

    pub(super) fn literals(&self) -> &[Option<Datum>] {
        &self.literals
    }

    /// Whether an execution can exclude more partitions than planning.
    pub(super) fn has_unknown(&self) -> bool {
        self.literals.iter().any(Option::is_none)
    }

    pub(super) fn into_values(self) -> Vec<(Scalar, bool)> {
        self.values
    }

    /// The restrictions that predicates place on a key.
    pub(super) fn condition(&mut self, predicates: &[Scalar], parts: &[Scalar], set: &PartitionSet) -> KeyCondition {
        let operand = |(at, expr)| Operand { expr, data_type: set.types()[at], collator: set.collator(at) };
        let key: Vec<Operand<'_>> = parts.iter().enumerate().map(operand).collect();
        self.reduce_all(predicates, &key)
    }

    fn reduce_all(&mut self, predicates: &[Scalar], key: &[Operand<'_>]) -> KeyCondition {
        KeyCondition::And(predicates.iter().filter_map(|predicate| self.reduce(predicate, key)).collect())
    }

    /// Returns the condition that the key meets where a predicate is true, or `None` if nothing is known.
    fn reduce(&mut self, predicate: &Scalar, key: &[Operand<'_>]) -> Option<KeyCondition> {
        let is_argument = |value: &Scalar| is_search_value(value, &self.own) && !value.has_correlated_subquery();
        let found =
            key.iter().enumerate().find_map(|(at, part)| Some((at, part.restriction(predicate, &is_argument)?)));
        if let Some((column, restriction)) = found {
            return Some(KeyCondition::Column(column, restriction.map(|test| self.add(test))));
        }
        match predicate {
            Scalar::And(terms) => Some(self.reduce_all(terms, key)),
            Scalar::Or(terms) => {
                terms.iter().map(|term| self.reduce(term, key)).collect::<Option<_>>().map(KeyCondition::Or)
            }
            Scalar::BooleanTest { expr, value, negated: false } => {
                let form = if *value { normal_form } else { negation };
                self.reduce(&form(Scalar::clone(expr)), key)
            }
            _ => None,
        }
    }

    /// Registers the argument of a test as an operand, and returns its number.
    fn add(&mut self, test: &Test<&Scalar>) -> usize {
        self.literals.push(match test.argument {
            Scalar::Literal { value, .. } if !test.is_zoned => Some(value.clone()),
            _ => None,
        });
        self.values.push((test.argument.clone(), test.is_zoned));
        self.values.len() - 1
    }
}
