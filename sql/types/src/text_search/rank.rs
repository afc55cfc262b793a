//! Relevance of a document: `ts_rank` by the frequency and proximity of the query's lexemes, `ts_rank_cd` by cover density
//! (Clarke, Cormack and Tudhope, 1999). The mix of single and double precision gives the digits that PostgreSQL prints.

use alluvium_base::error::Result;
use alluvium_base::supervision::poll;
use smallvec::SmallVec;

use super::matching::{Document, matches};
use super::position::Position;
use super::vector::Entry;
use super::{Node, Operand, Operator, Query, Vector};

/// The ranking value of a lexeme occurrence for each weight label, from D to A.
pub(super) type Weights = [f32; 4];

pub(super) const DEFAULT_WEIGHTS: Weights = [0.1, 0.2, 0.4, 1.0];

// The bits of the argument `normalization`: what the rank is divided by.
const LOG_OF_LENGTH: i32 = 1;
const LENGTH: i32 = 2;
const DISTANCE_OF_COVERS: i32 = 4;
const LEXEMES: i32 = 8;
const LOG_OF_LEXEMES: i32 = 16;
const ITSELF_PLUS_ONE: i32 = 32;

/// The sum of 1/n², which bounds the score of one lexeme.
const SERIES_LIMIT: f64 = 1.644_934_066_85;

fn length(vector: Vector<'_>) -> f64 {
    vector.entries().map(|entry| entry.positions().len().max(1)).sum::<usize>() as f64
}

/// Implements `ts_rank`.
pub(super) fn by_frequency(weights: &Weights, vector: Vector<'_>, query: Query<'_>, normalization: i32) -> Result<f32> {
    let lexemes = vector.entries().len() as f64;
    let mut operands: SmallVec<Operand<'_>, 8> = query.operands().collect();
    if lexemes == 0.0 || operands.is_empty() {
        return Ok(0.0);
    }
    operands.sort_by_key(|operand| operand.lexeme);
    operands.dedup_by_key(|operand| operand.lexeme);
    let is_conjunction = matches!(query.node(), Node::Binary(Operator::And | Operator::Phrase(_), ..));
    let mut rank = if is_conjunction && operands.len() > 1 {
        proximity(weights, vector, &operands)?.unwrap_or(1e-20)
    } else {
        let entries = operands.iter().flat_map(|operand| vector.find(*operand));
        let add = |sum: f32, entry| (f64::from(sum) + f64::from(frequency(weights, entry)) / SERIES_LIMIT) as f32;
        entries.fold(0.0, add) / operands.len() as f32
    };
    let mut divide = |flag: i32, divisor: &dyn Fn(f32) -> f64| {
        if normalization & flag != 0 {
            rank = (f64::from(rank) / divisor(rank)) as f32;
        }
    };
    divide(LOG_OF_LENGTH, &|_| (length(vector) + 1.0).log2());
    divide(LENGTH, &|_| length(vector));
    divide(LEXEMES, &|_| lexemes);
    divide(LOG_OF_LEXEMES, &|_| (lexemes + 1.0).log2());
    divide(ITSELF_PLUS_ONE, &|rank| f64::from(rank + 1.0));
    Ok(rank)
}

/// Scores the occurrences of one lexeme. The n-th occurrence contributes 1/n² of its weight, but the occurrence with
/// the highest weight contributes in full.
fn frequency(weights: &Weights, entry: Entry<'_>) -> f32 {
    let mut sum = 0.0;
    let mut heaviest = -1.0;
    let mut its_share = 0.0;
    for (n, position) in (1u32..).zip(entry.positions_or(Position::NONE)) {
        let weight = weights[position.weight()];
        let share = weight / (n * n) as f32;
        sum += share;
        if weight > heaviest {
            heaviest = weight;
            its_share = share;
        }
    }
    heaviest + sum - its_share
}

