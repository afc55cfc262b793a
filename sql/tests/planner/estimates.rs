//! The position of a value in a histogram's bucket, and the choice among paths by their costs.

use alluvium_planner::testing::{costs_after_pruning, part_of_bucket};
use alluvium_types::Datum;

#[test]
fn values_of_all_types_with_distances() {
    let text = |text: &str| Datum::text(text);
    let cases = [
        (Datum::Int4(10), Datum::Int4(20), Datum::Int4(12), 0.2),
        (Datum::Timestamptz(1_000_000), Datum::Timestamptz(5_000_000), Datum::Timestamptz(4_000_000), 0.75),
        (Datum::Date(0), Datum::Date(10), Datum::Date(9), 0.9),
        (text("code10"), text("code50"), text("code30"), 0.5),
        (text("a"), text("a"), text("a"), 0.5),
        (Datum::Bool(false), Datum::Bool(true), Datum::Bool(true), 0.5),
    ];
    for (low, high, value, expected) in cases {
        let part = part_of_bucket(&low, &high, &value);
        assert!((part - expected).abs() < 0.01, "{value:?} between {low:?} and {high:?}: {part}");
    }
}

#[test]
fn a_dearer_path_is_kept_only_for_its_order_or_its_first_rows() {
    let paths =
        [(0, 90.0, 100.0), (0, 50.0, 200.0), (0, 0.0, 300.0), (1, 5.0, 500.0), (2, 5.0, 400.0), (0, 90.0, 100.0)];
    assert_eq!(costs_after_pruning(&paths, None), [100.0, 400.0]);
    assert_eq!(costs_after_pruning(&paths, Some(10.0)), [100.0, 300.0, 400.0]);
}
