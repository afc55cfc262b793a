//! Privileges on built-in objects: functions, types, languages, system relations and the two system schemas.
//!
//! These objects are code, so the first GRANT or REVOKE gives an object's list a row of its own. Until then it has its initial
//! privileges, which `pg_init_privs` shows, so that dumps have only the changes. The bootstrap role owns them all.
//!
//! A function is *restricted* if it has a row and PUBLIC may not execute it. Plans list only the calls of those, and are made again
//! when the set changes. The functions of [`ADMINISTRATIVE_FUNCTIONS`] check their caller themselves.

use std::hash::BuildHasher;
use std::sync::{Arc, LazyLock};

use alluvium_base::error::Result;
use alluvium_types::DataType;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::functions::{Builtin, FunctionRef};
use foldhash::quality::FixedState;
use serde::{Deserialize, Serialize};

use super::acl::{PUBLIC_ROLE, Privileges, Securable};
use super::rights::denied;
use crate::snapshot::shared_map::SharedMap;
use crate::{Catalog, Grant, Oid, Privilege, SystemView, class, system};

/// The functions that PUBLIC may not execute in a new database.
const ADMINISTRATIVE_FUNCTIONS: &[&str] = &[
    "alluvium_advance_transaction_ids",
    "alluvium_check",
    "alluvium_hold",
    "alluvium_release",
    "bt_index_check",
    "bt_index_parent_check",
    "gin_index_check",
    "lo_export",
    "lo_import",
    "pg_create_restore_point",
    "pg_current_logfile",
    "pg_reload_conf",
    "pg_replication_origin_advance",
    "pg_replication_origin_create",
    "pg_replication_origin_drop",
    "pg_replication_origin_oid",
    "pg_replication_origin_progress",
    "pg_replication_origin_session_is_setup",
    "pg_replication_origin_session_progress",
    "pg_replication_origin_session_reset",
    "pg_replication_origin_session_setup",
    "pg_replication_origin_xact_reset",
    "pg_replication_origin_xact_setup",
    "pg_stat_reset",
    "pg_stat_reset_shared",
    "pg_stat_reset_single_table_counters",
    "pg_stat_statements_reset",
    "verify_heapam",
];

/// The access control list of a built-in object in one database.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BuiltInAcl {
    pub kind: Securable,
    /// The object's OID in the system catalog of its kind.
    pub oid: Oid,
    pub privileges: Vec<Grant>,
}

impl BuiltInAcl {
    fn restricts_function(&self) -> bool {
        self.kind == Securable::Function && !self.privileges.iter().any(|grant| grant.grantee == PUBLIC_ROLE)
    }
}

/// The access control lists of the built-in objects in one database.
#[derive(Clone, Debug, Default)]
pub(crate) struct BuiltInAcls {
    /// The access control lists, keyed by system catalog and OID.
    lists: SharedMap<(Oid, Oid), Arc<BuiltInAcl>>,
    /// The number of restricted functions: built-in functions with a stored list that does not let PUBLIC execute them.
    restricted_count: usize,
    /// The exclusive OR of the hashes of the restricted functions' OIDs.
    pub restricted_digest: u64,
}

impl BuiltInAcls {
    /// Adds the access control list of a built-in object, which must not have one yet.
    pub fn insert(&mut self, acl: BuiltInAcl) {
        if acl.restricts_function() {
            self.restricted_count += 1;
            self.restricted_digest ^= FixedState::with_seed(1).hash_one(acl.oid);
        }
        self.lists.insert((acl.kind.class(), acl.oid), Arc::new(acl));
    }

    pub fn remove(&mut self, class: Oid, oid: Oid) {
        if self.lists.remove(&(class, oid)).is_some_and(|acl| acl.restricts_function()) {
            self.restricted_count -= 1;
            self.restricted_digest ^= FixedState::with_seed(1).hash_one(oid);
        }
    }

    /// The privileges of an object, if they have been changed.
    pub fn changed(&self, kind: Securable, oid: Oid) -> Option<&[Grant]> {
        self.lists.get(&(kind.class(), oid)).map(|acl| acl.privileges.as_slice())
    }
}

fn grant(grantee: Oid, privileges: Privileges) -> Grant {
    let privileges = privileges.iter().map(|privilege| (privilege, false)).collect();
    Grant { grantee, grantor: BOOTSTRAP_ROLE_OID, privileges, column: None }
}

