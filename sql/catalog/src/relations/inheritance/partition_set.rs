//! [`PartitionSet`]: the partitions of one table in the order of their bounds. It answers routing and pruning by binary search.

use std::cmp::Ordering;
use std::hash::BuildHasher;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::collation::Collator;
use alluvium_types::functions::partition_hash;
use alluvium_types::{DataType, Datum};
use foldhash::quality::FixedState;

use super::{BoundValue, PartitionBound, PartitionKey, PartitionStrategy, RangeValue};
use crate::{Oid, Table};

/// The partitions of a table. They are numbered in the order of their bounds, and the default partition is the last.
#[derive(Clone, Debug)]
pub struct PartitionSet {
    strategy: PartitionStrategy,
    types: Vec<DataType>,
    /// The collator of each key column. Empty if all columns compare by bytes. The bounds hold the sort keys of their
    /// values.
    collators: Vec<Option<Collator>>,
    members: Vec<(Oid, PartitionBound)>,
    /// The values of list partitions, ascending, each with its partition's number.
    listed: Vec<(Datum, usize)>,
    /// The distinct moduli of hash partitions.
    moduli: Vec<u32>,
    version: u64,
}

/// The values that one column of a partition key may have. NULL counts as the greatest value.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct KeyInterval {
    pub lower: Bound<Datum>,
    pub upper: Bound<Datum>,
}

impl KeyInterval {
    /// All values, and NULL.
    pub const ALL: Self = Self { lower: Unbounded, upper: Unbounded };

    /// Returns the interval that contains only `value`, which may be NULL.
    pub fn point(value: Datum) -> Self {
        Self { lower: Included(value.clone()), upper: Included(value) }
    }

    /// Returns the values that are in both intervals, or `None` if there are none.
    pub fn intersection(&self, other: &Self) -> Option<Self> {
        let tighter = |a: &Bound<Datum>, b: &Bound<Datum>, inward: Ordering| match (a, b) {
            (Unbounded, end) | (end, Unbounded) => end.clone(),
            (Included(x) | Excluded(x), Included(y) | Excluded(y)) => match x.compare(y) {
                Ordering::Equal if matches!(a, Excluded(_)) => a.clone(),
                order if order == inward => a.clone(),
                _ => b.clone(),
            },
        };
        let lower = tighter(&self.lower, &other.lower, Ordering::Greater);
        let upper = tighter(&self.upper, &other.upper, Ordering::Less);
        let is_empty = match (&lower, &upper) {
            (Included(low), Included(high)) => low > high,
            (Included(low) | Excluded(low), Included(high) | Excluded(high)) => low >= high,
            _ => false,
        };
        (!is_empty).then_some(Self { lower, upper })
    }

    fn as_point(&self) -> Option<&Datum> {
        match (&self.lower, &self.upper) {
            (Included(low), Included(high)) if low == high => Some(low),
            _ => None,
        }
    }
}

/// A position in the order of range partition keys: just before or just after all keys that begin with some values.
struct Cut<'a> {
    prefix: Vec<&'a Datum>,
    is_after: bool,
}

impl Cut<'_> {
    /// Compares a bound of a range partition with this position. The bound lies just before the keys that equal it.
    fn place_of(&self, end: &[RangeValue]) -> Ordering {
        let differs = end.iter().zip(&self.prefix).map(|(end, value)| end.compare(value)).find(|order| order.is_ne());
        differs.unwrap_or(match (end.get(self.prefix.len()), self.is_after) {
            (None | Some(RangeValue::Min), false) | (Some(RangeValue::Max), true) => Ordering::Equal,
            (_, false) => Ordering::Greater,
            (_, true) => Ordering::Less,
        })
    }
}

fn range_of(member: &(Oid, PartitionBound)) -> (&[RangeValue], &[RangeValue]) {
    match &member.1 {
        PartitionBound::Range { from, to } => (from, to),
        _ => (&[], &[]),
    }
}

fn hash_of(bound: &PartitionBound) -> (u32, u32) {
    match bound {
        PartitionBound::Hash { modulus, remainder } => (*modulus, *remainder),
        _ => (0, 0),
    }
}

/// Returns a copy of a partition bound with its values replaced by their collation sort keys.
fn collated(bound: &PartitionBound, collators: &[Option<Collator>]) -> PartitionBound {
    let mut bound = bound.clone();
    let apply = |at: usize, BoundValue { value, .. }: &mut BoundValue| {
        if let Some(Some(collator)) = collators.get(at) {
            *value = collator.apply(value).expect("a set of partitions is made without supervision");
        }
    };
    match &mut bound {
        PartitionBound::List(values) => values.iter_mut().for_each(|value| apply(0, value)),
        PartitionBound::Range { from, to } => {
            for (at, end) in from.iter_mut().enumerate().chain(to.iter_mut().enumerate()) {
                if let RangeValue::Value(value) = end {
                    apply(at, value);
                }
            }
        }
        PartitionBound::Default | PartitionBound::Hash { .. } => {}
    }
    bound
}

