//! Query parameters and bodies of the console's routes. An unknown one is an error.

use std::ops::RangeInclusive;

use serde::de::DeserializeOwned;

use super::history::STORED_SECONDS;
use super::invalid;
use crate::admin::{ErrorBody, decoded};

pub(super) struct Parameters(Vec<(String, String)>);

impl Parameters {
    pub(super) fn parse(query: Option<&str>, known: &[&str]) -> Result<Parameters, ErrorBody> {
        let parts = query.unwrap_or_default().split('&').filter(|part| !part.is_empty()).map(|part| {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            if !known.contains(&name) {
                return Err(invalid(format!("this request has no parameter {name:?}")));
            }
            Ok((
                name.to_owned(),
                decoded(value).ok_or_else(|| invalid(format!("{name}: {value:?} is not valid UTF-8")))?,
            ))
        });
        parts.collect::<Result<_, _>>().map(Parameters)
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn number(&self, name: &str, range: RangeInclusive<i64>, default: i64) -> Result<i64, ErrorBody> {
        let number =
            self.text(name).map_or(Some(default), |text| text.parse().ok().filter(|number| range.contains(number)));
        number.ok_or_else(|| invalid(format!("{name} must be an integer from {} to {}", range.start(), range.end())))
    }

    /// The parameter `seconds`: how far an answer reaches back.
    pub(super) fn seconds(&self) -> Result<u64, ErrorBody> {
        self.number("seconds", 60..=STORED_SECONDS.cast_signed(), 3600).map(i64::unsigned_abs)
    }
}

/// The body of a request that has no query parameters.
pub(super) fn request<T: DeserializeOwned>(query: Option<String>, body: &[u8]) -> Result<T, ErrorBody> {
    Parameters::parse(query.as_deref(), &[])?;
    serde_json::from_slice(body).map_err(|error| invalid(format!("invalid request body: {error}")))
}
