//! Types of columns, and literals for them in the many ways in which clients write them.

use alluvium_storage::testing::Random;

/// A type, with what a client would name it in DDL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// Name in DDL.
    pub name: &'static str,
    /// OID that drivers send for a parameter of this type.
    pub oid: u32,
    family: Family,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Family {
    Integer,
    Decimal,
    Text,
    Time,
    Truth,
}

const fn kind(name: &'static str, oid: u32, family: Family) -> Kind {
    Kind { name, oid, family }
}

/// All of them.
pub const KINDS: &[Kind] = &[
    kind("integer", 23, Family::Integer),
    kind("bigint", 20, Family::Integer),
    kind("smallint", 21, Family::Integer),
    kind("text", 25, Family::Text),
    kind("varchar(6)", 1043, Family::Text),
    kind("char(4)", 1042, Family::Text),
    kind("numeric(9,2)", 1700, Family::Decimal),
    kind("numeric", 1700, Family::Decimal),
    kind("double precision", 701, Family::Decimal),
    kind("date", 1082, Family::Time),
    kind("timestamp", 1114, Family::Time),
    kind("timestamptz", 1184, Family::Time),
    kind("boolean", 16, Family::Truth),
];

/// One of the values.
pub fn pick<'a, T: ?Sized>(random: &mut Random, values: &[&'a T]) -> &'a T {
    values[random.below(values.len() as u64) as usize]
}

impl Kind {
    /// Any type.
    pub fn any(random: &mut Random) -> Kind {
        KINDS[random.below(KINDS.len() as u64) as usize]
    }

    /// Whether two types hold alike values.
    pub fn is_like(self, other: Kind) -> bool {
        self.family == other.family
    }

    /// The text of a value, without quotes. Few different ones, so that statements meet each other's rows.
    pub fn text(self, random: &mut Random) -> String {
        match self.family {
            Family::Integer => random.below(12).to_string(),
            Family::Decimal => pick(random, &["0", "1", "2.5", "7", "10.25", "-3", "1000", "2.50"]).to_owned(),
            Family::Text => pick(random, &["a", "b", "7", "007", "a ", "ab", "", "A", "it's", "2.5"]).to_owned(),
            Family::Time => {
                let day = random.below(4) + 1;
                match random.below(3) {
                    0 => format!("2024-01-0{day}"),
                    1 => format!("2024-01-0{day} 12:34:56"),
                    _ => format!("2024-01-0{day} 00:00:00"),
                }
            }
            Family::Truth => pick(random, &["true", "false", "t", "off"]).to_owned(),
        }
    }

    /// A literal as it stands in a statement. One in eight is of another type, or NULL.
    pub fn literal(self, random: &mut Random) -> String {
        let kind = if random.below(10) == 0 { Kind::any(random) } else { self };
        if random.below(20) == 0 {
            return "NULL".to_owned();
        }
        let text = kind.text(random);
        let quoted = format!("'{}'", text.replace('\'', "''"));
        match kind.family {
            Family::Integer if random.below(30) == 0 => "3000000000".to_owned(),
            Family::Integer | Family::Decimal if random.below(3) > 0 => text,
            Family::Truth if text.len() > 3 && random.below(2) == 0 => text,
            _ if random.below(12) == 0 => format!("{quoted}::{}", kind.name),
            _ => quoted,
        }
    }
}