impl PartitionSet {
    pub(super) fn new<'a>(key: &PartitionKey, partitions: impl Iterator<Item = &'a Arc<Table>>) -> Self {
        let mut collators: Vec<_> = key.parts.iter().map(|part| part.collator.clone()).collect();
        if collators.iter().all(Option::is_none) {
            collators.clear();
        }
        let member = |table: &Arc<Table>| Some((table.oid, collated(table.inheritance.bound.as_ref()?, &collators)));
        let mut members: Vec<_> = partitions.filter_map(member).collect();
        members.sort_by(|(_, a), (_, b)| match (a, b) {
            (PartitionBound::List(a), PartitionBound::List(b)) => a.iter().min().cmp(&b.iter().min()),
            (PartitionBound::Range { from: a, .. }, PartitionBound::Range { from: b, .. }) => a.cmp(b),
            _ => (*a == PartitionBound::Default, hash_of(a)).cmp(&(*b == PartitionBound::Default, hash_of(b))),
        });
        let mut listed = Vec::new();
        let mut moduli = Vec::new();
        for (number, (_, bound)) in members.iter().enumerate() {
            match bound {
                PartitionBound::List(values) => listed.extend(values.iter().map(|value| (value.value.clone(), number))),
                PartitionBound::Hash { modulus, .. } => moduli.push(*modulus),
                PartitionBound::Default | PartitionBound::Range { .. } => {}
            }
        }
        listed.sort();
        moduli.dedup();
        let version =
            FixedState::with_seed(1).hash_one((members.iter().map(|(oid, _)| *oid).collect::<Vec<_>>(), &listed));
        let version = members.iter().fold(version, |version, member| {
            let (from, to) = range_of(member);
            let ends = from.iter().chain(to).map(|end| match end {
                RangeValue::Value(end) => Ok(&end.value),
                other => Err(*other == RangeValue::Max),
            });
            FixedState::with_seed(version).hash_one((ends.collect::<Vec<_>>(), hash_of(&member.1)))
        });
        Self {
            strategy: key.strategy,
            types: key.parts.iter().map(|part| part.data_type).collect(),
            collators,
            members,
            listed,
            moduli,
            version,
        }
    }

    /// A digest of the partitions and their bounds.
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// Returns the partitioning strategy of the table.
    pub fn strategy(&self) -> PartitionStrategy {
        self.strategy
    }

    /// Returns the types of the partition key.
    pub fn types(&self) -> &[DataType] {
        &self.types
    }

    /// Returns the collator of a column of the partition key.
    pub fn collator(&self, column: usize) -> Option<&Collator> {
        self.collators.get(column)?.as_ref()
    }

    /// Returns whether the bound of a range partition admits no keys.
    pub fn is_empty_range(&self, bound: &PartitionBound) -> bool {
        matches!(collated(bound, &self.collators), PartitionBound::Range { from, to } if from >= to)
    }

    /// The partitions with their bounds, by number.
    pub fn members(&self) -> &[(Oid, PartitionBound)] {
        &self.members
    }

    /// The number of the default partition.
    pub fn default_partition(&self) -> Option<usize> {
        self.members
            .last()
            .filter(|(_, bound)| matches!(bound, PartitionBound::Default))
            .map(|_| self.members.len() - 1)
    }

    /// The same set with a default partition, which has the OID 0 if the table has none.
    pub fn with_default_partition(&self) -> Self {
        let mut set = self.clone();
        set.members.extend(self.default_partition().is_none().then_some((0, PartitionBound::Default)));
        set
    }

    /// The partitions other than the default one.
    fn bounded(&self) -> &[(Oid, PartitionBound)] {
        &self.members[..self.default_partition().unwrap_or(self.members.len())]
    }

    /// The partition of a row with this key.
    pub fn route(&self, key: &[Datum]) -> Result<Option<Oid>> {
        let found = if self.collators.is_empty() {
            self.find(key)?
        } else {
            let apply = |(at, value): (usize, &Datum)| {
                self.collator(at).map_or_else(|| Ok(value.clone()), |by| by.apply(value))
            };
            self.find(&key.iter().enumerate().map(apply).collect::<Result<Vec<_>>>()?)?
        };
        Ok(found.or_else(|| self.default_partition()).map(|number| self.members[number].0))
    }

    /// Returns the number of the partition whose bound contains `key`.
    fn find(&self, key: &[Datum]) -> Result<Option<usize>> {
        let bounded = self.bounded();
        Ok(match self.strategy {
            PartitionStrategy::List => {
                self.listed.binary_search_by(|(value, _)| value.compare(&key[0])).ok().map(|at| self.listed[at].1)
            }
            PartitionStrategy::Range if key.iter().any(Datum::is_null) => None,
            PartitionStrategy::Range => {
                let is_above = |end: &[RangeValue]| {
                    end.iter().zip(key).map(|(end, value)| end.compare(value)).find(|order| order.is_ne())
                        == Some(Ordering::Greater)
                };
                let number = bounded.partition_point(|member| !is_above(range_of(member).1));
                bounded.get(number).filter(|member| !is_above(range_of(member).0)).map(|_| number)
            }
            PartitionStrategy::Hash => {
                let hash = partition_hash(key, &self.types)?;
                self.moduli.iter().find_map(|modulus| {
                    let wanted = (*modulus, (hash % u64::from(*modulus)) as u32);
                    bounded.binary_search_by_key(&wanted, |(_, bound)| hash_of(bound)).ok()
                })
            }
        })
    }

    /// Adds the numbers of the partitions that may have rows whose key has its columns in these intervals. The ends are sort
    /// keys where a column has a collator.
    pub fn select(&self, key: &[KeyInterval], found: &mut Vec<usize>) -> Result<()> {
        let fixed: Vec<&Datum> = key.iter().map_while(KeyInterval::as_point).collect();
        if fixed.len() == key.len() {
            let key: Vec<Datum> = fixed.into_iter().cloned().collect();
            found.extend(self.find(&key)?.or_else(|| self.default_partition()));
            return Ok(());
        }
        let is_covered = match self.strategy {
            PartitionStrategy::Hash => {
                found.extend(0..self.members.len());
                true
            }
            PartitionStrategy::List => {
                let after = |end: &Datum, is_after: bool| {
                    self.listed.partition_point(|(value, _)| if is_after { value <= end } else { value < end })
                };
                let first = match &key[0].lower {
                    Unbounded => 0,
                    Included(end) | Excluded(end) => after(end, matches!(key[0].lower, Excluded(_))),
                };
                let end = match &key[0].upper {
                    Unbounded => self.listed.len(),
                    Included(end) | Excluded(end) => after(end, matches!(key[0].upper, Included(_))),
                };
                found.extend(self.listed[first..end.max(first)].iter().map(|(_, number)| *number));
                false
            }
            PartitionStrategy::Range => self.select_ranges(key, fixed, found),
        };
        found.extend(self.default_partition().filter(|_| !is_covered));
        Ok(())
    }

    /// Adds the range partitions that may hold rows in the intervals `key`, and returns whether they hold all such
    /// rows. `fixed` are the values of the leading columns.
    fn select_ranges<'a>(&self, key: &'a [KeyInterval], fixed: Vec<&'a Datum>, found: &mut Vec<usize>) -> bool {
        if key.iter().any(|column| column.as_point().is_some_and(Datum::is_null)) {
            return false;
        }
        let next = &key[fixed.len()];
        let cut = |end: &'a Bound<Datum>, is_upper: bool| match end {
            Included(value) | Excluded(value) if !value.is_null() => {
                Cut { prefix: [&fixed[..], &[value]].concat(), is_after: is_upper == matches!(end, Included(_)) }
            }
            _ => Cut { prefix: fixed.clone(), is_after: is_upper },
        };
        let lower = cut(&next.lower, false);
        let upper = cut(&next.upper, true);
        let bounded = self.bounded();
        let first = bounded.partition_point(|member| lower.place_of(range_of(member).1).is_le());
        let end = bounded.partition_point(|member| upper.place_of(range_of(member).0).is_lt()).max(first);
        found.extend(first..end);
        let chosen = &bounded[first..end];
        let excludes_null = |column: &KeyInterval| match &column.upper {
            Included(value) => !value.is_null(),
            other => matches!(other, Excluded(_)),
        };
        key.iter().all(excludes_null)
            && chosen.first().is_some_and(|member| lower.place_of(range_of(member).0).is_le())
            && chosen.last().is_some_and(|member| upper.place_of(range_of(member).1).is_ge())
            && chosen.windows(2).all(|pair| range_of(&pair[0]).1 == range_of(&pair[1]).0)
    }

    /// Returns an existing partition that would overlap a new partition with the bound `new`.
    pub fn overlapping(&self, new: &PartitionBound) -> Option<Oid> {
        let new = &collated(new, &self.collators);
        if let PartitionBound::List(values) = new {
            let listed = |value: &Datum| self.listed.binary_search_by(|(known, _)| known.compare(value)).ok();
            return values.iter().find_map(|value| listed(&value.value)).map(|at| self.members[self.listed[at].1].0);
        }
        let overlaps = |bound: &PartitionBound| match (bound, new) {
            (PartitionBound::Default, PartitionBound::Default) => true,
            (PartitionBound::Range { from, to }, PartitionBound::Range { from: low, to: high }) => {
                from < high && low < to
            }
            (PartitionBound::Hash { .. }, PartitionBound::Hash { modulus, remainder }) => {
                let (other_modulus, other_remainder) = hash_of(bound);
                let common = other_modulus.min(*modulus);
                other_remainder % common == remainder % common
            }
            _ => false,
        };
        self.members.iter().find(|(_, bound)| overlaps(bound)).map(|(oid, _)| *oid)
    }
}
