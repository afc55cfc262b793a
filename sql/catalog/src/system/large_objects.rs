//! `pg_largeobject` and `pg_largeobject_metadata`. Their rows are stored and may exceed the memory, so scans stream them.

use alluvium_base::error::Result;
use alluvium_base::store::Statement;
use alluvium_types::{Datum, Row};

use super::rows::{Rows, acl_items, row, system_views};
use super::{SystemContext, SystemView, Wanted};
use crate::persistence::large_object::LargeObjects;
use crate::security::acl::Securable;
use crate::{Catalog, Oid, class};

/// The OID of the system catalog `pg_largeobject_metadata`.
const METADATA: Oid = 2995;

system_views! {
    pg_largeobject = streamed,
    pg_largeobject_metadata = streamed,
}

/// Adds no rows, because [`SystemView::stream`] produces the rows of these views.
fn streamed(_: &SystemContext<'_>, _: &mut Rows<'_>) -> Result<()> {
    Ok(())
}

/// Rows that are read as they are asked for.
pub type RowStream = Box<dyn Iterator<Item = Result<Row>> + Send>;

/// Returns the large objects to scan, one at a time; `None` stands for all.
fn chosen(wanted: Option<&Wanted>) -> Vec<Option<Oid>> {
    wanted.map_or_else(|| vec![None], |wanted| wanted.oids().map(Some).collect())
}

impl SystemView {
    /// Streams the rows of a system view of large objects, which [`SystemView::rows`] does not have. Returns `None` for
    /// any other view.
    pub fn stream(
        &self,
        catalog: &std::sync::Arc<Catalog>,
        statement: &Statement,
        wanted: Option<&Wanted>,
    ) -> Option<RowStream> {
        let tree = catalog.large_objects().filter(|_| matches!(self.oid, class::LARGE_OBJECT | METADATA))?;
        let is_metadata = self.oid == METADATA;
        let catalog = catalog.clone();
        let statement = statement.clone();
        let open = move |only: Option<Oid>| -> Result<RowStream> {
            let objects = LargeObjects { statement: &statement, tree };
            let catalog = catalog.clone();
            if !is_metadata {
                return Ok(Box::new(objects.pages(only)?.map(|page| {
                    let (oid, number, bytes) = page?;
                    Ok(vec![Datum::Oid(oid), Datum::Int4(number.cast_signed()), Datum::Bytea(bytes)])
                })));
            }
            Ok(Box::new(objects.list(only)?.map(move |object| {
                let (oid, found) = object?;
                let items = catalog.acl_items(Securable::LargeObject, found.owner, &found.privileges, None);
                Ok(vec![Datum::Oid(oid), Datum::Oid(found.owner), acl_items(items)])
            })))
        };
        let rows = move |only| open(only).unwrap_or_else(|error| Box::new(std::iter::once(Err(error))));
        Some(Box::new(chosen(wanted).into_iter().flat_map(rows)))
    }
}

/// Adds the comments on large objects to `pg_description`.
pub(super) fn add_descriptions(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let Some((statement, tree)) = context.statement.zip(context.catalog.large_objects()) else { return Ok(()) };
    let objects = LargeObjects { statement, tree };
    for only in chosen(context.wanted) {
        for comment in objects.comments(only)? {
            let (oid, text) = comment?;
            row!(rows, objoid: oid, classoid: class::LARGE_OBJECT, objsubid: 0i32, description: text);
        }
    }
    Ok(())
}
