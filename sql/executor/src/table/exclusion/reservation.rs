//! Reservations of the values that a transaction writes under an EXCLUDE constraint.
//!
//! ```text
//!   key   hash of the columns compared by `=` · a term of the first column compared by `&&`, if any · hash of all values
//! ```
//!
//! The keys only narrow the search. The constraint's operators decide whether a writer waits.

use std::cell::LazyCell;
use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::store::{KeyRange, Reservation, Statement, WaitPolicy};
use alluvium_catalog::access_method::{IndexCondition, IndexReader};
use alluvium_types::Datum;
use alluvium_types::functions::{EvalContext, Intrinsic};
use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::table::IndexAccess;

/// The length of the hash of the `=` columns that starts an exclusion constraint's lock key. A collision only causes
/// extra comparisons.
const GROUP_BYTES: usize = 8;

impl IndexAccess {
    /// Waits for the other transactions that have written values which conflict with these, and keeps out further ones.
    /// False only with [`WaitPolicy::Skip`].
    pub(crate) fn reserve_excluded(
        &self,
        values: &[Datum],
        statement: &Statement,
        eval: &EvalContext,
        wait: WaitPolicy,
    ) -> Result<bool> {
        if statement.is_own_tree(self.tree()) {
            return Ok(true);
        }
        let value = self.excluded_key(values)?;
        let group = Sha256::digest(self.key_of(values, |operator| operator == "=")?);
        let group = &group[..GROUP_BYTES];
        let hash = Sha256::digest(&value);
        let (terms, ranges) = self.overlap_search(values, statement, eval)?;
        let keys: Vec<Vec<u8>> = terms.iter().map(|term| [group, &term[..], &hash[..]].concat()).collect();
        let rivals: Vec<KeyRange> = ranges.into_iter().map(|range| within(group, range)).collect();
        let operators = LazyCell::new(|| self.exclusion_operators());
        let conflicts = |other: &[u8]| -> Result<bool> {
            statement.interrupt().check()?;
            let operators = (*operators).as_ref().map_err(Clone::clone)?;
            self.decode_excluded(other).map_or(Ok(true), |other| self.excludes(operators, values, &other, eval))
        };
        let request =
            Reservation { tree: self.tree(), value: &value, keys: &keys, rivals: &rivals, conflicts: &conflicts };
        statement.reserve(&request, wait)
    }

    /// Returns the index terms of `values`, and the key ranges to search for overlaps. Every overlapping value has a
    /// term in those ranges.
    fn overlap_search(
        &self,
        values: &[Datum],
        statement: &Statement,
        eval: &EvalContext,
    ) -> Result<(Vec<Vec<u8>>, Vec<KeyRange>)> {
        let method = self.method();
        let operator = Intrinsic::Overlaps;
        let mut columns = self.columns().iter().zip(&self.index().exclusion);
        let Some(at) = columns.position(|(key, symbol)| symbol == "&&" && method.answers(key, operator, key.data_type))
        else {
            return Ok((vec![Vec::new()], vec![KeyRange::ALL]));
        };
        let keys = &self.columns()[at..=at];
        let mut terms = Vec::new();
        method.put_entries(keys, &mut values[at..=at].iter(), &mut Vec::new(), &mut |term| {
            terms.push(term.clone());
            Ok(())
        })?;
        let condition =
            IndexCondition { column: 0, operator, value: values[at].clone(), value_type: keys[0].data_type };
        Ok((terms, method.entry_ranges(IndexReader { keys, ..self.reader(statement, eval, 0) }, &condition)?))
    }
}

/// The keys that consist of a prefix and a key of a range.
fn within(prefix: &[u8], range: KeyRange) -> KeyRange {
    let all = KeyRange::prefix(Bytes::copy_from_slice(prefix));
    let end = |end: Bound<Bytes>, of_all| match end {
        Bound::Unbounded => of_all,
        end => end.map(|key| Bytes::from([prefix, &key[..]].concat())),
    };
    KeyRange { lower: end(range.lower, all.lower), upper: end(range.upper, all.upper) }
}
