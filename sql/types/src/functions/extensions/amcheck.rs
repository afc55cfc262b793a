//! The extension `amcheck`: PostgreSQL's interface to the consistency check that `alluvium_check` also runs.
//!
//! The check is always complete, so the arguments that choose its depth in PostgreSQL have no effect.

use super::{AvailableExtension, Oids};
use crate::DataType as T;
use crate::functions::framework::define::session;
use crate::functions::{SessionFunction as F, SessionTable, TableBody, TableFunction};

/// The names of the arguments of `verify_heapam`. All arguments but the first have defaults.
pub const TABLE_ARGUMENTS: &[&str] = &["relation", "on_error_stop", "check_toast", "skip", "startblock", "endblock"];

const fn of_table(argument_count: usize) -> TableFunction {
    const ARGS: &[T] = &[T::REGCLASS, T::BOOL, T::BOOL, T::TEXT, T::INT8, T::INT8];
    const COLUMNS: &[(&str, T)] = &[("blkno", T::INT8), ("offnum", T::INT4), ("attnum", T::INT4), ("msg", T::TEXT)];
    TableFunction {
        name: "verify_heapam",
        args: ARGS.split_at(argument_count).0,
        columns: COLUMNS,
        body: TableBody::Session(SessionTable::VerifyHeapam),
    }
}

/// The extension `amcheck`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    functions: &[&[
        session(F::BtIndexCheck, &[T::REGCLASS], T::VOID).volatile(),
        session(F::BtIndexCheck, &[T::REGCLASS, T::BOOL], T::VOID).volatile(),
        session(F::BtIndexCheck, &[T::REGCLASS, T::BOOL, T::BOOL], T::VOID).volatile(),
        session(F::BtIndexParentCheck, &[T::REGCLASS], T::VOID).volatile(),
        session(F::BtIndexParentCheck, &[T::REGCLASS, T::BOOL], T::VOID).volatile(),
        session(F::BtIndexParentCheck, &[T::REGCLASS, T::BOOL, T::BOOL], T::VOID).volatile(),
        session(F::BtIndexParentCheck, &[T::REGCLASS, T::BOOL, T::BOOL, T::BOOL], T::VOID).volatile(),
        session(F::GinIndexCheck, &[T::REGCLASS], T::VOID).volatile(),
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
