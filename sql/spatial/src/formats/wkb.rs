//! Well-known binary: the ISO form, and the extended form (EWKB) that has flags for Z, M and an SRID.

use alluvium_base::error::Result;
use alluvium_base::memory;
use alluvium_base::supervision::poll;

use crate::errors::malformed;
use crate::shape::{Part, Shape, descend, is_closed};
use crate::systems::normal_srid;
use crate::{Dimensions, Header, Kind, Vertex};

const HAS_Z: u32 = 1 << 31;
const HAS_M: u32 = 1 << 30;
const HAS_SRID: u32 = 1 << 29;

/// The coordinates of an empty point. The bits of `f64::NAN` are not guaranteed.
const ABSENT: f64 = f64::from_bits(0x7ff8 << 48);

/// The form in which WKB or WKT is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flavor {
    /// The standard form, without an SRID (AsBinary, AsText).
    Iso,
    /// The form of PostGIS, with the SRID (AsEWKB, AsEWKT).
    Extended,
}

/// The order of the bytes of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByteOrder {
    /// `XDR`.
    Big = 0,
    /// `NDR`, the default.
    Little = 1,
}

/// Reads WKB or EWKB (GeomFromWKB, GeomFromEWKB and the cast from `bytea`).
pub fn parse(bytes: &[u8]) -> Result<Vec<u8>> {
    Reader::new(bytes, Checks::Paths).shape()?.store()
}

/// The binary input function of both types. It also accepts short lines and open rings, as the text input does. Such a shape can be
/// stored, so a binary COPY and a subscription must be able to read it.
pub fn receive(bytes: &[u8]) -> Result<Vec<u8>> {
    Reader::new(bytes, Checks::None).shape()?.store()
}

/// Writes a shape as WKB or EWKB.
pub fn print(shape: &[u8], flavor: Flavor, order: ByteOrder) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    write(&Shape::load(shape)?, flavor, order, &mut bytes)?;
    Ok(bytes)
}

/// Appends bytes as hexadecimal digits in upper case.
pub fn put_hex(bytes: &[u8], out: &mut String) -> Result<()> {
    let _reserved = memory::grow(out, 2 * bytes.len())?;
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    out.extend(digits.map(|digit| char::from(b"0123456789ABCDEF"[usize::from(digit)])));
    Ok(())
}

pub(super) fn from_hex(text: &str) -> Result<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else {
        return Err(malformed(format!("Invalid hex string, length ({}) has to be a multiple of two!", text.len())));
    };
    let digit = |byte: u8| {
        let character = char::from(byte);
        character.to_digit(16).ok_or_else(|| malformed(format!("Invalid hex character ({character}) encountered")))
    };
    pairs.iter().map(|pair| Ok((digit(pair[0])? << 4 | digit(pair[1])?) as u8)).collect()
}

/// The checks that a reader makes beyond those of the structure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checks {
    /// None. Whatever is stored must be readable from a dump.
    None,
    /// Lines and rings have enough vertices, and rings are closed.
    Paths,
}

