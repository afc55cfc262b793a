//! The inverted method, which GIN, GiST and SP-GiST all are: a row has an entry for each of its [terms](crate::terms).
//!
//! The entries of a term are the keys of its rows in order, so the lists of several terms are combined as they are read. The keys
//! in a range of terms are sorted first. Columns of shapes have their own searches, in [`spatial`].

use alluvium_base::error::Result;
use alluvium_base::store::{KeyBatch, KeyRange, Statement};
use alluvium_types::functions::Intrinsic;
use alluvium_types::functions::extensions::trigram::{Measure, ascii_words, greatest_similarity};
use alluvium_types::{BaseType, Category, DataType, Datum};
use bytes::Bytes;

use super::{
    AccessMethod, Distance, IndexCondition, IndexReader, KeyColumn, Neighbours, Ranges, RowKeys, SearchWork,
    posting_lists, scalar_neighbours, spatial,
};
use crate::IndexMethod;
use crate::terms::{self, MAX_TERM_BYTES, TermClass, TermRange, TermSearch, put_term};

/// The memory that a collected key takes besides its bytes.
pub(super) const KEY_OVERHEAD_BYTES: usize = 32;

/// The term of a value that has no other. No element and no lexeme has this term.
const EMPTY_TERM: &[u8] = &[];

#[derive(Debug)]
pub(super) struct Inverted;

/// Returns the text whose trigrams decide the similarity of a value, if that differs from the value.
fn for_similarity(key: &KeyColumn, value: &Datum) -> Option<Datum> {
    let is_reduced = key.has_ascii_trigrams && class(key) == TermClass::Trigrams;
    value.as_str().filter(|text| is_reduced && !text.is_ascii()).map(|text| Datum::text(ascii_words(text)))
}

impl AccessMethod for Inverted {
    fn put_entries(
        &self,
        keys: &[KeyColumn],
        values: &mut dyn Iterator<Item = &Datum>,
        out: &mut Vec<u8>,
        each: &mut dyn FnMut(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        let start = out.len();
        for (at, (key, value)) in keys.iter().zip(values).enumerate() {
            let mut terms = class(key).terms(value, key.data_type)?;
            // Patterns are searched by the trigrams of Unicode in every locale, so these stay.
            if let Some(reduced) = for_similarity(key, value) {
                terms.extend(TermClass::Trigrams.terms(&reduced, key.data_type)?);
                terms.sort_unstable();
                terms.dedup();
            }
            if terms.is_empty() && !value.is_null() && key.lists_empty_values && class(key).searches_empty_values() {
                terms.push(EMPTY_TERM.to_vec());
            }
            for term in terms {
                out.truncate(start);
                put_term(at, &term, out);
                each(out)?;
            }
        }
        Ok(())
    }

    fn row_key<'e>(&self, _: &[KeyColumn], entry: &'e [u8]) -> Result<&'e [u8]> {
        terms::row_key(entry)
    }

    fn ranges(&self) -> Ranges {
        Ranges::Unsupported
    }

    fn answers(&self, key: &KeyColumn, operator: Intrinsic, value: DataType) -> bool {
        // An empty value is contained in every other.
        if operator == Intrinsic::ContainedBy && class(key).searches_empty_values() && !key.lists_empty_values {
            return false;
        }
        class(key).answers(operator, key.data_type, value)
    }

    fn orders_by(&self, key: &KeyColumn, operator: Intrinsic, value: DataType) -> bool {
        use Intrinsic::{
            ChebyshevDistance, CubeBound, Distance, DistanceOfWord, StrictDistanceOfWord, TaxicabDistance,
        };
        match (class(key), operator) {
            // The shared trigrams bound a similarity only if the searched text is the word.
            (TermClass::Trigrams, Distance | DistanceOfWord | StrictDistanceOfWord) => {
                value.category() == Category::String
            }
            (TermClass::Extent, Distance | TaxicabDistance | ChebyshevDistance) => spatial::has_extent(value),
            (TermClass::Extent, CubeBound) => value.same_type(DataType::INT4),
            // The posting lists of GIN cannot be read backward.
            (TermClass::Scalar, Distance) => {
                key.class.is_some_and(|class| class.method == IndexMethod::Gist)
                    && value.same_type(key.data_type)
                    && value.category() != Category::String
            }
            _ => false,
        }
    }

    fn search_work(&self, found: f64) -> SearchWork {
        SearchWork { descents: 2.0, entries: found }
    }

    fn nearest_work(&self, key: &KeyColumn, rows: f64) -> SearchWork {
        if class(key) != TermClass::Trigrams {
            return SearchWork { descents: 4.0, entries: rows.min(32.0) };
        }
        // Ten trigrams, each in a twentieth of the rows.
        SearchWork { descents: 10.0, entries: rows / 2.0 }
    }

    fn search(&self, index: IndexReader<'_>, conditions: &[IndexCondition<Datum>]) -> Result<Option<RowKeys>> {
        let is_spatial = |column: &usize| class(&index.keys[*column]) == TermClass::Extent;
        let mut parts = Vec::new();
        let mut memory_bytes = index.memory_bytes;
        for column in (0..index.keys.len()).filter(is_spatial) {
            let own = conditions.iter().filter(|condition| condition.column == column);
            parts.push(spatial::window::search(index, column, own, &mut memory_bytes)?);
        }
        let mut searches: Vec<(usize, TermSearch)> = Vec::new();
        for condition in conditions.iter().filter(|condition| !is_spatial(&condition.column)) {
            let key = &index.keys[condition.column];
            let mut search = term_search(index, condition)?;
            if class(key).has_one_term(key.data_type)
                && let Some(at) = searches.iter().position(|(column, _)| *column == condition.column)
            {
                search = searches.remove(at).1.and_of_same_term(search);
            }
            searches.push((condition.column, search));
        }
        parts.push(open_all(IndexReader { memory_bytes, ..index }, &searches)?);
        Ok(RowKeys::all(parts))
    }

    fn entry_ranges(&self, index: IndexReader<'_>, condition: &IndexCondition<Datum>) -> Result<Vec<KeyRange>> {
        let mut ranges = Vec::new();
        for_each_leaf(&term_search(index, condition)?, &mut |leaf| match leaf {
            TermSearch::Term(term) => ranges.push(KeyRange::prefix(prefix(condition.column, term))),
            TermSearch::Ranges(terms) => ranges.extend(terms.iter().map(|range| range.entries(condition.column))),
            _ => {}
        })?;
        Ok(ranges)
    }

    fn nearest(&self, index: IndexReader<'_>, distance: &IndexCondition<Datum>) -> Result<Option<Box<dyn Neighbours>>> {
        match class(&index.keys[distance.column]) {
            TermClass::Extent => return spatial::nearest::search(index, distance),
            TermClass::Scalar => return scalar_neighbours::search(index, distance),
            _ => {}
        }
        let reduced = for_similarity(&index.keys[distance.column], &distance.value);
        let wanted = TermClass::Trigrams.terms(reduced.as_ref().unwrap_or(&distance.value), distance.value_type)?;
        let trigrams = wanted.len();
        let search = TermSearch::Any(wanted.into_iter().map(TermSearch::Term).collect());
        let Some(keys) = open_all(index, &[(distance.column, search)])? else { return Ok(None) };
        Ok(Some(Box::new(SimilarTexts::collect(index, keys, trigrams)?)))
    }
}

