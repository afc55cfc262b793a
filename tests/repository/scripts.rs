//! The scripts that build and run the tests. Their own tests are in `scripts.py`.

use std::process::Command;

fn run_python_tests(class: &str) {
    let script = super::root().join("tests/repository/scripts.py");
    let status = Command::new("python3").arg("-B").arg(script).arg(class).status().expect("Python starts");
    assert!(status.success(), "the output has the failures");
}

#[test]
fn the_build_cache_misses_no_change() {
    run_python_tests("BuildCache");
}

#[test]
fn the_record_of_the_long_suites_hides_no_failure() {
    run_python_tests("LongSuites");
}
