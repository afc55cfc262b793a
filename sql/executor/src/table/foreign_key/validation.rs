//! The validation of a foreign key in rows that exist already. It reads one snapshot, and locks no row.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{KeyBatch, Store};
use alluvium_catalog::Catalog;
use alluvium_types::Row;

use super::seen_keys::SeenKeys;
use super::{ForeignKeyAccess, Wanted};
use crate::Window;
use crate::table::RunContext;

impl ForeignKeyAccess {
    /// Fails with 23503 if one of the rows that `source` supplies references a missing key. `context` reads the referenced table.
    pub fn validate(
        &self,
        context: &RunContext<'_>,
        store: &dyn Store,
        catalog: &Arc<Catalog>,
        source: impl FnOnce(&mut dyn FnMut(&Row) -> Result<()>) -> Result<()>,
    ) -> Result<()> {
        let mut seen = SeenKeys::new(context.work_mem_bytes);
        let statement = context.statement;
        let eval = context.eval;
        let check = |references: &mut Vec<(Wanted, Row)>| {
            let mut places = Vec::with_capacity(references.len());
            for (wanted, row) in references.iter() {
                let values = || self.referenced_values(row, eval);
                places.push(match wanted {
                    Wanted::Key(key) => Some(self.place(key, values, |_| Ok(catalog.clone()), eval)?),
                    Wanted::Nothing | Wanted::Mixed | Wanted::Impossible => None,
                });
            }
            if places.len() > 1 {
                let mut keys = KeyBatch::default();
                places.iter().flatten().for_each(|place| place.add_to(&mut keys));
                statement.load(&keys)?;
            }
            for (place, (wanted, row)) in places.into_iter().zip(references.iter()) {
                if !place.map_or(Ok(false), |place| place.exists_at(statement))? {
                    return Err(self.missing(row, *wanted == Wanted::Mixed, eval));
                }
            }
            references.clear();
            Ok(())
        };
        let mut window = Window::new(false);
        let mut batch = 1;
        let mut references = Vec::new();
        source(&mut |row| {
            let wanted = self.wanted(row, eval)?;
            if wanted == Wanted::Nothing || matches!(&wanted, Wanted::Key(key) if !seen.insert(key)) {
                return Ok(());
            }
            if self.constraint().has_period
                && wanted != Wanted::Mixed
                && let Some(values) = self.referenced_values(row, eval)
            {
                let reference = self.period_reference(&values, |_| Ok(catalog.clone()), context)?;
                return if reference.is_covered_at(context)? { Ok(()) } else { Err(self.missing(row, false, eval)) };
            }
            if references.is_empty() {
                batch = window.advance(store).unwrap_or(1);
            }
            references.push((wanted, row.to_vec()));
            if references.len() < batch { Ok(()) } else { check(&mut references) }
        })?;
        check(&mut references)
    }
}
