//! Functions of JSON documents.

pub(crate) mod document_path;
pub(crate) mod json;
pub(crate) mod json_build;
pub(crate) mod json_member;
pub(crate) mod json_nulls;
pub(crate) mod json_path;
pub(crate) mod jsonpath;
pub mod sql_json;
