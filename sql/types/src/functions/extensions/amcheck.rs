//! The extension `amcheck`: PostgreSQL's interface to the consistency check that `alluvium_check` also runs.
//!
//! The check is always complete, so the arguments that choose its depth in PostgreSQL have no effect.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{AvailableExtension, Oids};
use crate::functions::framework::define::{oid, scalar, string};
use crate::functions::{EvalContext, FunctionRows, TableFunction};
use crate::{DataType as T, Datum};

/// A call of a function of `amcheck`, which the session runs.
#[derive(Clone, Copy, Debug)]
pub struct Verification {
    /// The name of the function.
    pub function: &'static str,
    /// The number of arguments. It selects the signature that the role must be allowed to execute.
    pub argument_count: usize,
    /// The OID of the table or index.
    pub relation: u32,
    /// The access method that the index must have, or `None` if the function checks a table.
    pub index_method: Option<&'static str>,
}

/// The names of the arguments of `verify_heapam`. All arguments but the first have defaults.
pub const TABLE_ARGUMENTS: &[&str] = &["relation", "on_error_stop", "check_toast", "skip", "startblock", "endblock"];

macro_rules! of_index {
    ($name:literal, $method:literal, $args:expr) => {
        scalar($name, $args, T::VOID, |context, args| verify_index($name, $method, context, args)).volatile()
    };
}

const fn of_table(argument_count: usize) -> TableFunction {
    const ARGS: &[T] = &[T::REGCLASS, T::BOOL, T::BOOL, T::TEXT, T::INT8, T::INT8];
    const COLUMNS: &[(&str, T)] = &[("blkno", T::INT8), ("offnum", T::INT4), ("attnum", T::INT4), ("msg", T::TEXT)];
    TableFunction { name: "verify_heapam", args: ARGS.split_at(argument_count).0, columns: COLUMNS, open: verify_table }
}

/// The extension `amcheck`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    functions: &[&[
        of_index!("bt_index_check", "btree", &[T::REGCLASS]),
        of_index!("bt_index_check", "btree", &[T::REGCLASS, T::BOOL]),
        of_index!("bt_index_check", "btree", &[T::REGCLASS, T::BOOL, T::BOOL]),
        of_index!("bt_index_parent_check", "btree", &[T::REGCLASS]),
        of_index!("bt_index_parent_check", "btree", &[T::REGCLASS, T::BOOL]),
        of_index!("bt_index_parent_check", "btree", &[T::REGCLASS, T::BOOL, T::BOOL]),
        of_index!("bt_index_parent_check", "btree", &[T::REGCLASS, T::BOOL, T::BOOL, T::BOOL]),
        of_index!("gin_index_check", "gin", &[T::REGCLASS]),
    ]],
    table_functions: &[of_table(1), of_table(2), of_table(3), of_table(4), of_table(5), of_table(6)],
    oids: Oids {
        functions: "bt_index_check 15760(regclass) 15761(regclass,bool) 15762(regclass,bool,bool)
            bt_index_parent_check 15763(regclass) 15764(regclass,bool) 15765(regclass,bool,bool)
                15766(regclass,bool,bool,bool)
            gin_index_check 15767(regclass)
            verify_heapam 15768(regclass,bool,bool,text,int8,int8)",
        ..Oids::NONE
    },
    ..AvailableExtension::new("amcheck", "1.5", "functions for verifying relation integrity")
};

/// Checks an index, and raises the first problem as error XX002.
fn verify_index(function: &'static str, method: &'static str, context: &EvalContext, args: &[Datum]) -> Result<Datum> {
    let call =
        Verification { function, argument_count: args.len(), relation: oid(&args[0])?, index_method: Some(method) };
    let problems = context.session.verify(call, context)?;
    let Some(first) = problems.first() else { return Ok(Datum::text("")) };
    Err(SqlError::new(SqlState::new("XX002"), first.as_str()).with_hint("alluvium_check() lists all problems."))
}

/// Checks a table, and returns a row for each problem. Pages are not numbered by table, so only the message locates a problem.
fn verify_table(context: &EvalContext, args: &[Datum]) -> Result<FunctionRows> {
    let (options, blocks) = args.split_at(args.len().min(4));
    if let Some(at) = options.iter().position(Datum::is_null) {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("{} cannot be null", TABLE_ARGUMENTS[at]),
        ));
    }
    let skip = options.get(3).map_or(Ok("none"), string)?;
    if !["all-visible", "all-frozen", "none"].iter().any(|known| known.eq_ignore_ascii_case(skip)) {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid skip option")
            .with_hint("Valid skip options are \"all-visible\", \"all-frozen\", and \"none\"."));
    }
    if !blocks.iter().all(Datum::is_null) {
        return Err(SqlError::unsupported("checking a range of blocks"));
    }
    let relation = oid(&args[0])?;
    let call = Verification { function: "verify_heapam", argument_count: args.len(), relation, index_method: None };
    let mut problems = context.session.verify(call, context)?;
    let stops_on_error = matches!(options.get(1), Some(Datum::Bool(true)));
    if stops_on_error {
        problems.truncate(1);
    }
    Ok(Box::new(problems.into_iter().map(|text| Ok(vec![Datum::Null, Datum::Null, Datum::Null, Datum::text(text)]))))
}
