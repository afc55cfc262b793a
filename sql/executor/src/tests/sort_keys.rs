//! The sort keys through which strings are compared under a collation.

use alluvium_planner::plan::Expr;
use alluvium_types::functions::strings::collation::SORT_KEY;
use alluvium_types::{DataType, Datum};

use super::bed::{call, eval_context};
use crate::CompiledExpr;
use crate::compile::compile_exprs;

#[test]
fn only_the_key_of_a_parameter_is_computed_once() {
    let data_type = DataType::TEXT;
    let operands = [Expr::Parameter { index: 0, data_type }, Expr::Column { index: 0, data_type }];
    let rule = Expr::Literal { value: Datum::Null, data_type: DataType::BYTEA };
    let keys = operands.map(|operand| call(&SORT_KEY, operand, rule.clone()));
    let (codes, _) = compile_exprs(&keys, &eval_context()).unwrap();
    assert!(matches!(codes.as_slice(), [CompiledExpr::Once { .. }, CompiledExpr::Call { .. }]));
}
