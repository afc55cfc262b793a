//! Functions that mean what Postgres' do.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Int32Array, RecordBatch, StringViewArray};
use arrow::compute::{DatePart, date_part};
use arrow::datatypes::{DataType, Int32Type, Schema};
use datafusion_common::Result;
use datafusion_expr::ColumnarValue;
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;

/// Which function; what it takes beside its argument is constant.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    /// So many characters of a text, after others.
    Substring { skipped: usize, length: usize },
    /// The code of a text's first character, or 0.
    Ascii,
    /// The year of a date or timestamp.
    Year,
    /// The month.
    Month,
    /// The day of the month.
    Day,
    /// The hour of a timestamp.
    Hour,
    /// The minute.
    Minute,
}

/// A call.
#[derive(Debug, Eq)]
pub(crate) struct Function {
    pub(crate) kind: Kind,
    pub(crate) argument: Arc<dyn PhysicalExpr>,
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind && self.argument.eq(&other.argument)
    }
}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.kind.hash(state);
        self.argument.hash(state);
    }
}

impl fmt::Display for Function {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}({})", self.kind, self.argument)
    }
}

fn substring(text: &str, skipped: usize, length: usize) -> &str {
    let from = text.char_indices().nth(skipped).map_or(text.len(), |(at, _)| at);
    let rest = &text[from..];
    rest.char_indices().nth(length).map_or(rest, |(at, _)| &rest[..at])
}

impl Kind {
    fn call(&self, values: &ArrayRef) -> Result<ArrayRef> {
        if crate::values::has_odd_times(values) {
            return datafusion_common::exec_err!("a time beyond the calendar");
        }
        Ok(match self {
            Kind::Substring { skipped, length } => {
                let texts = values.as_string_view().iter();
                Arc::new(
                    texts.map(|text| text.map(|text| substring(text, *skipped, *length))).collect::<StringViewArray>(),
                )
            }
            Kind::Ascii => {
                let code = |text: &str| text.chars().next().map_or(0, |first| first as i32);
                Arc::new(values.as_string_view().iter().map(|text| text.map(code)).collect::<Int32Array>())
            }
            Kind::Year => {
                // Postgres has no year 0: 1 BC is -1.
                let years = date_part(values, DatePart::Year)?;
                Arc::new(years.as_primitive::<Int32Type>().unary::<_, Int32Type>(|year| year - i32::from(year <= 0)))
            }
            Kind::Month => date_part(values, DatePart::Month)?,
            Kind::Day => date_part(values, DatePart::Day)?,
            Kind::Hour => date_part(values, DatePart::Hour)?,
            Kind::Minute => date_part(values, DatePart::Minute)?,
        })
    }
}

impl PhysicalExpr for Function {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(if matches!(self.kind, Kind::Substring { .. }) { DataType::Utf8View } else { DataType::Int32 })
    }

    fn nullable(&self, schema: &Schema) -> Result<bool> {
        self.argument.nullable(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let values = self.argument.evaluate(batch)?.into_array(batch.num_rows())?;
        Ok(ColumnarValue::Array(self.kind.call(&values)?))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.argument]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(Function { kind: self.kind.clone(), argument: children.remove(0) }))
    }

    fn fmt_sql(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self}")
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn parts_of_texts_are_counted_in_characters() {
        for (skipped, length, expected) in [(0, 2, "hé"), (1, 1, "é"), (3, 9, "lo"), (5, 1, ""), (9, 9, ""), (0, 0, "")]
        {
            assert_eq!(super::substring("héllo", skipped, length), expected, "{skipped} {length}");
        }
    }
}
