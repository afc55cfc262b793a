//! System functions that are answered from the catalog.

pub mod address;
pub(crate) mod administration;
pub(crate) mod definition;
pub mod identity;
mod index_properties;
pub mod information_functions;
pub(crate) mod privilege_functions;
pub(crate) mod queries;
pub(crate) mod role_functions;
pub(crate) mod usage;
mod visibility;
