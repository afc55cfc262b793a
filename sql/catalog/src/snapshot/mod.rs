//! [`Catalog`]: one immutable view of everything the catalog tree holds for a database.
//!
//! A catalog is a set of [`Object`]s with indexes over them by OID and by name. It is built by applying
//! rows of the catalog tree one by one, so that a transaction's private catalog is simply the newest
//! committed one with the transaction's own rows applied on top. Copies share what has not changed.

mod changed_row_types;
pub(crate) mod footprint;
pub(crate) mod namesakes;
pub mod older_snapshot;
mod owners;
pub(crate) mod past;
pub(crate) mod pinned;
pub(crate) mod shared_map;
pub(crate) mod version;
mod written_names;

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::NameKind;
use alluvium_base::store::{CatalogVersions, Direction, KeyRange, Statement};
use alluvium_storage::TreeId;
use alluvium_types::text::{ObjectName, quote_identifier};
use alluvium_types::text_search::objects::TextSearchObject;

use self::shared_map::SharedMap;
use self::version::RowVersion;
use super::collation::Collation;
use super::dependents::{Dependents, referenced};
use super::extension::files::ExtensionFile;
use super::extension::membership::ExtensionMembership;
use super::persistence::object::{Object, ObjectKey, ObjectKind, decode_row};
use super::{
    CustomType, Database, EventTrigger, Extension, ForeignKey, INFORMATION_SCHEMA_OID, Oid, PG_CATALOG_OID,
    PG_TOAST_OID, ParameterAcl, Publication, PublicationMember, Relation, Role, Schema, Sequence, StoreAcl,
    Subscription, TEMPORARY_SCHEMA_PREFIX, Table, TableIndex, TableStatistics, View, system,
};

/// One database's objects, plus all databases and roles. Immutable and shared.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    version: u64,
    database: Oid,
    counters: TreeId,
    /// The number of the catalog's OID cycle. Catalogs of different cycles must not be compared by OID; see
    /// [`crate::persistence::oid_cycle`].
    pub(crate) oid_cycle: u64,
    databases: SharedMap<Oid, Arc<Database>>,
    roles: SharedMap<Oid, Arc<Role>>,
    schemas: SharedMap<Oid, Arc<Schema>>,
    tables: SharedMap<Oid, Arc<Table>>,
    views: SharedMap<Oid, Arc<View>>,
    sequences: SharedMap<Oid, Arc<Sequence>>,
    text_search_objects: SharedMap<Oid, Arc<TextSearchObject>>,
    user_collations: SharedMap<Oid, Arc<Collation>>,
    /// The objects that have a collation: see [`Catalog::has_collations`].
    collated: SharedMap<Oid, ()>,
    extensions: SharedMap<Oid, Arc<Extension>>,
    /// The memberships in extensions, keyed by the OID of the member.
    extension_memberships: SharedMap<Oid, Arc<ExtensionMembership>>,
    extension_files: SharedMap<Oid, Arc<ExtensionFile>>,
    custom_types: SharedMap<Oid, Arc<CustomType>>,
    publications: SharedMap<Oid, Arc<Publication>>,
    publication_members: SharedMap<Oid, Arc<PublicationMember>>,
    store_acls: SharedMap<Oid, Arc<StoreAcl>>,
    parameter_acls: SharedMap<Oid, Arc<ParameterAcl>>,
    pub(crate) built_in_acls: super::security::built_in::BuiltInAcls,
    system_settings: Arc<crate::SystemSettings>,
    large_objects: Option<TreeId>,
    subscriptions: SharedMap<Oid, Arc<Subscription>>,
    event_triggers: SharedMap<Oid, Arc<EventTrigger>>,
    pub(crate) routines: super::routines::routine::Routines,
    /// The comments, keyed by object, system catalog and sub-object.
    comments: SharedMap<(Oid, Oid, i32), Arc<str>>,
    statistics: SharedMap<Oid, Arc<TableStatistics>>,
    /// Index and primary key OID → its table.
    index_tables: SharedMap<Oid, Oid>,
    /// Constraint OID → its table.
    constraint_tables: SharedMap<Oid, Oid>,
    /// An index that maps the OID of a sub-object, or the hash of a name, to the object that has it. See [`owners`].
    owners: SharedMap<(u32, Oid), ()>,
    /// The counts of objects that share a name, for each [`namesakes::NameClass`].
    name_counts: [namesakes::Namesakes; 4],
    pub(super) dependents: Dependents,
    pub(super) child_index: super::relations::inheritance::ChildIndex,
    /// Table → tables that have foreign keys to it.
    referencing: SharedMap<Oid, Arc<Vec<Oid>>>,
    /// Schema and relation name → OID.
    names: SharedMap<(Oid, Arc<str>), Oid>,
    /// The OIDs of user-defined types, keyed by schema and name.
    type_names: SharedMap<(Oid, Arc<str>), Oid>,
    /// Schema name → OID.
    schema_names: SharedMap<Arc<str>, Oid>,
    /// The versions of the catalog rows that plans depend on.
    versions: SharedMap<(ObjectKind, Oid), RowVersion>,
    /// The memory of each catalog row.
    pub(super) charges: SharedMap<ObjectKey, Arc<super::snapshot::footprint::Charge>>,
    /// The committed catalog below a transaction's own changes; none if this one is committed.
    pub committed: Option<Arc<Catalog>>,
    /// The tables whose current policies need objects that this catalog lacks. This is set only in a historical
    /// catalog.
    pub(super) past: Option<Arc<[Oid]>>,
    /// Whether temporary objects need [repairs](crate::temporary::Repair) before they are used.
    pub needs_repair: bool,
    captures_changes: bool,
    /// The executor's cached state for capturing table changes. Any change to the catalog discards it.
    pub captures: crate::Derived,
}

