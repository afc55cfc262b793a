//! TPC-C, small and short: its consistency conditions hold after it, here and in PostgreSQL, also if the server was killed meanwhile.

use std::process::{Command, Output};

use crate::harness::postgres::Postgres;
use crate::harness::tools::succeeded;
use crate::harness::{Program, binary};

fn run(address: std::net::SocketAddr, seconds: u64) -> Output {
    let url = format!("postgres://postgres@{address}/postgres");
    let time = format!("{seconds}s");
    let small = ["--warehouses", "2", "--percent", "2", "--clients", "4"];
    let bench = ["bench", "tpcc", "--url", &url, "--time", &time];
    Command::new(binary()).args(bench).args(small).output().expect("it starts")
}

fn new_orders(told: &str) -> u64 {
    let line = told.lines().find(|line| line.starts_with("new order ")).unwrap_or_else(|| panic!("{told}"));
    line.split_whitespace().nth(2).and_then(|count| count.parse().ok()).unwrap_or_else(|| panic!("{told}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_conditions_hold_here_and_in_postgres() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut program = Program::start(directory.path());
    let first = succeeded("tpcc", run(program.address, 3));
    assert!(new_orders(&first) > 5, "{first}");

    // The server dies while clients wait for it; the same data goes on.
    let address = program.address;
    let running = tokio::task::spawn_blocking(move || run(address, 4));
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    program.kill();
    let ended = running.await.expect("it ends");
    assert!(!ended.status.success(), "nobody was there to be checked");
    program = Program::start(directory.path());
    succeeded("tpcc after a kill", run(program.address, 2));
    program.stop();

    let postgres = Postgres::start();
    assert!(new_orders(&succeeded("tpcc on PostgreSQL", run(postgres.address, 2))) > 5);
}
