//! The type `spheroid`, and measures along the geodesics of a spheroid.

use std::sync::LazyLock;

use alluvium_base::error::Result;
use alluvium_base::supervision::poll;
use geographiclib_rs::{Geodesic, InverseGeodesic, PolygonArea, Winding};

use crate::errors::{invalid, malformed};
use crate::{Vertex, systems};

/// An ellipsoid of revolution.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Spheroid {
    /// The radius of the equator, in metres.
    pub semi_major_axis: f64,
    /// The inverse of the flattening. It is infinite for a sphere.
    pub inverse_flattening: f64,
}

impl Spheroid {
    /// The spheroid of the system 4326, and the default of DistanceSpheroid.
    pub const WGS_84: Self = Self { semi_major_axis: 6_378_137.0, inverse_flattening: 298.257_223_563 };

    /// Returns the spheroid of a system of longitudes and latitudes. The SRID 0 stands for 4326.
    pub fn of_system(srid: i32) -> Result<Self> {
        if srid == 0 || srid == systems::WGS_84 { Ok(Self::WGS_84) } else { systems::spheroid(srid) }
    }

    /// Reads the text of a `spheroid`, such as `SPHEROID["WGS 84",6378137,298.257223563]`.
    pub fn parse(text: &str) -> Result<Self> {
        Ok(Self::parse_named(text)?.1)
    }

    /// The input function of `spheroid`. It returns the text that the value prints as, so the type can store that text.
    pub fn normalize(text: &str) -> Result<String> {
        let (name, spheroid) = Self::parse_named(text)?;
        let [axis, inverse] = [spheroid.semi_major_axis, spheroid.inverse_flattening]
            .map(|number| format!("{number:.14e}").parse().unwrap_or(number));
        Ok(format!("SPHEROID(\"{name}\",{axis},{inverse})"))
    }

    fn parse_named(text: &str) -> Result<(&str, Self)> {
        let rest =
            text.strip_prefix("SPHEROID").ok_or_else(|| malformed("SPHEROID parser - doesn't start with SPHEROID"))?;
        let parse = || {
            let (name, numbers) = rest.strip_prefix(['[', '('])?.strip_prefix('"')?.split_once("\",")?;
            let mut numbers = numbers.split([',', ']', ')']).map(|number| number.trim_ascii().parse().ok());
            let spheroid = Self { semi_major_axis: numbers.next()??, inverse_flattening: numbers.next()?? };
            (1..20).contains(&name.len()).then_some((name, spheroid))
        };
        parse().ok_or_else(|| malformed("SPHEROID parser - couldn't parse the spheroid"))
    }

    /// Returns the sphere that has the mean radius of this spheroid.
    #[must_use]
    pub fn sphere(self) -> Self {
        Self { semi_major_axis: self.mean_radius(), inverse_flattening: f64::INFINITY }
    }

    pub(crate) fn mean_radius(self) -> f64 {
        if self.is_sphere() {
            self.semi_major_axis
        } else {
            (2.0 * self.semi_major_axis + self.semi_minor_axis()) / 3.0
        }
    }

    /// Returns the least radius of curvature. No path is shorter than its angle on the unit sphere times this radius.
    pub(crate) fn least_radius(self) -> f64 {
        self.semi_minor_axis().powi(2) / self.semi_major_axis
    }

    pub(crate) fn is_sphere(self) -> bool {
        self.inverse_flattening.is_infinite()
    }

    fn semi_minor_axis(self) -> f64 {
        self.semi_major_axis - self.semi_major_axis / self.inverse_flattening
    }

    pub(crate) fn geodesics(self) -> Result<Geodesics> {
        static WGS_84: LazyLock<Geodesic> = LazyLock::new(Geodesic::wgs84);
        if self == Self::WGS_84 {
            return Ok(Geodesics(*WGS_84));
        }
        if !(self.semi_major_axis.is_finite() && self.semi_major_axis > 0.0 && self.inverse_flattening > 1.0) {
            return Err(invalid("a spheroid must have a positive radius and an inverse flattening above 1"));
        }
        Ok(Geodesics(Geodesic::new(self.semi_major_axis, 1.0 / self.inverse_flattening)))
    }
}

/// The solver for the geodesics of one spheroid. The X of a vertex is its longitude in degrees, and the Y its latitude.
pub(crate) struct Geodesics(Geodesic);

impl Geodesics {
    /// Returns the distance in metres.
    pub fn distance(&self, a: Vertex, b: Vertex) -> f64 {
        self.0.inverse(a.y, a.x, b.y, b.x)
    }

    /// Returns the direction from `a` to `b`, in degrees east of north.
    pub fn azimuth(&self, a: Vertex, b: Vertex) -> f64 {
        let (azimuth, _, _): (f64, f64, f64) = self.0.inverse(a.y, a.x, b.y, b.x);
        azimuth
    }

    /// Returns the length of a path in metres. Differences in Z count.
    pub fn length(&self, path: &[Vertex]) -> Result<f64> {
        path.windows(2).try_fold(0.0, |sum, edge| {
            poll()?;
            Ok(sum + self.distance(edge[0], edge[1]).hypot(edge[1].z - edge[0].z))
        })
    }

    /// Returns the area of the smaller side of a ring, in square metres.
    pub fn area(&self, ring: &[Vertex]) -> Result<f64> {
        let mut area = PolygonArea::new(&self.0, Winding::CounterClockwise);
        for vertex in &ring[..ring.len() - 1] {
            poll()?;
            area.add_point(vertex.y, vertex.x);
        }
        Ok(area.compute(true).1.abs())
    }
}
