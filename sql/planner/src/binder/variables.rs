//! Variables: the arguments of a routine and the variables of PL/pgSQL, which a nested statement reads as parameters.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Oid;
use alluvium_syntax::ast::{ColumnRef, Ident};
use alluvium_types::functions::strings::collation::is_collatable;
use alluvium_types::{DataType, Datum, RowType};

use super::Binder;
use super::names::Scope;
use crate::logical::scalar::Scalar;

/// The meaning of a name that is both a variable and a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VariableConflict {
    /// The name is ambiguous, and raises 42702.
    #[default]
    Error,
    UseVariable,
    UseColumn,
}

/// One of the names by which a statement can refer to a routine's variable.
#[derive(Clone, Debug)]
pub struct Variable {
    /// The dotted names, such as `a`, `label.a`, `record.field` or `$1`.
    pub names: Vec<String>,
    /// The zero-based parameter that holds the variable's value, or an error to raise if no column has the name.
    pub parameter: Result<usize>,
    /// The fields of a value of type `record`, where they are known.
    pub row_type: Option<Arc<RowType>>,
    /// The variable's collation, if it differs from that of its type. It is ignored if the type is not collatable.
    pub collation: Option<Oid>,
}

/// The variables that a statement can name. `$n` is valid only if it is one of them.
#[derive(Clone, Debug, Default)]
pub struct Variables {
    /// The rule for names that are also columns.
    pub conflict: VariableConflict,
    /// The variables. A reference resolves to the variable that matches its longest prefix, and the remaining names
    /// select fields.
    pub entries: Vec<Variable>,
}

/// The variables of a statement that is planned for one execution, so that they become constants.
#[derive(Clone, Copy)]
pub struct VariableValues<'a> {
    pub variables: &'a Variables,
    /// The type of each parameter.
    pub types: &'a [DataType],
    /// The value of each parameter.
    pub values: &'a [Datum],
    /// The text that the statement's positions refer to.
    pub source: &'a str,
}