fn class(key: &KeyColumn) -> TermClass {
    key.class.map_or(TermClass::Array, |class| class.terms)
}

fn term_search(index: IndexReader<'_>, condition: &IndexCondition<Datum>) -> Result<TermSearch> {
    let key = &index.keys[condition.column];
    let operator = match condition.operator {
        Intrinsic::RegexMatch if key.data_type.base == BaseType::Citext => Intrinsic::RegexIMatch,
        operator => operator,
    };
    let reduced = Measure::of_operator(operator).and_then(|_| for_similarity(key, &condition.value));
    class(key).search(operator, reduced.as_ref().unwrap_or(&condition.value), condition.value_type, index.eval)
}

/// Returns the key prefix that all index entries of a term share.
fn prefix(column: usize, term: &[u8]) -> Bytes {
    let mut prefix = Vec::with_capacity(term.len() + 8);
    put_term(column, term, &mut prefix);
    prefix.into()
}

/// Visits the terms and the ranges of a search.
fn for_each_leaf(search: &TermSearch, visit: &mut dyn FnMut(&TermSearch)) -> Result<()> {
    alluvium_base::stack::check()?;
    match search {
        TermSearch::All(parts) | TermSearch::Any(parts) | TermSearch::AtLeast(_, parts) => {
            parts.iter().try_for_each(|part| for_each_leaf(part, visit))?;
        }
        TermSearch::Term(_) | TermSearch::Empty | TermSearch::Ranges(_) | TermSearch::Containing(..) => visit(search),
    }
    Ok(())
}

/// Starts a search on each given column. A row must match all of the searches.
fn open_all(index: IndexReader<'_>, searches: &[(usize, TermSearch)]) -> Result<Option<RowKeys>> {
    let mut beginnings = KeyBatch::default();
    for (column, search) in searches {
        for_each_leaf(search, &mut |leaf| {
            if let TermSearch::Term(term) = leaf {
                posting_lists::add_beginnings(index.tree, &prefix(*column, term), index.has_lists, &mut beginnings);
            }
        })?;
    }
    if beginnings.len() > 1 {
        index.statement.load(&beginnings)?;
    }
    let mut free_bytes = index.memory_bytes;
    let parts = searches.iter().map(|(column, search)| open(index, *column, search, &mut free_bytes));
    Ok(RowKeys::all(parts.collect::<Result<_>>()?))
}

