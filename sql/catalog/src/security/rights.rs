//! Privilege checks: role membership, the privileges of a role on an object, and those that a statement requires
//! ([`Access`]).

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::{DataType, relation_of_type};
use hashbrown::HashSet;

use super::acl::{Acl, PUBLIC_ROLE, Privileges, Securable};
use super::predefined::{DATABASE_OWNER_OID, MAINTAIN_OID, READ_ALL_DATA_OID, WRITE_ALL_DATA_OID};
use crate::{
    Catalog, Database, Grant, INFORMATION_SCHEMA_OID, Membership, Oid, PG_CATALOG_OID, PG_TOAST_OID, Privilege,
    Relation, Role, Schema,
};

/// A statement's access to one relation, schema or function, and the role whose privileges apply. The binder collects them while
/// it resolves names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    /// The statement looks up an object in a schema that it names.
    Schema(Oid),
    /// Calls a user-defined aggregate or an inlined function. Other routines are checked when they are called.
    Routine(Oid),
    /// Calls a built-in function that PUBLIC may not execute.
    BuiltInFunction(Oid),
    /// Reads or changes a relation.
    Relation {
        /// The OID of the relation.
        relation: Oid,
        /// The owner of the view that refers to the relation, or `None` for the role that runs the statement.
        role: Option<Oid>,
        privileges: Privileges,
        /// The positions of the columns that the statement reads.
        read: Vec<usize>,
        /// Positions of the columns that INSERT gives values for.
        inserted: Vec<usize>,
        /// Positions of the columns that UPDATE changes.
        updated: Vec<usize>,
    },
}

/// The kinds of role membership that a traversal of the role graph follows.
#[derive(Clone, Copy)]
enum Follow {
    All,
    Inherited,
    Settable,
}

/// Checks of role membership.
impl Catalog {
    /// Whether `member` is `role`, or a member of it directly or through others.
    pub fn is_member(&self, member: Oid, role: Oid) -> bool {
        member == role || self.reaches(member, role, Follow::All)
    }

    /// Whether `member` may become `role` by SET ROLE, or give it an object.
    pub fn can_set_role(&self, member: Oid, role: Oid) -> bool {
        member == role || self.is_superuser(member) || self.reaches(member, role, Follow::Settable)
    }

    /// Whether a role has the rights of another: as a superuser, as that role, or as a member that inherits.
    pub fn acts_as(&self, role: Oid, other: Oid) -> bool {
        role == other || self.is_superuser(role) || self.reaches(role, other, Follow::Inherited)
    }

    /// Whether the role exists and is a superuser.
    pub fn is_superuser(&self, role: Oid) -> bool {
        self.role(role).is_some_and(|role| role.superuser)
    }

    /// Returns the role itself and all roles whose privileges it inherits.
    pub fn inherited_roles(&self, role: Oid) -> Vec<Oid> {
        let mut found = vec![role];
        let mut seen: HashSet<Oid> = HashSet::from([role]);
        let mut at = 0;
        while let Some(next) = found.get(at).copied() {
            at += 1;
            found.extend(self.memberships(next, Follow::Inherited).filter(|role| seen.insert(*role)));
        }
        found
    }

    /// Whether a role has the ADMIN option on another, itself or through any chain of memberships.
    pub fn is_admin_of(&self, role: Oid, of: Oid) -> bool {
        self.is_superuser(role)
            || self.roles().any(|member| {
                let admin = |membership: &Membership| membership.role == of && membership.admin_option;
                member.member_of.iter().any(admin) && self.is_member(role, member.oid)
            })
    }

