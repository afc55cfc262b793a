//! Aggregates whose state is one value of their argument's type: `min`, `max` and `sum` of [`BYTES`](crate::values::BYTES), and the first
//! value of a group, which stands for the others that are equal to it.

use std::cmp::Ordering;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, BooleanArray, UInt32Array, new_empty_array};
use arrow::compute::{concat, nullif, take};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::{Result, ScalarValue, exec_datafusion_err, internal_err};
use datafusion_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility};
use sql::functions::{Intrinsic, add_intervals};
use sql::types::{BaseType, Datum};

use crate::keys::interval;
use crate::numeric_bytes::number_at;
use crate::values::{BYTES, Builder, compacted, datum};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    First,
    /// The value that has this order against all others.
    Extreme(Ordering, sql::types::DataType),
    Sum(sql::types::DataType),
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function {
    kind: Kind,
    signature: Signature,
}

fn function(kind: Kind) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::new_from_impl(Function { kind, signature: Signature::any(1, Volatility::Immutable) }))
}

/// The first value of each group, in any form. It takes no filter, and needs groups.
pub(crate) fn first() -> Arc<AggregateUDF> {
    function(Kind::First)
}

/// An aggregate over bytes of a type; for an average, its sum. None for others.
pub(crate) fn of_bytes(aggregate: Intrinsic, of: sql::types::DataType) -> Option<Arc<AggregateUDF>> {
    let adds_up = !of.array && matches!(of.base, BaseType::Numeric | BaseType::Interval | BaseType::Money);
    Some(function(match aggregate {
        Intrinsic::Min => Kind::Extreme(Ordering::Less, of),
        Intrinsic::Max => Kind::Extreme(Ordering::Greater, of),
        Intrinsic::Sum | Intrinsic::Average if adds_up => Kind::Sum(of),
        _ => return None,
    }))
}

impl AggregateUDFImpl for Function {
    fn name(&self) -> &str {
        "reduce"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arg_types: &[DataType]) -> Result<DataType> {
        Ok(arg_types[0].clone())
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match self.kind {
            Kind::First => internal_err!("the first value without groups"),
            kind => Ok(Box::new(Reduced::new(kind))),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format!("{}[value]", args.name), args.return_field.data_type().clone(), true))])
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(match self.kind {
            Kind::First => {
                Box::new(First { chunks: vec![new_empty_array(args.return_field.data_type())], groups: 0, bytes: 0 })
            }
            kind => Box::new(Reduced::new(kind)),
        })
    }
}

/// Groups are numbered as they appear, so their first values are only ever appended.
struct First {
    /// Never empty.
    chunks: Vec<ArrayRef>,
    groups: usize,
    bytes: usize,
}

impl First {
    fn push(&mut self, chunk: ArrayRef) {
        (self.groups, self.bytes) = (self.groups + chunk.len(), self.bytes + chunk.get_array_memory_size());
        self.chunks.push(chunk);
    }
}

impl GroupsAccumulator for First {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        _: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        if total > self.groups {
            let mut rows = vec![0; total - self.groups];
            for (row, group) in groups.iter().enumerate().rev().filter(|(_, group)| **group >= self.groups) {
                rows[group - self.groups] = row as u32;
            }
            self.push(compacted(take(&values[0], &UInt32Array::from(rows), None)?));
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let all = concat(&self.chunks.iter().map(|chunk| &**chunk).collect::<Vec<_>>())?;
        let emitted = if let EmitTo::First(count) = emit_to { count } else { all.len() };
        *self = First { chunks: Vec::new(), groups: 0, bytes: 0 };
        self.push(crate::values::copied(&all.slice(emitted, all.len() - emitted))?);
        Ok(all.slice(0, emitted))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.update_batch(states, groups, None, total)
    }

    fn convert_to_state(&self, values: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        Ok(values.to_vec())
    }

    fn size(&self) -> usize {
        self.bytes
    }
}

/// The value so far of each group.
#[derive(Debug)]
struct Reduced {
    kind: Kind,
    values: Vec<Datum>,
    /// Held by the values beyond their own size.
    heap_bytes: usize,
}

