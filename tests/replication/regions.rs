//! The commands of `docs/replication/regions.md`.

use super::{connection_string, run, wait_for_rows};
use crate::harness::Program;

const PAGE: &str = include_str!("../../docs/replication/regions.md");

#[test]
fn a_region_gets_its_rows_and_then_keeps_them_alone() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let programs = ["central", "regional"].map(|name| Program::start(&directory.path().join(name)));
    let central = programs[0].address;
    let regional = programs[1].address;
    let example = "postgres://replicator:secret@central.example.org/shop?sslmode=verify-full";
    let page = PAGE.replace(example, &connection_string(central));
    let blocks: Vec<&str> = page.split("```sql\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    let [schema, publish, subscribe, take_over, remove] = blocks[..] else { panic!("the page has other steps") };
    let customers = "SELECT string_agg(name, ' ' ORDER BY id) FROM customers";

    run(
        central,
        &format!(
            "{schema} INSERT INTO customers (region, name) VALUES ('eu', 'a'), ('us', 'b'), ('eu', 'c'), ('us', 'd')"
        ),
    );
    run(central, publish);
    run(regional, &format!("{schema}{subscribe}"));
    wait_for_rows(regional, customers, "a c");
    run(
        central,
        "UPDATE customers SET region = CASE region WHEN 'eu' THEN 'us' ELSE 'eu' END WHERE name IN ('a', 'b')",
    );
    wait_for_rows(regional, customers, "b c");

    run(regional, take_over);
    run(central, remove);
    run(regional, "INSERT INTO customers (region, name) VALUES ('eu', 'e')");
    assert_eq!([central, regional].map(|address| run(address, customers)), ["a d", "b c e"]);
}