    /// Returns the roles that `role` is a direct member of. The owner of the database is a member of
    /// `pg_database_owner`.
    fn memberships(&self, role: Oid, follow: Follow) -> impl Iterator<Item = Oid> + '_ {
        let owns_database = self.database(self.database_oid()).is_some_and(|database| database.owner == role);
        let is_followed = move |membership: &&Membership| match follow {
            Follow::All => true,
            Follow::Inherited => membership.inherit_option,
            Follow::Settable => membership.set_option,
        };
        let granted = self.role(role).into_iter().flat_map(|member| &member.member_of).filter(is_followed);
        granted.map(|membership| membership.role).chain(owns_database.then_some(DATABASE_OWNER_OID))
    }

    fn reaches(&self, from: Oid, to: Oid, follow: Follow) -> bool {
        let mut seen = HashSet::new();
        let mut open = vec![from];
        while let Some(next) = open.pop() {
            for role in self.memberships(next, follow) {
                if role == to {
                    return true;
                }
                if seen.insert(role) {
                    open.push(role);
                }
            }
        }
        false
    }
}

/// Privilege checks.
impl Catalog {
    /// Returns whether an access control list gives a privilege to a role.
    pub(crate) fn allows(
        &self,
        role: Oid,
        kind: Securable,
        owner: Oid,
        stored: &[Grant],
        privilege: Privilege,
    ) -> bool {
        if self.is_superuser(role) {
            return true;
        }
        // The usual case, decided without writing the list out.
        if role == owner && !stored.iter().any(|grant| grant.grantee == owner) {
            return kind != Securable::Column && kind.all().contains(Privileges::of(&[privilege]));
        }
        let acl = Acl::of(kind, owner, stored, None);
        acl.rights_of(role, &|role, other| self.acts_as(role, other)).0.contains(Privileges::of(&[privilege]))
    }

    /// Returns the grants on a relation. Unlike [`Relation::privileges`], this also covers system relations.
    pub fn privileges_on<'a>(&'a self, relation: &'a Relation) -> &'a [Grant] {
        if let Relation::System(view) = relation { self.system_privileges(view) } else { relation.privileges() }
    }

    /// Returns whether `role` has a privilege on a whole table, view or sequence.
    pub fn has_privilege(&self, role: Oid, relation: Oid, privilege: Privilege) -> bool {
        let Some(relation) = self.relation_by_oid(relation) else { return self.is_superuser(role) };
        self.has_relation_privilege(role, &relation, privilege)
    }

    fn has_relation_privilege(&self, role: Oid, relation: &Relation, privilege: Privilege) -> bool {
        if let Relation::System(view) = relation {
            // The catalogs with passwords and values take a grant by name.
            let is_read = privilege == Privilege::Select && view.readable_by_all();
            return self.allows(role, Securable::Relation, BOOTSTRAP_ROLE_OID, self.system_privileges(view), privilege)
                || is_read && self.acts_as(role, READ_ALL_DATA_OID);
        }
        self.allows(role, relation.securable(), relation.owner(), relation.privileges(), privilege)
            || self.has_by_role(role, relation.oid(), privilege)
    }

    /// Whether `pg_read_all_data`, `pg_write_all_data` or `pg_maintain` gives the privilege.
    pub(crate) fn has_by_role(&self, role: Oid, relation: Oid, privilege: Privilege) -> bool {
        match privilege {
            Privilege::Select => self.acts_as(role, READ_ALL_DATA_OID),
            Privilege::Maintain => self.acts_as(role, MAINTAIN_OID),
            // A writer of `cron.job` could run commands as a superuser.
            Privilege::Insert | Privilege::Update | Privilege::Delete => {
                self.acts_as(role, WRITE_ALL_DATA_OID) && !self.is_extension_member(relation)
            }
            _ => false,
        }
    }

    /// Returns whether `role` has a privilege on a column through a grant on the column itself.
    fn has_column_grant(&self, role: Oid, relation: &Relation, column: usize, privilege: Privilege) -> bool {
        let stored = self.privileges_on(relation);
        if !stored.iter().any(|grant| grant.column == Some(column)) {
            return false;
        }
        let acl = Acl::of(Securable::Column, relation.owner(), stored, Some(column));
        acl.rights_of(role, &|role, other| self.acts_as(role, other)).0.contains(Privileges::of(&[privilege]))
    }

