//! [`DdlTransaction`]: the state of one running DDL statement: locking, name resolution, and the catalog as changed so far.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{OpenStatement, RowLockMode, Statement, StatementMode, TableLockMode, WaitPolicy};
use alluvium_catalog::persistence::object::{Object, ObjectKey, ObjectKind};
use alluvium_catalog::security::acl::Securable;
use alluvium_catalog::stored::Dependency;
use alluvium_catalog::temporary::{AdmittedRow, is_temporary_oid};
use alluvium_catalog::types::type_name::existing_built_in_type;
use alluvium_catalog::{
    Catalog, Edge, FIRST_USER_OID, INFORMATION_SCHEMA_OID, Oid, OidUse, PG_CATALOG_OID, PG_TOAST_OID, Privilege,
    Relation, Role, TEMPORARY_SCHEMA_PREFIX, Table,
};
use alluvium_syntax::ast::{self, RoleSpec, TypeName};
use alluvium_types::DataType;
use alluvium_types::text::MAX_NAME_BYTES;

use super::online::submit::Requests;
use super::replication::statements::Outcome;
use super::tables::temporary::Reach;
use super::trigger::event::journal::Journal;
use super::{DdlContext, Notice};

/// A running DDL statement.
pub(super) struct DdlTransaction<'a> {
    pub context: &'a DdlContext<'a>,
    /// The newest catalog with this transaction's changes.
    pub catalog: Arc<Catalog>,
    /// The catalog at the beginning of the statement.
    pub initial_catalog: Arc<Catalog>,
    pub step: &'a Step,
    /// The variables that the query of CREATE TABLE AS can name.
    pub variables: Option<alluvium_planner::binder::VariableValues<'a>>,
    /// The text that the positions in the statement refer to; empty without one.
    pub source: &'a str,
    /// The record of the statement's effects, if event triggers may read them.
    pub journal: Option<&'a RefCell<Journal>>,
    /// Whether the statement has so far worked only on temporary objects or on permanent ones.
    pub reach: Cell<Reach>,
    pub outcome: Outcome,
    /// The search path of a query that runs as another role than the statement.
    pub owner_search_path: Option<Vec<String>>,
    /// The constraint checks that are deferred while one statement changes the types of several columns.
    pub deferred_rechecks: Option<super::tables::retyped::Rechecks>,
    /// The tables with virtual columns whose descriptors the statement has written.
    pub tables_with_virtual_columns: Vec<Oid>,
    /// The work on existing rows that the statement has asked for.
    pub requests: Requests,
    /// Whether all steps read one snapshot, as those of a catch-up round must.
    pub has_fixed_snapshot: bool,
}

/// The currently open storage-level statement. A DDL statement runs as a series of these steps. It is `None` if
/// starting the next step has failed.
pub(super) type Step = RefCell<Option<OpenStatement>>;

/// A name of an object, with the schema it was given with.
#[derive(Clone, Debug)]
pub(super) struct QualifiedName {
    pub schema: Option<String>,
    pub name: String,
}

impl std::fmt::Display for QualifiedName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.schema.iter().try_for_each(|schema| write!(f, "{schema}."))?;
        f.write_str(&self.name)
    }
}

/// `name`, `schema.name` or, of the current database, `database.schema.name`.
pub(super) fn qualified(name: &ast::QualifiedName, work: &DdlTransaction<'_>) -> Result<QualifiedName> {
    Ok(QualifiedName { schema: work.catalog.written_schema(name)?.map(str::to_owned), name: name.name.clone() })
}

/// The relation of `relation.column`; `None` if the name has one part.
pub(super) fn relation_of_column(
    column: &ast::QualifiedName,
    work: &DdlTransaction<'_>,
) -> Result<Option<QualifiedName>> {
    let Some((name, qualifiers)) = column.qualifiers.split_last() else { return Ok(None) };
    qualified(&ast::QualifiedName::at(qualifiers.to_vec(), name.clone(), column.pos), work).map(Some)
}

/// Returns the names of the extensions that some edges lead to.
fn extensions_in(edges: Vec<Edge>) -> BTreeSet<String> {
    edges
        .into_iter()
        .filter_map(|(_, on)| if let Dependency::Extension(name) = on { Some(name) } else { None })
        .collect()
}

