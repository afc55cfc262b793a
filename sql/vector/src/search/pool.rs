//! [`Pool`]: the candidates of a search, and the rows that it has returned.

use std::ops::Range;

use super::KeySet;
use crate::math::Estimate;

/// The number of standard deviations by which a row's true score may lie below its estimate. About 3 % of the rows
/// exactly at the bound fall outside this margin.
const DEVIATIONS: f32 = 1.9;
/// A key up to this length is copied together with the bytes after it, because a copy of a fixed length needs no call.
const SHORT_KEY_BYTES: usize = 16;
/// The maximum number of candidates for which memory is reserved in advance.
const MAX_EXPECTED: usize = 1 << 14;

/// Returns the lowest distance score that a row is likely to have.
pub(super) fn least_score(estimate: &Estimate) -> f32 {
    estimate.score - DEVIATIONS * estimate.error
}

/// The cluster in which a candidate row was found.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    /// The position of the cell's prefix in the search.
    pub prefix: u32,
    /// The cell's position, from 1, in the order in which the cells of its prefix were probed.
    pub rank: u32,
}

impl Origin {
    /// The origin of rows that are in no cluster: those that await placement, and those that cannot be quantized.
    pub(super) const NO_CELL: Self = Self { prefix: u32::MAX, rank: 0 };
}

struct Candidate {
    score: f32,
    /// The lowest distance score that the row is likely to have.
    least: f32,
    origin: Origin,
    /// The start of the row's key in [`Pool::keys`].
    start: usize,
    end: usize,
}

#[derive(Default)]
pub(super) struct Pool {
    /// The only rows that are wanted.
    pub filter: Option<KeySet>,
    /// The caller's distance bound, as a score. It never increases.
    pub bound: f32,
    /// The number of cluster entries that have become candidates.
    pub accepted: usize,
    pub returned: KeySet,
    /// The estimated score of each returned row, and the cluster in which it was found.
    results: Vec<(f32, Origin)>,
    candidates: Vec<Candidate>,
    keys: Vec<u8>,
}

impl Pool {
    /// Whether a row passes the filter, and has not been returned.
    pub(super) fn wants(&self, key: &[u8]) -> bool {
        self.passes(key) && !self.returned.contains(key)
    }

    #[inline(always)]
    fn passes(&self, key: &[u8]) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.contains(key))
    }

    /// Reserves room for about `postings` postings, if they will all become candidates.
    pub(super) fn expect(&mut self, postings: usize) {
        if self.bound == f32::INFINITY && self.filter.is_none() {
            self.candidates.reserve(postings.min(MAX_EXPECTED));
            self.keys.reserve(postings.min(MAX_EXPECTED) * SHORT_KEY_BYTES);
        }
    }

    /// Adds a candidate row whose vector cannot be quantized. Its score is infinite.
    pub(super) fn add_loose(&mut self, key: &[u8], score: f32) {
        self.add(key, 0..key.len(), score, score, Origin::NO_CELL);
    }

    /// Adds a row whose score is known to lie between `least` and about `score`. `key` is a part of `bytes`.
    #[inline(always)]
    fn add(&mut self, bytes: &[u8], key: Range<usize>, score: f32, least: f32, origin: Origin) {
        if least <= self.bound && self.passes(&bytes[key.clone()]) {
            let start = self.keys.len();
            match bytes[key.start..].first_chunk::<SHORT_KEY_BYTES>().filter(|_| key.len() <= SHORT_KEY_BYTES) {
                Some(chunk) => self.keys.extend_from_slice(chunk),
                None => self.keys.extend_from_slice(&bytes[key.clone()]),
            }
            self.keys.truncate(start + key.len());
            self.candidates.push(Candidate { score, least, origin, start, end: self.keys.len() });
            self.accepted += usize::from(origin.rank > 0);
        }
    }

    /// Adds an index entry of `block` to the candidates.
    #[inline(always)]
    pub(super) fn add_posting(&mut self, block: &[u8], estimate: &Estimate, origin: Origin) {
        self.add(block, estimate.key.clone(), estimate.score, least_score(estimate), origin);
    }

    /// Returns at most `count` new rows that may be within the bound, best first. The result is empty only if there are
    /// no such rows.
    pub(super) fn take(&mut self, count: usize) -> Vec<Vec<u8>> {
        self.candidates.retain(|candidate| candidate.least <= self.bound);
        let worst_first = |a: &Candidate, b: &Candidate| b.score.total_cmp(&a.score).then(b.start.cmp(&a.start));
        let mut taken = Vec::with_capacity(count.min(self.candidates.len()));
        self.returned.reserve(taken.capacity());
        while taken.is_empty() && !self.candidates.is_empty() {
            let rest = self.candidates.len().saturating_sub(count);
            self.candidates.select_nth_unstable_by(rest, worst_first);
            self.candidates[rest..].sort_unstable_by(worst_first);
            for candidate in self.candidates.drain(rest..).rev() {
                let key = &self.keys[candidate.start..candidate.end];
                if self.returned.insert(key) {
                    self.results.push((candidate.score, candidate.origin));
                    taken.push(key.to_vec());
                }
            }
        }
        taken
    }

    /// For each prefix, the rank of about the deepest cell that has one of the `rows` results; 0 without any.
    ///
    /// The caller's filters are not known here. So the results are taken to be a random choice of the returned rows whose
    /// estimates are within the bound, and the rank is the expected greatest of that choice.
    pub(super) fn deepest_ranks(&mut self, prefixes: usize, rows: usize) -> Vec<usize> {
        self.results.retain(|(score, _)| *score <= self.bound);
        let mut ranks = vec![Vec::new(); prefixes];
        for (_, origin) in &self.results {
            if let Some(ranks) = ranks.get_mut(origin.prefix as usize) {
                ranks.push(origin.rank as usize);
            }
        }
        let deepest = |mut ranks: Vec<usize>| {
            ranks.sort_unstable();
            ranks.iter().rev().nth(ranks.len() / rows.saturating_add(1).max(2)).copied().unwrap_or(0)
        };
        ranks.into_iter().map(deepest).collect()
    }

    /// The memory of the candidates and the returned rows.
    pub(super) fn memory_bytes(&self) -> usize {
        let lists = size_of_val(&self.candidates[..]) + size_of_val(&self.results[..]);
        lists + self.keys.len() + self.returned.memory_bytes()
    }

    /// Forgets all but the returned rows.
    pub(super) fn clear(&mut self) {
        (self.candidates, self.results, self.keys) = Default::default();
    }
}