/// A cursor in WKB.
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    order: ByteOrder,
    checks: Checks,
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8], checks: Checks) -> Self {
        Self { rest: bytes, order: ByteOrder::Little, checks }
    }

    pub fn shape(mut self) -> Result<Shape> {
        let header = self.header()?;
        Ok(Shape { srid: header.srid, dimensions: header.dimensions, part: self.part(header, 0)? })
    }

    pub fn header(&mut self) -> Result<Header> {
        self.order = match self.take()? {
            [0] => ByteOrder::Big,
            [1] => ByteOrder::Little,
            _ => return Err(malformed("Invalid endian flag value encountered.")),
        };
        let full = u32::from_le_bytes(self.take()?);
        let iso = full & 0x0fff_ffff;
        let kind = match iso % 1000 {
            number @ 1..=12 if iso < 4000 => Kind::numbered(number as usize)?,
            15 => Kind::numbered(13)?,
            16 => Kind::numbered(15)?,
            17 => Kind::numbered(14)?,
            number => return Err(malformed(format!("Unknown WKB type ({number})! Full WKB type number was ({iso})."))),
        };
        let z = full & HAS_Z != 0 || (iso / 1000) & 1 != 0;
        let m = full & HAS_M != 0 || (iso / 1000) & 2 != 0;
        let srid = if full & HAS_SRID == 0 { 0 } else { normal_srid(i32::from_le_bytes(self.take()?)) };
        Ok(Header { kind, dimensions: Dimensions { z, m }, srid })
    }

    /// Reads the coordinates of a point, which are NaN if it is empty.
    pub fn point(&mut self, dimensions: Dimensions) -> Result<Option<Vertex>> {
        Ok(Some(self.vertex(dimensions)?).filter(|vertex| !(vertex.x.is_nan() && vertex.y.is_nan())))
    }

    fn part(&mut self, header: Header, depth: usize) -> Result<Part> {
        descend(depth)?;
        let Header { kind, dimensions, .. } = header;
        let mut part = Part::empty(kind);
        match kind {
            Kind::Point => part = Part::path(kind, self.point(dimensions)?.into_iter().collect()),
            Kind::LineString => {
                let path = self.path(dimensions)?;
                if self.checks == Checks::Paths && path.len() == 1 {
                    return Err(malformed("LineString must have at least two points"));
                }
                part = Part::path(kind, path);
            }
            Kind::Polygon => {
                for _ in 0..self.count(4)? {
                    part.paths.extend(Some(self.ring(dimensions)?).filter(|ring| !ring.is_empty()));
                }
            }
            _ => {
                for _ in 0..self.count(9)? {
                    part.members.push(self.member(header, depth + 1)?);
                }
            }
        }
        Ok(part)
    }

    fn member(&mut self, parent: Header, depth: usize) -> Result<Part> {
        let header = self.header()?;
        let member = self.part(header, depth)?;
        if parent.kind.member().is_some_and(|kind| kind != header.kind) {
            return Err(malformed(format!("{} cannot contain {} element", parent.kind.name(), header.kind.name())));
        }
        if header.dimensions != parent.dimensions {
            return Err(malformed("Dimensions mismatch in lwcollection"));
        }
        Ok(member)
    }

    fn ring(&mut self, dimensions: Dimensions) -> Result<Vec<Vertex>> {
        let ring = self.path(dimensions)?;
        match self.checks {
            Checks::Paths if ring.len() < 4 => Err(malformed("Polygon must have at least four points in each ring")),
            Checks::Paths if !is_closed(&ring) => Err(malformed("Polygon must have closed rings")),
            _ => Ok(ring),
        }
    }

    fn path(&mut self, dimensions: Dimensions) -> Result<Vec<Vertex>> {
        poll()?;
        let count = self.count(8 * dimensions.count())?;
        let _reserved = memory::reserve(count * size_of::<Vertex>())?;
        let mut path = Vec::with_capacity(count);
        for _ in 0..count {
            path.push(self.vertex(dimensions)?);
        }
        Ok(path)
    }

    fn vertex(&mut self, dimensions: Dimensions) -> Result<Vertex> {
        let mut coordinates = [0.0; 4];
        for coordinate in &mut coordinates[..dimensions.count()] {
            *coordinate = f64::from_le_bytes(self.take()?);
        }
        Ok(Vertex::from_coordinates(coordinates, dimensions))
    }

    /// Reads a number of items, and checks that the input can hold them if each takes `item_bytes`.
    fn count(&mut self, item_bytes: usize) -> Result<usize> {
        let count = u32::from_le_bytes(self.take()?) as usize;
        if count > self.rest.len() / item_bytes { Err(malformed(TRUNCATED)) } else { Ok(count) }
    }

    /// Takes the bytes of a number, and returns them in little-endian order.
    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or_else(|| malformed(TRUNCATED))?;
        self.rest = rest;
        Ok(ordered(*bytes, self.order))
    }
}

const TRUNCATED: &str = "WKB structure does not match expected size!";

/// Converts the bytes of a number between `order` and little-endian.
fn ordered<const N: usize>(mut bytes: [u8; N], order: ByteOrder) -> [u8; N] {
    if order == ByteOrder::Big {
        bytes.reverse();
    }
    bytes
}

/// Appends the WKB of a shape.
pub(crate) fn write(shape: &Shape, flavor: Flavor, order: ByteOrder, out: &mut Vec<u8>) -> Result<()> {
    Writer { dimensions: shape.dimensions, flavor, order, out }.part(&shape.part, shape.srid, 0)
}

struct Writer<'a> {
    dimensions: Dimensions,
    flavor: Flavor,
    order: ByteOrder,
    out: &'a mut Vec<u8>,
}

impl Writer<'_> {
    fn part(&mut self, part: &Part, srid: i32, depth: usize) -> Result<()> {
        descend(depth)?;
        let _reserved = memory::grow(self.out, 48)?;
        self.header(part.kind, srid);
        match (part.kind, part.paths.first()) {
            (Kind::Point, Some(path)) => self.vertex(path[0]),
            (Kind::Point, None) => self.vertex(Vertex { x: ABSENT, y: ABSENT, z: ABSENT, m: ABSENT }),
            (Kind::LineString, Some(path)) => self.path(path)?,
            _ if self.flavor == Flavor::Iso && part.is_empty() => self.integer(0),
            _ => {
                self.integer((part.paths.len() + part.members.len()) as u32);
                part.paths.iter().try_for_each(|ring| self.path(ring))?;
                part.members.iter().try_for_each(|member| self.part(member, 0, depth + 1))?;
            }
        }
        Ok(())
    }

    fn header(&mut self, kind: Kind, srid: i32) {
        self.out.push(self.order as u8);
        let [z, m, has_srid] = [self.dimensions.z, self.dimensions.m, srid != 0].map(u32::from);
        if self.flavor == Flavor::Iso {
            return self.integer(kind as u32 + 1000 * z + 2000 * m);
        }
        self.integer(kind as u32 + HAS_Z * z + HAS_M * m + HAS_SRID * has_srid);
        if srid != 0 {
            self.integer(srid as u32);
        }
    }

    fn path(&mut self, path: &[Vertex]) -> Result<()> {
        let _reserved = memory::grow(self.out, 4 + 8 * self.dimensions.count() * path.len())?;
        self.integer(path.len() as u32);
        path.iter().for_each(|vertex| self.vertex(*vertex));
        Ok(())
    }

    fn vertex(&mut self, vertex: Vertex) {
        for coordinate in vertex.coordinates(self.dimensions) {
            self.out.extend_from_slice(&ordered(coordinate.to_le_bytes(), self.order));
        }
    }

    fn integer(&mut self, value: u32) {
        self.out.extend_from_slice(&ordered(value.to_le_bytes(), self.order));
    }
}
