//! The results of aggregates, from the states that operators have computed.

use std::cmp::Ordering;
use std::sync::Arc;

use alluvium_types::functions::{AggregateRef, EvalContext, divide_interval};
use alluvium_types::{Datum, compare_floats};
use arrow::array::{Array, ArrayRef, AsArray, Float64Array, Int64Array, ListArray, UInt32Array, make_comparator};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{SortOptions, sort_to_indices, take};
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use datafusion_common::Result;

use super::collect::{element, list_of};
use super::semigroups::sums_at;
use crate::columns::keys::number_keys;
use crate::columns::values::{BYTES, Builder, datum};
use crate::execution::supervised::poll;
use crate::expressions::function::{Function, Physical, no_result};

/// The length from which Arrow's sort of a list is faster than one that calls a comparator.
const LONG_LIST: usize = 256;

/// Returns, for each list in a list array, its range in the flat array of elements.
fn lists(array: &ArrayRef) -> impl Iterator<Item = std::ops::Range<usize>> {
    array.as_list::<i32>().offsets().windows(2).map(|ends| ends[0] as usize..ends[1] as usize)
}

fn elements(array: &ArrayRef) -> &ArrayRef {
    array.as_list::<i32>().values()
}

/// The first element of an array of lists, which may be a slice of a longer one.
fn first_element(array: &ArrayRef) -> usize {
    array.as_list::<i32>().offsets()[0] as usize
}

/// The lengths of lists.
pub(crate) fn length(list: Physical) -> Physical {
    Function::total("length", vec![list], DataType::Int64, |arrays| {
        Ok(Arc::new(Int64Array::from_iter_values(lists(&arrays[0]).map(|rows| rows.len() as i64))))
    })
}

/// Converts lists of numerics, in any Arrow type, to lists of the comparison keys that the numerics have as [`BYTES`].
pub(crate) fn listed_number_keys(list: Physical) -> Physical {
    Function::total("keys of listed numbers", vec![list], list_of(&BYTES), |arrays| {
        let offsets = OffsetBuffer::<i32>::from_lengths(lists(&arrays[0]).map(|rows| rows.len()));
        let numbers = elements(&arrays[0]).slice(first_element(&arrays[0]), offsets[offsets.len() - 1] as usize);
        Ok(Arc::new(ListArray::try_new(element(&BYTES), offsets, number_keys(&numbers)?, arrays[0].nulls().cloned())?))
    })
}

/// `avg` of intervals, from their sum and their count.
pub(crate) fn mean_interval(both: [Physical; 2]) -> Physical {
    Function::total("mean interval", both.into(), BYTES, |arrays| {
        let mut means = Builder::new(&BYTES);
        for (row, count) in arrays[1].as_primitive::<Int64Type>().values().iter().enumerate() {
            let mean = match datum(&arrays[0], row, alluvium_types::DataType::INTERVAL).ok_or_else(no_result)? {
                Datum::Interval(sum) => Datum::Interval(divide_interval(&sum, *count as f64).map_err(|_| no_result())?),
                null => null,
            };
            means.push(&mean).map_err(|_| no_result())?;
        }
        Ok(means.finish())
    })
}

/// `percentile_cont` of lists of floats without NULLs. `fraction` is between 0 and 1.
pub(crate) fn continuous_percentile(list: Physical, fraction: f64, descending: bool) -> Physical {
    Function::nullable(
        format!("percentile_cont {fraction} {descending}"),
        vec![list],
        DataType::Float64,
        move |arrays| {
            let all = elements(&arrays[0]).as_primitive::<Float64Type>().values();
            let order = |a: &f64, b: &f64| if descending { compare_floats(*b, *a) } else { compare_floats(*a, *b) };
            let mut values = Vec::new();
            let percentiles = lists(&arrays[0]).map(|rows| {
                let place = fraction * rows.len().checked_sub(1)? as f64;
                values.clear();
                values.extend_from_slice(&all[rows]);
                let (_, low, higher) = values.select_nth_unstable_by(place as usize, order);
                match place.fract() {
                    0.0 => Some(*low),
                    part => Some(*low + part * (higher.iter().copied().min_by(order)? - *low)),
                }
            });
            Ok(Arc::new(percentiles.collect::<Float64Array>()))
        },
    )
}

/// Builds an expression that computes `percentile_disc` over lists without NULLs. `both` holds the lists of values, of
/// type `of`, and the lists of their sort keys.
pub(crate) fn discrete_percentile(both: [Physical; 2], of: DataType, fraction: f64, order: SortOptions) -> Physical {
    Function::nullable(format!("percentile_disc {fraction} {order}"), both.into(), of, move |arrays| {
        let values = &arrays[0];
        let keys = &arrays[1];
        let compare = make_comparator(elements(keys), elements(keys), order)?;
        let mut rows = Vec::new();
        let found = lists(keys).map(|list| {
            let rank =
                ((fraction * list.len() as f64).ceil() as usize).saturating_sub(1).min(list.len().checked_sub(1)?);
            rows.clear();
            rows.extend(list);
            let (_, row, _) = rows.select_nth_unstable_by(rank, |a, b| compare(*a, *b));
            Some((*row - first_element(keys) + first_element(values)) as u32)
        });
        Ok(take(elements(values), &found.collect::<UInt32Array>(), None)?)
    })
}

