//! Publications, and the rules by which they cover tables.
//!
//! Each table or schema that a publication lists is a *member*, with a catalog row of its own. Such a row never changes, so DROP TABLE
//! needs no lock on the publication.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::stored::Definition;
use crate::temporary::is_temporary_oid;
use crate::{Catalog, Oid, ReplicaIdentity, Table};

/// A row of `pg_publication`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    /// Whether the publication is FOR ALL TABLES. It then has no members.
    pub all_tables: bool,
    pub actions: PublishedActions,
    /// The option `publish_via_partition_root`.
    pub via_root: bool,
    /// The option `publish_generated_columns = stored`. It does not apply to a table with a column list.
    pub publishes_generated: bool,
    /// Whether DDL statements are published too. Only with `all_tables`.
    pub ddl: bool,
    /// `postgres_encoding`: the encoding of a PostgreSQL database that subscribes. Rows that it could not hold are refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postgres_encoding: Option<String>,
}

/// The operations that a publication's `publish` option selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PublishedActions {
    pub insert: bool,
    pub update: bool,
    pub delete: bool,
    pub truncate: bool,
}

impl PublishedActions {
    /// All actions, which is the default for a publication without the `publish` option.
    pub const ALL: Self = Self { insert: true, update: true, delete: true, truncate: true };
}

/// A row of `pg_publication_rel` or `pg_publication_namespace`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PublicationMember {
    pub oid: Oid,
    pub publication: Oid,
    /// The table or schema.
    pub object: Oid,
    pub is_schema: bool,
    /// The column list: positions in [`Table::columns`], ascending.
    pub columns: Option<Vec<usize>>,
    /// The row filter, in the form of a CHECK constraint. It uses only immutable built-in functions.
    pub filter: Option<Definition>,
}

impl PublicationMember {
    /// Returns the positions of the columns in the member's column list and row filter.
    pub fn used_columns(&self) -> impl Iterator<Item = usize> {
        self.columns.iter().flatten().copied().chain(self.filter.iter().flat_map(|filter| filter.columns()))
    }
}

/// The way in which one publication publishes the changes of a table.
#[derive(Clone, Copy, Debug)]
pub struct Published<'a> {
    pub publication: &'a Arc<Publication>,
    /// The table whose name and row format the changes are sent with. This is the table itself or a partitioned
    /// ancestor.
    pub root: &'a Table,
    /// The number of levels between the table and `root`. Of several publications, the highest decides.
    pub level: usize,
    /// The publication's entry for the table `root`. It is `None` if the publication covers that table only as a part
    /// of something else.
    pub member: Option<&'a PublicationMember>,
}

impl<'a> Published<'a> {
    /// The row filter, over the columns of `root`.
    pub fn filter(&self) -> Option<&'a Definition> {
        self.member?.filter.as_ref()
    }

    /// The column list, as positions in `root`.
    pub fn columns(&self) -> Option<&'a [usize]> {
        self.member?.columns.as_deref()
    }

    /// Returns the positions in `root` of the columns that are published, with or without a column list.
    pub fn sent_columns(&self) -> Vec<usize> {
        if let Some(listed) = self.columns() {
            return listed.to_vec();
        }
        let sent = self.root.live_columns().filter(|(_, column)| {
            column.generated.is_none() || self.publication.publishes_generated && !column.is_virtual
        });
        sent.map(|(position, _)| position).collect()
    }
}

impl Table {
    /// Returns whether a publication can include the table.
    pub fn is_publishable(&self) -> bool {
        self.materialized.is_none() && !is_temporary_oid(self.oid) && !self.newest().marks.is_unlogged
    }

    /// Returns the table's replica identity under the publications that cover it. Where DDL is published, DEFAULT
    /// without a primary key counts as FULL: a migration could not otherwise change the rows of such a table.
    pub fn published_identity(&self, published: &[Published<'_>]) -> ReplicaIdentity {
        let identity = self.marks.replica_identity;
        let is_keyless = identity == ReplicaIdentity::Default && self.replica_identity_index().is_none();
        if is_keyless && published.iter().any(|by| by.publication.ddl) { ReplicaIdentity::Full } else { identity }
    }

    /// Returns the OID and the columns of the table's replica identity index. `None` under FULL and NOTHING, and if the
    /// index is missing.
    pub fn replica_identity_index(&self) -> Option<(Oid, Vec<usize>)> {
        let is_chosen = |oid: Oid, is_primary: bool| match self.marks.replica_identity {
            ReplicaIdentity::Default => is_primary,
            ReplicaIdentity::Index(chosen) => oid == chosen,
            ReplicaIdentity::Full | ReplicaIdentity::Nothing => false,
        };
        if let Some(key) = self.primary_key.as_ref().filter(|key| is_chosen(key.oid, true)) {
            return Some((key.oid, key.columns.clone()));
        }
        let mut keys = self
            .indexes
            .iter()
            .filter(|index| index.unique || index.without_overlaps && !index.deferral.is_deferrable());
        let index = keys.find(|index| is_chosen(index.oid, index.primary))?;
        Some((index.oid, index.columns.iter().map(|key| key.column).collect()))
    }
}

impl Catalog {
    /// Whether the database has a publication.
    #[inline]
    pub fn has_publications(&self) -> bool {
        self.publications().next().is_some()
    }

    /// A publication by name.
    pub fn publication_by_name(&self, name: &str) -> Option<&Arc<Publication>> {
        self.publications().find(|found| found.name == name)
    }

    /// The members of a publication, or those that stand for a table or schema.
    pub fn publication_members_of(&self, oid: Oid) -> impl Iterator<Item = &Arc<PublicationMember>> {
        self.dependents.of(oid).filter_map(|member| self.publication_member(member))
    }

    /// The member by which a publication lists a table or schema.
    pub fn publication_member_for(&self, publication: Oid, object: Oid) -> Option<&Arc<PublicationMember>> {
        self.publication_members_of(object).find(|member| member.publication == publication)
    }

    /// The publications that cover a table, by OID. A partitioned table is published only with `via_root`, and only its TRUNCATE.
    pub fn publications_of<'a>(&'a self, table: &'a Table) -> Vec<Published<'a>> {
        self.publications().filter_map(|publication| self.published_by(publication, table)).collect()
    }

    /// The way in which a publication covers a table, if it does.
    pub fn published_by<'a>(&'a self, publication: &'a Arc<Publication>, table: &'a Table) -> Option<Published<'a>> {
        if !table.is_publishable() || (table.is_partitioned() && !publication.via_root) {
            return None;
        }
        let member = |object: Oid| self.publication_member_for(publication.oid, object).map(|found| &**found);
        let is_whole = |own: &Table| publication.all_tables || member(own.schema).is_some();
        let path = std::iter::successors(Some(table), |own| self.table(own.partition_of()?).map(|parent| &**parent));
        let highest = path.enumerate().filter(|(_, own)| is_whole(own) || member(own.oid).is_some()).last()?;
        let (level, root) = if publication.via_root { highest } else { (0, table) };
        if !publication.ddl && self.is_ddl_table(root) {
            return None;
        }
        Some(Published { publication, root, level, member: member(root.oid).filter(|_| !is_whole(root)) })
    }

    /// The tables in whose names a publication sends changes: the rows of `pg_publication_tables`.
    pub fn published_tables<'a>(&'a self, publication: &'a Arc<Publication>) -> impl Iterator<Item = Published<'a>> {
        self.tables().filter_map(move |table| self.published_by(publication, table)).filter(|found| found.level == 0)
    }
}
