//! The decoded form of a shape, on which the formats and algorithms work.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::stack;
use alluvium_base::supervision::poll;

/// The greatest number of collections around a part. Readers and writers check it, so that other walks need no check.
const MAX_DEPTH: usize = 200;

/// The kind of a shape. The discriminant is its number in WKB and in a type modifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Point = 1,
    LineString,
    Polygon,
    MultiPoint,
    MultiLineString,
    MultiPolygon,
    GeometryCollection,
}

/// The names of the kinds by their number. Those after the seventh are not supported.
pub(crate) const KIND_NAMES: [&str; 16] = [
    "Geometry",
    "Point",
    "LineString",
    "Polygon",
    "MultiPoint",
    "MultiLineString",
    "MultiPolygon",
    "GeometryCollection",
    "CircularString",
    "CompoundCurve",
    "CurvePolygon",
    "MultiCurve",
    "MultiSurface",
    "PolyhedralSurface",
    "Triangle",
    "Tin",
];

impl Kind {
    /// Returns the name in mixed case, such as `MultiPoint`.
    pub fn name(self) -> &'static str {
        KIND_NAMES[self as usize]
    }

    /// Returns the kind with a number from 1 to 15, or 0A000 for a curve or a surface.
    pub(crate) fn numbered(number: usize) -> Result<Self> {
        use Kind::*;
        let supported = [Point, LineString, Polygon, MultiPoint, MultiLineString, MultiPolygon, GeometryCollection];
        let unsupported = || SqlError::unsupported(format_args!("the geometry type {}", KIND_NAMES[number]));
        supported.get(number - 1).copied().ok_or_else(unsupported)
    }

    pub(crate) fn has_members(self) -> bool {
        !matches!(self, Self::Point | Self::LineString | Self::Polygon)
    }

    /// Returns the kind that all members have, if there is one.
    pub(crate) fn member(self) -> Option<Self> {
        match self {
            Self::MultiPoint => Some(Self::Point),
            Self::MultiLineString => Some(Self::LineString),
            Self::MultiPolygon => Some(Self::Polygon),
            _ => None,
        }
    }

    /// Returns the narrowest kind that can have members of this kind.
    pub(crate) fn collection(self) -> Self {
        match self {
            Self::Point => Self::MultiPoint,
            Self::LineString => Self::MultiLineString,
            Self::Polygon => Self::MultiPolygon,
            _ => Self::GeometryCollection,
        }
    }
}

/// The coordinates that the vertices of a shape have besides X and Y.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dimensions {
    pub z: bool,
    pub m: bool,
}

impl Dimensions {
    /// Returns the number of coordinates, from 2 to 4 (NDims).
    pub fn count(self) -> usize {
        2 + usize::from(self.z) + usize::from(self.m)
    }

    /// Returns the suffix of a kind's name: nothing, `Z`, `M` or `ZM`.
    pub(crate) fn suffix(self) -> &'static str {
        ["", "Z", "M", "ZM"][usize::from(self.z) + 2 * usize::from(self.m)]
    }

    /// Returns the dimensions that a suffix stands for, in either case.
    pub(crate) fn of_suffix(suffix: &str) -> Option<Self> {
        let mut all = (0..4).map(|bits| Self { z: bits & 1 != 0, m: bits & 2 != 0 });
        all.find(|dimensions| dimensions.suffix().eq_ignore_ascii_case(suffix))
    }
}

/// The properties of a shape that can be read without decoding it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub kind: Kind,
    pub dimensions: Dimensions,
    /// The spatial reference system, or 0 if it is unknown.
    pub srid: i32,
}

/// The coordinates of a vertex. Those that its shape lacks are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Vertex {
    pub x: f64,
    pub y: f64,
    pub z: f64,
    pub m: f64,
}

impl Vertex {
    /// Creates a vertex without Z and M.
    pub fn new(x: f64, y: f64) -> Self {
        Self { x, y, z: 0.0, m: 0.0 }
    }

    pub(crate) fn xy(self) -> [f64; 2] {
        [self.x, self.y]
    }

    pub(crate) fn is_finite(self) -> bool {
        self.x.is_finite() && self.y.is_finite()
    }

    /// Returns the coordinates that a shape of these dimensions has, in the order of the formats.
    pub(crate) fn coordinates(self, dimensions: Dimensions) -> impl Iterator<Item = f64> {
        [self.x, self.y, if dimensions.z { self.z } else { self.m }, self.m].into_iter().take(dimensions.count())
    }

