//! The stored forms of the shapes, which are also their binary formats, and the tables of the seven types.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::circle::Circle;
use super::line::Line;
use super::path::Path;
use super::point::Point;
use super::polygon::Polygon;
use super::rectangle::Rectangle;
use super::segment::Segment;
use super::signature::{Argument, Output};
use super::text::{Text, Writer};
use super::{functions, operators};
use crate::extension::{ExtensionType, Order};
use crate::functions::ScalarFunction;
use crate::{BaseType, Category, DataType, Datum, TypeInfo};

/// The conversion of a geometric value to and from its stored bytes.
trait Stored: Sized {
    fn encode(&self) -> Vec<u8>;

    /// Decodes a stored value. Returns `None` if the bytes have the wrong length.
    fn decode(bytes: &[u8]) -> Option<Self>;

    /// Returns the value to store for a shape that a client has sent, or `None` if the shape is invalid.
    fn received(self) -> Option<Self> {
        Some(self)
    }
}

fn put_numbers(numbers: &[f64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

fn take_numbers<const N: usize>(bytes: &[u8]) -> Option<[f64; N]> {
    let (numbers, []) = bytes.as_chunks() else { return None };
    Some(<[[u8; 8]; N]>::try_from(numbers).ok()?.map(f64::from_be_bytes))
}

fn put_points(points: &[Point], mut out: Vec<u8>) -> Vec<u8> {
    out.reserve_exact(size_of::<u32>() + size_of_val(points));
    out.extend((points.len() as u32).to_be_bytes());
    out.extend(points.iter().flat_map(|point| [point.x, point.y]).flat_map(f64::to_be_bytes));
    out
}

fn take_points(bytes: &[u8]) -> Option<Vec<Point>> {
    let (count, rest) = bytes.split_first_chunk()?;
    let points: Vec<Point> = rest.chunks(size_of::<Point>()).map(Point::decode).collect::<Option<_>>()?;
    (!points.is_empty() && points.len() == u32::from_be_bytes(*count) as usize).then_some(points)
}

impl Stored for Point {
    fn encode(&self) -> Vec<u8> {
        put_numbers(&[self.x, self.y])
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        take_numbers(bytes).map(|[x, y]| Self { x, y })
    }
}

impl Stored for Segment {
    fn encode(&self) -> Vec<u8> {
        put_numbers(&[self.0.x, self.0.y, self.1.x, self.1.y])
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        take_numbers(bytes).map(|[a, b, x, y]| Self(Point { x: a, y: b }, Point { x, y }))
    }
}

impl Stored for Line {
    fn encode(&self) -> Vec<u8> {
        put_numbers(&[self.a, self.b, self.c])
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        take_numbers(bytes).map(|[a, b, c]| Self { a, b, c })
    }

    fn received(self) -> Option<Self> {
        (!self.is_horizontal() || !self.is_vertical()).then_some(self)
    }
}

impl Stored for Rectangle {
    fn encode(&self) -> Vec<u8> {
        Segment(self.high, self.low).encode()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Segment::decode(bytes).map(|Segment(high, low)| Self { high, low })
    }

    fn received(self) -> Option<Self> {
        Some(Self::spanning(self.low, self.high))
    }
}

impl Stored for Circle {
    fn encode(&self) -> Vec<u8> {
        put_numbers(&[self.center.x, self.center.y, self.radius])
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        take_numbers(bytes).map(|[x, y, radius]| Self { center: Point { x, y }, radius })
    }

    fn received(self) -> Option<Self> {
        if self.radius < 0.0 { None } else { Some(self) }
    }
}

impl Stored for Path {
    fn encode(&self) -> Vec<u8> {
        put_points(&self.points, vec![self.is_closed.into()])
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (flag, rest) = bytes.split_first()?;
        Some(Self { points: take_points(rest)?, is_closed: *flag != 0 })
    }
}

impl Stored for Polygon {
    fn encode(&self) -> Vec<u8> {
        put_points(&self.0, Vec::new())
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        take_points(bytes).map(Self)
    }
}

/// The functions of all seven geometric types. The type definition of `point` lists them.
const FUNCTIONS: &[&[ScalarFunction]] = &[
    operators::TRANSFORMATIONS,
    operators::DISTANCES,
    operators::RELATIONS,
    operators::POSITIONS,
    operators::COMPARISONS,
    functions::PROPERTIES,
    functions::CONSTRUCTORS,
    functions::CONVERSIONS,
];

const fn table<S: Stored + Text + Output>(length: i16, array_oid: u32) -> ExtensionType {
    let base = S::TYPE.base;
    let name = S::NAME;
    ExtensionType {
        info: TypeInfo {
            base,
            name,
            sql_name: name,
            length,
            category: Category::Geometric,
            preferred: false,
            array_oid,
        },
        input: |text, _| S::parse(text).map(|shape| shape.encode()),
        output: |bytes, context, out| {
            if let Some(shape) = S::decode(bytes) {
                shape.write(&mut Writer { out, extra_digits: context.formats.now().extra_float_digits });
            }
        },
        receive: |message| Ok(S::decode(message).and_then(S::received).map(|shape| shape.encode())),
        send: |bytes, out| out.extend_from_slice(bytes),
        order: Order::BYTEWISE,
        modifier: None,
        casts: functions::CASTS,
        functions: if matches!(base, BaseType::Point) { FUNCTIONS } else { &[] },
    }
}

macro_rules! tables {
    ($($table:ident: $shape:ty = $base:ident $length:literal $array_oid:literal,)*) => {$(
        pub(crate) static $table: ExtensionType = table::<$shape>($length, $array_oid);

        impl Output for $shape {
            const TYPE: DataType = DataType::new(BaseType::$base);

            fn into_datum(self) -> Datum {
                $table.datum(self.encode())
            }
        }

        impl Argument for $shape {
            fn from_datum(value: &Datum) -> Result<Self> {
                Self::decode($table.bytes(value)?).ok_or_else(|| damaged(Self::NAME))
            }
        }
    )*};
}

tables! {
    POINT: Point = Point 16 1017,
    LSEG: Segment = Lseg 32 1018,
    PATH: Path = Path -1 1019,
    BOX: Rectangle = Box 32 1020,
    POLYGON: Polygon = Polygon -1 1027,
    LINE: Line = Line 24 629,
    CIRCLE: Circle = Circle 24 719,
}

#[cold]
fn damaged(name: &str) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("a stored {name} has the wrong length"))
}
