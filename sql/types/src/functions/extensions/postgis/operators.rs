//! The operators of shapes. Apart from `<->` and the comparisons, they look only at bounding boxes.

use alluvium_spatial::boxes::{Operator, test};
use alluvium_spatial::{geography, plane};

use super::values::{Geography, Geometry};
use super::{GEODETIC, PLANAR, unsupported};
use crate::functions::{ScalarFunction, comparisons};
use crate::geometry::signature::signatures;

pub(super) static GEOMETRY_COMPARISONS: &[ScalarFunction] = &comparisons(&[PLANAR; 2]);

pub(super) static GEOGRAPHY_COMPARISONS: &[ScalarFunction] = &comparisons(&[GEODETIC; 2]);

pub(super) static OPERATORS: &[ScalarFunction] = signatures! {
    "&&" (a: Geometry, b: Geometry) -> bool = test(Operator::Overlaps, &a, &b)?;
    "~" (a: Geometry, b: Geometry) -> bool = test(Operator::Contains, &a, &b)?;
    "@" (a: Geometry, b: Geometry) -> bool = test(Operator::ContainedBy, &a, &b)?;
    "~=" (a: Geometry, b: Geometry) -> bool = test(Operator::Same, &a, &b)?;
    "<<" (a: Geometry, b: Geometry) -> bool = test(Operator::Left, &a, &b)?;
    "&<" (a: Geometry, b: Geometry) -> bool = test(Operator::OverLeft, &a, &b)?;
    ">>" (a: Geometry, b: Geometry) -> bool = test(Operator::Right, &a, &b)?;
    "&>" (a: Geometry, b: Geometry) -> bool = test(Operator::OverRight, &a, &b)?;
    "<<|" (a: Geometry, b: Geometry) -> bool = test(Operator::Below, &a, &b)?;
    "&<|" (a: Geometry, b: Geometry) -> bool = test(Operator::OverBelow, &a, &b)?;
    "|>>" (a: Geometry, b: Geometry) -> bool = test(Operator::Above, &a, &b)?;
    "|&>" (a: Geometry, b: Geometry) -> bool = test(Operator::OverAbove, &a, &b)?;
    "<->" (a: Geometry, b: Geometry) -> Option<f64> = plane::distance(&a, &b)?;
    "&&" (a: Geography, b: Geography) -> bool = geography::boxes_overlap(&a, &b)?;
    "<->" (a: Geography, b: Geography) -> Option<f64> = geography::ordering_distance(&a, &b)?;

    // Without these signatures, `~~` and `@@` would be applied to the texts of the shapes.
    "&&&" | "~~" | "@@" (_a: Geometry, _b: Geometry) -> bool = unsupported("an operator on boxes of more than two dimensions")?;
    "<#>" (_a: Geometry, _b: Geometry) -> f64 = unsupported("the distance between bounding boxes")?;
    "<<->>" (_a: Geometry, _b: Geometry) -> f64 = unsupported("the distance in more than two dimensions")?;
};
