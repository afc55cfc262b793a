//! ANALYZE for the elements of arrays, `jsonb` documents and `tsvector` values.

use alluvium_catalog::ElementStatistics;
use alluvium_catalog::terms::Term;
use alluvium_types::{DataType, Datum};
use hashbrown::HashMap;

/// The maximum number of most common elements that are kept.
const MAX_COMMON: usize = 300;
/// The maximum number of elements that are counted. Further values are ignored.
const MAX_COUNTED: usize = 200_000;
/// Values are taken in passes with this stride, so that those that are left out are not all at the end of the table.
const STRIDE: usize = 61;

/// The elements of sampled values that are not NULL. `None` for a type without elements, or whose elements have no key form.
pub(super) fn element_statistics(data_type: DataType, values: &[&Datum]) -> Option<ElementStatistics> {
    let class = ElementStatistics::class_of(data_type).filter(|_| !values.is_empty())?;
    let mut counts = HashMap::<Term, usize>::new();
    let mut counted = 0;
    let mut taken = 0.0;
    for value in (0..STRIDE).flat_map(|first| values.iter().skip(first).step_by(STRIDE)) {
        let terms = class.terms(value, data_type).ok()?;
        counted += terms.len();
        taken += 1.0;
        terms.into_iter().for_each(|term| *counts.entry(term).or_default() += 1);
        if counted >= MAX_COUNTED {
            break;
        }
    }
    let distinct = counts.len();
    let mut common: Vec<(Term, usize)> = counts.into_iter().filter(|(_, count)| *count > 1).collect();
    common.sort_unstable_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
    common.truncate(MAX_COMMON);
    common.sort_unstable();
    let others = counted - common.iter().map(|(_, count)| count).sum::<usize>();
    let rare_count = (others as f64 / (distinct - common.len()).max(1) as f64).max(0.5);
    let common = common.into_iter().map(|(term, count)| (term, count as f64 / taken)).collect();
    let has_null = |value: &Datum| matches!(value, Datum::Array(array) if array.elements.iter().any(Datum::is_null));
    let null_share = values.iter().filter(|value| has_null(value)).count() as f64 / values.len() as f64;
    Some(ElementStatistics { common, rare_share: rare_count / taken, null_share })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_elements_that_are_counted_and_kept_are_bounded() {
        let array = |count: u32| {
            let elements = (0..count.cast_signed()).map(Datum::Int4).collect();
            alluvium_types::Parts::of(elements).unwrap().into_list(DataType::INT4)
        };
        let long = array(MAX_COUNTED as u32 / 2);
        let short = array(1);
        let data_type = DataType { array: true, ..DataType::INT4 };
        let found = element_statistics(data_type, &[&long, &long, &short]).unwrap();
        assert_eq!((found.common.len(), found.rare_share), (MAX_COMMON, 1.0));
    }
}
