//! Well-known text: the ISO form, and the extended form (EWKT) that may begin with `SRID=n;`.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::memory;
use alluvium_base::supervision::poll;

use super::number;
use super::wkb::Flavor;
use crate::errors::malformed;
use crate::shape::{KIND_NAMES, Part, Shape, descend, is_closed};
use crate::systems::normal_srid;
use crate::{Dimensions, Kind, Vertex};

const SYNTAX: &str = "parse error - invalid geometry";
const MIXED: &str = "can not mix dimensionality in a geometry";
const TOO_SHORT: &str = "geometry requires more points";

/// Reads WKT or EWKT (GeomFromText, GeomFromEWKT, and the first step of GeogFromText).
pub fn parse(text: &str) -> Result<Vec<u8>> {
    read(text)?.store()
}

/// Writes a shape as WKT or EWKT. AsText and AsEWKT have 15 decimals by default.
pub fn print(shape: &[u8], flavor: Flavor, decimals: i32) -> Result<String> {
    let shape = Shape::load(shape)?;
    let has_srid = flavor == Flavor::Extended && shape.srid != 0;
    let out = if has_srid { format!("SRID={};", shape.srid) } else { String::new() };
    let mut writer = Writer { dimensions: shape.dimensions, flavor, decimals, out };
    writer.named(&shape.part)?;
    Ok(writer.out)
}

/// Splits a leading `SRID=n;` from a text.
pub(super) fn split_srid(text: &str) -> (Option<i32>, &str) {
    let split = || {
        let (keyword, rest) = text.trim_ascii_start().split_at_checked(5)?;
        let (srid, rest) = keyword.eq_ignore_ascii_case("SRID=").then_some(rest)?.split_once(';')?;
        Some((Some(normal_srid(srid.trim_ascii_end().parse().ok()?)), rest))
    };
    split().unwrap_or((None, text))
}

pub(super) fn read(text: &str) -> Result<Shape> {
    let (srid, rest) = split_srid(text);
    let mut parser = Parser { text, rest };
    let (part, dimensions) = parser.named(0)?;
    if !parser.token().is_empty() {
        return Err(parser.error(SYNTAX));
    }
    Ok(Shape { srid: srid.unwrap_or(0), dimensions, part })
}

/// A recursive-descent parser. Its `tag` parameters are the dimensions that follow a kind's name, if any do.
struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Parser<'a> {
    /// Reads a part that begins with the name of its kind.
    fn named(&mut self, depth: usize) -> Result<(Part, Dimensions)> {
        let mut kinds = KIND_NAMES.iter().enumerate().skip(1);
        let Some((number, _)) = kinds.find(|(_, name)| self.eat(name)) else { return Err(self.unexpected()) };
        let kind = Kind::numbered(number)?;
        let tag = ["ZM", "Z", "M"].into_iter().find(|suffix| self.eat(suffix)).and_then(Dimensions::of_suffix);
        self.body(kind, tag, depth)
    }

    fn body(&mut self, kind: Kind, tag: Option<Dimensions>, depth: usize) -> Result<(Part, Dimensions)> {
        descend(depth)?;
        if self.eat("EMPTY") {
            return Ok((Part::empty(kind), tag.unwrap_or_default()));
        }
        let mut dimensions = tag;
        let part = match kind {
            Kind::Point | Kind::LineString => match self.path(&mut dimensions)? {
                path if kind == Kind::Point && path.len() > 1 => return Err(self.error("geometry has too many points")),
                path if kind == Kind::Point => point(path[0]),
                path if path.len() < 2 => return Err(self.error(TOO_SHORT)),
                path => Part::path(kind, path),
            },
            Kind::Polygon => Part::polygon(self.list(&mut |parser| parser.ring(&mut dimensions))?),
            _ => return self.collection(kind, tag, depth),
        };
        Ok((part, dimensions.unwrap_or_default()))
    }

    fn collection(&mut self, kind: Kind, tag: Option<Dimensions>, depth: usize) -> Result<(Part, Dimensions)> {
        let members = self.list(&mut |parser| match kind.member() {
            None => parser.named(depth + 1),
            Some(Kind::Point) if !parser.peek().starts_with(['(', 'E', 'e']) => {
                let mut dimensions = tag;
                Ok((point(parser.vertex(&mut dimensions)?), dimensions.unwrap_or_default()))
            }
            Some(member) => parser.body(member, tag, depth + 1),
        })?;
        let dimensions = tag.unwrap_or(members[0].1);
        for (member, own) in &members {
            match tag {
                _ if *own == dimensions => {}
                None => return Err(malformed("Dimensions mismatch in lwcollection")),
                Some(_) if member.is_empty() => {}
                Some(_) => return Err(self.error(MIXED)),
            }
        }
        Ok((Part::collection(kind, members.into_iter().map(|member| member.0).collect()), dimensions))
    }

    fn ring(&mut self, dimensions: &mut Option<Dimensions>) -> Result<Vec<Vertex>> {
        match self.path(dimensions)? {
            ring if ring.len() < 4 => Err(self.error(TOO_SHORT)),
            ring if !is_closed(&ring) => Err(self.error("geometry contains non-closed rings")),
            ring => Ok(ring),
        }
    }

    fn path(&mut self, dimensions: &mut Option<Dimensions>) -> Result<Vec<Vertex>> {
        self.list(&mut |parser| parser.vertex(dimensions))
    }

    /// Reads a vertex. The first one decides the dimensions, unless they are known.
    fn vertex(&mut self, dimensions: &mut Option<Dimensions>) -> Result<Vertex> {
        let mut coordinates = [self.number()?, self.number()?, 0.0, 0.0];
        let mut count = 2;
        while count < 4 && !self.peek().starts_with([',', ')']) {
            coordinates[count] = self.number()?;
            count += 1;
        }
        let dimensions = *dimensions.get_or_insert(Dimensions { z: count > 2, m: count > 3 });
        if dimensions.count() != count {
            return Err(self.error(MIXED));
        }
        Ok(Vertex::from_coordinates(coordinates, dimensions))
    }

    fn number(&mut self) -> Result<f64> {
        let token = self.token();
        let is_decimal =
            token.trim_start_matches('-').starts_with(|first: char| first.is_ascii_digit() || first == '.');
        token.parse().ok().filter(|_| is_decimal || token.eq_ignore_ascii_case("NaN")).ok_or_else(|| self.error(SYNTAX))
    }

    /// Reads one or more items in parentheses.
    fn list<T>(&mut self, item: &mut dyn FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if !self.eat("(") {
            return Err(self.unexpected());
        }
        let mut items = vec![item(self)?];
        while self.eat(",") {
            poll()?;
            items.push(item(self)?);
        }
        if self.eat(")") { Ok(items) } else { Err(self.unexpected()) }
    }

    fn peek(&mut self) -> &'a str {
        self.rest = self.rest.trim_ascii_start();
        self.rest
    }

    fn eat(&mut self, word: &str) -> bool {
        let found = self.peek().split_at_checked(word.len()).filter(|split| split.0.eq_ignore_ascii_case(word));
        self.rest = found.map_or(self.rest, |split| split.1);
        found.is_some()
    }

    /// Takes a punctuation mark, or the text up to the next one or the next space.
    fn token(&mut self) -> &'a str {
        let rest = self.peek();
        let end = rest.find([' ', '\t', '\n', '\r', '(', ')', ',']).map_or(rest.len(), |end| end.max(1));
        self.rest = &rest[end..];
        &rest[..end]
    }

    fn unexpected(&mut self) -> SqlError {
        self.token();
        self.error(SYNTAX)
    }

    #[cold]
    fn error(&self, message: &str) -> SqlError {
        let end = self.text.len() - self.rest.len();
        let start = self.text.ceil_char_boundary(end.saturating_sub(40));
        let excerpt = format!("{}{}", if start > 0 { "..." } else { "" }, &self.text[start..end]);
        malformed(message).with_hint(format!("\"{excerpt}\" <-- parse error at position {} within geometry", end + 1))
    }
}

