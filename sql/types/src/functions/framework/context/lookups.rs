//! [`Lookups`]: the questions that the input and output of values ask of a session.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;

use crate::functions::Generator;
use crate::functions::extensions::trigram::Measure;
use crate::{BaseType, Datum, Record, TidAliases, TypeLookup};

/// The part of a session that is behind a [`ValueContext`](super::ValueContext). No method runs SQL.
///
/// Any function may use these methods, on any thread. A method that tells who the caller is does not belong here.
pub trait Lookups: Send + Sync {
    /// Returns the catalog, for looking up user-defined types. During planning, the access is recorded.
    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>>;
    /// Returns the same catalog as [`Lookups::types_catalog`], through the session's own handle if it has one.
    fn held_types(&self) -> Option<super::HeldTypes>;
    /// Returns false if the running transaction is known to have made no change of the catalog.
    fn may_have_changed_catalog(&self) -> bool;
    /// Gives a row the attributes that its type has gained. `first` is the catalog with which the statement has begun. Returns `None` if
    /// the row needs no change, if the running transaction has made no change of the catalog, or while it is making one.
    fn restored_row(&self, first: Option<&dyn TypeLookup>, row: &Record) -> Result<Option<Arc<Record>>>;
    /// Omits the last fields of a row if they were added after the catalog `first`, and have the values that older rows show in them.
    fn shortened_row(&self, first: &dyn TypeLookup, row: Datum) -> Result<Datum>;
    /// Returns the schemas in which unqualified names are looked up.
    fn search_path(&self) -> Vec<String>;
    /// Returns the OID of a relation for `regclass` input, or `None` if there is no such relation.
    fn relation_oid(&self, name: &str) -> Result<Option<u32>>;
    /// Returns the name of a relation for `regclass` output. It is qualified if the search path would not find it.
    fn relation_name(&self, oid: u32) -> Option<String>;
    /// Returns the OID for the input of another `reg*` type whose names have one part. The name is already parsed.
    fn object_oid(&self, kind: BaseType, name: &str) -> Result<Option<u32>>;
    /// Returns the name for the output of such a type.
    fn object_name(&self, kind: BaseType, oid: u32) -> Option<String>;
    /// Fails with 42501 if a name is qualified by a schema that may not be used.
    fn require_schema_usage(&self, name: &str) -> Result<()>;
    /// Fails with 42501 if the name of a relation is qualified by a schema that may not be used.
    fn require_usage(&self, relation_name: &str) -> Result<()>;
    /// Returns a setting as SHOW prints it.
    fn value_setting(&self, setting: ValueSetting) -> Result<String>;
    /// Returns the settings of vector indexes.
    fn vector_settings(&self) -> VectorSettings;
    /// Returns the generator of random numbers, which `setseed` starts.
    fn generator(&self) -> Option<&Generator>;
    /// Returns the 6-byte aliases for tids that are too wide for PostgreSQL's type.
    fn tid_aliases(&self) -> Option<&TidAliases>;
    /// Returns whether the session restores a dump or applies replicated changes. Its input may then contain the aliases of
    /// another server's tids.
    fn loads_foreign_data(&self) -> bool;
    /// Returns whether the running statement may compare such aliases as plain data, although it reads `ctid`.
    fn compares_foreign_tids(&self) -> bool;
    /// Returns the session's interrupt, for threads that work for its statement.
    fn interrupt(&self) -> Option<&Interrupt>;
    /// Sends a NOTICE to the client.
    fn notice(&self, notice: SqlError);
    /// Records that the binder has found catalog functions under a name. The plan then depends on all functions of that name.
    fn functions_were_read(&self, name: &str);
    /// Records that a value depended on the transaction's time, as `'now'` and `'today'` do. A plan that contains such
    /// a value is not cached.
    fn clock_was_read(&self);
    /// Returns how often [`Self::clock_was_read`] has been called.
    fn clock_reads(&self) -> u64;
    /// Voids the answer of a forwarded query, so that the primary runs the query itself.
    fn decline(&self, reason: &str);
}

/// The settings that a function of values may read, besides its [`Formats`](crate::functions::Formats).
#[derive(Clone, Copy)]
pub enum ValueSetting {
    /// The setting `default_text_search_config`.
    TextSearchConfiguration,
    /// A threshold of `pg_trgm`.
    SimilarityThreshold(Measure),
}

impl ValueSetting {
    /// Returns the name of the setting.
    pub fn name(self) -> &'static str {
        match self {
            Self::TextSearchConfiguration => crate::text_search::objects::DEFAULT_SETTING,
            Self::SimilarityThreshold(measure) => measure.setting(),
        }
    }
}

/// The settings that vector indexes obey.
#[derive(Clone, Copy, Debug)]
pub struct VectorSettings {
    /// The setting `hnsw.ef_search`.
    pub ef_search: u32,
    /// The setting `ivfflat.probes`.
    pub probes: u32,
    /// The setting `maintenance_work_mem`.
    pub build_bytes: usize,
}

impl Default for VectorSettings {
    fn default() -> Self {
        Self { ef_search: 40, probes: 1, build_bytes: 64 << 20 }
    }
}
