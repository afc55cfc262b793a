//! The keys that a join has read from its first input, as a set of bits: whole numbers that lie close together have a bit each, others share
//! them. A scan of the other input asks it before it reads other columns.
//!
//! (With shared bits it is a filter with one hash function of Bloom, *Space/time trade-offs in hash coding with allowable errors*, 1970.)

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use arrow::datatypes::{DataType, Date32Type, Decimal128Type, Int16Type, Int32Type, Int64Type, Schema, SchemaRef};
use datafusion_common::Result;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_expr::ColumnarValue;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, apply_expression_roots};
use futures::StreamExt;

/// The maximum number of bits per key in an exact bitmap, where each number has its own bit.
const SPARSEST: u64 = 32;
/// The bitmap size that counts as cheap, however few keys there are.
const FEW_BITS: u64 = 1 << 20;
/// The number of bits per key in a hashed bitmap, where keys share bits.
const SHARED: u64 = 16;

/// The keys of a join's build side, as an exact bitmap or a Bloom filter. The set is empty until the join has read all
/// keys.
#[derive(Debug, Default)]
pub(crate) struct KeySet(OnceLock<Keys>);

#[derive(Debug)]
pub(crate) struct Keys {
    bits: Vec<u64>,
    /// The value of the first bit in an exact bitmap; `None` if keys share bits.
    least: Option<i64>,
}

fn is_whole(of: &DataType) -> bool {
    matches!(of, DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Date32 | DataType::Decimal128(..))
}

/// Reduces a decimal mantissa or a UUID to a 64-bit join filter key. A number that fits in 64 bits is unchanged, as it
/// is in a packed column.
#[inline]
pub(crate) fn folded(number: i128) -> i64 {
    let low = number as i64;
    low ^ (number >> 64) as i64 ^ (low >> 63)
}

/// Calls `found` with the numbers of an array that are not NULL.
fn each(array: &ArrayRef, found: &mut impl FnMut(i64)) {
    match array.data_type() {
        DataType::Int16 => array.as_primitive::<Int16Type>().iter().flatten().for_each(|value| found(value.into())),
        DataType::Int32 => array.as_primitive::<Int32Type>().iter().flatten().for_each(|value| found(value.into())),
        DataType::Date32 => array.as_primitive::<Date32Type>().iter().flatten().for_each(|value| found(value.into())),
        DataType::Decimal128(..) => array.as_primitive::<Decimal128Type>().iter().flatten().map(folded).for_each(found),
        _ => array.as_primitive::<Int64Type>().iter().flatten().for_each(found),
    }
}

impl Keys {
    fn new(arrays: &[ArrayRef]) -> Keys {
        let mut least = i64::MAX;
        let mut greatest = i64::MIN;
        let mut count = 0;
        arrays.iter().for_each(|array| {
            each(array, &mut |key| (least, greatest, count) = (least.min(key), greatest.max(key), count + 1));
        });
        let range = greatest.wrapping_sub(least) as u64;
        let has_own = count == 0 || range < (count * SPARSEST).max(FEW_BITS);
        let bits = match (count, has_own) {
            (0, _) => 0,
            (_, true) => range / 64 + 1,
            (_, false) => (count * SHARED / 64).next_power_of_two(),
        };
        let mut keys = Keys { bits: vec![0; bits as usize], least: has_own.then_some(least) };
        arrays.iter().for_each(|array| {
            each(array, &mut |key| {
                let (word, bit) = keys.place(key);
                keys.bits[word] |= 1 << bit;
            });
        });
        keys
    }

    #[inline]
    fn place(&self, key: i64) -> (usize, u32) {
        let at = match self.least {
            Some(least) => key.wrapping_sub(least) as u64,
            // Fibonacci hashing (Knuth, The Art of Computer Programming, volume 3, 6.4) of both halves, so that numbers which differ only in
            // their upper bits are spread, too.
            None => {
                let folded = key as u64 ^ (key as u64 >> 32);
                folded.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (58 - self.bits.len().trailing_zeros())
            }
        };
        ((at / 64) as usize, (at % 64) as u32)
    }

    /// Whether the key may be there.
    #[inline]
    pub(crate) fn may_have(&self, key: i64) -> bool {
        let (word, bit) = self.place(key);
        self.bits.get(word).is_some_and(|word| word >> bit & 1 == 1)
    }
}

/// A join filter on the probe side's scan: passes keys that may be in the set.
#[derive(Clone)]
pub(crate) struct KeyFilter {
    key: Arc<dyn PhysicalExpr>,
    keys: Arc<KeySet>,
}

impl KeyFilter {
    /// Creates a filter, or returns `None` unless the key is a plain column that is represented as whole numbers.
    pub(crate) fn new(key: &Arc<dyn PhysicalExpr>, keys: &Arc<KeySet>, schema: &Schema) -> Option<KeyFilter> {
        let is_column = key.downcast_ref::<Column>().is_some();
        let is_whole = key.data_type(schema).is_ok_and(|of| is_whole(&of));
        (is_column && is_whole).then(|| KeyFilter { key: key.clone(), keys: keys.clone() })
    }
}

