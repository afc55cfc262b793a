//! A server uses the bundled time zone rules, unless the operator names others.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::harness::tier::Tier;
use crate::harness::{self, connect};

/// Returns a directory of rules in which Tokyo is one hour east of Greenwich, and not nine.
fn false_rules() -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a temporary directory");
    // The header counts one kind of local time, and four bytes of abbreviations.
    let counts = [0, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let zone = [&b"TZif"[..], &[0; 16], &counts, &3_600_i32.to_be_bytes(), b"\0\0XYZ\0"].concat();
    fs::create_dir(directory.path().join("Asia")).expect("a new folder");
    fs::write(directory.path().join("Asia/Tokyo"), &zone).expect("a new file");
    // No name of a zone has more folders.
    fs::create_dir_all(directory.path().join("America/Argentina")).expect("new folders");
    fs::write(directory.path().join("America/Argentina/Salta"), zone).expect("a new file");
    fs::write(directory.path().join("tzdata.zi"), "# version 1999z\n").expect("a new file");
    directory
}

/// Starts a server with a variable that names the rules. Returns what it says about Tokyo and about its rules.
async fn answer_with(variable: &str, rules: &Path) -> String {
    let data = tempfile::tempdir().expect("a temporary directory");
    let child = Command::new(harness::binary())
        .args(["dev", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--memory", "256MiB", "--data-dir"])
        .arg(data.path())
        .env(variable, rules)
        .stdout(Stdio::piped())
        .spawn();
    let tier = Tier::of(child.expect("the program starts"), "dev");
    let query = "SELECT concat_ws(' ', (timestamptz '2020-01-01Z' AT TIME ZONE 'asia/tokyo')::time, abbrev,
        current_setting('alluvium.time_zone_rules')) FROM pg_timezone_names WHERE name = 'Asia/Tokyo'";
    let client = connect(&harness::config(tier.address("psql"))).await;
    client.query_one(query, &[]).await.expect("the zone is known").get(0)
}

#[tokio::test]
async fn only_the_operator_replaces_the_bundled_rules() {
    let rules = false_rules();
    let of_host = answer_with("TZDIR", rules.path()).await;
    assert!(of_host.starts_with("09:00:00 JST 20") && of_host.ends_with("(bundled)"), "{of_host}");
    let named = answer_with("ALLUVIUM_TIME_ZONE_DIRECTORY", rules.path()).await;
    assert!(named.starts_with("01:00:00 XYZ 1999z (directory"), "{named}");
}

#[test]
fn missing_damaged_or_excessive_rules_stop_the_start() {
    let empty = tempfile::tempdir().expect("a temporary directory");
    let damaged = false_rules();
    fs::write(damaged.path().join("Asia/Seoul"), "").expect("a new file");
    let deep = false_rules();
    fs::create_dir(deep.path().join("America/Argentina/North")).expect("a new folder");
    let cyclic = false_rules();
    std::os::unix::fs::symlink(".", cyclic.path().join("again")).expect("a new link");
    // Each of these sparse files is within the limit of 32 MiB.
    let large = false_rules();
    for name in ["notes", "tables"] {
        fs::File::create(large.path().join(name)).and_then(|file| file.set_len(16 << 20)).expect("a new file");
    }
    for (rules, reason) in [
        (deep.path(), "America/Argentina/North does not belong to a time zone database"),
        (cyclic.path(), "does not belong to a time zone database"),
        (large.path(), "the files are too large"),
        (empty.path().join("missing").as_path(), "cannot list the files"),
        (empty.path(), "there is no time zone file"),
        (damaged.path(), "\"Asia/Seoul\" is invalid"),
    ] {
        let data = tempfile::tempdir().expect("a temporary directory");
        // No host has this address, so a server that accepts the rules also ends, with another message.
        let output = Command::new(harness::binary())
            .args(["dev", "--listen", "192.0.2.1:1", "--admin-listen", "127.0.0.1:0", "--data-dir"])
            .arg(data.path())
            .arg("--time-zone-directory")
            .arg(rules)
            .output()
            .expect("the program starts");
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && log.contains(reason), "{log}");
    }
}
