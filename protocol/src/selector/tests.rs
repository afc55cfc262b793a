//! The branch, the role and the database that a start-up packet selects.

use super::{Selector, take_branch};
use crate::startup;

/// Returns `BRANCH|ROLE|DATABASE` for the parameters of a packet, or the SQLSTATE of the refusal.
fn selected(parameters: &str, outer: Option<Selector>) -> String {
    let mut startup = startup::parse(3 << 16, format!("{parameters}\0\0").as_bytes()).unwrap();
    match take_branch(&mut startup, outer) {
        Ok(branch) => {
            assert!(startup.settings.is_empty(), "{startup:?}");
            format!("{}|{}|{}", branch.unwrap_or_default(), startup.user, startup.database)
        }
        Err(error) => error.code().to_owned(),
    }
}

#[test]
fn a_user_name_selects_a_branch_only_in_the_reserved_form() {
    for (user, expected) in [
        ("pg_branch.trial.app", "trial|app|shop"),
        ("pg_branch.main.app", "main|app|shop"),
        ("pg_branch.v1~2E2~20~c3~A9~7E.ann.lee~2E@example.com", "v1.2 é~|ann.lee~2E@example.com|shop"),
        ("trial.app", "|trial.app|shop"),
        ("app.pg_branch.trial.app", "|app.pg_branch.trial.app|shop"),
        ("pg_branch.", "28000"),
        ("pg_branch.trial", "28000"),
        ("pg_branch.trial.", "28000"),
        ("pg_branch..app", "28000"),
        ("pg_branch.main~.app", "28000"),
        ("pg_branch.main~2.app", "28000"),
        ("pg_branch.main~+2.app", "28000"),
        ("pg_branch.main~00.app", "28000"),
        ("pg_branch.main~FF.app", "28000"),
        ("pg_branch.main.pg_branch.trial.app", "28000"),
    ] {
        assert_eq!(selected(&format!("user\0{user}\0database\0shop"), None), expected, "{user}");
    }
}

#[test]
fn the_default_database_is_that_of_the_role() {
    assert_eq!(selected("user\0pg_branch.trial.app", None), "trial|app|app");
    assert_eq!(selected("user\0pg_branch.trial.app\0database\0pg_branch.trial.app", None), "trial|app|app");
}

#[test]
fn a_user_name_that_is_cut_short_selects_no_other_branch() {
    let user = "pg_branch.main-copy.postgres";
    for length in 1..=user.len() {
        let found = selected(&format!("user\0{}", &user[..length]), None);
        // Without its whole prefix, the name is that of no role.
        let is_prefix = found.starts_with('|') && length < "pg_branch.".len();
        assert!(is_prefix || found == "28000" || found.starts_with("main-copy|"), "{length}: {found}");
    }
}

#[test]
fn all_selectors_must_agree() {
    let server_name = |branch: &str| Some(Selector::ServerName(branch.to_owned()));
    let gateway = |branch: &str| Some(Selector::Gateway(branch.to_owned()));
    for (parameters, outer, expected) in [
        ("user\0pg_branch.trial.app\0options\0-c alluvium.branch=trial", server_name("trial"), "trial|app|app"),
        ("user\0app\0options\0-c alluvium.branch=trial", gateway("trial"), "trial|app|app"),
        ("user\0app", server_name("trial"), "trial|app|app"),
        ("user\0app\0options\0pg_branch.v1~2E2", None, "v1.2|app|app"),
        ("user\0pg_branch.trial.app\0options\0pg_branch.other", None, "08004"),
        ("user\0pg_branch.trial.app\0options\0-c alluvium.branch=main", None, "08004"),
        ("user\0pg_branch.main.app\0Alluvium.Branch\0trial", None, "08004"),
        ("user\0app\0options\0-c alluvium.branch=trial -c alluvium.branch=main", None, "08004"),
        ("user\0app\0options\0-c alluvium.branch=main", server_name("trial"), "08004"),
        ("user\0pg_branch.trial.app", server_name("main"), "08004"),
        ("user\0pg_branch.trial.app", gateway("main"), "08004"),
    ] {
        assert_eq!(selected(parameters, outer), expected, "{parameters:?}");
    }
}
