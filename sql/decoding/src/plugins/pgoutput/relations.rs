//! The Relation and Type messages of `pgoutput`. They precede the first change of a table, and the first after its definition changed.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::changes::{ColumnDescription, Description, Route, TableDescription};
use alluvium_catalog::{Oid, ReplicaIdentity};
use alluvium_types::text::encoding::Encoding;
use hashbrown::HashMap;

use super::encoded;
use crate::plugins::{Context, Requested};
use crate::protocol::{self, Column, Message, Relation};

/// The maximum total number of table columns that one stream caches. Above this limit, every table is announced again.
const MAX_COLUMNS: usize = 50_000;

/// A table that the consumer's publications cover.
pub(super) struct Published {
    pub route: Route,
    /// The definition of the table under whose name the changes are sent, followed by that of the table itself if it is
    /// a different table.
    definitions: Vec<Definition>,
}

#[derive(Clone, PartialEq, Eq)]
struct Definition {
    oid: Oid,
    /// Type messages, and a Relation message.
    messages: Arc<[Vec<u8>]>,
}

/// The tables that a replication stream has encountered so far.
#[derive(Default)]
pub(super) struct Relations {
    known: HashMap<Oid, (Arc<Description>, Option<Arc<Published>>)>,
    /// The table definitions already sent to the replication client. Several partitions share the definition of their
    /// root table.
    announced: HashMap<Oid, Definition>,
    columns: usize,
}

impl Relations {
    /// Returns the published table for `description`, or `None` if none of the publications covers it.
    pub fn find(
        &mut self,
        description: &Arc<Description>,
        publications: &[Requested],
        encoding: Encoding,
    ) -> Result<Option<Arc<Published>>> {
        if let Some((known, published)) = self.known.get_mut(&description.table.oid)
            && (Arc::ptr_eq(known, description) || **known == **description)
        {
            *known = Arc::clone(description);
            return Ok(published.clone());
        }
        if self.columns >= MAX_COLUMNS {
            *self = Self::default();
        }
        self.columns += description.table.columns.len().max(1);
        let names: Vec<String> = publications.iter().filter_map(|requested| requested.name_in(description)).collect();
        let published = Route::new(description, &names)?.map(|route| -> Result<_> {
            let (in_target, mut in_table): (Vec<usize>, Vec<usize>) = route.columns.iter().copied().unzip();
            let mut definitions = vec![Definition::new(description.at_level(route.level), &in_target, encoding)?];
            if route.level > 0 {
                in_table.sort_unstable();
                definitions.push(Definition::new(&description.table, &in_table, encoding)?);
            }
            Ok(Arc::new(Published { route, definitions }))
        });
        let published = published.transpose()?;
        // Some consumers take the message as the signal to read defaults and constraints from the catalog again.
        self.announced.remove(&description.table.oid);
        self.known.insert(description.table.oid, (Arc::clone(description), published.clone()));
        Ok(published)
    }

    /// Sends a table's definitions, unless the consumer has them.
    pub fn announce(&mut self, table: &Published, context: &mut Context<'_>) -> Result<()> {
        if table.definitions.iter().all(|definition| self.announced.get(&definition.oid) == Some(definition)) {
            return Ok(());
        }
        for definition in &table.definitions {
            definition.messages.iter().try_for_each(|message| context.prepare(message))?;
            self.announced.insert(definition.oid, definition.clone());
        }
        Ok(())
    }
}

impl Definition {
    /// Builds the messages that describe a table. Fails with 22P05 if the encoding cannot represent a name by which the
    /// consumer finds the table or a column.
    fn new(table: &TableDescription, positions: &[usize], encoding: Encoding) -> Result<Self> {
        let described = || positions.iter().map(|at| &table.columns[*at]);
        let identity = match table.identity {
            ReplicaIdentity::Default => protocol::ReplicaIdentity::Default,
            ReplicaIdentity::Full => protocol::ReplicaIdentity::Full,
            ReplicaIdentity::Nothing => protocol::ReplicaIdentity::Nothing,
            ReplicaIdentity::Index(_) => protocol::ReplicaIdentity::Index,
        };
        let columns = described().map(|column| Column {
            is_key: column.is_identity,
            name: &column.name,
            type_oid: column.type_oid(),
            type_modifier: column.type_modifier(),
        });
        let schema = table.schema.as_str();
        let name = table.name.as_str();
        for name in [schema, name].into_iter().chain(described().map(|column| column.name.as_str())) {
            encoding.encode(name)?;
        }
        let relation = Relation { oid: table.oid, schema, name, identity, columns: columns.collect() };
        let messages = described().filter_map(type_message).chain([Message::Relation(relation)]);
        Ok(Self { oid: table.oid, messages: messages.map(|message| encoded(encoding, &message)).collect() })
    }
}

fn type_message(column: &ColumnDescription) -> Option<Message<'_>> {
    let (schema, name) = column.base_type.as_ref()?;
    let schema = if schema == "pg_catalog" { "" } else { schema.as_str() };
    Some(Message::Type { oid: column.type_oid(), schema, name })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remembered_tables_are_bounded() {
        let mut relations = Relations::default();
        for oid in 0..=MAX_COLUMNS as Oid {
            let schema = String::new();
            let name = String::new();
            let identity = ReplicaIdentity::Default;
            let table = TableDescription { oid, schema, name, identity, columns: Vec::new() };
            let description = Description { table, ancestors: Vec::new(), publications: Vec::new() };
            assert!(relations.find(&Arc::new(description), &[], Encoding::default()).unwrap().is_none());
        }
        assert_eq!(relations.known.len(), 1);
    }
}