/// A variance or a regression, by the row engine's formula. `sums` are a count, a sum and a sum of squares, or one column of
/// [`Sums`](super::semigroups::Sums).
pub(crate) fn statistic(function: AggregateRef, sums: Vec<Physical>, result: DataType) -> Physical {
    Function::nullable(function.name().to_owned(), sums, result.clone(), move |arrays| {
        use alluvium_types::DataType as Sql;
        let eval = EvalContext::detached();
        let mut results = Builder::new(&result);
        let mut last = Datum::Null;
        for row in 0..arrays[0].len() {
            poll()?;
            // The rows of a window's partition often have one frame.
            if let Some(sums) = arrays[0].as_fixed_size_binary_opt()
                && row > 0
                && sums.null_count() == 0
                && sums.value(row) == sums.value(row - 1)
            {
                results.push(&last).map_err(|_| no_result())?;
                continue;
            }
            let mut state = function.state();
            if arrays.iter().all(|array| array.is_valid(row)) {
                let sums = match arrays[0].as_fixed_size_binary_opt() {
                    Some(sums) => Some(sums_at(sums, row).map(Datum::Float8).to_vec()),
                    None => {
                        let types = [Sql::INT8, Sql::NUMERIC, Sql::NUMERIC];
                        arrays.iter().zip(types).map(|(array, of)| datum(array, row, of)).collect()
                    }
                };
                state.restore(&sums.ok_or_else(no_result)?).map_err(|_| no_result())?;
            }
            last = state.finish(&eval).map_err(|_| no_result())?;
            results.push(&last).map_err(|_| no_result())?;
        }
        Ok(results.finish())
    })
}

/// Any built-in aggregate, computed by the row engine from the collected rows of each group.
pub(crate) struct Replay {
    pub(crate) function: AggregateRef,
    /// The type of each argument, and its value if that is constant.
    pub(crate) arguments: Vec<(alluvium_types::DataType, Option<Datum>)>,
    pub(crate) order: Vec<SortOptions>,
    /// Whether only one of the rows with equal sort keys is aggregated.
    pub(crate) is_distinct: bool,
    pub(crate) eval: Arc<EvalContext>,
    pub(crate) result: DataType,
}

impl Replay {
    /// Returns the expression that computes the aggregate from collected lists. `lists` holds the lists of the sort
    /// keys, and then those of the non-constant arguments.
    pub(crate) fn over(self, lists: Vec<Physical>) -> Physical {
        let name = format!("{} {:?} {:?} {}", self.function.name(), self.arguments, self.order, self.is_distinct);
        Function::nullable(name, lists, self.result.clone(), move |arrays| self.results(arrays))
    }

    fn results(&self, arrays: &[ArrayRef]) -> Result<ArrayRef> {
        let start = first_element(&arrays[0]);
        let count = lists(&arrays[0]).last().map_or(0, |rows| rows.end - start);
        let columns: Vec<ArrayRef> =
            arrays.iter().map(|array| elements(array).slice(first_element(array), count)).collect();
        let (keys, columns) = columns.split_at(self.order.len());
        let comparators = keys.iter().zip(&self.order).map(|(keys, order)| Ok(make_comparator(keys, keys, *order)?));
        let comparators = comparators.collect::<Result<Vec<_>>>()?;
        let order = |a: &usize, b: &usize| {
            comparators.iter().map(|compare| compare(*a, *b)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
        };
        let types: Vec<_> = self.arguments.iter().map(|(of, _)| *of).collect();
        let mut results = Builder::new(&self.result);
        let mut rows = Vec::new();
        let mut values = Vec::new();
        for list in lists(&arrays[0]) {
            poll()?;
            rows.clear();
            let first = list.start - start;
            if let ([keys], [options], true) = (keys, &self.order[..], list.len() >= LONG_LIST) {
                let sorted = sort_to_indices(&keys.slice(first, list.len()), Some(*options), None)?;
                rows.extend(sorted.values().iter().map(|row| first + *row as usize));
            } else {
                rows.extend(first..list.end - start);
                rows.sort_by(order);
            }
            if self.is_distinct {
                rows.dedup_by(|a, b| order(a, b).is_eq());
            }
            let mut state = self.function.state();
            state.declare(&types);
            for row in &rows {
                poll()?;
                let mut columns = columns.iter();
                values.clear();
                for (of, constant) in &self.arguments {
                    values.push(constant.clone().or_else(|| datum(columns.next()?, *row, *of)).ok_or_else(no_result)?);
                }
                state.update(&self.eval, &values).map_err(|_| no_result())?;
            }
            results.push(&state.finish(&self.eval).map_err(|_| no_result())?).map_err(|_| no_result())?;
        }
        Ok(results.finish())
    }
}