impl Catalog {
    /// Reads `database`'s catalog as the transaction's running statement sees it.
    ///
    /// Ordinary statements take it from a [`super::CatalogManager`] instead, which reads it only when it
    /// has changed.
    pub fn load(statement: &Statement, store: &dyn CatalogVersions, database: Oid) -> Result<Arc<Catalog>> {
        let mut catalog = Catalog { database, version: statement.snapshot_lsn()?.0, ..Catalog::default() };
        super::security::predefined::roles().for_each(|role| catalog.insert(Object::Role(role)));
        let mut cursor = statement.scan(store.catalog_tree(), KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            catalog.apply_row(cursor.key(), Some(cursor.value()))?;
        }
        catalog.insert(Object::Extension(super::security::predefined::plpgsql()));
        Ok(Arc::new(catalog))
    }

    /// Brings the catalog up to a statement's snapshot where the changed keys are not known, as on a replica. Rows with
    /// an unchanged version are not decoded: statistics are large, and those of some table change all the time.
    pub fn catch_up(&mut self, statement: &Statement, store: &dyn CatalogVersions) -> Result<()> {
        let mut deleted: BTreeSet<ObjectKey> = self.charges.iter().map(|(key, _)| *key).collect();
        let mut changed = Vec::new();
        let mut cursor = statement.scan(store.catalog_tree(), KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            let key = ObjectKey::decode(cursor.key())?;
            if key.database != 0 && key.database != self.database {
                continue;
            }
            deleted.remove(&key);
            let version = version::of_row(key, cursor.value());
            if version.is_none() || version != self.row_version(key.kind, key.oid) {
                changed.push((key, cursor.value().to_vec()));
            }
        }
        deleted.iter().try_for_each(|key| self.apply_row(&key.encode(), None))?;
        changed.iter().try_for_each(|(key, value)| self.apply_row(&key.encode(), Some(value.as_slice())))
    }

    /// Returns the LSN up to which this catalog is known to reflect the stored catalog; see
    /// [`CatalogVersions::catalog_version`].
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The database whose objects these are.
    pub fn database_oid(&self) -> Oid {
        self.database
    }

