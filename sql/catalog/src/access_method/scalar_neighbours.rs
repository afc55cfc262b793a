//! Nearest neighbours in a column of `btree_gist`. Its terms are in the order of their values, so two cursors move away from the
//! searched value, and the nearer one gives the next row.

use std::ops::Bound;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Cursor, Direction, KeyRange, Statement};
use alluvium_storage::key::{KeyOrder, KeyReader};
use alluvium_types::codec::decode_key;
use alluvium_types::{BaseType, DataType, Datum};
use bytes::Bytes;

use super::{Distance, IndexCondition, IndexReader, Neighbours};
use crate::terms::{self, Term, TermClass};

/// The entries on one side of the searched value.
struct Side {
    /// A cursor on the nearest entry that has not been returned.
    cursor: Box<dyn Cursor>,
    /// A lower bound of the distance of that entry.
    distance: Distance,
}

struct ScalarNeighbours {
    /// The distance of the searched value from zero, with its sign.
    target: Distance,
    /// The type in which the terms are encoded.
    term_type: DataType,
    /// The sides that have entries left. The nearer one is the last.
    sides: Vec<Side>,
}

/// Starts a search. Returns `None` for NULL, and for a floating-point number that is not finite.
pub(super) fn search(index: IndexReader<'_>, ordering: &IndexCondition<Datum>) -> Result<Option<Box<dyn Neighbours>>> {
    let IndexCondition { column, value, value_type, .. } = ordering;
    let target = Distance::of(value).filter(|_| value.as_f64().is_none_or(f64::is_finite));
    let Some((target, term)) = target.zip(TermClass::Scalar.terms(value, *value_type)?.pop()) else { return Ok(None) };
    let term_type =
        if matches!(value_type.base, BaseType::Int2 | BaseType::Int4) { DataType::INT8 } else { *value_type };
    let mut middle = Vec::new();
    terms::put_term(*column, &term, &mut middle);
    let middle = Bytes::from(middle);
    let KeyRange { lower, upper } = terms::entries_between(*column, &[], &[]);
    let below = KeyRange { lower, upper: Bound::Excluded(middle.clone()) };
    let above = KeyRange { lower: Bound::Included(middle), upper };
    let mut neighbours = ScalarNeighbours { target, term_type, sides: Vec::new() };
    neighbours.advance(index.statement.scan(index.tree, below, Direction::Backward)?)?;
    neighbours.advance(index.statement.scan(index.tree, above, Direction::Forward)?)?;
    Ok(Some(Box::new(neighbours)))
}

impl ScalarNeighbours {
    /// Moves a cursor to its next entry, and keeps it among the sides if there is one.
    fn advance(&mut self, mut cursor: Box<dyn Cursor>) -> Result<()> {
        if cursor.advance()? {
            let distance = self.distance_of(cursor.key())?;
            let is_nearer = self.sides.last().is_some_and(|other| distance < other.distance);
            self.sides.insert(usize::from(is_nearer), Side { cursor, distance });
        }
        Ok(())
    }

    fn distance_of(&self, entry: &[u8]) -> Result<Distance> {
        let damaged = || SqlError::new(SqlState::DATA_CORRUPTED, "an entry of a GiST index is malformed");
        let mut term = Term::new();
        KeyReader::new(entry.get(1..).unwrap_or_default()).take_bytes(&mut term).map_err(|_| damaged())?;
        let value = decode_key(&mut KeyReader::new(&term), self.term_type, KeyOrder::ASCENDING)?;
        Ok(match (Distance::of(&value), self.target) {
            // The limit keeps the bound below an infinite interval, from which a subtraction takes nothing.
            (Some(Distance::Whole(own)), Distance::Whole(target)) => {
                Distance::Whole((own - target).abs().min(i64::MAX.into()))
            }
            (Some(Distance::Float(own)), Distance::Float(target)) => Distance::Float(match value {
                _ if own.is_nan() => f64::INFINITY,
                // The bound must be rounded as the operator's result is.
                Datum::Float4(own) => (own - target as f32).abs().into(),
                _ => (own - target).abs(),
            }),
            _ => return Err(damaged()),
        })
    }
}

impl Neighbours for ScalarNeighbours {
    fn next(&mut self, _: &Statement) -> Result<Option<Vec<u8>>> {
        let Some(Side { cursor, .. }) = self.sides.pop() else { return Ok(None) };
        let key = terms::row_key(cursor.key())?.to_vec();
        self.advance(cursor)?;
        Ok(Some(key))
    }

    fn least_distance(&self) -> Distance {
        match (self.sides.last(), self.target) {
            (Some(side), _) => side.distance,
            (None, Distance::Whole(_)) => Distance::Whole(i128::MAX),
            (None, Distance::Float(_)) => Distance::Float(f64::INFINITY),
        }
    }
}
