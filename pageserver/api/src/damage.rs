//! The record of a shard's damage and of its scrubber's position. It lies in the directory, so it outlasts restarts and moves.
//!
//! Text, one entry a line, with tabs between the fields:
//!
//! ```text
//! wait · time         layers · key of the last one checked         pages · next page
//! damage · time · layer · object · first-last,first-last… · fault · remedy
//! ```

use std::ops::RangeInclusive;
use std::time::Duration;

use alluvium_storage::PageNo;

/// The maximum number of page ranges in a finding. Further ranges are merged into the last.
const MAX_RANGES: usize = 8;
/// Longest description of a fault, in characters.
const MAX_FAULT: usize = 160;

/// One damaged object, as it affects one layer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Damage {
    /// The time at which the damage was found, in microseconds since 1970 UTC.
    pub found_us: u64,
    /// Key of the manifest's layer that has the damage. Empty for records and pages that do not fit each other.
    pub layer: String,
    /// Key of the damaged object: the layer itself, or one that it was made of.
    pub object: String,
    /// The pages that may be affected, in order.
    pub pages: Vec<RangeInclusive<PageNo>>,
    /// A human-readable description of the fault.
    pub fault: String,
    /// A description of the repair. `None` while the damage is unrepaired.
    pub remedy: Option<String>,
}

/// The position at which a shard's scrubber resumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScrubPosition {
    /// The next pass begins at this wall clock, in microseconds since 1970 UTC.
    Wait(u64),
    /// The layers up to this key are checked.
    Layers(String),
    /// All layers are checked, and the pages before this one.
    Pages(PageNo),
}

/// The record of a shard's damage and of its scrubber's position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardCheck {
    /// The scrubber's position, once it has one.
    pub scrub: Option<ScrubPosition>,
    /// The unrepaired damage, followed by recently repaired damage.
    pub damage: Vec<Damage>,
}

impl ScrubPosition {
    /// Returns the position of a scrubber that waits for `pause`, starting now.
    pub fn after(now_us: u64, pause: Duration) -> ScrubPosition {
        ScrubPosition::Wait(now_us.saturating_add(u64::try_from(pause.as_micros()).unwrap_or(u64::MAX)))
    }
}

impl Damage {
    /// The damaged thing, for a sentence: `object KEY`, or `a page`.
    pub fn what(&self) -> String {
        if self.object.is_empty() { "a page".to_owned() } else { format!("object {}", self.object) }
    }

    fn encode(&self) -> String {
        let Damage { found_us, layer, object, .. } = self;
        let pages: Vec<_> = self.pages.iter().map(|pages| format!("{}-{}", pages.start().0, pages.end().0)).collect();
        let fault: String = self.fault.replace(['\t', '\n'], " ").chars().take(MAX_FAULT).collect();
        let remedy = self.remedy.as_deref().unwrap_or_default();
        format!("damage\t{found_us}\t{layer}\t{object}\t{}\t{fault}\t{remedy}\n", pages.join(","))
    }

    fn decode(fields: &[&str]) -> Option<Damage> {
        let [found_us, layer, object, pages, fault, remedy] = *fields else { return None };
        let range = |text: &str| {
            let (first, last) = text.split_once('-')?;
            Some(PageNo(first.parse().ok()?)..=PageNo(last.parse().ok()?))
        };
        Some(Damage {
            found_us: found_us.parse().ok()?,
            layer: layer.to_owned(),
            object: object.to_owned(),
            pages: pages.split_terminator(',').map(range).collect::<Option<_>>()?,
            fault: fault.to_owned(),
            remedy: (!remedy.is_empty()).then(|| remedy.to_owned()),
        })
    }
}

/// Returns at most `MAX_RANGES` ranges that cover all of `ranges`.
pub fn joined(mut ranges: Vec<RangeInclusive<PageNo>>) -> Vec<RangeInclusive<PageNo>> {
    ranges.sort_by_key(|range| *range.start());
    let mut joined: Vec<RangeInclusive<PageNo>> = Vec::new();
    for range in ranges {
        let is_full = joined.len() == MAX_RANGES;
        match joined.last_mut() {
            Some(last) if is_full || range.start().0 <= last.end().0.saturating_add(1) => {
                *last = *last.start()..=*last.end().max(range.end());
            }
            _ => joined.push(range),
        }
    }
    joined
}

impl ShardCheck {
    /// The record's text.
    pub fn encode(&self) -> String {
        let scrub = self.scrub.iter().map(|position| match position {
            ScrubPosition::Wait(until_us) => format!("wait\t{until_us}\n"),
            ScrubPosition::Layers(key) => format!("layers\t{key}\n"),
            ScrubPosition::Pages(page) => format!("pages\t{}\n", page.0),
        });
        scrub.chain(self.damage.iter().map(Damage::encode)).collect()
    }

    /// Reads the text. A line of another version is left out: the scrubber finds its damage again.
    pub fn decode(text: &str) -> ShardCheck {
        let mut check = ShardCheck::default();
        for line in text.lines() {
            match line.split('\t').collect::<Vec<_>>().as_slice() {
                ["wait", until_us] => check.scrub = until_us.parse().ok().map(ScrubPosition::Wait),
                ["layers", key] => check.scrub = Some(ScrubPosition::Layers((*key).to_owned())),
                ["pages", page] => check.scrub = page.parse().ok().map(|page| ScrubPosition::Pages(PageNo(page))),
                ["damage", fields @ ..] => check.damage.extend(Damage::decode(fields)),
                _ => {}
            }
        }
        check
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_round_trip_and_stay_small() {
        let pages = joined((0..1000).map(|number| PageNo(number * 10)..=PageNo(number * 10 + 2)).collect());
        assert_eq!((pages.len(), pages.last().cloned()), (MAX_RANGES, Some(PageNo(70)..=PageNo(9992))));
        let lasting = Damage { found_us: 7, layer: "a".into(), object: "b".into(), pages, ..Damage::default() };
        let repaired = Damage { fault: "bits".into(), remedy: Some("mended".into()), ..Damage::default() };
        for scrub in [ScrubPosition::Wait(5), ScrubPosition::Layers(String::new()), ScrubPosition::Pages(PageNo(9))] {
            let check = ShardCheck { scrub: Some(scrub), damage: vec![lasting.clone(), repaired.clone()] };
            assert_eq!(ShardCheck::decode(&check.encode()), check);
        }
        assert_eq!(ShardCheck::decode("damage\t1\ta\tb\t1-x\tfault\t\nsomething else"), ShardCheck::default());
    }
}
