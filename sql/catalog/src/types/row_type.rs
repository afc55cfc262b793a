//! Named row types: composite types, and the rows of tables and views.
//!
//! Each is defined by one *object*, the composite type or the relation. Its attributes keep their positions when others are
//! dropped, while a value in memory has only those that are not dropped.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::codec::{Shape, ShapedField};
use alluvium_types::{BaseType, DataType, RowType};
use serde::{Deserialize, Serialize};

use crate::{Catalog, CustomType, CustomTypeKind, Oid, Table, system};

/// Deepest nesting of row types in a column. It keeps the column's catalog row within the JSON parser's depth limit.
const MAX_NESTING: usize = 24;
/// The maximum number of attributes in a column's type, counting all nesting levels.
const MAX_NESTED_ATTRIBUTES: usize = 20_000;

/// Definition of a composite type.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Composite {
    /// `pg_type.typrelid`: OID of the composite type's row in `pg_class`.
    pub relation: Oid,
    /// All attributes by position, dropped ones included.
    pub attributes: Vec<Attribute>,
}

/// An attribute of a row type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribute {
    pub name: String,
    /// Type with modifier.
    pub data_type: DataType,
    /// COLLATE, where it is not the type's own collation.
    pub collation: Option<Oid>,
    /// Whether the attribute has been dropped. It then only occupies its position.
    pub dropped: bool,
}

impl Composite {
    /// The attributes that are not dropped, with their positions.
    pub fn live_attributes(&self) -> impl Iterator<Item = (usize, &Attribute)> {
        self.attributes.iter().enumerate().filter(|(_, attribute)| !attribute.dropped)
    }

    /// Returns the position of the attribute with this name.
    pub fn attribute(&self, name: &str) -> Option<usize> {
        self.live_attributes().find(|(_, attribute)| attribute.name == name).map(|(position, _)| position)
    }
}

impl Table {
    /// Returns the table's row type.
    pub fn row_type(&self) -> Arc<RowType> {
        let columns = self.live_columns().map(|(_, column)| (column.name.clone(), column.data_type));
        Arc::new(RowType::new(Some(self.oid), columns.collect()))
    }
}

impl Catalog {
    /// Position, name and type of the attributes of a composite type or a relation, without dropped ones.
    pub fn attributes(&self, object: Oid) -> Option<Vec<(usize, &str, DataType)>> {
        if let Some(table) = self.table(object) {
            return Some(table.live_columns().map(|(at, column)| (at, &*column.name, column.data_type)).collect());
        }
        if let Some(view) = self.view(object) {
            return Some(view.columns.iter().enumerate().map(|(at, (name, of))| (at, &**name, *of)).collect());
        }
        if let Some(custom) = self.custom_type(object) {
            return Some(
                custom.composite()?.live_attributes().map(|(at, own)| (at, &*own.name, own.data_type)).collect(),
            );
        }
        Some(system::find_by_oid(object)?.columns.iter().enumerate().map(|(at, (name, of))| (at, *name, *of)).collect())
    }

    /// Name of the attribute at a position, unless it is dropped.
    pub fn attribute_name(&self, object: Oid, position: usize) -> Option<&str> {
        match self.table(object) {
            Some(table) => table.columns.get(position).filter(|column| !column.dropped).map(|column| &*column.name),
            None => self.attributes(object)?.into_iter().find(|(at, ..)| *at == position).map(|(_, name, _)| name),
        }
    }

    /// The fields of a named row type, or of the one that a domain or an array is over.
    pub fn row_type(&self, data_type: DataType) -> Option<Arc<RowType>> {
        let object = DataType::composite(data_type.base_oid()).defining_object()?;
        let columns = self.attributes(object)?.into_iter().map(|(_, name, of)| (name.to_owned(), of));
        Some(Arc::new(RowType::new(Some(object), columns.collect())))
    }

    /// The composite type whose row in `pg_class` has an OID.
    pub fn composite_of_relation(&self, relation: Oid) -> Option<&Arc<CustomType>> {
        let mut owners = self.owners_of(relation).filter_map(|oid| self.custom_type(oid));
        owners.find(|found| found.composite().is_some_and(|composite| composite.relation == relation))
    }

    /// Returns the user-defined types and relations that `types` are built from at any depth, including the objects
    /// that define `types` themselves.
    pub fn objects_in(&self, types: impl IntoIterator<Item = DataType>) -> Vec<Oid> {
        let mut open: Vec<Oid> = types.into_iter().filter_map(DataType::defining_object).collect();
        let mut found = Vec::new();
        let mut seen = std::collections::BTreeSet::new();
        while let Some(object) = open.pop() {
            if !seen.insert(object) {
                continue;
            }
            found.push(object);
            match self.custom_type(object).map(|custom| &custom.kind) {
                Some(CustomTypeKind::Domain(domain)) => open.extend(domain.data_type.defining_object()),
                Some(CustomTypeKind::Range(range)) => open.extend(range.subtype.defining_object()),
                Some(CustomTypeKind::Multirange(range)) => open.push(*range),
                _ => open
                    .extend(self.attributes(object).into_iter().flatten().filter_map(|(.., of)| of.defining_object())),
            }
        }
        found
    }

    /// Returns the layout information with which values of a type are stored. Returns `None` if they need none. Fails
    /// with 42704 if a part of the type has been dropped.
    pub fn shape(&self, data_type: DataType) -> Result<Option<Shape>> {
        self.nested_shape(data_type, 0, &mut 0)
    }

    fn nested_shape(&self, data_type: DataType, depth: usize, count: &mut usize) -> Result<Option<Shape>> {
        let oid = data_type.base_oid();
        let dropped = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"));
        if data_type.base.is_custom_range() {
            return Ok(Some(Shape::Range(self.range_types(oid).ok_or_else(dropped)?.subtype)));
        }
        if data_type.base != BaseType::Record || oid == 0 {
            return Ok(None);
        }
        let row_type = self.row_type(data_type).ok_or_else(dropped)?;
        *count += row_type.columns.len();
        if depth >= MAX_NESTING || *count > MAX_NESTED_ATTRIBUTES {
            let message = format!(
                "the type of a column can have at most {MAX_NESTING} levels and {MAX_NESTED_ATTRIBUTES} attributes"
            );
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let mut fields = Vec::with_capacity(row_type.columns.len());
        for (position, _, field_type) in
            row_type.relation.and_then(|object| self.attributes(object)).unwrap_or_default()
        {
            fields.push(ShapedField {
                position: position as u16,
                shape: self.nested_shape(field_type, depth + 1, count)?,
            });
        }
        Ok(Some(Shape::Row { row_type, fields }))
    }
}
