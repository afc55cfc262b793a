//! Compares packed numbers with a constant without unpacking them: the constant becomes a distance, too.

use std::ops::RangeInclusive;

use arrow::buffer::BooleanBuffer;

use super::{Column, Distances, Numbers, Rows, bits};

impl Column {
    /// Returns a mask of the rows whose number, or decimal mantissa, is in `range`. NULLs never match. Returns `None`
    /// unless the column holds packed numbers.
    pub(crate) fn within(&self, rows: Rows<'_>, range: &RangeInclusive<i128>) -> Option<BooleanBuffer> {
        let Column::Numbers(Numbers { least, distances, nulls, .. }) = self else { return None };
        let range = [range.start(), range.end()].map(|end| end.saturating_sub((*least).into()));
        let passing = match distances {
            Distances::One(of) => within(rows, of, range, [0, u8::MAX]),
            Distances::Two(of) => within(rows, of, range, [0, u16::MAX]),
            Distances::Four(of) => within(rows, of, range, [0, u32::MAX]),
            Distances::Eight(of) => within(rows, of, range, [i64::MIN, i64::MAX]),
        };
        Some(match nulls {
            None => passing,
            Some(nulls) => &passing & &rows.valid(nulls),
        })
    }
}

fn within<D>(rows: Rows<'_>, values: &[D], [low, high]: [i128; 2], [least, greatest]: [D; 2]) -> BooleanBuffer
where
    D: Copy + Ord + Into<i128> + TryFrom<i128>,
{
    match (D::try_from(low.max(least.into())), D::try_from(high.min(greatest.into()))) {
        (Ok(low), Ok(high)) => bits(&rows.each(values, move |value| (low <= value) & (value <= high))),
        _ => BooleanBuffer::new_unset(rows.count()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::Decimal128Array;

    use super::*;

    #[test]
    fn ranges_at_and_beyond_the_ends_of_each_width() {
        for span in [0xFF, 0xFFFF, 0xFFFF_FFFF, 1 << 62] {
            let values = [Some(-7), None, Some(0), Some(span - 7)].repeat(5);
            let column = Column::new(Arc::new(Decimal128Array::from(values.clone())));
            let ends = [i128::MIN, -8, -7, -6, 0, span - 8, span - 7, span - 6, i128::MAX];
            for range in ends.iter().flat_map(|low| ends.map(|high| *low..=high)) {
                let expected = values[1..].iter().map(|value| value.is_some_and(|value| range.contains(&value)));
                let found = column.within(Rows { from: 1, length: 19, passing: None }, &range);
                assert_eq!(found, Some(expected.collect()), "{span} {range:?}");
            }
        }
    }
}
