//! [`SystemSettings`]: the values that ALTER SYSTEM and ALTER ROLE ALL have given to settings.

use serde::{Deserialize, Serialize};

/// The defaults of all sessions. They are one catalog row for the whole branch, so all of its computes see them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SystemSettings {
    /// The values of ALTER SYSTEM: names as their definitions spell them, each once, and values as they were written.
    /// The name of a custom setting is as it was written, and is compared without case.
    pub values: Vec<(String, String)>,
    /// The time of the last ALTER SYSTEM, microseconds since 2000-01-01 UTC; `None` before the first.
    pub changed_us: Option<i64>,
    /// The values of ALTER ROLE ALL SET, which a session reads only when it starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub of_all_roles: Vec<(String, String)>,
}