    /// Returns whether `role` has a privilege on a column, through a grant on the table or on the column.
    pub fn has_column_privilege(&self, role: Oid, relation: Oid, column: usize, privilege: Privilege) -> bool {
        self.relation_by_oid(relation).is_some_and(|relation| {
            self.has_relation_privilege(role, &relation, privilege)
                || self.has_column_grant(role, &relation, column, privilege)
        })
    }

    /// Returns whether `role` has a privilege on any column of a relation.
    pub fn has_any_column_privilege(&self, role: Oid, relation: Oid, privilege: Privilege) -> bool {
        self.relation_by_oid(relation).is_some_and(|relation| {
            self.has_relation_privilege(role, &relation, privilege)
                || relation.column_positions().any(|column| self.has_column_grant(role, &relation, column, privilege))
        })
    }

    /// Returns whether `role` has a privilege on a schema.
    pub fn has_schema_privilege(&self, role: Oid, schema: Oid, privilege: Privilege) -> bool {
        match self.schema(schema) {
            Some(schema) => {
                self.allows(role, Securable::Schema, schema.owner, &schema.privileges, privilege)
                    || privilege == Privilege::Usage
                        && (self.acts_as(role, READ_ALL_DATA_OID) || self.acts_as(role, WRITE_ALL_DATA_OID))
            }
            None if [PG_CATALOG_OID, INFORMATION_SCHEMA_OID, PG_TOAST_OID].contains(&schema) => {
                // `pg_toast` begins with the default privileges of a schema. The other two are open to all roles.
                let closed = (schema == PG_TOAST_OID).then_some(&[][..]);
                match self.built_in_acls.changed(Securable::Schema, schema).or(closed) {
                    Some(stored) if privilege == Privilege::Usage => {
                        self.allows(role, Securable::Schema, BOOTSTRAP_ROLE_OID, stored, privilege)
                            || self.acts_as(role, READ_ALL_DATA_OID)
                            || self.acts_as(role, WRITE_ALL_DATA_OID)
                    }
                    _ => privilege == Privilege::Usage || self.is_superuser(role),
                }
            }
            None => false,
        }
    }

    /// Returns the owner and the access control list of any type. An array type has those of its element type.
    pub fn type_acl(&self, data_type: DataType) -> (Oid, &[Grant]) {
        let relation = relation_of_type(data_type.custom).map(|(relation, _)| relation);
        if let Some(custom) = self.custom_type(data_type.custom) {
            // A multirange type has the privileges of its range type.
            let custom = custom.range_of_multirange().and_then(|range| self.custom_type(range)).unwrap_or(custom);
            (custom.owner, &custom.privileges)
        } else if let Some(table) = relation.and_then(|oid| self.table(oid)) {
            (table.owner, &table.type_privileges)
        } else if let Some(view) = relation.and_then(|oid| self.view(oid)) {
            (view.owner, &view.type_privileges)
        } else {
            let element = DataType { array: false, ..data_type };
            (BOOTSTRAP_ROLE_OID, self.built_in_privileges(Securable::Type, element.oid()))
        }
    }

    /// Whether `role` may use a type in the definition of an object.
    pub fn may_use_type(&self, role: Oid, data_type: DataType) -> bool {
        let (owner, stored) = self.type_acl(data_type);
        stored.is_empty() || self.allows(role, Securable::Type, owner, stored, Privilege::Usage)
    }

    /// Whether `role` may call a routine.
    pub fn may_execute(&self, role: Oid, function: &crate::Function) -> bool {
        function.privileges.is_empty()
            || self.allows(role, Securable::Function, function.owner, &function.privileges, Privilege::Execute)
    }

    /// Fails with 42501 unless `role` may call the routine, according to [`Catalog::may_execute`].
    pub fn require_execute(&self, role: Oid, function: &crate::Function) -> Result<()> {
        if self.may_execute(role, function) { Ok(()) } else { Err(denied(function.kind.noun(), &function.name)) }
    }

