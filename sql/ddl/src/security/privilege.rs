//! GRANT and REVOKE of privileges. Membership in roles is in `membership`, ALTER DEFAULT PRIVILEGES in
//! `default_privileges`.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::large_object::LargeObjects;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::{Acl, AclChange, PUBLIC_ROLE, Privileges, Securable};
use alluvium_catalog::types::type_name::existing_built_in_type;
use alluvium_catalog::{
    BuiltInAcl, Catalog, CustomType, Database, Function, Grant, INFORMATION_SCHEMA_OID, Oid, PG_CATALOG_OID,
    PG_TOAST_OID, Privilege, Relation, RoutineKind, Schema, SystemView, denied, system,
};
use alluvium_syntax::ast::{self, GrantTarget, Ident, ObjectAddress, ObjectClass, ObjectKind, RoleSpec};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::relation_of_type;

use crate::constraints::key_columns::names;
use crate::name_of;
use crate::routines::routine::{Found, signature_of};
use crate::transaction::{DdlTransaction, QualifiedName, qualified, undefined_relation};

/// GRANT and REVOKE.
pub(crate) fn execute(work: &mut DdlTransaction<'_>, statement: &ast::Grant) -> Result<()> {
    let targets = match &statement.target {
        GrantTarget::Objects(kind, objects) => objects.iter().map(|object| target(work, *kind, object)).collect(),
        GrantTarget::AllInSchemas(class, schemas) => all_in_schemas(work, *class, schemas),
        GrantTarget::Future(_) => Err(SqlError::internal("only default privileges are granted on future objects")),
    }?;
    let mut change = Change::new(work, statement)?;
    // A role without grant options changes nothing, and must not be left with the lock.
    if targets.iter().any(|target| change.may_change_built_in(&work.catalog, target)) {
        work.keep_roles(&change.grantees)?;
        work.lock_built_in_acls()?;
        change.has_built_in_lock = true;
    }
    targets.into_iter().try_for_each(|target| change.apply(work, target))
}

enum Target {
    Relation(QualifiedName, Securable),
    Schema(String),
    Database(String),
    Function(Oid),
    Type(Oid),
    /// The row type of a table or view.
    RowType(Relation),
    Store(String),
    /// A configuration parameter, by its name in lower case.
    Parameter(String),
    LargeObject(Oid),
    /// A built-in object, with its kind and its name in messages.
    BuiltIn(Securable, Oid, &'static str, String),
}

impl Target {
    fn built_in_function(oid: Oid) -> Self {
        let name = system::function_noun_and_name(oid).map_or("", |(_, name)| name);
        Self::BuiltIn(Securable::Function, oid, "function", name.to_owned())
    }