impl SystemView {
    /// Returns the privileges on the system view in a new database.
    pub(crate) fn initial_privileges(&self) -> &'static [Grant] {
        const SELECT: Privileges = Privileges::of(&[Privilege::Select]);
        static READABLE: LazyLock<[Grant; 2]> =
            LazyLock::new(|| [grant(BOOTSTRAP_ROLE_OID, Securable::Relation.all()), grant(PUBLIC_ROLE, SELECT)]);
        static SUBSCRIPTIONS: LazyLock<Vec<Grant>> = LazyLock::new(|| {
            let columns =
                system::find_by_oid(class::SUBSCRIPTION).into_iter().flat_map(|view| view.columns).enumerate();
            let public = columns.filter(|(_, (name, _))| *name != "subconninfo");
            let public = public.map(|(at, _)| Grant { column: Some(at), ..grant(PUBLIC_ROLE, SELECT) });
            std::iter::once(READABLE[0].clone()).chain(public).collect()
        });
        static MONITORED: LazyLock<[Grant; 2]> =
            LazyLock::new(|| [READABLE[0].clone(), grant(crate::READ_ALL_STATS_OID, SELECT)]);
        match self.readers {
            _ if self.oid == class::SUBSCRIPTION => &SUBSCRIPTIONS,
            system::Readers::Public => READABLE.as_slice(),
            system::Readers::Monitors => MONITORED.as_slice(),
            system::Readers::Private => &READABLE[..1],
        }
    }
}

/// The privileges of a built-in object in a new database; empty for the defaults of its kind.
pub(crate) fn initial_privileges(kind: Securable, oid: Oid) -> &'static [Grant] {
    static ADMINISTRATIVE: LazyLock<[Grant; 1]> =
        LazyLock::new(|| [grant(BOOTSTRAP_ROLE_OID, Securable::Function.all())]);
    static MONITORING: LazyLock<[Grant; 2]> = LazyLock::new(|| {
        [BOOTSTRAP_ROLE_OID, super::predefined::MONITOR_OID].map(|role| grant(role, Securable::Function.all()))
    });
    static SCHEMA: LazyLock<[Grant; 2]> = LazyLock::new(|| {
        [grant(BOOTSTRAP_ROLE_OID, Securable::Schema.all()), grant(PUBLIC_ROLE, Privileges::of(&[Privilege::Usage]))]
    });
    match kind {
        Securable::Relation => system::find_by_oid(oid).map_or(&[], SystemView::initial_privileges),
        Securable::Function if system::signatures_of("pg_current_logfile").any(|(own, _)| own == oid) => {
            MONITORING.as_slice()
        }
        Securable::Function if administrative_functions().contains(&oid) => ADMINISTRATIVE.as_slice(),
        Securable::Schema if oid != crate::PG_TOAST_OID => SCHEMA.as_slice(),
        _ => &[],
    }
}

/// The OIDs of [`ADMINISTRATIVE_FUNCTIONS`].
pub(crate) fn administrative_functions() -> &'static [Oid] {
    static OIDS: LazyLock<Vec<Oid>> = LazyLock::new(|| {
        ADMINISTRATIVE_FUNCTIONS.iter().flat_map(|name| system::signatures_of(name)).map(|(oid, _)| oid).collect()
    });
    &OIDS
}

impl Catalog {
    /// Returns the access control lists of built-in objects that have been changed.
    pub fn built_in_acls(&self) -> impl Iterator<Item = &Arc<BuiltInAcl>> {
        self.built_in_acls.lists.values()
    }

    /// The privileges on a built-in object; empty for the defaults of its kind.
    pub fn built_in_privileges(&self, kind: Securable, oid: Oid) -> &[Grant] {
        self.built_in_acls.changed(kind, oid).unwrap_or_else(|| initial_privileges(kind, oid))
    }

    /// The privileges on a system relation and on its columns.
    pub(crate) fn system_privileges(&self, view: &SystemView) -> &[Grant] {
        self.built_in_acls.changed(Securable::Relation, view.oid).unwrap_or_else(|| view.initial_privileges())
    }

    /// Whether a role has a privilege on a built-in object.
    pub fn has_built_in_privilege(&self, role: Oid, kind: Securable, oid: Oid, privilege: Privilege) -> bool {
        self.allows(role, kind, BOOTSTRAP_ROLE_OID, self.built_in_privileges(kind, oid), privilege)
    }

    /// Fails with 42501 unless a role may execute the built-in function of this OID.
    pub fn require_built_in_function(&self, role: Oid, oid: Oid) -> Result<()> {
        if self.has_built_in_privilege(role, Securable::Function, oid, Privilege::Execute) {
            return Ok(());
        }
        let (noun, name) = system::function_noun_and_name(oid).unwrap_or(("function", ""));
        Err(denied(noun, name))
    }

