//! Limits on time, which depend on the build of the server under test.
//!
//! The gate runs a debug build beside other tests, so its limits only detect a stall. `tests/long` finds the tests that call these
//! functions, and runs them one at a time on a release build, where the strict limits apply.

use std::sync::OnceLock;
use std::time::Duration;

use super::Program;
use super::tools::psql_text;

/// Whether the server under test is a release build, and so must keep the strict limits.
///
/// The first call starts a server to ask it. A test therefore makes that call before it measures a time.
pub fn are_limits_strict() -> bool {
    static IS_RELEASE_BUILD: OnceLock<bool> = OnceLock::new();
    *IS_RELEASE_BUILD.get_or_init(|| {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let program = Program::start(directory.path());
        let is_release_build = match psql_text(program.address, &["-Atc", "SHOW debug_assertions"], "").trim() {
            "off" => true,
            "on" => false,
            other => panic!("debug_assertions is {other:?}"),
        };
        let is_required = std::env::var("NEXTEST_PROFILE").is_ok_and(|profile| profile == "strict");
        assert!(is_release_build || !is_required, "the profile `strict` needs a release build in ALLUVIUM_BINARY");
        is_release_build
    })
}

/// Returns `strict` if the server under test is a release build, and otherwise `loose`. See [`are_limits_strict`].
pub fn time_limit(strict: Duration, loose: Duration) -> Duration {
    assert!(strict < loose, "the strict limit {strict:?} must be below the loose limit {loose:?}");
    if are_limits_strict() { strict } else { loose }
}
