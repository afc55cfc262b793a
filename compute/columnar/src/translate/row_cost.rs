//! The cost of the work that a part does row by row, in the planner's units.
//!
//! The planner takes every operator of a part to be many times faster than in the row engine. That does not hold where values are
//! converted and the row engine computes with them. Such expressions are charged here, so a new operator cannot forget them.

use alluvium_base::error::Result;
use alluvium_catalog::Table;
use alluvium_planner::plan::{Node, Plan};
use alluvium_types::{BaseType, DataType};

use super::branches::Branches;
use super::{Physical, Translator};
use crate::operators::scan::is_by_rows;

/// The cost of converting the values of one row, and computing an expression over them.
const ROW_COST: f64 = 0.005;

/// Returns the number of rows that an operator converts if the row engine computes one of its expressions.
fn converted_rows(plan: &Plan) -> f64 {
    let mut input_rows = 0.0;
    plan.for_each_input(&mut |input| input_rows += input.rows);
    match &plan.node {
        // Each pair has two rows.
        Node::NestedLoopJoin { left, right, lateral: false, .. } => 2.0 * left.rows * right.rows,
        _ => plan.rows.max(input_rows),
    }
}

/// Returns the cost of converting a column value for the row engine, if the value is a vector. The row engine itself
/// reads vectors directly in their pages.
fn vector_cost(of: DataType) -> f64 {
    /// The cost of converting one vector element, which is about twice its share of a page's cost.
    const ELEMENT_COST: f64 = 0.001;
    const USUAL_DIMENSIONS: i32 = 768;
    if of.array || !matches!(of.base, BaseType::Vector | BaseType::Halfvec) {
        return 0.0;
    }
    ELEMENT_COST * f64::from(if of.modifier > 0 { of.modifier } else { USUAL_DIMENSIONS })
}

impl Translator<'_> {
    /// Translates an operator, and charges for it if the row engine computes one of its own expressions.
    pub(super) fn charged(
        &mut self,
        plan: &Plan,
        translate: impl FnOnce(&mut Self) -> Result<Branches>,
    ) -> Result<Branches> {
        let of_parent = self.has_row_work.replace(false);
        let branches = translate(self);
        if self.has_row_work.replace(of_parent) {
            self.cost_by_rows += converted_rows(plan) * ROW_COST;
        }
        branches
    }

    /// Charges for the rows that a scan reads, of which its plan knows only those that pass. `kept` are the types that it returns.
    pub(super) fn charge_scan(
        &mut self,
        plan: &Plan,
        table: &Table,
        filters: &[Physical],
        kept: impl Iterator<Item = DataType>,
    ) {
        if table.tree.is_temporary() {
            // Each execution reads its rows, and then packs them.
            self.cost_by_rows += 2.0 * plan.total_cost;
        } else if !filters.is_empty() && filters.iter().all(is_by_rows) {
            // Without a cheaper filter before them, about half of the row engine's work in this scan remains.
            self.cost_by_rows += plan.total_cost / 2.0;
            self.has_row_work.set(false);
        }
        self.cost_by_rows += plan.rows * kept.map(vector_cost).sum::<f64>();
    }
}