    /// The values of ALTER SYSTEM.
    pub fn system_settings(&self) -> &crate::SystemSettings {
        &self.system_settings
    }

    /// The tree of the database's [large objects](crate::persistence::large_object). It is created with the first one.
    pub fn large_objects(&self) -> Option<TreeId> {
        self.large_objects
    }

    /// The tree of the OID counter and the sequences' current values.
    pub fn counters(&self) -> TreeId {
        self.counters
    }

    /// Whether the database, a column or a type has a collation. If not, only a COLLATE clause can make a statement depend on one.
    #[inline]
    pub fn has_collations(&self) -> bool {
        self.collated.find(|_| std::cmp::Ordering::Equal).is_some()
    }

    /// Returns whether the changes of any table may be captured for logical decoding.
    #[inline]
    pub fn captures_changes(&self) -> bool {
        self.captures_changes
    }

    /// Updates the change capture state after an object has been inserted or removed.
    fn update_captures(&mut self, kind: ObjectKind) {
        self.captures = crate::Derived::default();
        if matches!(kind, ObjectKind::Database | ObjectKind::Publication) {
            self.captures_changes =
                self.has_publications() || self.database(self.database).is_some_and(|own| own.captures_all);
        }
    }

    pub(super) fn set_version(&mut self, version: u64) {
        self.version = version;
    }

    /// Applies a row of the catalog tree. `value` is `None` if the row was deleted. Rows of other databases are
    /// skipped.
    pub(super) fn apply_row(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let key = ObjectKey::decode(key)?;
        if key.database != 0 && key.database != self.database {
            return Ok(());
        }
        match value {
            Some(value) => {
                self.insert_row(decode_row(key, value)?, value);
                if let Some(version) = version::of_row(key, value) {
                    self.versions.insert((key.kind, key.oid), version);
                }
            }
            None => {
                self.remove_row(key);
                self.versions.remove(&(key.kind, key.oid));
            }
        }
        Ok(())
    }

    pub(super) fn row_version(&self, kind: ObjectKind, oid: Oid) -> Option<RowVersion> {
        self.versions.get(&(kind, oid)).copied()
    }

    /// Tables with foreign keys to a table.
    pub(super) fn referencing_tables(&self, table: Oid) -> &[Oid] {
        self.referencing.get(&table).map_or(&[], |children| children.as_slice())
    }

