//! The catalog as a [`TypeLookup`], which is how the lower crates see it.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::NameKind;
use alluvium_types::functions::EvalContext;
use alluvium_types::text::ObjectName;
use alluvium_types::text_search::objects::{TextSearchKind, TextSearchObject};
use alluvium_types::{DataType, EnumLabel, PartitionEntry, RangeTypes, RowType, TypeLookup};

use crate::{Catalog, Oid, system};

impl Catalog {
    /// Downcasts a type lookup to the catalog that implements it.
    pub fn behind(lookup: &dyn TypeLookup) -> Option<&Self> {
        (lookup as &dyn Any).downcast_ref()
    }

    /// The catalog in which a statement looks up its types.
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

    fn current_database(&self) -> Option<&str> {
        self.database(self.database_oid()).map(|database| database.name.as_str())
    }

    fn text_semantics(&self) -> alluvium_types::collation::TextSemantics {
        Catalog::text_semantics(self)
    }

    fn extension_qualifier(&self, name: &str, search_path: &[String]) -> Option<&str> {
        Catalog::extension_qualifier(self, name, search_path)
    }

    fn text_search_object(&self, oid: Oid) -> Option<&TextSearchObject> {
        Catalog::text_search_object(self, oid).map(|object| &**object)
    }

    fn text_search_oid(&self, kind: TextSearchKind, schema: Option<&str>, name: &str, path: &[String]) -> Option<Oid> {
        self.text_search_object_named(kind, schema, name, path).map(|object| object.oid)
    }

    fn text_search_name(&self, object: &TextSearchObject, search_path: &[String]) -> String {
        Catalog::text_search_name(self, object, search_path)
    }

    fn enum_labels(&self, oid: Oid) -> &[EnumLabel] {
        self.custom_type(oid).map_or(&[], |found| found.labels())
    }

    fn row_type(&self, data_type: DataType) -> Option<Arc<RowType>> {
        Catalog::row_type(self, data_type)
    }

    fn inherits(&self, child: Oid, ancestor: Oid) -> bool {
        self.ancestors(child).iter().any(|table| table.oid == ancestor)
    }

    fn range_types(&self, oid: Oid) -> Option<RangeTypes> {
        Catalog::range_types(self, oid)
    }

    fn type_of_text(
        &self,
        text: &str,
        search_path: &[String],
        check: &dyn Fn(&ObjectName) -> Result<()>,
    ) -> Result<DataType> {
        Catalog::type_of_text(self, text, search_path, check)
    }

    fn type_of_oid(&self, oid: Oid) -> Option<DataType> {
        Catalog::type_of_oid(self, oid)
    }

    fn function_by_name(&self, text: &str, search_path: &[String]) -> Result<Oid> {
        self.only_function(text, search_path)
    }

    fn function_by_signature(
        &self,
        schema: Option<&str>,
        name: &str,
        args: &[DataType],
        search_path: &[String],
    ) -> Option<Oid> {
        let defined = self.function_with_arguments(schema, name, args, search_path).map(|function| function.oid);
        defined.or_else(|| {
            self.visible_functions(schema, name, search_path).builtins_at?;
            system::function_by_signature(name, &args.iter().map(|arg| arg.declared_oid()).collect::<Vec<_>>())
        })
    }

    fn function_name(&self, oid: Oid, search_path: &[String]) -> Option<String> {
        self.unique_function_name(oid, search_path)
    }

    fn function_signature(&self, oid: Oid, search_path: &[String]) -> Option<String> {
        Catalog::function_signature(self, oid, search_path)
    }

    fn operator_name(&self, oid: Oid, with_operands: bool, search_path: &[String]) -> Option<String> {
        Catalog::operator_name(self, oid, with_operands, search_path)
    }

    fn operator_by_name(&self, text: &str, operands: Option<&[DataType]>, search_path: &[String]) -> Result<Oid> {
        let ObjectName { schema, name } = ObjectName::parse(text, NameKind::Other, self)?;
        let symbol = name.as_str();
        let is_visible = |found: &crate::Operator| match &schema {
            Some(schema) => self.schema_name(found.schema) == Some(schema.as_str()),
            None => self.is_operator_visible(found, search_path),
        };
        let fits = |declared: &[DataType]| {
            operands.is_none_or(|given| given.iter().map(|of| of.oid()).eq(declared.iter().map(|of| of.oid())))
        };
        let own = self.operators().filter(|found| found.name == symbol && is_visible(found) && fits(&found.operands()));
        let built_in = alluvium_types::functions::framework::registry::operators(symbol).iter();
        let built_in = built_in
            .filter(|found| schema.as_deref().is_none_or(|schema| schema == "pg_catalog") && fits(found.args()));
        let built_in = built_in.filter_map(|found| {
            Some(alluvium_types::functions::framework::oids::operator_oids(symbol, found.args())?.oid)
        });
        let mut found = own.map(|found| found.oid).chain(built_in);
        match (found.next(), found.next()) {
            (None, _) => Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {text}"))),
            (_, Some(_)) if operands.is_none() => {
                Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("more than one operator named {text}")))
            }
            (Some(oid), _) => Ok(oid),
        }
    }

    fn partition_tree(&self, relation: Oid) -> Vec<PartitionEntry> {
        self.partition_entries(relation)
    }

    fn partition_ancestors(&self, relation: Oid) -> Vec<Oid> {
        self.partition_path(relation)
    }

    fn extension_update_paths(&self, extension: &str) -> Result<alluvium_types::functions::FunctionRows> {
        if alluvium_types::functions::extensions::AvailableExtension::named(extension).is_none() {
            self.extension_control(extension)?;
        }
        Ok(crate::extension::versions::Versions::of(self, extension).into_update_rows())
    }

    fn hash_partition_key(&self, table: Oid) -> Result<Vec<DataType>> {
        let set = self.partitions(table).filter(|set| set.strategy() == crate::PartitionStrategy::Hash);
        set.map(|set| set.types().to_vec()).ok_or_else(|| {
            let name = self.relation_by_oid(table).map_or_else(|| table.to_string(), |found| found.name().to_owned());
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("\"{name}\" is not a hash partitioned table"))
        })
    }
}
