//! `ctid` as clients use it, across sessions.

use alluvium_compute::testing::empty_store;
use alluvium_session::Session;

use super::index_scans::run;
use super::{answer, connect, server};

fn value(session: &mut Session, query: &str) -> String {
    run(session, query).lines().next().expect("a row").to_owned()
}

#[test]
fn the_ctid_of_a_wide_key_fits_its_type_and_works_in_another_session() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let server = server(empty_store(), temporary.path());
    let mut reader = connect(&server);
    let mut writer = connect(&server);
    run(&mut reader, "create table t (id uuid primary key, n int)");
    run(&mut reader, "insert into t select md5(g::text)::uuid, g from generate_series(1, 4) g");
    let ctid = value(&mut reader, "select ctid from t where n = 2");
    let (block, offset) = ctid.trim_matches(['(', ')']).split_once(',').expect("two numbers");
    assert!(block.parse::<i32>().is_ok() && offset.parse::<i16>().is_ok(), "{ctid}");
    drop(reader);

    let update = format!("update t set n = n * 10 where ctid = '({block}, {offset})' returning n");
    assert_eq!(value(&mut writer, &update), "20");
    assert_eq!(value(&mut writer, &update), "UPDATE 0");
    assert!(answer(&mut writer, "delete from t where ctid = '(7,24576)'").contains("0A000"));
    run(&mut writer, "set check_function_bodies = off");
    assert_eq!(value(&mut writer, "select '(7,24576)'::tid"), "(7,24576)");
}
