//! [`DocumentPath`]: a chain of `->`, `->>`, `#>` and `#>>` with constant operands, as a value that can be compared and stored.

use alluvium_base::error::Result;
use serde::{Deserialize, Serialize};

use super::json_path::{as_text, element_at, found, walk};
use crate::functions::{FunctionRef, Intrinsic};
use crate::{DataType, Datum};

/// A path into `jsonb` documents. The default is the document itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DocumentPath {
    steps: Vec<Step>,
    is_text: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
enum Step {
    Key(String),
    Index(i32),
    /// Keys of objects or indexes of arrays, whichever the document has.
    Words(Vec<String>),
}

impl DocumentPath {
    /// Extends the path by a JSON access operator with a constant operand. Returns `None` for any other function, and
    /// for an operand that contains NULL.
    pub fn followed_by(mut self, operator: &FunctionRef, operand: &Datum) -> Option<Self> {
        let Some(Intrinsic::Descend { as_text }) = operator.intrinsic() else { return None };
        if operator.args().first() != Some(&DataType::JSONB) {
            return None;
        }
        self.is_text = as_text;
        self.steps.push(match operand {
            Datum::Text(key) => Step::Key(key.to_string()),
            Datum::Int4(index) => Step::Index(*index),
            Datum::Array(words) => {
                Step::Words(words.elements.iter().map(|word| word.as_str().map(str::to_owned)).collect::<Option<_>>()?)
            }
            _ => return None,
        });
        Some(self)
    }

    /// Returns the type of the path's result: `text` or `jsonb`.
    pub fn data_type(&self) -> DataType {
        if self.is_text { DataType::TEXT } else { DataType::JSONB }
    }

    /// Returns the value at this path in a document, which may be NULL.
    pub fn value_in(&self, document: &Datum) -> Result<Datum> {
        let Datum::Jsonb(document) = document else { return Ok(Datum::Null) };
        let value = self.steps.iter().try_fold(document.root(), |value, step| match step {
            Step::Key(key) => value.get(key),
            Step::Index(index) => element_at(value, *index),
            Step::Words(words) => walk(value, words),
        });
        if self.is_text { as_text(value) } else { found(value) }
    }
}
