//! The generator of schedules, without a server.

use alluvium_schedules::{Feature, Schedule};

fn occurs(text: &str, without: &[Feature]) -> bool {
    (0..400).any(|seed| Schedule::generate(seed, without).statements().any(|statement| statement.contains(text)))
}

#[test]
fn a_seed_gives_one_schedule() {
    for seed in [0, 7, u64::MAX - 1] {
        assert_eq!(Schedule::generate(seed, &[]), Schedule::generate(seed, &[]));
        assert_ne!(Schedule::generate(seed, &[]), Schedule::generate(seed + 1, &[]));
    }
}

#[test]
fn a_feature_occurs_unless_it_is_left_out() {
    for (feature, text) in [
        (Feature::ForeignKeys, "REFERENCES"),
        (Feature::DeferredForeignKeys, "ACTION INITIALLY DEFERRED"),
        (Feature::SecondKeys, "UNIQUE"),
        (Feature::DeferredUniqueKeys, "UNIQUE (code) DEFERRABLE"),
        (Feature::KeyUpdates, "SET id"),
        (Feature::Upserts, "ON CONFLICT"),
        (Feature::Merge, "MERGE"),
        (Feature::MultiRowInserts, "generate_series"),
        (Feature::LockingSubqueries, "FOR UPDATE)"),
        (Feature::Triggers, "TRIGGER"),
        (Feature::Savepoints, "ROLLBACK TO"),
        (Feature::AdvisoryLocks, "pg_advisory_lock"),
        (Feature::RepeatableRead, "REPEATABLE READ"),
        (Feature::Probes, "SELECT id FROM child"),
    ] {
        assert!(occurs(text, &[]), "no schedule has {text}");
        assert!(!occurs(text, &[feature]), "{text} occurs without {feature:?}");
    }
}
