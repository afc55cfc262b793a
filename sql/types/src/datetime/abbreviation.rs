//! Zone abbreviations that input and AT TIME ZONE accept, as in PostgreSQL's default set, and zone names that may be one.

use std::borrow::Cow;

use alluvium_base::error::{Result, SqlError, SqlState};
use jiff::tz::{Offset, TimeZone};

use super::calendar::SECOND_US;
use super::zone::{instant_of, named_zone, offset_at, parse_offset, posix_zone, unknown_zone, utc_from_local};
use super::zone_history::with_abbreviations;
use crate::functions::ValueContext;

/// The abbreviations with a fixed offset, in minutes east of UTC.
#[rustfmt::skip]
const FIXED: &[(&str, i32)] = &[
    ("acdt", 630), ("acsst", 630), ("acst", 570), ("act", -300), ("acwst", 525), ("adt", -180), ("aedt", 660),
    ("aesst", 660), ("aest", 600), ("aft", 270), ("akdt", -480), ("akst", -540), ("almst", 420), ("almt", 360),
    ("amt", -240), ("ast", -240), ("awsst", 540), ("awst", 480), ("azost", 0), ("azot", -60), ("bdst", 120),
    ("bdt", 360), ("bnt", 480), ("bort", 480), ("bot", -240), ("bra", -180), ("brst", -120), ("brt", -180),
    ("bst", 60), ("btt", 360), ("cadt", 630), ("cast", 570), ("cct", 480), ("cdt", -300), ("cest", 120), ("cet", 60),
    ("cetdst", 120), ("chadt", 825), ("chast", 765), ("chut", 600), ("clst", -180), ("cot", -300), ("cst", -360),
    ("cxt", 420), ("ddut", 600), ("eat", 180), ("edt", -240), ("eest", 180), ("eet", 120), ("eetdst", 180),
    ("egst", 0), ("egt", -60), ("est", -300), ("fet", 180), ("fjst", 780), ("fjt", 720), ("fnst", -60), ("fnt", -120),
    ("galt", -360), ("gamt", -540), ("gft", -180), ("gilt", 720), ("gmt", 0), ("hkt", 480), ("hst", -600),
    ("ict", 420), ("idt", 180), ("irt", 210), ("ist", 120), ("jayt", 540), ("jst", 540), ("kdt", 600), ("kgst", 360),
    ("kst", 540), ("lhst", 630), ("ligt", 600), ("mart", -570), ("mdt", -360), ("mest", 120), ("mesz", 120),
    ("met", 60), ("metdst", 120), ("mez", 60), ("mht", 720), ("mmt", 390), ("mpt", 600), ("msd", 240), ("mst", -420),
    ("must", 300), ("mut", 240), ("mvt", 300), ("myt", 480), ("ndt", -150), ("nft", -210), ("npt", 345),
    ("nst", -210), ("nzdt", 780), ("nzst", 720), ("nzt", 720), ("pdt", -420), ("pet", -300), ("pgt", 600),
    ("pht", 480), ("pkst", 360), ("pkt", 300), ("pmdt", -120), ("pmst", -180), ("pont", 660), ("pst", -480),
    ("pwt", 540), ("pyst", -180), ("ret", 240), ("sadt", 630), ("sast", 120), ("sct", 240), ("taht", -600),
    ("tft", 300), ("tjt", 300), ("tot", 780), ("trut", 600), ("tvt", 720), ("uct", 0), ("ulast", 540), ("ut", 0),
    ("utc", 0), ("uyst", -120), ("uyt", -180), ("uzst", 360), ("uzt", 300), ("vut", 660), ("wadt", 480),
    ("wakt", 720), ("wast", 420), ("wat", 60), ("wdt", 540), ("wet", 0), ("wetdst", 60), ("wft", 720), ("wgst", -120),
    ("wgt", -180), ("xjt", 360), ("yapt", 600), ("yekst", 360), ("z", 0), ("zulu", 0),
];

