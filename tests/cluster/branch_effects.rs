//! A branch admits only the roles that were named for it, and leaves the exports of `main` alone.

use super::branches::{Ctl, at, try_at};
use crate::harness::cluster::query;
use crate::harness::{PASSWORD, Program};

#[test]
fn a_branch_admits_only_superusers_of_main_and_named_roles() {
    let directory = tempfile::tempdir().unwrap();
    let password_file = directory.path().join("password").display().to_string();
    std::fs::write(&password_file, PASSWORD).unwrap();
    let options = ["--require-password", "--initial-password-file", &password_file];
    let program = Program::start_with(&directory.path().join("data"), &options);
    let ctl = Ctl::of_dev(&program);
    let main = program.address;
    let create = |role: &str| query(main, &format!("CREATE USER {role} PASSWORD '{PASSWORD}'"));
    let admitted = |branch: &str| {
        let is_admitted = |role: &&str| {
            let url = format!("postgresql://pg_branch.{branch}.{role}@{main}/postgres");
            let advice = format!("`alluvium ctl branch allow {branch} --user {role}`");
            try_at(&url, "SELECT 1").inspect_err(|error| assert!(error.contains(&advice), "{error}")).is_ok()
        };
        ["chief", "app", "bob"].into_iter().filter(is_admitted).collect::<Vec<_>>().join(" ")
    };
    for role in ["chief SUPERUSER", "app", "bob"] {
        create(role);
    }
    assert!(ctl.run("branch create trial --user app").contains("//pg_branch.trial.app@"));
    assert_eq!(admitted("trial"), "chief app");
    ctl.run("branch create child --parent trial");
    assert_eq!(admitted("child"), "chief");
    ctl.refuses("branch allow main --user app", "is main or masked");
    ctl.refuses("branch disallow trial --user bob", "has not been named");

    // The roles stay with the name, also when a restore is undone.
    ctl.run("branch restore trial --from main --save-as saved --yes");
    assert_eq!([admitted("trial"), admitted("saved")], ["chief app", "chief"]);
    ctl.run("branch allow saved --user bob");
    ctl.run("branch restore trial --from saved --save-as interim --yes");
    assert_eq!([admitted("trial"), admitted("saved"), admitted("interim")], ["chief app", "chief bob", "chief"]);

    // A role does not come in by taking a name.
    ctl.run("branch allow child --all-roles");
    query(main, "DROP ROLE app");
    create("app");
    assert_eq!([admitted("trial"), admitted("child")], ["chief", "chief bob"]);
    ctl.run("branch restore trial --from main --yes");
    assert_eq!(admitted("trial"), "chief");
    ctl.run("branch allow trial --user app --user bob");
    ctl.run("branch disallow trial --user bob");
    assert_eq!(admitted("trial"), "chief app");

    ctl.run("branch restore main --from trial --save-as former --yes");
    assert_eq!([admitted("main"), admitted("former")], ["chief app bob", "chief"]);
}

#[test]
fn the_owner_of_dev_may_be_any_role_of_a_branch() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start(directory.path());
    let ctl = Ctl::of_dev(&program);
    let trial = ctl.run("branch create trial");
    at(&trial, "CREATE USER own");
    let own = ctl.run("branch connection-string trial --user own");
    assert_eq!(at(&own, "SELECT session_user"), "own");
}

#[test]
fn a_branch_exports_beside_main() {
    let directory = tempfile::tempdir().unwrap();
    let files = directory.path().join("files").display().to_string();
    std::fs::create_dir(&files).unwrap();
    let program = Program::start_with(&directory.path().join("data"), &["--export-dir", &files]);
    let ctl = Ctl::of_dev(&program);
    let main = ctl.run("branch connection-string main");
    let export = |url: &str, text: &str, to: &str| try_at(url, &format!("COPY (SELECT '{text}') TO '{to}'"));
    let load = |url: &str, from: &str| {
        let words = "SELECT string_agg(word, ' ' ORDER BY word) FROM t";
        try_at(url, &format!("CREATE TEMP TABLE t (word text); COPY t FROM 'store://{from}'; {words}"))
    };
    for to in ["store://day/a", "store://day/b", &format!("{files}/a")] {
        export(&main, "real", to).unwrap();
    }
    let trial = ctl.run("branch create trial");
    for to in ["store://day/b", "store://day/c", &format!("{files}/.branches/2/a")] {
        export(&trial, "test", to).unwrap();
    }
    assert_eq!(load(&trial, "day/b").unwrap(), "test");
    assert_eq!(load(&trial, "**/*").unwrap(), "real test test");
    assert_eq!(load(&main, "**/*").unwrap(), "real real");
    assert_eq!(load(&ctl.run("branch create other"), "day/*").unwrap(), "real real");
    for pattern in [".branches/2/day/b", "*/2/day/b", "[.]branches/2/day/b"] {
        assert!(load(&main, pattern).is_err(), "{pattern}");
    }
    let refused = export(&trial, "test", &format!("{files}/a")).unwrap_err();
    assert!(refused.contains(&format!("Name a file directly in {files}/.branches/2.")), "{refused}");
    assert_eq!(std::fs::read_to_string(format!("{files}/a")).unwrap(), "real\n");
}