impl Reduced {
    fn new(kind: Kind) -> Reduced {
        Reduced { kind, values: Vec::new(), heap_bytes: 0 }
    }

    /// Takes a row that is not NULL. Numbers and intervals are taken without allocating.
    #[inline]
    fn take(&mut self, array: &BinaryViewArray, row: usize, group: usize) -> Option<()> {
        let known = &mut self.values[group];
        let next = match (self.kind, &mut *known) {
            (Kind::Sum(_), Datum::Numeric(sum)) => {
                *sum = sum.add(&number_at(array, row)).ok()?;
                return Some(());
            }
            (Kind::Sum(_), Datum::Interval(sum)) => {
                *Arc::make_mut(sum) = add_intervals(sum, &interval(array.value(row))).ok()?;
                return Some(());
            }
            (Kind::Sum(of), Datum::Money(sum)) => match datum(array, row, of)? {
                Datum::Money(cents) => Datum::Money(sum.checked_add(cents)?),
                _ => return None,
            },
            (Kind::Extreme(wanted, _), Datum::Interval(best))
                if interval(array.value(row)).span_us().cmp(&best.span_us()) == wanted.reverse() =>
            {
                return Some(());
            }
            (Kind::Sum(of) | Kind::Extreme(_, of), Datum::Null) => datum(array, row, of)?,
            (Kind::Extreme(wanted, of), best) => {
                let value = datum(array, row, of)?;
                // Of equal values the last, as in the row engine; for char(n) the first.
                match value.compare(best) {
                    order if order == wanted || order.is_eq() && !matches!(value, Datum::Bpchar(_)) => value,
                    _ => return Some(()),
                }
            }
            _ => return None,
        };
        self.heap_bytes = self.heap_bytes + next.heap_bytes() - known.heap_bytes();
        *known = next;
        Some(())
    }

    fn take_all(&mut self, values: &ArrayRef, groups: impl Iterator<Item = usize>) -> Result<()> {
        let values = values.as_binary_view();
        let mut rows = (0..values.len()).zip(groups).filter(|(row, _)| values.is_valid(*row));
        let taken = rows.try_for_each(|(row, group)| self.take(values, row, group));
        taken.ok_or_else(|| exec_datafusion_err!("an aggregate is out of range"))
    }
}

fn array_of(values: &[Datum]) -> Result<ArrayRef> {
    let mut array = Builder::new(&BYTES);
    values.iter().try_for_each(|value| array.push(value)).map_err(|_| exec_datafusion_err!("a value has no bytes"))?;
    Ok(array.finish())
}

/// The values, with NULL where the filter is not true.
fn filtered(values: &ArrayRef, filter: Option<&BooleanArray>) -> Result<ArrayRef> {
    let Some(filter) = filter else { return Ok(values.clone()) };
    let wanted = filter.nulls().map_or_else(|| filter.values().clone(), |known| filter.values() & known.inner());
    Ok(nullif(values, &BooleanArray::new(!&wanted, None))?)
}

impl GroupsAccumulator for Reduced {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.values.resize(total, Datum::Null);
        self.take_all(&filtered(&values[0], filter)?, groups.iter().copied())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let values = emit_to.take_needed(&mut self.values);
        self.heap_bytes -= values.iter().map(Datum::heap_bytes).sum::<usize>();
        array_of(&values)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![GroupsAccumulator::evaluate(self, emit_to)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        GroupsAccumulator::update_batch(self, states, groups, None, total)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        Ok(vec![filtered(&values[0], filter)?])
    }

    fn size(&self) -> usize {
        self.values.capacity() * size_of::<Datum>() + self.heap_bytes
    }
}

/// All rows as one group.
impl Accumulator for Reduced {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.values.resize(1, Datum::Null);
        self.take_all(&values[0], std::iter::repeat(0))
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.values.resize(1, Datum::Null);
        ScalarValue::try_from_array(&array_of(&self.values)?, 0)
    }

    fn size(&self) -> usize {
        GroupsAccumulator::size(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![Accumulator::evaluate(self)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        Accumulator::update_batch(self, states)
    }
}