    /// Returns whether `role` has a privilege on a database.
    pub fn has_database_privilege(&self, role: Oid, database: &Database, privilege: Privilege) -> bool {
        self.allows(role, Securable::Database, database.owner, &database.privileges, privilege)
    }

    /// Fails with 42501 unless `role` has the privilege on the relation, according to [`Catalog::has_privilege`].
    pub fn require_privilege(&self, role: Oid, relation: Oid, privilege: Privilege) -> Result<()> {
        if self.has_privilege(role, relation, privilege) {
            return Ok(());
        }
        Err(self.denied_relation(relation))
    }

    /// Fails with 42501 unless the role has one of these privileges on the relation.
    pub fn require_one_of(&self, role: Oid, relation: Oid, privileges: &[Privilege]) -> Result<()> {
        if privileges.iter().any(|privilege| self.has_privilege(role, relation, *privilege)) {
            return Ok(());
        }
        Err(self.denied_relation(relation))
    }

    /// Fails with 42501 unless `role` has the privilege on the schema, according to [`Catalog::has_schema_privilege`].
    pub fn require_schema_privilege(&self, role: Oid, schema: Oid, privilege: Privilege) -> Result<()> {
        if self.has_schema_privilege(role, schema, privilege) {
            return Ok(());
        }
        Err(denied("schema", self.schema_name(schema).unwrap_or_default()))
    }

    /// The schema that qualifies a name given as text, if it exists.
    pub fn schema_of_name(&self, name: &str) -> Option<Oid> {
        match alluvium_types::text::split_qualified_name(name).ok()?.as_slice() {
            [.., schema, _] => self.schema_oid(schema),
            _ => None,
        }
    }

    /// Fails with 42501 if a name given as text is qualified by a schema that the role may not use.
    pub fn require_usage_of_name(&self, role: Oid, name: &str) -> Result<()> {
        self.schema_of_name(name).map_or(Ok(()), |schema| self.require_schema_privilege(role, schema, Privilege::Usage))
    }

    fn denied_relation(&self, relation: Oid) -> SqlError {
        let found = self.relation_by_oid(relation);
        let (kind, name) = found.as_ref().map_or(("relation", ""), |found| {
            (if let Relation::System(view) = found { view.noun() } else { found.kind_name() }, found.name())
        });
        denied(kind, name)
    }

    /// Fails with 42501 unless `caller` has all privileges that a statement needs. Accesses inside a view are checked
    /// against the view's owner.
    pub fn require_access(&self, caller: Oid, needed: &[Access]) -> Result<()> {
        let superuser = self.is_superuser(caller);
        for access in needed {
            match access {
                Access::Schema(_) if superuser => {}
                Access::Schema(schema) => self.require_schema_privilege(caller, *schema, Privilege::Usage)?,
                Access::Routine(oid) => {
                    let dropped = || {
                        SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {oid} does not exist"))
                    };
                    self.require_execute(caller, self.function(*oid).ok_or_else(dropped)?)?;
                }
                Access::BuiltInFunction(oid) => self.require_built_in_function(caller, *oid)?,
                Access::Relation { role: None, .. } if superuser => {}
                Access::Relation { relation, role, .. } => {
                    if !self.admits(role.unwrap_or(caller), access) {
                        return Err(self.denied_relation(*relation));
                    }
                }
            }
        }
        Ok(())
    }

    fn admits(&self, role: Oid, access: &Access) -> bool {
        let Access::Relation { relation, privileges, read, inserted, updated, .. } = access else { return true };
        let Some(found) = self.relation_by_oid(*relation) else { return false };
        privileges.iter().all(|privilege| {
            if self.has_relation_privilege(role, &found, privilege) {
                return true;
            }
            let columns = match privilege {
                Privilege::Select => read,
                Privilege::Insert => inserted,
                Privilege::Update => updated,
                _ => return false,
            };
            let has = |column: usize| self.has_column_grant(role, &found, column, privilege);
            // `count(*)` reads no column in particular: any one will do.
            if columns.is_empty() { found.column_positions().any(has) } else { columns.iter().copied().all(has) }
        })
    }
}

