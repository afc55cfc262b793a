//! Reduction of a scan's predicates to conditions on a partition key.

use alluvium_catalog::PartitionSet;
use alluvium_types::functions::Comparison;
use alluvium_types::{BaseType, DataType, Datum, SearchFit, search_fit};

use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;
use crate::logical::scalar::Scalar;
use crate::paths::access::is_search_value;
use crate::plan::{KeyComparison, KeyCondition};
use crate::proofs::casts::{keeps_order, searchable_operand};

/// The values that one scan compares with partition keys, across all levels of partitioning.
pub(super) struct Operands {
    own: ColumnSet,
    /// The operands. Each is flagged if its comparison depends on the time zone.
    values: Vec<(Scalar, bool)>,
    /// The value of each operand, if it is known at planning time.
    literals: Vec<Option<Datum>>,
}

/// The partition key of one level of partitioning, expressed over the scan's columns.
#[derive(Clone, Copy)]
struct Key<'a> {
    parts: &'a [Scalar],
    set: &'a PartitionSet,
}

impl Key<'_> {
    /// Returns the partition key column that an expression matches, ignoring casts that preserve order.
    fn column(&self, scalar: &Scalar) -> Option<usize> {
        self.parts.iter().position(|part| part.same(scalar)).or_else(|| match scalar {
            Scalar::Cast { expr, to, .. } if keeps_order(expr.data_type(), *to) => self.column(expr),
            _ => None,
        })
    }

    /// Returns the partition key column that an expression matches. The operator must compare the column with a value
    /// of this type in the same way as partition bounds are compared.
    fn compared(&self, scalar: &Scalar, operator: Comparison, value: DataType) -> Option<usize> {
        let (operand, by) = scalar.ordered_by();
        let column = self.column(operand).or_else(|| self.column(searchable_operand(operand, value)?))?;
        let is_equality = by.is_none() && matches!(operator, Comparison::Equal | Comparison::NotEqual);
        let own = self.set.collator(column);
        (own == by || is_equality && own.is_some_and(|own| own.is_deterministic())).then_some(column)
    }
}

/// The comparison that is true where this one is false.
fn negation(operator: Comparison) -> Comparison {
    match operator {
        Comparison::Equal => Comparison::NotEqual,
        Comparison::NotEqual => Comparison::Equal,
        Comparison::Less => Comparison::GreaterOrEqual,
        Comparison::LessOrEqual => Comparison::Greater,
        Comparison::Greater => Comparison::LessOrEqual,
        Comparison::GreaterOrEqual => Comparison::Less,
    }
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
        KeyCondition::And(
            predicates.iter().filter_map(|predicate| self.reduce(predicate, true, Key { parts, set })).collect(),
        )
    }

    /// The restriction on the key where a predicate has the value `wanted`; `None`: nothing is known.
    fn reduce(&mut self, predicate: &Scalar, wanted: bool, key: Key<'_>) -> Option<KeyCondition> {
        let as_wanted = |operator: Comparison| if wanted { operator } else { negation(operator) };
        if let Some(column) = key.parts.iter().position(|part| part.same(predicate)) {
            return self.compare(column, Comparison::Equal, &Scalar::bool(wanted), key).map(KeyCondition::Compare);
        }
        match predicate {
            Scalar::And(terms) | Scalar::Or(terms) => {
                let terms = terms.iter().map(|term| self.reduce(term, wanted, key));
                combine(terms, matches!(predicate, Scalar::And(_)) == wanted)
            }
            Scalar::Not(inner) => self.reduce(inner, !wanted, key),
            Scalar::BooleanTest { expr, value, negated } if *negated != wanted => self.reduce(expr, *value, key),
            Scalar::BooleanTest { expr, value, .. } => {
                let column = key.column(expr)?;
                Some(KeyCondition::Or(vec![
                    self.reduce(expr, !value, key)?,
                    KeyCondition::IsNull { column, negated: false },
                ]))
            }
            Scalar::IsNull { expr, negated } if !expr.data_type().is_record() => {
                Some(KeyCondition::IsNull { column: key.column(expr)?, negated: *negated == wanted })
            }
            Scalar::Call { function, args, .. } => {
                let (operator, [left, right]) = (as_wanted(function.comparison()?), args.as_slice()) else {
                    return None;
                };
                let mut compare = |side: &Scalar, operator: Comparison, value: &Scalar| {
                    self.compare(key.compared(side, operator, value.data_type())?, operator, value, key)
                };
                let forward = compare(left, operator, right);
                forward.or_else(|| compare(right, operator.commutator(), left)).map(KeyCondition::Compare)
            }
            Scalar::InList { expr, list, negated } => {
                let is_among = *negated != wanted;
                let operator = if is_among { Comparison::Equal } else { Comparison::NotEqual };
                let terms = list.iter().map(|value| {
                    let column = key.compared(expr, operator, value.data_type())?;
                    self.compare(column, operator, value, key).map(KeyCondition::Compare)
                });
                combine(terms, !is_among)
            }
            Scalar::Quantified { expr, operator, array, all } => {
                let operator = as_wanted(operator.comparison()?);
                let element = array.data_type().element()?;
                let comparison = self.operand(key.compared(expr, operator, element)?, operator, array, element, key)?;
                Some(KeyCondition::Quantified { comparison, all: *all == wanted })
            }
            _ => None,
        }
    }

    fn compare(&mut self, column: usize, operator: Comparison, value: &Scalar, key: Key<'_>) -> Option<KeyComparison> {
        self.operand(column, operator, value, value.data_type(), key)
    }

    /// Registers a value that a partition key column is compared with, together with the type of the comparison.
    fn operand(
        &mut self,
        column: usize,
        operator: Comparison,
        value: &Scalar,
        data_type: DataType,
        key: Key<'_>,
    ) -> Option<KeyComparison> {
        let own_type = key.set.types()[column];
        let is_sort_key = key.set.collator(column).is_some() && data_type.base == BaseType::Bytea;
        let data_type = if is_sort_key { own_type } else { data_type };
        let fit = search_fit(own_type, data_type)?;
        let is_correlated =
            |part: &Scalar| matches!(part, Scalar::Subquery(subquery) if !ColumnSet::free(&subquery.query).is_empty());
        // As text, the blanks at the end of the operand count; in the order of the bounds they do not.
        let is_padded = own_type.base == BaseType::Bpchar && !own_type.same_type(data_type);
        if is_padded || !is_search_value(value, &self.own) || value.any(&is_correlated) {
            return None;
        }
        let is_zoned = (own_type.base == BaseType::Timestamptz) != (data_type.base == BaseType::Timestamptz);
        self.literals.push(match value {
            Scalar::Literal { value, .. } if !is_zoned => Some(value.clone()),
            _ => None,
        });
        self.values.push((value.clone(), is_zoned));
        Some(KeyComparison { column, operator, operand: self.values.len() - 1, is_loose: fit == SearchFit::Loose })
    }
}

/// Combines conditions with AND if `all` is set, and otherwise with OR.
fn combine(terms: impl Iterator<Item = Option<KeyCondition>>, all: bool) -> Option<KeyCondition> {
    if all {
        Some(KeyCondition::And(terms.flatten().collect()))
    } else {
        terms.collect::<Option<_>>().map(KeyCondition::Or)
    }
}
