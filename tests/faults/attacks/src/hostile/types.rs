//! The grammar of types, with a small value of each.
//!
//! ```text
//! type := scalar [modifier] | domain over type | array of type | row of types | range of scalar | multirange of scalar
//! ```

use alluvium_storage::testing::Random;

use super::catalog::{Catalog, Scalar};
use crate::choices::{one_in, pick, up_to};
use crate::quoted;

/// The most columns of a table, and fields of a row.
pub(super) const MAX_COLUMNS: u64 = 1600;

/// A generated type, and one value in three notations.
pub(super) struct Sample {
    /// The statements that create the type and its twin.
    pub(super) definitions: Vec<String>,
    pub(super) name: String,
    /// A type of the same structure without the modifier. A cast or a file leads from there to the type.
    pub(super) twin: String,
    /// The value as input text.
    pub(super) text: String,
    /// The value as JSON.
    pub(super) json: String,
    /// The value as an expression of constructors, whose scalars have their modifiers.
    pub(super) built: String,
}

impl Sample {
    /// A type whose value has at most `scalars` scalars.
    pub(super) fn generate(random: &mut Random, catalog: &Catalog, mut scalars: u64) -> Sample {
        let mut sample = Sample::scalar(random, catalog);
        for level in 0..random.below(4) {
            let parts = up_to(random, scalars.min(MAX_COLUMNS));
            // The server has ranges only of scalars.
            sample = match random.below(if level == 0 { 8 } else { 6 }) {
                0 => sample.domain(),
                1..=3 => sample.row(parts, if one_in(random, 2) { "TABLE" } else { "TYPE" }),
                4..=5 => sample.array(parts),
                6 => sample.domain().range(None),
                _ => sample.domain().range(Some(parts)),
            };
            scalars /= parts;
        }
        sample
    }

    /// Mostly a scalar that expands, and the more often the more it does.
    fn scalar(random: &mut Random, catalog: &Catalog) -> Sample {
        let expanding: Vec<&Scalar> = catalog.scalars.iter().filter(|scalar| scalar.expanded_bytes.is_some()).collect();
        let scalar = if expanding.is_empty() || one_in(random, 6) {
            pick(random, &catalog.scalars)
        } else {
            std::cmp::max_by_key(*pick(random, &expanding), *pick(random, &expanding), |scalar| scalar.expanded_bytes)
        };
        let name = format!("{}{}", scalar.name, scalar.modifier.written(up_to(random, scalar.modifier.largest())));
        let is_json = serde_json::from_str::<serde_json::Value>(scalar.literal).is_ok();
        Sample {
            definitions: Vec::new(),
            twin: scalar.name.clone(),
            text: scalar.literal.to_owned(),
            json: if is_json { scalar.literal.to_owned() } else { format!("\"{}\"", scalar.literal) },
            built: format!("{}::{name}", quoted(scalar.literal)),
            name,
        }
    }

    /// Defines a type over the present one, and its twin over the present twin. `definition` gets both names.
    fn define(&mut self, definition: impl Fn(&str, &str) -> String) {
        let name = format!("type{}", self.definitions.len());
        let twin = format!("twin{}", self.definitions.len());
        self.definitions.push(format!("{}; {}", definition(&name, &self.name), definition(&twin, &self.twin)));
        self.name = name;
        self.twin = twin;
    }

    fn domain(mut self) -> Sample {
        self.define(|name, base| format!("CREATE DOMAIN {name} AS {base}"));
        self.built = format!("({})::{}", self.built, self.name);
        self
    }

    /// A composite type, or the row type of a table.
    fn row(mut self, fields: u64, kind: &str) -> Sample {
        let link = if kind == "TYPE" { "AS " } else { "" };
        self.define(|name, base| {
            format!("CREATE {kind} {name} {link}({})", list(fields, |at| format!("c{at} {base}")))
        });
        self.text = format!("({})", vec![element(&self.text); fields as usize].join(","));
        self.json = format!("{{{}}}", list(fields, |at| format!("\"c{at}\": {}", self.json)));
        self.built = format!("ROW({})::{}", list(fields, |_| self.built.clone()), self.name);
        self
    }

    fn array(self, elements: u64) -> Sample {
        // An array of arrays would be the same type with one more dimension.
        let mut sample = if self.name.ends_with(']') { self.domain() } else { self };
        sample.name += "[]";
        sample.twin += "[]";
        sample.text = format!("{{{}}}", list(elements, |_| element(&sample.text)));
        sample.json = format!("[{}]", list(elements, |_| sample.json.clone()));
        sample.built = format!("ARRAY[{}]", list(elements, |_| sample.built.clone()));
        sample
    }

    /// A range, or a multirange of so many ranges.
    fn range(mut self, ranges: Option<u64>) -> Sample {
        self.define(|name, base| {
            format!("CREATE TYPE {name} AS RANGE (SUBTYPE = {base}, MULTIRANGE_TYPE_NAME = multi{name})")
        });
        self.text = format!("[{},)", element(&self.text));
        self.built = format!("{}({}, NULL)", self.name, self.built);
        if let Some(ranges) = ranges {
            self.name.insert_str(0, "multi");
            self.twin.insert_str(0, "multi");
            self.text = format!("{{{}}}", list(ranges, |_| self.text.clone()));
            self.built = format!("{}(VARIADIC ARRAY[{}])", self.name, list(ranges, |_| self.built.clone()));
        }
        self.json = serde_json::Value::from(self.text.as_str()).to_string();
        self
    }
}

/// So many items, separated by commas. Each is made from its position.
pub(super) fn list(count: u64, item: impl FnMut(u64) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(", ")
}

/// A text as an element of an array, a field of a row or a bound of a range.
fn element(text: &str) -> String {
    if text.chars().all(char::is_alphanumeric) {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
