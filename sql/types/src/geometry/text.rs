//! The text forms of the shapes. Parentheses around a point, and around a list of points, are optional.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::circle::Circle;
use super::line::Line;
use super::path::Path;
use super::point::Point;
use super::polygon::Polygon;
use super::rectangle::Rectangle;
use super::segment::Segment;
use crate::text::{format_float8, invalid_input, parse_float8};

/// The conversion of a geometric value to and from text.
pub(super) trait Text: Sized {
    /// The name of the SQL type.
    const NAME: &'static str;

    fn read(reader: &mut Reader<'_>) -> Result<Self>;

    fn write(&self, writer: &mut Writer<'_>);

    /// Parses a geometric value. Fails with 22P02 for malformed text, and with 22003 for a number that is out of range.
    fn parse(text: &str) -> Result<Self> {
        let mut reader = Reader { text, rest: text, name: Self::NAME };
        reader.skip(0);
        let shape = Self::read(&mut reader)?;
        reader.require(reader.rest.is_empty()).map(|()| shape)
    }
}

/// The length of the decimal number, infinity or NaN that a text begins with; 0 if there is none.
pub(crate) fn number_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let after_sign = |at: usize| at + usize::from(matches!(bytes.get(at), Some(b'+' | b'-')));
    let after_digits = |at: usize| at + bytes[at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let start = after_sign(0);
    let is_written =
        |word: &&str| text.get(start..start + word.len()).is_some_and(|own| own.eq_ignore_ascii_case(word));
    if let Some(word) = ["infinity", "inf", "nan"].into_iter().find(is_written) {
        return start + word.len();
    }
    let whole = after_digits(start);
    let end = if bytes.get(whole) == Some(&b'.') { after_digits(whole + 1) } else { whole };
    if whole == start && end <= whole + 1 {
        return 0;
    }
    let exponent = matches!(bytes.get(end), Some(b'e' | b'E')).then(|| after_sign(end + 1));
    exponent.filter(|at| after_digits(*at) > *at).map_or(end, after_digits)
}

/// A parser over the text of a geometric value. Its position is never on white space.
pub(super) struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    name: &'static str,
}

impl Reader<'_> {
    fn skip(&mut self, bytes: usize) {
        self.rest = self.rest[bytes..].trim_start_matches(|c: char| c.is_ascii_whitespace() || c == '\x0b');
    }

    fn take(&mut self, mark: char) -> bool {
        let is_next = self.rest.starts_with(mark);
        self.skip(is_next.into());
        is_next
    }

    fn require(&self, holds: bool) -> Result<()> {
        if holds { Ok(()) } else { Err(invalid_input(self.name, self.text)) }
    }

    fn expect(&mut self, mark: char) -> Result<()> {
        let is_next = self.take(mark);
        self.require(is_next)
    }

    fn number(&mut self) -> Result<f64> {
        let length = number_length(self.rest);
        self.require(length > 0)?;
        let number = parse_float8(&self.rest[..length])?;
        self.skip(length);
        Ok(number)
    }

    /// Whether a parenthesis follows that has another directly after it.
    fn is_at_nested(&self) -> bool {
        let mut ahead = Reader { ..*self };
        ahead.take('(') && ahead.take('(')
    }

    /// Reads a list of points, and whether it is in square brackets, which only `may_be_open` allows.
    fn points(&mut self, count: usize, may_be_open: bool) -> Result<(Vec<Point>, bool)> {
        let _reserved = alluvium_base::memory::reserve_value(count * size_of::<Point>())?;
        let is_open = may_be_open && self.take('[');
        let is_enclosed = is_open || (self.is_at_nested() || self.rest.rfind('(') == Some(0)) && self.take('(');
        let mut points = Vec::with_capacity(count);
        for _ in 0..count {
            alluvium_base::supervision::poll()?;
            points.push(Point::read(self)?);
            self.take(',');
        }
        if is_enclosed && !(is_open && self.take(']')) {
            self.expect(')')?;
        }
        Ok((points, is_open))
    }

