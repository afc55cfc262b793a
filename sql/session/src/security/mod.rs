//! Logins, the role under which a statement runs, and the audit log.

pub(crate) mod audit;
pub(crate) mod connect;
pub(crate) mod first_password;
pub(crate) mod frames;
pub(crate) mod identity;
pub(crate) mod system_settings;
