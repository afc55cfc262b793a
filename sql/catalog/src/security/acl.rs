//! Access control lists: the privileges of roles on one object, as GRANT and REVOKE change them.
//!
//! Descriptors keep a list of [`Grant`]s. An empty one means the defaults of the object's kind; [`Acl`] writes them out,
//! so that the rules below need no exceptions:
//!
//! - Each entry has a grantee and the role that granted it. Two grantors make two entries.
//! - The owner has every grant option, whatever the list says. Its other rights can be revoked.
//! - When a role loses a grant option, what it has passed on goes too (CASCADE), or the REVOKE fails (RESTRICT).

use alluvium_base::error::{Result, SqlError, SqlState};
use serde::{Deserialize, Serialize};

use crate::{Grant, Oid, Privilege, class};

/// PUBLIC as a grantee.
pub const PUBLIC_ROLE: Oid = 0;

/// A set of privileges, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Privileges(u16);

impl Privileges {
    /// No privilege.
    pub const NONE: Privileges = Privileges(0);

    /// Returns the set of the given privileges.
    pub const fn of(privileges: &[Privilege]) -> Self {
        let mut bits = 0;
        let mut at = 0;
        while at < privileges.len() {
            bits |= 1 << privileges[at] as u16;
            at += 1;
        }
        Self(bits)
    }

    /// Returns the privileges that are in either set.
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the privileges that are in both sets.
    pub const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Returns the privileges of this set that are not in `other`.
    pub const fn minus(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns whether this set contains all privileges of `other`.
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Returns whether the set has no privileges.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the number of privileges in the set.
    pub const fn len(self) -> u32 {
        self.0.count_ones()
    }

    /// Iterates over the privileges in the order in which an `aclitem` shows them.
    pub fn iter(self) -> impl Iterator<Item = Privilege> {
        Privilege::ALL.into_iter().filter(move |privilege| self.contains(Self::of(&[*privilege])))
    }
}

impl FromIterator<Privilege> for Privileges {
    fn from_iter<I: IntoIterator<Item = Privilege>>(privileges: I) -> Self {
        privileges.into_iter().fold(Self::NONE, |set, privilege| set.union(Self::of(&[privilege])))
    }
}

/// Kinds of objects that privileges are granted on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Securable {
    /// Tables and views.
    Relation,
    Column,
    Sequence,
    Schema,
    Database,
    /// Functions, procedures and aggregates.
    Function,
    /// Types and domains.
    Type,
    /// Named stores, which are object store locations for COPY.
    Store,
    LargeObject,
    Language,
    /// Configuration parameters.
    Parameter,
}

impl Securable {
    /// All privileges that can be granted on this kind of object.
    pub const fn all(self) -> Privileges {
        use Privilege::*;
        match self {
            Self::Relation => {
                Privileges::of(&[Select, Insert, Update, Delete, Truncate, References, Trigger, Maintain])
            }
            Self::Column => Privileges::of(&[Select, Insert, Update, References]),
            Self::Sequence => Privileges::of(&[Select, Update, Usage]),
            Self::Schema => Privileges::of(&[Usage, Create]),
            Self::Database => Privileges::of(&[Create, Connect, Temporary]),
            Self::Function => Privileges::of(&[Execute]),
            Self::LargeObject => Privileges::of(&[Select, Update]),
            Self::Parameter => Privileges::of(&[Set, AlterSystem]),
            Self::Store => Privileges::of(&[Select, Insert]),
            Self::Type | Self::Language => Privileges::of(&[Usage]),
        }
    }

    /// The default privileges of PUBLIC.
    const fn of_public(self) -> Privileges {
        match self {
            Self::Database => Privileges::of(&[Privilege::Connect, Privilege::Temporary]),
            Self::Function => Privileges::of(&[Privilege::Execute]),
            Self::Type | Self::Language => Privileges::of(&[Privilege::Usage]),
            _ => Privileges::NONE,
        }
    }

    /// Returns the name of this kind of object in messages.
    pub fn word(self) -> &'static str {
        match self {
            Self::Relation => "table",
            Self::Column => "column",
            Self::Sequence => "sequence",
            Self::Schema => "schema",
            Self::Database => "database",
            Self::Function => "function",
            Self::Type => "type",
            Self::Store => "store",
            Self::LargeObject => "large object",
            Self::Language => "language",
            Self::Parameter => "parameter",
        }
    }

    /// The system catalog that lists such objects; 0 for stores.
    pub fn class(self) -> Oid {
        match self {
            Self::Relation | Self::Column | Self::Sequence => class::RELATION,
            Self::Schema => class::SCHEMA,
            Self::Database => class::DATABASE,
            Self::Function => class::FUNCTION,
            Self::Type => class::TYPE,
            Self::LargeObject => class::LARGE_OBJECT,
            Self::Language => class::LANGUAGE,
            Self::Parameter => class::PARAMETER_ACL,
            Self::Store => 0,
        }
    }
}