/// The abbreviations whose offset has changed over time, each with the time zone that records the changes.
#[rustfmt::skip]
const DATED: &[(&str, &str)] = &[
    ("amst", "Asia/Yerevan"), ("anast", "Asia/Anadyr"), ("anat", "Asia/Anadyr"),
    ("arst", "America/Argentina/Buenos_Aires"), ("art", "America/Argentina/Buenos_Aires"), ("azst", "Asia/Baku"),
    ("azt", "Asia/Baku"), ("ckt", "Pacific/Rarotonga"), ("clt", "America/Santiago"), ("davt", "Antarctica/Davis"),
    ("easst", "Pacific/Easter"), ("east", "Pacific/Easter"), ("fkst", "Atlantic/Stanley"),
    ("fkt", "Atlantic/Stanley"), ("gest", "Asia/Tbilisi"), ("get", "Asia/Tbilisi"), ("gyt", "America/Guyana"),
    ("iot", "Indian/Chagos"), ("irkst", "Asia/Irkutsk"), ("irkt", "Asia/Irkutsk"), ("kgt", "Asia/Bishkek"),
    ("kost", "Pacific/Kosrae"), ("krast", "Asia/Krasnoyarsk"), ("krat", "Asia/Krasnoyarsk"),
    ("lhdt", "Australia/Lord_Howe"), ("lint", "Pacific/Kiritimati"), ("lkt", "Asia/Colombo"),
    ("magst", "Asia/Magadan"), ("magt", "Asia/Magadan"), ("mawt", "Antarctica/Mawson"), ("msk", "Europe/Moscow"),
    ("novst", "Asia/Novosibirsk"), ("novt", "Asia/Novosibirsk"), ("nut", "Pacific/Niue"), ("omsst", "Asia/Omsk"),
    ("omst", "Asia/Omsk"), ("petst", "Asia/Kamchatka"), ("pett", "Asia/Kamchatka"), ("pyt", "America/Asuncion"),
    ("sgt", "Asia/Singapore"), ("tkt", "Pacific/Fakaofo"), ("tmt", "Asia/Ashgabat"), ("ulat", "Asia/Ulaanbaatar"),
    ("vet", "America/Caracas"), ("vlast", "Asia/Vladivostok"), ("vlat", "Asia/Vladivostok"),
    ("volt", "Europe/Volgograd"), ("yakst", "Asia/Yakutsk"), ("yakt", "Asia/Yakutsk"), ("yekt", "Asia/Yekaterinburg"),
];

/// The abbreviations with a fixed offset that stand for daylight saving time.
const DAYLIGHT_SAVING: &[&str] = &[
    "acdt", "acsst", "adt", "aedt", "aesst", "akdt", "almst", "awsst", "azost", "bdst", "brst", "bst", "cadt", "cdt",
    "cest", "cetdst", "chadt", "clst", "edt", "eest", "eetdst", "egst", "fjst", "fnst", "idt", "kdt", "kgst", "mdt",
    "mest", "mesz", "metdst", "msd", "must", "ndt", "nzdt", "pdt", "pkst", "pmdt", "pyst", "sadt", "ulast", "uyst",
    "uzst", "wadt", "wdt", "wetdst", "wgst", "yekst",
];

