//! The extension `pgrowlocks`: the locked rows of a table. The session finds them.

use alluvium_base::error::Result;

use super::{AvailableExtension, Oids};
use crate::functions::framework::define::{oid, string};
use crate::functions::{EvalContext, FunctionRows, TableFunction};
use crate::{BaseType, DataType as T, Datum};

const COLUMNS: &[(&str, T)] = &[
    ("locked_row", T::TID),
    ("locker", T::XID),
    ("multi", T::BOOL),
    ("xids", T::array_of(BaseType::Xid)),
    ("modes", T::array_of(BaseType::Text)),
    ("pids", T::array_of(BaseType::Int4)),
];

/// The extension `pgrowlocks`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    table_functions: &[TableFunction { name: "pgrowlocks", args: &[T::TEXT], columns: COLUMNS, open: locked_rows }],
    oids: Oids { functions: "pgrowlocks 15770(text)", ..Oids::NONE },
    ..AvailableExtension::new("pgrowlocks", "1.2", "show row-level locking information")
};

fn locked_rows(context: &EvalContext, args: &[Datum]) -> Result<FunctionRows> {
    if args[0].is_null() {
        return Ok(Box::new(std::iter::empty()));
    }
    let table = oid(&crate::text::parse(string(&args[0])?, T::REGCLASS, context)?)?;
    Ok(Box::new(context.session.locked_rows(table)?.into_iter().map(Ok)))
}
