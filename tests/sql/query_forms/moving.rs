//! The SQL scripts through a gateway. The compute parks the session after every exchange, unless it is pinned or in a block.
//!
//! The gate runs a sample. `ALLUVIUM_GATEWAY_SCRIPTS` is `all`, or a list of parts of names with commas between them.

use std::path::Path;

use super::client::Client;
use super::notation::Notation;
use super::steps;
use crate::harness::cluster::metric;
use crate::harness::gateway::Site;
use crate::harness::scripts::find;
use crate::harness::tools::{repository, setting};

/// The scripts that depend most on the state of their session.
const SAMPLE: &str = "prepare,settings,sequences,transactions";

#[test]
fn scripts_have_the_same_answers_through_a_gateway() {
    let selection = setting("ALLUVIUM_GATEWAY_SCRIPTS", SAMPLE.to_owned());
    let mut differences = 0;
    let mut resumes = 0.0;
    for notation in [Notation::Sessions, Notation::Golden] {
        for path in find(&repository().join("sql/tests").join(notation.folder()), "slt") {
            let name = path.file_name().unwrap().to_string_lossy();
            if selection == "all" || selection.split(',').any(|part| name.contains(part)) {
                let site = Site::start(1, "--park-after 0 --memory 2GiB");
                differences += count_differences(&site, &path, notation);
                resumes += metric(&site.gateway, "alluvium_gateway_resumes_total");
            }
        }
    }
    println!("{resumes} resumes");
    assert_eq!(differences, 0, "the answers above differ");
    assert!(resumes > 0.0, "no session has moved");
}

fn count_differences(site: &Site, path: &Path, notation: Notation) -> usize {
    println!("{}", path.display());
    let mut client = Client::connect(site.writes);
    let mut differences = 0;
    for (statement, expected) in steps(path) {
        let expected = notation.trim(&expected);
        let written = notation.write(&client.run(&statement));
        if written != expected {
            println!("{statement}\n-- expected\n{expected}\n-- found\n{written}\n");
            differences += 1;
        }
    }
    differences
}
