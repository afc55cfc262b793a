//! [`SystemSettings`]: the values that ALTER SYSTEM has given to settings.

use serde::{Deserialize, Serialize};

/// The values set by ALTER SYSTEM. They are one catalog row for the whole branch, so all of its computes see them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SystemSettings {
    /// Names as their definitions spell them, each once, and values as they were written.
    pub values: Vec<(String, String)>,
    /// The time of the last change, microseconds since 2000-01-01 UTC; `None` before the first.
    pub changed_us: Option<i64>,
}
