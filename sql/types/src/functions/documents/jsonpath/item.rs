//! The items that a path yields. Those from a document borrow its bytes, and are copied only when they leave the evaluation.

use std::borrow::Cow;
use std::rc::Rc;

use alluvium_base::error::Result;
use alluvium_base::supervision::descend;

use super::moment::Moment;
use crate::Numeric;
use crate::json::{Draft, Json, JsonArray, JsonObject, JsonRef};

/// An item that a JSON path yields: a JSON value, or a date or time.
#[derive(Clone)]
pub(super) enum Item<'a> {
    Null,
    Bool(bool),
    /// A number, as the text that `numeric` prints.
    Number(Cow<'a, str>),
    String(Cow<'a, str>),
    Moment(Moment),
    Array(JsonArray<'a>),
    Object(Object<'a>),
}

#[derive(Clone)]
pub(super) enum Object<'a> {
    Stored(JsonObject<'a>),
    /// A result of `.keyvalue()`, in the order of its keys.
    Pair(Rc<[(&'a str, Item<'a>); 3]>),
}

impl<'a> Item<'a> {
    /// Returns a value of a document. Fails with XX001 if it is damaged.
    pub fn of(value: JsonRef<'a>) -> Result<Self> {
        Ok(match value.read()? {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(value),
            Json::Number(digits) => Self::Number(digits.into()),
            Json::String(text) => Self::String(text.into()),
            Json::Array(items) => Self::Array(items),
            Json::Object(members) => Self::Object(Object::Stored(members)),
        })
    }

    pub fn number(value: &Numeric) -> Self {
        Self::Number(value.to_string().into())
    }

    pub fn integer(value: i64) -> Self {
        Self::Number(value.to_string().into())
    }

    /// Returns the item's text, if the item is a string.
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(&**text) } else { None }
    }

    /// Converts the item to JSON. A date or time becomes a string in ISO 8601 format.
    pub fn draft(&self) -> Result<Draft<'a>> {
        descend()?;
        Ok(match self {
            Self::Null => Draft::Null,
            Self::Bool(value) => Draft::Bool(*value),
            Self::Number(digits) => Draft::Number(digits.clone()),
            Self::String(text) => Draft::String(text.clone()),
            Self::Moment(moment) => Draft::String(moment.iso_text()?.into()),
            Self::Array(items) => Draft::Stored(items.cursor()),
            Self::Object(Object::Stored(members)) => Draft::Stored(members.cursor()),
            Self::Object(Object::Pair(members)) => {
                let members = members.iter().map(|(key, value)| Ok((Cow::Borrowed(*key), value.draft()?)));
                Draft::Object(members.collect::<Result<_>>()?)
            }
        })
    }
}

impl<'a> Object<'a> {
    /// The object that `.keyvalue()` makes of a member.
    pub fn pair(id: i64, key: &'a str, value: Item<'a>) -> Self {
        Self::Pair(Rc::new([("id", Item::integer(id)), ("key", Item::String(key.into())), ("value", value)]))
    }

    /// The value of a key.
    pub fn get(&self, name: &str) -> Result<Option<Item<'a>>> {
        match self {
            Self::Stored(members) => members.get(name).map(Item::of).transpose(),
            Self::Pair(members) => Ok(members.iter().find(|(key, _)| *key == name).map(|(_, value)| value.clone())),
        }
    }

    /// Visits the members in order, up to the first error.
    pub fn visit(&self, mut visit: impl FnMut(&'a str, Item<'a>) -> Result<()>) -> Result<()> {
        match self {
            Self::Stored(members) => members.iter().try_for_each(|(key, value)| visit(key, Item::of(value)?)),
            Self::Pair(members) => members.iter().try_for_each(|member| visit(member.0, member.1.clone())),
        }
    }
}
