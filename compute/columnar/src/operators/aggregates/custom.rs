//! Aggregate functions whose result is their state, a single column, as DataFusion's aggregates.
//!
//! Whatever else it takes to finish an aggregate, such as a division, is done by a projection above the operator.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray};
use arrow::compute::filter;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility};
use parking_lot::Mutex;

use crate::execution::supervised::reserve_copy;

/// The states of an aggregate, one for each group. `groups` has the number of the group for each row.
pub(crate) trait States: Send {
    /// Adds empty aggregate states until there are `total` groups.
    fn resize(&mut self, total: usize);

    fn update(&mut self, arguments: &[ArrayRef], groups: &[usize]) -> Result<()>;

    /// Takes in states that [`States::emit`] has given.
    fn merge(&mut self, states: &ArrayRef, groups: &[usize]) -> Result<()> {
        self.update(std::slice::from_ref(states), groups)
    }

    /// Removes states. The remaining groups are numbered from 0 again.
    fn emit(&mut self, groups: EmitTo) -> Result<ArrayRef>;

    /// Memory in use, in bytes.
    fn size(&self) -> usize;
}

type Factory = Arc<dyn Fn() -> Result<Box<dyn States>> + Send + Sync>;

/// An aggregate function with states of type `result`.
pub(crate) fn custom(
    result: DataType,
    states: impl Fn() -> Result<Box<dyn States>> + Send + Sync + 'static,
) -> Arc<AggregateUDF> {
    let signature = Signature::variadic_any(Volatility::Immutable);
    Arc::new(AggregateUDF::new_from_impl(Custom { result, signature, states: Arc::new(states) }))
}

struct Custom {
    result: DataType,
    signature: Signature,
    states: Factory,
}

impl PartialEq for Custom {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.states, &other.states)
    }
}

impl Eq for Custom {}

impl Hash for Custom {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.result.hash(state);
    }
}

impl fmt::Debug for Custom {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "an aggregate to {}", self.result)
    }
}

impl AggregateUDFImpl for Custom {
    fn name(&self) -> &str {
        "custom"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let mut states = (self.states)()?;
        states.resize(1);
        Ok(Box::new(Ungrouped(Mutex::new(states))))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format!("{}[state]", args.name), self.result.clone(), true))])
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Grouped { states: (self.states)()?, factory: self.states.clone() }))
    }
}

/// An aggregate without grouping, which treats all rows as group 0. The mutex only serves to make it `Sync`.
struct Ungrouped(Mutex<Box<dyn States>>);

impl fmt::Debug for Ungrouped {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the state of an aggregate")
    }
}

impl Accumulator for Ungrouped {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let _reserved = reserve_copy(values)?;
        self.0.get_mut().update(values, &vec![0; values[0].len()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let state = self.0.get_mut().emit(EmitTo::All)?;
        self.0.get_mut().resize(1);
        ScalarValue::try_from_array(&state, 0)
    }

    fn size(&self) -> usize {
        self.0.lock().size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.get_mut().merge(&states[0], &vec![0; states[0].len()])
    }
}

struct Grouped {
    states: Box<dyn States>,
    factory: Factory,
}

impl GroupsAccumulator for Grouped {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        wanted: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        let _reserved = reserve_copy(values)?;
        self.states.resize(total);
        let Some(wanted) = wanted else { return self.states.update(values, groups) };
        let values = values.iter().map(|values| Ok(filter(values, wanted)?)).collect::<Result<Vec<_>>>()?;
        let groups = groups.iter().zip(wanted).filter(|(_, wanted)| *wanted == Some(true)).map(|(group, _)| *group);
        self.states.update(&values, &groups.collect::<Vec<_>>())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        self.states.emit(emit_to)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.states.emit(emit_to)?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.states.resize(total);
        self.states.merge(&states[0], groups)
    }

    fn convert_to_state(&self, values: &[ArrayRef], wanted: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let rows = values[0].len();
        let mut singles = Grouped { states: (self.factory)()?, factory: self.factory.clone() };
        singles.update_batch(values, &(0..rows).collect::<Vec<_>>(), wanted, rows)?;
        singles.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.states.size()
    }
}
