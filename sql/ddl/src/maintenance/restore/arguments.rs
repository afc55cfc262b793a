//! [`Arguments`]: the pairs of names and values that the functions which restore statistics take.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::{BaseType, DataType as T, Datum};

const REALS: T = T::array_of(BaseType::Float4);

/// The names and types of a function's arguments. Those of the function that clears the statistics come first.
pub(super) type Signature = &'static [(&'static str, T)];

pub(super) const OF_RELATION: Signature = &[
    ("schemaname", T::TEXT),
    ("relname", T::TEXT),
    ("relpages", T::INT4),
    ("reltuples", T::FLOAT4),
    ("relallvisible", T::INT4),
    ("relallfrozen", T::INT4),
];

pub(super) const OF_ATTRIBUTE: Signature = &[
    ("schemaname", T::TEXT),
    ("relname", T::TEXT),
    ("attname", T::TEXT),
    ("inherited", T::BOOL),
    ("attnum", T::INT2),
    ("null_frac", T::FLOAT4),
    ("avg_width", T::INT4),
    ("n_distinct", T::FLOAT4),
    ("most_common_vals", T::TEXT),
    ("most_common_freqs", REALS),
    ("histogram_bounds", T::TEXT),
    ("correlation", T::FLOAT4),
    ("most_common_elems", T::TEXT),
    ("most_common_elem_freqs", REALS),
    ("elem_count_histogram", REALS),
    ("range_length_histogram", T::TEXT),
    ("range_empty_frac", T::FLOAT4),
    ("range_bounds_histogram", T::TEXT),
];

pub(super) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The arguments of a call that are not NULL. Each has the type of its name, and its numbers are finite.
#[derive(Default)]
pub(super) struct Arguments<'a> {
    values: Vec<(&'static str, &'a Datum)>,
    /// The reasons for which arguments have been left out. They become warnings, so that a restore goes on.
    pub problems: Vec<String>,
}

impl<'a> Arguments<'a> {
    /// Reads arguments that are given by position.
    pub fn positional(args: &'a [Datum], signature: Signature) -> Self {
        let values = signature.iter().map(|(name, _)| *name).zip(args).filter(|(_, value)| !value.is_null());
        Self { values: values.collect(), problems: Vec::new() }
    }

    /// Reads arguments that alternate between names and values.
    pub fn of_pairs(args: &'a [Datum], signature: Signature) -> Result<Self> {
        let (pairs, []) = args.as_chunks::<2>() else {
            return Err(invalid("variadic arguments must be name/value pairs"));
        };
        let mut found = Self::default();
        for (number, [name, value]) in pairs.iter().enumerate() {
            let Datum::Text(name) = name else {
                let fault = if name.is_null() { "null" } else { "not of type text" };
                return Err(invalid(format!("name at variadic position {} is {fault}", 2 * number + 1)));
            };
            match signature.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)) {
                _ if value.is_null() || name.eq_ignore_ascii_case("version") => {}
                Some((name, data_type)) if fits(value, *data_type) => found.values.push((name, value)),
                Some((name, data_type)) => found
                    .problems
                    .push(format!("argument \"{name}\" is not a usable value of type {}", data_type.builtin_name())),
                None => found
                    .problems
                    .push(format!("unrecognized argument name: \"{}\"", alluvium_types::text::truncate_name(name))),
            }
        }
        Ok(found)
    }

    pub fn get(&self, name: &str) -> Option<&'a Datum> {
        self.values.iter().rfind(|(own, _)| *own == name).map(|(_, value)| *value)
    }

    pub fn required(&self, name: &str) -> Result<&'a Datum> {
        self.get(name).ok_or_else(|| invalid(format!("argument \"{name}\" must not be null")))
    }

    pub fn number(&self, name: &str) -> Option<f64> {
        match self.get(name)? {
            Datum::Float4(number) => Some(f64::from(*number)),
            other => other.as_i64().map(|number| number as f64),
        }
    }
}

fn fits(value: &Datum, data_type: T) -> bool {
    match value {
        Datum::Text(_) => data_type == T::TEXT,
        Datum::Bool(_) => data_type == T::BOOL,
        Datum::Int2(_) => data_type == T::INT2,
        Datum::Int4(_) => data_type == T::INT4,
        // A catalog record with a number that is not finite could not be read again.
        Datum::Float4(number) => data_type == T::FLOAT4 && number.is_finite(),
        Datum::Array(array) => data_type == REALS && array.elements.iter().all(|element| fits(element, T::FLOAT4)),
        _ => false,
    }
}
