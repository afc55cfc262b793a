//! Assignment to a part of a column: `SET a[1] = …`, `SET address.city = …`, and the same in the column list of INSERT.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Pos, Step};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::containers::assign;
use alluvium_types::functions::extensions::map_type;
use alluvium_types::functions::field_assignment;
use alluvium_types::{DataType, Datum};

use crate::binder::Binder;
use crate::binder::expressions::coerce::{beneath_domain, relabel};
use crate::binder::expressions::row::{field_at, is_slice, is_subscript, misplaced_star};
use crate::binder::names::Scope;
use crate::logical::scalar::Scalar;

/// The subscripts at the beginning of a path, and the rest.
fn split_subscripts(steps: &[Step]) -> (&[Step], &[Step]) {
    steps.split_at(steps.iter().take_while(|step| is_subscript(step)).count())
}

/// Returns error 0A000 for assigning DEFAULT to a field or an element of a column.
pub(crate) fn default_for_part(steps: &[Step]) -> SqlError {
    let part = if steps.first().is_some_and(is_subscript) { "an array element" } else { "a subfield" };
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot set {part} to DEFAULT"))
}

impl Binder<'_> {
    /// Returns the position and the type of an assigned field. `name` is the name of the column or field that contains
    /// it.
    fn assigned_field(&mut self, name: &str, whole: DataType, field: &str) -> Result<(usize, DataType)> {
        let shown = whole.name(&self.context.eval);
        let refuse = |state, reason: String| {
            SqlError::new(state, format!("cannot assign to field \"{field}\" of column \"{name}\" because {reason}"))
        };
        if !whole.is_composite() {
            return Err(refuse(SqlState::DATATYPE_MISMATCH, format!("its type {shown} is not a composite type")));
        }
        let row_type = self.fields_of(whole)?;
        let at = row_type.columns.iter().position(|(own, _)| own == field);
        let missing = || refuse(SqlState::UNDEFINED_COLUMN, format!("there is no such column in data type {shown}"));
        at.map(|at| (at, row_type.columns[at].1)).ok_or_else(missing)
    }

    /// Returns the type of the field or element that `steps` select within a column.
    pub(crate) fn part_type(&mut self, name: &str, whole: DataType, steps: &[Step]) -> Result<DataType> {
        alluvium_base::stack::check()?;
        match split_subscripts(steps) {
            ([], []) => Ok(whole),
            ([], [Step::Field(field), rest @ ..]) => {
                let (_, part) = self.assigned_field(name, whole, &field.name)?;
                self.part_type(&field.name, part, rest)
            }
            ([], _) => Err(misplaced_star()),
            (chain, rest) => self.part_type(name, subscripted(whole, chain), rest),
        }
    }

    /// Builds the new value of the column `name` by replacing the field or element at `steps` with `value`.
    pub(crate) fn assign_part(
        &mut self,
        name: &str,
        current: Scalar,
        steps: &[Step],
        value: Scalar,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        alluvium_base::stack::check()?;
        let data_type = current.data_type();
        if data_type.beneath() != data_type {
            // The rules of the domain hold for the value with all its parts.
            let current = relabel(beneath_domain(current), data_type.beneath());
            let assigned = self.assign_part(name, current, steps, value, scope)?;
            return self.coerce(assigned, data_type, Context::Assignment);
        }
        let (chain, rest) = match split_subscripts(steps) {
            ([], [Step::Field(field), rest @ ..]) => {
                let (at, wanted) = self.assigned_field(name, data_type, &field.name)?;
                let part = match rest {
                    [] => self.part_value(value, wanted, &format!("subfield \"{}\" is of", field.name))?,
                    _ => self.assign_part(&field.name, field_at(current.clone(), at, wanted), rest, value, scope)?,
                };
                let position = Scalar::Literal { value: Datum::Int4(at as i32), data_type: DataType::INT4 };
                return Ok(Scalar::Call {
                    function: field_assignment(),
                    args: vec![current, position, part],
                    data_type,
                });
            }
            ([], _) => return Err(misplaced_star()),
            split => split,
        };
        if let Some(map) = map_type(data_type)
            && rest.is_empty()
        {
            let part =
                self.part_value(value, DataType::TEXT, &format!("subscripted assignment to \"{name}\" requires"))?;
            let args = vec![current, self.map_key(map, chain, scope)?, part];
            return Ok(Scalar::Call {
                function: alluvium_types::functions::FunctionRef::builtin(map.assignment),
                args,
                data_type,
            });
        }
        let is_document = data_type.same_type(DataType::JSONB);
        if !is_document && data_type.subscripted().is_none() {
            let shown = data_type.name(&self.context.eval);
            let message = format!("cannot subscript type {shown} because it does not support subscripting");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let part = if rest.is_empty() {
            let described = format!("subscripted assignment to \"{name}\" requires");
            self.part_value(value, subscripted(data_type, chain), &described)?
        } else {
            let element = self.subscripts(current.clone(), Pos::NONE, chain, scope)?;
            self.assign_part(name, element, rest, value, scope)?
        };
        if is_document {
            let args = vec![current, self.json_path(chain, scope)?, part];
            return Ok(Scalar::Call { function: assign::member_assignment(), args, data_type });
        }
        let mut args = vec![current, part];
        args.extend(self.bounds(chain, scope)?);
        Ok(Scalar::Call { function: assign::array_assignment(is_slice(chain)), args, data_type })
    }

    /// Applies the assignment cast to a value for a field or element. `described` is the start of the error message.
    fn part_value(&mut self, value: Scalar, wanted: DataType, described: &str) -> Result<Scalar> {
        let given = value.data_type();
        self.try_coerce(value, wanted, Context::Assignment)?.ok_or_else(|| {
            let wanted = wanted.name(&self.context.eval);
            let given = given.name(&self.context.eval);
            let message = format!("{described} type {wanted} but expression is of type {given}");
            SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint("You will need to rewrite or cast the expression.")
        })
    }
}

/// The type that subscripts select.
fn subscripted(whole: DataType, chain: &[Step]) -> DataType {
    if is_slice(chain) { whole } else { whole.subscripted().unwrap_or(whole) }
}
