//! The files of the server that SQL can reach: those in `--export-dir`, and no others.

use std::process::Command;

use super::{Files, admin, told};
use crate::harness::binary;

#[test]
fn a_superuser_writes_only_in_the_export_directory_and_reads_no_file() {
    let files = Files::new();
    let exports = files.path("exports");
    let audit = files.path("audit");
    let rules = files.path("rules");
    std::fs::create_dir(&exports).expect("it can be written");
    std::os::unix::fs::symlink(&rules, files.path("exports/link")).expect("it can be written");
    std::os::unix::fs::symlink(&audit, files.path("exports/folder")).expect("it can be written");
    let program = files.start(&format!("--export-dir {exports} --audit-dir {audit}"));
    let copy = |name: &str, format: &str| format!("COPY (SELECT 'forged') TO '{}' (FORMAT {format})", files.path(name));
    admin(program.address, &copy("exports/rows", "csv"), "");
    admin(program.address, "COPY (SELECT 1) TO '/dev/null'", "");
    assert_eq!(std::fs::read_to_string(files.path("exports/rows")).expect("it was written"), "forged\n");
    let outside = ["audit/audit.log", "rules", "tls/key.pem", "exports-2", "exports/../rules", "exports/.."];
    for name in outside.into_iter().chain(["exports/link", "exports/link/", "exports/folder/audit.log"]) {
        for sql in [copy(name, "csv"), format!("DO $$ BEGIN {}; END $$", copy(name, "parquet"))] {
            let told = told(program.address, "", &[&sql]);
            assert!(told.contains("42501"), "{sql}: {told}");
        }
    }
    admin(program.address, "CREATE TABLE t (line text)", "");
    for sql in [
        format!("COPY t FROM '{rules}'"),
        format!("COPY t FROM PROGRAM 'cat {rules}'"),
        format!("COPY t TO PROGRAM 'tee {rules}'"),
        format!("SELECT lo_import('{rules}')"),
        format!("SELECT lo_export(lo_create(0), '{rules}')"),
    ] {
        let told = told(program.address, "", &[&sql]);
        assert!(told.contains("0A000"), "{sql}: {told}");
    }
    program.stop();
    let program = files.start("");
    assert!(told(program.address, "", &[&copy("exports/rows", "csv")]).contains("Start the server with --export-dir"));
}

#[test]
fn the_export_directory_is_apart_from_all_other_paths() {
    let files = Files::new();
    for name in ["exports", "data/log"] {
        std::fs::create_dir_all(files.path(name)).expect("it can be written");
    }
    std::os::unix::fs::symlink(files.path("exports"), files.path("link")).expect("it can be written");
    for (options, refusal) in [
        ("--export-dir none".to_owned(), "is not a directory"),
        ("--export-dir /".to_owned(), "must be apart"),
        ("--export-dir data/log".to_owned(), "must be apart"),
        ("--export-dir exports --audit-dir link/new".to_owned(), "must be apart"),
        ("--export-dir link --encryption-key-file exports/key".to_owned(), "must be apart"),
        (format!("--export-dir exports --store file://{}", files.path("exports")), "must be apart"),
        (format!("--export-dir tls {}", files.options()), "must be apart"),
    ] {
        let mut dev = Command::new("timeout");
        dev.args(["60", &binary(), "dev", "--data-dir", "data", "--listen", "127.0.0.1:0"]).args(options.split(' '));
        let said = dev.current_dir(files.path("")).output().expect("it starts").stderr;
        assert!(String::from_utf8_lossy(&said).contains(refusal), "{options}: {}", String::from_utf8_lossy(&said));
    }
}
