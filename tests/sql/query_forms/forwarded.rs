//! The SQL scripts with `alluvium.forward = force`. The test prints how many of their queries a replica has answered.
//!
//! The gate runs a sample. `ALLUVIUM_FORWARDED_SCRIPTS` is `all`, or a list of parts of names with commas between them.

use std::path::Path;

use super::client::Client;
use super::notation::Notation;
use super::{steps, words};
use crate::cluster::forwarding::FORWARDED;
use crate::harness::scripts::find;
use crate::harness::tools::{repository, setting};
use crate::harness::{Program, wait_for};

/// The scripts whose queries depend most on their session.
const SAMPLE: &str = "prepare,row_security,routine_namesakes";
/// The script that expects the primary to count all scans.
const EXEMPT: &str = "usage_counters.slt";

#[test]
fn scripts_have_the_same_answers_when_forwarded() {
    let selection = setting("ALLUVIUM_FORWARDED_SCRIPTS", SAMPLE.to_owned());
    let mut differences = 0;
    let mut forwarded = 0.0;
    let mut queries = 0.0;
    for notation in [Notation::Sessions, Notation::Golden] {
        for path in find(&repository().join("sql/tests").join(notation.folder()), "slt") {
            let name = path.file_name().unwrap().to_string_lossy();
            if name != EXEMPT && (selection == "all" || selection.split(',').any(|part| name.contains(part))) {
                let directory = tempfile::tempdir().unwrap();
                let options = ["--memory", "2GiB", "--replicas", "1", "--read-listen", "127.0.0.1:0"];
                let program = Program::start_with(directory.path(), &options);
                differences += count_differences(&program, &path, notation);
                forwarded += program.metric(FORWARDED);
                queries += program.metric("alluvium_forwarding_attempts_total");
                program.kill();
            }
        }
    }
    println!("{forwarded} of {queries} queries were forwarded");
    assert_eq!(differences, 0, "the answers above differ");
    assert!(forwarded > queries / 5.0, "too few queries were forwarded");
}

fn count_differences(program: &Program, path: &Path, notation: Notation) -> usize {
    let mut client = Client::connect_with(program.address, "options\0-calluvium.forward=force\0");
    wait_for("the read pool", || client.rows("EXPLAIN SELECT").concat().contains("runs on replica"));
    let mut differences = 0;
    for (statement, expected) in steps(path) {
        let expected = notation.trim(&expected);
        let written = notation.write(&client.run(&statement));
        // EXPLAIN names the compute, and each compute counts its own scans.
        let is_exempt = words(&statement).any(|word| word == "explain" || word.starts_with("pg_stat_"));
        if written != expected && !is_exempt {
            println!("{}: {statement}\n-- expected\n{expected}\n-- found\n{written}\n", path.display());
            differences += 1;
        }
    }
    differences
}
