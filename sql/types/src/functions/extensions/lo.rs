//! The extension `lo`. Its domain and functions are stored objects, which `sql/ddl/src/databases/lo.sql` creates.

use super::{AvailableExtension, Script};

/// The extension `lo`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    script: Some(Script::LargeObject),
    ..AvailableExtension::new("lo", "1.2", "Large Object maintenance")
};