    /// Adds or replaces an object.
    pub fn insert(&mut self, object: Object) {
        let object_key = object.key(self.database);
        self.remove(object_key);
        if let Some(oid) = object.with_collation(self.database) {
            self.collated.insert(oid, ());
        }
        match object {
            Object::Collation(collation) => _ = self.user_collations.insert(collation.oid, Arc::new(collation)),
            Object::Counters(tree) => self.counters = tree,
            Object::Database(database) => _ = self.databases.insert(database.oid, Arc::new(database)),
            Object::Role(role) => _ = self.roles.insert(role.oid, Arc::new(role)),
            Object::Schema(schema) => {
                self.schema_names.insert(Arc::from(&*schema.name), schema.oid);
                self.schemas.insert(schema.oid, Arc::new(schema));
            }
            Object::View(view) => {
                self.add_name(view.schema, &view.name, view.oid);
                self.dependents.add(view.oid, referenced(view.edges()));
                self.views.insert(view.oid, Arc::new(view));
            }
            Object::Sequence(sequence) => {
                self.add_name(sequence.schema, &sequence.name, sequence.oid);
                self.dependents.add(sequence.oid, sequence.owned_by.map(|(table, _)| table));
                self.sequences.insert(sequence.oid, Arc::new(sequence));
            }
            Object::Table(mut table) => {
                table.statistics = self.statistics.get(&table.oid).cloned();
                self.add_name(table.schema, &table.name, table.oid);
                for (name, oid) in index_names(&table) {
                    self.add_name(table.schema, name, oid);
                    self.index_tables.insert(oid, table.oid);
                }
                for oid in constraints(&table) {
                    self.constraint_tables.insert(oid, table.oid);
                }
                self.dependents.add(table.oid, referenced(table.edges()));
                for key in &table.foreign_keys {
                    let mut referencing = self.referencing.get(&key.parent).cloned().unwrap_or_default();
                    if !referencing.contains(&table.oid) {
                        Arc::make_mut(&mut referencing).push(table.oid);
                        self.referencing.insert(key.parent, referencing);
                        self.forget_parents_summaries(key.parent);
                    }
                }
                self.link(&table, true);
                self.tables.insert(table.oid, Arc::new(table));
            }
            Object::Type(custom) => {
                self.type_names.insert((custom.schema, Arc::from(&*custom.name)), custom.oid);
                self.dependents.add(custom.oid, referenced(custom.edges()));
                self.custom_types.insert(custom.oid, Arc::new(custom));
            }
            Object::Publication(object) => _ = self.publications.insert(object.oid, Arc::new(object)),
            Object::StoreAcl(acl) => _ = self.store_acls.insert(acl.oid, Arc::new(acl)),
            Object::ParameterAcl(acl) => _ = self.parameter_acls.insert(acl.oid, Arc::new(acl)),
            Object::BuiltInAcl(acl) => self.built_in_acls.insert(acl),
            Object::OidCycle(cycle) => self.oid_cycle = cycle.number,
            Object::LargeObjects(tree) => self.large_objects = Some(tree),
            Object::SystemSettings(settings) => self.system_settings = Arc::new(settings),
            Object::Subscription(object) => _ = self.subscriptions.insert(object.oid, Arc::new(object)),
            Object::PublicationMember(member) => {
                self.dependents.add(member.oid, [member.publication, member.object]);
                self.publication_members.insert(member.oid, Arc::new(member));
            }
            Object::EventTrigger(object) => _ = self.event_triggers.insert(object.oid, Arc::new(object)),
            Object::Function(function) => self.insert_function(function),
            Object::Operator(operator) => self.insert_operator(operator),
            Object::Cast(cast) => self.insert_cast(cast),
            Object::TextSearch(object) => _ = self.text_search_objects.insert(object.oid, Arc::new(object)),
            Object::Extension(extension) => {
                for member in extension.fixed_memberships() {
                    self.extension_memberships.insert(member.object, Arc::new(member));
                }
                self.extensions.insert(extension.oid, Arc::new(extension));
            }
            Object::ExtensionMembership(member) => {
                _ = self.extension_memberships.insert(member.object, Arc::new(member))
            }
            Object::ExtensionFile(file) => _ = self.extension_files.insert(file.oid, Arc::new(file)),
            Object::Comment { class, object, sub, text } => {
                self.comments.insert((object, class, sub), Arc::from(text));
            }
            Object::Statistics(oid, statistics) => {
                let statistics = Arc::new(statistics);
                self.statistics.insert(oid, Arc::clone(&statistics));
                self.set_statistics(oid, Some(statistics));
            }
        }
        self.index_owner(object_key, true);
        self.update_captures(object_key.kind);
    }

