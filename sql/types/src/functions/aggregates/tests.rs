//! The limits of aggregates whose results grow with their input.

use super::*;
use crate::functions::EvalContext;
use crate::{Array, Datum};

#[test]
fn every_growing_result_has_a_limit() {
    // Ten such values fit, with their overhead, and eleven do not.
    let text = Datum::text("x".repeat(MAX_RESULT_BYTES * 2 / 21));
    let array = Array::unchecked_list(DataType::TEXT, vec![text.clone()]);
    for (name, args, fitting) in [
        ("string_agg", vec![text.clone(), Datum::Null], 10),
        ("array_agg", vec![text.clone()], 10),
        ("array_agg", vec![array], 10),
        ("json_agg", vec![text.clone()], 10),
        ("json_object_agg", vec![Datum::text("a"), text.clone()], 10),
        ("jsonb_agg", vec![text.clone()], 10),
        ("jsonb_object_agg", vec![Datum::text("a"), text.clone()], 10),
    ] {
        let mut named = collect::AGGREGATES.iter().chain(json::AGGREGATES).filter(|function| function.name == name);
        let function =
            if matches!(args[0], Datum::Text(_)) && name == "array_agg" { named.nth(1) } else { named.next() };
        let mut state = (function.unwrap().state)();
        let context = EvalContext::detached();
        let failed = (0..50).find_map(|row| Some((row, state.update(&context, &args).err()?.state())));
        assert_eq!(failed, Some((fitting, SqlState::PROGRAM_LIMIT_EXCEEDED)), "{name}");
    }
}
