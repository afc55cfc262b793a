//! [`RoundedBounds`]: upper bounds on the LSNs of adjacent pages, in half a byte for each.
//!
//! Each page belongs to one of sixteen generations, and a generation has one LSN. To make room for a new generation, an old one joins
//! the next newer one. As in an exponential histogram (Datar et al., 2002), the error may grow with the age of a bound. A page that
//! has not changed for long therefore never seems to have changed lately, whatever happens to its neighbours.

use alluvium_storage::Lsn;

/// The number of adjacent pages that share their generations (32 MiB).
pub(super) const GROUP_PAGES: usize = 1 << 12;
const GENERATIONS: usize = 16;
/// The generations of a group that is no longer written become one when the newest is this many times as old as they are apart.
const COLLAPSE_AGE_TIMES: u64 = 16;

/// Upper bounds on the LSNs of [`GROUP_PAGES`] pages.
pub(super) enum RoundedBounds {
    /// All pages have this bound.
    Uniform(Lsn),
    Mixed(Box<Generations>),
}

impl Default for RoundedBounds {
    fn default() -> Self {
        Self::Uniform(Lsn::ZERO)
    }
}

/// The generations of a group, in no order.
pub(super) struct Generations {
    lsns: [Lsn; GENERATIONS],
    /// The number of pages of each generation. A generation without pages is unused.
    counts: [u16; GENERATIONS],
    /// The generation of each page, in four bits.
    codes: [u8; GROUP_PAGES / 2],
}

impl RoundedBounds {
    pub(super) fn get(&self, offset: u16) -> Lsn {
        match self {
            Self::Uniform(lsn) => *lsn,
            Self::Mixed(generations) => generations.lsns[generations.code(offset)],
        }
    }

    /// Returns the pages whose bounds are above `since`, with their bounds.
    pub(super) fn after(&self, since: Lsn) -> impl Iterator<Item = (u16, Lsn)> {
        let has_any = match self {
            Self::Uniform(lsn) => *lsn > since,
            Self::Mixed(generations) => generations.used().any(|(_, lsn)| lsn > since),
        };
        let offsets = 0..if has_any { GROUP_PAGES as u16 } else { 0 };
        offsets.map(|offset| (offset, self.get(offset))).filter(move |(_, lsn)| *lsn > since)
    }

    /// Gives some pages the bound `lsn`. The bounds of other pages may rise. Ages are measured from `now`.
    pub(super) fn set(&mut self, offsets: impl Iterator<Item = u16>, lsn: Lsn, now: Lsn) {
        if let Self::Uniform(all) = *self {
            let mut generations = Generations { lsns: [all; GENERATIONS], counts: [0; GENERATIONS], codes: [0; _] };
            generations.counts[0] = GROUP_PAGES as u16;
            *self = Self::Mixed(Box::new(generations));
        }
        let Self::Mixed(generations) = self else { unreachable!("the bounds have just become mixed") };
        let unused = generations.counts.iter().position(|count| *count == 0);
        let code = unused.unwrap_or_else(|| generations.merge_two(now));
        generations.lsns[code] = lsn;
        offsets.for_each(|offset| generations.assign(offset, code));
    }

    /// Gives all pages one bound, if the differences between their bounds are small beside their age. The group must have had no
    /// change lately. A steady trickle of changes would otherwise drag the bound of all pages along.
    pub(super) fn collapse_if_old(&mut self, now: Lsn) {
        let Self::Mixed(generations) = self else { return };
        let lsns = || generations.used().map(|(_, lsn)| lsn);
        let oldest = lsns().min().expect("every page has a generation");
        let newest = lsns().max().expect("every page has a generation");
        if newest.since(oldest) <= now.0.saturating_sub(newest.0) / COLLAPSE_AGE_TIMES {
            *self = Self::Uniform(newest);
        }
    }
}

impl Generations {
    fn code(&self, offset: u16) -> usize {
        usize::from(self.codes[usize::from(offset / 2)] >> (offset % 2 * 4) & 0xf)
    }

    fn assign(&mut self, offset: u16, code: usize) {
        self.counts[self.code(offset)] -= 1;
        self.counts[code] += 1;
        let shift = offset % 2 * 4;
        let byte = &mut self.codes[usize::from(offset / 2)];
        *byte = *byte & !(0xf << shift) | (code as u8) << shift;
    }

    /// Returns the codes and the LSNs of the generations that have pages.
    fn used(&self) -> impl Iterator<Item = (usize, Lsn)> {
        self.lsns.into_iter().enumerate().filter(|(code, _)| self.counts[*code] > 0)
    }

    /// Moves the pages of one generation into the next newer one, and returns the code that has become unused.
    fn merge_two(&mut self, now: Lsn) -> usize {
        let mut codes: [usize; GENERATIONS] = std::array::from_fn(|code| code);
        codes.sort_unstable_by_key(|code| self.lsns[*code]);
        // The harm is the number of pages that move, times their error relative to their new age.
        let harm = |pair: &[usize]| {
            let age = now.0.saturating_sub(self.lsns[pair[1]].0) as f64 + 1.0;
            f64::from(self.counts[pair[0]]) * self.lsns[pair[1]].since(self.lsns[pair[0]]) as f64 / age
        };
        let pair = codes.windows(2).min_by(|one, other| harm(one).total_cmp(&harm(other))).expect("there are several");
        for offset in 0..GROUP_PAGES as u16 {
            if self.code(offset) == pair[0] {
                self.assign(offset, pair[1]);
            }
        }
        pair[0]
    }
}
