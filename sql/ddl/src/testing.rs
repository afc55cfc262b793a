//! Support for the tests of other crates.

use alluvium_base::error::Result;
use alluvium_catalog::Table;

use crate::{DdlContext, in_statement};

/// Stores a descriptor as it is, so that a test can imitate a table of another version.
pub fn put_table(context: &DdlContext<'_>, table: Table) -> Result<()> {
    in_statement(context, |work| work.put_table(table))
}
