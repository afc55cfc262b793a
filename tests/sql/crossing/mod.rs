//! A few cases of the tester that crosses features, which keep its code working. `tests/long crossing` runs all pairs.

use std::process::Command;

use crate::harness::binary;
use crate::harness::tools::{POSTGRES_PROGRAMS, repository, succeeded};

#[test]
fn crossed_features_have_the_answers_of_postgres() {
    let output = Command::new(repository().join("tests/sql/crossing/run"))
        .args(["--binary", &binary(), "--postgres", POSTGRES_PROGRAMS])
        .args(["--cases", "12", "timing=in-caller", "place=stable,subquery", "event=insert,index,reindex,refresh"])
        .output()
        .expect("the script starts");
    let printed = succeeded("tests/sql/crossing/run", output);
    assert!(printed.contains("had a commit in the middle"), "{printed}");
}
