//! Roles, privileges and row-level security.

pub mod acl;
pub(crate) mod built_in;
pub(crate) mod parameter;
pub(crate) mod policy;
pub(crate) mod predefined;
pub(crate) mod rights;
pub(crate) mod role;
pub(crate) mod store;
pub(crate) mod system_settings;
