//! The length of a value after `pglz`, the default compression of PostgreSQL.
//!
//! Its output is a series of items, with one control byte for every eight. An item is a literal byte, or a reference of two or three
//! bytes to earlier input. The search for a reference stops early, so the length depends on the order of the candidates and on the hash.

use alluvium_base::error::Result;

const WINDOW_BYTES: usize = 4095;
const MAX_MATCH_BYTES: usize = 273;
/// The match length at which the search stops. This threshold shrinks by a tenth with each candidate.
const GOOD_MATCH_BYTES: usize = 128;
/// The output size at which compression is abandoned if no back reference has been found.
const FIRST_MATCH_BYTES: usize = 1024;
/// The output size above which a value fits in no index, so that its exact length does not matter.
const MAX_OUTPUT_BYTES: usize = 8192;

/// The positions of the input so far, chained by the hash of their first four bytes.
struct History<'a> {
    input: &'a [u8],
    /// For each hash, its latest position.
    latest: Vec<Option<u32>>,
    /// For each position, the previous one with its hash.
    previous: Vec<Option<u32>>,
}

impl History<'_> {
    fn bucket(&self, position: usize) -> usize {
        let signed = |byte: u8| byte as i8 as usize;
        let hash = match self.input[position..].first_chunk::<4>() {
            Some(bytes) => bytes.iter().fold(0, |hash, byte| (hash << 2) ^ signed(*byte)),
            None => signed(self.input[position]),
        };
        hash % self.latest.len()
    }

    /// The position of the next item.
    fn position(&self) -> usize {
        self.previous.len()
    }

    fn advance(&mut self, length: usize) {
        for position in self.position()..self.position() + length {
            let bucket = self.bucket(position);
            self.previous.push(self.latest[bucket].replace(position as u32));
        }
    }

    /// The length of the match that is chosen for the next item.
    fn match_bytes(&self) -> usize {
        let position = self.position();
        let candidates = std::iter::successors(self.latest[self.bucket(position)], |at| self.previous[*at as usize]);
        let mut best = 0;
        let mut good = GOOD_MATCH_BYTES;
        for start in candidates.map(|at| at as usize).take_while(|start| position - start < WINDOW_BYTES) {
            let pairs = self.input[start..].iter().zip(&self.input[position..]).take(MAX_MATCH_BYTES);
            best = pairs.take_while(|(earlier, next)| earlier == next).count().max(best);
            if best >= good {
                break;
            }
            good -= good / 10;
        }
        best
    }
}

/// The compressed length. `None` if it is larger than a page, or if PostgreSQL keeps the value as it is because it would not save a quarter.
pub(super) fn compressed_bytes(input: &[u8]) -> Result<Option<usize>> {
    let buckets = (4 * (input.len() + 1).next_power_of_two()).clamp(512, 8192);
    let mut history = History { input, latest: vec![None; buckets], previous: Vec::new() };
    let limit_bytes = MAX_OUTPUT_BYTES.min(input.len() * 3 / 4);
    let mut output_bytes = 0;
    let mut items = 0_usize;
    while history.position() < input.len() {
        alluvium_base::supervision::poll()?;
        let has_only_literals = items == history.position();
        if output_bytes >= limit_bytes || (has_only_literals && output_bytes >= FIRST_MATCH_BYTES) {
            return Ok(None);
        }
        let (consumed, written) = match history.match_bytes() {
            ..3 => (1, 1),
            length @ 3..18 => (length, 2),
            length => (length, 3),
        };
        history.advance(consumed);
        output_bytes += written + usize::from(items.is_multiple_of(8));
        items += 1;
    }
    Ok((output_bytes < limit_bytes).then_some(output_bytes))
}
