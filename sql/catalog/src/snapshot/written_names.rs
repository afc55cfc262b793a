//! The lookup of names as statements write them, which may begin with a database.

use alluvium_base::error::Result;
use alluvium_syntax::ast::QualifiedName;
use alluvium_types::TypeLookup;

use crate::{Catalog, Relation};

impl Catalog {
    /// Returns the schema of a name, if one is written. Fails with 0A000 for a name in another database.
    pub fn written_schema<'n>(&self, name: &'n QualifiedName) -> Result<Option<&'n str>> {
        name.schema_in(|| self.current_database())
    }

    /// Looks up the relation that a statement names, as [`Catalog::require_relation`] does.
    pub fn written_relation(&self, name: &QualifiedName, search_path: &[String]) -> Result<Relation> {
        self.require_relation(self.written_schema(name)?, &name.name, search_path)
    }
}
