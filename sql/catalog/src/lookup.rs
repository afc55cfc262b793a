//! The catalog as a [`TypeLookup`], which is how the lower crates see it.

use std::any::Any;
use std::sync::Arc;

use super::{Catalog, EnumLabel, Oid, system};
use crate::error::Result;
use crate::functions::EvalContext;
use crate::types::{DataType, RangeTypes, RowType, TypeLookup};

impl Catalog {
    /// The catalog behind a lookup.
    pub fn behind(lookup: &dyn TypeLookup) -> Option<&Self> {
        (lookup as &dyn Any).downcast_ref()
    }

    /// The catalog in which a statement looks up its types: see [`EvalContext::types`].
    pub fn of_types(eval: &EvalContext) -> Option<&Self> {
        Self::behind(eval.types()?)
    }
}

impl TypeLookup for Catalog {
    fn type_name(&self, oid: Oid) -> Option<&str> {
        self.type_address(oid).map(|(_, name)| name)
    }

    fn qualified_type_name(&self, oid: Oid, search_path: &[String]) -> Option<String> {
        self.custom_type_name(oid, search_path)
    }

    fn enum_labels(&self, oid: Oid) -> &[EnumLabel] {
        self.custom_type(oid).map_or(&[], |found| found.labels())
    }

    fn row_type(&self, data_type: DataType) -> Option<Arc<RowType>> {
        Catalog::row_type(self, data_type)
    }

    fn range_types(&self, oid: Oid) -> Option<RangeTypes> {
        Catalog::range_types(self, oid)
    }

    fn type_of_text(&self, text: &str, search_path: &[String]) -> Option<DataType> {
        Catalog::type_of_text(self, text, search_path)
    }

    fn type_of_oid(&self, oid: Oid) -> Option<DataType> {
        Catalog::type_of_oid(self, oid)
    }

    fn function_by_name(&self, text: &str) -> Result<Oid> {
        system::function_by_name(text)
    }

    fn function_by_signature(&self, name: &str, args: &[Oid]) -> Option<Oid> {
        system::function_by_signature(name, args)
    }

    fn function_name(&self, oid: Oid) -> Option<String> {
        system::function_name(oid)
    }

    fn function_signature(&self, oid: Oid) -> Option<String> {
        system::function_signature(oid)
    }
}