    /// Removes an object. A missing object is not an error.
    pub fn remove(&mut self, key: ObjectKey) {
        self.index_owner(key, false);
        let oid = key.oid;
        if matches!(key.kind, ObjectKind::Database | ObjectKind::Table | ObjectKind::View | ObjectKind::Type) {
            self.collated.remove(&oid);
        }
        match key.kind {
            ObjectKind::Collation => _ = self.user_collations.remove(&oid),
            ObjectKind::Counters | ObjectKind::OidCycle => {}
            ObjectKind::Database => _ = self.databases.remove(&oid),
            ObjectKind::Role => _ = self.roles.remove(&oid),
            ObjectKind::Schema => {
                if let Some(schema) = self.schemas.remove(&oid) {
                    let name = Arc::from(&*schema.name);
                    if self.schema_names.get(&name) == Some(&oid) {
                        self.schema_names.remove(&name);
                    }
                }
            }
            ObjectKind::View => {
                if let Some(view) = self.views.remove(&oid) {
                    self.remove_name(view.schema, &view.name, oid);
                    self.dependents.remove(oid, referenced(view.edges()));
                }
            }
            ObjectKind::Sequence => {
                if let Some(sequence) = self.sequences.remove(&oid) {
                    self.remove_name(sequence.schema, &sequence.name, oid);
                    self.dependents.remove(oid, sequence.owned_by.map(|(table, _)| table));
                }
            }
            ObjectKind::Table => {
                if let Some(table) = self.tables.remove(&oid) {
                    self.link(&table, false);
                    self.remove_name(table.schema, &table.name, oid);
                    for (name, index) in index_names(&table) {
                        self.remove_name(table.schema, name, index);
                        self.index_tables.remove(&index);
                    }
                    for constraint in constraints(&table) {
                        self.constraint_tables.remove(&constraint);
                    }
                    self.dependents.remove(oid, referenced(table.edges()));
                    for key in &table.foreign_keys {
                        if let Some(referencing) = self.referencing.get_mut(&key.parent) {
                            Arc::make_mut(referencing).retain(|child| *child != oid);
                        }
                        self.forget_parents_summaries(key.parent);
                    }
                }
            }
            ObjectKind::Function | ObjectKind::Operator | ObjectKind::Cast => self.remove_routine(oid),
            ObjectKind::Publication => _ = self.publications.remove(&oid),
            ObjectKind::StoreAcl => _ = self.store_acls.remove(&oid),
            ObjectKind::ParameterAcl => _ = self.parameter_acls.remove(&oid),
            ObjectKind::BuiltInAcl => self.built_in_acls.remove(oid, key.object),
            ObjectKind::LargeObjects => self.large_objects = None,
            ObjectKind::SystemSettings => self.system_settings = Arc::default(),
            ObjectKind::Subscription => _ = self.subscriptions.remove(&oid),
            ObjectKind::PublicationMember => {
                if let Some(member) = self.publication_members.remove(&oid) {
                    self.dependents.remove(oid, [member.publication, member.object]);
                }
            }
            ObjectKind::EventTrigger => _ = self.event_triggers.remove(&oid),
            ObjectKind::TextSearch => _ = self.text_search_objects.remove(&oid),
            ObjectKind::Extension => {
                for member in self.extensions.remove(&oid).iter().flat_map(|extension| &extension.members) {
                    self.extension_memberships.remove(&member.oid);
                }
            }
            ObjectKind::ExtensionMembership => _ = self.extension_memberships.remove(&oid),
            ObjectKind::ExtensionFile => _ = self.extension_files.remove(&oid),
            ObjectKind::Type => {
                if let Some(custom) = self.custom_types.remove(&oid) {
                    self.dependents.remove(oid, referenced(custom.edges()));
                    if self.type_oid_in(custom.schema, &custom.name) == Some(oid) {
                        self.type_names.remove(&(custom.schema, Arc::from(&*custom.name)));
                    }
                }
            }
            ObjectKind::Comment => _ = self.comments.remove(&(key.object, oid, key.sub)),
            ObjectKind::Statistics => {
                if self.statistics.remove(&oid).is_some() {
                    self.set_statistics(oid, None);
                }
            }
        }
        self.update_captures(key.kind);
    }

    fn set_statistics(&mut self, table: Oid, statistics: Option<Arc<TableStatistics>>) {
        if let Some(found) = self.tables.get_mut(&table) {
            Arc::make_mut(found).statistics = statistics;
        }
        self.forget_parents_summaries(table);
    }

    fn add_name(&mut self, schema: Oid, name: &str, oid: Oid) {
        self.names.insert((schema, Arc::from(name)), oid);
    }

    fn remove_name(&mut self, schema: Oid, name: &str, oid: Oid) {
        if self.named(schema, name) == Some(oid) {
            self.names.remove(&(schema, Arc::from(name)));
        }
    }

