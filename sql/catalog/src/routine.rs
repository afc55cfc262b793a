//! Lookup of functions and operators by name, along the search path.

use std::sync::Arc;

use super::shared_map::SharedMap;
use super::{Catalog, Oid, TEMPORARY_SCHEMA_PREFIX};
use crate::functions::extensions::EXTENSIONS;
use crate::functions::{Overloads, Routine};

/// The routines of a database, by name, schema and OID.
pub(crate) type Routines = SharedMap<(Arc<str>, Oid, Oid), Arc<Routine>>;

impl Catalog {
    /// Adds a routine to a schema of this copy of the catalog, or replaces its earlier version.
    pub fn insert_routine(&mut self, schema: Oid, routine: Arc<Routine>) {
        self.routines.insert((Arc::from(routine.name.as_str()), schema, routine.oid), routine);
    }

    /// The functions or operators that a call can mean. `pg_catalog` is searched first unless the path has it, and the
    /// temporary schema only if the call names it.
    pub fn overloads<'n>(&self, schema: Option<&str>, name: &'n str, search_path: &[String]) -> Overloads<'n> {
        let mut overloads = Overloads::new(name);
        if let Some(schema) = schema {
            self.push_routines(&mut overloads, schema, name);
            if self.has_builtin_function(schema, name) {
                overloads.push_builtins();
            }
            return overloads;
        }
        if self.routines.find(|(known, ..)| (**known).cmp(name)).is_none() {
            return Overloads::builtin(name);
        }
        let implied = (!search_path.iter().any(|schema| schema == "pg_catalog")).then_some("pg_catalog");
        let path = implied.into_iter().chain(search_path.iter().map(String::as_str));
        for schema in path.filter(|schema| !schema.starts_with(TEMPORARY_SCHEMA_PREFIX)) {
            if schema == "pg_catalog" {
                overloads.push_builtins();
            }
            self.push_routines(&mut overloads, schema, name);
        }
        overloads
    }

    /// Whether a schema shows the built-in functions of a name. All are in `pg_catalog`; those of an extension also where it
    /// was created, and a few are in `information_schema`.
    fn has_builtin_function(&self, schema: &str, name: &str) -> bool {
        match schema {
            "pg_catalog" | super::stored::identity::EXTENSION_SCHEMA => true,
            "information_schema" => name.starts_with("_pg_"),
            schema => {
                let schema = self.schema_oid(schema);
                let brings = |extension: &str| {
                    let known = EXTENSIONS.iter().find(|available| available.name == extension);
                    known.is_some_and(|available| available.functions.contains(&name))
                };
                self.extensions().any(|extension| Some(extension.schema) == schema && brings(&extension.name))
            }
        }
    }

    fn push_routines(&self, overloads: &mut Overloads<'_>, schema: &str, name: &str) {
        let Some(schema) = self.schema_oid(schema) else { return };
        let found = self.routines.find_all(|(known, of, _)| (&**known, *of).cmp(&(name, schema)));
        found.for_each(|(_, routine)| overloads.push(routine));
    }
}
