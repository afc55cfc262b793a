//! The membership of objects in extensions. A member is dropped with its extension, and dumps leave its definition out.
//!
//! A membership is a catalog row of its own, so that transactions can add members to one extension concurrently. The members that a
//! built-in extension creates are fixed, and are stored in its row. The catalog indexes both kinds together.

use std::sync::Arc;

use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use serde::{Deserialize, Serialize};

use crate::security::acl::{PUBLIC_ROLE, Securable};
use crate::{Catalog, Extension, Grant, Oid};

/// The membership of one object in an extension.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExtensionMembership {
    /// The OID of the member's system catalog.
    pub class: Oid,
    /// The OID of the member.
    pub object: Oid,
    /// The OID of the extension.
    pub extension: Oid,
    /// The privileges that the extension has set. Dumps have only later changes.
    pub initial_privileges: Option<MemberPrivileges>,
    /// The WHERE clause for the rows that dumps include, which may be empty. Without one, they include no rows.
    pub dump_condition: Option<String>,
}

/// The owner and the access control list of an extension's member at one time.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct MemberPrivileges {
    pub kind: Securable,
    pub owner: Oid,
    pub grants: Vec<Grant>,
}

impl Extension {
    /// Returns the memberships that are stored in the extension's own row.
    pub(crate) fn fixed_memberships(&self) -> impl Iterator<Item = ExtensionMembership> {
        self.members.iter().map(|member| ExtensionMembership {
            class: member.kind.class(),
            object: member.oid,
            extension: self.oid,
            initial_privileges: Some(MemberPrivileges {
                kind: member.kind,
                owner: BOOTSTRAP_ROLE_OID,
                grants: member.initial_privileges.clone(),
            }),
            dump_condition: member.is_dumped.then(String::new),
        })
    }
}

impl Catalog {
    /// Returns the extension that an object is a member of.
    pub fn extension_of(&self, object: Oid) -> Option<&Arc<Extension>> {
        self.extension(self.extension_membership(object)?.extension)
    }

    /// Returns the memberships in an extension, ordered by the OID of the member.
    pub fn memberships_in(&self, extension: Oid) -> impl Iterator<Item = &Arc<ExtensionMembership>> {
        self.extension_memberships().filter(move |membership| membership.extension == extension)
    }

    /// Returns the present privileges on a relation, routine, type or schema. Other members have no privileges.
    pub fn member_privileges(&self, object: Oid) -> Option<MemberPrivileges> {
        let of = |kind, owner, grants: &[Grant]| MemberPrivileges { kind, owner, grants: grants.to_vec() };
        (self.function(object).map(|found| of(Securable::Function, found.owner, &found.privileges)))
            .or_else(|| self.custom_type(object).map(|found| of(Securable::Type, found.owner, &found.privileges)))
            .or_else(|| self.schema(object).map(|found| of(Securable::Schema, found.owner, &found.privileges)))
            .or_else(|| self.relation_by_oid(object).map(|it| of(it.securable(), it.owner(), it.privileges())))
    }

    /// Returns the initial privileges of a member without the roles that have been dropped, which a dump could not
    /// name. The present owner takes the place of a dropped owner.
    pub(crate) fn initial_member_privileges(&self, membership: &ExtensionMembership) -> Option<MemberPrivileges> {
        let mut initial = membership.initial_privileges.clone()?;
        let exists = |role: Oid| role == PUBLIC_ROLE || self.role(role).is_some();
        if !exists(initial.owner) {
            let heir = self.member_privileges(membership.object)?.owner;
            let dropped = std::mem::replace(&mut initial.owner, heir);
            let roles = initial.grants.iter_mut().flat_map(|grant| [&mut grant.grantee, &mut grant.grantor]);
            roles.filter(|role| **role == dropped).for_each(|role| *role = heir);
        }
        initial.grants.retain(|grant| exists(grant.grantee) && exists(grant.grantor));
        Some(initial)
    }
}
