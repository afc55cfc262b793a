//! JSON aggregates: json_agg, json_object_agg and their jsonb forms.

#[cfg(test)]
#[path = "json_tests.rs"]
mod tests;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::super::documents::json_build::{key, null_key, to_jsonb, write_json};
use super::super::{AggregateFunction, AggregateState, ValueContext};
use super::{MAX_RESULT_BYTES, aggregate, check_size};
use crate::json::{Draft, Jsonb};
use crate::{BaseType, DataType, Datum, json};

const ANY: DataType = DataType::new(BaseType::Any);
/// The memory of a collected value besides its bytes.
const ITEM_BYTES: usize = size_of::<Jsonb>() + 16;

/// Returns the least number of bytes that values take in a document.
fn least_bytes(values: &[Datum]) -> usize {
    let of_value = |value: &Datum| match value {
        Datum::Text(text) => text.len(),
        Datum::Record(row) => least_bytes(&row.values),
        Datum::Array(array) => least_bytes(&array.elements),
        _ => 1,
    };
    values.iter().map(of_value).sum()
}

/// The state of `json_agg`. The text is extended for each row, and the result is NULL if there are no rows.
struct List(String, DataType);

impl AggregateState for List {
    fn least_added_bytes(&self, args: &[Datum]) -> usize {
        least_bytes(args)
    }

    fn declare(&mut self, types: &[DataType]) {
        self.1 = types[0];
    }

    fn update(&mut self, context: &ValueContext, args: &[Datum]) -> Result<()> {
        if self.0.is_empty() {
            self.0.push('[');
        } else {
            self.0.push_str(", ");
            // Structured elements begin lines of their own.
            if matches!(args[0], Datum::Array(_) | Datum::Record(_)) {
                self.0.push_str("\n ");
            }
        }
        write_json(context, &args[0], self.1, &mut self.0)?;
        check_size(self.0.len(), MAX_RESULT_BYTES)
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        if self.0.is_empty() {
            return Ok(Datum::Null);
        }
        self.0.push(']');
        Ok(Datum::Json(std::mem::take(&mut self.0).into()))
    }

    fn memory_bytes(&self) -> usize {
        64 + self.0.capacity()
    }
}

/// The state of `json_object_agg`. It keeps all pairs in input order, including duplicate keys.
struct Object(String, [DataType; 2]);

impl AggregateState for Object {
    fn least_added_bytes(&self, args: &[Datum]) -> usize {
        least_bytes(args)
    }

    fn declare(&mut self, types: &[DataType]) {
        self.1 = [types[0], types[1]];
    }

    fn update(&mut self, context: &ValueContext, args: &[Datum]) -> Result<()> {
        if args[0].is_null() {
            return Err(null_key());
        }
        let name = key(context, &args[0], self.1[0])?;
        self.0.push_str(if self.0.is_empty() { "{ " } else { ", " });
        json::quote(&name, &mut self.0)?;
        self.0.push_str(" : ");
        write_json(context, &args[1], self.1[1], &mut self.0)?;
        check_size(self.0.len(), MAX_RESULT_BYTES)
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        if self.0.is_empty() {
            return Ok(Datum::Null);
        }
        self.0.push_str(" }");
        Ok(Datum::Json(std::mem::take(&mut self.0).into()))
    }

    fn memory_bytes(&self) -> usize {
        64 + self.0.capacity()
    }
}

fn name(context: &ValueContext, value: &Datum, data_type: DataType) -> Result<String> {
    match value {
        Datum::Null => Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "field name must not be null")),
        value => key(context, value, data_type),
    }
}

/// The aggregate state of `jsonb_agg`.
struct Elements {
    data_type: DataType,
    items: Option<Vec<Jsonb>>,
    bytes: usize,
}

impl AggregateState for Elements {
    fn least_added_bytes(&self, args: &[Datum]) -> usize {
        least_bytes(args)
    }

    fn declare(&mut self, types: &[DataType]) {
        self.data_type = types[0];
    }

    fn update(&mut self, context: &ValueContext, args: &[Datum]) -> Result<()> {
        let item = to_jsonb(context, &args[0], self.data_type)?;
        self.bytes += ITEM_BYTES + item.bytes().len();
        self.items.get_or_insert_default().push(item);
        check_size(self.bytes, MAX_RESULT_BYTES)
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        let Some(items) = self.items.take() else { return Ok(Datum::Null) };
        Draft::array(items.iter().map(Jsonb::root))?.into_datum()
    }

    fn memory_bytes(&self) -> usize {
        64 + self.bytes
    }
}

/// The aggregate state of `jsonb_object_agg`. Of duplicate keys, the last one wins.
struct Members {
    types: [DataType; 2],
    pairs: Option<Vec<(String, Jsonb)>>,
    bytes: usize,
}

impl AggregateState for Members {
    fn least_added_bytes(&self, args: &[Datum]) -> usize {
        least_bytes(args)
    }

    fn declare(&mut self, types: &[DataType]) {
        self.types = [types[0], types[1]];
    }

