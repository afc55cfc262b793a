//! Neon's driver and Drizzle, unmodified: `driver.mjs`, and the examples of the manual.

use std::process::Command;

use super::{APP, Server};
use crate::harness::tools::{repository, succeeded};

/// Runs a module with the packages of `tests/clients/node`, and returns its output.
fn run_node(source: &str, url: &str, server: &Server) -> String {
    let setup = Command::new(repository().join("tests/clients/node/setup")).output().expect("it starts");
    let printed = succeeded("tests/clients/node/setup", setup);
    let packages = printed.lines().last().expect("it prints the folder of the packages");
    let output = Command::new(format!("{packages}/bin/node"))
        .current_dir(packages)
        .args(["--input-type=module", "--eval", source])
        .env("DATABASE_URL", url)
        .env("HTTP_ADDRESS", server.http.to_string())
        .env("REPOSITORY", repository())
        .output();
    succeeded("node", output.expect("Node.js is installed"))
}

fn read(path: &str) -> String {
    std::fs::read_to_string(repository().join(path)).expect("the file exists")
}

#[test]
fn the_driver_gives_the_answers_and_errors_of_node_postgres() {
    let server = Server::start("");
    server.admin("ALTER ROLE app SUPERUSER");
    let url = format!("postgresql://app:right@{}/postgres", server.program.address);
    let printed = run_node(&read("tests/clients/http/driver.mjs"), &url, &server);
    assert!(printed.contains("comparisons passed"), "{printed}");
    println!("{printed}");
}

#[test]
fn the_examples_of_the_manual_run() {
    let server = Server::start("");
    let page = read("docs/applications/edge-functions.md").replace("127.0.0.1:4444", &server.http.to_string());
    let blocks =
        |language: &str| page.split("```").filter_map(|block| block.strip_prefix(language)).collect::<String>();
    let expected = blocks("text\n");
    assert!(!expected.is_empty());
    assert_eq!(run_node(&blocks("js\n"), APP, &server).trim(), expected.trim());
}
