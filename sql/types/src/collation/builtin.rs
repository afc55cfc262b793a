//! The provider `builtin`. Its locales order text by bytes, and differ only in case mapping and character classes.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::case;

/// The version of all locales of the provider. Byte order never changes.
pub const VERSION: &str = "1";

/// Returns the standard name of a locale, which also names its [`case`] mapping rules. Fails with 42809 if the provider
/// has no such locale.
pub fn locale(name: &str) -> Result<&'static str> {
    match name {
        case::ASCII => Ok(case::ASCII),
        case::SIMPLE | "C.UTF8" => Ok(case::SIMPLE),
        case::FULL => Ok(case::FULL),
        _ => Err(SqlError::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("invalid locale name \"{name}\" for builtin provider"),
        )),
    }
}