impl<'a> DdlTransaction<'a> {
    pub fn new(context: &'a DdlContext<'a>, step: &'a Step) -> Result<Self> {
        let catalog = context.manager.catalog(context.database, &mut context.changes.lock())?;
        Ok(Self {
            context,
            initial_catalog: Arc::clone(&catalog),
            catalog,
            step,
            variables: None,
            source: "",
            journal: None,
            reach: Cell::default(),
            outcome: Outcome::default(),
            owner_search_path: None,
            deferred_rechecks: None,
            tables_with_virtual_columns: Vec::new(),
            requests: Requests::default(),
            has_fixed_snapshot: false,
        })
    }

    /// Reads the catalog again: after every lock that was waited for.
    pub fn refresh(&mut self) -> Result<()> {
        self.catalog = self.context.manager.catalog(self.context.database, &mut self.context.changes.lock())?;
        Ok(())
    }

    /// Returns the storage-level statement through which rows are read and written, until the next one is started.
    pub fn statement(&self) -> Statement {
        self.step.borrow().as_ref().expect("DDL stops when a step fails to begin").handle()
    }

    /// Starts a new storage-level statement that sees all commits and all of this transaction's writes so far.
    pub fn next_step_at_newest(&self) -> Result<()> {
        // Every snapshot has the newest rows of temporary tables, so they need no wait for the commits of others.
        let is_local = self.reach.get() == Reach::Temporary;
        self.next_step(if is_local || self.has_fixed_snapshot {
            StatementMode::Write
        } else {
            StatementMode::WriteAtNewest
        })
    }

    /// Starts a new storage-level statement that sees all of this transaction's writes so far.
    pub fn next_step(&self, mode: StatementMode) -> Result<()> {
        self.end_step();
        self.step.replace(Some(self.context.transaction.begin(mode)?));
        Ok(())
    }

    /// Completes the open storage-level statement. The caller must start the next one.
    pub fn end_step(&self) {
        if let Some(ended) = self.step.take() {
            ended.finish();
        }
    }

    /// Runs nested statements while no storage-level statement is open, and then reads the catalog again.
    pub fn between_steps(&mut self, run: impl FnOnce() -> Result<()>) -> Result<()> {
        self.end_step();
        run()?;
        self.next_step(StatementMode::Write)?;
        self.refresh()
    }

    /// Writes an object of the session's database.
    pub fn put(&mut self, object: Object) -> Result<()> {
        let before = self.attributes_before(&object).map(|before| (before, Arc::clone(&self.catalog)));
        let database = self.context.database;
        self.keep_extensions_of(&object)?;
        self.journaled(object.key(database), |work| work.put_with_membership(object))?;
        before.map_or(Ok(()), |(before, old)| self.follow_attributes(&before, &old))
    }

    /// Writes an object of any database.
    pub fn put_in(&mut self, database: Oid, mut object: Object) -> Result<()> {
        if database == self.context.database {
            self.add_initial_privileges(&mut object)?;
        }
        let key = object.key(database);
        self.context.nesting.admit_change(key, false)?;
        let value = object.encode()?;
        let charge = self.catalog.admit(self.context.role, key, &object, &value)?;
        self.outcome.note_write(key);
        if key.is_temporary() {
            self.check_temporary(&object)?;
            Arc::make_mut(&mut self.catalog).insert_admitted(object, charge.clone());
            let schema = self.context.temporary.schema();
            let registry = self.context.manager.temporary();
            let row = AdmittedRow { key, value, charge };
            self.context.changes.lock().put_temporary(row, &self.catalog, schema, registry);
            return Ok(());
        }
        self.require_primary()?;
        self.keep_roles_of(&object)?;
        self.context.manager.reserve_oids(&self.catalog, &mut self.context.changes.lock())?;
        let key = key.encode();
        let tree = self.context.manager.store().catalog_tree();
        self.statement().put(tree, &key, value.clone())?;
        self.context.changes.lock().put(key, value, &charge);
        if database == self.context.database {
            Arc::make_mut(&mut self.catalog).insert_admitted(object, charge);
        }
        Ok(())
    }

