//! A missing session or a missing role grants nothing.

use alluvium_catalog::reach::{ReachesCatalog, ReachesSession};
use alluvium_compute::testing::empty_store;
use alluvium_session::testing::connect;
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, text};

use super::answer;
use crate::servers::server;

#[test]
fn a_context_without_a_session_has_no_privileges() {
    for eval in [EvalContext::detached(), EvalContext::detached().without_code()] {
        let outcomes = [
            eval.caller().map(drop),
            eval.require_schema_usage("closed.t"),
            eval.reader().map(drop),
            eval.session().map(drop),
            text::parse("t", DataType::REGCLASS, &eval).map(drop),
            text::parse("(7,24576)", DataType::TID, &eval).map(drop),
        ];
        for (number, outcome) in outcomes.into_iter().enumerate() {
            assert!(outcome.is_err_and(|error| error.code() == "0A000"), "call {number}");
        }
    }
}

#[test]
fn a_dropped_role_does_not_pass_a_policy_that_bans_its_name() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let server = server(empty_store(), temporary.path());
    let mut admin = connect(&server);
    let mut banned = connect(&server);
    let setup = "create role banned; create table t as select 1 as a; grant select on t to public;
        alter table t enable row level security; create policy p on t using (current_user <> 'banned')";
    assert_eq!(answer(&mut admin, setup).trim(), "CREATE POLICY");
    assert_eq!(answer(&mut banned, "set role banned; select a from t").trim(), "SELECT 0");
    assert_eq!(answer(&mut admin, "drop role banned").trim(), "DROP ROLE");
    let read = answer(&mut banned, "select a from t");
    assert!(read.starts_with("ERROR:  42704: invalid role OID"), "{read}");
}