    /// OID of a relation that is not built in.
    fn named(&self, schema: Oid, name: &str) -> Option<Oid> {
        self.names.find(|(other, found)| other.cmp(&schema).then_with(|| (**found).cmp(name))).copied()
    }

    /// Returns the OID of a user-defined type.
    pub(super) fn type_oid_in(&self, schema: Oid, name: &str) -> Option<Oid> {
        self.type_names.find(|(other, found)| other.cmp(&schema).then_with(|| (**found).cmp(name))).copied()
    }
}

/// Names and OIDs of a table's indexes, the primary key's included: they share the tables' name space.
fn index_names(table: &Table) -> impl Iterator<Item = (&str, Oid)> {
    let primary_key = table.primary_key.iter().map(|key| (key.name.as_str(), key.oid));
    primary_key.chain(table.declared_indexes().map(|index| (index.name.as_str(), index.oid)))
}

/// OIDs of a table's constraints.
fn constraints(table: &Table) -> impl Iterator<Item = Oid> {
    let keys = table.primary_key.iter().map(|key| key.constraint_oid);
    let unique = table.indexes.iter().filter(|index| index.constraint).map(|index| index.constraint_oid);
    let others = table.checks.iter().map(|check| check.oid).chain(table.foreign_keys.iter().map(|key| key.oid));
    let others = others.chain(table.not_nulls().map(|(_, constraint)| constraint.oid));
    keys.chain(unique).chain(others).chain(table.triggers.iter().filter_map(|trigger| Some(trigger.constraint?.oid)))
}