    /// Gives a new object the default privileges of its owner, whichever statement creates it.
    fn add_initial_privileges(&self, object: &mut Object) -> Result<()> {
        let (known, kind, owner, schema, privileges) = match object {
            Object::Table(table) => {
                let known = self.catalog.table(table.oid).is_some();
                (known, Securable::Relation, table.owner, table.schema, &mut table.privileges)
            }
            Object::View(view) => {
                let known = self.catalog.view(view.oid).is_some();
                (known, Securable::Relation, view.owner, view.schema, &mut view.privileges)
            }
            Object::Sequence(sequence) => {
                let known = self.catalog.sequence(sequence.oid).is_some();
                (known, Securable::Sequence, sequence.owner, sequence.schema, &mut sequence.privileges)
            }
            Object::Type(custom) => {
                let known = self.catalog.custom_type(custom.oid).is_some();
                (known, Securable::Type, custom.owner, custom.schema, &mut custom.privileges)
            }
            Object::Function(function) => {
                let known = self.catalog.function(function.oid).is_some();
                (known, Securable::Function, function.owner, function.schema, &mut function.privileges)
            }
            Object::Schema(schema) => {
                let known = self.catalog.schema(schema.oid).is_some();
                (known, Securable::Schema, schema.owner, 0, &mut schema.privileges)
            }
            _ => return Ok(()),
        };
        if !known && privileges.is_empty() {
            *privileges = self.catalog.privileges_of_new_object(kind, owner, schema)?;
        }
        Ok(())
    }

    /// Writes a table.
    pub fn put_table(&mut self, mut table: Table) -> Result<()> {
        assert_ne!(table.key_secret, alluvium_types::KeySecret::NONE, "a stored table has a secret");
        self.keep_column_types(&table)?;
        self.announce_table(&table)?;
        self.prepare_inheritance(&mut table)?;
        self.prepare_storage(&mut table)?;
        self.transfer_conflicts(&table);
        if self
            .catalog
            .table(table.oid)
            .is_some_and(|old| old.tree != table.tree && old.truncations == table.truncations)
        {
            self.context.changes.lock().note_rebuilt(table.tree);
        }
        if table.columns.iter().any(|column| column.is_virtual) {
            self.tables_with_virtual_columns.push(table.oid);
        }
        self.requests.note_written(&table);
        self.put(Object::Table(table))
    }

    /// Locks the types and collations that a table's columns newly use against being dropped. A column need not name them, because
    /// it can come from a query or from another relation.
    fn keep_column_types(&self, table: &Table) -> Result<()> {
        let old = self.catalog.table(table.oid);
        for (at, column) in table.live_columns() {
            let known = old.and_then(|old| old.columns.get(at));
            if known.is_none_or(|known| !known.data_type.same_type(column.data_type)) {
                self.keep_type(column.data_type)?;
            }
            if let Some(oid) = column.collation.filter(|oid| known.is_none_or(|known| known.collation != Some(*oid))) {
                self.keep_object(oid, "collation", |newest| newest.collation(oid).is_some())?;
            }
        }
        Ok(())
    }

    /// Locks a type against being dropped. Fails with 42704 if another session has dropped it already.
    pub fn keep_type(&self, data_type: DataType) -> Result<()> {
        let Some(oid) = data_type.defining_object() else { return Ok(()) };
        self.keep_object(oid, "type", |newest| {
            newest.custom_type(oid).is_some() || newest.relation_by_oid(oid).is_some()
        })
    }

    /// Locks the built-in extensions that an object newly uses against being dropped. Their types and functions have no locks.
    fn keep_extensions_of(&self, object: &Object) -> Result<()> {
        let (oid, edges) = match object {
            Object::Table(table) => (table.oid, table.edges()),
            Object::View(view) => (view.oid, view.edges()),
            Object::Type(custom) => (custom.oid, custom.edges()),
            Object::Function(function) => (function.oid, function.edges()),
            Object::Operator(operator) => (operator.oid, operator.edges()),
            Object::Cast(cast) => (cast.oid, cast.edges()),
            _ => return Ok(()),
        };
        let used = extensions_in(edges);
        if used.is_empty() {
            return Ok(());
        }
        for name in used.difference(&extensions_in(self.catalog.edges_of(oid))) {
            // The statement may have waited since it found the extension's object. Some objects exist without their extension.
            if let Some(found) =
                self.catalog.extension_named(name).or_else(|| self.initial_catalog.extension_named(name))
            {
                self.keep_object(found.oid, "extension", |newest| newest.extension(found.oid).is_some())?;
            }
        }
        Ok(())
    }

