//! Declaration of system views, and construction of their rows by column name.

use alluvium_types::{Array, BaseType, DataType, Datum, Row};

/// Column types of the declarations, besides those of [`DataType`].
pub(super) mod column {
    use alluvium_types::{BaseType, DataType};

    pub const BOOL: DataType = DataType::BOOL;
    pub const BYTEA: DataType = DataType::BYTEA;
    pub const FLOAT4: DataType = DataType::FLOAT4;
    pub const FLOAT8: DataType = DataType::FLOAT8;
    pub const INET: DataType = DataType::INET;
    pub const INT2: DataType = DataType::INT2;
    pub const INT4: DataType = DataType::INT4;
    pub const INT8: DataType = DataType::INT8;
    pub const INTERNAL_CHAR: DataType = DataType::INTERNAL_CHAR;
    pub const INTERVAL: DataType = DataType::INTERVAL;
    pub const NAME: DataType = DataType::NAME;
    pub const NUMERIC: DataType = DataType::NUMERIC;
    pub const OID: DataType = DataType::OID;
    pub const PG_LSN: DataType = DataType::PG_LSN;
    pub const REGPROC: DataType = DataType::REGPROC;
    pub const REGTYPE: DataType = DataType::REGTYPE;
    pub const TEXT: DataType = DataType::TEXT;
    pub const TIMESTAMPTZ: DataType = DataType::TIMESTAMPTZ;
    pub const VARCHAR: DataType = DataType::VARCHAR;
    pub const ANY_ARRAY: DataType = DataType::new(BaseType::AnyArray);
    pub const INT2_VECTOR: DataType = DataType::new(BaseType::Int2Vector);
    pub const NODE_TREE: DataType = DataType::new(BaseType::PgNodeTree);
    pub const OID_VECTOR: DataType = DataType::new(BaseType::OidVector);
    pub const XID: DataType = DataType::new(BaseType::Xid);
    pub const BOOL_ARRAY: DataType = DataType::array_of(BaseType::Bool);
    pub const CHAR_ARRAY: DataType = DataType::array_of(BaseType::InternalChar);
    pub const FLOAT4_ARRAY: DataType = DataType::array_of(BaseType::Float4);
    pub const FLOAT8_ARRAY: DataType = DataType::array_of(BaseType::Float8);
    pub const INT2_ARRAY: DataType = DataType::array_of(BaseType::Int2);
    pub const INT8_ARRAY: DataType = DataType::array_of(BaseType::Int8);
    pub const NAME_ARRAY: DataType = DataType::array_of(BaseType::Name);
    pub const OID_ARRAY: DataType = DataType::array_of(BaseType::Oid);
    pub const REGTYPE_ARRAY: DataType = DataType::array_of(BaseType::Regtype);
    pub const TEXT_ARRAY: DataType = DataType::array_of(BaseType::Text);
}

/// The OID from which system relations are views. Lower OIDs are PostgreSQL's catalog tables, whose columns are mostly
/// NOT NULL.
const FIRST_VIEW_OID: u32 = 10_000;

/// The rows of a system view under construction.
pub(super) struct Rows {
    columns: &'static [(&'static str, DataType)],
    template: Row,
    rows: Vec<Row>,
}

impl Rows {
    /// Creates an empty set of rows. In a view, columns that are not set are NULL. In a catalog table they are zero,
    /// false or empty, except for the types that come last in catalog tables and may be NULL there.
    pub fn new(oid: u32, columns: &'static [(&'static str, DataType)]) -> Self {
        let empty = |(_, data_type): &(&str, DataType)| match data_type.base {
            _ if oid >= FIRST_VIEW_OID || data_type.array => Datum::Null,
            BaseType::Bool => Datum::Bool(false),
            BaseType::Int2 => Datum::Int2(0),
            BaseType::Int4 => Datum::Int4(0),
            BaseType::Int8 => Datum::Int8(0),
            BaseType::Float4 => Datum::Float4(0.0),
            BaseType::Oid | BaseType::Regproc | BaseType::Xid => Datum::Oid(0),
            BaseType::Name | BaseType::InternalChar => Datum::text(""),
            _ => Datum::Null,
        };
        Self { columns, template: columns.iter().map(empty).collect(), rows: Vec::new() }
    }

    /// Adds a row; see [`row!`]. The values are taken out of a slice, so that this is not compiled again for each number of columns.
    pub fn add(&mut self, values: &mut [(&'static str, Datum)]) {
        let mut row = self.template.clone();
        let mut at = 0;
        for (name, value) in values {
            // Values mostly come in the columns' order.
            let found = (at..self.columns.len()).chain(0..at).find(|at| self.columns[*at].0 == *name);
            at = found.unwrap_or_else(|| panic!("there is no column {name}"));
            std::mem::swap(&mut row[at], value);
        }
        self.rows.push(row);
    }

    /// Adds rows that have all columns, in order.
    pub fn extend(&mut self, rows: Vec<Row>) {
        assert!(rows.iter().all(|row| row.len() == self.columns.len()), "a row has other columns than its view");
        self.rows.extend(rows);
    }

    /// Sets the counters of the last row that have no value to 0, as PostgreSQL shows those that it does not track.
    pub fn zero_counters(&mut self, except: &[&str]) {
        let values = self.rows.last_mut().expect("a row has been added").iter_mut().zip(self.columns);
        for (value, (_, data_type)) in values.filter(|(value, (name, _))| value.is_null() && !except.contains(name)) {
            match data_type.base {
                BaseType::Int8 => *value = Datum::Int8(0),
                BaseType::Float8 => *value = Datum::Float8(0.0),
                _ => {}
            }
        }
    }

    /// Whether the view has this column.
    pub fn has(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column.0 == name)
    }

    /// Sets a column of the row added last.
    pub fn amend(&mut self, name: &str, value: Datum) {
        let at = self.columns.iter().position(|column| column.0 == name);
        let at = at.unwrap_or_else(|| panic!("there is no column {name}"));
        self.rows.last_mut().expect("a row has been added")[at] = value;
    }

    pub fn finish(self) -> Vec<Row> {
        self.rows
    }
}

