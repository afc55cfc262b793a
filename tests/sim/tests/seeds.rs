//! Seeds of the gate.

#[path = "../../harness/sizes.rs"]
mod sizes;

use std::collections::BTreeMap;
use std::process::Command;

use sizes::size;

fn simulate(arguments: &[&str]) -> (bool, String, String) {
    // The runner names the program at run time, because `tests/long` runs a copy of the build.
    let program = std::env::var("NEXTEST_BIN_EXE_alluvium_sim");
    let output = Command::new(program.as_deref().unwrap_or(env!("CARGO_BIN_EXE_alluvium-sim")))
        .args(arguments)
        .output()
        .expect("it starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.success(), text(&output.stdout), text(&output.stderr))
}

/// Those of log nodes alone, and those with page servers and branches.
#[test]
fn a_seed_repeats_itself_event_by_event() {
    let mut reports = Vec::new();
    for seed in 1..=8u64 {
        let seed = seed.to_string();
        let first = simulate(&["--seed", &seed]);
        let second = simulate(&["--seed", &seed]);
        assert_eq!(first, second, "seed {seed}");
        reports.push(first.1);
    }
    let with_pages = reports.iter().filter(|report| !report.contains("pages_compared: 0,")).count();
    assert!((1..reports.len()).contains(&with_pages), "{with_pages} of {} had page servers", reports.len());
    assert!(reports.iter().any(|report| !report.contains("recycled_segments: 0,")), "{reports:?}");
    assert_ne!(reports[0], reports[1]);
}

#[test]
fn a_seed_with_failover_repeats_itself() {
    let mut reports = Vec::new();
    for seed in ["1", "2", "3"] {
        let run = || simulate(&["--failover", "--seed", seed]);
        let (holds, report, failure) = run();
        assert!(holds, "seed {seed}: {failure}");
        assert_eq!(run().1, report, "seed {seed}");
        reports.push(report);
    }
    assert!(reports.iter().any(|report| !report.contains("promotions: 0,")), "{reports:?}");
}

/// The assertions are in `outage.rs`.
#[test]
fn an_hour_without_the_object_store_is_made_good() {
    let (holds, report, failure) = simulate(&["--outage"]);
    assert!(holds, "{failure}");
    println!("{report}");
}

/// The assertions are in `outage_reads.rs`. The second seed has zones.
#[test]
fn reads_go_on_through_faults_of_page_servers_while_the_store_is_away() {
    let (holds, report, failure) = simulate(&["--outage-reads", "--seeds", "2", "--jobs", "2"]);
    assert!(holds, "{report}\n{failure}");
}

/// The limits of the pauses are checked in `zones.rs`.
#[test]
fn lost_caches_page_servers_and_zones_cause_short_pauses() {
    let (holds, report, failure) = simulate(&["--zones", "--seeds", size("2", "6"), "--jobs", "2"]);
    assert!(holds, "{report}\n{failure}");
    assert!(!report.contains(" 0 "), "{report}");
    println!("{report}");
}

/// The assertions are in `takeovers.rs`.
#[test]
fn a_dead_primary_is_replaced_at_once_and_a_disconnected_one_is_not() {
    let (holds, report, failure) = simulate(&["--takeovers", "--seeds", size("2", "4"), "--jobs", "2"]);
    assert!(holds, "{report}\n{failure}");
    assert!(!report.contains(" 0 "), "{report}");
    println!("{report}");
}

/// The assertions are in `log_minority.rs`. Each seed has every fault of that scenario.
#[test]
fn commits_go_on_without_an_error_while_one_log_node_is_lost() {
    let (holds, report, failure) = simulate(&["--log-minority", "--seeds", "2", "--jobs", "2"]);
    assert!(holds, "{report}\n{failure}");
    assert!(!report.contains(" 0 "), "{report}");
}

/// The assertions are in `pages/branch_computes.rs`.
#[test]
fn branch_computes_start_take_over_and_stop() {
    for seed in ["1", "2", "3", "4"] {
        let (holds, _, failure) = simulate(&["--branch-computes", "--seed", seed]);
        assert!(holds, "seed {seed}: {failure}");
    }
}

/// A process that is restarted after a failed sync can read bytes that are not durable.
#[test]
fn failed_syncs_lose_nothing() {
    let (holds, report, failures) = simulate(&["--failed-syncs", "--seeds", "20", "--jobs", "2"]);
    assert!(holds, "{report}\n{failures}");
}

/// In these seeds, the pages that concurrent commits pin would fill the smallest page cache.
#[test]
fn commits_that_pin_pages_do_not_starve_each_other() {
    for seed in ["324052000031", "324052000040"] {
        let (holds, _, failure) = simulate(&["--vectors", "--seed", seed]);
        assert!(holds, "seed {seed}: {failure}");
    }
}

/// `ALLUVIUM_CASES` sets how many. A fifth of them run with `--failover`, because few ordinary seeds promote a standby.
#[test]
fn seeds_hold() {
    let seeds: u64 =
        std::env::var("ALLUVIUM_CASES").map_or(size(15, 40), |text| text.parse().expect("a number of seeds"));
    let failover_seeds = seeds / 5;
    let mut totals = BTreeMap::<String, u64>::new();
    // Few seeds have merges of many pieces. Seed 39 is one of them.
    let in_pieces = (1, &["--from", "39"][..]);
    for (count, mixture) in [(seeds - failover_seeds, &[][..]), (failover_seeds, &["--failover"]), in_pieces] {
        let (holds, report, failures) = simulate(&[&["--seeds", &count.to_string(), "--jobs", "2"], mixture].concat());
        assert!(holds, "{mixture:?}: {report}\n{failures}");
        let told = report.split_once(": ").and_then(|(_, told)| told.split_once(';')).expect("totals").0;
        for total in told.split(", ") {
            let (number, name) = total.split_once(' ').expect("a number and its name");
            *totals.entry(name.to_owned()).or_default() += number.parse::<u64>().expect("a number");
        }
    }
    // So many seeds do some of everything: nothing holds because nothing was looked at.
    assert!(totals.len() >= 8 && totals.values().all(|total| *total > 0), "{totals:?}");
}

/// The assertions are in `restore/mod.rs`. `ALLUVIUM_CASES` sets how many seeds.
#[test]
fn restores_hold() {
    let seeds = std::env::var("ALLUVIUM_CASES").unwrap_or_else(|_| "12".to_owned());
    let (holds, report, failures) = simulate(&["--restore", "--seeds", &seeds, "--jobs", "2"]);
    assert!(holds, "{report}\n{failures}");
    for done in ["from_archive", "from_backup", "interrupted", "rewound", "fenced", "pages_compared", "standby_pages"] {
        assert!(!report.contains(&format!(" 0 {done}")), "{report}");
    }
}

/// The assertions are in `ageing/mod.rs`. The two seeds differ in whether the cluster is restarted.
#[test]
fn an_ageing_database_resolves_times_and_stays_flat() {
    let (holds, report, failures) = simulate(&["--ageing=40", "--seeds", "2", "--from", "3", "--jobs", "2"]);
    assert!(holds, "{report}\n{failures}");
    assert!(!report.contains(" 0 "), "{report}");
}

/// The assertions are in `histories/`. The run also fails if a situation has occurred in no seed.
#[test]
fn histories_hold_through_failovers() {
    let (holds, report, failures) = simulate(&["--histories", "--seeds", size("30", "50"), "--jobs", "2"]);
    assert!(holds, "{report}\n{failures}");
    println!("{report}");
}

#[test]
fn a_history_repeats_itself() {
    let run = |seed: &str| simulate(&["--histories", "--seed", seed]);
    let first = ["1", "2", "5"].map(run);
    assert_eq!(["1", "2", "5"].map(run), first);
    assert_ne!(first[0], first[1]);
}

/// The assertions are in `histories/vectors.rs`.
#[test]
fn a_vector_index_holds_through_failovers() {
    let (holds, report, failures) = simulate(&["--vectors", "--seeds", "4", "--jobs", "2"]);
    assert!(holds, "{report}\n{failures}");
    assert!(!report.contains(" 0 "), "{report}");
    println!("{report}");
    let run = || simulate(&["--vectors", "--seed", "1"]);
    assert_eq!(run(), run());
}

/// The assertions are in `scenarios/sql`. At the full size, the run also fails if a kind of event has occurred in no seed.
#[test]
fn sql_holds_through_failovers_restores_and_wrong_clocks() {
    let (holds, report, failures) = simulate(&["--sql", "--seeds", size("6", "30"), "--jobs", "2", "--limit-s", "300"]);
    assert!(holds, "{report}\n{failures}");
    println!("{report}");
}

#[test]
fn a_seed_with_sql_repeats_itself() {
    let run = |seed: &str| simulate(&["--sql", "--seed", seed]);
    let first = ["1", "2"].map(run);
    assert!(first.iter().all(|(holds, ..)| *holds), "{first:?}");
    assert_eq!(["1", "2"].map(run), first);
    assert_ne!(first[0], first[1]);
}

/// The assertions are in `tests/harness/teller.rs`. At the full size, the run also fails if a kind of event has occurred in no seed.
#[test]
fn sessions_of_a_gateway_outlive_their_computes() {
    let (holds, report, failures) = simulate(&["--gateway", "--seeds", size("12", "30"), "--jobs", "2"]);
    assert!(holds, "{report}\n{failures}");
    println!("{report}");
    let run = || simulate(&["--gateway", "--seed", "1"]);
    assert_eq!(run(), run());
}

/// The assertions are in `scenarios/sql/current_reads.rs`. The same seeds must fail without the wait.
#[test]
fn current_reads_miss_no_commit() {
    let (holds, report, failures) = simulate(&["--replica-reads", "current", "--seeds", "8", "--jobs", "2"]);
    let lacks = |event: &&str| report.contains(&format!(" 0 {event}"));
    assert!(holds && !["promotions", "log_elections", "refusals"].iter().any(lacks), "{report}\n{failures}");
    println!("{report}");
    let (holds, _, failure) = simulate(&["--replica-reads", "any", "--seed", "1"]);
    assert!(!holds && failure.contains("a stale read"), "{failure}");
}

/// The assertions are in `scenarios/sql/schema_changes`. Six seeds in a row have every kind of statement.
#[test]
fn schema_changes_keep_every_write() {
    let (holds, report, failures) = simulate(&["--schema-changes", "--seeds", "6", "--jobs", "2", "--limit-s", "300"]);
    assert!(holds && !report.contains(" 0 overlapping_commits"), "{report}\n{failures}");
    println!("{report}");
}

/// Each of these seeds has once found a fault, and lies beyond the seeds of the tests above.
#[test]
fn seeds_that_have_failed_hold() {
    for (scenario, seeds) in
        [("--restore", &["471", "846", "860", "310040000052"][..]), ("--sql", &["203", "206", "296"])]
    {
        for seed in seeds {
            let (holds, report, failures) = simulate(&[scenario, "--seed", seed, "--limit-s", "300"]);
            assert!(holds, "{scenario} {seed}: {report}\n{failures}");
        }
    }
    // This one makes a large commit, whose reserved pages the check of the page space took for leaked.
    let (holds, report, failures) = simulate(&["--seed", "930000241", "--limit-s", "300"]);
    assert!(holds, "{report}\n{failures}");
}