    fn keep_object(&self, oid: Oid, kind: &str, exists_in: impl FnOnce(&Catalog) -> bool) -> Result<()> {
        if oid < FIRST_USER_OID {
            return Ok(());
        }
        self.lock(oid, TableLockMode::AccessShare)?;
        let newest = self.context.manager.catalog(self.context.database, &mut self.context.changes.lock())?;
        match exists_in(&newest) {
            true => Ok(()),
            false => {
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("referenced {kind} was concurrently dropped")))
            }
        }
    }

    /// Deletes an object, and its comments.
    pub fn delete(&mut self, kind: ObjectKind, oid: Oid) -> Result<()> {
        let database = match kind {
            ObjectKind::Database | ObjectKind::Role | ObjectKind::Subscription => 0,
            _ => self.context.database,
        };
        self.delete_key(ObjectKey::new(kind, database, oid))
    }

    pub fn delete_key(&mut self, key: ObjectKey) -> Result<()> {
        self.journaled(key, |work| work.delete_catalog_row(key))?;
        self.forget_membership(key)
    }

    fn delete_catalog_row(&mut self, key: ObjectKey) -> Result<()> {
        self.context.nesting.admit_change(key, true)?;
        self.outcome.note_write(key);
        if key.is_temporary() {
            self.context.changes.lock().delete_temporary(key);
        } else {
            self.require_primary()?;
            let bytes = key.encode();
            let tree = self.context.manager.store().catalog_tree();
            self.statement().delete(tree, &bytes)?;
            self.context.changes.lock().delete(bytes);
        }
        if key.database == 0 || key.database == self.context.database {
            Arc::make_mut(&mut self.catalog).remove_row(key);
        }
        Ok(())
    }

    /// An OID for an object of a kind that is never temporary. See [`DdlTransaction::allocate_oid_in`].
    pub fn allocate_oid(&self) -> Result<Oid> {
        self.take_oid(OidUse::Ordinary)
    }

    /// An OID for a role, a database or a subscription. These can be used up, so the privilege to create the object must be checked first.
    pub fn allocate_unique_oid(&self) -> Result<Oid> {
        self.take_oid(OidUse::Unique)
    }

    fn take_oid(&self, usage: OidUse) -> Result<Oid> {
        self.require_primary()?;
        self.context.manager.take_oid(&self.catalog, &mut self.context.changes.lock(), self.context.role, usage)
    }

    /// Locks an object by OID until the transaction ends.
    pub fn lock(&self, oid: Oid, mode: TableLockMode) -> Result<()> {
        if mode > TableLockMode::AccessShare {
            self.note_target(oid);
        }
        if self.is_on_replica() {
            // A temporary object locks the objects that it uses, and its parents. A replica cannot hold up the primary.
            let only_uses = matches!(mode, TableLockMode::AccessShare | TableLockMode::ShareUpdateExclusive);
            return if only_uses || is_temporary_oid(oid) { Ok(()) } else { self.require_primary() };
        }
        self.lock_now(oid, self.requests.note_lock(oid, mode))
    }

    /// Locks a name that is to be taken, and reads the catalog again: two sessions creating the same name
    /// wait for each other. `space` is the schema, or 0 for databases and roles.
    pub fn lock_name(&mut self, space: Oid, name: &str) -> Result<()> {
        self.note_target(space);
        if is_temporary_oid(space) || self.is_on_replica() || self.requests.is_rehearsal() {
            return self.refresh();
        }
        let mut key = vec![u8::MAX];
        key.extend(if space == 0 { 0 } else { self.context.database }.to_be_bytes());
        key.extend(space.to_be_bytes());
        key.extend(name.as_bytes());
        let tree = self.context.manager.store().catalog_tree();
        self.statement().lock_row(tree, &key, RowLockMode::Exclusive, WaitPolicy::Block)?;
        self.refresh()
    }

    /// Looks up and locks a relation. It then rereads the catalog, and retries if the name now refers to another
    /// relation.
    pub fn lock_relation(&mut self, name: &QualifiedName, mode: TableLockMode) -> Result<Option<Relation>> {
        self.lock_relation_if(name, mode, |_, _| Ok(()))
    }

    /// Finds and locks a relation that the current role owns.
    pub fn lock_own_relation(&mut self, name: &QualifiedName, mode: TableLockMode) -> Result<Option<Relation>> {
        self.lock_relation_if(name, mode, |work, found| {
            work.require_owner(found.owner(), found.kind_name(), found.name())
        })
    }

    /// Finds and locks a relation that the current role may maintain. For an index, the privilege on its table counts.
    pub fn lock_maintained(&mut self, name: &QualifiedName, mode: TableLockMode) -> Result<Option<Relation>> {
        self.lock_relation_if(name, mode, |work, found| {
            let table = if let Relation::Index(index) = found { index.table.oid } else { found.oid() };
            match work.catalog.has_privilege(work.context.role, table, Privilege::Maintain) {
                true => Ok(()),
                false if work.catalog.table(table).is_some() => {
                    Err(alluvium_catalog::denied(found.kind_name(), found.name()))
                }
                // The caller tells the owner that this kind of relation cannot be maintained.
                false => work.require_owner(found.owner(), found.kind_name(), found.name()),
            }
        })
    }

    /// Finds and locks a relation, if `check` accepts it. The check runs before the lock is taken, so that a role
    /// without privileges cannot block other sessions. It runs again afterwards, because the lock's holder may have revoked them.
    pub fn lock_relation_if(
        &mut self,
        name: &QualifiedName,
        mode: TableLockMode,
        check: impl Fn(&Self, &Relation) -> Result<()>,
    ) -> Result<Option<Relation>> {
        loop {
            let Some(found) = self.find(name)? else { return Ok(None) };
            if matches!(found, Relation::System(_)) {
                return Ok(Some(found));
            }
            check(self, &found)?;
            let locked = match &found {
                Relation::Index(index) => index.table.oid,
                other => other.oid(),
            };
            self.lock(locked, mode)?;
            self.refresh()?;
            match self.find(name)? {
                Some(again) if again.oid() == found.oid() => return check(self, &again).map(|()| Some(again)),
                _ => {}
            }
        }
    }

    /// A relation by name. A schema that does not exist is an error only where Postgres has one.
    pub fn find(&self, name: &QualifiedName) -> Result<Option<Relation>> {
        self.require_usage(name)?;
        Ok(self.catalog.relation(name.schema.as_deref(), &name.name, self.context.search_path))
    }

    /// Fails with 42501 unless the role has USAGE on the schema that qualifies a name.
    pub fn require_usage(&self, name: &QualifiedName) -> Result<()> {
        match name.schema.as_ref().and_then(|schema| self.catalog.schema_oid(schema)) {
            Some(schema) => self.catalog.require_schema_privilege(self.context.role, schema, Privilege::Usage),
            None => Ok(()),
        }
    }

    /// The table of this name, locked.
    pub fn lock_table(&mut self, name: &QualifiedName, mode: TableLockMode) -> Result<Arc<Table>> {
        let table = self.lock_stored(name, mode)?;
        match table.materialized {
            None => Ok(table),
            Some(_) => Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", table.name))),
        }
    }

    /// The table or materialized view of this name, locked.
    pub fn lock_stored(&mut self, name: &QualifiedName, mode: TableLockMode) -> Result<Arc<Table>> {
        stored_relation(self.lock_own_relation(name, mode)?, name)
    }

    /// OID of an existing schema.
    pub fn schema(&self, name: &str) -> Result<Oid> {
        self.catalog
            .schema_oid(name)
            .ok_or_else(|| SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")))
    }

    /// 3F000 if a name is qualified by a schema that does not exist.
    pub fn require_named_schema(&self, name: &ast::QualifiedName) -> Result<()> {
        let schema = qualified(name, self)?.schema.filter(|schema| schema != "pg_temp");
        schema.map_or(Ok(()), |schema| self.schema(&schema).map(drop))
    }

    /// Checks that a name's schema exists, like [`Self::require_named_schema`]. Also fails with 42501 unless the role
    /// has USAGE on the schema.
    pub fn require_usable_schema(&self, name: &ast::QualifiedName) -> Result<()> {
        self.require_named_schema(name)?;
        self.require_usage(&qualified(name, self)?)
    }

    /// The schema that a new object goes to, locked against being dropped.
    pub fn creation_schema(&mut self, name: &QualifiedName) -> Result<Oid> {
        let schema = match &name.schema {
            Some(schema) if schema.starts_with("pg_temp") => return Err(super::tables::temporary::cannot_move()),
            Some(schema) => self.schema(schema)?,
            None => {
                let lasting = self.context.search_path.iter().filter(|name| !name.starts_with(TEMPORARY_SCHEMA_PREFIX));
                lasting.filter_map(|name| self.catalog.schema_oid(name)).next().ok_or_else(|| {
                    SqlError::new(SqlState::INVALID_SCHEMA_NAME, "no schema has been selected to create in")
                })?
            }
        };
        if [PG_CATALOG_OID, INFORMATION_SCHEMA_OID, PG_TOAST_OID].contains(&schema) {
            let shown = format!("{}.{}", self.catalog.schema_name(schema).unwrap_or_default(), name.name);
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied to create \"{shown}\""),
            )
            .with_detail("System catalog modifications are currently disallowed."));
        }
        self.catalog.require_schema_privilege(self.context.role, schema, Privilege::Create)?;
        self.lock(schema, TableLockMode::AccessShare)?;
        self.refresh()?;
        match self.catalog.schema_name(schema) {
            Some(_) => Ok(schema),
            None => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, "referenced schema was concurrently dropped")),
        }
    }

    /// 42710 when a schema has a type of this name: a relation's rows have a type too.
    pub fn require_free_type_name(&self, schema: Oid, name: &str) -> Result<()> {
        match self.catalog.custom_type_in(schema, name) {
            None if !self.catalog.has_extension_type(schema, name) => return Ok(()),
            Some(found) if found.composite().is_some() => return Err(duplicate_relation(name)),
            _ => {}
        }
        let hint = "A relation has an associated type of the same name, so you must use a name that doesn't conflict with \
                    any existing type.";
        Err(duplicate_type(name).with_hint(hint))
    }

    /// A name for a generated object: `table_columns_suffix`, with a number where taken. The longer of the first two parts is cut
    /// to fit. Programs compute these names, so they must be PostgreSQL's.
    pub fn free_name(&self, schema: Oid, table: &str, columns: &str, suffix: &str, taken: &[String]) -> String {
        let is_free =
            |name: &str| self.catalog.relation_in(schema, name).is_none() && !taken.iter().any(|other| other == name);
        generated_name(table, columns, suffix, is_free)
    }

    pub fn current_role(&self) -> Result<&Arc<Role>> {
        self.catalog
            .role(self.context.role)
            .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, "the current role has been dropped"))
    }

    /// Returns the role that owns new objects ([`DdlContext::creator`]).
    pub fn creator(&self) -> Result<Arc<Role>> {
        let role = self.catalog.role(self.context.creator).cloned();
        role.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, "the current role has been dropped"))
    }

    /// 42501 unless the role is the owner (or a member of it) or a superuser.
    pub fn require_owner(&self, owner: Oid, kind: &str, name: &str) -> Result<()> {
        if self.catalog.acts_as(self.context.role, owner) {
            return Ok(());
        }
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of {kind} {name}")))
    }

    /// A role by name, or 42704.
    pub fn role_named(&self, name: &str) -> Result<Arc<Role>> {
        let role = self.catalog.role_by_name(name).cloned();
        role.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist")))
    }

    /// The role that a statement refers to, or 42704. PUBLIC is no role.
    pub fn role(&self, role: &RoleSpec) -> Result<Arc<Role>> {
        match role {
            RoleSpec::Name(name) => self.role_named(&name.name),
            RoleSpec::Public => self.role_named("public"),
            RoleSpec::CurrentUser => self.current_role().cloned(),
            RoleSpec::SessionUser => {
                let role = self.catalog.role(self.context.session_role).cloned();
                role.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, "the session's role has been dropped"))
            }
        }
    }

    /// Resolves and locks a type for the definition of an object, like [`Self::named_type`]. It also requires USAGE on
    /// the type.
    pub fn data_type(&mut self, name: &TypeName) -> Result<DataType> {
        let found = self.named_type(name)?;
        self.require_type_usage(found).map(|()| found)
    }

    /// The type that a type name means, locked against being dropped.
    pub fn named_type(&mut self, name: &TypeName) -> Result<DataType> {
        existing_built_in_type(name, self.context.search_path, || Some(&*self.catalog)).or_else(|error| {
            let Some(found) = self.custom_type_of(name) else { return Err(self.place(error, name.name.pos)) };
            self.require_usage(&qualified(&name.name, self)?)?;
            found.defining_object().map_or(Ok(()), |object| self.lock(object, TableLockMode::AccessShare))?;
            self.refresh()?;
            self.custom_type_of(name).filter(|again| again.same_type(found)).ok_or(error)
        })
    }

    /// 42501 unless the role may use a type in the definition of an object.
    pub fn require_type_usage(&self, data_type: DataType) -> Result<()> {
        if self.catalog.may_use_type(self.context.role, data_type) {
            return Ok(());
        }
        let name = match data_type.custom {
            0 => DataType { array: false, ..data_type }.bare().name(self.context.eval),
            custom => self.shown_type(custom),
        };
        Err(alluvium_catalog::denied("type", &name))
    }

    /// Returns the type with this name, if it is user-defined.
    pub fn custom_type_of(&self, name: &TypeName) -> Option<DataType> {
        let built_in = existing_built_in_type(name, self.context.search_path, || Some(&*self.catalog)).is_ok();
        if built_in { None } else { self.catalog.type_of_syntax(name, self.context.search_path) }
    }

    /// Gives an error its place in the statement.
    pub fn place(&self, error: SqlError, pos: ast::Pos) -> SqlError {
        if self.source.is_empty() { error } else { pos.mark(error, self.source) }
    }

    /// Sends a NOTICE.
    pub fn notice(&self, state: SqlState, message: impl Into<String>) {
        self.context.notices.lock().push(Notice { warning: false, error: SqlError::new(state, message) });
    }
}

