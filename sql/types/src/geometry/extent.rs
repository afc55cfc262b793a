//! [`Extent`]: the bounding box of a value, which is all that a spatial index knows of it.

use alluvium_base::error::Result;

use super::circle::Circle;
use super::point::Point;
use super::polygon::Polygon;
use super::rectangle::Rectangle;
use super::signature::Argument;
use crate::functions::extensions::cube::Cube;
use crate::functions::extensions::postgis::search;
use crate::{BaseType, Datum};

/// The bounding box of a value: its minimum and maximum coordinates on its first axes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Extent {
    /// The number of axes, from 1 to [`Extent::MAX_AXES`]. The coordinates on further ones are 0.
    pub axes: usize,
    /// The least coordinates. They may be infinite, but are not NaN.
    pub low: [f64; Self::MAX_AXES],
    /// The greatest coordinate on each axis, which is never below the value in `low`.
    pub high: [f64; Self::MAX_AXES],
    /// The tolerance with which the operators of the value's type compare against a bound.
    pub tolerance: f64,
}

impl Extent {
    /// The maximum number of a cube's axes that an extent covers.
    pub const MAX_AXES: usize = 3;

    /// Returns the extent of a point, box, polygon, circle, cube or shape of PostGIS, and `None` for any other value. Also returns `None`
    /// if the bounds do not predict the results of the value's operators. This applies to values with NaN or a negative
    /// size, and to infinite polygons and circles.
    pub fn of(value: &Datum) -> Result<Option<Self>> {
        let Datum::Extension(shape) = value else { return Ok(None) };
        let is_finite = |point: &Point| point.x.is_finite() && point.y.is_finite();
        let bounds = match shape.of.info.base {
            BaseType::Point => Some(Rectangle::at(Point::from_datum(value)?)),
            BaseType::Box => Some(Rectangle::from_datum(value)?),
            BaseType::Polygon => {
                Some(Polygon::from_datum(value)?).filter(|own| own.0.iter().all(is_finite)).map(|own| own.bounds())
            }
            BaseType::Circle => {
                let Circle { center: Point { x, y }, radius } = Circle::from_datum(value)?;
                let [low, high] = [-radius, radius].map(|reach| Point { x: x + reach, y: y + reach });
                (radius >= 0.0 && is_finite(&low) && is_finite(&high)).then_some(Rectangle { high, low })
            }
            BaseType::Cube => return Ok(Cube::from_datum(value)?.extent()),
            base @ (BaseType::Geometry | BaseType::Geography | BaseType::Box3d) => return search::extent(value, base),
            _ => None,
        };
        Ok(bounds.and_then(|Rectangle { high, low }| Self::new([(low.x, high.x), (low.y, high.y)], super::TOLERANCE)))
    }

    /// The extent with these bounds on each axis; `None` without an axis, or if any bounds are NaN or out of order.
    pub(crate) fn new(bounds: impl IntoIterator<Item = (f64, f64)>, tolerance: f64) -> Option<Self> {
        let mut extent = Self { axes: 0, low: [0.0; Self::MAX_AXES], high: [0.0; Self::MAX_AXES], tolerance };
        for (axis, (low, high)) in bounds.into_iter().enumerate() {
            if low.partial_cmp(&high)?.is_gt() {
                return None;
            }
            if axis < Self::MAX_AXES {
                extent.axes = axis + 1;
                extent.low[axis] = low;
                extent.high[axis] = high;
            }
        }
        (extent.axes > 0).then_some(extent)
    }
}