/// Returns all abbreviations in alphabetical order, with their meanings at a UTC timestamp: the offset in seconds east of
/// UTC, and whether that is daylight saving time.
/// The abbreviations of the session's zone hide the standard ones.
pub fn abbreviations_at(utc_us: i64, session_zone: &TimeZone) -> Vec<(String, i32, bool)> {
    let fixed = FIXED.iter().map(|(name, minutes)| (name.to_uppercase(), minutes * 60, DAYLIGHT_SAVING.contains(name)));
    let dated = DATED.iter().filter_map(|(name, zone)| {
        let zone = named_zone(zone)?;
        let is_dst = zone.to_offset_info(instant_of(utc_us)?).dst().is_dst();
        Some((name.to_uppercase(), Abbreviation::Dated(Cow::Borrowed(name), zone).offset_at(utc_us), is_dst))
    });
    let own = with_abbreviations(session_zone, <[_]>::to_vec).into_iter().filter(|used| {
        Abbreviation::find_in(&used.name, session_zone)
            .is_some_and(|found| found.offset_at(utc_us) == used.east_seconds)
    });
    let mut all: Vec<_> =
        own.map(|used| (used.name, used.east_seconds, used.is_dst)).chain(fixed).chain(dated).collect();
    all.sort_by(|a, b| a.0.cmp(&b.0));
    all.dedup_by(|a, b| a.0 == b.0);
    all
}

#[derive(Clone, Debug)]
pub enum Abbreviation {
    /// Seconds east of UTC.
    Fixed(i32),
    /// The offset depends on the date.
    Dated(Cow<'static, str>, TimeZone),
}

impl Abbreviation {
    /// Looks up a time zone abbreviation, which must be in lower case.
    pub fn find(name: &str) -> Option<Abbreviation> {
        if let Some((_, minutes)) = FIXED.iter().find(|(known, _)| *known == name) {
            return Some(Abbreviation::Fixed(minutes * 60));
        }
        let (name, zone) = DATED.iter().find(|(known, _)| *known == name)?;
        Some(Abbreviation::Dated(Cow::Borrowed(name), named_zone(zone)?))
    }

    /// Looks up an abbreviation like [`Abbreviation::find`], but prefers the meaning that it has had in the session's zone.
    pub fn find_in(name: &str, session_zone: &TimeZone) -> Option<Abbreviation> {
        let own = with_abbreviations(session_zone, |used| {
            let mut meanings = used.iter().filter(|used| used.name.eq_ignore_ascii_case(name));
            let first = meanings.next()?;
            Some(match meanings.next() {
                None => Abbreviation::Fixed(first.east_seconds),
                Some(_) => Abbreviation::Dated(name.to_owned().into(), session_zone.clone()),
            })
        });
        own.or_else(|| Self::find(name))
    }

    /// Returns the abbreviation's offset at a UTC timestamp, in seconds east of UTC. If the zone did not use the
    /// abbreviation then, its last earlier or first later use applies. If the zone never used it, the zone's offset at
    /// that time applies.
    pub fn offset_at(&self, utc_us: i64) -> i32 {
        let (name, zone) = match self {
            Abbreviation::Fixed(seconds) => return *seconds,
            Abbreviation::Dated(name, zone) => (name, zone),
        };
        let Some(instant) = instant_of(utc_us) else { return offset_at(zone, utc_us) };
        let now = zone.to_offset_info(instant);
        if now.abbreviation().eq_ignore_ascii_case(name) {
            return now.offset().seconds();
        }
        let used = zone.preceding(instant).chain(zone.following(instant).take(LOOKED_AHEAD));
        let mut used = used.filter(|since| since.abbreviation().eq_ignore_ascii_case(name));
        used.next().map_or(now.offset(), |since| since.offset()).seconds()
    }

    /// Returns the abbreviation's offset at a local time, in seconds east of UTC.
    pub fn offset_at_local(&self, local_us: i64) -> i32 {
        match self {
            Abbreviation::Fixed(seconds) => *seconds,
            Abbreviation::Dated(_, zone) => self.offset_at(utc_from_local(zone, local_us)),
        }
    }

    fn offset_when(&self, when: When) -> i32 {
        match when {
            When::Utc(utc_us) => self.offset_at(utc_us),
            When::Local(local_us) => self.offset_at_local(local_us),
        }
    }

