//! [`TypeLookup`]: the part of the catalog that input and output of values need.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::Result;

use crate::text::ObjectName;
use crate::text_search::objects::{TextSearchKind, TextSearchObject};
use crate::{DataType, EnumLabel, RowType};

/// A user-defined range type, with its multirange type and its subtype.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub struct RangeTypes {
    pub range: DataType,
    pub multirange: DataType,
    /// Type of the bounds.
    pub subtype: DataType,
}

/// Lookups of user-defined types and of functions. The catalog implements it.
pub trait TypeLookup: Any + Send + Sync {
    /// `pg_type.typname` of a user-defined type.
    fn type_name(&self, oid: u32) -> Option<&str>;
    /// Returns the name of a user-defined type as SQL must write it: quoted if needed, and qualified if the search path
    /// does not find it.
    fn qualified_type_name(&self, oid: u32, search_path: &[String]) -> Option<String>;
    /// Returns the name of the database that the catalog describes.
    fn current_database(&self) -> Option<&str>;
    /// Returns the behaviour of text in that database.
    fn text_semantics(&self) -> crate::collation::TextSemantics;
    /// Returns the schema of an extension if it is not in the search path, so that names must be qualified.
    fn extension_qualifier(&self, name: &str, search_path: &[String]) -> Option<&str>;
    /// Returns the user-defined text search configuration or dictionary with this OID.
    fn text_search_object(&self, oid: u32) -> Option<&TextSearchObject>;
    /// Looks up a built-in or user-defined text search configuration or dictionary by name, and returns its OID.
    fn text_search_oid(&self, kind: TextSearchKind, schema: Option<&str>, name: &str, path: &[String]) -> Option<u32>;
    /// Returns the name of a text search configuration or dictionary as SQL must write it.
    fn text_search_name(&self, object: &TextSearchObject, search_path: &[String]) -> String;
    /// The labels of an enum, in order; empty for any other OID.
    fn enum_labels(&self, oid: u32) -> &[EnumLabel];
    /// The fields of a named row type, or of a domain over one.
    fn row_type(&self, data_type: DataType) -> Option<Arc<RowType>>;
    /// Whether one table is a descendant of another.
    fn inherits(&self, child: u32, ancestor: u32) -> bool;
    /// Returns the related range, multirange and bound types of the user-defined range or multirange type of an OID.
    fn range_types(&self, oid: u32) -> Option<RangeTypes>;
    /// Looks up the built-in or user-defined type that a `regtype` literal names. Fails with 42704 if there is none.
    /// `check` may refuse the name before it is looked up.
    fn type_of_text(
        &self,
        text: &str,
        search_path: &[String],
        check: &dyn Fn(&ObjectName) -> Result<()>,
    ) -> Result<DataType>;
    /// The type of an OID, built in or user-defined.
    fn type_of_oid(&self, oid: u32) -> Option<DataType>;
    /// Looks up the only function with a name, for `regproc` input. Fails with 42883 if there is none, and with 42725
    /// if there are several.
    fn function_by_name(&self, text: &str, search_path: &[String]) -> Result<u32>;
    /// The function with a name and these argument types, for `regprocedure` input.
    fn function_by_signature(
        &self,
        schema: Option<&str>,
        name: &str,
        args: &[DataType],
        search_path: &[String],
    ) -> Option<u32>;
    /// Returns a function's name as `regproc` prints it.
    fn function_name(&self, oid: u32, search_path: &[String]) -> Option<String>;
    /// Returns a function's name and argument types as `regprocedure` prints them.
    fn function_signature(&self, oid: u32, search_path: &[String]) -> Option<String>;
    /// Returns an operator's name as `regoper` prints it, or as `regoperator` does if `with_operands` is true.
    fn operator_name(&self, oid: u32, with_operands: bool, search_path: &[String]) -> Option<String>;
    /// Looks up an operator by name and operand types, or by name alone if `operands` is `None`. Fails with 42883 if
    /// there is none, and with 42725 if there are several.
    fn operator_by_name(&self, text: &str, operands: Option<&[DataType]>, search_path: &[String]) -> Result<u32>;
    /// A partitioned table or index and its partitions, level by level. Empty for a relation that is neither.
    fn partition_tree(&self, relation: u32) -> Vec<PartitionEntry>;
    /// A partition or partitioned relation, then its parents. Empty for a relation that is neither.
    fn partition_ancestors(&self, relation: u32) -> Vec<u32>;
    /// Returns the rows of `pg_extension_update_paths`. Fails with 0A000 if the extension is not available.
    fn extension_update_paths(&self, extension: &str) -> Result<crate::functions::FunctionRows>;
    /// Returns the types of the key of a hash-partitioned table. Fails with 22023 for any other relation.
    fn hash_partition_key(&self, table: u32) -> Result<Vec<DataType>>;
}

/// A row of `pg_partition_tree`.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub struct PartitionEntry {
    pub relation: u32,
    pub parent: Option<u32>,
    pub is_leaf: bool,
    pub level: i32,
}
