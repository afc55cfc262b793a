//! The extension `pgrowlocks`: the locked rows of a table. The session finds them.

use super::{AvailableExtension, Oids};
use crate::functions::{SessionTable, TableBody, TableFunction};
use crate::{BaseType, DataType as T};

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
    table_functions: &[TableFunction {
        name: "pgrowlocks",
        args: &[T::TEXT],
        columns: COLUMNS,
        body: TableBody::Session(SessionTable::Pgrowlocks),
    }],
    oids: Oids { functions: "pgrowlocks 15770(text)", ..Oids::NONE },
    ..AvailableExtension::new("pgrowlocks", "1.2", "show row-level locking information")
};