    /// Converts a local time to UTC.
    pub fn utc_from_local(&self, local_us: i64) -> i64 {
        local_us.saturating_sub(i64::from(self.offset_at_local(local_us)) * SECOND_US)
    }
}

/// The maximum number of future zone transitions to search. A zone with daylight saving time has infinitely many.
const LOOKED_AHEAD: usize = 512;

/// The time at which a zone is looked up. The meaning of an abbreviation can depend on it.
#[derive(Clone, Copy, Debug)]
pub enum When {
    /// A UTC timestamp.
    Utc(i64),
    /// A timestamp in the zone's local time.
    Local(i64),
}

/// Parses a time zone as AT TIME ZONE does: a name from the zone database, an abbreviation or a POSIX offset. POSIX
/// offsets have the opposite sign, so `UTC+3` is west of Greenwich. Fails with 22023 for an unknown zone.
pub fn parse_zone(name: &str, when: When) -> Result<TimeZone> {
    let trimmed = name.trim();
    let lower = trimmed.to_ascii_lowercase();
    let fixed = |seconds: i32| Offset::from_seconds(seconds).ok().map(TimeZone::fixed);
    let posix = || {
        let at = lower.find(['+', '-'])?;
        lower[..at].bytes().all(|byte| byte.is_ascii_alphabetic()).then(|| parse_offset(&lower[at..]))?
    };
    let zone = if matches!(lower.as_str(), "utc" | "gmt" | "z" | "zulu") {
        Some(TimeZone::UTC)
    } else {
        let offset = Abbreviation::find(&lower).map(|found| found.offset_when(when));
        offset.and_then(fixed).or_else(|| named_zone(trimmed))
    };
    zone.or_else(|| posix().and_then(|seconds| fixed(-seconds)))
        .or_else(|| posix_zone(trimmed))
        .ok_or_else(|| unknown_zone(name))
}

/// Fails with 0A000 if the session's zone gives an abbreviation another meaning than [`parse_zone`] does. PostgreSQL prefers the
/// session's meaning. An immutable function cannot, because indexes and shared plans keep its results.
pub(crate) fn require_one_meaning(name: &str, when: When, context: &ValueContext) -> Result<()> {
    /// The length of the longest abbreviation.
    const MAX_BYTES: usize = 6;
    let name = name.trim();
    if name.len() > MAX_BYTES || name.eq_ignore_ascii_case("utc") || context.time_zone().iana_name() == Some("UTC") {
        return Ok(());
    }
    let lower = name.to_ascii_lowercase();
    if let Some(standard) = Abbreviation::find(&lower)
        && let Some(own) = Abbreviation::find_in(&lower, &context.time_zone())
        && standard.offset_when(when) != own.offset_when(when)
    {
        let name = name.to_ascii_uppercase();
        let message =
            format!("time zone abbreviation \"{name}\" has another meaning here than in the session's time zone");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_detail("The result of an immutable function cannot depend on the session.")
            .with_hint("Use the full name of the time zone."));
    }
    Ok(())
}

/// A zone for arithmetic on calendar fields: as [`parse_zone`], but an abbreviation whose offset has changed stands for
/// its whole zone, with daylight saving.
pub fn calendar_zone(name: &str) -> Result<TimeZone> {
    match Abbreviation::find(&name.trim().to_ascii_lowercase()) {
        Some(Abbreviation::Dated(_, zone)) => Ok(zone),
        _ => parse_zone(name, When::Utc(0)),
    }
}

/// A zone as `make_timestamptz` takes it: an offset counts east of Greenwich.
pub fn zone_east(name: &str, local_us: i64, session_zone: &TimeZone) -> Result<TimeZone> {
    let abbreviated =
        || Some(Abbreviation::find_in(&name.to_ascii_lowercase(), session_zone)?.offset_at_local(local_us));
    match parse_offset(name.trim()).or_else(abbreviated).and_then(|seconds| Offset::from_seconds(seconds).ok()) {
        Some(offset) => Ok(TimeZone::fixed(offset)),
        None => parse_zone(name, When::Local(local_us)),
    }
}
