//! [`Condition`]: a term of a filter as a loop over stored rows.

use std::cmp::Ordering;

use alluvium_base::error::Result;
use alluvium_storage::row::Field;
use alluvium_types::functions::{Comparison, Intrinsic, Volatility};
use alluvium_types::{BaseType, Datum, ValueKind, ValueRef, cast};
use smallvec::SmallVec;

use super::Selection;
use crate::Context;
use crate::expr::like::{SimplePattern, is_simple_like};
use crate::expr::{CompiledExpr, CompiledSubqueryKind, ConstantList, Steps};
use crate::table::{ScanColumns, StoredColumn};

/// The way in which a term is tested on stored rows. The operands stay in the term.
pub(super) enum Condition {
    /// `IS NULL` or `IS NOT NULL`, on a column of any type.
    IsNull { column: StoredColumn, negated: bool },
    /// A test of one column against operands that are the same for all rows.
    Column(ColumnTest),
    /// Any other term that has steps.
    Steps(Steps),
}

/// A comparison, IN or LIKE on a column, or a boolean column itself.
pub(super) struct ColumnTest {
    column: StoredColumn,
    kind: ValueKind,
    /// Whether the column is the right side of a comparison.
    is_commuted: bool,
    /// The volatility of the operands.
    volatility: Volatility,
}

impl Condition {
    /// Returns the condition for a term, or `None` if the term needs a decoded row.
    pub(super) fn of(term: &CompiledExpr, columns: ScanColumns<'_>) -> Option<Self> {
        use CompiledExpr as E;
        let stored =
            |expr: &E| if let E::Column(index) = expr.without_widening() { columns.stored(*index) } else { None };
        let test = |column: &E, operand: Option<&E>, is_commuted| {
            let column = stored(column)?;
            let volatility = operand.map_or(Volatility::Immutable, |operand| volatility(operand, columns.start));
            let test = ColumnTest { kind: column.kind?, column, is_commuted, volatility };
            (volatility != Volatility::Volatile).then_some(Self::Column(test))
        };
        let is_plain = |item: &E| matches!(item.without_widening(), E::Literal(_) | E::Parameter(_));
        let on_column = match term {
            E::IsNull { inner, negated } => stored(inner).map(|column| Self::IsNull { column, negated: *negated }),
            E::Compare { left, right, .. } | E::CompareTexts { left, right, .. } => {
                test(left, Some(right), false).or_else(|| test(right, Some(left), true))
            }
            E::Call { function, args, .. } if is_simple_like(function, args) => test(&args[0], Some(&args[1]), false),
            E::InList { inner, list, .. } if !list.is_empty() && list.iter().all(is_plain) => test(inner, None, false),
            E::InConstants { inner, .. } | E::InOnce { inner, .. } | E::Not(inner) => test(inner, None, false),
            E::Column(_) => test(term, None, false),
            _ => None,
        };
        on_column.or_else(|| Steps::for_scan(term, columns).map(Self::Steps))
    }

    pub(super) fn reads_settings(&self) -> bool {
        matches!(self, Self::Column(test) if test.volatility != Volatility::Immutable)
    }

    /// Tests the rows that have passed so far. `term` is the term that the condition was made for.
    pub(super) fn apply(
        &self,
        term: &CompiledExpr,
        rows: &[&[u8]],
        left: &[Datum],
        selection: &mut Selection,
        cx: &Context,
    ) -> Result<()> {
        match self {
            Self::IsNull { column, negated } => {
                selection.retain(rows, |row| Some(matches!(column.field(row)?, Field::Null) != *negated));
            }
            Self::Column(test) => test.apply(term, rows, left, selection, cx)?,
            Self::Steps(steps) => selection.retain(rows, |row| match steps.run(left, row, cx)? {
                ValueRef::Bool(passes) => Some(passes),
                other => other.is_null().then_some(false),
            }),
        }
        Ok(())
    }
}

/// Returns the volatility of an operand during one scan. `start` is the width of a join's left row. The result is `Volatile` for
/// every operand that must be evaluated for each row, because it reads the row or may have an effect.
fn volatility(operand: &CompiledExpr, start: usize) -> Volatility {
    use CompiledExpr as E;
    use Volatility::{Immutable, Stable, Volatile};
    let of_all = |args: &[E], own: Volatility| args.iter().map(|arg| volatility(arg, start)).fold(own, Ord::max);
    match operand {
        E::Once { is_stable: true, .. } => Stable,
        E::Literal(_) | E::Parameter(_) | E::Outer { .. } | E::Once { .. } => Immutable,
        E::Column(index) if *index < start => Immutable,
        // The answer is kept for the whole execution.
        E::Subquery(query) if query.constant && matches!(query.question, CompiledSubqueryKind::Scalar) => Immutable,
        E::Arithmetic { left, right, .. } => volatility(left, start).max(volatility(right, start)),
        E::Coalesce(args) => of_all(args, Immutable),
        E::Call { function, args, .. } if function.is_quick() => of_all(args, function.volatility()),
        // A cast to another user-defined type may run the checks of a domain.
        E::Cast { inner, from, to, .. } if to.custom == 0 || to.base == BaseType::Enum && !to.has_domain() => {
            volatility(inner, start).max(if cast::is_immutable(*from, *to) { Immutable } else { Stable })
        }
        _ => Volatile,
    }
}

