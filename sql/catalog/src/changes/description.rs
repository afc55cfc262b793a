//! [`Description`]: the definition of a table at the time of a change. It is stored as JSON.

use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::FeedDescription;
use alluvium_types::codec::Shape;
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, EnumLabel, TypeLookup};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::codec::damaged;
use crate::persistence::object::Object;
use crate::{Catalog, CustomType, CustomTypeKind, Oid, PublishedActions, ReplicaIdentity};

/// The definition of a table at the time of a change, stored as JSON. Two descriptions of a table are equal unless DDL
/// has changed something that they hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    pub table: TableDescription,
    /// The table's partitioned ancestors, nearest first, up to the highest ancestor whose name a publication uses.
    pub ancestors: Vec<AncestorDescription>,
    pub publications: Vec<Publishing>,
}

/// The names and columns of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableDescription {
    pub oid: Oid,
    pub schema: String,
    pub name: String,
    pub identity: ReplicaIdentity,
    /// The table's columns, without the dropped ones.
    pub columns: Vec<ColumnDescription>,
}

/// A partitioned table that is an ancestor of the changed table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AncestorDescription {
    pub table: TableDescription,
    /// For each column of the ancestor, its position in the partition's description.
    pub positions: Vec<usize>,
}

/// The way in which one publication covers the table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publishing {
    pub oid: Oid,
    pub name: String,
    pub actions: PublishedActions,
    /// The level of the table under whose name changes are published: 0 for the table itself, 1 for its parent, and so
    /// on. See [`Description::at_level`].
    pub level: usize,
    /// The published columns, as [`ColumnDescription::number`]s of the table at `level`. `None` stands for all columns
    /// that are not generated.
    pub columns: Option<Vec<u16>>,
    pub has_filter: bool,
}

/// A column with its type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnDescription {
    pub name: String,
    /// `attnum`
    pub number: u16,
    pub data_type: DataType,
    /// `format_type(atttypid, NULL)` under the search path `public`.
    pub type_name: String,
    /// The schema and `typname` of the column's base type, for the Type message of pgoutput. `None` if the type is in
    /// `pg_catalog`.
    pub base_type: Option<(String, String)>,
    /// Whether the column belongs to the replica identity. Under FULL, all columns do.
    pub is_identity: bool,
    pub is_primary_key: bool,
    pub is_generated: bool,
    /// Whether the column is a virtual generated column, whose values no output plugin sends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_virtual: bool,
    pub not_null: bool,
    /// The text of the column's default.
    pub default: Option<String>,
    pub(super) shape: Option<Shape>,
    pub(super) enums: Enums,
}

/// The enum types that occur in the values of a column.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Enums {
    pub(super) labels: Vec<(Oid, Vec<EnumLabel>)>,
    /// A catalog that contains only these enum types.
    #[serde(skip)]
    pub(super) catalog: OnceLock<Arc<Catalog>>,
}

impl PartialEq for Enums {
    fn eq(&self, other: &Self) -> bool {
        self.labels == other.labels
    }
}

impl Eq for Enums {}

impl Enums {
    /// Calls `work` with a context that finds the labels of these enum types.
    fn in_context<T>(&self, eval: &EvalContext, work: impl FnOnce(&EvalContext) -> T) -> T {
        if self.labels.is_empty() {
            return work(eval);
        }
        let catalog = self.catalog.get_or_init(|| {
            let mut catalog = Catalog::default();
            for (oid, labels) in &self.labels {
                let name = oid.to_string();
                let kind = CustomTypeKind::Enum(labels.clone());
                let privileges = Vec::new();
                catalog.insert(Object::Type(CustomType { oid: *oid, schema: 0, name, owner: 0, kind, privileges }));
            }
            Arc::new(catalog)
        });
        let types: Arc<dyn TypeLookup> = catalog.clone();
        work(&eval.with_types(types))
    }
}

impl ColumnDescription {
    /// Returns the value that a consumer gets for this column, which is NULL if the column is virtual.
    pub fn shown<'a>(&self, value: &'a super::Value) -> &'a super::Value {
        if self.is_virtual { &super::Value::Null } else { value }
    }

    /// Returns the value of `atttypid`.
    pub fn type_oid(&self) -> Oid {
        self.data_type.declared_oid()
    }

    /// Returns the value of `atttypmod`.
    pub fn type_modifier(&self) -> i32 {
        if self.data_type.has_domain() { -1 } else { self.data_type.modifier }
    }

    /// Returns the value of `format_type(atttypid, atttypmod)`.
    pub fn full_type_name(&self) -> String {
        if self.base_type.is_some() { self.type_name.clone() } else { self.data_type.builtin_full_name() }
    }

    /// Appends the text of a value. `eval` gives the settings, and the present names for `regclass` and similar types.
    pub fn text(&self, value: &Datum, eval: &EvalContext, out: &mut String) -> Result<()> {
        self.enums.in_context(eval, |eval| alluvium_types::text::format(value, self.data_type, eval, out))
    }

    /// Appends the binary form of a value.
    pub fn binary(&self, value: &Datum, eval: &EvalContext, out: &mut Vec<u8>) -> Result<()> {
        self.enums.in_context(eval, |eval| alluvium_types::binary::encode(value, self.data_type, eval, out))
    }
}

impl Description {
    /// The table itself at level 0, its parent at level 1, and so on up to the highest [`Publishing::level`].
    pub fn at_level(&self, level: usize) -> &TableDescription {
        level.checked_sub(1).map_or(&self.table, |above| &self.ancestors[above].table)
    }

    /// Encodes the table description for storage in the change feed.
    pub fn encode(&self) -> Result<FeedDescription> {
        let bytes = serde_json::to_vec(self).map_err(|error| SqlError::internal(error.to_string()))?;
        let hash = Sha256::digest(&bytes).iter().take(16).fold(0u128, |hash, byte| (hash << 8) | u128::from(*byte));
        Ok(FeedDescription { hash, bytes: bytes.into() })
    }

    /// Decodes the output of [`Description::encode`]. Fails with XX001 for any other bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let read: Self = serde_json::from_slice(bytes).map_err(damaged)?;
        let fits = |above: &AncestorDescription| {
            above.positions.len() == above.table.columns.len()
                && above.positions.iter().all(|position| *position < read.table.columns.len())
        };
        let is_sound =
            read.ancestors.iter().all(fits) && read.publications.iter().all(|by| by.level <= read.ancestors.len());
        if is_sound { Ok(read) } else { Err(damaged("a partition does not match its ancestors")) }
    }
}
