//! Ownership: changes of owner, REASSIGN OWNED, DROP OWNED, and the dependencies that prevent DROP ROLE.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::collation::Collation;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::{Privileges, Securable, grants_of_new_owner};
use alluvium_catalog::{
    Catalog, CustomType, DATABASE_OWNER_OID, Database, Extension, Function, Grant, Oid, Operator, Privilege, Relation,
    Role, Schema, Sequence, Table, View, denied_action, is_predefined,
};
use alluvium_syntax::ast::{DropOwned, ReassignOwned, RoleSpec};
use alluvium_types::text_search::objects::TextSearchObject;

use crate::databases::extension::EXTENSION_SPACE;
use crate::drop::Target;
use crate::transaction::DdlTransaction;

/// `REASSIGN OWNED BY role, … TO role`: everything of theirs in this database, and their databases.
pub(crate) fn reassign(work: &mut DdlTransaction<'_>, statement: &ReassignOwned) -> Result<()> {
    let from = roles(work, &statement.roles, "reassign")?;
    let to = work.role(&statement.to)?;
    if !work.catalog.acts_as(work.context.role, to.oid) {
        let detail = format!("Only roles with privileges of role \"{}\" may reassign objects to it.", to.name);
        return Err(denied_action("reassign objects", detail));
    }
    // A function or a view would run with the new owner's rights.
    work.require_new_owner(to.oid, 0)?;
    for role in from {
        if role == alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID || is_predefined(role) {
            let name = work.catalog.role(role).map_or(String::new(), |role| role.name.clone());
            let message = format!(
                "cannot reassign ownership of objects owned by role {name} because they are required by the database \
                 system"
            );
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        for relation in relations(&work.catalog).filter(|relation| relation.owner() == role).collect::<Vec<_>>() {
            work.lock(relation.oid(), TableLockMode::AccessExclusive)?;
            work.refresh()?;
            let Some(relation) = work.catalog.relation_by_oid(relation.oid()).filter(|now| now.owner() == role) else {
                continue;
            };
            work.give_relation(relation, to.oid)?;
        }
        work.give_statistics_objects(role, to.oid)?;
        work.reassign_standalone(role, to.oid)?;
        work.reassign_large_objects(role, to.oid)?;
        work.disown_elsewhere(role, Some(to.oid));
        lock_definitions(work, |owner, _| owner == role)?;
        for custom in work.catalog.custom_types().filter(|custom| custom.owner == role).cloned().collect::<Vec<_>>() {
            work.give_object(custom.oid, to.oid)?;
        }
        for function in work.catalog.functions().filter(|found| found.owner == role).cloned().collect::<Vec<_>>() {
            work.give_function(&function, to.oid)?;
        }
        for operator in work.catalog.operators().filter(|found| found.owner == role).cloned().collect::<Vec<_>>() {
            work.give_object(operator.oid, to.oid)?;
        }
        for found in work.catalog.user_collations().filter(|found| found.owner == role).cloned().collect::<Vec<_>>() {
            work.put(Object::Collation(Collation { owner: to.oid, ..Collation::clone(&found) }))?;
        }
        for object in
            work.catalog.text_search_objects().filter(|object| object.owner == role).cloned().collect::<Vec<_>>()
        {
            work.put(Object::TextSearch(TextSearchObject { owner: to.oid, ..TextSearchObject::clone(&object) }))?;
        }
        for extension in
            work.catalog.extensions().filter(|extension| extension.owner == role).cloned().collect::<Vec<_>>()
        {
            work.put(Object::Extension(Extension { owner: to.oid, ..Extension::clone(&extension) }))?;
        }
        for schema in work.catalog.schemas().filter(|schema| schema.owner == role).cloned().collect::<Vec<_>>() {
            work.give_schema(&schema, to.oid)?;
        }
        let databases = work.catalog.databases().filter(|database| database.owner == role);
        for database in databases.cloned().collect::<Vec<_>>() {
            work.give_database(&database, to.oid)?;
        }
    }
    Ok(())
}

/// Returns the objects of this database that some roles own.
fn owned_targets(work: &DdlTransaction<'_>, roles: &[Oid]) -> Vec<Target> {
    let owned = |owner: Oid| roles.contains(&owner);
    let mut targets: Vec<Target> =
        work.catalog.schemas().filter(|schema| owned(schema.owner)).map(|schema| Target::Schema(schema.oid)).collect();
    let relations_owned = relations(&work.catalog).filter(|relation| owned(relation.owner()));
    targets.extend(relations_owned.filter_map(|relation| Target::of(&relation)));
    targets.extend(work.catalog.custom_types().filter(|custom| owned(custom.owner)).map(|c| Target::Type(c.oid)));
    targets
        .extend(work.catalog.functions().filter(|found| owned(found.owner)).map(|found| Target::Function(found.oid)));
    targets
        .extend(work.catalog.operators().filter(|found| owned(found.owner)).map(|found| Target::Operator(found.oid)));
    let extensions = work.catalog.extensions().filter(|extension| owned(extension.owner) && !extension.is_permanent());
    targets.extend(extensions.map(|extension| Target::Extension(extension.oid)));
    targets.extend(work.catalog.user_collations().filter(|it| owned(it.owner)).map(|it| Target::Collation(it.oid)));
    targets.extend(work.statistics_targets(|object| owned(object.owner)));
    targets.extend(work.catalog.publications().filter(|it| owned(it.owner)).map(|it| Target::Publication(it.oid)));
    targets.extend(work.event_trigger_targets(|trigger| owned(trigger.owner)));
    let searches = work.text_search_targets(|object| owned(object.owner) && object.extension.is_none());
    targets.extend(searches.into_iter().map(|(target, _)| target));
    targets
}

/// `DROP OWNED BY role, …`: their objects in this database, and what they have been granted there and on databases.
pub(crate) fn drop(work: &mut DdlTransaction<'_>, statement: &DropOwned) -> Result<()> {
    let roles = roles(work, &statement.roles, "drop")?;
    let owned = |owner: Oid| roles.contains(&owner);
    let targets = work.lock_targets(|work| owned_targets(work, &roles))?;
    work.drop_targets(targets, statement.cascade)?;
    roles.iter().for_each(|role| work.disown_elsewhere(*role, None));
    work.remove_from_policies(&roles)?;
    work.revoke_memberships_granted_by(&roles)?;
    work.revoke_stores(&roles)?;
    work.revoke_parameters(&roles)?;
    work.revoke_row_types(&roles)?;
    work.revoke_built_ins(&roles)?;
    work.drop_large_objects(&roles)?;
    let granted = |grants: &[Grant]| grants.iter().any(|grant| owned(grant.grantee));
    let without = |grants: &[Grant]| {
        let kept = grants.iter().filter(|grant| !owned(grant.grantee) && !owned(grant.grantor));
        kept.cloned().collect::<Vec<_>>()
    };
    for relation in relations(&work.catalog).filter(|relation| granted(relation.privileges())).collect::<Vec<_>>() {
        work.lock(relation.oid(), TableLockMode::ShareUpdateExclusive)?;
        work.refresh()?;
        let Some(relation) = work.catalog.relation_by_oid(relation.oid()) else { continue };
        let privileges = without(relation.privileges());
        work.put_with_privileges(relation, privileges)?;
    }
    lock_definitions(work, |_, grants| granted(grants))?;
    for custom in work.catalog.custom_types().filter(|found| granted(&found.privileges)).cloned().collect::<Vec<_>>() {
        work.put(Object::Type(CustomType { privileges: without(&custom.privileges), ..CustomType::clone(&custom) }))?;
    }
    for function in work.catalog.functions().filter(|found| granted(&found.privileges)).cloned().collect::<Vec<_>>() {
        work.put(Object::Function(Function {
            privileges: without(&function.privileges),
            ..Function::clone(&function)
        }))?;
    }
    for schema in work.catalog.schemas().filter(|schema| granted(&schema.privileges)).cloned().collect::<Vec<_>>() {
        work.put(Object::Schema(Schema { privileges: without(&schema.privileges), ..Schema::clone(&schema) }))?;
    }
    let databases = work.catalog.databases().filter(|database| granted(&database.privileges));
    for database in databases.cloned().collect::<Vec<_>>() {
        let privileges = without(&database.privileges);
        work.put_unlocked_database(Database { privileges, ..Database::clone(&database) })?;
    }
    let with_defaults = |role: &&Arc<Role>| {
        role.default_privileges.iter().any(|defaults| owned(role.oid) || granted(&defaults.privileges))
    };
    for role in work.catalog.roles().filter(with_defaults).cloned().collect::<Vec<_>>() {
        work.lock(role.oid, TableLockMode::AccessExclusive)?;
        work.refresh()?;
        let Some(mut changed) = work.catalog.role(role.oid).map(|now| Role::clone(now)) else { continue };
        let here = work.context.database;
        changed.default_privileges.retain(|defaults| defaults.database != here || !owned(role.oid));
        for defaults in changed.default_privileges.iter_mut().filter(|defaults| defaults.database == here) {
            defaults.privileges = without(&defaults.privileges);
        }
        super::default_privileges::forget_defaults(&mut changed);
        work.put(Object::Role(changed))?;
    }
    Ok(())
}

/// Locks the objects other than relations whose owner and privileges satisfy `is_meant`, and reads their newest
/// definitions.
fn lock_definitions(work: &mut DdlTransaction<'_>, is_meant: impl Fn(Oid, &[Grant]) -> bool) -> Result<()> {
    let catalog = Arc::clone(&work.catalog);
    for extension in catalog.extensions().filter(|it| is_meant(it.owner, &[])) {
        work.lock_name(EXTENSION_SPACE, &extension.name)?;
    }
    let types = catalog.custom_types().map(|it| (it.oid, is_meant(it.owner, &it.privileges)));
    let functions = catalog.functions().map(|it| (it.oid, is_meant(it.owner, &it.privileges)));
    let schemas = catalog.schemas().map(|it| (it.oid, is_meant(it.owner, &it.privileges)));
    let databases = catalog.databases().map(|it| (it.oid, is_meant(it.owner, &it.privileges)));
    let operators = catalog.operators().map(|it| (it.oid, is_meant(it.owner, &[])));
    let collations = catalog.user_collations().map(|it| (it.oid, is_meant(it.owner, &[])));
    let searches = catalog.text_search_objects().map(|it| (it.oid, is_meant(it.owner, &[])));
    let all = types.chain(functions).chain(schemas).chain(databases).chain(operators).chain(collations).chain(searches);
    for (oid, _) in all.filter(|(_, is_meant)| *is_meant) {
        work.lock(oid, TableLockMode::ShareUpdateExclusive)?;
    }
    work.refresh()
}

/// Resolves the roles of DROP OWNED BY or REASSIGN OWNED BY. The current role must have the privileges of each.
fn roles(work: &DdlTransaction<'_>, names: &[RoleSpec], verb: &str) -> Result<Vec<Oid>> {
    let role = |name: &RoleSpec| {
        let role = work.role(name)?.oid;
        if work.catalog.acts_as(work.context.role, role) {
            return Ok(role);
        }
        let name = work.role_name(role);
        let detail = format!("Only roles with privileges of role \"{name}\" may {verb} objects owned by it.");
        Err(denied_action(&format!("{verb} objects"), detail))
    };
    names.iter().map(role).collect()
}

/// Tables, views and sequences.
pub(crate) fn relations(catalog: &Catalog) -> impl Iterator<Item = Relation> + '_ {
    let tables = catalog.tables().cloned().map(Relation::Table);
    let views = catalog.views().cloned().map(Relation::View);
    tables.chain(views).chain(catalog.sequences().cloned().map(Relation::Sequence))
}

