//! Row types: a [`Record`] knows the names and types of its columns, as PostgreSQL's composite values do. JSON
//! functions, output and `(row).column` read them there.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::{BaseType, DataType, Datum};

/// Deepest nesting of rows: values are compared, encoded and dropped recursively.
const MAX_DEPTH: u32 = 1000;

/// Names and types of a row's columns.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct RowType {
    /// The OID of the table, view or composite type that defines the row type.
    pub relation: Option<u32>,
    /// Names and types, in order.
    pub columns: Vec<(String, DataType)>,
    /// For a row of a query, each column's collation if it differs from the collation of the column's type. Empty if no
    /// column differs.
    #[serde(skip)]
    pub collations: Vec<Option<u32>>,
}

/// A row as a value.
#[derive(Clone, Debug)]
pub struct Record {
    pub row_type: Arc<RowType>,
    /// The field values, one for each column of `row_type`. [`Record::set`] replaces a value and updates the depth.
    pub values: Vec<Datum>,
    /// The nesting depth of rows in this record, counting the record itself.
    depth: u32,
}

impl RowType {
    /// Creates the row type of a relation or composite type, or an anonymous row type if `relation` is `None`.
    pub fn new(relation: Option<u32>, columns: Vec<(String, DataType)>) -> Self {
        Self { relation, columns, collations: Vec::new() }
    }

    /// The type of `ROW(…)`: columns are called f1, f2 and so on.
    pub fn anonymous(types: impl IntoIterator<Item = DataType>) -> Self {
        let columns = types.into_iter().enumerate().map(|(at, data_type)| (format!("f{}", at + 1), data_type));
        Self::new(None, columns.collect())
    }
}

impl Record {
    /// Creates a row without checks, from values that have already formed a row. Any other row is made by
    /// [`Parts`](crate::Parts). `tests/repository/tidy.rs` lists the files that may call it.
    pub fn unchecked(row_type: &Arc<RowType>, values: Vec<Datum>) -> Datum {
        debug_assert_eq!(row_type.columns.len(), values.len());
        let depth = deepest(&values).saturating_add(1);
        Datum::Record(Arc::new(Record { row_type: Arc::clone(row_type), values, depth }))
    }

    /// Creates a row value of `row_type`. Fails with 54001 if rows nest too deeply in it.
    pub(crate) fn within_depth(row_type: &Arc<RowType>, values: Vec<Datum>) -> Result<Datum> {
        let row = Self::unchecked(row_type, values);
        check_depth(depth_of(&row)).map(|()| row)
    }

    /// A row whose fields are all NULL.
    pub(crate) fn of_nulls(row_type: Arc<RowType>) -> Self {
        Self { values: vec![Datum::Null; row_type.columns.len()], row_type, depth: 1 }
    }

    /// Replaces a field, which must exist. 54001 or 54000 if the row gets too deep or too large; it then stays as it was.
    pub fn set(&mut self, at: usize, value: Datum) -> Result<()> {
        let depth = depth_of(&value).saturating_add(1);
        check_depth(depth)?;
        // Only a row or an array can hold this row's earlier state, and so double its size.
        if matches!(value, Datum::Record(_) | Datum::Array(_)) {
            let others = self.values.iter().enumerate().filter(|(other, _)| *other != at);
            let bytes: usize = others.map(|(_, field)| field.heap_bytes()).sum();
            alluvium_base::memory::check_value_bytes(bytes + value.heap_bytes())?;
        }
        let old = std::mem::replace(&mut self.values[at], value);
        if depth >= self.depth {
            self.depth = depth;
        } else if depth_of(&old) > 0 {
            self.depth = deepest(&self.values).saturating_add(1);
        }
        Ok(())
    }

    /// Each value with the type of its column.
    pub fn fields(&self) -> impl Iterator<Item = (&Datum, DataType)> {
        self.values.iter().zip(self.row_type.columns.iter().map(|column| column.1))
    }
}

/// Returns the nesting depth of rows in a value. Only `record[]` is scanned: a named type bounds the depth of its
/// values, so that an array of it counts as one level.
fn depth_of(value: &Datum) -> u32 {
    match value {
        Datum::Record(record) => record.depth,
        Datum::Array(array) if array.element.is_pseudo_record() => deepest(&array.elements),
        Datum::Array(array) => u32::from(array.element.base == BaseType::Record),
        _ => 0,
    }
}

fn deepest(values: &[Datum]) -> u32 {
    values.iter().map(depth_of).max().unwrap_or(0)
}

fn check_depth(depth: u32) -> Result<()> {
    if depth <= MAX_DEPTH {
        return Ok(());
    }
    let message = format!("row values cannot be nested more than {MAX_DEPTH} levels deep");
    Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message))
}

impl DataType {
    /// The composite type of an OID.
    pub const fn composite(oid: u32) -> Self {
        Self { custom: oid, ..Self::RECORD }
    }

    /// The type of the rows of a table or view.
    pub const fn row_of(relation: u32) -> Self {
        Self::composite(ROW_TYPES + relation)
    }

    /// Returns whether the type is a named row type or a domain over one.
    pub fn is_composite(self) -> bool {
        self.is_record() && self.custom != 0
    }

    /// Returns whether the type is `record` or `record[]`.
    pub fn is_pseudo_record(self) -> bool {
        self.base == BaseType::Record && self.custom == 0
    }

    /// Returns the OID of the catalog object that defines the type or its element type. This is a user-defined type or,
    /// for a row type, its relation.
    pub fn defining_object(self) -> Option<u32> {
        (self.custom != 0).then(|| relation_of_type(self.custom).map_or(self.custom, |(relation, _)| relation))
    }

    /// Returns whether the type's values are rows.
    pub fn is_record(self) -> bool {
        self.base == BaseType::Record && !self.array
    }
}

/// The base of the OIDs for the row types of relations and for their array types. These OIDs are derived from the
/// relation's OID. They are above all allocated OIDs, because a cluster would need a billion objects to reach them.
const ROW_TYPES: u32 = 0x4000_0000;
const ROW_ARRAYS: u32 = 0x6000_0000;

/// Returns the value of `pg_class.reltype`.
pub fn row_type_oid(relation: u32) -> u32 {
    ROW_TYPES + relation
}

/// `pg_type.oid` of arrays of a relation's rows.
pub fn row_array_oid(relation: u32) -> u32 {
    ROW_ARRAYS + relation
}

/// Returns the relation whose row type, or array of that row type, has this OID. The flag is true for the array type.
pub fn relation_of_type(data_type: u32) -> Option<(u32, bool)> {
    match data_type {
        ROW_TYPES..ROW_ARRAYS => Some((data_type - ROW_TYPES, false)),
        ROW_ARRAYS..0x8000_0000 => Some((data_type - ROW_ARRAYS, true)),
        _ => None,
    }
}