    /// Returns the number of points in the remaining text, by counting commas.
    fn count_points(&self) -> Result<usize> {
        let numbers = self.rest.matches(',').count() + 1;
        self.require(numbers.is_multiple_of(2)).map(|()| numbers / 2)
    }

    fn two_points(&mut self, may_be_open: bool) -> Result<Segment> {
        self.points(2, may_be_open).map(|(points, _)| Segment(points[0], points[1]))
    }
}

pub(super) struct Writer<'a> {
    pub out: &'a mut String,
    /// The setting `extra_float_digits`.
    pub extra_digits: i32,
}

impl Writer<'_> {
    /// Appends items between two marks, with commas between them.
    fn list<T: Copy>(&mut self, [open, close]: [&str; 2], items: &[T], put: fn(&mut Self, T)) {
        self.out.push_str(open);
        for (at, item) in items.iter().enumerate() {
            self.out.push_str(if at > 0 { "," } else { "" });
            put(self, *item);
        }
        self.out.push_str(close);
    }

    fn number(&mut self, number: f64) {
        format_float8(number, self.extra_digits, self.out);
    }

    fn point(&mut self, point: Point) {
        self.list(["(", ")"], &[point.x, point.y], Self::number);
    }

    fn points(&mut self, marks: [&str; 2], points: &[Point]) {
        self.list(marks, points, Self::point);
    }
}

impl Text for Point {
    const NAME: &'static str = "point";

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        let is_enclosed = reader.take('(');
        let x = reader.number()?;
        reader.expect(',')?;
        let y = reader.number()?;
        if is_enclosed {
            reader.expect(')')?;
        }
        Ok(Self { x, y })
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.point(*self);
    }
}

impl Text for Segment {
    const NAME: &'static str = "lseg";

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        reader.two_points(true)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.points(["[", "]"], &[self.0, self.1]);
    }
}

impl Text for Line {
    const NAME: &'static str = "line";

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        let state = SqlState::INVALID_TEXT_REPRESENTATION;
        if !reader.take('{') {
            let Segment(from, to) = reader.two_points(true)?;
            reader.require(reader.rest.is_empty())?;
            return Self::between(from, to, state);
        }
        let mut before = |mark| reader.number().and_then(|number| reader.expect(mark).map(|()| number));
        let line = Self { a: before(',')?, b: before(',')?, c: before('}')? };
        if reader.rest.is_empty() && line.is_horizontal() && line.is_vertical() {
            return Err(SqlError::new(state, "invalid line specification: A and B cannot both be zero"));
        }
        Ok(line)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.list(["{", "}"], &[self.a, self.b, self.c], Writer::number);
    }
}

impl Text for Rectangle {
    const NAME: &'static str = "box";

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        reader.two_points(false).map(|Segment(high, low)| Self::spanning(low, high))
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.points(["", ""], &[self.high, self.low]);
    }
}

impl Text for Path {
    const NAME: &'static str = "path";

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        let (points, is_open) = reader.points(reader.count_points()?, true)?;
        Ok(Self { points, is_closed: !is_open })
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.points(if self.is_closed { ["(", ")"] } else { ["[", "]"] }, &self.points);
    }
}

impl Text for Polygon {
    const NAME: &'static str = "polygon";

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        reader.points(reader.count_points()?, false).map(|(points, _)| Self(points))
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.points(["(", ")"], &self.0);
    }
}

impl Text for Circle {
    const NAME: &'static str = "circle";

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        let is_enclosed = reader.take('<') || reader.is_at_nested() && reader.take('(');
        let center = Point::read(reader)?;
        reader.take(',');
        let radius = reader.number()?;
        reader.require(radius >= 0.0 || radius.is_nan())?;
        if is_enclosed && !reader.take('>') {
            reader.expect(')')?;
        }
        Ok(Self { center, radius })
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.points(["<", ","], &[self.center]);
        writer.list(["", ">"], &[self.radius], Writer::number);
    }
}
