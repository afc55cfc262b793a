//! Aggregates of ranges and multiranges: `range_agg` and `range_intersect_agg`.

use std::sync::Arc;

use alluvium_base::error::Result;

use super::super::{AggregateFunction, AggregateState, ValueContext};
use super::aggregate;
use crate::range::Ranges;
use crate::{DataType as T, Datum};

/// The state of `range_agg`, which computes a union. Spans are merged whenever their number has doubled, and again at
/// the end.
#[derive(Default)]
struct Union {
    all: Option<Ranges>,
    joined: usize,
}

impl AggregateState for Union {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        let Datum::Range(value) = &args[0] else { return Ok(()) };
        let all = self.all.get_or_insert_with(|| Ranges::new(value.subtype, Vec::new()));
        all.spans.extend(value.spans.iter().cloned());
        if all.spans.len() > 2 * self.joined.max(512) {
            *all = Ranges::new(all.subtype, std::mem::take(&mut all.spans));
            self.joined = all.spans.len();
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(self.all.take().map_or(Datum::Null, |all| Datum::Range(Arc::new(Ranges::new(all.subtype, all.spans)))))
    }

    fn memory_bytes(&self) -> usize {
        64 + self.all.as_ref().map_or(0, |all| all.spans.len() * size_of::<crate::range::Span>())
    }
}

/// The state of `range_intersect_agg`, which computes an intersection.
#[derive(Default)]
struct Intersection(Option<Ranges>);

impl AggregateState for Intersection {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if let Datum::Range(value) = &args[0] {
            self.0 = Some(self.0.take().map_or_else(|| Ranges::clone(value), |common| common.intersection(value)));
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(self.0.take().map_or(Datum::Null, |common| Datum::Range(Arc::new(common))))
    }
}

macro_rules! signatures {
    ($($range:ident $multirange:ident;)*) => {
        /// The signatures of the range and multirange aggregates.
        pub const AGGREGATES: &[AggregateFunction] = &[$(
            aggregate("range_agg", &[T::$range], T::$multirange, || Box::new(Union::default())),
            aggregate("range_agg", &[T::$multirange], T::$multirange, || Box::new(Union::default())),
            aggregate("range_intersect_agg", &[T::$range], T::$range, || Box::new(Intersection::default())),
            aggregate("range_intersect_agg", &[T::$multirange], T::$multirange, || Box::new(Intersection::default())),
        )*];
    };
}

signatures! {
    INT4RANGE INT4MULTIRANGE;
    INT8RANGE INT8MULTIRANGE;
    NUMRANGE NUMMULTIRANGE;
    DATERANGE DATEMULTIRANGE;
    TSRANGE TSMULTIRANGE;
    TSTZRANGE TSTZMULTIRANGE;
    ANYRANGE ANYMULTIRANGE;
}
