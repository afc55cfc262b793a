//! The aggregates ST_Collect, ST_MakeLine and ST_Extent.

use alluvium_base::error::Result;
use alluvium_base::memory;
use alluvium_spatial::boxes::Box3d;
use alluvium_spatial::construct;

use super::values::{Box2d, Geometries, Geometry};
use super::{GEOMETRY, PLANAR};
use crate::Datum;
use crate::functions::aggregates::aggregate;
use crate::functions::{AggregateFunction, AggregateState, ValueContext};
use crate::geometry::signature::{Argument, Output};

pub(super) static AGGREGATES: &[AggregateFunction] = &[
    aggregate("st_collect", &[PLANAR], PLANAR, || Gathered::boxed(construct::collect)),
    aggregate("st_makeline", &[PLANAR], PLANAR, || Gathered::boxed(construct::make_line)),
    aggregate("st_extent", &[PLANAR], Box2d::TYPE, || Box::new(Bounds(None))),
];

/// A function that makes one shape of many.
type Combine = fn(&[&[u8]]) -> Result<Option<Vec<u8>>>;

/// The state of an aggregate that keeps all its shapes.
struct Gathered {
    shapes: Geometries,
    bytes: usize,
    combine: Combine,
}

impl Gathered {
    fn boxed(combine: Combine) -> Box<dyn AggregateState> {
        Box::new(Self { shapes: Geometries(Vec::new()), bytes: 0, combine })
    }
}

impl AggregateState for Gathered {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if !args[0].is_null() {
            let shape = Geometry::from_datum(&args[0])?;
            self.bytes += shape.len() + 2 * size_of::<Geometry>();
            memory::check_value_bytes(self.bytes)?;
            self.shapes.0.push(shape);
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok((self.combine)(&self.shapes.slices())?.map(Geometry::from).into_datum())
    }

    fn resumable(&self) -> bool {
        true
    }

    fn memory_bytes(&self) -> usize {
        64 + self.bytes
    }
}

/// The state of ST_Extent: the box around the shapes so far.
struct Bounds(Option<Box3d>);

impl AggregateState for Bounds {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if !args[0].is_null()
            && let Some(next) = Box3d::of(GEOMETRY.bytes(&args[0])?)?
        {
            self.0 = Some(self.0.map_or(next, |so_far| so_far.union(next)));
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(self.0.map(Box2d).into_datum())
    }

    fn resumable(&self) -> bool {
        true
    }
}
