//! The functions and operators of `cube`.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::value::{Cube, MAX_DIMENSIONS, greatest, least};
use crate::functions::ScalarFunction;
use crate::functions::framework::define::array;
use crate::geometry::signature::{Argument, Output, signatures};
use crate::{Array, DataType, Datum};

pub(super) static FUNCTIONS: &[ScalarFunction] = signatures! {
    "cube" (x: f64) -> Cube = Cube::point([x]);
    "cube" (first: f64, second: f64) -> Cube = Cube::between([[first, second]]);
    "cube" (point: List<f64>) -> Cube = Cube::point(point.within_limit("array is too long")?);
    "cube" (first: List<f64>, second: List<f64>) -> Cube = of_corners(first, second)?;
    "cube" (a: Cube, x: f64) -> Cube = Cube { is_point: a.is_point, ..extended(a, [x; 2])? };
    "cube" (a: Cube, first: f64, second: f64) -> Cube = extended(a, [first, second])?;
    "cube_subset" (a: Cube, axes: List<i32>) -> Cube = subset(&a, axes)?;
    "cube_enlarge" (a: Cube, radius: f64, dimensions: i32) -> Cube = enlarged(&a, radius, dimensions);
    "cube_union" (a: Cube, b: Cube) -> Cube = combined(&a, &b, least, greatest);
    "cube_inter" (a: Cube, b: Cube) -> Cube = combined(&a, &b, greatest, least);

    "cube_dim" (a: Cube) -> i32 = a.axes.len() as i32;
    "cube_is_point" (a: Cube) -> bool = a.is_point;
    "cube_size" (a: Cube) -> f64 =
        if a.is_point { 0.0 } else { a.axes.iter().map(|[first, second]| (second - first).abs()).product() };
    "cube_ll_coord" (a: Cube, axis: i32) -> f64 = from_zero(axis).map_or(0.0, |axis| a.bounds(axis)[0]);
    "cube_ur_coord" (a: Cube, axis: i32) -> f64 = from_zero(axis).map_or(0.0, |axis| a.bounds(axis)[1]);
    "->" (a: Cube, number: i32) -> f64 = coordinate(&a, number)?;
    "~>" (a: Cube, number: i32) -> f64 = bound(&a, number)?;

    "cube_cmp" (a: Cube, b: Cube) -> i32 = a.compare(&b) as i32;
    "@>" (a: Cube, part: Cube) -> bool = contains(&a, &part);
    "<@" (part: Cube, a: Cube) -> bool = contains(&a, &part);
    "&&" (a: Cube, b: Cube) -> bool = !a.paired(&b).any(|[a, b]| a[0] > b[1] || a[1] < b[0]);
    "<->" (a: Cube, b: Cube) -> f64 = gaps(&a, &b).fold(0.0, |sum, gap| sum + gap * gap).sqrt();
    "<#>" (a: Cube, b: Cube) -> f64 = gaps(&a, &b).fold(0.0, |sum, gap| sum + gap);
    "<=>" (a: Cube, b: Cube) -> f64 = gaps(&a, &b).fold(0.0, f64::max);
};

/// The elements of an array without NULLs.
struct List<T>(Vec<T>);

impl<T: Output> Output for List<T> {
    const TYPE: DataType = DataType::array_of(T::TYPE.base);

    fn into_datum(self) -> Datum {
        let elements = self.0.into_iter().map(T::into_datum).collect();
        Array::unchecked_list(T::TYPE, elements)
    }
}

impl<T: Argument> Argument for List<T> {
    fn from_datum(value: &Datum) -> Result<Self> {
        let elements = &array(value)?.elements;
        if elements.iter().any(Datum::is_null) {
            return Err(bad_element("cannot work with arrays containing NULLs"));
        }
        elements.iter().map(T::from_datum).collect::<Result<_>>().map(Self)
    }
}

impl<T> List<T> {
    /// Returns the elements. Fails with 54000 and `message` if their number exceeds the maximum dimensions of a cube.
    fn within_limit(self, message: &str) -> Result<Vec<T>> {
        if self.0.len() <= MAX_DIMENSIONS {
            return Ok(self.0);
        }
        let detail = format!("A cube cannot have more than {MAX_DIMENSIONS} dimensions.");
        Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_detail(detail))
    }
}