    /// Creates a vertex from the result of [`Self::coordinates`], padded with zeros.
    pub(crate) fn from_coordinates(coordinates: [f64; 4], dimensions: Dimensions) -> Self {
        let [x, y, z, m] = coordinates;
        if dimensions.z { Self { x, y, z, m } } else { Self { x, y, z: 0.0, m: z } }
    }
}

/// A shape or one of its members. It has paths or members, and never both.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub kind: Kind,
    /// The vertex of a point, the vertices of a line, or the rings of a polygon. No path is empty.
    pub paths: Vec<Vec<Vertex>>,
    pub members: Vec<Part>,
}

impl Part {
    pub fn empty(kind: Kind) -> Self {
        Self::collection(kind, Vec::new())
    }

    /// Creates a part with one path, or an empty part if there are no vertices.
    pub fn path(kind: Kind, vertices: Vec<Vertex>) -> Self {
        Self { kind, paths: if vertices.is_empty() { Vec::new() } else { vec![vertices] }, members: Vec::new() }
    }

    pub fn polygon(rings: Vec<Vec<Vertex>>) -> Self {
        Self { kind: Kind::Polygon, paths: rings, members: Vec::new() }
    }

    pub fn collection(kind: Kind, members: Vec<Part>) -> Self {
        Self { kind, paths: Vec::new(), members }
    }

    pub fn is_empty(&self) -> bool {
        self.paths.is_empty() && self.members.iter().all(Self::is_empty)
    }

    /// Returns the points, lines and polygons that are not empty.
    pub fn leaves(&self) -> Vec<&Part> {
        fn collect<'a>(part: &'a Part, leaves: &mut Vec<&'a Part>) {
            if !part.paths.is_empty() {
                leaves.push(part);
            }
            part.members.iter().for_each(|member| collect(member, leaves));
        }
        let mut leaves = Vec::new();
        collect(self, &mut leaves);
        leaves
    }

    /// Returns the leaves of one kind.
    pub fn leaves_of(&self, kind: Kind) -> impl Iterator<Item = &Part> {
        self.leaves().into_iter().filter(move |leaf| leaf.kind == kind)
    }

    pub fn vertices(&self) -> impl Iterator<Item = Vertex> {
        self.leaves().into_iter().flat_map(|leaf| &leaf.paths).flatten().copied()
    }

    pub fn is_finite(&self) -> bool {
        self.vertices().all(Vertex::is_finite)
    }

    /// Returns whether a part has a distance from others: it has vertices, and they are finite.
    pub fn is_measurable(&self) -> bool {
        !self.is_empty() && self.is_finite()
    }

    /// Calls `change` for every vertex.
    pub fn change_vertices(&mut self, change: &mut dyn FnMut(&mut Vertex) -> Result<()>) -> Result<()> {
        for vertex in self.paths.iter_mut().flatten() {
            poll()?;
            change(vertex)?;
        }
        self.members.iter_mut().try_for_each(|member| member.change_vertices(change))
    }
}

/// A decoded shape.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    pub srid: i32,
    pub dimensions: Dimensions,
    pub part: Part,
}

impl Shape {
    /// Creates a shape without Z and M.
    pub fn flat(srid: i32, part: Part) -> Self {
        Self { srid, dimensions: Dimensions::default(), part }
    }

    pub fn header(&self) -> Header {
        Header { kind: self.part.kind, dimensions: self.dimensions, srid: self.srid }
    }

    /// Returns the stored form of `part`, with the SRID and the dimensions of this shape.
    pub fn store_part(&self, part: Part) -> Result<Vec<u8>> {
        Self { srid: self.srid, dimensions: self.dimensions, part }.store()
    }
}

/// Returns whether a path ends where it begins, in X and Y.
pub(crate) fn is_closed(path: &[Vertex]) -> bool {
    let bits = |vertex: &Vertex| vertex.xy().map(|coordinate| (coordinate + 0.0).to_bits());
    path.first().map(bits) == path.last().map(bits)
}

/// Guards one level of a recursion over parts that may come from outside.
pub(crate) fn descend(depth: usize) -> Result<()> {
    if depth >= MAX_DEPTH {
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "Geometry has too many chained collections"));
    }
    stack::check()?;
    poll()
}
