//! The geometry objects of GeoJSON. They have no M.

use std::io::BufReader;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::memory::{self, PolledInput};
use alluvium_base::supervision::poll;
use serde_json::Value;

use super::number;
use crate::boxes::Box3d;
use crate::errors::{invalid, malformed};
use crate::shape::{KIND_NAMES, Part, Shape, descend};
use crate::{Dimensions, Kind, Vertex, systems};

/// The option of AsGeoJSON that adds the bounding box.
pub const BOUNDING_BOX: i32 = 1;
/// The option that names the system as `EPSG:n`. The casts to JSON have this option and 15 decimals.
pub const SHORT_SYSTEM: i32 = 2;
/// The option that names the system as `urn:ogc:def:crs:EPSG::n`.
pub const LONG_SYSTEM: i32 = 4;
/// The option that names any system but 4326 as `EPSG:n`. It is the default for a geometry, and 0 for a geography.
pub const SHORT_SYSTEM_UNLESS_4326: i32 = 8;

/// Reads a geometry object (GeomFromGeoJSON). The SRID is 4326 unless the object names a system.
pub fn parse(text: &str) -> Result<Vec<u8>> {
    read(text, systems::WGS_84)?.store()
}

/// Writes a geometry object (AsGeoJSON), by default with 9 decimals. `options` is a sum of this module's constants.
pub fn print(shape: &[u8], decimals: i32, options: i32) -> Result<String> {
    let shape = Shape::load(shape)?;
    let dimensions = Dimensions { z: shape.dimensions.z, m: false };
    let mut properties = String::new();
    let is_short = options & SHORT_SYSTEM != 0 || (options & SHORT_SYSTEM_UNLESS_4326 != 0 && shape.srid != 4326);
    if shape.srid != 0 && (is_short || options & LONG_SYSTEM != 0) {
        if !systems::exists(shape.srid) {
            return Err(invalid(format!("SRID {} unknown in spatial_ref_sys table", shape.srid)));
        }
        let name = systems::authority(shape.srid);
        let prefix = if options & LONG_SYSTEM != 0 { format!("urn:ogc:def:crs:{name}::") } else { format!("{name}:") };
        properties += &format!(r#""crs":{{"type":"name","properties":{{"name":"{prefix}{}"}}}},"#, shape.srid);
    }
    if options & BOUNDING_BOX != 0 && !(shape.part.kind == Kind::GeometryCollection && shape.part.members.is_empty()) {
        let Box3d { low, high, .. } = Box3d::around(&shape.part).unwrap_or_default();
        let precision = decimals.clamp(0, 1000) as usize;
        let corners = low[..dimensions.count()].iter().chain(&high[..dimensions.count()]);
        let numbers: Vec<String> = corners.map(|number| format!("{number:.precision$}")).collect();
        properties += &format!(r#""bbox":[{}],"#, numbers.join(","));
    }
    let mut writer = Writer { dimensions, decimals, out: String::new() };
    writer.object(&shape.part, &properties)?;
    Ok(writer.out)
}

pub(super) fn read(text: &str, default_srid: i32) -> Result<Shape> {
    // The parser limits the depth to 128 levels.
    let parsed = serde_json::from_reader(BufReader::new(PolledInput(text.as_bytes())));
    poll()?;
    let object: Value =
        parsed.map_err(|error| malformed("invalid GeoJSON representation").with_detail(error.to_string()))?;
    let mut reader = Reader { has_z: false };
    let part = reader.object(&object, 0)?;
    let name = field(&object, "crs").and_then(|system| field(field(system, "properties")?, "name")?.as_str());
    let srid = name.map_or(default_srid, |name| named_srid(name).unwrap_or(0));
    Ok(Shape { srid, dimensions: Dimensions { z: reader.has_z, m: false }, part })
}

/// Returns the built-in system that has a short or a long name.
fn named_srid(name: &str) -> Option<i32> {
    let long = name.strip_prefix("urn:ogc:def:crs:");
    let (authority, code) = long.map_or_else(|| name.split_once(':'), |rest| rest.split_once("::"))?;
    code.parse().ok().filter(|srid| systems::exists(*srid) && systems::authority(*srid) == authority)
}

/// Returns the value under a key, which may be in either case.
fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    let found = object.as_object()?.iter().find(|entry| entry.0.eq_ignore_ascii_case(name));
    found.map(|entry| entry.1).filter(|value| !value.is_null())
}

fn elements(value: &Value) -> Result<&[Value]> {
    let elements = value.as_array().map(Vec::as_slice);
    elements.ok_or_else(|| malformed("The 'coordinates' in GeoJSON are not sufficiently nested"))
}

struct Reader {
    /// Whether any position so far has a third number.
    has_z: bool,
}

impl Reader {
    fn object(&mut self, object: &Value, depth: usize) -> Result<Part> {
        descend(depth)?;
        let name = field(object, "type").ok_or_else(|| malformed("unknown GeoJSON type"))?.as_str().unwrap_or_default();
        let number = (1..=7).find(|number| KIND_NAMES[*number].eq_ignore_ascii_case(name));
        let kind = Kind::numbered(number.ok_or_else(|| malformed("invalid GeoJson representation"))?)?;
        let key = if kind == Kind::GeometryCollection { "geometries" } else { "coordinates" };
        let value = field(object, key).ok_or_else(|| malformed(format!("Unable to find '{key}' in GeoJSON string")))?;
        let array = value.as_array().ok_or_else(|| malformed(format!("The '{key}' in GeoJSON are not an array")))?;
        if kind != Kind::GeometryCollection {
            return self.coordinates(kind, array);
        }
        Ok(Part::collection(kind, array.iter().map(|member| self.object(member, depth + 1)).collect::<Result<_>>()?))
    }

    fn coordinates(&mut self, kind: Kind, array: &[Value]) -> Result<Part> {
        if let Some(member) = kind.member() {
            let members = array.iter().map(|value| self.coordinates(member, elements(value)?));
            return Ok(Part::collection(kind, members.collect::<Result<_>>()?));
        }
        match kind {
            Kind::Point => Ok(Part::path(kind, self.position(array)?.into_iter().collect())),
            Kind::LineString => Ok(Part::path(kind, self.path(array)?)),
            _ => {
                let mut rings: Vec<_> = array.iter().map(|ring| self.path(elements(ring)?)).collect::<Result<_>>()?;
                let has_shell = rings.first().is_some_and(|shell| !shell.is_empty());
                rings.retain(|ring| has_shell && !ring.is_empty());
                Ok(Part::polygon(rings))
            }
        }
    }

    fn path(&mut self, array: &[Value]) -> Result<Vec<Vertex>> {
        let mut path = Vec::new();
        for position in array {
            path.extend(self.position(elements(position)?)?);
        }
        Ok(path)
    }

    fn position(&mut self, array: &[Value]) -> Result<Option<Vertex>> {
        poll()?;
        let number = |value: &Value| {
            let number =
                value.as_f64().or_else(|| value.as_str()?.parse().ok().filter(|number: &f64| number.is_finite()));
            number.ok_or_else(|| malformed("The 'coordinates' in GeoJSON are not numbers"))
        };
        match array {
            [] => Ok(None),
            [_] => Err(malformed("Too few ordinates in GeoJSON")),
            [x, y] => Ok(Some(Vertex::new(number(x)?, number(y)?))),
            [x, y, z, ..] => {
                self.has_z = true;
                Ok(Some(Vertex { x: number(x)?, y: number(y)?, z: number(z)?, m: 0.0 }))
            }
        }
    }
}

struct Writer {
    dimensions: Dimensions,
    decimals: i32,
    out: String,
}

impl Writer {
    fn object(&mut self, part: &Part, properties: &str) -> Result<()> {
        self.out.extend([r#"{"type":""#, part.kind.name(), r#"","#, properties]);
        if part.kind != Kind::GeometryCollection {
            self.out.push_str(r#""coordinates":"#);
            self.coordinates(part)?;
        } else if part.members.iter().any(|member| member.kind == Kind::GeometryCollection) {
            return Err(SqlError::unsupported("GeoJSON output of a collection in a collection"));
        } else {
            self.out.push_str(r#""geometries":"#);
            self.array(if part.is_empty() { &[] } else { &part.members }, |writer, member| writer.object(member, ""))?;
        }
        self.out.push('}');
        Ok(())
    }

    fn coordinates(&mut self, part: &Part) -> Result<()> {
        match (part.kind, part.paths.first()) {
            (Kind::Point, Some(path)) => self.position(&path[0]),
            (Kind::LineString, Some(path)) => self.array(path, Self::position),
            (Kind::Polygon, _) => self.array(&part.paths, |writer, ring| writer.array(ring, Self::position)),
            _ => self.array(if part.is_empty() { &[] } else { &part.members }, Self::coordinates),
        }
    }

    fn position(&mut self, vertex: &Vertex) -> Result<()> {
        self.out.push('[');
        number::put_all(vertex.coordinates(self.dimensions), ',', self.decimals, &mut self.out);
        self.out.push(']');
        Ok(())
    }

    fn array<T>(&mut self, items: &[T], put: fn(&mut Self, &T) -> Result<()>) -> Result<()> {
        self.out.push('[');
        for (index, item) in items.iter().enumerate() {
            poll()?;
            let _reserved = memory::grow(&mut self.out, 128)?;
            if index > 0 {
                self.out.push(',');
            }
            put(self, item)?;
        }
        self.out.push(']');
        Ok(())
    }
}
