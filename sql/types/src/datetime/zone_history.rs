//! The abbreviations that a time zone has used in its history.

use std::collections::VecDeque;
use std::sync::Arc;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use parking_lot::Mutex;

/// The most transitions that are read. A zone with daylight saving time repeats its last two without end.
const MAX_TRANSITIONS: usize = 400;
/// The number of zones whose lists are kept.
const CACHED_ZONES: usize = 16;

/// One meaning of an abbreviation in a zone.
#[derive(Clone)]
pub(super) struct UsedAbbreviation {
    pub name: String,
    pub east_seconds: i32,
    pub is_dst: bool,
}

/// Calls `read` with the abbreviations of a zone. An abbreviation is listed once for each offset that it has had.
pub(super) fn with_abbreviations<R>(zone: &TimeZone, read: impl FnOnce(&[UsedAbbreviation]) -> R) -> R {
    /// The lists of the last zones, the oldest first. A load looks up an abbreviation for each of its values.
    static RECENT: Mutex<VecDeque<(TimeZone, Arc<[UsedAbbreviation]>)>> = Mutex::new(VecDeque::new());
    let known = RECENT.lock().iter().find(|(known, _)| known == zone).map(|(_, list)| Arc::clone(list));
    let list = known.unwrap_or_else(|| {
        let list: Arc<[UsedAbbreviation]> = collect(zone).into();
        let mut recent = RECENT.lock();
        if recent.len() == CACHED_ZONES {
            recent.pop_front();
        }
        recent.push_back((zone.clone(), Arc::clone(&list)));
        list
    });
    read(&list)
}

fn collect(zone: &TimeZone) -> Vec<UsedAbbreviation> {
    let transitions = zone.following(Timestamp::MIN).take(MAX_TRANSITIONS).map(|transition| transition.timestamp());
    let mut all: Vec<UsedAbbreviation> = Vec::new();
    for instant in std::iter::once(Timestamp::MIN).chain(transitions) {
        let info = zone.to_offset_info(instant);
        let name = info.abbreviation();
        let east_seconds = info.offset().seconds();
        let is_known = all.iter().any(|used| used.name == name && used.east_seconds == east_seconds);
        if !is_known && name.starts_with(|first: char| first.is_ascii_alphabetic()) {
            all.push(UsedAbbreviation { name: name.to_owned(), east_seconds, is_dst: info.dst().is_dst() });
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each of these zones has transitions without end.
    #[test]
    fn more_zones_than_the_cache_holds_keep_their_own_abbreviations() {
        for minutes in (0..=CACHED_ZONES as i32).cycle().take(3 * CACHED_ZONES) {
            let zone = TimeZone::posix(&format!("AAA-1:{minutes:02}BBB,M3.2.0,M11.1.0")).unwrap();
            let offsets = with_abbreviations(&zone, |all| Vec::from_iter(all.iter().map(|used| used.east_seconds)));
            assert_eq!(offsets, [3600 + 60 * minutes, 7200 + 60 * minutes]);
        }
    }
}
