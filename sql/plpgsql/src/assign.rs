//! Assignment to variables, to their fields and elements, and of rows to lists of targets.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::table::check_domain;
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::{PlQueryId, PlStep, PlTarget, PlVariableId};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::containers::assign::{array_assignment, member_assignment};
use alluvium_types::{BaseType, DataType, Datum, Parts, Row, RowType};

use crate::convert::{NULL, convert, fields_of, fit_row};
use crate::element::{Element, Found};
use crate::expression::in_query;
use crate::interpreter::{Interpreter, Typed};
use crate::row_types::{changed, rearranged};

/// A field or a subscript whose expressions have been evaluated.
pub(crate) enum Step<'a> {
    Field(&'a str),
    Index(Typed),
    Slice(Option<Typed>, Option<Typed>),
}

impl Interpreter<'_> {
    /// `variable… := value`.
    #[inline]
    pub(crate) fn assignment(&mut self, variable: PlVariableId, steps: &[PlStep], value: PlQueryId) -> Result<()> {
        match steps {
            [] if self.compute_in_place(variable, value) => Ok(()),
            [] if self.instance.slots[variable].data_type.array && self.append_in_place(variable, value)? => Ok(()),
            [] => self.evaluate(value).and_then(|value| self.assign(variable, value)),
            [PlStep::Field(field)] => {
                self.follow_row_types()?;
                let found = self.field(variable, field).map_err(|error| in_query(error, &self.tree.queries[value]))?;
                self.evaluate(value).and_then(|value| self.assign_field(variable, found, value))
            }
            _ => self.assign_part(variable, steps, value),
        }
    }

    /// Gives a variable a value.
    #[inline]
    pub(crate) fn assign(&mut self, variable: PlVariableId, typed: Typed) -> Result<()> {
        let (value, from) = typed;
        if from == self.instance.slots[variable].data_type && !matches!(value, Datum::Null | Datum::Record(_)) {
            self.values[variable] = value;
            return Ok(());
        }
        self.assign_converted(variable, value, from)
    }

    fn assign_converted(&mut self, variable: PlVariableId, value: Datum, from: DataType) -> Result<()> {
        self.follow_row_types()?;
        // The row may come from a query or a function that was planned before the variable's type has changed.
        let is_named_row = matches!(&value, Datum::Record(row) if row.row_type.relation.is_some());
        let takes_any_fields = self.instance.slots[variable].data_type == DataType::RECORD;
        let may_be_older = self.changed.slot(variable).is_some()
            || is_named_row && takes_any_fields && self.host.row_type_changes() > 0;
        let (value, from) = if may_be_older { self.upgraded((value, from))? } else { (value, from) };
        let slot = self.slot(variable);
        let value = match (&slot.row_type, value) {
            (Some(row_type), Datum::Record(record)) if record.row_type != *row_type => {
                let row = match rearranged(&record, row_type, &self.host.first_catalog()?, &self.host.catalog()?)? {
                    Some(fields) => fit_row(fields.into_iter(), row_type, self.eval())?,
                    None => {
                        self.check_field_count(record.values.len(), row_type.columns.len())?;
                        fit_row(fields_of(&record), row_type, self.eval())?
                    }
                };
                check_domain(&row, slot.data_type, self.eval()).map(|()| row)?
            }
            // A conversion would arrange the fields for the newest attributes of the type.
            (Some(_), row @ Datum::Record(_)) if from != slot.data_type => {
                check_domain(&row, slot.data_type, self.eval()).map(|()| row)?
            }
            (_, value) => convert(value, from, slot.data_type, self.eval())?,
        };
        let declared = &self.tree.variables[variable];
        if declared.not_null && value.is_null() {
            let message = format!("null value cannot be assigned to variable \"{}\" declared NOT NULL", declared.name);
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        self.values[variable] = value;
        Ok(())
    }

    pub(crate) fn assign_target(&mut self, target: &PlTarget, value: Typed) -> Result<()> {
        match &target.field {
            None => self.assign(target.variable, value),
            Some(field) => {
                self.follow_row_types()?;
                self.assign_field(target.variable, self.field(target.variable, field)?, value)
            }
        }
    }

    fn assign_field(&mut self, variable: PlVariableId, field: (usize, DataType), typed: Typed) -> Result<()> {
        let (at, to) = field;
        let (value, from) = typed;
        let value = convert(value, from, to, self.eval())?;
        let slot = &self.instance.slots[variable];
        // The rules of a domain may refuse the row, which must then stay as it was.
        if !slot.data_type.is_domain()
            && let Datum::Record(record) = &mut self.values[variable]
            && at < record.values.len()
        {
            return Arc::make_mut(record).set(at, value);
        }
        // The type of a NULL variable may have changed while the value was computed.
        let has_field = |shape: &&Arc<RowType>| shape.columns.get(at).is_some_and(|column| column.1 == to);
        let shape = self.shape(variable).filter(has_field).ok_or_else(changed)?;
        let row = with_field(&self.values[variable], shape, at, value)?;
        check_domain(&row, slot.data_type, self.eval())?;
        self.values[variable] = row;
        Ok(())
    }

    fn assign_part(&mut self, variable: PlVariableId, written: &[PlStep], value: PlQueryId) -> Result<()> {
        let data_type = self.instance.slots[variable].data_type;
        if let [PlStep::Index(index)] = written
            && let Some(element) = data_type.element().filter(|_| data_type.array && !data_type.has_domain())
        {
            // The usual form needs no list of steps, and reads no field.
            let steps = [Step::Index((self.evaluate_as(*index, DataType::INT4)?, DataType::INT4))];
            let value = self.evaluate_as(value, element)?;
            return self.set_part(variable, &steps, (value, element));
        }
        let mut steps = Vec::with_capacity(written.len());
        for step in written {
            let mut bound = |bound: &Option<PlQueryId>| bound.map(|bound| self.evaluate(bound)).transpose();
            steps.push(match step {
                PlStep::Field(name) => Step::Field(name),
                PlStep::Slice(lower, upper) => Step::Slice(bound(lower)?, bound(upper)?),
                PlStep::Index(index) => Step::Index(self.evaluate(*index)?),
            });
        }
        self.follow_row_types()?;
        if let Some(Step::Field(field)) = steps.first() {
            self.field(variable, field).map_err(|error| in_query(error, &self.tree.queries[value]))?;
        }
        let value = self.evaluate(value)?;
        (self.values[variable], _) = self.upgraded((self.values[variable].clone(), data_type))?;
        self.set_part(variable, &steps, value)
    }

    /// Replaces the part of a variable that `steps` lead to. If they pass an element of an array, only that element is rebuilt.
    fn set_part(&mut self, variable: PlVariableId, steps: &[Step<'_>], value: Typed) -> Result<()> {
        let whole = &self.values[variable];
        let data_type = self.instance.slots[variable].data_type;
        if let Some(Found { place, value: old, data_type, rest }) = Element::find(whole, data_type, steps) {
            let element = with_part(old, data_type, rest, value, self.eval())?;
            return place.set(&mut self.values[variable], element);
        }
        self.values[variable] = with_part(whole, data_type, steps, value, self.eval())?;
        Ok(())
    }

    /// Returns the target variable if `targets` consists of a single row variable.
    fn row_target(&self, targets: &[PlTarget]) -> Option<PlVariableId> {
        let [PlTarget { variable, field: None }] = targets else { return None };
        self.instance.slots[*variable].data_type.is_record().then_some(*variable)
    }

    /// Assigns a query row to the targets. An empty row assigns NULLs. `shape` is reused from one row to the next.
    pub(crate) fn assign_row(
        &mut self,
        targets: &[PlTarget],
        columns: &[OutputColumn],
        row: &mut Row,
        shape: &mut Option<Arc<RowType>>,
    ) -> Result<()> {
        row.resize(columns.len(), Datum::Null);
        let Some(variable) = self.row_target(targets) else {
            return self.assign_list(targets, row.drain(..).zip(columns.iter().map(|column| column.data_type)));
        };
        self.follow_row_types()?;
        let shape = shape.get_or_insert_with(|| {
            // Rows with exactly the variable's fields are rows of its type. They are then upgraded if a column is added during a loop.
            let shape = self.instance.shape_of(columns);
            let own = self.slot(variable).row_type.as_ref().filter(|own| own.columns == shape.columns);
            own.cloned().unwrap_or(shape)
        });
        self.assign(variable, (Parts::of(std::mem::take(row))?.into_record(shape)?, DataType::RECORD))
    }

    /// Assigns a value to one target, or its fields to several.
    pub(crate) fn assign_element(&mut self, targets: &[PlTarget], value: Typed) -> Result<()> {
        match (targets, &value.0) {
            ([target], _) => self.assign_target(target, value),
            (_, Datum::Record(record)) => self.assign_list(targets, fields_of(record).collect::<Vec<_>>().into_iter()),
            (_, Datum::Null) => self.assign_list(targets, std::iter::repeat_n(NULL, targets.len())),
            _ => Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "cannot assign non-composite value to a row variable")),
        }
    }

    fn assign_list(&mut self, targets: &[PlTarget], mut values: impl ExactSizeIterator<Item = Typed>) -> Result<()> {
        self.check_field_count(values.len(), targets.len())?;
        targets.iter().try_for_each(|target| self.assign_target(target, values.next().unwrap_or(NULL)))
    }

    /// The extra check `strict_multi_assignment`.
    fn check_field_count(&self, given: usize, wanted: usize) -> Result<()> {
        if given == wanted {
            return Ok(());
        }
        let Some(level) = self.options().strict_multi_assignment else { return Ok(()) };
        let error = SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            "number of source and target fields in assignment does not match",
        )
        .with_detail(format!("strict_multi_assignment check of {} is active.", crate::message::setting_of(level)))
        .with_hint("Make sure the query returns the exact list of columns.");
        self.report(level, error)
    }
}