    fn system_relation(view: &SystemView) -> Self {
        Self::BuiltIn(Securable::Relation, view.oid, view.noun(), view.name.to_owned())
    }
}

fn target(work: &mut DdlTransaction<'_>, kind: ObjectKind, object: &ObjectAddress) -> Result<Target> {
    Ok(match kind {
        ObjectKind::Table => {
            let name = qualified(name_of(object)?, work)?;
            match work.find(&name)? {
                Some(Relation::System(view)) => Target::system_relation(view),
                _ => Target::Relation(name, Securable::Relation),
            }
        }
        ObjectKind::Sequence => Target::Relation(qualified(name_of(object)?, work)?, Securable::Sequence),
        ObjectKind::Function | ObjectKind::Procedure | ObjectKind::Routine => {
            match work.find_routine(kind, signature_of(object)?)? {
                Found::Defined(function) => Target::Function(function.oid),
                Found::Builtin(oid) => Target::built_in_function(oid),
            }
        }
        ObjectKind::Type | ObjectKind::Domain => {
            let name = name_of(object)?;
            let written = ast::TypeName::new(name.clone());
            let built_in = existing_built_in_type(&written, work.context.search_path, || Some(&*work.catalog)).ok();
            let found = built_in.or_else(|| work.custom_type_of(&written));
            let name = qualified(name, work)?;
            work.require_usage(&name)?;
            let custom = work.find_type(&name);
            if kind == ObjectKind::Domain && found.is_some() && custom.as_ref().is_none_or(|it| it.domain().is_none()) {
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a domain")));
            }
            match (custom, found) {
                (Some(custom), _) if custom.range_of_multirange().is_some() => {
                    let error =
                        SqlError::new(SqlState::INVALID_GRANT_OPERATION, "cannot set privileges of multirange types");
                    return Err(error.with_hint("Set the privileges of the range type instead."));
                }
                (Some(custom), _) => Target::Type(custom.oid),
                (None, Some(found)) if found.array => {
                    let error =
                        SqlError::new(SqlState::INVALID_GRANT_OPERATION, "cannot set privileges of array types");
                    return Err(error.with_hint("Set the privileges of the element type instead."));
                }
                (None, Some(found)) => {
                    match relation_of_type(found.custom).and_then(|(oid, _)| work.catalog.relation_by_oid(oid)) {
                        None | Some(Relation::System(_)) => {
                            Target::BuiltIn(Securable::Type, found.oid(), "type", name.name)
                        }
                        Some(relation) => Target::RowType(relation),
                    }
                }
                (None, None) => return Err(crate::types::custom_type::undefined_type(&name)),
            }
        }
        ObjectKind::LargeObject => Target::LargeObject(super::large_object::oid_of(work, object)?),
        ObjectKind::Language => {
            let name = &name_of(object)?.name;
            match system::LANGUAGES.iter().find(|(_, known, ..)| known == name) {
                Some((oid, _, true, _)) => Target::BuiltIn(Securable::Language, *oid, "language", name.clone()),
                Some(_) => {
                    return Err(SqlError::new(
                        SqlState::WRONG_OBJECT_TYPE,
                        format!("language \"{name}\" is not trusted"),
                    ).with_detail("GRANT and REVOKE are not allowed on untrusted languages, because only superusers can use untrusted languages."));
                }
                None => {
                    return Err(SqlError::new(
                        SqlState::UNDEFINED_OBJECT,
                        format!("language \"{name}\" does not exist"),
                    ));
                }
            }
        }
        ObjectKind::Parameter => Target::Parameter(name_of(object)?.dotted().to_ascii_lowercase()),
        ObjectKind::Store => Target::Store(name_of(object)?.name.clone()),
        ObjectKind::Schema => {
            let name = name_of(object)?.name.clone();
            match work.schema(&name)? {
                oid @ (PG_CATALOG_OID | INFORMATION_SCHEMA_OID | PG_TOAST_OID) => {
                    Target::BuiltIn(Securable::Schema, oid, "schema", name)
                }
                _ => Target::Schema(name),
            }
        }
        ObjectKind::Database => Target::Database(name_of(object)?.name.clone()),
        other => return Err(SqlError::unsupported(format!("a privilege on a {}", other.noun()))),
    })
}

/// Returns the objects that ON ALL TABLES IN SCHEMA or a similar clause selects.
fn all_in_schemas(work: &DdlTransaction<'_>, class: ObjectClass, schemas: &[Ident]) -> Result<Vec<Target>> {
    let mut found = Vec::new();
    for Ident { name: schema, .. } in schemas {
        let oid = work.schema(schema)?;
        work.catalog.require_schema_privilege(work.context.role, oid, Privilege::Usage)?;
        match class {
            ObjectClass::Tables => {
                found.extend(system::views().filter(|view| view.schema_oid() == oid).map(Target::system_relation));
            }
            ObjectClass::Functions | ObjectClass::Routines => {
                found.extend(work.catalog.built_in_functions_in(oid).map(Target::built_in_function));
            }
            _ => {}
        }
        let mut add = |of: Oid, name: &str, kind: Securable| {
            if of == oid {
                found.push(Target::Relation(
                    QualifiedName { schema: Some(schema.clone()), name: name.to_owned() },
                    kind,
                ));
            }
        };
        match class {
            ObjectClass::Tables => {
                work.catalog.tables().for_each(|table| add(table.schema, &table.name, Securable::Relation));
                work.catalog.views().for_each(|view| add(view.schema, &view.name, Securable::Relation));
            }
            ObjectClass::Sequences => {
                let sequences = work.catalog.sequences();
                sequences.for_each(|sequence| add(sequence.schema, &sequence.name, Securable::Sequence));
            }
            _ => {
                let is_meant = |function: &Function| match class {
                    ObjectClass::Functions => function.kind != RoutineKind::Procedure,
                    ObjectClass::Procedures => function.kind == RoutineKind::Procedure,
                    _ => class == ObjectClass::Routines,
                };
                let functions =
                    work.catalog.functions().filter(|function| function.schema == oid && is_meant(function));
                found.extend(functions.map(|function| Target::Function(function.oid)));
            }
        }
    }
    Ok(found)
}

/// One GRANT or REVOKE, apart from its objects.
pub(crate) struct Change {
    /// Privileges as written, each with its column list; `None` is ALL.
    items: Vec<(Option<String>, Vec<String>)>,
    grantees: Vec<Oid>,
    /// The role whose grant options are used.
    granting: Oid,
    grant: bool,
    with_option: bool,
    option_only: bool,
    cascade: bool,
    /// Whether the access control lists of built-in objects are locked.
    has_built_in_lock: bool,
}

/// The target of a GRANT or REVOKE, as described in messages.
struct Subject<'a> {
    /// The object's OID, or 0 for a store, a parameter or a large object.
    oid: Oid,
    kind: Securable,
    owner: Oid,
    /// The object's kind as messages name it, such as `table` or `view`.
    word: &'a str,
    name: &'a str,
}