/// One entry of an access control list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AclEntry {
    /// The role that receives the privileges. [`PUBLIC_ROLE`] stands for all roles.
    pub grantee: Oid,
    /// The role that granted the privileges.
    pub grantor: Oid,
    pub held: Privileges,
    /// Privileges held WITH GRANT OPTION.
    pub options: Privileges,
}

impl AclEntry {
    /// Whether the grantee may pass a privilege on, as the owner always may.
    pub fn may_grant(&self, privilege: Privilege, owner: Oid) -> bool {
        self.grantee == owner || self.options.contains(Privileges::of(&[privilege]))
    }
}

/// The access control list of one object, or of one column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acl {
    owner: Oid,
    entries: Vec<AclEntry>,
}

/// A change by GRANT or REVOKE for one grantee.
#[derive(Clone, Copy, Debug)]
pub struct AclChange {
    /// The role that gains or loses the privileges.
    pub grantee: Oid,
    /// The role on whose behalf the privileges are granted or revoked.
    pub grantor: Oid,
    pub held: Privileges,
    /// The grant options that are granted or revoked.
    pub options: Privileges,
}

/// Tells whether the first role has the rights of the second.
pub type ActsAs<'a> = &'a dyn Fn(Oid, Oid) -> bool;

impl Acl {
    /// Returns the access control list that a descriptor stores for `column`, or for the whole object. A default list
    /// is expanded into explicit entries.
    pub fn of(kind: Securable, owner: Oid, stored: &[Grant], column: Option<usize>) -> Self {
        let entry = |grant: &Grant| AclEntry {
            grantee: grant.grantee,
            grantor: grant.grantor,
            held: grant.privileges.iter().map(|(privilege, _)| *privilege).collect(),
            options: grant.privileges.iter().filter(|(_, option)| *option).map(|(privilege, _)| *privilege).collect(),
        };
        let mut entries: Vec<_> = stored.iter().filter(|grant| grant.column == column).map(entry).collect();
        let own = AclEntry { grantee: owner, grantor: owner, held: kind.all(), options: Privileges::NONE };
        if kind != Securable::Column && !entries.iter().any(|entry| entry.grantee == owner) {
            if entries.is_empty() && !kind.of_public().is_empty() {
                entries.push(AclEntry { grantee: PUBLIC_ROLE, held: kind.of_public(), ..own });
            }
            let at = usize::from(entries.first().is_some_and(|entry| entry.grantee == PUBLIC_ROLE));
            entries.insert(at, own);
        }
        Self { owner, entries }
    }

    /// Converts the list to the form that a descriptor stores. The owner's entry is kept even if it is empty, because
    /// an owner without an entry has all privileges.
    pub fn grants(&self, column: Option<usize>) -> Vec<Grant> {
        let mut grants: Vec<_> = self
            .entries
            .iter()
            .map(|entry| Grant {
                grantee: entry.grantee,
                grantor: entry.grantor,
                privileges: entry
                    .held
                    .iter()
                    .map(|privilege| (privilege, entry.options.contains(Privileges::of(&[privilege]))))
                    .collect(),
                column,
            })
            .collect();
        if column.is_none() && !self.entries.iter().any(|entry| entry.grantee == self.owner) {
            grants.push(Grant { grantee: self.owner, grantor: self.owner, privileges: Vec::new(), column });
        }
        grants
    }

    /// Returns the entries that grant any privilege.
    pub fn entries(&self) -> impl Iterator<Item = AclEntry> {
        self.entries.iter().copied().filter(|entry| !entry.held.is_empty())
    }

    /// A role's privileges and grant options: its own, PUBLIC's and inherited ones.
    pub fn rights_of(&self, role: Oid, acts_as: ActsAs<'_>) -> (Privileges, Privileges) {
        let mut held = Privileges::NONE;
        let mut options = Privileges::NONE;
        for entry in &self.entries {
            if entry.grantee == PUBLIC_ROLE || entry.grantee == role || acts_as(role, entry.grantee) {
                held = held.union(entry.held);
                options = options.union(entry.options);
            }
        }
        (held, options)
    }

    /// A role's grant options, without inherited ones.
    pub fn own_options(&self, role: Oid) -> Privileges {
        let own = self.entries.iter().filter(|entry| entry.grantee == role);
        own.fold(Privileges::NONE, |options, entry| options.union(entry.options))
    }

    /// Adds privileges.
    pub fn grant(&mut self, change: AclChange, acts_as: ActsAs<'_>) -> Result<()> {
        self.refuse_circle(change, acts_as)?;
        let known = |entry: &&mut AclEntry| entry.grantee == change.grantee && entry.grantor == change.grantor;
        match self.entries.iter_mut().find(known) {
            Some(entry) => {
                entry.held = entry.held.union(change.held);
                entry.options = entry.options.union(change.options);
            }
            None => self.entries.push(AclEntry {
                grantee: change.grantee,
                grantor: change.grantor,
                held: change.held,
                options: change.options,
            }),
        }
        Ok(())
    }

