//! The conversion of a point between two systems. `tests/spatial/list-systems` compiles this file alone, so it uses only `proj4rs`.

use proj4rs::Proj;

/// A system that is prepared for conversions.
pub(super) struct Projection(Proj);

impl Projection {
    /// Prepares a definition in the notation of PROJ.4. One that names a file with a grid is refused.
    pub fn new(definition: &str) -> Option<Self> {
        let names_file = definition.split(' ').any(|word| word.contains("grids=") && word != "+nadgrids=@null");
        if names_file { None } else { Proj::from_proj_string(definition).ok().map(Self) }
    }

    /// Converts X and Y to the system `target`. Angles are in degrees.
    pub fn convert(&self, target: &Self, point: [f64; 2]) -> Option<[f64; 2]> {
        if !point.iter().all(|value| value.is_finite()) || (self.0.is_latlong() && point[1].abs() > 90.0) {
            return None;
        }
        let [x, y] = if self.0.is_latlong() { point.map(f64::to_radians) } else { point };
        let converted: [f64; 2] = proj4rs::adaptors::transform_xy(&self.0, &target.0, x, y).ok()?.into();
        let converted = if target.0.is_latlong() { converted.map(f64::to_degrees) } else { converted };
        converted.iter().all(|value| value.is_finite()).then_some(converted)
    }
}
