//! [`Goal`]: the number by which a search for nearest neighbours orders its rows.

use alluvium_base::error::Result;
use alluvium_types::Datum;
use alluvium_types::functions::Intrinsic;
use alluvium_types::functions::extensions::postgis::search::sphere_radius;
use alluvium_types::geometry::Extent;

use super::grid::Grid;
use super::margin;
use crate::access_method::IndexCondition;

pub(super) enum Goal {
    /// Rows are ordered by their distance from the bounding box `target`, as `operator` measures it. With a `radius`, the boxes
    /// lie around parts of the unit sphere, and the distance is the arc on a sphere of that radius.
    Distance { operator: Intrinsic, target: Extent, margin: f64, radius: Option<f64> },
    /// Rows are ordered by their lower or upper bound on an axis.
    Bound { axis: usize, is_upper: bool, is_negated: bool },
}

impl Goal {
    /// Returns the search goal for an ordering. Returns `None` for a value that fits on no grid, and for an axis that
    /// the Z-order codes do not include.
    pub fn of(ordering: &IndexCondition<Datum>) -> Result<Option<Self>> {
        if let (Intrinsic::CubeBound, Datum::Int4(number)) = (ordering.operator, &ordering.value) {
            let at = (number.unsigned_abs() as usize).checked_sub(1).filter(|at| at / 2 < Extent::MAX_AXES);
            return Ok(at.map(|at| Self::Bound { axis: at / 2, is_upper: at % 2 == 1, is_negated: *number < 0 }));
        }
        let target = Extent::of(&ordering.value)?.filter(|target| Grid::place(target).is_some());
        let radius = sphere_radius(&ordering.value)?;
        Ok(target.map(|target| Self::Distance { operator: ordering.operator, target, margin: margin(&target), radius }))
    }

    /// Returns a lower bound of the ordering value for the values that fit on no grid.
    pub fn least_of_any(&self) -> f64 {
        if matches!(self, Self::Distance { .. }) { 0.0 } else { f64::NEG_INFINITY }
    }

    /// Returns a lower bound of the sort key for the values in a grid cell. The cell is widened by one grid step on
    /// each side, to allow for the rounding of large values.
    pub fn least_in(&self, grid: Grid, [first, last]: [u128; 2]) -> f64 {
        let low = |dimension: usize| grid.start_of(grid.step_in(first, dimension) - 1);
        let high = |dimension: usize| grid.start_of(grid.step_in(last, dimension) + 2);
        match self {
            Self::Distance { operator, target, margin, radius } => {
                let gaps = (0..grid.axes).map(|axis| {
                    let gap = (low(axis) - target.high[axis]).max(target.low[axis] - high(grid.high_dimension(axis)));
                    (gap - margin).max(0.0)
                });
                match operator {
                    Intrinsic::TaxicabDistance => gaps.sum(),
                    Intrinsic::ChebyshevDistance => gaps.fold(0.0, f64::max),
                    _ => {
                        let straight = gaps.map(|gap| gap * gap).sum::<f64>().sqrt();
                        radius.map_or(straight, |radius| 2.0 * radius * (straight / 2.0).min(1.0).asin())
                    }
                }
            }
            Self::Bound { axis, .. } if *axis >= grid.axes => 0.0,
            Self::Bound { axis, is_upper, is_negated } => {
                let dimension = if *is_upper { grid.high_dimension(*axis) } else { *axis };
                if *is_negated { -high(dimension) } else { low(dimension) }
            }
        }
    }

    /// Returns the grid step of a dimension at which the ordering value is smallest. It may be beyond the grid.
    pub fn best_step(&self, grid: Grid, dimension: usize) -> i64 {
        match self {
            Self::Distance { target, .. } => grid.step_of(target.low[dimension % grid.axes]),
            Self::Bound { is_negated: false, .. } => 0,
            Self::Bound { is_negated: true, .. } => grid.last_step(),
        }
    }
}