    /// Fails if a grant option would be granted back to the role that it came from, because neither grant could then be
    /// revoked.
    fn refuse_circle(&self, change: AclChange, acts_as: ActsAs<'_>) -> Result<()> {
        if change.options.is_empty() || change.grantor == self.owner {
            return Ok(());
        }
        let mut without = self.clone();
        while let Some(entry) =
            without.entries.iter().find(|entry| entry.grantee == change.grantee && !entry.options.is_empty()).copied()
        {
            let AclEntry { grantee, grantor, options, .. } = entry;
            without.revoke(AclChange { grantee, grantor, held: Privileges::NONE, options }, true, acts_as)?;
        }
        let left = without.rights_of(change.grantor, acts_as).1;
        if left.contains(change.options) || acts_as(change.grantor, self.owner) {
            return Ok(());
        }
        let message = "grant options cannot be granted back to your own grantor";
        Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message))
    }

    /// Revokes privileges and grant options, and the grants that depend on them. Without `cascade`, dependent grants
    /// cause error 2BP01.
    pub fn revoke(&mut self, change: AclChange, cascade: bool, acts_as: ActsAs<'_>) -> Result<()> {
        let known = |entry: &AclEntry| entry.grantee == change.grantee && entry.grantor == change.grantor;
        let Some(at) = self.entries.iter().position(known) else { return Ok(()) };
        let entry = &mut self.entries[at];
        let lost = entry.options.intersection(change.options.union(change.held));
        entry.held = entry.held.minus(change.held);
        entry.options = entry.options.minus(lost);
        if entry.held.is_empty() && entry.options.is_empty() {
            self.entries.remove(at);
        }
        if lost.is_empty() || change.grantee == self.owner {
            return Ok(());
        }
        // It may still have the option from another grantor, or as a member of another role.
        let still = self.rights_of(change.grantee, acts_as).1;
        let lost = if acts_as(change.grantee, self.owner) { Privileges::NONE } else { lost.minus(still) };
        while let Some(passed_on) = self
            .entries
            .iter()
            .find(|entry| entry.grantor == change.grantee && !entry.held.intersection(lost).is_empty())
        {
            if !cascade {
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, "dependent privileges exist")
                    .with_hint("Use CASCADE to revoke them too."));
            }
            let next = AclChange { grantee: passed_on.grantee, grantor: change.grantee, held: lost, options: lost };
            self.revoke(next, cascade, acts_as)?;
        }
        Ok(())
    }

    /// Returns an entry whose grantee or grantor is one of `roles`. The owner does not count.
    pub fn entry_naming(&self, roles: &[Oid]) -> Option<AclEntry> {
        let is_meant = |role: Oid| role != self.owner && roles.contains(&role);
        self.entries.iter().copied().find(|entry| is_meant(entry.grantee) || is_meant(entry.grantor))
    }

    /// Revokes the grants to and by `roles`, and the grants that depend on them.
    pub fn revoke_roles(&mut self, roles: &[Oid], acts_as: ActsAs<'_>) -> Result<()> {
        while let Some(AclEntry { grantee, grantor, held, options }) = self.entry_naming(roles) {
            self.revoke(AclChange { grantee, grantor, held, options }, true, acts_as)?;
        }
        Ok(())
    }

    /// Updates the list for a new owner, which replaces the old owner as grantee and as grantor.
    pub fn change_owner(&mut self, to: Oid) {
        let from = std::mem::replace(&mut self.owner, to);
        let renamed = |role: Oid| if role == from { to } else { role };
        let mut merged: Vec<AclEntry> = Vec::with_capacity(self.entries.len());
        for entry in &self.entries {
            let entry = AclEntry { grantee: renamed(entry.grantee), grantor: renamed(entry.grantor), ..*entry };
            match merged.iter_mut().find(|known| known.grantee == entry.grantee && known.grantor == entry.grantor) {
                Some(known) => {
                    known.held = known.held.union(entry.held);
                    known.options = known.options.union(entry.options);
                }
                None => merged.push(entry),
            }
        }
        self.entries = merged;
    }
}

/// Returns a non-default access control list, updated for a change of its object's owner.
pub fn grants_of_new_owner(kind: Securable, stored: &[Grant], from: Oid, to: Oid) -> Vec<Grant> {
    let mut columns: Vec<Option<usize>> = stored.iter().map(|grant| grant.column).collect();
    columns.sort_unstable();
    columns.dedup();
    let changed = |column: Option<usize>| {
        let kind = if column.is_some() { Securable::Column } else { kind };
        let mut acl = Acl::of(kind, from, stored, column);
        acl.change_owner(to);
        acl.grants(column)
    };
    columns.into_iter().flat_map(changed).collect()
}