/// Adds a row: `row!(rows, relname: name, relnatts: 3i16)`.
macro_rules! row {
    ($rows:expr, $($column:ident: $value:expr),* $(,)?) => {
        $rows.add(&mut [$((stringify!($column), crate::system::rows::ToDatum::to_datum($value))),*])
    };
}

/// Declares system views: `oid name = function { column: TYPE, … }`.
macro_rules! system_views {
    ($schema:literal $($oid:literal $name:ident = $fill:path { $($column:ident: $type:ident),* $(,)? })*) => {
        pub(crate) static VIEWS: &[crate::system::SystemView] = &[$({
            const COLUMNS: &[(&str, alluvium_types::DataType)] =
                &[$((stringify!($column), crate::system::rows::column::$type)),*];
            crate::system::SystemView {
                oid: $oid,
                schema: $schema,
                name: stringify!($name),
                columns: COLUMNS,
                rows: |context| {
                    let mut rows = crate::system::rows::Rows::new($oid, COLUMNS);
                    $fill(context, &mut rows)?;
                    Ok(rows.finish())
                },
            }
        }),*];
    };
}

pub(super) use row;
pub(super) use system_views;

/// Conversion of a Rust value to a column value of a system view.
pub(super) trait ToDatum {
    fn to_datum(self) -> Datum;
}

impl ToDatum for Datum {
    fn to_datum(self) -> Datum {
        self
    }
}

impl ToDatum for &str {
    fn to_datum(self) -> Datum {
        Datum::text(self)
    }
}

macro_rules! to_datum {
    ($($type:ty => $make:expr),* $(,)?) => {
        $(impl ToDatum for $type {
            fn to_datum(self) -> Datum {
                $make(self)
            }
        })*
    };
}

to_datum! {
    String => |text: String| Datum::Text(text.into()),
    &String => |text: &String| Datum::text(text),
    bool => Datum::Bool,
    i16 => Datum::Int2,
    i32 => Datum::Int4,
    i64 => Datum::Int8,
    f32 => Datum::Float4,
    f64 => Datum::Float8,
    u32 => Datum::Oid,
}

impl<T: ToDatum> ToDatum for Option<T> {
    fn to_datum(self) -> Datum {
        self.map_or(Datum::Null, ToDatum::to_datum)
    }
}

/// An array of one dimension; the vectors of the catalog begin at 0.
fn array(element: DataType, lower_bound: i32, elements: Vec<Datum>) -> Datum {
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as u32, lower_bound)] };
    Array::unchecked(element, dimensions, elements)
}

/// Builds a value of the type `text[]`.
pub(super) fn text_array<T: AsRef<str>>(items: impl IntoIterator<Item = T>) -> Datum {
    array(DataType::TEXT, 1, items.into_iter().map(Datum::text).collect())
}

/// Builds a value of the type `name[]`.
pub(super) fn name_array(items: Vec<String>) -> Datum {
    array(DataType::NAME, 1, items.into_iter().map(Datum::text).collect())
}

/// Builds a value of the type `"char"[]`.
pub(super) fn char_array<'a>(items: impl IntoIterator<Item = &'a str>) -> Datum {
    array(DataType::INTERNAL_CHAR, 1, items.into_iter().map(Datum::text).collect())
}

/// Builds a value of the type `oid[]`.
pub(super) fn oid_array(items: impl IntoIterator<Item = u32>) -> Datum {
    array(DataType::OID, 1, items.into_iter().map(Datum::Oid).collect())
}

/// Builds a value of the type `regtype[]`.
pub(super) fn regtype_array(items: impl IntoIterator<Item = u32>) -> Datum {
    array(DataType::REGTYPE, 1, items.into_iter().map(Datum::Oid).collect())
}

/// Builds a value of the type `int2[]`.
pub(super) fn int2_array(items: impl IntoIterator<Item = i16>) -> Datum {
    array(DataType::INT2, 1, items.into_iter().map(Datum::Int2).collect())
}

/// Builds a value of the type `float4[]`.
pub(super) fn float4_array(items: impl IntoIterator<Item = f32>) -> Datum {
    array(DataType::FLOAT4, 1, items.into_iter().map(Datum::Float4).collect())
}

/// Builds a value of the type `int2vector`.
pub(super) fn int2_vector(items: impl IntoIterator<Item = i16>) -> Datum {
    array(DataType::INT2, 0, items.into_iter().map(Datum::Int2).collect())
}

/// Builds a value of the type `oidvector`.
pub(super) fn oid_vector(items: impl IntoIterator<Item = u32>) -> Datum {
    array(DataType::OID, 0, items.into_iter().map(Datum::Oid).collect())
}

/// Converts privileges to an array value. Default privileges are shown as NULL.
pub(super) fn acl_items(items: Option<Vec<String>>) -> Datum {
    items.map_or(Datum::Null, |items| text_array(&items))
}

/// Converts a list to a `text[]`, or to NULL if the list is empty.
pub(crate) fn text_array_or_null<T: AsRef<str>>(items: &[T]) -> Datum {
    if items.is_empty() { Datum::Null } else { text_array(items) }
}