/// Starts a term search on one column. Returns `None` if the search does not narrow down the rows, or would have to
/// sort more than `free_bytes`.
fn open(index: IndexReader<'_>, column: usize, search: &TermSearch, free_bytes: &mut usize) -> Result<Option<RowKeys>> {
    alluvium_base::stack::check()?;
    let IndexReader { statement, tree, has_lists, .. } = index;
    statement.interrupt().check()?;
    let mut each = |parts: &[TermSearch]| -> Result<Vec<_>> {
        parts.iter().map(|part| open(index, column, part, free_bytes)).collect()
    };
    Ok(match search {
        TermSearch::All(parts) => RowKeys::all(each(parts)?),
        TermSearch::Any(parts) => RowKeys::at_least(1, each(parts)?),
        TermSearch::AtLeast(count, parts) => RowKeys::at_least(*count, each(parts)?),
        TermSearch::Term(term) => Some(RowKeys::postings(tree, prefix(column, term), has_lists)),
        TermSearch::Empty => index.keys[column]
            .lists_empty_values
            .then(|| RowKeys::postings(tree, prefix(column, EMPTY_TERM), has_lists)),
        TermSearch::Ranges(ranges) => collect(index, column, ranges, |_| true, free_bytes)?,
        TermSearch::Containing(ranges, contents) => {
            // A term of the greatest length may have lost its end.
            let may_match =
                |term: &[u8]| term.len() >= MAX_TERM_BYTES || contents.may_hold(&|part| contains(term, part));
            collect(index, column, ranges, may_match, free_bytes)?
        }
    })
}

/// Returns whether a term contains a byte string that is not empty.
fn contains(term: &[u8], part: &[u8]) -> bool {
    term.windows(part.len()).any(|window| window[0] == part[0] && window == part)
}

/// Sorts the row keys of those entries in some ranges whose escaped terms pass `is_wanted`. Returns `None` if the keys need more than
/// `free_bytes`.
fn collect(
    index: IndexReader<'_>,
    column: usize,
    ranges: &[TermRange],
    is_wanted: impl Fn(&[u8]) -> bool,
    free_bytes: &mut usize,
) -> Result<Option<RowKeys>> {
    let IndexReader { statement, tree, has_lists, .. } = index;
    let mut keys = Vec::new();
    let mut left = *free_bytes;
    for range in ranges {
        statement.interrupt().check()?;
        let mut cursor = posting_lists::scan(statement, tree, range.entries(column), has_lists)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            let entry = cursor.key();
            let key = terms::row_key(entry)?;
            // The term lies between the number of the column and a terminator of two bytes.
            if is_wanted(&entry[1..entry.len() - key.len() - 2]) {
                let Some(rest) = left.checked_sub(key.len() + KEY_OVERHEAD_BYTES) else { return Ok(None) };
                left = rest;
                keys.push(key.to_vec());
            }
        }
    }
    *free_bytes = left;
    keys.sort_unstable();
    Ok(Some(RowKeys::sorted(keys.into_iter().map(Ok))))
}

/// The rows that share the most trigrams with a text, as many as fit into memory.
struct SimilarTexts {
    /// The number of trigrams of the text.
    trigrams: usize,
    /// Keys by the number of shared trigrams. Lists are removed from the end as they are used up.
    by_shared: Vec<Vec<Vec<u8>>>,
    /// The number of shared trigrams at or below which a row is not listed.
    unlisted: usize,
}

impl SimilarTexts {
    fn collect(index: IndexReader<'_>, mut keys: RowKeys, trigrams: usize) -> Result<Self> {
        let mut by_shared: Vec<Vec<Vec<u8>>> = vec![Vec::new(); trigrams + 1];
        let mut unlisted = 0;
        let mut bytes = 0;
        while keys.next_key(index.statement)?.is_some() {
            let (key, shared) = keys.counted();
            if shared > unlisted {
                bytes += key.len() + KEY_OVERHEAD_BYTES;
                by_shared[shared].push(key.to_vec());
            }
            while bytes > index.memory_bytes {
                unlisted += 1;
                let dropped = std::mem::take(&mut by_shared[unlisted]);
                bytes -= dropped.iter().map(|key| key.len() + KEY_OVERHEAD_BYTES).sum::<usize>();
            }
        }
        Ok(Self { trigrams, by_shared, unlisted })
    }
}

impl Neighbours for SimilarTexts {
    fn next(&mut self, _: &Statement) -> Result<Option<Vec<u8>>> {
        while self.by_shared.pop_if(|keys| keys.is_empty()).is_some() {}
        Ok(self.by_shared.last_mut().and_then(Vec::pop))
    }

    fn least_distance(&self) -> Distance {
        let shared = self.by_shared.len().saturating_sub(1).max(self.unlisted);
        Distance::Float(f64::from(1.0 - greatest_similarity(shared, self.trigrams)))
    }
}
