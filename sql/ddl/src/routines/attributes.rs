//! The attribute lists of CREATE AGGREGATE and CREATE OPERATOR, and the functions that they name.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Oid, RoutineKind};
use alluvium_syntax::Print;
use alluvium_syntax::ast::{self, Definition, DefinitionValue, Literal, TypeName};
use alluvium_types::DataType;
use alluvium_types::functions::framework::oids::operator_oids;
use alluvium_types::functions::framework::registry;
use alluvium_types::functions::{FunctionRef, Polymorphic};

use crate::transaction::{DdlTransaction, qualified};

/// A list of attributes. Of several with one name, the last counts.
pub(crate) struct Attributes<'a>(pub &'a [Definition]);

impl<'a> Attributes<'a> {
    /// Warns of the attributes that are not known, as PostgreSQL does.
    pub fn warn_of_unknown(&self, work: &DdlTransaction<'_>, kind: &str, known: &[&str]) {
        for attribute in self.0.iter().filter(|attribute| !known.contains(&attribute.name.name.as_str())) {
            work.warning_of(
                SqlState::SYNTAX_ERROR,
                format!("{kind} attribute \"{}\" not recognized", attribute.name.name),
            );
        }
    }

    /// Looks up an attribute by name. The oldest syntax appends a digit to the name, as in `sfunc1`.
    pub fn find(&self, name: &str) -> Option<&'a Definition> {
        self.0.iter().rfind(|attribute| attribute.name.name.trim_end_matches('1') == name)
    }

    fn value(&self, name: &str) -> Result<Option<&'a DefinitionValue>> {
        let missing = || SqlError::new(SqlState::SYNTAX_ERROR, format!("{name} requires a parameter"));
        self.find(name).map(|attribute| attribute.value.as_ref().ok_or_else(missing)).transpose()
    }

    /// A value as text.
    pub fn text(&self, name: &str) -> Result<Option<String>> {
        Ok(self.value(name)?.map(|value| match value {
            DefinitionValue::Literal(Literal::String(text)) => text.clone(),
            DefinitionValue::Literal(other) => other.to_sql(),
            DefinitionValue::Name(name) => name.name.dotted(),
            DefinitionValue::Operator(name) => name.0.dotted(),
        }))
    }

    /// A truth value, which is true if only the name is written.
    pub fn flag(&self, name: &str) -> Result<bool> {
        if self.find(name).is_none_or(|attribute| attribute.value.is_none()) {
            return Ok(self.find(name).is_some());
        }
        match self.text(name)?.unwrap_or_default().to_ascii_lowercase().as_str() {
            "true" | "on" | "1" => Ok(true),
            "false" | "off" | "0" => Ok(false),
            _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("{name} requires a Boolean value"))),
        }
    }

    pub fn type_name(&self, name: &str) -> Result<Option<TypeName>> {
        match self.value(name)? {
            Some(DefinitionValue::Name(found)) => Ok(Some(found.clone())),
            _ => Ok(self.name(name)?.map(TypeName::new)),
        }
    }

    /// The name of a function or an operator.
    pub fn name(&self, name: &str) -> Result<Option<ast::QualifiedName>> {
        let found = self.value(name)?.map(|value| match value {
            DefinitionValue::Name(found) => Ok(found.name.clone()),
            DefinitionValue::Operator(found) => Ok(found.0.clone()),
            DefinitionValue::Literal(Literal::String(text)) => Ok(ast::QualifiedName::new(None, text)),
            DefinitionValue::Literal(_) => {
                Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("argument of {name} must be a name")))
            }
        });
        found.transpose()
    }
}

/// A built-in or user-defined scalar function that an aggregate or operator uses. It accepts the required argument
/// types without conversion.
pub(crate) struct SupportFunction {
    pub oid: Oid,
    /// The function's result type for the given argument types.
    pub result: DataType,
    pub is_strict: bool,
}

/// The type of a function's result if it takes these types, which may themselves be polymorphic.
fn result_for(function: &FunctionRef, given: &[DataType], catalog: &alluvium_catalog::Catalog) -> Option<DataType> {
    let declared = function.args();
    let result = function.signature().result;
    if declared.len() != given.len() {
        return None;
    }
    let pairs = || declared.iter().zip(given);
    let is_text = |of: DataType| of == DataType::TEXT || of == DataType::VARCHAR;
    let fits = |(declared, given): (&DataType, &DataType)| {
        declared.same_type(*given) || declared.base.is_polymorphic() || is_text(*declared) && is_text(*given)
    };
    if !pairs().all(fits) {
        return None;
    }
    if given.iter().any(|given| given.base.is_polymorphic()) {
        return Some(pairs().find(|(declared, _)| **declared == result).map_or(result, |(_, given)| *given));
    }
    // Nothing converts the values on their way to the function.
    let types = Polymorphic::bind(declared, given, Some(catalog))?;
    let takes_as_it_is = |(declared, given): (&DataType, &DataType)| {
        !declared.base.is_polymorphic() || types.resolve(*declared).is_ok_and(|taken| taken.base == given.base)
    };
    types.resolve(result).ok().filter(|_| pairs().all(takes_as_it_is))
}

impl DdlTransaction<'_> {
    /// The function that an aggregate or an operator names, locked against being dropped. 42883.
    pub fn support_function(&mut self, name: &ast::QualifiedName, types: &[DataType]) -> Result<SupportFunction> {
        self.require_usage(&qualified(name, self)?)?;
        let catalog = self.catalog.clone();
        let visible = catalog.visible_functions(catalog.written_schema(name)?, &name.name, self.context.search_path);
        let defined = visible.functions.iter().filter(|function| function.kind == RoutineKind::Function);
        let mut candidates: Vec<FunctionRef> =
            defined.filter_map(|function| catalog.scalar_function(function.oid)).collect();
        if let Some(at) = visible.builtins_at {
            // The function behind an operator has a name of its own.
            let operators = registry::all_scalars().filter(|function| {
                function.operator
                    && operator_oids(function.name, function.args).is_some_and(|it| it.function_name == name.name)
            });
            let builtins = registry::functions(&name.name).iter().cloned().chain(operators.map(FunctionRef::builtin));
            let at = at.min(candidates.len());
            candidates.splice(at..at, builtins);
        }
        candidates.sort_by_key(|function| function.args() != types);
        let found = candidates.iter().find_map(|function| {
            Some(SupportFunction {
                oid: function.oid()?,
                result: result_for(function, types, &catalog)?,
                is_strict: function.is_strict(),
            })
        });
        let found = found.ok_or_else(|| {
            let types: Vec<String> = types.iter().map(|data_type| data_type.name(self.context.eval)).collect();
            let message = format!("function {}({}) does not exist", name.dotted(), types.join(", "));
            SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
        })?;
        self.use_function(found.oid).map(|()| found)
    }

    /// Requires the privilege to run a function, and locks it against being dropped.
    pub fn use_function(&mut self, oid: Oid) -> Result<()> {
        let Some(function) = self.catalog.function(oid).cloned() else {
            return self.catalog.require_built_in_function(self.context.role, oid);
        };
        self.catalog.require_execute(self.context.role, &function)?;
        self.lock(oid, TableLockMode::AccessShare)?;
        self.refresh()?;
        let dropped = || {
            SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function {} was concurrently dropped", function.name))
        };
        self.catalog.function(oid).map(drop).ok_or_else(dropped)
    }
}