impl ColumnTest {
    fn apply(
        &self,
        term: &CompiledExpr,
        rows: &[&[u8]],
        left_row: &[Datum],
        selection: &mut Selection,
        cx: &Context,
    ) -> Result<()> {
        let mut scratch = Datum::Null;
        match term {
            CompiledExpr::Compare { comparison, left, right } => {
                let operand = if self.is_commuted { left } else { right };
                let comparison = if self.is_commuted { comparison.commutator() } else { *comparison };
                match ValueRef::of(operand.operand(left_row, cx, &mut scratch)?) {
                    Some(operand) => self.compare(comparison, operand, rows, selection),
                    None => selection.give_up(),
                }
            }
            CompiledExpr::CompareTexts { comparison, collator, left, right } => {
                let operand = if self.is_commuted { left } else { right };
                let comparison = if self.is_commuted { comparison.commutator() } else { *comparison };
                let operand = match operand.operand(left_row, cx, &mut scratch)? {
                    Datum::Collated(key) => &key.value,
                    text => text,
                };
                match (self.kind, operand) {
                    (ValueKind::Text, Datum::Text(operand)) => selection.retain_values(rows, &self.column, |text| {
                        Some(comparison.holds(collator.compare_utf8(text, operand.as_bytes())?))
                    }),
                    _ => selection.give_up(),
                }
            }
            CompiledExpr::Column(_) => self.compare(Comparison::Equal, ValueRef::Bool(true), rows, selection),
            CompiledExpr::Not(_) => self.compare(Comparison::Equal, ValueRef::Bool(false), rows, selection),
            CompiledExpr::Call { function, args, .. } => {
                let negated = function.intrinsic() == Some(Intrinsic::NotLike);
                match ValueRef::of(args[1].operand(left_row, cx, &mut scratch)?).and_then(SimplePattern::of) {
                    Some(pattern) => {
                        selection.retain_values(rows, &self.column, |text| Some(pattern.matches(text) != negated))
                    }
                    None => selection.give_up(),
                }
            }
            CompiledExpr::InList { list, negated, .. } => self.in_list(list, *negated, rows, selection, cx),
            CompiledExpr::InConstants { list, negated, .. } => self.in_set(list, *negated, rows, selection, cx),
            CompiledExpr::InOnce { source, slot, negated, .. } => match cx.list(*slot, || source.read(cx))? {
                Some(list) => self.in_set(list, *negated, rows, selection, cx),
                None => selection.reject_all(),
            },
            _ => unreachable!("the test was made for another term"),
        }
        Ok(())
    }

    /// Compares the column with a value. The most common types have loops of their own.
    #[inline(never)]
    fn compare(&self, comparison: Comparison, operand: ValueRef<'_>, rows: &[&[u8]], selection: &mut Selection) {
        use {ValueKind as K, ValueRef as V};
        let column = &self.column;
        let outcomes = [Ordering::Less, Ordering::Equal, Ordering::Greater].map(|order| comparison.holds(order));
        let holds = |order: Ordering| Some(outcomes[(order as isize + 1) as usize]);
        match (self.kind, operand) {
            (_, V::Null) => selection.reject_all(),
            (K::Int4, V::Integer(operand)) => selection.retain_values(rows, column, |bytes| {
                holds(i64::from(i32::from_le_bytes(bytes.try_into().ok()?)).cmp(&operand))
            }),
            (K::Int8, V::Integer(operand))
            | (K::Time, V::Time(operand))
            | (K::Timestamp, V::Timestamp(operand))
            | (K::Timestamptz, V::Timestamptz(operand)) => {
                selection.retain_values(rows, column, |bytes| {
                    holds(i64::from_le_bytes(bytes.try_into().ok()?).cmp(&operand))
                });
            }
            (K::Text, V::Text(operand)) if matches!(comparison, Comparison::Equal | Comparison::NotEqual) => {
                selection
                    .retain_values(rows, column, |bytes| Some((bytes == operand) == (comparison == Comparison::Equal)));
            }
            (kind, _) => selection.retain_values(rows, column, |bytes| holds(kind.read(bytes)?.compare(operand)?)),
        }
    }

    /// Tests the column against a short list of constants and parameters.
    #[inline(never)]
    fn in_list(&self, list: &[CompiledExpr], negated: bool, rows: &[&[u8]], selection: &mut Selection, cx: &Context) {
        let items = list.iter().map(|item| match item.without_widening() {
            CompiledExpr::Literal(value) => ValueRef::of(value),
            CompiledExpr::Parameter(index) => ValueRef::of(cx.parameter(*index).ok()?),
            _ => None,
        });
        let Some(items) = items.collect::<Option<SmallVec<ValueRef<'_>, 8>>>() else { return selection.give_up() };
        let passes_unlisted = negated && !items.iter().any(|item| item.is_null());
        selection.retain_values(rows, &self.column, |bytes| {
            let value = self.kind.read(bytes)?;
            for item in items.iter().filter(|item| !item.is_null()) {
                if value.compare(*item)?.is_eq() {
                    return Some(!negated);
                }
            }
            Some(passes_unlisted)
        });
    }

    #[inline(never)]
    fn in_set(&self, list: &ConstantList, negated: bool, rows: &[&[u8]], selection: &mut Selection, cx: &Context) {
        selection.retain(rows, |row| {
            let value = match self.column.field(row)? {
                Field::Value(bytes) => self.kind.decode(bytes, &cx.strings)?,
                // Even NULL is different from all elements of an empty array.
                Field::Null => Datum::Null,
                Field::Long(_) | Field::Absent => return None,
            };
            Some(list.contains(value) == Some(!negated))
        });
    }
}