impl Relation {
    /// Returns the kind of object that determines which privileges the relation can have.
    pub fn securable(&self) -> Securable {
        if matches!(self, Relation::Sequence(_)) { Securable::Sequence } else { Securable::Relation }
    }

    /// Returns the grants on the relation and its columns. An index has the grants of its table. The grants on a system
    /// relation are kept in the catalog instead.
    pub fn privileges(&self) -> &[Grant] {
        match self {
            Relation::Table(table) => &table.privileges,
            Relation::View(view) => &view.privileges,
            Relation::Sequence(sequence) => &sequence.privileges,
            Relation::Index(index) => &index.table.privileges,
            Relation::System(_) => &[],
        }
    }

    /// Returns the grants on the row type of a table or view.
    pub fn type_privileges(&self) -> &[Grant] {
        match self {
            Relation::Table(table) => &table.type_privileges,
            Relation::View(view) => &view.type_privileges,
            Relation::Sequence(_) | Relation::Index(_) | Relation::System(_) => &[],
        }
    }

    /// Returns the positions of the relation's columns, without the dropped ones.
    pub fn column_positions(&self) -> Box<dyn Iterator<Item = usize> + '_> {
        match self {
            Relation::Table(table) => Box::new(table.live_columns().map(|(position, _)| position)),
            Relation::View(view) => Box::new(0..view.columns.len()),
            Relation::System(view) => Box::new(0..view.columns.len()),
            _ => Box::new(0..0),
        }
    }

    /// Position of a column by its name.
    pub fn column_position(&self, name: &str) -> Option<usize> {
        match self {
            Relation::Table(table) => table.column(name),
            Relation::View(view) => view.columns.iter().position(|(column, _)| column == name),
            Relation::System(view) => view.columns.iter().position(|(column, _)| *column == name),
            _ => None,
        }
    }
}

impl Schema {
    /// A session's schema for temporary objects. Whatever role the session takes on may use it; other sessions cannot
    /// create there.
    pub fn temporary(oid: Oid, name: &str) -> Self {
        let privileges = vec![(Privilege::Usage, false), (Privilege::Create, false)];
        let everyone = Grant { grantee: PUBLIC_ROLE, grantor: BOOTSTRAP_ROLE_OID, privileges, column: None };
        Self { oid, name: name.to_owned(), owner: BOOTSTRAP_ROLE_OID, privileges: vec![everyone] }
    }

    /// `public` of a new database, as PostgreSQL 15 makes it: everyone may use it, its database's owner creates in it.
    pub fn public() -> Self {
        let owner = DATABASE_OWNER_OID;
        let grant = |grantee, privileges: &[Privilege]| Grant {
            grantee,
            grantor: owner,
            privileges: privileges.iter().map(|privilege| (*privilege, false)).collect(),
            column: None,
        };
        let privileges =
            vec![grant(owner, &[Privilege::Usage, Privilege::Create]), grant(PUBLIC_ROLE, &[Privilege::Usage])];
        Self { oid: crate::PUBLIC_SCHEMA_OID, name: "public".to_owned(), owner, privileges }
    }
}

impl Role {
    /// Fails with 42501 with this message unless the role is a superuser.
    pub fn require_superuser(&self, message: &str) -> Result<()> {
        if self.superuser { Ok(()) } else { Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)) }
    }
}

/// Creates the permission-denied error, 42501.
pub fn denied(kind: &str, name: &str) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for {kind} {name}"))
}

/// Creates error 42501 for an `action` such as `create role`. The `detail` says which roles may take that action.
pub fn denied_action(action: &str, detail: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied to {action}")).with_detail(detail.into())
}
