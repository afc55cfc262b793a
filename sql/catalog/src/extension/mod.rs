//! Extensions, and the visibility of the objects of built-in extensions.
//!
//! The objects of a *built-in* extension are compiled in, and exist in a database once their extension is created there. The objects of
//! a *stored* extension are ordinary ones, which the scripts among its [files] create.

pub mod control;
pub mod files;
pub mod membership;
pub mod versions;

use std::sync::Arc;

use alluvium_types::DataType;
use alluvium_types::functions::extensions::{
    AvailableExtension, Presence, extension_of_function, extension_of_type, extension_with_namesake,
};
use serde::{Deserialize, Serialize};

use super::security::acl::Securable;
use super::{Catalog, Extension, Grant, Oid, PG_CATALOG_OID};

/// A schema, relation, type or function that the script of a built-in extension has created.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExtensionMember {
    pub kind: Securable,
    pub oid: Oid,
    /// The privileges at the end of the extension's installation script. Dumps have only later changes.
    pub initial_privileges: Vec<Grant>,
    /// Whether dumps include the member's rows or its sequence position.
    pub is_dumped: bool,
}

/// The parameters of the installed version of a stored extension. They stay in force if its files change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredExtension {
    /// Whether the extension can be moved to another schema.
    pub relocatable: bool,
    /// Whether its scripts run as a superuser.
    pub superuser: bool,
    /// The extensions that it depends on.
    pub requires: Vec<String>,
    /// The required extensions that must stay in their schemas.
    pub no_relocate: Vec<String>,
}

impl StoredExtension {
    /// Takes the parameters from the control files of a version.
    pub fn of(control: &control::Control) -> Self {
        let control::Control { relocatable, superuser, requires, no_relocate, .. } = control.clone();
        Self { relocatable, superuser, requires, no_relocate }
    }
}

impl Extension {
    /// Returns the definition of a built-in extension, or `None` for any other extension.
    pub fn definition(&self) -> Option<&'static AvailableExtension> {
        AvailableExtension::named(&self.name).filter(|_| self.stored.is_none())
    }

    /// Returns the value of `pg_extension.extrelocatable`.
    pub fn is_relocatable(&self) -> bool {
        self.definition().is_some_and(|found| found.relocatable)
            || self.stored.as_ref().is_some_and(|stored| stored.relocatable)
    }

    /// Returns whether every database has this extension.
    pub fn is_permanent(&self) -> bool {
        self.definition().is_some_and(|found| found.presence == Presence::Permanent)
    }

    /// Returns whether this extension requires `other`.
    pub fn requires(&self, other: &Extension) -> bool {
        self.definition().is_some_and(|found| found.requires.iter().any(|required| required.name == other.name))
            || self.stored.as_ref().is_some_and(|stored| stored.requires.contains(&other.name))
    }

    /// Returns whether the extension is built in, and its script created the object with this OID.
    pub fn has_member(&self, oid: Oid) -> bool {
        self.members.iter().any(|member| member.oid == oid)
    }
}

impl Catalog {
    /// Whether the script of a built-in extension has created an object. [`Catalog::extension_of`] knows all members.
    pub fn is_extension_member(&self, oid: Oid) -> bool {
        self.extensions().any(|extension| extension.has_member(oid))
    }

    /// Looks up an extension by name. Returns `None` if it has not been created.
    pub fn extension_named(&self, name: &str) -> Option<&Arc<Extension>> {
        self.extensions().find(|extension| extension.name == name)
    }

    /// Returns whether an extension's objects are found as if they were in `pg_catalog`, whether or not the extension
    /// has been created. This is the case in the empty catalog with which stored definitions are bound.
    fn has_implicitly(&self, extension: &str) -> bool {
        let database = self.database(self.database_oid());
        database.is_none()
            || AvailableExtension::named(extension).is_some_and(|found| found.presence == Presence::Implicit)
    }

    /// The schema of an extension's objects; `None` if they do not exist.
    pub fn extension_schema(&self, name: &str) -> Option<Oid> {
        let created = self.extension_named(name).map(|extension| extension.schema);
        created.or_else(|| self.has_implicitly(name).then_some(PG_CATALOG_OID))
    }

    /// The schema of a built-in object that may belong to an extension; `None` if it does not exist.
    pub fn schema_of_builtin(&self, extension: Option<&str>) -> Option<Oid> {
        extension.map_or(Some(PG_CATALOG_OID), |name| self.extension_schema(name))
    }

    /// The schema that the objects of an extension must be qualified with, because the search path does not have it.
    pub fn extension_qualifier(&self, name: &str, search_path: &[String]) -> Option<&str> {
        let schema = self.schema_name(self.extension_named(name)?.schema)?;
        (schema != "pg_catalog" && !search_path.iter().any(|searched| searched == schema)).then_some(schema)
    }

    /// Whether a search of a schema finds the built-in functions of a name. `is_written`: the call names the schema.
    pub(crate) fn has_builtin_function(&self, schema: &str, name: &str, is_written: bool) -> bool {
        let is_own =
            |extension: &str| self.extension_schema(extension).is_some_and(|own| self.schema_oid(schema) == Some(own));
        match (schema, extension_of_function(name)) {
            ("information_schema", _) => is_written && name.starts_with("_pg_"),
            ("pg_catalog", None) => true,
            // Stored definitions name every built-in function so.
            ("pg_catalog", Some(extension)) if is_written => self.extension_schema(extension).is_some(),
            ("pg_catalog", Some(extension)) if self.has_implicitly(extension) => true,
            (_, Some(extension)) => is_own(extension),
            (_, None) => is_written && extension_with_namesake(name).is_some_and(is_own),
        }
    }

    /// Returns whether the name of a built-in type, with the schema as written, resolves to that type. Without a
    /// schema, the type of an extension is found even off the search path, unless a user-defined type hides it.
    pub fn has_builtin_type(&self, schema: Option<&str>, data_type: DataType, search_path: &[String]) -> bool {
        let Some(extension) = data_type.extension() else { return true };
        let is_named = |own: Oid| match schema {
            Some(schema) => schema == "pg_catalog" || self.schema_oid(schema) == Some(own),
            None => {
                let earlier = search_path.iter().take_while(|searched| self.schema_oid(searched) != Some(own));
                let hides =
                    |searched: &String| self.type_named(Some(searched), data_type.base.info().name, search_path);
                own == PG_CATALOG_OID || earlier.filter_map(hides).next().is_none()
            }
        };
        self.has_implicitly(extension) || self.extension_schema(extension).is_some_and(is_named)
    }

    /// Whether an extension has a type of this name in a schema.
    pub fn has_extension_type(&self, schema: Oid, name: &str) -> bool {
        let extension = extension_of_type(name).and_then(|extension| self.extension_named(extension));
        extension.is_some_and(|extension| extension.schema == schema)
    }
}
