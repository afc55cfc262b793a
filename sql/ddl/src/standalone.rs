//! Lookup, RENAME and OWNER TO for the objects of a database that belong to no schema.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{Catalog, EventTrigger, Oid, Privilege, Publication, Subscription, class, denied};
use alluvium_syntax::ast::ObjectAction;

use crate::drop::missing;
use crate::transaction::DdlTransaction;

/// The descriptor of a database object that belongs to no schema.
pub(crate) trait Standalone: Clone {
    /// The name of the object kind in messages.
    const NOUN: &'static str;
    /// The OID of the object's system catalog, which is also the name space for its name locks.
    const CLASS: Oid;
    fn by_name<'c>(catalog: &'c Catalog, name: &str) -> Option<&'c Arc<Self>>;
    fn by_oid(catalog: &Catalog, oid: Oid) -> Option<&Arc<Self>>;
    fn oid(&self) -> Oid;
    fn name(&self) -> &str;
    fn owner(&self) -> Oid;
    /// Returns the object's catalog row with another name and owner.
    fn changed(&self, name: &str, owner: Oid) -> Object;
}

macro_rules! standalone {
    ($type:ident, $noun:literal, $class:ident, $by_oid:ident, $by_name:ident) => {
        impl Standalone for $type {
            const NOUN: &'static str = $noun;
            const CLASS: Oid = class::$class;

            fn by_name<'c>(catalog: &'c Catalog, name: &str) -> Option<&'c Arc<Self>> {
                catalog.$by_name(name)
            }

            fn by_oid(catalog: &Catalog, oid: Oid) -> Option<&Arc<Self>> {
                catalog.$by_oid(oid)
            }

            fn oid(&self) -> Oid {
                self.oid
            }

            fn name(&self) -> &str {
                &self.name
            }

            fn owner(&self) -> Oid {
                self.owner
            }

            fn changed(&self, name: &str, owner: Oid) -> Object {
                Object::$type(Self { name: name.to_owned(), owner, ..self.clone() })
            }
        }
    };
}

standalone!(EventTrigger, "event trigger", EVENT_TRIGGER, event_trigger, event_trigger_by_name);
standalone!(Publication, "publication", PUBLICATION, publication, publication_by_name);
standalone!(Subscription, "subscription", SUBSCRIPTION, subscription, subscription_by_name);

