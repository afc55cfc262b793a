//! The comparison of the row types of two catalogs.

use std::sync::Arc;

use super::shared_map::SharedMap;
use crate::{Catalog, Oid};

impl Catalog {
    /// Returns the tables, views and composite types of this catalog that have other attributes in `later`, or are missing there.
    pub fn changed_row_types(&self, later: &Catalog) -> Vec<Oid> {
        let mut objects = replaced(&self.tables, &later.tables);
        objects.extend(replaced(&self.views, &later.views));
        objects.extend(replaced(&self.custom_types, &later.custom_types));
        objects.retain(|object| self.attributes(*object) != later.attributes(*object));
        objects
    }
}

/// Returns the objects of `before` whose definitions `after` does not share.
fn replaced<T>(before: &SharedMap<Oid, Arc<T>>, after: &SharedMap<Oid, Arc<T>>) -> Vec<Oid> {
    let is_replaced = |(oid, old): &&(Oid, Arc<T>)| after.get(oid).is_none_or(|new| !Arc::ptr_eq(old, new));
    before.unshared_with(after).filter(is_replaced).map(|(oid, _)| *oid).collect()
}