    /// Fails with 42501 unless a role may call a built-in function with `argument_count` arguments. Omitted arguments
    /// have defaults.
    pub fn require_built_in_call(&self, role: Oid, name: &str, argument_count: usize) -> Result<()> {
        let fitting = system::signatures_of(name).filter(|(_, count)| *count >= argument_count);
        let (oid, _) = fitting.min_by_key(|(_, count)| *count).ok_or_else(|| denied("function", name))?;
        self.require_built_in_function(role, oid)
    }

    /// Fails with 42501 unless a role has USAGE on a language.
    pub fn require_language(&self, role: Oid, name: &str) -> Result<()> {
        let may_use = |oid: Oid| self.has_built_in_privilege(role, Securable::Language, oid, Privilege::Usage);
        match system::LANGUAGES.iter().any(|(oid, known, ..)| *known == name && may_use(*oid)) {
            true => Ok(()),
            false => Err(denied("language", name)),
        }
    }

    /// Returns whether any built-in function has a stored access control list that does not let PUBLIC execute it.
    #[inline]
    pub fn restricts_functions(&self) -> bool {
        self.built_in_acls.restricted_count > 0
    }

    fn is_restricted(&self, function: Oid) -> bool {
        self.built_in_acls.lists.get(&(class::FUNCTION, function)).is_some_and(|acl| acl.restricts_function())
    }

    /// Returns the built-in functions that a call needs and whose stored ACL does not let PUBLIC execute them. A
    /// signature that `pg_proc` lacks stands for all functions of its name, because PostgreSQL would reach one of them
    /// by a cast or a default.
    pub fn restricted_for_call<F: Builtin>(&self, function: &FunctionRef<F>) -> Vec<Oid> {
        match function.oid() {
            Some(oid) => Vec::from_iter(self.is_restricted(oid).then_some(oid)),
            None => self.restricted_of_name(function.name()),
        }
    }

    /// Returns the built-in functions with this name whose stored ACL does not let PUBLIC execute them.
    pub fn restricted_of_name(&self, name: &str) -> Vec<Oid> {
        system::signatures_of(name).map(|(oid, _)| oid).filter(|oid| self.is_restricted(*oid)).collect()
    }

    /// Returns the function of a built-in cast, if its stored ACL does not let PUBLIC execute it.
    pub fn restricted_for_cast(&self, from: DataType, to: DataType) -> Option<Oid> {
        system::function_called_by_cast(from, to).filter(|oid| self.is_restricted(*oid))
    }

    /// The built-in functions of a schema.
    pub fn built_in_functions_in(&self, schema: Oid) -> impl Iterator<Item = Oid> + '_ {
        let found = system::functions_with_extensions();
        found.filter(move |(_, extension)| self.schema_of_builtin(*extension) == Some(schema)).map(|(oid, _)| oid)
    }

    /// Returns the changed access control lists of an extension's functions and types.
    pub fn built_in_acls_of(&self, extension: &str) -> Vec<Arc<BuiltInAcl>> {
        let functions: hashbrown::HashSet<Oid> =
            system::functions_with_extensions().filter(|(_, of)| *of == Some(extension)).map(|(oid, _)| oid).collect();
        let is_member = |acl: &&Arc<BuiltInAcl>| match acl.kind {
            Securable::Function => functions.contains(&acl.oid),
            Securable::Type => DataType::from_oid(acl.oid).and_then(DataType::extension) == Some(extension),
            _ => false,
        };
        self.built_in_acls().filter(is_member).cloned().collect()
    }

    /// An object as the details of errors name it: `function pg_sleep(double precision)`.
    pub fn describe_built_in(&self, acl: &BuiltInAcl) -> String {
        let (noun, name) = match acl.kind {
            Securable::Function => ("function", system::function_signature(acl.oid)),
            Securable::Type => (
                "type",
                DataType::from_oid(acl.oid).map(DataType::builtin_name).or_else(|| self.custom_type_name(acl.oid, &[])),
            ),
            Securable::Schema => ("schema", self.schema_name(acl.oid).map(str::to_owned)),
            Securable::Language => {
                ("language", system::LANGUAGES.iter().find(|found| found.0 == acl.oid).map(|found| found.1.to_owned()))
            }
            _ => {
                let view = system::find_by_oid(acl.oid);
                (view.map_or("table", SystemView::noun), view.map(|view| view.name.to_owned()))
            }
        };
        format!("{noun} {}", name.unwrap_or_else(|| acl.oid.to_string()))
    }
}
