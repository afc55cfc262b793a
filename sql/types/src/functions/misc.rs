//! Miscellaneous functions: types and NULLs of arguments, fields of rows.

use std::sync::Arc;

use alluvium_base::error::{SqlError, SqlState};

use super::framework::define::{scalar, typed};
use super::{FunctionRef, ScalarFunction};
use crate::data_type::custom::Elements;
use crate::functions::Body;
use crate::functions::framework::define::stable_with;
use crate::{BaseType, DataType as T, Datum, Record};

const ANY: T = T::new(BaseType::Any);

/// The function for `(row).column`. Its arguments are the row and the column's position.
static FIELD: ScalarFunction = scalar("column of", &[T::RECORD, T::INT4], ANY, |_, args| match args {
    [Datum::Record(record), Datum::Int4(at)] => record.values.get(*at as usize).cloned().ok_or_else(stale_row),
    _ => Err(super::framework::define::unexpected(&args[0])),
});

/// The internal function for `(row).column`; not callable by name.
pub fn field_function() -> FunctionRef {
    FunctionRef::builtin(&FIELD)
}

fn stale_row() -> SqlError {
    SqlError::new(SqlState::DATATYPE_MISMATCH, "a row has fewer fields than its type")
}

/// The function that reads a field of an anonymous row under a column definition list. Its arguments are the row, the
/// field's position, the number of columns, and a NULL of the column's type.
static DEFINED_FIELD: ScalarFunction =
    typed("defined column of", &[T::RECORD, T::INT4, T::INT4, ANY], ANY, |context, args, types| {
        let [Datum::Record(record), Datum::Int4(at), Datum::Int4(count), _] = args else { return Ok(Datum::Null) };
        let given = record.values.len();
        let detail = match record.fields().nth(*at as usize).filter(|_| given == *count as usize) {
            Some((value, of)) if of.same_type(types[3]) => return Ok(value.clone()),
            Some((_, of)) => {
                let of = of.name(context);
                let wanted = types[3].name(context);
                format!("Returned type {of} at ordinal position {}, but query expects {wanted}.", at + 1)
            }
            None => format!(
                "Returned row contains {given} attribute{}, but query expects {count}.",
                if given == 1 { "" } else { "s" }
            ),
        };
        let message = "function return row and query-specified return row do not match";
        Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(detail))
    })
    .nullable();

/// Returns the internal function for a column of a column definition list. It cannot be called by name.
pub fn defined_field_function() -> FunctionRef {
    FunctionRef::builtin(&DEFINED_FIELD)
}

static ALL_NULL: ScalarFunction = scalar("IS NULL", &[T::RECORD], T::BOOL, |_, args| {
    Ok(Datum::Bool(!matches!(&args[0], Datum::Record(row) if !row.values.iter().all(Datum::is_null))))
})
.nullable();

static NONE_NULL: ScalarFunction = scalar("IS NOT NULL", &[T::RECORD], T::BOOL, |_, args| {
    Ok(Datum::Bool(matches!(&args[0], Datum::Record(row) if !row.values.iter().any(Datum::is_null))))
})
.nullable();

/// Returns the function for `row IS NULL` (all fields are NULL) or `row IS NOT NULL` (no field is NULL). These tests
/// are functions so that the planner does not mistake them for scalar null tests, which it answers from indexes and
/// constraints.
pub fn row_null_test(negated: bool) -> FunctionRef {
    FunctionRef::builtin(if negated { &NONE_NULL } else { &ALL_NULL })
}

/// Whether two rows have identical fields, which is stricter than equal ones.
fn same_image(args: &[Datum]) -> alluvium_base::error::Result<bool> {
    match args {
        [Datum::Record(left), Datum::Record(right)] => Ok(crate::rows_identical(&left.values, &right.values)),
        _ => Err(super::framework::define::unexpected(&args[0])),
    }
}

/// The function for `SET row.field = value`. Its arguments are the row, which may be NULL, the field's position and the
/// new value.
static WITH_FIELD: ScalarFunction = typed("with field", &[T::RECORD, T::INT4, ANY], ANY, |context, args, types| {
    let mut record = match &args[0] {
        Datum::Record(record) => Record::clone(record),
        _ => Record::of_nulls(context.row_type(types[0])?),
    };
    let at = super::framework::define::int4(&args[1])? as usize;
    if at >= record.values.len() {
        return Err(stale_row());
    }
    record.set(at, args[2].clone())?;
    Ok(Datum::Record(Arc::new(record)))
})
.nullable();

/// Returns the internal function that assigns to a field of a row. It cannot be called by name.
pub fn field_assignment() -> FunctionRef {
    FunctionRef::builtin(&WITH_FIELD)
}

/// The function that converts a value to a domain or to an array of a domain. The second argument is the OID of that
/// type. It fails with 23502 or 23514 if the value violates the domain's constraints.
static DOMAIN_VALUE: ScalarFunction =
    stable_with("value of domain", &[ANY, T::OID], ANY, Body::DomainCheck(Elements::Unchecked)).nullable();

/// The function that converts a value to a domain over an array of a domain, when the elements have already been
/// checked.
static DOMAIN_ARRAY: ScalarFunction =
    stable_with("value of domain", &[ANY, T::OID], ANY, Body::DomainCheck(Elements::Checked)).nullable();

/// The internal function for a cast to a domain; not callable by name.
pub fn domain_function(elements: Elements) -> FunctionRef {
    FunctionRef::builtin(match elements {
        Elements::Unchecked => &DOMAIN_VALUE,
        Elements::Checked => &DOMAIN_ARRAY,
    })
}

impl FunctionRef {
    /// Returns whether this is the cast to a domain that [`domain_function`] returns.
    pub fn is_domain_cast(&self) -> bool {
        self.is(&DOMAIN_VALUE) || self.is(&DOMAIN_ARRAY)
    }

    /// Returns whether this is an operator that compares the stored forms of two rows, and not their values.
    pub fn compares_images(&self) -> bool {
        self.is_builtin() && matches!(self.name(), "*=" | "*<>")
    }

    /// Returns whether the function is a [`row_null_test`], whose name is written after its operand.
    pub fn is_row_null_test(&self) -> bool {
        self.is(&ALL_NULL) || self.is(&NONE_NULL)
    }
}

/// The signatures of the miscellaneous functions.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("*=", &[T::RECORD, T::RECORD], T::BOOL, |_, args| same_image(args).map(Datum::Bool)).infix(),
    scalar("*<>", &[T::RECORD, T::RECORD], T::BOOL, |_, args| same_image(args).map(|same| Datum::Bool(!same))).infix(),
    typed("pg_typeof", &[ANY], T::REGTYPE, |_, _, types| Ok(Datum::Oid(types[0].declared_oid()))).nullable(),
    scalar("num_nulls", &[ANY], T::INT4, |_, args| {
        Ok(Datum::Int4(args.iter().filter(|value| value.is_null()).count() as i32))
    })
    .variadic()
    .nullable(),
    scalar("num_nonnulls", &[ANY], T::INT4, |_, args| {
        Ok(Datum::Int4(args.iter().filter(|value| !value.is_null()).count() as i32))
    })
    .variadic()
    .nullable(),
];