macro_rules! collections {
    ($($(#[$doc:meta])* $one:ident, $all:ident: $type:ident;)*) => {
        impl Catalog {
            $($(#[$doc])*
            pub fn $one(&self, oid: Oid) -> Option<&Arc<$type>> {
                self.$all.get(&oid)
            }

            /// Returns all objects of this kind, ordered by OID.
            pub fn $all(&self) -> impl Iterator<Item = &Arc<$type>> {
                self.$all.values()
            })*
        }
    };
}

collections! {
    /// The table of this OID.
    table, tables: Table;
    /// The view of this OID.
    view, views: View;
    /// The sequence of this OID.
    sequence, sequences: Sequence;
    /// The database of this OID.
    database, databases: Database;
    /// The role of this OID.
    role, roles: Role;
    /// The schema of this OID; built-in ones are not among them.
    schema, schemas: Schema;
    /// Returns the user-defined text search configuration or dictionary with this OID.
    text_search_object, text_search_objects: TextSearchObject;
    /// Returns the user-defined collation with this OID.
    user_collation, user_collations: Collation;
    /// The extension of this OID.
    extension, extensions: Extension;
    /// The membership in an extension of the object with this OID.
    extension_membership, extension_memberships: ExtensionMembership;
    /// The file of a stored extension that has this OID.
    extension_file, extension_files: ExtensionFile;
    /// Returns the user-defined type with this OID.
    custom_type, custom_types: CustomType;
    /// The publication of this OID.
    publication, publications: Publication;
    /// The member of a publication that has this OID.
    publication_member, publication_members: PublicationMember;
    /// The subscription of this OID, in any database.
    subscription, subscriptions: Subscription;
    /// The access control list of a named store that has this OID.
    store_acl, store_acls: StoreAcl;
    /// The access control list of a configuration parameter that has this OID.
    parameter_acl, parameter_acls: ParameterAcl;
    /// The event trigger of this OID.
    event_trigger, event_triggers: EventTrigger;
}

/// Foreign keys.
impl Catalog {
    /// Foreign keys that refer to a table, with the tables that have them, by OID of the constraint. The parts that
    /// partitions have of their parent's foreign key are left out.
    pub fn references_to(&self, table: Oid) -> Vec<(&Arc<Table>, &ForeignKey)> {
        let children = self.referencing.get(&table).into_iter().flat_map(|children| children.iter());
        let children = children.filter_map(|child| self.tables.get(child));
        let mut found: Vec<_> = children
            .flat_map(|child| child.foreign_keys.iter().map(move |key| (child, key)))
            .filter(|(child, key)| key.parent == table && child.attached_to(key.oid).is_none())
            .collect();
        found.sort_unstable_by_key(|(_, key)| key.oid);
        found
    }
}

/// Lookups by name.
impl Catalog {
    /// Returns a relation by name: in `schema`, or else in the first schema of the search path that has it.
    /// `pg_catalog` is searched first unless the path names it.
    pub fn relation(&self, schema: Option<&str>, name: &str, search_path: &[String]) -> Option<Relation> {
        // The session's temporary schema comes before everything else; it is also called pg_temp.
        let temporary = search_path.iter().find(|schema| schema.starts_with(TEMPORARY_SCHEMA_PREFIX));
        if let Some(schema) = schema {
            let schema = if schema == "pg_temp" { temporary? } else { schema };
            return self.relation_in(self.schema_oid(schema)?, name);
        }
        if let Some(first) = search_path.first().filter(|first| temporary == Some(first))
            && let Some(found) = self.schema_oid(first).and_then(|schema| self.relation_in(schema, name))
        {
            return Some(found);
        }
        if !search_path.iter().any(|schema| schema == "pg_catalog")
            && let Some(found) = self.relation_in(PG_CATALOG_OID, name)
        {
            return Some(found);
        }
        search_path.iter().find_map(|schema| self.relation_in(self.schema_oid(schema)?, name))
    }

    /// A relation by schema and name.
    pub fn relation_in(&self, schema: Oid, name: &str) -> Option<Relation> {
        match self.named(schema, name) {
            Some(oid) => self.relation_by_oid(oid),
            None => system::find(schema, name).map(Relation::System),
        }
    }

    /// A relation by OID.
    pub fn relation_by_oid(&self, oid: Oid) -> Option<Relation> {
        if let Some(table) = self.tables.get(&oid) {
            return Some(Relation::Table(Arc::clone(table)));
        }
        if let Some(index) = self.index_by_oid(oid) {
            return Some(Relation::Index(index));
        }
        if let Some(view) = self.views.get(&oid) {
            return Some(Relation::View(Arc::clone(view)));
        }
        if let Some(sequence) = self.sequences.get(&oid) {
            return Some(Relation::Sequence(Arc::clone(sequence)));
        }
        system::find_by_oid(oid).map(Relation::System)
    }

    /// The table that has a constraint.
    pub(super) fn constraint_table(&self, constraint: Oid) -> Option<&Arc<Table>> {
        self.tables.get(self.constraint_tables.get(&constraint)?)
    }

    /// An index (or primary key) by OID.
    pub fn index_by_oid(&self, oid: Oid) -> Option<TableIndex> {
        let table = Arc::clone(self.tables.get(self.index_tables.get(&oid)?)?);
        let index = table.index(oid).cloned();
        Some(TableIndex { table, index })
    }

    /// Looks up a relation like [`Catalog::relation`], and fails with PostgreSQL's error if there is none.
    pub fn require_relation(&self, schema: Option<&str>, name: &str, search_path: &[String]) -> Result<Relation> {
        self.relation(schema, name, search_path).ok_or_else(|| {
            // A catalog has only the temporary schema of its own session.
            if schema
                .is_some_and(|schema| schema.starts_with(TEMPORARY_SCHEMA_PREFIX) && self.schema_oid(schema).is_none())
            {
                let message = "cannot access temporary tables of other sessions";
                return SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
            }
            let shown = schema.map_or_else(|| name.to_owned(), |schema| format!("{schema}.{name}"));
            SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{shown}\" does not exist"))
        })
    }

    /// OID of a schema by name, built-in ones included.
    pub fn schema_oid(&self, name: &str) -> Option<Oid> {
        match name {
            "pg_catalog" => Some(PG_CATALOG_OID),
            "information_schema" => Some(INFORMATION_SCHEMA_OID),
            "pg_toast" => Some(PG_TOAST_OID),
            _ => self.schema_names.find(|other| (**other).cmp(name)).copied(),
        }
    }

    /// Whether a schema holds the temporary objects of a session.
    pub fn is_temporary(&self, schema: Oid) -> bool {
        crate::temporary::is_temporary_oid(schema)
    }

    /// Name of a schema by OID, built-in ones included.
    pub fn schema_name(&self, oid: Oid) -> Option<&str> {
        match oid {
            PG_CATALOG_OID => Some("pg_catalog"),
            INFORMATION_SCHEMA_OID => Some("information_schema"),
            PG_TOAST_OID => Some("pg_toast"),
            _ => self.schemas.get(&oid).map(|schema| schema.name.as_str()),
        }
    }

    /// A role by name.
    pub fn role_by_name(&self, name: &str) -> Option<&Arc<Role>> {
        self.roles.values().find(|role| role.name == name)
    }

    /// A database by name.
    pub fn database_by_name(&self, name: &str) -> Option<&Arc<Database>> {
        self.databases.values().find(|database| database.name == name)
    }

    /// Returns whether the unqualified name finds this relation along the search path.
    pub fn is_visible(&self, oid: Oid, search_path: &[String]) -> bool {
        match self.relation_by_oid(oid) {
            Some(relation) => self.relation(None, relation.name(), search_path).is_some_and(|found| found.oid() == oid),
            None => self
                .composite_of_relation(oid)
                .is_some_and(|found| self.is_first_type(found.oid, &found.name, search_path)),
        }
    }

    /// A comment: by catalog (`pg_class` …), object and, for columns, attribute number.
    pub fn comment(&self, class: Oid, object: Oid, sub: i32) -> Option<&str> {
        self.comments.get(&(object, class, sub)).map(|text| &**text)
    }

    /// The comments on an object: sub-object and text.
    pub fn comments_on(&self, class: Oid, object: Oid) -> impl Iterator<Item = (i32, &str)> {
        let of_object = move |key: &(Oid, Oid, i32)| (key.0, key.1).cmp(&(object, class));
        self.comments.find_all(of_object).map(|((.., sub), text)| (*sub, &**text))
    }

    /// The comments on the objects of an OID, in the form of [`Catalog::comments`].
    pub(crate) fn comments_by_oid(&self, oid: Oid) -> impl Iterator<Item = (Oid, Oid, i32, &str)> {
        let found = self.comments.find_all(move |(object, ..)| object.cmp(&oid));
        found.map(|((object, class, sub), text)| (*class, *object, *sub, &**text))
    }

    /// All comments: catalog, object, sub-object, text.
    pub fn comments(&self) -> impl Iterator<Item = (Oid, Oid, i32, &str)> {
        self.comments.iter().map(|((object, class, sub), text)| (*class, *object, *sub, &**text))
    }
}

/// Names as text, for regclass and messages.
impl Catalog {
    /// A relation by the text of a regclass literal: `name` or `schema.name`, quoted where needed.
    pub fn relation_by_text(&self, text: &str, search_path: &[String]) -> Option<Relation> {
        let ObjectName { schema, name } = ObjectName::parse(text, NameKind::Relation, self).ok()?;
        self.relation(schema.as_deref(), &name, search_path)
    }

    /// A relation's name as regclass shows it: qualified where the search path would not find it, quoted
    /// where needed.
    pub fn relation_name(&self, oid: Oid, search_path: &[String]) -> Option<String> {
        let Some(relation) = self.relation_by_oid(oid) else {
            return self.custom_type_name(self.composite_of_relation(oid)?.oid, search_path);
        };
        let name = quote_identifier(relation.name());
        if self.is_visible(oid, search_path) {
            return Some(name);
        }
        Some(format!("{}.{name}", quote_identifier(self.schema_name(relation.schema()).unwrap_or_default())))
    }
}
