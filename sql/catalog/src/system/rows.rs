//! The registration of the producers of system views, and the construction of their rows by column name.
//!
//! A row is built one column at a time, and only the columns that the scan reads are computed. If a value fails the scan's
//! [`ColumnFilter`], the row is left out, and its further columns are not computed either.
//! So a producer names the columns that identify an object first, and computes costly values inside [`row!`].

use alluvium_base::error::{Result, SqlError};
use alluvium_types::{Array, BaseType, DataType, Datum, Row};

use super::SystemView;

/// The namespace of the producers. [`system_views!`] gives it one function for each relation, under the relation's name.
pub(super) struct Producers;

/// The conditions of a scan that read one column each. The scan must still test them on the rows that it gets.
#[derive(Clone, Copy)]
pub struct ColumnFilter<'f> {
    /// For each column of the scan, whether it has conditions.
    pub is_tested: &'f [bool],
    /// Returns false if no row passes that has this value in the column at this position.
    pub admits: &'f dyn Fn(usize, &Datum) -> Result<bool>,
}

/// The rows of a system view under construction.
pub(super) struct Rows<'f> {
    view_columns: &'static [(&'static str, DataType)],
    /// The positions in the view of the columns that are read. All other positions here are places in this list.
    read: &'f [usize],
    /// For each use of [`row!`] so far, its list of names, and the start of their places in `places`.
    lists: Vec<(&'static [&'static str], usize)>,
    /// The place of each listed column, if it is read.
    places: Vec<Option<usize>>,
    /// The entry of `places` for the next column of the row that is being built.
    next: usize,
    template: Row,
    rows: Vec<Row>,
    filter: Option<ColumnFilter<'f>>,
    /// The values of the row that is being built, with their positions.
    pending: Vec<(usize, Datum)>,
    /// The column because of which the last row was left out.
    rejected_by: Option<usize>,
    /// Whether a row was left out because of a value that was [amended](Self::amend) afterwards.
    may_lack_rows: bool,
    /// The first error of the filter.
    error: Option<SqlError>,
}

impl<'f> Rows<'f> {
    /// Creates an empty set of rows. A column that is not set is NULL. If it is NOT NULL or described as `zero`, it is
    /// zero, false or empty instead.
    pub fn new(view: &SystemView, read: &'f [usize], filter: Option<ColumnFilter<'f>>) -> Self {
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
        let template = read.iter().map(|at| empty((&view.columns[*at], &view.defaults_to_zero[*at]))).collect();
        Self {
            view_columns: view.columns,
            read,
            lists: Vec::new(),
            places: Vec::new(),
            next: 0,
            template,
            rows: Vec::new(),
            filter,
            pending: Vec::new(),
            rejected_by: None,
            may_lack_rows: false,
            error: None,
        }
    }

    /// Returns the place of a column, or `None` if it is not read.
    fn place(&self, name: &str) -> Option<usize> {
        debug_assert!(self.has(name), "there is no column {name}");
        self.read.iter().position(|at| self.view_columns[*at].0 == name)
    }

    fn fitted(&self, place: usize, value: Datum) -> Datum {
        fitted(value, self.view_columns[self.read[place]].1)
    }

    /// Returns whether the scan reads a column. A producer asks before it computes a costly value to [amend](Self::amend) a row with.
    pub fn reads(&self, name: &str) -> bool {
        self.place(name).is_some()
    }

    fn passes(&mut self, at: usize, value: &Datum) -> bool {
        let Some(filter) = self.filter.filter(|filter| filter.is_tested[at]) else { return true };
        self.error.is_none()
            && (filter.admits)(at, value).unwrap_or_else(|error| {
                self.error = Some(error);
                false
            })
    }

    /// Returns false if the scan wants no row with this value. A producer asks before it does work for several rows.
    pub fn admits(&mut self, name: &str, value: impl ToDatum) -> bool {
        self.filter.is_none() || self.place(name).is_none_or(|at| self.passes(at, &value.to_datum()))
    }

    /// Begins a row that has these columns; see [`row!`]. Each list is resolved once.
    pub fn begin_row(&mut self, names: &'static [&'static str]) {
        self.next = match self.lists.iter().find(|(known, _)| std::ptr::eq(*known, names)) {
            Some((_, start)) => *start,
            None => {
                let start = self.places.len();
                let places: Vec<_> = names.iter().map(|name| self.place(name)).collect();
                self.places.extend(places);
                self.lists.push((names, start));
                start
            }
        };
    }

    /// Moves to the next column of the row, and returns whether the scan does without it.
    #[inline]
    pub fn skips_next(&mut self) -> bool {
        self.next += 1;
        self.places[self.next - 1].is_none()
    }

    /// Sets the column that was not skipped. Returns false if the row is left out.
    pub fn set(&mut self, value: Datum) -> bool {
        let at = self.places[self.next - 1].expect("the column is read");
        let value = self.fitted(at, value);
        if !self.passes(at, &value) {
            self.pending.clear();
            self.rejected_by = Some(at);
            return false;
        }
        self.pending.push((at, value));
        true
    }

    /// Adds the row whose columns have been [set](Self::set).
    pub fn end_row(&mut self) {
        let mut row = self.template.clone();
        for (at, value) in self.pending.drain(..) {
            row[at] = value;
        }
        self.rejected_by = None;
        self.rows.push(row);
    }

    /// Adds rows that have all columns, in order.
    pub fn extend(&mut self, rows: Vec<Row>) {
        assert!(rows.iter().all(|row| row.len() == self.view_columns.len()), "a row has other columns than its view");
        self.rows.extend(rows.into_iter().map(|row| SystemView::narrowed(row, self.read)));
    }

    /// Whether the view has this column.
    pub fn has(&self, name: &str) -> bool {
        self.view_columns.iter().any(|column| column.0 == name)
    }

    /// Sets a column of the last row, unless that row was left out.
    pub fn amend(&mut self, name: &str, value: Datum) {
        let Some(at) = self.place(name) else { return };
        let value = self.fitted(at, value);
        match self.rejected_by {
            Some(rejecting) => self.may_lack_rows |= rejecting == at && self.passes(at, &value),
            None => self.rows.last_mut().expect("a row has been added")[at] = value,
        }
    }

    /// Returns whether the rows must be computed again without the filter, because it has rejected a provisional value.
    pub fn may_lack_rows(&self) -> bool {
        self.may_lack_rows && self.error.is_none()
    }

    /// Returns the rows, or the error of the filter.
    pub fn finish(self) -> Result<Vec<Row>> {
        self.error.map_or(Ok(self.rows), Err)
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

/// Adds a row: `row!(rows, relname: name, relnatts: 3i16)`. A value is evaluated only if it is read, and none before it has failed the filter.
macro_rules! row {
    ($rows:expr, $($column:ident: $value:expr),* $(,)?) => {{
        static NAMES: &[&str] = &[$(stringify!($column)),*];
        $rows.begin_row(NAMES);
        if $(($rows.skips_next() || $rows.set(crate::system::rows::ToDatum::to_datum($value))))&&* {
            $rows.end_row();
        }
    }};
}

/// Registers producers: `relation = function`, or only `relation` if the function has the same name. The compiler
/// reports a producer as unused if its relation is not in the description, or is described as empty.
macro_rules! system_views {
    (@producer $name:ident) => { $name };
    (@producer $name:ident $producer:expr) => { $producer };
    ($($name:ident $(= $producer:expr)?),* $(,)?) => {
        impl crate::system::rows::Producers {
            $(pub(in crate::system) fn $name(
                context: &crate::system::SystemContext<'_>,
                rows: &mut crate::system::rows::Rows<'_>,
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
