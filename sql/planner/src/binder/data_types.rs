//! Resolution of type names to [`DataType`].

use std::num::{IntErrorKind, ParseIntError};

use syntax::Print;
use syntax::ast::{Expr, Literal, TypeName};

use super::Binder;
use crate::catalog::Catalog;
use crate::error::{Result, SqlError, SqlState};
use crate::functions::EvalContext;
use crate::types::{BaseType, DataType, IntervalFields, TYPES};

impl Binder<'_> {
    /// The type that a type name means, with its modifier.
    pub(super) fn data_type(&mut self, name: &TypeName) -> Result<DataType> {
        let found = data_type_of(name, &self.context.eval, self.context.search_path)
            .map_err(|error| self.place(error, name.name.pos))?;
        if found.base.is_polymorphic() && found.base != BaseType::AnyArray {
            return Err(
                self.place(SqlError::unsupported(format!("a value of type {}", found.builtin_name())), name.name.pos)
            );
        }
        self.depends_on_type(found);
        if found.custom != 0
            && name.name.schema().is_some()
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
    built_in_type(name).or_else(|error| match error.state() {
        SqlState::UNDEFINED_OBJECT => {
            let Some(catalog) = Catalog::of_types(eval) else { return Err(error) };
            if let Some(schema) = name.name.schema().filter(|schema| catalog.schema_oid(schema).is_none()) {
                return Err(SqlError::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{schema}\" does not exist"),
                ));
            }
            catalog.type_of_syntax(name, search_path).ok_or(error)
        }
        _ => Err(error),
    })
}

/// The built-in type that a type name means, or 42704.
pub fn built_in_type(type_name: &TypeName) -> Result<DataType> {
    let TypeName { name, modifiers, fields, array_bounds } = type_name;
    let element = name.name.strip_prefix('_');
    // Types of extensions are found in whatever schema these were created.
    let is_in_schema =
        |base: &&str| matches!(*base, "citext" | "hstore") || name.schema().is_none_or(|schema| schema == "pg_catalog");
    let Some(found) = Some(element.unwrap_or(&name.name)).filter(is_in_schema).and_then(by_catalog_name) else {
        let brackets = if array_bounds.is_empty() { "" } else { "[]" };
        let message = format!("type \"{}{brackets}\" does not exist", name.dotted());
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    };
    let numbers: Vec<i32> = modifiers.iter().map(modifier_value).collect::<Result<_>>()?;
    let modifier = match fields {
        Some((first, last)) => {
            let digits = numbers.first().map(|digits| (*digits).min(6));
            IntervalFields::between(&first.to_sql(), Some(&last.to_sql()), digits)
                .ok_or_else(|| SqlError::internal("the grammar reads only valid fields of an interval"))?
        }
        None => found.modifier_of(&numbers)?,
    };
    Ok(DataType { array: element.is_some() || !array_bounds.is_empty(), modifier, ..found })
}

fn modifier_value(modifier: &Expr) -> Result<i32> {
    let text = match (modifier.as_literal(), modifier.as_name()) {
        (Some(Literal::Integer(value)), _) => value.to_string(),
        (Some(Literal::Numeric(text) | Literal::String(text)), _) => text.clone(),
        (_, Some(word)) => word.name.clone(),
        _ => {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "type modifiers must be simple constants or identifiers",
            ));
        }
    };
    text.trim().parse().map_err(|error: ParseIntError| match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type integer"),
        ),
        _ => SqlError::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type integer: \"{text}\""),
        ),
    })
}

/// The built-in type of a name in `pg_type`.
fn by_catalog_name(name: &str) -> Option<DataType> {
    let name = if matches!(name, "cid" | "xid8") { "xid" } else { name };
    TYPES.iter().find(|info| info.name == name).map(|info| DataType::new(info.base))
}
