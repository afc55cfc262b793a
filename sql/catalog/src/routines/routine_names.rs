//! The names of functions and operators as text: in messages, and as values of `regproc` and its kin.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::NameKind;
use alluvium_types::text::{ObjectName, quote_identifier};
use alluvium_types::{DataType, TypeLookup};

use crate::stored::Dependency;
use crate::{Catalog, Function, Oid, Operator, system};

impl Catalog {
    /// A type of a signature as `format_type` shows it.
    pub fn signature_type(&self, data_type: DataType, search_path: &[String]) -> String {
        if data_type.custom != 0 {
            let name = self.qualified_type_name(data_type.custom, search_path).unwrap_or_default();
            return if data_type.array && !data_type.is_domain() { name + "[]" } else { name };
        }
        let extension = Dependency::of_type_name(data_type.base.info().name);
        let extension = self.extensions().find(|found| Some(Dependency::Extension(found.name.clone())) == extension);
        match extension.and_then(|extension| self.schema_name(extension.schema)) {
            Some(schema) if schema != "pg_catalog" && !search_path.iter().any(|searched| searched == schema) => {
                format!("{}.{}", quote_identifier(schema), data_type.builtin_name())
            }
            _ => data_type.builtin_name(),
        }
    }

    /// Returns whether the search path finds a function by its unqualified name and argument types.
    pub fn is_function_visible(&self, function: &Function, search_path: &[String]) -> bool {
        let found = self.function_with_arguments(None, &function.name, &function.argument_types(), search_path);
        found.is_some_and(|found| found.oid == function.oid)
    }

    /// Returns whether the search path finds a user-defined function before a built-in one with the same name and
    /// arguments.
    pub(crate) fn hides_builtin(&self, name: &str, search_path: &[String]) -> bool {
        let visible = self.visible_functions(None, name, search_path);
        let mut earlier = visible.functions.iter().take(visible.builtins_at.unwrap_or(0));
        earlier.any(|function| {
            alluvium_types::functions::framework::oids::function_oid(name, &function.argument_types()).is_some()
        })
    }

    /// Returns whether the search path finds an operator by its unqualified symbol and operand types.
    pub fn is_operator_visible(&self, operator: &Operator, search_path: &[String]) -> bool {
        let operands = operator.operands();
        let found = self.operator_with_operands(None, &operator.name, &operands, search_path);
        found.is_some_and(|found| found.oid == operator.oid)
            && alluvium_types::functions::framework::oids::operator_oids(&operator.name, &operands).is_none()
    }

    /// Returns the name of a user-defined function, qualified if the search path does not find it.
    pub fn function_name(&self, oid: Oid, search_path: &[String]) -> Option<String> {
        let function = self.function(oid)?;
        Some(match self.is_function_visible(function, search_path) {
            true => quote_identifier(&function.name),
            false => self.qualified_name(function.schema, &function.name),
        })
    }

    /// The name and the argument types of any function, as `regprocedure` shows them.
    pub fn function_signature(&self, oid: Oid, search_path: &[String]) -> Option<String> {
        let Some(function) = self.function(oid) else {
            let Some((name, args, extension)) = system::extension_function(oid) else {
                return system::function_signature(oid);
            };
            let name = match self.extension_qualifier(extension, search_path) {
                Some(schema) => format!("{}.{}", quote_identifier(schema), quote_identifier(name)),
                None => quote_identifier(name),
            };
            let types: Vec<_> = args.iter().map(|arg| self.signature_type(*arg, search_path)).collect();
            return Some(format!("{name}({})", types.join(",")));
        };
        let types: Vec<_> = function.inputs().map(|input| self.signature_type(input.data_type, search_path)).collect();
        Some(format!("{}({})", self.function_name(oid, search_path)?, types.join(",")))
    }

    /// The name of any function as `regproc` shows it: qualified unless the name alone means it.
    pub fn unique_function_name(&self, oid: Oid, search_path: &[String]) -> Option<String> {
        let Some(function) = self.function(oid) else {
            let shown = system::function_name(oid)?;
            let Some((name, _, extension)) = system::extension_function(oid) else { return Some(shown) };
            let is_found =
                shown == quote_identifier(name) && self.extension_qualifier(extension, search_path).is_none();
            let schema = self.extension_schema(extension).filter(|_| !is_found);
            return Some(schema.map_or(shown, |schema| self.qualified_name(schema, name)));
        };
        let name = quote_identifier(&function.name);
        let is_unique = self.only_function(&name, search_path).is_ok_and(|found| found == oid);
        Some(if is_unique { name } else { self.qualified_name(function.schema, &function.name) })
    }

    /// Looks up the only function with a name, as `regproc` input does. Fails with 42883 if there is none, and with
    /// 42725 if there are several.
    pub fn only_function(&self, text: &str, search_path: &[String]) -> Result<Oid> {
        let ObjectName { schema, name } = ObjectName::parse(text, NameKind::Other, self)?;
        let visible = self.visible_functions(schema.as_deref(), &name, search_path);
        // Any other schema has built-in functions only if it is that of an extension.
        let builtin = match schema.is_none_or(|schema| schema == "pg_catalog") || visible.builtins_at.is_some() {
            true => system::function_by_name(&name, text),
            false => Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function \"{text}\" does not exist"))),
        };
        let Some((first, others)) = visible.functions.split_first() else { return builtin };
        let has_builtin = !builtin.is_err_and(|error| error.state() == SqlState::UNDEFINED_FUNCTION);
        if has_builtin || others.iter().any(|other| !other.takes(&first.argument_types())) {
            let message = format!("more than one function named \"{text}\"");
            return Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message));
        }
        Ok(first.oid)
    }

    /// The symbol of any operator as `regoper` shows it, or with its operands as `regoperator` does.
    pub fn operator_name(&self, oid: Oid, with_operands: bool, search_path: &[String]) -> Option<String> {
        let (symbol, operands, schema, is_visible) = match self.operator(oid) {
            Some(found) => {
                let schema = self.schema_name(found.schema)?;
                (found.name.as_str(), found.operands(), schema, self.is_operator_visible(found, search_path))
            }
            None => system::builtin_operator(oid).map(|found| (found.name, found.args.to_vec(), "pg_catalog", true))?,
        };
        let has_namesake = alluvium_types::functions::framework::registry::operators(symbol).len()
            > usize::from(schema == "pg_catalog")
            || self.operators().any(|other| other.name == symbol && other.oid != oid);
        let name = match is_visible && (with_operands || !has_namesake) {
            true => symbol.to_owned(),
            false => format!("{}.{symbol}", quote_identifier(schema)),
        };
        let types: Vec<_> = operands.iter().map(|operand| self.signature_type(*operand, search_path)).collect();
        Some(match (with_operands, types.len()) {
            (false, _) => name,
            (true, 1) => format!("{name}(NONE,{})", types[0]),
            (true, _) => format!("{name}({})", types.join(",")),
        })
    }
}