impl DdlTransaction<'_> {
    /// Looks up and locks an object that belongs to no schema. The current role must own it. A missing object raises
    /// 42704, or only a notice if `if_exists` is set.
    pub(crate) fn find_standalone<T: Standalone>(&mut self, name: &str, if_exists: bool) -> Result<Option<T>> {
        let mut locked = None;
        while let Some(found) = T::by_name(&self.catalog, name).cloned() {
            self.require_owner(found.owner(), T::NOUN, name)?;
            if locked.replace(found.oid()) == Some(found.oid()) {
                return Ok(Some(T::clone(&found)));
            }
            self.lock(found.oid(), TableLockMode::AccessExclusive)?;
            self.refresh()?;
        }
        missing(self, if_exists, SqlState::UNDEFINED_OBJECT, T::NOUN, name).map(|()| None)
    }

    /// Locks and returns the named object, which must exist and belong to the current role.
    pub(crate) fn lock_standalone<T: Standalone>(&mut self, name: &str) -> Result<T> {
        Ok(self.find_standalone(name, false)?.expect("a missing object is an error"))
    }

    /// Locks a name that is to be taken; 42710 if it is in use.
    pub(crate) fn claim_standalone_name<T: Standalone>(&mut self, name: &str) -> Result<()> {
        self.lock_name(T::CLASS, name)?;
        if T::by_name(&self.catalog, name).is_some() {
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("{} \"{name}\" already exists", T::NOUN)));
        }
        Ok(())
    }

    /// Executes RENAME TO or OWNER TO for an object that belongs to no schema.
    pub(crate) fn alter_standalone<T: Standalone>(&mut self, name: &str, action: &ObjectAction) -> Result<()> {
        let found: T = self.lock_standalone(name)?;
        match action {
            ObjectAction::Rename(to) => {
                self.check_subscription_change(&found)?;
                self.claim_standalone_name::<T>(&to.name)?;
                self.put(found.changed(&to.name, found.owner()))
            }
            ObjectAction::Owner(role) => self.role(role).and_then(|role| self.give_standalone(&found, role.oid)),
            other => Err(SqlError::internal(format!("unexpected action for {} {name}: {other:?}", T::NOUN))),
        }
    }

    /// Executes REASSIGN OWNED for the objects that belong to no schema.
    pub(crate) fn reassign_standalone(&mut self, from: Oid, to: Oid) -> Result<()> {
        let catalog = self.catalog.clone();
        catalog.event_triggers().try_for_each(|found| self.reassign_one(&**found, from, to))?;
        catalog.publications().try_for_each(|found| self.reassign_one(&**found, from, to))?;
        let mut subscriptions = catalog.subscriptions().filter(|found| found.database == catalog.database_oid());
        subscriptions.try_for_each(|found| self.reassign_one(&**found, from, to))
    }

    fn reassign_one<T: Standalone>(&mut self, seen: &T, from: Oid, to: Oid) -> Result<()> {
        if seen.owner() != from {
            return Ok(());
        }
        self.lock(seen.oid(), TableLockMode::AccessExclusive)?;
        self.refresh()?;
        let found = T::by_oid(&self.catalog, seen.oid()).filter(|found| found.owner() == from).cloned();
        found.map_or(Ok(()), |found| self.give_standalone(&*found, to))
    }

    /// Changes the owner of a locked object. The new owner needs the rights that creating it takes.
    fn give_standalone<T: Standalone>(&mut self, found: &T, owner: Oid) -> Result<()> {
        if found.owner() == owner {
            return Ok(());
        }
        let needs_superuser = match self.catalog.publication(found.oid()) {
            Some(_) if self.catalog.is_superuser(self.context.role) => false,
            Some(publication) => {
                self.require_new_owner(owner, 0)?;
                self.require_create_in_database(owner)?;
                publication.all_tables || self.catalog.publication_members_of(publication.oid).any(|own| own.is_schema)
            }
            None if T::CLASS == class::SUBSCRIPTION => {
                self.check_subscription_change(found)?;
                self.require_new_owner(owner, 0)?;
                self.catalog.subscription(found.oid()).is_some_and(|subscription| subscription.needs_superuser())
            }
            None => true,
        };
        if needs_superuser && !self.catalog.is_superuser(owner) {
            let message = format!("permission denied to change owner of {} \"{}\"", T::NOUN, found.name());
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                .with_hint(format!("The owner of this {} must be a superuser.", T::NOUN)));
        }
        if T::CLASS == class::SUBSCRIPTION {
            self.require_subscription_within_budget(owner)?;
        }
        self.put(found.changed(found.name(), owner))
    }

    /// Checks the rights beyond ownership that RENAME TO and OWNER TO need if the object is a subscription.
    fn check_subscription_change<T: Standalone>(&self, found: &T) -> Result<()> {
        let subscription = self.catalog.subscription(found.oid()).filter(|_| T::CLASS == class::SUBSCRIPTION);
        let Some(subscription) = subscription else { return Ok(()) };
        crate::replication::subscription::require_may_change(self, subscription)?;
        self.require_create_in_database(self.context.role)
    }

    /// 42501 unless a role has the CREATE privilege on the current database.
    pub(crate) fn require_create_in_database(&self, role: Oid) -> Result<()> {
        let database = self.catalog.database(self.context.database);
        let database = database.ok_or_else(|| SqlError::internal("the current database no longer exists"))?;
        if !self.catalog.has_database_privilege(role, database, Privilege::Create) {
            return Err(denied("database", &database.name));
        }
        Ok(())
    }
}
