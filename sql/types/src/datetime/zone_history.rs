//! The abbreviations that a time zone has used in its history.

use std::cell::RefCell;

use jiff::Timestamp;
use jiff::tz::TimeZone;

/// The most transitions that are read. A zone with daylight saving time repeats its last two without end.
const MAX_TRANSITIONS: usize = 400;

/// One meaning of an abbreviation in a zone.
#[derive(Clone)]
pub(super) struct UsedAbbreviation {
    pub name: String,
    pub east_seconds: i32,
    pub is_dst: bool,
}

/// Calls `read` with the abbreviations of a zone. An abbreviation is listed once for each offset that it has had.
pub(super) fn with_abbreviations<R>(zone: &TimeZone, read: impl FnOnce(&[UsedAbbreviation]) -> R) -> R {
    thread_local! {
        /// The list of the last zone. A load looks up an abbreviation for each of its values.
        static LAST: RefCell<Option<(TimeZone, Vec<UsedAbbreviation>)>> = const { RefCell::new(None) };
    }
    LAST.with_borrow_mut(|last| {
        last.take_if(|(known, _)| known != zone);
        read(&last.get_or_insert_with(|| (zone.clone(), collect(zone))).1)
    })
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
