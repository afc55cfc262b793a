//! Aggregates that combine values by an associative operation, over groups and over window frames.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::ArrayRef;
use datafusion_common::Result;
use datafusion_expr::EmitTo;

use super::custom::States;

/// The maximum number of rows in a frame that is folded from its first row to its last, so that floats are added in
/// PostgreSQL's order.
const NARROW_FRAME: usize = 32;

/// An associative operation, and the conversion of its values from and to arrays.
pub(crate) trait Semigroup: Send + Sync + 'static {
    type Value: Clone + Send;

    /// Calls `each` with the number and the value of every row that is not NULL. `arrays` may hold the aggregate's
    /// arguments, or a result of `write`.
    fn read(&self, arrays: &[ArrayRef], each: impl FnMut(usize, Self::Value) -> Result<()>) -> Result<()>;

    fn combine(&self, earlier: &mut Self::Value, later: &Self::Value) -> Result<()>;

    /// Converts values to an array. `None` stands for the result over no rows.
    fn write(&self, values: Vec<Option<Self::Value>>) -> Result<ArrayRef>;

    /// Memory of a value beyond its own size, in bytes.
    #[inline]
    fn heap_bytes(_: &Self::Value) -> usize {
        0
    }
}

/// A [`Semigroup`] as a trait object.
pub(crate) trait Fold: Send + Sync {
    fn states(self: Arc<Self>) -> Box<dyn States>;

    /// The result for each frame, a range of rows. Takes linear time if the frames' ends ascend.
    fn over_frames(&self, arguments: &[ArrayRef], frames: &[Range<usize>]) -> Result<ArrayRef>;
}

#[inline]
fn append<S: Semigroup>(semigroup: &S, earlier: &mut Option<S::Value>, later: Option<&S::Value>) -> Result<()> {
    match (earlier.as_mut(), later) {
        (Some(earlier), Some(later)) => semigroup.combine(earlier, later)?,
        (None, Some(later)) => {
            // A window copies one value for each of its rows.
            crate::execution::supervised::poll()?;
            *earlier = Some(later.clone());
        }
        (_, None) => {}
    }
    Ok(())
}

impl<S: Semigroup> Fold for S {
    fn states(self: Arc<Self>) -> Box<dyn States> {
        Box::new(Folded { semigroup: self, values: Vec::new(), heap_bytes: 0 })
    }

    /// The two-stacks algorithm: a frame is a suffix of the rows before `middle`, followed by the rows from there on.
    fn over_frames(&self, arguments: &[ArrayRef], frames: &[Range<usize>]) -> Result<ArrayRef> {
        let mut values = vec![None; arguments[0].len()];
        self.read(arguments, |row, value| {
            values[row] = Some(value);
            Ok(())
        })?;
        // `suffixes[n]` is the fold of the `n + 1` rows before `middle`, and `back` that of `middle..end`.
        let mut suffixes = Vec::<Option<S::Value>>::new();
        let mut middle = 0;
        let mut end = 0;
        let mut back = None;
        let mut results = Vec::with_capacity(frames.len());
        for frame in frames {
            if frame.start > middle || frame.start < middle - suffixes.len() || frame.end < end {
                suffixes.clear();
                middle = if frame.start >= end || frame.len() <= NARROW_FRAME { frame.start } else { frame.end };
                for row in (frame.start..middle).rev() {
                    let mut suffix = values[row].clone();
                    append(self, &mut suffix, suffixes.last().and_then(Option::as_ref))?;
                    suffixes.push(suffix);
                }
                end = middle;
                back = None;
            }
            values[end..frame.end].iter().try_for_each(|value| append(self, &mut back, value.as_ref()))?;
            end = frame.end;
            let mut result = (middle - frame.start).checked_sub(1).and_then(|at| suffixes[at].clone());
            append(self, &mut result, back.as_ref())?;
            results.push(result);
        }
        self.write(results)
    }
}

struct Folded<S: Semigroup> {
    semigroup: Arc<S>,
    values: Vec<Option<S::Value>>,
    heap_bytes: usize,
}

impl<S: Semigroup> States for Folded<S> {
    fn resize(&mut self, total: usize) {
        self.values.resize(total, None);
    }

    fn update(&mut self, arguments: &[ArrayRef], groups: &[usize]) -> Result<()> {
        let Folded { semigroup, values, heap_bytes } = self;
        semigroup.read(arguments, |row, value| {
            match &mut values[groups[row]] {
                Some(known) => {
                    *heap_bytes -= S::heap_bytes(known);
                    let outcome = semigroup.combine(known, &value);
                    *heap_bytes += S::heap_bytes(known);
                    outcome?;
                }
                empty => *heap_bytes += S::heap_bytes(empty.insert(value)),
            }
            Ok(())
        })
    }

    fn emit(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        let values = groups.take_needed(&mut self.values);
        self.heap_bytes -= values.iter().flatten().map(S::heap_bytes).sum::<usize>();
        self.semigroup.write(values)
    }

    fn size(&self) -> usize {
        self.values.capacity() * size_of::<Option<S::Value>>() + self.heap_bytes
    }
}
