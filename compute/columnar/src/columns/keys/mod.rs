//! Keys: columns whose equality, hash and order in Arrow are those of other columns in SQL.
//!
//! Most arrays are their own keys. Floating-point numbers are not (-0 = 0, NaN = NaN), nor are [`BYTES`] (1.0 = 1.00, '1 day' = '24 hours',
//! `citext`). The key of these is the one that an index has, but numerics have a faster one. A key cannot be turned back into its value.

mod number;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use alluvium_storage::key::KeyOrder;
use alluvium_types::codec::encode_key;
use alluvium_types::{BaseType, Datum, Interval};
use arrow::array::{Array, ArrayRef, AsArray, BinaryViewBuilder, Decimal128Array, RecordBatch};
use arrow::datatypes::{DataType, Float32Type, Float64Type, Schema};
use datafusion_common::{Result, exec_datafusion_err};
use datafusion_expr::ColumnarValue;
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;
pub(crate) use number::number_keys;

use crate::columns::forms::is_number;
use crate::columns::values::{BYTES, datum};
use crate::copies::layout::refused;
use crate::expressions::function::arrays_of;

type Physical = Arc<dyn PhysicalExpr>;

/// The Arrow type of an interval's comparison key, which is its length in microseconds.
const SPAN: DataType = DataType::Decimal128(38, 0);

/// Whether Arrow's equality, hash and order of an array of this type are SQL's.
pub(crate) fn is_own_key(form: &DataType) -> bool {
    !form.is_floating() && !form.is_nested() && *form != BYTES
}

fn form_of(value: &Physical, schema: &Schema) -> alluvium_base::error::Result<DataType> {
    value.data_type(schema).map_err(|error| refused(format!("columnar engine error: {error}")))
}

/// Returns an expression whose equality, hash and order in Arrow match those of `value` in SQL. This is `value` itself
/// if `is_own_key` holds.
pub(crate) fn key(
    value: Physical,
    of: alluvium_types::DataType,
    schema: &Schema,
) -> alluvium_base::error::Result<Physical> {
    let form = match form_of(&value, schema)? {
        form if is_own_key(&form) => return Ok(value),
        form if form.is_floating() => form,
        BYTES if of.base == BaseType::Interval && !of.array => SPAN,
        BYTES => BYTES,
        _ => return Err(refused("a partially read JSON document is compared")),
    };
    Ok(Arc::new(Key { value, of: of.beneath(), form }))
}

/// Decodes an interval from one element of a [`BYTES`] array.
fn interval(bytes: &[u8]) -> Interval {
    let bits = i128::from_le_bytes(bytes.try_into().expect("an interval has 16 bytes"));
    Interval { microseconds: bits as i64, days: (bits >> 64) as i32, months: (bits >> 96) as i32 }
}

#[derive(Debug, Eq)]
struct Key {
    value: Physical,
    of: alluvium_types::DataType,
    form: DataType,
}

impl Key {
    fn of_array(&self, values: &ArrayRef) -> Result<ArrayRef> {
        // Adding zero makes 0 of -0. Arrow sorts the positive NaN last, as SQL does all of them.
        Ok(match self.form {
            DataType::Float32 => {
                let normal = |value: f32| if value.is_nan() { f32::NAN.abs() } else { value + 0.0 };
                Arc::new(values.as_primitive::<Float32Type>().unary::<_, Float32Type>(normal))
            }
            DataType::Float64 => {
                let normal = |value: f64| if value.is_nan() { f64::NAN.abs() } else { value + 0.0 };
                Arc::new(values.as_primitive::<Float64Type>().unary::<_, Float64Type>(normal))
            }
            SPAN => {
                let spans = values.as_binary_view().iter().map(|bytes| bytes.map(|bytes| interval(bytes).span_us()));
                Arc::new(spans.collect::<Decimal128Array>().with_data_type(SPAN))
            }
            _ if is_number(self.of) => number_keys(values)?,
            _ => self.index_keys(values)?,
        })
    }

    fn index_keys(&self, values: &ArrayRef) -> Result<ArrayRef> {
        let mut keys = BinaryViewBuilder::with_capacity(values.len());
        let mut key = Vec::new();
        let failed = || exec_datafusion_err!("cannot encode a value as a key");
        for row in 0..values.len() {
            match datum(values, row, self.of).ok_or_else(failed)? {
                Datum::Null => keys.append_null(),
                Datum::Collated(collated) => keys.append_value(&collated.key),
                value => {
                    key.clear();
                    encode_key(&value, self.of, KeyOrder::ASCENDING, &mut key).map_err(|_| failed())?;
                    keys.append_value(&key);
                }
            }
        }
        Ok(Arc::new(keys.finish()))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.value.eq(&other.value) && self.of == other.of && self.form == other.form
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.value.hash(state);
    }
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "key({})", self.value)
    }
}

impl PhysicalExpr for Key {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(self.form.clone())
    }

    fn nullable(&self, schema: &Schema) -> Result<bool> {
        self.value.nullable(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        Ok(ColumnarValue::Array(self.of_array(&arrays_of(std::slice::from_ref(&self.value), batch)?[0])?))
    }

    fn children(&self) -> Vec<&Physical> {
        vec![&self.value]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Physical>) -> Result<Physical> {
        Ok(Arc::new(Key { value: children.remove(0), of: self.of, form: self.form.clone() }))
    }

    fn fmt_sql(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self}")
    }
}
