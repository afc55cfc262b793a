//! The tables and sequences of a side, from its catalogs.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::Result;
use alluvium_protocol::client::Row;
use postgres_protocol::escape::escape_identifier;

use crate::failure;
use crate::server::Server;

/// Extends `query` with the relation `relations`, which lists the application's tables and sequences.
pub(crate) fn with_relations(query: &str) -> String {
    format!("WITH relations AS ({}) {query}", include_str!("sql/relations.sql"))
}

#[derive(PartialEq, Eq)]
pub(crate) struct Column {
    type_name: String,
    pub is_generated: bool,
    /// Whether the column is part of the primary key.
    pub is_key: bool,
}

#[derive(PartialEq, Eq)]
pub(crate) struct Relation {
    /// The relation's `relkind`.
    kind: char,
    /// The tables that also show this relation's rows, because it is their partition or child.
    parents: BTreeSet<String>,
    /// The columns by their quoted names. Their order in the table may differ between the sides.
    columns: BTreeMap<String, Column>,
}

impl Relation {
    /// Returns the columns that `includes` accepts, as an SQL list.
    pub fn list(&self, includes: impl Fn(&Column) -> bool) -> String {
        let chosen = self.columns.iter().filter(|(_, column)| includes(column));
        chosen.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ")
    }

    /// The number of columns that are not generated.
    pub fn stored_width(&self) -> usize {
        self.columns.values().filter(|column| !column.is_generated).count()
    }

    /// A list in SQL with an entry for the name and the type of each column that is not generated.
    pub fn list_stored(&self, entry: impl Fn(&str, &str) -> String) -> String {
        let stored = self.columns.iter().filter(|(_, column)| !column.is_generated);
        stored.map(|(name, column)| entry(name, &column.type_name)).collect::<Vec<_>>().join(", ")
    }
}

/// The relations by their quoted names.
#[derive(PartialEq, Eq)]
pub(crate) struct Layout(BTreeMap<String, Relation>);

impl Layout {
    pub fn read(server: &mut Server, left_out: &BTreeSet<String>) -> Result<Self> {
        let query = with_relations(
            "SELECT r.name, r.relkind, a.attname, format_type(a.atttypid, a.atttypmod), a.attgenerated <> '', a.attnum = ANY (i.indkey)
             FROM relations r
             LEFT JOIN pg_attribute a ON a.attrelid = r.oid AND a.attnum > 0 AND NOT a.attisdropped AND r.relkind <> 'S'
             LEFT JOIN pg_index i ON i.indrelid = r.oid AND i.indisprimary",
        );
        let mut relations = BTreeMap::<String, Relation>::new();
        for row in server.rows(&query)? {
            let relation = relations.entry(row.parse(0)?).or_insert(Relation {
                kind: row.parse(1)?,
                parents: BTreeSet::new(),
                columns: BTreeMap::new(),
            });
            if let Some(name) = row.optional(2)? {
                let is_generated = row.text(4)? == "t";
                let is_key = row.optional(5)? == Some("t");
                relation
                    .columns
                    .insert(escape_identifier(name), Column { type_name: row.parse(3)?, is_generated, is_key });
            }
        }
        let links = "SELECT c.name, p.name FROM pg_inherits JOIN relations c ON c.oid = inhrelid JOIN relations p ON p.oid = inhparent";
        for row in server.rows(&with_relations(links))? {
            if let Some(child) = relations.get_mut(row.text(0)?)
                && !left_out.contains(row.text(1)?)
            {
                child.parents.insert(row.parse(1)?);
            }
        }
        relations.retain(|name, _| !left_out.contains(name));
        Ok(Self(relations))
    }

    /// The layout of `from`, after a check that `to` has each of its relations in the same form.
    pub fn shared(from: &mut Server, to: &mut Server, left_out: &BTreeSet<String>) -> Result<Self> {
        let layout = Self::read(from, left_out)?;
        let other = Self::read(to, left_out)?;
        let unequal = layout.0.iter().filter(|(name, relation)| other.0.get(*name) != Some(*relation));
        let names = unequal.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
        if names.is_empty() {
            return Ok(layout);
        }
        Err(failure(format!(
            "these are missing at the {}, or have other columns, keys or parents there: {names}",
            to.side
        )))
    }

    /// The tables that hold rows, which partitioned ones do not.
    pub fn tables(&self) -> impl Iterator<Item = (&String, &Relation)> {
        self.0.iter().filter(|(_, relation)| relation.kind == 'r')
    }

    pub fn sequences(&self) -> Vec<&str> {
        self.0.iter().filter(|(_, relation)| relation.kind == 'S').map(|(name, _)| name.as_str()).collect()
    }
}

/// The properties of a table of the source that decide how its rows can be moved.
pub(crate) struct SourceTable {
    pub name: String,
    /// The reason why the table's changes cannot be streamed under any replica identity that the import could give it.
    pub obstacle: Option<String>,
    /// `Some` if the table has no replica identity. The value says whether its REPLICA IDENTITY setting is DEFAULT.
    pub missing_identity: Option<bool>,
    /// Whether a foreign key of a logged table refers to this table.
    pub is_referenced: bool,
    pub estimated_rows: u64,
    pub bytes: u64,
}

impl SourceTable {
    /// Returns whether the table's changes can be streamed, once it has its replica identity.
    pub fn is_streamed(&self) -> bool {
        self.obstacle.is_none() && self.missing_identity.is_none()
    }

    pub fn read(source: &mut Server) -> Result<Vec<Self>> {
        let table = |row: &Row| {
            Ok(Self {
                name: row.parse(0)?,
                obstacle: row.optional(1)?.map(str::to_owned),
                missing_identity: row.optional(2)?.map(|setting| setting == "DEFAULT"),
                is_referenced: row.text(3)? == "t",
                estimated_rows: row.parse(4)?,
                bytes: row.parse(5)?,
            })
        };
        source.rows(&with_relations(include_str!("sql/tables.sql")))?.iter().map(table).collect()
    }
}
