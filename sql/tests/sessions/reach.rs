//! A function gets only the context that it declares, and its uses follow from that.

use std::collections::BTreeSet;
use std::ops::Deref;

use alluvium_base::error::Result;
use alluvium_catalog::reach::{CatalogContext, ReachesCatalog, ReachesSession, SnapshotContext};
use alluvium_catalog::testing::superuser_context;
use alluvium_compute::testing::empty_store;
use alluvium_session::testing::connect;
use alluvium_types::data_type::custom::Elements;
use alluvium_types::functions::framework::define::scalar;
use alluvium_types::functions::framework::registry::{self, all_scalars, all_table_functions};
use alluvium_types::functions::framework::variadic::spread_function;
use alluvium_types::functions::{
    Builtin, EvalContext, FunctionRef, Reach, ScalarFunction, ValueContext, Volatility, domain_function,
};
use alluvium_types::{DataType, Datum};

use super::answer;
use crate::servers::server;

/// Whether a type meets a bound, as the compiler decides it. The inherent constant hides that of the trait only if it does.
macro_rules! implements {
    ($type:ty: $($bound:tt)+) => {{
        #[allow(dead_code, reason = "only one of the two constants is used")]
        trait Otherwise {
            const HOLDS: bool = false;
        }
        impl<T> Otherwise for T {}
        struct Probe<T>(std::marker::PhantomData<T>);
        #[allow(dead_code, reason = "only one of the two constants is used")]
        impl<T: $($bound)+> Probe<T> {
            const HOLDS: bool = true;
        }
        <Probe<$type>>::HOLDS
    }};
}

/// A body that asks for the current role. It compiles for exactly those contexts that implement [`ReachesCatalog`].
fn current_role(context: &impl ReachesCatalog) -> Result<Datum> {
    Ok(Datum::Oid(context.caller()?.current_role()))
}

// The context of a pure function is a `ValueContext`. It has no role, and neither leads nor converts to a context that has one.
static PURE: ScalarFunction = scalar("pure", &[], DataType::BOOL, |_: &ValueContext, _| Ok(Datum::Null));
const _: () = assert!(!implements!(ValueContext: ReachesCatalog));
const _: () = assert!(!implements!(ValueContext: ReachesSession));
const _: () = assert!(!implements!(ValueContext: Deref));
const _: () = assert!(!implements!(ValueContext: Into<EvalContext>));
const _: () = assert!(!implements!(EvalContext: std::ops::DerefMut));

// The wider contexts have a role, and only the widest has a session.
const _: () = assert!(implements!(CatalogContext<'static>: ReachesCatalog));
const _: () = assert!(implements!(SnapshotContext<'static>: ReachesCatalog));
const _: () = assert!(!implements!(CatalogContext<'static>: ReachesSession));
const _: () = assert!(!implements!(SnapshotContext<'static>: ReachesSession));
const _: () = assert!(implements!(EvalContext: ReachesSession));

#[test]
fn only_a_wider_context_has_a_role() {
    assert_eq!(PURE.reach(), Reach::Values);
    assert_eq!(current_role(&superuser_context(None)).unwrap(), Datum::Oid(10));
}

#[test]
fn planning_reads_the_role_but_calls_only_functions_of_values() {
    let eval = superuser_context(None);
    let current_database = &registry::functions("current_database")[0];
    assert!(current_database.call(&eval, &[], &[]).is_ok());
    for planning in [eval.without_code(), eval.without_effects()] {
        assert!(planning.caller().is_ok());
        assert!(planning.reader().is_err() && planning.session().is_err());
        assert_eq!(current_database.call(&planning, &[], &[]).unwrap_err().code(), "0A000");
    }
}

/// PostgreSQL declares some functions IMMUTABLE although they read the catalog, such as `to_tsvector(regconfig, text)`. The reach of
/// values includes that part of the catalog, so these functions need no exception from this test.
#[test]
fn an_immutable_function_reaches_only_values() {
    fn offenders<F: Builtin>(all: impl Iterator<Item = &'static F>) -> Vec<&'static str> {
        let wider = all.filter(|function| function.reach() > Reach::Values).map(Builtin::signature);
        wider.filter(|signature| signature.volatility == Volatility::Immutable).map(|found| found.name).collect()
    }
    assert_eq!([offenders(all_scalars()), offenders(all_table_functions())].concat(), [""; 0]);
}

#[test]
fn the_forwarded_functions_that_reach_more_than_values_are_known() {
    fn names<F: Builtin>(all: impl Iterator<Item = &'static F>) -> impl Iterator<Item = &'static str> {
        all.filter(|function| function.reach() > Reach::Values && FunctionRef::builtin(*function).may_be_forwarded())
            .map(|function| function.signature().name)
    }
    let expected = "alluvium_invoker alluvium_key_ranges connectby crosstab crosstab2 crosstab3 crosstab4 current_catalog current_database current_role
        current_setting current_user has_any_column_privilege has_column_privilege has_database_privilege has_function_privilege
        has_language_privilege has_sequence_privilege has_table_privilege has_tablespace_privilege has_type_privilege
        pg_get_object_address pg_get_userbyid pg_has_role pg_stat_get_activity pg_stat_get_backend_idset pg_tablespace_databases
        row_security_active session_user ts_stat user";
    let found: BTreeSet<_> = names(all_scalars()).chain(names(all_table_functions())).collect();
    assert_eq!(found, expected.split_whitespace().collect());
}

/// The constraints of a domain may call routines, which need the session's thread.
#[test]
fn the_check_of_a_domain_does_not_run_apart() {
    let check = domain_function(Elements::Unchecked);
    assert!(!check.may_run_apart() && check.may_be_forwarded());
}

/// The wrapper of `VARIADIC array` was STABLE and pure for any function, so `pg_restore_relation_stats` could run by columns.
#[test]
fn a_variadic_array_allows_no_other_uses_of_a_function() {
    let uses = |function: &FunctionRef| {
        [function.may_be_folded(), function.may_be_stored(), function.may_run_apart(), function.may_be_forwarded()]
    };
    for called in all_scalars().filter(|function| function.variadic).map(FunctionRef::builtin) {
        assert_eq!(uses(&spread_function(&called)), uses(&called), "{called:?}");
    }

    let temporary = tempfile::tempdir().expect("a temporary directory");
    let server = server(empty_store(), temporary.path());
    let mut session = connect(&server);
    assert_eq!(answer(&mut session, "create table t (a int)").trim(), "CREATE TABLE");
    let arguments = "'schemaname', 'public', 'relname', 't'";
    assert_eq!(
        answer(&mut session, &format!("select pg_restore_relation_stats(variadic array[{arguments}])")),
        answer(&mut session, &format!("select pg_restore_relation_stats({arguments})")),
    );
}
