//! The measures and predicates of geometries. They work in the plane, and ignore Z and M.

mod edges;
mod measures;
mod noding;
mod predicates;
mod relate;
mod validity;

pub use self::measures::{area, azimuth, centroid, distance, is_within_distance, length, perimeter};
pub use self::predicates::{Predicate, relate, relate_matches, test};
pub use self::validity::invalidity;