impl PartialEq for KeyFilter {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.keys, &other.keys) && self.key.eq(&other.key)
    }
}

impl Eq for KeyFilter {}

impl Hash for KeyFilter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
    }
}

impl fmt::Display for KeyFilter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} is a key of the join", self.key)
    }
}

impl fmt::Debug for KeyFilter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl PhysicalExpr for KeyFilter {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(false)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        // `ScanExec` tests the keys itself and never calls this. Any other operator may let all rows pass: the join compares them again.
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::from(vec![true; batch.num_rows()]))))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.key]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(KeyFilter { key: children.remove(0), keys: self.keys.clone() }))
    }

    fn fmt_sql(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

/// The number of rows after which the selectivity of a filter is judged.
const JUDGED_ROWS: usize = 64 * 1024;

/// A join key filter that has been pushed down to a scan. It is skipped if it lets most rows pass.
pub(crate) struct ScanFilter {
    expr: KeyFilter,
    /// The position of the scan column that this join filter tests.
    pub(crate) column: usize,
    seen: AtomicUsize,
    passed: AtomicUsize,
}

impl ScanFilter {
    pub(crate) fn new(expr: &Arc<dyn PhysicalExpr>) -> Option<ScanFilter> {
        let expr = expr.downcast_ref::<KeyFilter>()?;
        let column = expr.key.downcast_ref::<Column>()?.index();
        Some(ScanFilter { expr: expr.clone(), column, seen: AtomicUsize::new(0), passed: AtomicUsize::new(0) })
    }

    /// Returns the key set, if it is complete and the filter is selective enough to be worth applying.
    pub(crate) fn keys(&self) -> Option<&Keys> {
        let seen = self.seen.load(Ordering::Relaxed);
        let passed = self.passed.load(Ordering::Relaxed);
        let is_useful = seen <= JUDGED_ROWS || passed <= seen / 4 * 3;
        self.expr.keys.0.get().filter(|_| is_useful)
    }

    /// Records that the filter has tested `seen` rows, of which `passed` have passed.
    pub(crate) fn judge(&self, seen: usize, passed: usize) {
        self.seen.fetch_add(seen, Ordering::Relaxed);
        self.passed.fetch_add(passed, Ordering::Relaxed);
    }
}

/// An operator that forwards the rows of a join's build side, and collects their keys for filtering the probe side.
pub(crate) struct KeysExec {
    input: Arc<dyn ExecutionPlan>,
    keys: Vec<(Arc<dyn PhysicalExpr>, Arc<KeySet>)>,
}

impl KeysExec {
    /// Creates the operator. `input` must have one partition.
    pub(crate) fn new(input: Arc<dyn ExecutionPlan>, keys: Vec<(Arc<dyn PhysicalExpr>, Arc<KeySet>)>) -> KeysExec {
        KeysExec { input, keys }
    }
}

impl fmt::Debug for KeysExec {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "KeysExec({} sets)", self.keys.len())
    }
}

impl DisplayAs for KeysExec {
    fn fmt_as(&self, _: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

impl ExecutionPlan for KeysExec {
    fn name(&self) -> &str {
        "KeysExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(KeysExec { input: children.remove(0), keys: self.keys.clone() }))
    }

    fn apply_expressions(
        &self,
        apply: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        apply_expression_roots(self.keys.iter().map(|(key, _)| key), apply)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let schema: SchemaRef = self.input.schema();
        let input = self.input.execute(partition, context)?;
        let seen: Vec<Vec<ArrayRef>> = vec![Vec::new(); self.keys.len()];
        let batches =
            futures::stream::try_unfold((input, self.keys.clone(), seen), |(mut input, keys, mut seen)| async move {
                let Some(batch) = input.next().await.transpose()? else {
                    for ((_, set), seen) in keys.iter().zip(&seen) {
                        let _ = set.0.set(Keys::new(seen));
                    }
                    return Ok(None);
                };
                for ((key, _), seen) in keys.iter().zip(&mut seen) {
                    seen.push(key.evaluate(&batch)?.into_array(batch.num_rows())?);
                }
                Ok(Some((batch, (input, keys, seen))))
            });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;

    use super::*;

    #[test]
    fn a_set_has_its_keys_and_few_others() {
        for step in [1i64, 7, 1 << 40] {
            let numbers: Vec<i64> = (0..10_000).map(|at| (at - 5000) * step).collect();
            let keys = Keys::new(&[Arc::new(Int64Array::from(numbers.clone()))]);
            assert!(numbers.iter().all(|number| keys.may_have(*number)), "{step}");
            let others =
                (0..100_000).map(|at| (at - 50_000) * step + 1).filter(|other| numbers.binary_search(other).is_err());
            let mut all = 0;
            let mut had = 0;
            others.for_each(|other| (all, had) = (all + 1, had + usize::from(keys.may_have(other))));
            assert!(had * 10 <= all, "{step}: {had} of {all}");
        }
        let none = Keys::new(&[Arc::new(Int64Array::from(vec![None]))]);
        assert!(!none.may_have(0) && !none.may_have(i64::MIN));
    }
}