fn bad_element(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

/// Converts a 1-based position to a 0-based index.
fn from_zero(number: i32) -> Option<usize> {
    usize::try_from(number).ok()?.checked_sub(1)
}

fn of_corners(first: List<f64>, second: List<f64>) -> Result<Cube> {
    let first = first.within_limit("can't extend cube")?;
    if first.len() != second.0.len() {
        return Err(bad_element("UR and LL arrays must be of same length"));
    }
    Ok(Cube::between(first.into_iter().zip(second.0).map(Into::into)))
}

fn extended(mut cube: Cube, axis: [f64; 2]) -> Result<Cube> {
    cube.axes.push(axis);
    Ok(Cube { axes: List(cube.axes).within_limit("can't extend cube")?, is_point: cube.is_point && axis[0] == axis[1] })
}

fn subset(cube: &Cube, numbers: List<i32>) -> Result<Cube> {
    let axis = |number| from_zero(number).and_then(|at| cube.axes.get(at).copied());
    let axes: Option<Vec<_>> = numbers.within_limit("array is too long")?.into_iter().map(axis).collect();
    let axes = axes.ok_or_else(|| bad_element("Index out of bounds"))?;
    Ok(if cube.is_point { Cube { axes, is_point: true } } else { Cube::between(axes) })
}

/// Enlarges a cube by `radius`. A positive radius also adds axes, up to `dimensions`. A negative radius shrinks each
/// axis, at most to its midpoint.
fn enlarged(cube: &Cube, radius: f64, dimensions: i32) -> Cube {
    let wanted = if radius > 0.0 { dimensions.clamp(0, MAX_DIMENSIONS as i32) as usize } else { 0 };
    Cube::between((0..cube.axes.len().max(wanted)).map(|axis| {
        let [first, second] = cube.corners(axis);
        let [low, high] = if first >= second { [second, first] } else { [first, second] };
        let [low, high] = [low - radius, high + radius];
        if low > high { [(low + high) / 2.0; 2] } else { [low, high] }
    }))
}

/// Builds a cube whose bounds `low` and `high` choose from the bounds of `a` and `b`.
fn combined(a: &Cube, b: &Cube, low: fn(f64, f64) -> f64, high: fn(f64, f64) -> f64) -> Cube {
    // The order of the operands decides whether NaN is chosen.
    let (longer, shorter) = if a.axes.len() < b.axes.len() { (b, a) } else { (a, b) };
    Cube::between(longer.paired(shorter).enumerate().map(|(axis, [a, b])| {
        let [a, b] = if axis < shorter.axes.len() { [a, b] } else { [b, a] };
        [low(a[0], b[0]), high(a[1], b[1])]
    }))
}

/// A coordinate by its position: those of the first corner come first.
fn coordinate(cube: &Cube, number: i32) -> Result<f64> {
    let count = cube.axes.len();
    let found = from_zero(number).filter(|at| *at < 2 * count).map(|at| cube.axes[at % count][at / count]);
    found.ok_or_else(|| bad_element(format!("cube index {number} is out of bounds")))
}

/// A bound by its position: the lower and the upper one of each axis in turn. A negative position gives the negated bound.
fn bound(cube: &Cube, number: i32) -> Result<f64> {
    let at =
        (number.unsigned_abs() as usize).checked_sub(1).ok_or_else(|| bad_element("zero cube index is not defined"))?;
    let bound = cube.bounds(at / 2)[at % 2];
    Ok(if number < 0 { -bound } else { bound })
}

/// Returns whether `outer` contains `part`. Axes that only `outer` has are ignored.
fn contains(outer: &Cube, part: &Cube) -> bool {
    !outer.paired(part).take(part.axes.len()).any(|[outer, part]| outer[0] > part[0] || outer[1] < part[1])
}

/// The distance on each axis. It is 0 where a coordinate is NaN.
fn gaps<'a>(a: &'a Cube, b: &'a Cube) -> impl Iterator<Item = f64> + 'a {
    let has_nan = move |axis: usize| a.corners(axis).into_iter().chain(b.corners(axis)).any(f64::is_nan);
    a.paired(b).enumerate().map(move |(axis, bounds)| if has_nan(axis) { 0.0 } else { gap(bounds) })
}

/// The distance of two intervals.
fn gap([a, b]: [[f64; 2]; 2]) -> f64 {
    match (a[1] <= b[0], a[0] > b[1]) {
        (true, _) => b[0] - a[1],
        (_, true) => a[0] - b[1],
        _ => 0.0,
    }
}