/// The variables in scope while a statement is bound.
#[derive(Clone, Copy, Default)]
pub enum VariableScope<'a> {
    /// None: `$n` is a parameter of the client.
    #[default]
    None,
    /// The variables are passed as parameters. The planning context's parameter hints give their types.
    Parameters(&'a Variables),
    Constants(VariableValues<'a>),
}

impl Variables {
    /// The arguments of a routine in SQL: `$n`, `name` and `routine.name`. Columns take precedence.
    pub fn of_arguments(routine: &str, names: &[Option<&str>]) -> Self {
        let mut entries = Vec::new();
        for (index, name) in names.iter().enumerate() {
            let mut add =
                |names| entries.push(Variable { names, parameter: Ok(index), row_type: None, collation: None });
            add(vec![format!("${}", index + 1)]);
            if let Some(name) = name {
                add(vec![(*name).to_owned()]);
                add(vec![routine.to_owned(), (*name).to_owned()]);
            }
        }
        Self { conflict: VariableConflict::UseColumn, entries }
    }

    /// The parameter of the variable with exactly this name.
    pub fn parameter_named(&self, name: &str) -> Option<usize> {
        self.entries.iter().find(|entry| entry.names == [name])?.parameter.as_ref().ok().copied()
    }
}

impl<'c> Binder<'c> {
    /// The variables in scope. Views, defaults and other stored definitions have none.
    fn variables(&self) -> Option<&'c Variables> {
        match self.context.variables {
            _ if !self.has_source => None,
            VariableScope::None => None,
            VariableScope::Parameters(variables) => Some(variables),
            VariableScope::Constants(constants) => Some(constants.variables),
        }
    }

    /// Whether a variable, or the label of one, has this name.
    pub(super) fn has_variable(&self, name: &str) -> bool {
        let mut entries = self.variables().into_iter().flat_map(|variables| variables.entries.iter());
        entries.any(|entry| entry.names.first().is_some_and(|first| *first == name))
    }

    fn parameter_type(&self, index: usize) -> DataType {
        match self.context.variables {
            VariableScope::Constants(constants) => constants.types[index],
            _ => self.parameters[index],
        }
    }

    fn variable_value(&mut self, variable: &Variable) -> Result<Scalar> {
        let value = self.plain_variable_value(variable)?;
        Ok(match variable.collation.filter(|_| is_collatable(value.data_type())) {
            Some(oid) => self.with_collation(value, oid, false),
            None => value,
        })
    }

    fn plain_variable_value(&mut self, variable: &Variable) -> Result<Scalar> {
        let index = variable.parameter.clone()?;
        let data_type = self.parameter_type(index);
        if let VariableScope::Constants(constants) = self.context.variables {
            return Ok(Scalar::Literal { value: constants.values[index].clone(), data_type });
        }
        if let Some(row_type) = &variable.row_type {
            self.columns.parameter_rows.insert(index, row_type.clone());
        }
        Ok(Scalar::Parameter { index, data_type })
    }

    /// `$number` in a statement that has variables.
    pub(super) fn numbered_variable(&mut self, number: usize) -> Option<Result<Scalar>> {
        let variables = self.variables()?;
        let name = format!("${number}");
        Some(match variables.entries.iter().find(|entry| entry.names == [name.as_str()]) {
            Some(variable) => self.variable_value(variable),
            None => Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {name}"))),
        })
    }

    /// Returns the value of the variable that a reference names, or the whole row for `name.*`. Returns `None` if the
    /// reference names a column or nothing at all.
    pub(super) fn variable(&mut self, column: &ColumnRef, scope: &Scope<'_>) -> Result<Option<Scalar>> {
        let Some(variables) = self.variables() else { return Ok(None) };
        let parts = column.parts.as_slice();
        let matches = |entry: &&Variable| {
            let is_whole = entry.names.len() == parts.len() && !column.star;
            entry.names.len() <= parts.len()
                && entry.names.iter().zip(parts).all(|(name, part)| *name == part.name)
                && (is_whole || entry.parameter.as_ref().map_or(true, |index| self.parameter_type(*index).is_record()))
        };
        let Some(variable) = variables.entries.iter().filter(matches).max_by_key(|entry| entry.names.len()) else {
            return Ok(None);
        };
        let yields = variables.conflict == VariableConflict::UseColumn || variable.parameter.is_err();
        if (yields || variables.conflict == VariableConflict::Error) && is_column(column, scope)? {
            return if yields { Ok(None) } else { Err(ambiguous(column)) };
        }
        let mut value = self.variable_value(variable)?;
        for field in &parts[variable.names.len()..] {
            value = self.field(value, field)?;
        }
        Ok(Some(value))
    }
}

/// Whether a reference names a column or a row of FROM.
fn is_column(column: &ColumnRef, scope: &Scope<'_>) -> Result<bool> {
    let qualified = |schema: Option<&Ident>, relation: &Ident, name: &Ident| {
        let schema = schema.map(|schema| schema.name.as_str());
        scope.item(schema, &relation.name).is_some()
            && !scope
                .qualified(schema, &relation.name, &name.name)
                .is_err_and(|error| error.state() == SqlState::UNDEFINED_COLUMN)
    };
    Ok(match column.parts.as_slice() {
        parts if column.star => super::expressions::row::starred_item(parts, scope).is_ok(),
        [name] => scope.unqualified(&name.name)?.is_some(),
        [relation, name] => qualified(None, relation, name),
        [.., schema, relation, name] => qualified(Some(schema), relation, name),
        [] => false,
    })
}

fn ambiguous(column: &ColumnRef) -> SqlError {
    let names: Vec<&str> =
        column.parts.iter().map(|part| part.name.as_str()).chain(column.star.then_some("*")).collect();
    SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("column reference \"{}\" is ambiguous", names.join(".")))
        .with_detail("It could refer to either a PL/pgSQL variable or a table column.")
}
