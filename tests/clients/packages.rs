//! The packages of `deploy/packages/build`, and the example of the page about installing them.

use std::process::Command;

use crate::harness::binary;
use crate::harness::tools::{POSTGRES_PROGRAMS, repository, succeeded};

/// Runs a script in an empty directory in which `deploy` and `target/release/alluvium` exist, and returns its output.
fn run(script: &str) -> String {
    let place = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir_all(place.path().join("target/release")).expect("there is room");
    std::os::unix::fs::symlink(binary(), place.path().join("target/release/alluvium")).expect("there is room");
    std::os::unix::fs::symlink(repository().join("deploy"), place.path().join("deploy")).expect("there is room");
    let path =
        format!("/opt/alluvium-tests/nodejs/bin:{}:{POSTGRES_PROGRAMS}", std::env::var("PATH").expect("it is set"));
    let mut shell = Command::new("bash");
    shell.args(["-euxc", script]).current_dir(&place).env("PATH", path).env("VERSION", env!("CARGO_PKG_VERSION"));
    succeeded("the script", shell.output().expect("bash starts"))
}

#[test]
fn the_example_of_the_page_installs_this_binary() {
    let page = std::fs::read_to_string(repository().join("docs/deployment/install.md")).unwrap();
    let mut blocks = page.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let output = run(blocks.find(|block| block.contains("--local")).unwrap());
    assert!(output.ends_with("\n42\n"), "{output}");
}

#[test]
fn every_package_installs_its_binary() {
    run(&std::fs::read_to_string(repository().join("tests/clients/packages.sh")).unwrap());
}
