//! Resolution of type names to [`DataType`].

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Catalog;
use alluvium_catalog::types::type_name::resolve_type;
use alluvium_syntax::ast::TypeName;
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType};

use crate::binder::Binder;

impl Binder<'_> {
    /// The type that a type name means, with its modifier.
    pub(crate) fn data_type(&mut self, name: &TypeName) -> Result<DataType> {
        let found = data_type_of(name, &self.context.eval, self.context.search_path)
            .map_err(|error| self.place(error, name.name.pos))?;
        if found.base.is_polymorphic() && found.base != BaseType::AnyArray {
            return Err(
                self.place(SqlError::unsupported(format!("a value of type {}", found.builtin_name())), name.name.pos)
            );
        }
        self.depends_on_type(found);
        if found.custom != 0
            && name.name.is_qualified()
            && let Some((schema, _)) =
                Catalog::of_types(&self.context.eval).and_then(|catalog| catalog.type_address(found.custom))
        {
            self.accesses.look_into(schema);
        }
        Ok(found)
    }
}

/// The type that a type name means: a built-in one, or one that users have made.
pub fn data_type_of(name: &TypeName, eval: &EvalContext, search_path: &[String]) -> Result<DataType> {
    resolve_type(name, search_path, &|| Catalog::of_types(eval))
}
