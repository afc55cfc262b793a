//! Names of types.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{Expr, ExprKind, IntervalField, Literal, QualifiedName, TypeName, TypedColumn};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

const INTERVAL_FIELDS: [(Kw, IntervalField); 6] = [
    (Kw::Year, IntervalField::Year),
    (Kw::Month, IntervalField::Month),
    (Kw::Day, IntervalField::Day),
    (Kw::Hour, IntervalField::Hour),
    (Kw::Minute, IntervalField::Minute),
    (Kw::Second, IntervalField::Second),
];

impl Parser<'_> {
    /// Parses a type with its array bounds.
    pub(crate) fn type_name(&mut self) -> Result<TypeName> {
        let mut type_name = self.simple_type_name()?;
        if self.eat(Kw::Array) {
            let bound = self.after(Tk::LBracket, Self::unsigned_integer)?;
            if bound.is_some() {
                self.expect(Tk::RBracket)?;
            }
            type_name.array_bounds.push(bound);
            return Ok(type_name);
        }
        while self.eat(Tk::LBracket) {
            type_name.array_bounds.push(if self.at(Tk::RBracket) { None } else { Some(self.unsigned_integer()?) });
            self.expect(Tk::RBracket)?;
        }
        Ok(type_name)
    }

    /// Parses a type without array bounds.
    pub(crate) fn simple_type_name(&mut self) -> Result<TypeName> {
        let Some(mut type_name) = self.keyword_type()? else {
            let first = self.type_function_name()?;
            let name = self.further_parts(first)?;
            return Ok(TypeName {
                modifiers: self.type_modifiers()?,
                ..TypeName::new(self.at_most_three_parts(name)?)
            });
        };
        if type_name.modifiers.is_empty() {
            match type_name.name.name.as_str() {
                "bit" | "bpchar" => type_name.modifiers.push(Literal::Integer(1).into()),
                "interval" => self.interval_qualifier(&mut type_name)?,
                _ => {}
            }
        }
        Ok(type_name)
    }

    /// Whether a type that is spelled with keywords begins a constant here, as in `time '12:00'`. If not, the keyword is a name.
    pub(super) fn at_keyword_type_constant(&self) -> bool {
        use Kw::*;
        let Some(first) = self.keyword() else { return false };
        match (first, self.peek_at(1)) {
            (Double, second) => second == Tk::Keyword(Precision),
            (National, second) => matches!(second, Tk::Keyword(Character | Char)),
            (Bit | Character | Char | Nchar, Tk::Keyword(Varying)) => true,
            (Time | Timestamp, Tk::Keyword(With | Without)) => self.at_offset(2, Time),
            (Int | Integer | Smallint | Bigint | Real | Boolean | Json, second) => second == Tk::String,
            (Float | Decimal | Dec | Numeric | Time | Timestamp | Interval, Tk::String | Tk::LParen) => true,
            (Bit | Character | Char | Nchar | Varchar, Tk::String | Tk::LParen) => true,
            _ => false,
        }
    }

    /// Parses a type that is spelled with keywords, without a default length and without the fields of an interval.
    pub(super) fn keyword_type(&mut self) -> Result<Option<TypeName>> {
        use Kw::*;
        let (pos, Some(first)) = (self.pos(), self.keyword()) else { return Ok(None) };
        let (name, words) = match (first, self.keyword_at(1)) {
            (Int | Integer, _) => ("int4", 1),
            (Smallint, _) => ("int2", 1),
            (Bigint, _) => ("int8", 1),
            (Real, _) => ("float4", 1),
            (Float, _) => ("float8", 1),
            (Double, Some(Precision)) => ("float8", 2),
            (Boolean, _) => ("bool", 1),
            (Decimal | Dec | Numeric, _) => ("numeric", 1),
            (Character | Char | Nchar, _) => ("bpchar", 1),
            (National, Some(Character | Char)) => ("bpchar", 2),
            (Bit | Varchar | Time | Timestamp | Interval | Json, _) => (first.as_str(), 1),
            _ => return Ok(None),
        };
        self.skip(words);
        let name = match name {
            "bpchar" if self.eat(Varying) => "varchar",
            "bit" if self.eat(Varying) => "varbit",
            "float8" if first == Float && self.at(Tk::LParen) => self.parenthesized(Self::float_precision)?,
            _ => name,
        };
        let modifiers = match name {
            "numeric" | "bit" | "varbit" => self.type_modifiers()?,
            "bpchar" | "varchar" | "time" | "timestamp" | "interval" => self.length_modifier()?,
            _ => Vec::new(),
        };
        let name = match name {
            "time" if self.time_zone_suffix()? => "timetz",
            "timestamp" if self.time_zone_suffix()? => "timestamptz",
            _ => name,
        };
        Ok(Some(TypeName { modifiers, ..TypeName::new(QualifiedName::system(name, pos)) }))
    }

    /// Parses `[(expression, …)]`.
    fn type_modifiers(&mut self) -> Result<Vec<Expr>> {
        if self.at(Tk::LParen) { self.parenthesized_list(Self::expr) } else { Ok(Vec::new()) }
    }

    /// Parses `[(integer)]`.
    fn length_modifier(&mut self) -> Result<Vec<Expr>> {
        if !self.at(Tk::LParen) {
            return Ok(Vec::new());
        }
        let pos = self.pos();
        let length = self.parenthesized(Self::unsigned_integer)?;
        Ok(vec![Expr::new(ExprKind::Literal(Literal::Integer(length.into())), pos)])
    }

    fn float_precision(&mut self) -> Result<&'static str> {
        let pos = self.pos();
        let message = match self.unsigned_integer()? {
            0 => "precision for type float must be at least 1 bit",
            1..=24 => return Ok("float4"),
            25..=53 => return Ok("float8"),
            _ => "precision for type float must be less than 54 bits",
        };
        Err(self.error(pos, SqlState::INVALID_PARAMETER_VALUE, message))
    }

    /// Consumes `WITH TIME ZONE` or `WITHOUT TIME ZONE`, and returns whether it was the first.
    fn time_zone_suffix(&mut self) -> Result<bool> {
        let has_zone = self.eat([Kw::With, Kw::Time]);
        if has_zone || self.eat([Kw::Without, Kw::Time]) {
            self.expect(Kw::Zone)?;
        }
        Ok(has_zone)
    }

    /// Parses the fields of an interval, and the precision after SECOND.
    pub(crate) fn interval_qualifier(&mut self, type_name: &mut TypeName) -> Result<()> {
        type_name.fields = self.interval_fields()?;
        if let Some((_, IntervalField::Second)) = type_name.fields {
            type_name.modifiers = self.length_modifier()?;
        }
        Ok(())
    }

    /// Parses `[field [TO field]]`.
    pub(crate) fn interval_fields(&mut self) -> Result<Option<(IntervalField, IntervalField)>> {
        let Some(first) = self.eat_one_of(&INTERVAL_FIELDS) else { return Ok(None) };
        let later = match first {
            IntervalField::Year => &INTERVAL_FIELDS[1..2],
            IntervalField::Month | IntervalField::Second => return Ok(Some((first, first))),
            _ => &INTERVAL_FIELDS[first as usize + 1..],
        };
        Ok(Some((first, if self.eat(Kw::To) { self.expect_one_of(later)? } else { first })))
    }

    /// Parses `name type [COLLATE collation]`.
    pub(crate) fn typed_column(&mut self) -> Result<TypedColumn> {
        let name = self.ident()?;
        let type_name = self.type_name()?;
        Ok(TypedColumn { name, type_name, collation: self.after(Kw::Collate, Self::collation_name)? })
    }
}