impl DdlTransaction<'_> {
    /// Fails with 42501 unless the current role may make `owner` the owner of an object in `schema`. A `schema` of 0
    /// means an object outside any schema.
    pub fn require_new_owner(&self, owner: Oid, schema: Oid) -> Result<()> {
        let role = self.context.role;
        if self.catalog.is_superuser(role) {
            return Ok(());
        }
        if !self.catalog.can_set_role(role, owner) {
            let message = format!("must be able to SET ROLE \"{}\"", self.role_name(owner));
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        if schema == 0 { Ok(()) } else { self.catalog.require_schema_privilege(owner, schema, Privilege::Create) }
    }

    /// Gives a role's temporary objects in other sessions to `heir`, or else drops them.
    fn disown_elsewhere(&self, role: Oid, heir: Option<Oid>) {
        let context = self.context;
        let schema = context.temporary.schema();
        let registry = context.manager.temporary();
        context.changes.lock().disown_elsewhere(role, context.database, heir, schema, registry);
    }

    /// Changes the owner of a type, routine, operator or relation, if it exists.
    pub fn give_object(&mut self, oid: Oid, owner: Oid) -> Result<()> {
        if let Some(custom) = self.catalog.custom_type(oid).map(|found| CustomType::clone(found)) {
            let privileges = grants_of_new_owner(Securable::Type, &custom.privileges, custom.owner, owner);
            self.put(Object::Type(CustomType { owner, privileges, ..custom }))
        } else if let Some(function) = self.catalog.function(oid).cloned() {
            self.give_function(&function, owner)
        } else if let Some(operator) = self.catalog.operator(oid).cloned() {
            self.put(Object::Operator(Operator { owner, ..Operator::clone(&operator) }))
        } else {
            self.catalog.relation_by_oid(oid).map_or(Ok(()), |relation| self.give_relation(relation, owner))
        }
    }

    /// Changes the owner of a table, view or sequence, also in its access control list.
    pub fn give_relation(&mut self, relation: Relation, owner: Oid) -> Result<()> {
        let privileges = grants_of_new_owner(relation.securable(), relation.privileges(), relation.owner(), owner);
        let type_privileges = grants_of_new_owner(Securable::Type, relation.type_privileges(), relation.owner(), owner);
        let given = match relation {
            Relation::Table(table) => {
                Relation::Table(Arc::new(Table { owner, type_privileges, ..Table::clone(&table) }))
            }
            Relation::View(view) => Relation::View(Arc::new(View { owner, type_privileges, ..View::clone(&view) })),
            Relation::Sequence(sequence) => {
                Relation::Sequence(Arc::new(Sequence { owner, ..Sequence::clone(&sequence) }))
            }
            Relation::Index(_) | Relation::System(_) => return Err(SqlError::internal("not a standalone relation")),
        };
        self.put_with_privileges(given, privileges)
    }

    /// Changes the owner of a schema, also in its access control list.
    pub fn give_schema(&mut self, schema: &Schema, owner: Oid) -> Result<()> {
        let privileges = grants_of_new_owner(Securable::Schema, &schema.privileges, schema.owner, owner);
        self.put(Object::Schema(Schema { owner, privileges, ..schema.clone() }))
    }

    /// Changes the owner of a database, also in its access control list.
    pub fn give_database(&mut self, database: &Database, owner: Oid) -> Result<()> {
        let privileges = grants_of_new_owner(Securable::Database, &database.privileges, database.owner, owner);
        self.put_unlocked_database(Database { owner, privileges, ..database.clone() })
    }

    /// Writes a table, view or sequence with other privileges.
    pub fn put_with_privileges(&mut self, relation: Relation, privileges: Vec<Grant>) -> Result<()> {
        match relation {
            Relation::Table(table) => self.put_table(Table { privileges, ..Table::clone(&table) }),
            Relation::View(view) => self.put(Object::View(View { privileges, ..View::clone(&view) })),
            Relation::Sequence(sequence) => {
                self.put(Object::Sequence(Sequence { privileges, ..Sequence::clone(&sequence) }))
            }
            Relation::Index(_) | Relation::System(_) => Err(SqlError::internal("this relation has no ACL")),
        }
    }

    /// The objects that a role owns or has privileges on, in any database.
    pub fn dependents_of_role(&self, role: Oid) -> Result<Vec<String>> {
        let granted = |grants: &[Grant], column: bool| {
            grants.iter().any(|grant| grant.grantee == role && grant.column.is_some() == column && !is_nothing(grant))
        };
        let mut found = Vec::new();
        for database in self.catalog.databases() {
            if database.owner == role {
                found.push(format!("owner of database {}", database.name));
            } else if granted(&database.privileges, false) {
                found.push(format!("privileges for database {}", database.name));
            }
            let other;
            let catalog = if database.oid == self.context.database {
                &self.catalog
            } else {
                other = self.context.manager.committed(database.oid)?;
                &other
            };
            for custom in catalog.custom_types().filter(|custom| custom.owner == role) {
                let name = catalog.custom_type_name(custom.oid, self.context.search_path).unwrap_or_default();
                found.push(format!("owner of type {name}"));
            }
            for custom in catalog.custom_types().filter(|it| it.owner != role && granted(&it.privileges, false)) {
                found.push(format!("privileges for type {}", custom.name));
            }
            for function in catalog.functions().filter(|it| it.owner == role || granted(&it.privileges, false)) {
                let what = if function.owner == role { "owner of" } else { "privileges for" };
                let name = catalog.function_signature(function.oid, self.context.search_path).unwrap_or_default();
                found.push(format!("{what} function {name}"));
            }
            let built_in = catalog.built_in_acls();
            for acl in built_in.filter(|acl| granted(&acl.privileges, false) || granted(&acl.privileges, true)) {
                found.push(format!("privileges for {}", catalog.describe_built_in(acl)));
            }
            for operator in catalog.operators().filter(|operator| operator.owner == role) {
                let name = catalog.operator_name(operator.oid, true, self.context.search_path).unwrap_or_default();
                found.push(format!("owner of operator {name}"));
            }
            for (_, object) in catalog.statistics_objects().filter(|(_, object)| object.owner == role) {
                let name = catalog.statistics_object_name(object, self.context.search_path);
                found.push(format!("owner of statistics object {name}"));
            }
            for collation in catalog.user_collations().filter(|collation| collation.owner == role) {
                let name = catalog.collation_name(collation.oid, self.context.search_path).unwrap_or_default();
                found.push(format!("owner of collation {name}"));
            }
            for object in
                catalog.text_search_objects().filter(|object| object.owner == role && object.extension.is_none())
            {
                let name = catalog.text_search_name(object, self.context.search_path);
                found.push(format!("owner of {} {name}", object.kind().noun()));
            }
            let triggers = catalog.event_triggers().filter(|it| it.owner == role);
            found.extend(triggers.map(|it| format!("owner of event trigger {}", it.name)));
            let publications = catalog.publications().filter(|it| it.owner == role);
            found.extend(publications.map(|it| format!("owner of publication {}", it.name)));
            let subscriptions = catalog.subscriptions().filter(|it| it.owner == role && it.database == database.oid);
            found.extend(subscriptions.map(|it| format!("owner of subscription {}", it.name)));
            let extensions = catalog.extensions().filter(|extension| extension.owner == role);
            found.extend(extensions.map(|extension| format!("owner of extension {}", extension.name)));
            for schema in catalog.schemas() {
                if schema.owner == role && role != DATABASE_OWNER_OID {
                    found.push(format!("owner of schema {}", schema.name));
                } else if granted(&schema.privileges, false) {
                    found.push(format!("privileges for schema {}", schema.name));
                }
            }
            for table in catalog.tables() {
                let policies = table.row_security.policies.iter().filter(|policy| policy.roles.contains(&role));
                found
                    .extend(policies.map(|policy| format!("target of policy {} on table {}", policy.name, table.name)));
            }
            for relation in relations(catalog) {
                let kind = relation.kind_name();
                let name = relation.name();
                if relation.owner() == role {
                    found.push(format!("owner of {kind} {name}"));
                } else if granted(relation.privileges(), false) || granted(relation.privileges(), true) {
                    found.push(format!("privileges for {kind} {name}"));
                }
                if super::row_type::names_any(&relation, &[role]) {
                    found.push(format!("privileges for type {name}"));
                }
            }
        }
        for member in self.catalog.roles() {
            for granted in member.member_of.iter().filter(|membership| membership.grantor == role) {
                let group = self.role_name(granted.role);
                found.push(format!("privileges for membership of role {} in role {group}", member.name));
            }
        }
        found.extend(self.parameters_naming(&[role]).iter().map(|name| format!("privileges for parameter {name}")));
        found.extend(self.stores_granted_to(&[role])?.iter().map(|name| format!("privileges for store {name}")));
        let defaults = self.catalog.roles().flat_map(|owner| {
            owner.default_privileges.iter().map(move |defaults| (owner, granted(&defaults.privileges, false)))
        });
        for (owner, granted) in defaults {
            if owner.oid == role || granted {
                let what = if owner.oid == role { "owner of" } else { "privileges for" };
                found.push(format!("{what} default privileges on new objects belonging to role {}", owner.name));
            }
        }
        Ok(found)
    }
}

/// Returns whether an entry grants nothing, like the entry of an owner without privileges.
pub(super) fn is_nothing(grant: &Grant) -> bool {
    grant.privileges.iter().map(|(privilege, _)| *privilege).collect::<Privileges>().is_empty()
}
