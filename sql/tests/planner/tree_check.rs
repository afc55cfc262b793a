//! Trees that the check accepts and rejects.

use alluvium_planner::logical::rel::Rel;
use alluvium_planner::logical::scalar::Scalar;
use alluvium_planner::plan::JoinKind;
use alluvium_planner::testing::check;
use alluvium_types::DataType;

#[test]
fn faults_are_named() {
    let column = |id| Scalar::Column { id, data_type: DataType::BOOL };
    let row = |id, value| Rel::Values { rows: vec![vec![value]], columns: vec![id] };
    let first = || row(0, Scalar::bool(true));
    let join = |kind, right| Rel::Join { kind, left: Box::new(first()), right: Box::new(right), on: Vec::new() };
    assert_eq!(check(&join(JoinKind::Left, row(1, column(0))), &[0, 1]), Ok(()));
    for (rel, fault) in [
        (first(), "column 1 is not available"),
        (join(JoinKind::Full, row(1, column(0))), "column 0 is not available"),
        (join(JoinKind::Semi, row(1, column(0))), "column 1 is not available"),
        (first().mapped(vec![(2, column(0)), (1, column(2))]), "column 2 is not available"),
        (join(JoinKind::Inner, first()), "share a column"),
        (first().filtered(vec![Scalar::null(DataType::INT4)]), "not boolean"),
        (Rel::Values { rows: vec![Vec::new()], columns: vec![1] }, "another width"),
    ] {
        let found = check(&rel, &[1]).unwrap_err().to_string();
        assert!(found.contains(fault), "{found}: {rel:?}");
    }
}
