//! The settings that the input and output of values depend on, as one statement sees them.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::datetime::{DateFormat, IntervalStyle};
use crate::functions::DateOrder;

/// The values of the settings that affect the input and output of values.
#[derive(Clone, PartialEq)]
pub struct Formats {
    pub time_zone: jiff::tz::TimeZone,
    /// Order of fields in dates: the second word of DateStyle.
    pub date_order: DateOrder,
    /// Output format of dates: the first word of DateStyle.
    pub date_format: DateFormat,
    pub interval_style: IntervalStyle,
    /// The setting `extra_float_digits`.
    pub extra_float_digits: i32,
    /// Whether `bytea_output` is `escape`.
    pub escapes_bytea: bool,
    /// Whether `xmlbinary` is `hex`.
    pub xml_binary_is_hex: bool,
    /// Whether `xmloption` is `document`.
    pub xml_is_document: bool,
    /// The currency symbol of `lc_monetary`. The locale C has none.
    pub currency_symbol: Option<char>,
}

impl Default for Formats {
    fn default() -> Self {
        Self {
            time_zone: jiff::tz::TimeZone::UTC,
            date_order: DateOrder::default(),
            date_format: DateFormat::default(),
            interval_style: IntervalStyle::default(),
            extra_float_digits: 1,
            escapes_bytea: false,
            xml_binary_is_hex: false,
            xml_is_document: false,
            currency_symbol: None,
        }
    }
}

/// The [`Formats`] of a statement: those of its start, until a function that it calls changes a setting. Clones share such changes.
#[derive(Default)]
pub struct FormatSettings {
    at_start: Formats,
    /// The settings as changed during the statement, shared with clones. The cell is allocated by the first clone or
    /// change.
    changed: OnceLock<Arc<OnceLock<Mutex<Formats>>>>,
}

impl From<Formats> for FormatSettings {
    fn from(at_start: Formats) -> Self {
        Self { at_start, changed: OnceLock::new() }
    }
}

impl Clone for FormatSettings {
    fn clone(&self) -> Self {
        Self { at_start: self.at_start.clone(), changed: self.changed.get_or_init(Arc::default).clone().into() }
    }
}

impl FormatSettings {
    /// Returns the format settings that are currently in effect.
    #[inline]
    pub fn now(&self) -> Cow<'_, Formats> {
        let changed = self.changed.get().and_then(|shared| shared.get());
        changed.map_or(Cow::Borrowed(&self.at_start), |changed| Cow::Owned(changed.lock().clone()))
    }

    /// Replaces the format settings for the rest of the statement.
    pub fn change(&self, formats: Formats) {
        if *self.now() != formats {
            let changed = self.changed.get_or_init(Arc::default).get_or_init(|| Mutex::new(formats.clone()));
            *changed.lock() = formats;
        }
    }
}