/// Creates a point. It is empty if X and Y are NaN, as in WKB.
fn point(vertex: Vertex) -> Part {
    Part::path(Kind::Point, if vertex.x.is_nan() && vertex.y.is_nan() { Vec::new() } else { vec![vertex] })
}

struct Writer {
    dimensions: Dimensions,
    flavor: Flavor,
    decimals: i32,
    out: String,
}

impl Writer {
    fn named(&mut self, part: &Part) -> Result<()> {
        self.out.push_str(&part.kind.name().to_ascii_uppercase());
        match (self.flavor, self.dimensions.suffix()) {
            (Flavor::Extended, "M") => self.out.push('M'),
            (Flavor::Extended, _) | (_, "") => {}
            (Flavor::Iso, suffix) => self.out.extend([" ", suffix, " "]),
        }
        if part.paths.is_empty() && part.members.is_empty() && !self.out.ends_with(' ') {
            self.out.push(' ');
        }
        self.body(part)
    }

    fn body(&mut self, part: &Part) -> Result<()> {
        match part.kind {
            _ if part.paths.is_empty() && part.members.is_empty() => {
                self.out.push_str("EMPTY");
                Ok(())
            }
            Kind::Point | Kind::LineString => self.path(&part.paths[0]),
            Kind::Polygon => self.list(&part.paths, |writer, ring| writer.path(ring)),
            Kind::GeometryCollection => self.list(&part.members, Self::named),
            Kind::MultiPoint if self.flavor == Flavor::Extended => self.list(&part.members, |writer, point| {
                if let Some(path) = point.paths.first() { writer.vertex(&path[0]) } else { writer.body(point) }
            }),
            _ => self.list(&part.members, Self::body),
        }
    }

    fn path(&mut self, path: &[Vertex]) -> Result<()> {
        self.list(path, Self::vertex)
    }

    fn vertex(&mut self, vertex: &Vertex) -> Result<()> {
        number::put_all(vertex.coordinates(self.dimensions), ' ', self.decimals, &mut self.out);
        Ok(())
    }

    fn list<T>(&mut self, items: &[T], put: fn(&mut Self, &T) -> Result<()>) -> Result<()> {
        for (index, item) in items.iter().enumerate() {
            poll()?;
            let _reserved = memory::grow(&mut self.out, 128)?;
            self.out.push(if index == 0 { '(' } else { ',' });
            put(self, item)?;
        }
        self.out.push(')');
        Ok(())
    }
}