fn with_field(row: &Datum, shape: &Arc<RowType>, at: usize, value: Datum) -> Result<Datum> {
    let mut values = match row {
        Datum::Record(record) => record.values.clone(),
        _ => Vec::new(),
    };
    values.resize(shape.columns.len(), Datum::Null);
    values[at] = value;
    Parts::of(values)?.into_record(shape)
}

/// `whole`, with the part that `steps` lead to replaced.
fn with_part(
    whole: &Datum,
    data_type: DataType,
    steps: &[Step<'_>],
    value: Typed,
    eval: &EvalContext,
) -> Result<Datum> {
    alluvium_base::stack::check()?;
    let subscripts = steps.iter().take_while(|step| !matches!(step, Step::Field(_))).count();
    let changed = match steps {
        [] => return convert(value.0, value.1, data_type, eval),
        [Step::Field(field), rest @ ..] => {
            let refusal = |state, reason: &str| {
                let message =
                    format!("cannot assign to field \"{field}\" of type {} because {reason}", data_type.name(eval));
                SqlError::new(state, message)
            };
            let (shape, old) = match whole {
                Datum::Record(record) => (record.row_type.clone(), record.values.as_slice()),
                _ if data_type.is_record() => (eval.row_type(data_type)?, &[][..]),
                _ => return Err(refusal(SqlState::DATATYPE_MISMATCH, "it is not a composite type")),
            };
            let at = shape.columns.iter().position(|(name, _)| name == field);
            let at = at.ok_or_else(|| refusal(SqlState::UNDEFINED_COLUMN, "there is no such column"))?;
            let part = with_part(old.get(at).unwrap_or(&Datum::Null), shape.columns[at].1, rest, value, eval)?;
            with_field(whole, &shape, at, part)?
        }
        _ if data_type.same_type(DataType::JSONB) && subscripts == steps.len() => {
            with_member(whole, steps, value, eval)?
        }
        _ => {
            let (subscripts, rest) = steps.split_at(subscripts);
            with_elements(whole, data_type.beneath(), subscripts, rest, value, eval)?
        }
    };
    check_domain(&changed, data_type, eval).map(|()| changed)
}

fn with_member(document: &Datum, steps: &[Step<'_>], typed: Typed, eval: &EvalContext) -> Result<Datum> {
    let (value, from) = typed;
    let key = |step: &Step<'_>| match step {
        Step::Index((key, data_type)) => convert(key.clone(), *data_type, DataType::TEXT, eval),
        _ => Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "jsonb subscript does not support slices")),
    };
    let path = Parts::collect(steps.iter().map(key))?.into_list(DataType::TEXT);
    let arguments = [document.clone(), path, convert(value, from, DataType::JSONB, eval)?];
    member_assignment().call(eval, &arguments, &[DataType::JSONB, DataType::array_of(BaseType::Text), DataType::JSONB])
}