impl DdlTransaction<'_> {
    /// Sends a WARNING.
    pub fn warning(&self, message: String) {
        self.warning_of(SqlState::WARNING, message);
    }

    /// Sends a WARNING with a SQLSTATE of its own.
    pub fn warning_of(&self, state: SqlState, message: String) {
        self.context.notices.lock().push(Notice { warning: true, error: SqlError::new(state, message) });
    }
}

/// Returns the error for a relation that does not exist (42P01).
pub(super) fn undefined_relation(name: &QualifiedName) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
}

/// 42501 for changes to system relations.
pub(super) fn system_relation(name: &str) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied: \"{name}\" is a system catalog"))
}

/// Returns the error for a type that already exists (42710).
pub(super) fn duplicate_type(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("type \"{name}\" already exists"))
}

/// Returns the error for a relation that already exists (42P07).
pub(super) fn duplicate_relation(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))
}

/// `table_columns_suffix`, cut to the length of a name, with the first number after it that makes it free.
pub(crate) fn generated_name(table: &str, columns: &str, suffix: &str, is_free: impl Fn(&str) -> bool) -> String {
    let separator = if columns.is_empty() { "" } else { "_" };
    for attempt in 0.. {
        let label = if attempt == 0 { suffix.to_owned() } else { format!("{suffix}{attempt}") };
        let room = MAX_NAME_BYTES - separator.len() - 1 - label.len();
        let for_columns = columns.len().min((room / 2).max(room.saturating_sub(table.len())));
        let table = &table[..table.floor_char_boundary(room - for_columns)];
        let columns = &columns[..columns.floor_char_boundary(for_columns)];
        let name = format!("{table}{separator}{columns}_{label}");
        if is_free(&name) {
            return name;
        }
    }
    unreachable!("the numbers do not end")
}

/// The table or materialized view that a name has found.
pub(crate) fn stored_relation(found: Option<Relation>, name: &QualifiedName) -> Result<Arc<Table>> {
    match found {
        Some(Relation::Table(table)) => Ok(table),
        Some(Relation::System(view)) => Err(system_relation(view.name)),
        Some(other) => Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", other.name()))),
        None => Err(undefined_relation(name)),
    }
}
