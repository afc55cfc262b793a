//! The schemas by which a function can be called.

use super::Binder;
use crate::functions::extensions::EXTENSIONS;

impl Binder<'_> {
    /// Built-in functions are in `pg_catalog`; those of an extension also where it was created, and a few are in
    /// `information_schema`.
    pub(super) fn has_function(&self, schema: Option<&str>, name: &str) -> bool {
        let catalog = &self.context.catalog;
        match schema {
            None | Some("pg_catalog") => true,
            Some("information_schema") => name.starts_with("_pg_"),
            Some(schema) => {
                let brings = |extension: &str| {
                    let known = EXTENSIONS.iter().find(|available| available.name == extension);
                    known.is_some_and(|available| available.functions.contains(&name))
                };
                let schema = catalog.schema_oid(schema);
                catalog.extensions().any(|extension| Some(extension.schema) == schema && brings(&extension.name))
            }
        }
    }
}