fn with_elements(
    array: &Datum,
    data_type: DataType,
    subscripts: &[Step<'_>],
    rest: &[Step<'_>],
    value: Typed,
    eval: &EvalContext,
) -> Result<Datum> {
    let Some(element) = data_type.subscripted() else {
        let message =
            format!("cannot subscript type {} because it does not support subscripting", data_type.name(eval));
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    };
    // For each subscript its lower and its upper bound, each with whether it was given. An index is a slice from 1.
    let one = (Datum::Int4(1), DataType::INT4);
    let mut bounds = Vec::new();
    for step in subscripts {
        let (lower, upper) = match step {
            Step::Slice(lower, upper) => (lower.as_ref(), upper.as_ref()),
            Step::Index(index) => (Some(&one), Some(index)),
            Step::Field(_) => return Err(SqlError::internal("unexpected field selection among subscripts")),
        };
        for bound in [lower, upper] {
            let (value, from) = bound.unwrap_or(&one).clone();
            bounds.extend([convert(value, from, DataType::INT4, eval)?, Datum::Int4(bound.is_some().into())]);
        }
    }
    let is_slice = subscripts.iter().any(|step| matches!(step, Step::Slice(..)));
    let old = element_at(array, bounds.iter().skip(2).step_by(4)).filter(|_| !is_slice).unwrap_or(&Datum::Null);
    let part = with_part(old, if is_slice { data_type } else { element }, rest, value, eval)?;
    let arguments: Vec<Datum> = [array.clone(), part].into_iter().chain(bounds).collect();
    array_assignment(is_slice).call(eval, &arguments, &[data_type])
}

fn element_at<'a, 'i>(array: &'a Datum, mut indexes: impl Iterator<Item = &'i Datum>) -> Option<&'a Datum> {
    let Datum::Array(array) = array else { return None };
    let mut at = 0;
    for (length, lower) in &array.dimensions {
        let Datum::Int4(index) = indexes.next()? else { return None };
        let offset = u32::try_from(index.checked_sub(*lower)?).ok().filter(|offset| offset < length)?;
        at = at * *length as usize + offset as usize;
    }
    array.elements.get(at)
}
