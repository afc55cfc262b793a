//! Searches of system views find the same rows as scans.

use alluvium_compute::testing::empty_store;
use alluvium_session::testing::connect;

use super::answer;
use crate::servers::server;

/// Objects of every kind. Their names sort after those of built-in objects.
const SCHEMA: &[&str] = &[
    "create schema zs",
    "create extension citext",
    "create type ze as enum ('a', 'b')",
    "create domain zd as int constraint zd_positive check (value > 0)",
    "create type zc as (e ze, d zd)",
    "create type zr as range (subtype = float8)",
    "create table zold (id serial primary key, e ze[], c zc, t citext, g int generated always as (id + 1) stored)",
    "alter table zold rename to zt",
    "create table zs.zt (id int not null references public.zt, d zd default 1 check (d < 9))",
    "create table zp (id int primary key references zt) partition by range (id)",
    "create table zp1 partition of zp for values from (0) to (9)",
    "create view zv as select id, relname from zt, pg_class",
    "create materialized view zm as select id from zt",
    "create function zf() returns trigger language plpgsql as 'begin return new; end'",
    "create constraint trigger zg after insert on zt for each row execute function zf()",
    "create trigger zg instead of insert on zv for each row execute function zf()",
    "create operator ~~~~ (leftarg = int, rightarg = int, function = int4eq)",
    "create policy zy on zt using (id > 0)",
    "create statistics zx on id, g from zt",
    "comment on column zt.id is 'a column'",
    "comment on constraint zp_pkey on zp is 'a constraint'",
];

#[test]
fn every_key_of_a_system_view_finds_its_rows() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    for statement in SCHEMA {
        let answer = answer(&mut session, statement);
        assert!(!answer.contains("ERROR"), "{statement}: {answer}");
    }
    for view in alluvium_catalog::system::views() {
        for column in (0..view.columns.len()).filter(|column| view.key(*column).is_some()) {
            let key = view.columns[column].0;
            let limit = if matches!(view.name, "pg_proc" | "pg_collation") { "50" } else { "all" };
            let missed = format!(
                "select k from (select {key} as k, count({key}) as n from {view:?} group by 1 order by 1 desc limit {limit}) g
                 where n <> cardinality(array(select 1 from {view:?} s where s.{key} = g.k))"
            );
            assert_eq!(answer(&mut session, &missed), "SELECT 0", "{view:?} by {key}");
        }
    }
    for (condition, count) in [
        ("relname in ('zt', 'zv', 'zv', null)", 3),
        ("relname = 'zv' or (relkind = 'm' and oid = any (array['zm'::regclass::oid]))", 2),
        ("relname = 'zv' or relkind = 'm'", 2),
        ("oid = (select typrelid from pg_type where typname = 'zc')", 1),
        ("oid::text = '1259'", 1),
        ("relname::varchar(3) = 'zp1'", 2),
    ] {
        let found = answer(&mut session, &format!("select count(*) from pg_class where {condition}"));
        assert_eq!(found, format!("{count}\nSELECT 1"), "{condition}");
    }
}