    fn update(&mut self, context: &ValueContext, args: &[Datum]) -> Result<()> {
        let name = name(context, &args[0], self.types[0])?;
        let pair = (name, to_jsonb(context, &args[1], self.types[1])?);
        self.bytes += pair.0.len() + 24 + ITEM_BYTES + pair.1.bytes().len();
        self.pairs.get_or_insert_default().push(pair);
        check_size(self.bytes, MAX_RESULT_BYTES)
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        let Some(pairs) = self.pairs.take() else { return Ok(Datum::Null) };
        Draft::object(pairs.iter().map(|(key, value)| (key.as_str(), value.root())))?.into_datum()
    }

    fn memory_bytes(&self) -> usize {
        64 + self.bytes
    }
}

/// The state of the JSON aggregate variants `_strict`, which leave out null values, and `_unique`, which refuse a key
/// that comes twice.
struct Checked {
    inner: Box<dyn AggregateState>,
    skips_nulls: bool,
    /// The keys so far, if they must be unique.
    keys: Option<hashbrown::HashSet<String>>,
    key_type: DataType,
    /// Produces the result for the case that there are rows, but all of them are omitted.
    empty: fn() -> Result<Datum>,
    has_rows: bool,
}

/// Creates the state of a `_strict` or `_unique` variant of the aggregate at index `plain` of `AGGREGATES`.
fn checked(plain: usize, skips_nulls: bool, unique_keys: bool) -> Box<dyn AggregateState> {
    let empty: [fn() -> Result<Datum>; 4] = [
        || Ok(Datum::Json("[]".into())),
        || Draft::Array(Vec::new()).into_datum(),
        || Ok(Datum::Json("{  }".into())),
        || Draft::Object(Vec::new()).into_datum(),
    ];
    let inner = (AGGREGATES[plain].state)();
    let keys = unique_keys.then(Default::default);
    Box::new(Checked { inner, skips_nulls, keys, key_type: DataType::TEXT, empty: empty[plain], has_rows: false })
}

impl AggregateState for Checked {
    fn declare(&mut self, types: &[DataType]) {
        self.key_type = types[0];
        self.inner.declare(types);
    }

    fn update(&mut self, context: &ValueContext, args: &[Datum]) -> Result<()> {
        self.has_rows = true;
        // The plain aggregate refuses a null key, even if the value would be left out.
        if let [Datum::Null, _] = args {
            return self.inner.update(context, args);
        }
        if let Some(keys) = &mut self.keys {
            super::super::documents::sql_json::note_key(keys, &name(context, &args[0], self.key_type)?)?;
        }
        if self.skips_nulls && args.last().is_some_and(Datum::is_null) {
            Ok(())
        } else {
            self.inner.update(context, args)
        }
    }

    fn finish(&mut self, context: &ValueContext) -> Result<Datum> {
        let result = self.inner.finish(context)?;
        if result.is_null() && self.has_rows { (self.empty)() } else { Ok(result) }
    }

    fn memory_bytes(&self) -> usize {
        self.inner.memory_bytes() + self.keys.as_ref().map_or(0, |keys| 64 * keys.len())
    }
}

/// The `_strict` and `_unique` variants of [`AGGREGATES`].
pub const VARIANTS: &[AggregateFunction] = &[
    aggregate("json_agg_strict", &[ANY], DataType::JSON, || checked(0, true, false)),
    aggregate("json_object_agg_strict", &[ANY, ANY], DataType::JSON, || checked(2, true, false)),
    aggregate("json_object_agg_unique", &[ANY, ANY], DataType::JSON, || checked(2, false, true)),
    aggregate("json_object_agg_unique_strict", &[ANY, ANY], DataType::JSON, || checked(2, true, true)),
    aggregate("jsonb_agg_strict", &[ANY], DataType::JSONB, || checked(1, true, false)),
    aggregate("jsonb_object_agg_strict", &[ANY, ANY], DataType::JSONB, || checked(3, true, false)),
    aggregate("jsonb_object_agg_unique", &[ANY, ANY], DataType::JSONB, || checked(3, false, true)),
    aggregate("jsonb_object_agg_unique_strict", &[ANY, ANY], DataType::JSONB, || checked(3, true, true)),
];

/// The signatures of the JSON aggregates.
pub const AGGREGATES: &[AggregateFunction] = &[
    aggregate("json_agg", &[ANY], DataType::JSON, || Box::new(List(String::new(), DataType::TEXT))),
    aggregate("jsonb_agg", &[ANY], DataType::JSONB, || {
        Box::new(Elements { data_type: DataType::TEXT, items: None, bytes: 0 })
    }),
    aggregate("json_object_agg", &[ANY, ANY], DataType::JSON, || Box::new(Object(String::new(), [DataType::TEXT; 2]))),
    aggregate("jsonb_object_agg", &[ANY, ANY], DataType::JSONB, || {
        Box::new(Members { types: [DataType::TEXT; 2], pairs: None, bytes: 0 })
    }),
];
