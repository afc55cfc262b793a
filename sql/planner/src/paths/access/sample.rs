//! The access path of a table with TABLESAMPLE SYSTEM. As in PostgreSQL, such a table is never read through an index.

use super::{AccessPath, Method, Request};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::Scalar;
use crate::paths::cost;
use crate::plan::{RowSearch, Sample, sample_share};

/// The assumed share of a sample whose percentage is not known.
const UNKNOWN_SHARE: f64 = 0.1;

impl Planner<'_> {
    pub(super) fn sample_path(&self, request: &Request<'_>, sample: &Sample<Scalar>) -> AccessPath {
        let table = &request.matcher.scan.table;
        // An invalid percentage is reported when the scan starts.
        let share =
            self.known_value(&sample.percent).and_then(|percent| sample_share(&percent).ok()).unwrap_or(UNKNOWN_SHARE);
        let sampled = request.matcher.table_rows * share;
        let startup = cost::LOOKUP + self.table_pages(table) * cost::OPERATOR;
        let total = startup + self.pages_cost(table) * share + sampled * request.row_cost(&[]);
        let rows = (sampled * self.selectivity_of_all(request.matcher.predicates)).max(1.0);
        let path = request.path(Method::Keys(RowSearch::Sample(sample.clone())), startup, total);
        AccessPath { rows, searched_by: ColumnSet::default(), ..path }
    }
}
