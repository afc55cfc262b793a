//! The objects of a branch: tables, roles and databases, and the difference between two schemas.
//!
//! A token alone reads names. Changes, and definitions with their literals, need the login of a database role.

pub(super) mod diff;
pub(super) mod roles;
pub(super) mod tables;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{SqlRequest, invalid};
use crate::admin::ErrorBody;

/// The database role that a request acts as.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// The role.
    pub user: String,
    /// The role's password. It is optional only in `alluvium dev` without tokens.
    pub password: Option<String>,
    /// The database to connect to; postgres by default.
    pub database: Option<String>,
}

impl Login {
    fn with_sql(self, sql: String) -> Result<SqlRequest, ErrorBody> {
        let Login { user, password, database } = self;
        if user.is_empty() {
            return Err(invalid("user is empty"));
        }
        Ok(SqlRequest { user, password, database, sql, explain: None })
    }
}
