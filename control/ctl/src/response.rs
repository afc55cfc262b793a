//! Decoding of the API's responses into the API's own types.
//!
//! Some of those types are requests too, and reject unknown fields. A client must not do so, because during an upgrade the server may be
//! newer than the client. So the fields that a type does not know are left out before the type sees them.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde_json::{Error, Value};

/// Decodes a response, and ignores the fields that `T` does not have.
pub fn decode<T: DeserializeOwned>(response: &Value) -> Result<T, Error> {
    T::deserialize(KnownFields(response))
}

struct KnownFields<'de>(&'de Value);

impl<'de> IntoDeserializer<'de, Error> for KnownFields<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for KnownFields<'de> {
    type Error = Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let object = self.0.as_object().ok_or_else(|| expected("an object"))?;
        visitor.visit_map(MapDeserializer::new(known_entries(object, fields)))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let items = self.0.as_array().ok_or_else(|| expected("a list"))?;
        visitor.visit_seq(SeqDeserializer::new(items.iter().map(KnownFields)))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        // The server writes null for a number that is not finite.
        if self.0.is_null() { visitor.visit_f64(f64::NAN) } else { self.0.deserialize_f64(visitor) }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.deserialize_enum(name, variants, visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.0.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 char str string bytes byte_buf unit unit_struct newtype_struct tuple
        tuple_struct map identifier ignored_any
    }
}

/// Returns the entries of `object` that `fields` names. It is not generic, so all types share one iterator.
fn known_entries<'de>(
    object: &'de serde_json::Map<String, Value>,
    fields: &'static [&'static str],
) -> impl Iterator<Item = (&'de str, KnownFields<'de>)> {
    fields.iter().filter_map(|name| Some((*name, KnownFields(object.get(*name)?))))
}

fn expected(what: &str) -> Error {
    serde::de::Error::custom(format!("expected {what}"))
}

#[cfg(test)]
mod tests {
    use alluvium_control::admin::{Branches, Node};
    use serde_json::json;

    use super::*;

    #[test]
    fn an_unknown_field_is_ignored_and_a_missing_one_is_not() {
        let newer = json!({ "branches": [{ "number": 7, "colour": "red", "retention": { "bytes": 1, "rows": 2 } }] });
        assert!(serde_json::from_value::<Branches>(newer.clone()).is_err());
        assert_eq!(decode::<Branches>(&newer).unwrap().branches[0].number, 7);
        assert!(decode::<Branches>(&json!({})).is_err());
    }

    #[test]
    fn numbers_are_printed_as_they_were_sent() {
        for load in [0.1 + 0.2, 1e-7, 3.0, f64::NAN] {
            let sent = json!(Node { load, ..Node::default() });
            assert_eq!(json!(decode::<Node>(&sent).unwrap()), sent);
        }
    }
}
