//! `alluvium_budgets`: the use and the waits of each group of sessions.

use alluvium_base::error::Result;
use alluvium_types::Row;
use alluvium_types::functions::system::service::ServiceRequest;

use crate::READ_ALL_STATS_OID;
use crate::reach::ReachesSession;
use crate::system::SystemContext;
use crate::system::rows::{Rows, system_views};

system_views! {
    alluvium_budgets,
}

/// The request for the rows of `alluvium_budgets`.
pub struct ListBudgets {
    /// Whether the reader may see all groups. Otherwise it sees only the budget of its login role.
    pub sees_all: bool,
}

impl ServiceRequest for ListBudgets {
    type Answer = Vec<Row>;

    fn without_service() -> Result<Vec<Row>> {
        Ok(Vec::new())
    }
}

fn alluvium_budgets(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let sees_all = context.catalog.acts_as(context.information().current_role(), READ_ALL_STATS_OID);
    rows.extend(context.eval.ask_service(ListBudgets { sees_all }, &[])?);
    Ok(())
}
