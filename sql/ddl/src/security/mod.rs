//! DDL of roles, privileges, ownership and policies.

mod budget;
mod built_in;
pub(crate) mod default_privileges;
pub(crate) mod large_object;
pub(crate) mod membership;
pub(crate) mod owned;
mod parameter;
pub(crate) mod policy;
pub(crate) mod privilege;
pub(crate) mod role;
mod role_references;
mod role_rights;
pub(crate) mod role_settings;
mod row_type;
mod store;
