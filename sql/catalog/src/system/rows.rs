//! The registration of the producers of system views, and the construction of their rows by column name.

use alluvium_types::{Array, BaseType, DataType, Datum, Row};

use super::SystemView;

/// The namespace of the producers. [`system_views!`] gives it one function for each relation, under the relation's name.
pub(super) struct Producers;

/// The rows of a system view under construction.
pub(super) struct Rows {
    columns: &'static [(&'static str, DataType)],
    template: Row,
    rows: Vec<Row>,
}

impl Rows {
    /// Creates an empty set of rows. A column that is not set is NULL. If it is NOT NULL or described as `zero`, it is
    /// zero, false or empty instead.
    pub fn new(view: &SystemView) -> Self {
        let columns = view.columns;
        let empty = |((_, data_type), is_zero): (&(&str, DataType), &bool)| match data_type.base {
            _ if !is_zero || data_type.array => Datum::Null,
            BaseType::Bool => Datum::Bool(false),
            BaseType::Int2 => Datum::Int2(0),
            BaseType::Int4 => Datum::Int4(0),
            BaseType::Int8 => Datum::Int8(0),
            BaseType::Float4 => Datum::Float4(0.0),
            BaseType::Float8 => Datum::Float8(0.0),
            BaseType::Oid | BaseType::Regproc | BaseType::Xid => Datum::Oid(0),
            BaseType::Name | BaseType::InternalChar => Datum::text(""),
            _ => Datum::Null,
        };
        Self { columns, template: columns.iter().zip(view.defaults_to_zero).map(empty).collect(), rows: Vec::new() }
    }

    /// Adds a row; see [`row!`]. The values are taken out of a slice, so that this is not compiled again for each number of columns.
    pub fn add(&mut self, values: &mut [(&'static str, Datum)]) {
        let mut row = self.template.clone();
        let mut at = 0;
        for (name, value) in values {
            // Values mostly come in the columns' order.
            let found = (at..self.columns.len()).chain(0..at).find(|at| self.columns[*at].0 == *name);
            at = found.unwrap_or_else(|| panic!("there is no column {name}"));
            row[at] = fitted(std::mem::take(value), self.columns[at].1);
        }
        self.rows.push(row);
    }

    /// Adds rows that have all columns, in order.
    pub fn extend(&mut self, rows: Vec<Row>) {
        assert!(rows.iter().all(|row| row.len() == self.columns.len()), "a row has other columns than its view");
        self.rows.extend(rows);
    }

    /// Whether the view has this column.
    pub fn has(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column.0 == name)
    }

    /// Sets a column of the row added last.
    pub fn amend(&mut self, name: &str, value: Datum) {
        let at = self.columns.iter().position(|column| column.0 == name);
        let at = at.unwrap_or_else(|| panic!("there is no column {name}"));
        self.rows.last_mut().expect("a row has been added")[at] = fitted(value, self.columns[at].1);
    }

    pub fn finish(self) -> Vec<Row> {
        self.rows
    }
}

/// Narrows an `integer` for a column of the type `smallint`. A count beyond that type's range is shown as its maximum.
fn fitted(value: Datum, data_type: DataType) -> Datum {
    match value {
        Datum::Int4(number) if data_type.base == BaseType::Int2 => {
            Datum::Int2(i16::try_from(number).unwrap_or(i16::MAX))
        }
        other => other,
    }
}

/// Adds a row: `row!(rows, relname: name, relnatts: 3i16)`.
macro_rules! row {
    ($rows:expr, $($column:ident: $value:expr),* $(,)?) => {
        $rows.add(&mut [$((stringify!($column), crate::system::rows::ToDatum::to_datum($value))),*])
    };
}

/// Registers producers: `relation = function`, or only `relation` if the function has the same name. The compiler
/// reports a producer as unused if its relation is not in the description, or is described as empty.
macro_rules! system_views {
    (@producer $name:ident) => { $name };
    (@producer $name:ident $producer:ident) => { $producer };
    ($($name:ident $(= $producer:ident)?),* $(,)?) => {
        impl crate::system::rows::Producers {
            $(pub(in crate::system) fn $name(
                context: &crate::system::SystemContext<'_>,
                rows: &mut crate::system::rows::Rows,
            ) -> alluvium_base::error::Result<()> {
                system_views!(@producer $name $($producer)?)(context, rows)
            })*
        }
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
    match items {
        None => Datum::Null,
        // As in PostgreSQL, an empty list has a dimension of length 0. psql tells it from the default privileges by that.
        Some(items) if items.is_empty() => Array::unchecked(DataType::TEXT, vec![(0, 1)], Vec::new()),
        Some(items) => text_array(&items),
    }
}

/// Converts a list to a `text[]`, or to NULL if the list is empty.
pub(crate) fn text_array_or_null<T: AsRef<str>>(items: &[T]) -> Datum {
    if items.is_empty() { Datum::Null } else { text_array(items) }
}
