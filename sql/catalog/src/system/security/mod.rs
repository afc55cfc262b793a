//! System views of privileges and policies.

pub(super) mod policies;
pub(super) mod privileges;
mod role_dependencies;