impl Change {
    fn new(work: &DdlTransaction<'_>, statement: &ast::Grant) -> Result<Self> {
        let role = |role: &RoleSpec| if *role == RoleSpec::Public { Ok(PUBLIC_ROLE) } else { Ok(work.role(role)?.oid) };
        let grantees = statement.grantees.iter().map(role).collect::<Result<Vec<_>>>()?;
        let item = |given: &ast::Privilege| (given.name.as_ref().map(|name| name.name.clone()), names(&given.columns));
        let items: Vec<_> = statement.privileges.iter().map(item).collect();
        let current = work.context.role;
        let granting = statement.grantor.as_ref().map_or(Ok(current), |role| work.role(role).map(|role| role.oid))?;
        if granting != current {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "grantor must be current user"));
        }
        let grant = !statement.revoke;
        let with_option = grant && statement.grant_option;
        let option_only = !grant && statement.grant_option;
        if with_option && grantees.contains(&PUBLIC_ROLE) {
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, "grant options can only be granted to roles"));
        }
        Ok(Self {
            items,
            grantees,
            granting,
            grant,
            with_option,
            option_only,
            cascade: statement.cascade,
            has_built_in_lock: false,
        })
    }

    /// The requested object privileges, and whether they were written as ALL.
    fn wanted(&self, kind: Securable) -> Result<(Privileges, bool)> {
        let mut wanted = Privileges::NONE;
        let mut all = false;
        for (word, columns) in &self.items {
            if !columns.is_empty() {
                if kind != Securable::Relation {
                    let message = "column privileges are only valid for relations";
                    return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
                }
                continue;
            }
            all |= word.is_none();
            wanted = wanted.union(self.privilege(word.as_deref(), kind)?);
        }
        Ok((wanted, all))
    }

    fn privilege(&self, word: Option<&str>, kind: Securable) -> Result<Privileges> {
        let Some(word) = word else { return Ok(kind.all()) };
        let privilege = Privilege::from_word(word)
            .ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, format!("unrecognized privilege type \"{word}\"")))?;
        if kind == Securable::Store && privilege == Privilege::Usage {
            return Ok(kind.all());
        }
        let wanted = Privileges::of(&[privilege]);
        if kind.all().contains(wanted) {
            return Ok(wanted);
        }
        let usage_on_table = kind == Securable::Relation && privilege == Privilege::Usage;
        let what = if kind == Securable::Relation && !usage_on_table { "relation" } else { kind.word() };
        let message = format!("invalid privilege type {} for {what}", privilege.word());
        Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message))
    }

    fn apply(&self, work: &mut DdlTransaction<'_>, target: Target) -> Result<()> {
        match target {
            Target::Relation(name, kind) => self.on_relation(work, &name, kind),
            Target::BuiltIn(kind, oid, word, name) => {
                self.on_built_in(work, &Subject { oid, kind, owner: BOOTSTRAP_ROLE_OID, word, name: &name })
            }
            Target::Schema(name) => {
                let oid = work.schema(&name)?;
                work.lock(oid, TableLockMode::ShareUpdateExclusive)?;
                work.refresh()?;
                let Some(schema) = work.catalog.schema(oid).cloned() else {
                    return Err(crate::transaction::system_relation(&name));
                };
                let subject =
                    Subject { oid, kind: Securable::Schema, owner: schema.owner, word: "schema", name: &name };
                let (wanted, all) = self.wanted(Securable::Schema)?;
                let mut stored = schema.privileges.clone();
                self.change(work, &subject, &mut stored, None, wanted, all)?;
                work.put(Object::Schema(Schema { privileges: stored, ..Schema::clone(&schema) }))
            }
            Target::Parameter(name) => self.on_parameter(work, &name),
            Target::Store(name) => {
                let mut acl = work.lock_store_acl(&name)?;
                let subject =
                    Subject { oid: 0, kind: Securable::Store, owner: BOOTSTRAP_ROLE_OID, word: "store", name: &name };
                let (wanted, all) = self.wanted(Securable::Store)?;
                self.change(work, &subject, &mut acl.privileges, None, wanted, all)?;
                work.put(Object::StoreAcl(acl))
            }
            Target::LargeObject(oid) => {
                let kind = Securable::LargeObject;
                let name = format!("large object {oid}");
                let subject = |owner| Subject { oid: 0, kind, owner, word: kind.word(), name: &name };
                let (wanted, all) = self.wanted(kind)?;
                let may_pass_on = |grant: &Grant| {
                    grant.privileges.iter().any(|(_, option)| *option)
                        && work.catalog.acts_as(self.granting, grant.grantee)
                };
                // A role without grant options gets an error or a warning, and must not be left with the lock.
                if let Some(mut found) =
                    work.foreign_large_object(oid)?.filter(|found| !found.privileges.iter().any(may_pass_on))
                {
                    return self.change(work, &subject(found.owner), &mut found.privileges, None, wanted, all);
                }
                work.keep_roles(&self.grantees)?;
                let (tree, mut found) = work.lock_large_object(oid)?;
                self.change(work, &subject(found.owner), &mut found.privileges, None, wanted, all)?;
                LargeObjects { statement: &work.statement(), tree }.put_metadata(oid, &found)
            }
            Target::RowType(relation) => self.on_row_type(work, relation),
            Target::Type(oid) => {
                work.lock(oid, TableLockMode::ShareUpdateExclusive)?;
                work.refresh()?;
                // A type that was dropped during the wait has lost all its privileges, as if this statement had come first.
                let Some(found) = work.catalog.custom_type(oid).cloned() else { return Ok(()) };
                let subject =
                    Subject { oid, kind: Securable::Type, owner: found.owner, word: "type", name: &found.name };
                let (wanted, all) = self.wanted(Securable::Type)?;
                let mut stored = found.privileges.clone();
                self.change(work, &subject, &mut stored, None, wanted, all)?;
                work.put(Object::Type(CustomType { privileges: stored, ..CustomType::clone(&found) }))
            }
            Target::Function(oid) => {
                work.lock(oid, TableLockMode::ShareUpdateExclusive)?;
                work.refresh()?;
                // The routine may have been dropped during the wait, with all its privileges.
                let Some(function) = work.catalog.function(oid).cloned() else { return Ok(()) };
                let kind = Securable::Function;
                let owner = function.owner;
                let subject = Subject { oid, kind, owner, word: function.kind.noun(), name: &function.name };
                let (wanted, all) = self.wanted(kind)?;
                let mut stored = function.privileges.clone();
                self.change(work, &subject, &mut stored, None, wanted, all)?;
                work.put(Object::Function(Function { privileges: stored, ..Function::clone(&function) }))
            }
            Target::Database(name) => {
                let oid = work.catalog.database_by_name(&name).map(|database| database.oid).ok_or_else(|| {
                    SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
                })?;
                work.lock(oid, TableLockMode::ShareUpdateExclusive)?;
                work.refresh()?;
                let database = work.catalog.database(oid).cloned();
                let database = database.ok_or_else(|| SqlError::internal("a locked database no longer exists"))?;
                let subject =
                    Subject { oid, kind: Securable::Database, owner: database.owner, word: "database", name: &name };
                let (wanted, all) = self.wanted(Securable::Database)?;
                let mut stored = database.privileges.clone();
                self.change(work, &subject, &mut stored, None, wanted, all)?;
                work.put(Object::Database(Database { privileges: stored, ..Database::clone(&database) }))
            }
        }
    }

    /// Whether the target is a built-in object on which the granting role has a grant option.
    fn may_change_built_in(&self, catalog: &Catalog, target: &Target) -> bool {
        let Target::BuiltIn(kind, oid, ..) = target else { return false };
        self.has_grant_option(catalog, BOOTSTRAP_ROLE_OID, catalog.built_in_privileges(*kind, *oid))
    }

    /// Whether the granting role has any grant option on an object with this owner and access control list.
    fn has_grant_option(&self, catalog: &Catalog, owner: Oid, stored: &[Grant]) -> bool {
        let may_pass_on = |grant: &Grant| {
            grant.privileges.iter().any(|(_, option)| *option) && catalog.acts_as(self.granting, grant.grantee)
        };
        catalog.acts_as(self.granting, owner) || stored.iter().any(may_pass_on)
    }

    fn on_row_type(&self, work: &mut DdlTransaction<'_>, mut relation: Relation) -> Result<()> {
        let kind = Securable::Type;
        let (wanted, all) = self.wanted(kind)?;
        // A role without grant options gets an error or a warning, and must not be left with the lock.
        let may_change = self.has_grant_option(&work.catalog, relation.owner(), relation.type_privileges());
        if may_change {
            work.keep_roles(&self.grantees)?;
            let name = QualifiedName { schema: None, name: relation.name().to_owned() };
            relation =
                work.lock_row_type(relation.oid())?.ok_or_else(|| crate::types::custom_type::undefined_type(&name))?;
        }
        let subject =
            Subject { oid: relation.oid(), kind, owner: relation.owner(), word: kind.word(), name: relation.name() };
        let mut stored = relation.type_privileges().to_vec();
        self.change(work, &subject, &mut stored, None, wanted, all)?;
        if may_change { work.put_row_type_acl(&relation, stored) } else { Ok(()) }
    }

    fn on_parameter(&self, work: &mut DdlTransaction<'_>, name: &str) -> Result<()> {
        let kind = Securable::Parameter;
        let subject = Subject { oid: 0, kind, owner: BOOTSTRAP_ROLE_OID, word: kind.word(), name };
        let (wanted, all) = self.wanted(kind)?;
        let mut stored = work.catalog.parameter_privileges(name).to_vec();
        if stored.is_empty() {
            // As in PostgreSQL, REVOKE ignores a name on which nothing has been granted.
            if !self.grant {
                return Ok(());
            }
            alluvium_settings::assignment::check_grantable_name(name)?;
        }
        // A role without grant options gets an error or a warning, and must not be left with the lock.
        if !self.has_grant_option(&work.catalog, subject.owner, &stored) {
            return self.change(work, &subject, &mut stored, None, wanted, all);
        }
        work.keep_roles(&self.grantees)?;
        let mut stored = work.lock_parameter_acl(name)?;
        self.change(work, &subject, &mut stored, None, wanted, all)?;
        work.put_parameter_acl(name, stored)
    }

    /// Applies the GRANT or REVOKE to a built-in object. On a system catalog or a system schema, only read access can
    /// be granted. ALL means read access there, and any other privilege fails with 0A000.
    fn on_built_in(&self, work: &mut DdlTransaction<'_>, subject: &Subject<'_>) -> Result<()> {
        let Subject { kind, oid, .. } = *subject;
        let relation = work.catalog.relation_by_oid(oid).filter(|_| kind == Securable::Relation);
        let effective = match &relation {
            Some(Relation::System(view)) if self.grant && view.is_table() => Privileges::of(&[Privilege::Select]),
            None if self.grant && kind == Securable::Schema => Privileges::of(&[Privilege::Usage]),
            _ => kind.all(),
        };
        let (wanted, all) = self.wanted(kind)?;
        let mut changes = Vec::from_iter((!wanted.is_empty()).then_some((None, wanted, all)));
        if let Some(relation) = &relation {
            let columns = self.columns(&work.catalog, relation, wanted)?;
            changes.extend(columns.into_iter().map(|(column, wanted, all)| (Some(column), wanted, all)));
        }
        let mut privileges = work.catalog.built_in_privileges(kind, oid).to_vec();
        for (column, wanted, all) in changes {
            if let Some(other) = wanted.minus(effective).iter().next().filter(|_| !all) {
                return Err(SqlError::unsupported(format!("granting {} on a system {}", other.word(), subject.word)));
            }
            self.change(work, subject, &mut privileges, column, wanted.intersection(effective), all)?;
        }
        if !self.has_built_in_lock {
            return Ok(());
        }
        // The row's key begins with the system catalog.
        work.outcome.note_grant(kind.class());
        work.put(Object::BuiltInAcl(BuiltInAcl { kind, oid, privileges }))
    }

    fn on_relation(&self, work: &mut DdlTransaction<'_>, name: &QualifiedName, asked: Securable) -> Result<()> {
        let found =
            work.lock_relation(name, TableLockMode::ShareUpdateExclusive)?.ok_or_else(|| undefined_relation(name))?;
        let kind = found.securable();
        match &found {
            Relation::Index(index) => {
                let message = format!("\"{}\" is an index", index.name());
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            other if asked == Securable::Sequence && kind != asked => {
                let message = format!("\"{}\" is not a sequence", other.name());
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            _ => {}
        }
        let (wanted, all) = self.wanted(kind)?;
        let subject =
            Subject { oid: found.oid(), kind, owner: found.owner(), word: found.kind_name(), name: found.name() };
        let mut stored = found.privileges().to_vec();
        if !wanted.is_empty() {
            self.change(work, &subject, &mut stored, None, wanted, all)?;
        }
        for (column, wanted, all) in self.columns(&work.catalog, &found, wanted)? {
            self.change(work, &subject, &mut stored, Some(column), wanted, all)?;
        }
        work.put_with_privileges(found, stored)
    }

    /// The requested column privileges. What is revoked on the whole relation is revoked on each column too.
    fn columns(
        &self,
        catalog: &Catalog,
        found: &Relation,
        whole: Privileges,
    ) -> Result<Vec<(usize, Privileges, bool)>> {
        let mut columns: Vec<(usize, Privileges, bool)> = Vec::new();
        let mut add = |column: usize, wanted: Privileges, all: bool| match columns
            .iter_mut()
            .find(|(known, ..)| *known == column)
        {
            Some((_, known, _)) => *known = known.union(wanted),
            None => columns.push((column, wanted, all)),
        };
        let of_columns = whole.intersection(Securable::Column.all());
        if !self.grant && !of_columns.is_empty() {
            for grant in catalog.privileges_on(found) {
                grant.column.into_iter().for_each(|column| add(column, of_columns, true));
            }
        }
        for (word, names) in &self.items {
            for name in names {
                let wanted = self.privilege(word.as_deref(), Securable::Column)?;
                let column = found.column_position(name).ok_or_else(|| {
                    let message = format!("column \"{name}\" of relation \"{}\" does not exist", found.name());
                    SqlError::new(SqlState::UNDEFINED_COLUMN, message)
                })?;
                add(column, wanted, word.is_none());
            }
        }
        Ok(columns)
    }

    /// Changes the access control list of an object or of one of its columns.
    fn change(
        &self,
        work: &mut DdlTransaction<'_>,
        subject: &Subject<'_>,
        stored: &mut Vec<Grant>,
        column: Option<usize>,
        wanted: Privileges,
        all: bool,
    ) -> Result<()> {
        let catalog = &work.catalog;
        let kind = if column.is_some() { Securable::Column } else { subject.kind };
        let mut acl = Acl::of(kind, subject.owner, stored, column);
        let whole = Acl::of(subject.kind, subject.owner, stored, None);
        let (grantor, options) = select_grantor(catalog, self.granting, subject.owner, wanted, &[&acl, &whole]);
        let acts_as = &|role, other| catalog.acts_as(role, other);
        if options.is_empty() {
            let any = acl.rights_of(grantor, acts_as).0.union(whole.rights_of(grantor, acts_as).0);
            if any.is_empty() {
                return Err(denied(subject.word, subject.name));
            }
        }
        let possible = wanted.intersection(options);
        if possible.is_empty() || !all && possible != wanted {
            self.warn(work, subject.name, possible.is_empty());
        }
        for grantee in self.grantees.iter().copied() {
            let held = if self.option_only { Privileges::NONE } else { possible };
            let options = if self.with_option || !self.grant { possible } else { Privileges::NONE };
            let change = AclChange { grantee, grantor, held, options };
            match self.grant {
                true => acl.grant(change, acts_as)?,
                false => acl.revoke(change, self.cascade, acts_as)?,
            }
        }
        stored.retain(|grant| grant.column != column);
        stored.extend(acl.grants(column));
        if !possible.is_empty() {
            work.outcome.note_grant(subject.oid);
        }
        Ok(())
    }

    fn warn(&self, work: &DdlTransaction<'_>, name: &str, none: bool) {
        let (state, done) = match self.grant {
            true => (SqlState::PRIVILEGE_NOT_GRANTED, "were granted"),
            false => (SqlState::PRIVILEGE_NOT_REVOKED, "could be revoked"),
        };
        let how_many = if none { "no" } else { "not all" };
        work.warning_of(state, format!("{how_many} privileges {done} for \"{name}\""));
    }

    /// Changes the default privileges for new objects of a kind. `options` are those of the role that will own the
    /// objects.
    pub(crate) fn change_defaults(
        &self,
        work: &DdlTransaction<'_>,
        kind: Securable,
        owner: Oid,
        acl: &mut Acl,
    ) -> Result<()> {
        let (wanted, _) = self.wanted(kind)?;
        let acts_as = &|role, other| work.catalog.acts_as(role, other);
        for grantee in self.grantees.iter().copied() {
            let held = if self.option_only { Privileges::NONE } else { wanted };
            let options = if self.with_option || !self.grant { wanted } else { Privileges::NONE };
            let change = AclChange { grantee, grantor: owner, held, options };
            match self.grant {
                true => acl.grant(change, acts_as)?,
                false => acl.revoke(change, self.cascade, acts_as)?,
            }
        }
        Ok(())
    }

    /// The GRANT or REVOKE within ALTER DEFAULT PRIVILEGES, and the kind of object that it names.
    pub(crate) fn of_defaults(work: &DdlTransaction<'_>, statement: &ast::Grant) -> Result<(Self, Securable)> {
        if statement.privileges.iter().any(|privilege| !privilege.columns.is_empty()) {
            let message = "default privileges cannot be set for columns";
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
        }
        let kind = match &statement.target {
            GrantTarget::Future(ObjectClass::Tables) => Securable::Relation,
            GrantTarget::Future(ObjectClass::Sequences) => Securable::Sequence,
            GrantTarget::Future(ObjectClass::Types) => Securable::Type,
            GrantTarget::Future(ObjectClass::Schemas) => Securable::Schema,
            GrantTarget::Future(ObjectClass::Functions | ObjectClass::Routines) => Securable::Function,
            GrantTarget::Future(ObjectClass::LargeObjects) => Securable::LargeObject,
            _ => return Err(SqlError::internal("default privileges are granted on future objects")),
        };
        Ok((Self::new(work, statement)?, kind))
    }
}

/// Returns the role in whose name `role` grants or revokes, and which of the `wanted` privileges it can grant. A role
/// with the owner's privileges acts as the owner. Otherwise, among the roles whose privileges it has, the one with the
/// most grant options is chosen.
fn select_grantor(catalog: &Catalog, role: Oid, owner: Oid, wanted: Privileges, lists: &[&Acl]) -> (Oid, Privileges) {
    if role == owner || catalog.is_superuser(role) {
        return (owner, wanted);
    }
    let options = |role: Oid| {
        let own = lists.iter().fold(Privileges::NONE, |all, list| all.union(list.own_options(role)));
        if role == owner { wanted } else { own.intersection(wanted) }
    };
    let mut best = (role, options(role));
    for other in catalog.inherited_roles(role) {
        let options = options(other);
        if options.len() > best.1.len() {
            best = (other, options);
        }
    }
    best
}
