//! Properties of tables, columns and databases that the catalogs show and dumps carry. Only `n_distinct` and REPLICA IDENTITY have an effect.

use alluvium_types::collation::TextVersion;
use serde::{Deserialize, Serialize};

use crate::Oid;
use crate::descriptor::is_default;

/// The ALTER COLUMN options that do not affect the column's values, such as the statistics target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnTuning {
    /// `attstattarget`, where it is set.
    pub statistics_target: Option<i32>,
    /// `attstorage`, where it is not the type's.
    pub storage: Option<char>,
    /// `attcompression`, where it is set.
    pub compression: Option<char>,
    /// `attoptions`: `name=value`.
    pub options: Vec<String>,
}

impl ColumnTuning {
    /// Returns the number of distinct values that `n_distinct` implies for a table of `rows` rows.
    pub fn distinct(&self, rows: f64) -> Option<f64> {
        let given: f64 =
            self.options.iter().find_map(|option| option.strip_prefix("n_distinct="))?.trim().parse().ok()?;
        (given != 0.0).then(|| if given < 0.0 { -given * rows } else { given }.max(1.0))
    }
}

/// The marks that a table has on its indexes, such as REPLICA IDENTITY and CLUSTER ON. A mark that names a dropped
/// index counts as unset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableMarks {
    /// REPLICA IDENTITY.
    pub replica_identity: ReplicaIdentity,
    /// CLUSTER ON.
    pub clustered: Option<Oid>,
    /// UNLOGGED. The rows are logged all the same, but their changes are not captured.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unlogged: bool,
    /// The indexes whose `indisready` has been set to false. They are maintained and used all the same.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unready: Vec<Oid>,
}

/// The columns that identify a row for logical replication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum ReplicaIdentity {
    #[default]
    Default,
    Full,
    Nothing,
    Index(Oid),
}

impl ReplicaIdentity {
    /// Returns the value of `relreplident`.
    pub fn letter(self) -> &'static str {
        match self {
            Self::Default => "d",
            Self::Full => "f",
            Self::Nothing => "n",
            Self::Index(_) => "i",
        }
    }
}

/// `datcollate`, `datctype` and `datlocale`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Locale {
    pub collate: String,
    /// The name as it was given. See [`Locale::effective_ctype`].
    pub ctype: String,
    /// The provider and its locale, unless the provider is `libc`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provided: Option<crate::collation::ProvidedLocale>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub text_version: TextVersion,
}

impl Locale {
    /// The locale of a new database that names none.
    pub fn current() -> Self {
        Self { text_version: TextVersion::CURRENT, ..Self::default() }
    }
}

/// The locale of a catalog row that names none.
impl Default for Locale {
    fn default() -> Self {
        let name = || "C.UTF-8".to_owned();
        Self { collate: name(), ctype: name(), provided: None, text_version: TextVersion::First }
    }
}
