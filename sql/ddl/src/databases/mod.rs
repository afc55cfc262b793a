//! DDL of databases, schemas and extensions.

pub(crate) mod database;
pub(crate) mod extension;
pub(crate) mod extension_members;
mod extension_schema;
mod pg_cron;
pub(crate) mod schema;
mod script;
pub(crate) mod stored_extension;
pub(crate) mod stored_settings;
pub(crate) mod system;
pub(crate) mod template;
mod text_version;