/// Scores the proximity of the operands. Each pair of occurrences of different operands counts as independent evidence,
/// and closer pairs count more. Returns `None` if there is no pair.
fn proximity(weights: &Weights, vector: Vector<'_>, operands: &[Operand<'_>]) -> Result<Option<f32>> {
    let closeness = |distance: usize| match distance {
        1..=100 => (1.0 / (1.005 + 0.05 * (distance as f64 / 1.5 - 2.0).exp())) as f32,
        _ => 1e-30,
    };
    let far = Position::new(Position::MAX, 0);
    let mut rank = None;
    let mut earlier = SmallVec::<Entry<'_>, 8>::new();
    for operand in operands {
        let mut last = None;
        for entry in vector.find(*operand) {
            for other in &earlier {
                poll()?;
                for (a, b) in entry.positions_or(far).flat_map(|a| other.positions_or(far).map(move |b| (a, b))) {
                    let distance = a.number().abs_diff(b.number());
                    if distance > 0 || entry.is_stripped() || other.is_stripped() {
                        let pair = (weights[a.weight()] * weights[b.weight()] * closeness(distance)).sqrt();
                        let both = |rank: f32| (1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(pair))) as f32;
                        rank = Some(rank.map_or(pair, both));
                    }
                }
            }
            last = Some(entry);
        }
        earlier.extend(last);
    }
    Ok(rank)
}

/// Consecutive occurrences of the query's lexemes.
struct Stretch<'a>(&'a [(Position, &'a [u8])]);

impl Stretch<'_> {
    fn find(&self, operand: Operand<'_>) -> impl Iterator<Item = usize> {
        let matching =
            self.0.iter().filter(move |(at, lexeme)| operand.matches(lexeme) && operand.accepts(at.weight()));
        matching.map(|(at, _)| at.number())
    }
}

impl Document for Stretch<'_> {
    fn contains(&self, operand: Operand<'_>) -> bool {
        self.find(operand).next().is_some()
    }

    fn positions(&self, operand: Operand<'_>) -> Option<Vec<usize>> {
        Some(self.find(operand).collect())
    }
}

/// The first of the shortest stretches that match, as a range of `words`.
fn first_cover(words: &[(Position, &[u8])], query: Query<'_>) -> Result<Option<std::ops::Range<usize>>> {
    for end in 1..=words.len() {
        if matches(query, &Stretch(&words[..end]))? {
            let mut start = end - 1;
            while !matches(query, &Stretch(&words[start..end]))? {
                start -= 1;
            }
            return Ok(Some(start..end));
        }
    }
    Ok(None)
}

/// Implements `ts_rank_cd`.
pub(super) fn by_covers(weights: &Weights, vector: Vector<'_>, query: Query<'_>, normalization: i32) -> Result<f32> {
    let mut words = Vec::new();
    for operand in query.operands() {
        poll()?;
        for entry in vector.find(operand) {
            words.extend(entry.positions().filter(|at| operand.accepts(at.weight())).map(|at| (at, entry.lexeme)));
        }
    }
    if words.is_empty() {
        return Ok(0.0);
    }
    words.sort_by_key(|(at, lexeme)| (at.number(), at.weight(), *lexeme));
    words.dedup();
    let mut rank = 0.0;
    let mut covers = 0.0;
    let mut closeness = 0.0;
    let mut last_middle = f64::INFINITY;
    let mut rest = words.as_slice();
    while let Some(range) = first_cover(rest, query)? {
        let cover = &rest[range.clone()];
        let first = cover[0].0.number();
        let last = cover[cover.len() - 1].0.number();
        let steps = cover.len() - 1;
        let inverses: f64 = cover.iter().map(|(at, _)| 1.0 / f64::from(weights[at.weight()])).sum();
        let other_words = (last - first).checked_sub(steps).unwrap_or(steps / 2);
        rank += cover.len() as f64 / inverses / (1 + other_words) as f64;
        let middle = (first + last) as f64 / 2.0;
        if middle > last_middle {
            closeness += 1.0 / (middle - last_middle);
        }
        covers += 1.0;
        last_middle = middle;
        rest = &rest[range.start + 1..];
    }
    let lexemes = vector.entries().len() as f64;
    let mut divide = |flag: i32, divisor: &dyn Fn(f64) -> f64| {
        if normalization & flag != 0 {
            rank /= divisor(rank);
        }
    };
    divide(LOG_OF_LENGTH, &|_| (length(vector) + 1.0).ln());
    divide(LENGTH, &|_| length(vector));
    divide(DISTANCE_OF_COVERS, &|_| if closeness > 0.0 { covers / closeness } else { 1.0 });
    divide(LEXEMES, &|_| lexemes);
    divide(LOG_OF_LEXEMES, &|_| (lexemes + 1.0).log2());
    divide(ITSELF_PLUS_ONE, &|rank| rank + 1.0);
    Ok(rank as f32)
}
