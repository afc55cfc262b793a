//! The extension `tsm_system_rows`: a sampling method that takes a number of rows. The binder implements the method.
//!
//! As in PostgreSQL, a function that cannot be called represents the method. The method thus has a schema, and views depend on it.

use alluvium_base::error::SqlError;

use super::{AvailableExtension, Oids};
use crate::functions::framework::define::scalar;
use crate::{BaseType, DataType};

/// The name of the sampling method and of its function.
pub const METHOD: &str = "system_rows";

const INTERNAL: DataType = DataType::new(BaseType::Internal);

/// The extension `tsm_system_rows`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    functions: &[&[scalar(METHOD, &[INTERNAL], INTERNAL, |_, _| {
        Err(SqlError::unsupported("calling a sampling method"))
    })
    .volatile()
    .nullable()]],
    oids: Oids { functions: "system_rows 15771(internal)", ..Oids::NONE },
    ..AvailableExtension::new("tsm_system_rows", "1.0", "TABLESAMPLE method which accepts number of rows as a limit")
};
