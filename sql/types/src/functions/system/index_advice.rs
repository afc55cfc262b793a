//! The extension `hypopg`, and the calls by which it and the views of the index advisor reach the advisor's service.

use alluvium_base::error::{Result, SqlError};

use crate::functions::extensions::{AvailableExtension, Oids, Script, SettingDefinition, SettingValues};
use crate::functions::framework::define::session;
use crate::functions::system::service::ServiceRequest;
use crate::functions::{SessionFunction as F, SessionTable, TableBody, TableFunction};
use crate::{BaseType, DataType as T, Row};

/// A request that the index advisor's service answers with rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdviceCall {
    /// A call of `hypopg_create_index`.
    Create,
    /// A call of `hypopg_drop_index`.
    Drop,
    /// A call of `hypopg_reset` and `hypopg_reset_index`.
    Reset,
    /// A call of `hypopg`.
    List,
    /// A call of `hypopg_relation_size`.
    Size,
    /// A call of `hypopg_get_indexdef`.
    Definition,
    /// A call of `hypopg_hide_index`.
    Hide,
    /// A call of `hypopg_unhide_index`.
    Unhide,
    /// A call of `hypopg_unhide_all_indexes`.
    UnhideAll,
    /// A call of `hypopg_hidden_indexes`.
    ListHidden,
    /// The view `alluvium_missing_indexes`.
    Missing,
    /// The view `alluvium_unneeded_indexes`.
    Unneeded,
    /// The view `alluvium_statement_samples`.
    Samples,
}

impl ServiceRequest for AdviceCall {
    type Answer = Vec<Row>;

    fn without_service() -> Result<Self::Answer> {
        Err(SqlError::unsupported("index advice without its service"))
    }
}

/// The name of the setting that turns `hypopg` on.
pub const ENABLED: &str = "hypopg.enabled";

const OID_VECTOR: T = T::new(BaseType::OidVector);
const LIST_COLUMNS: &[(&str, T)] = &[
    ("indexname", T::TEXT),
    ("indexrelid", T::OID),
    ("indrelid", T::OID),
    ("innatts", T::INT4),
    ("indisunique", T::BOOL),
    ("indkey", T::new(BaseType::Int2Vector)),
    ("indcollation", OID_VECTOR),
    ("indclass", OID_VECTOR),
    ("indoption", T::new(BaseType::Int2Vector)),
    ("indexprs", T::new(BaseType::PgNodeTree)),
    ("indpred", T::new(BaseType::PgNodeTree)),
    ("amid", T::OID),
];

/// The extension `hypopg`.
pub static HYPOPG: AvailableExtension = AvailableExtension {
    trusted: false,
    functions: &[&[
        session(F::HypopgDropIndex, &[T::OID], T::BOOL).volatile(),
        session(F::HypopgReset, &[], T::VOID).volatile(),
        session(F::HypopgResetIndex, &[], T::VOID).volatile(),
        session(F::HypopgRelationSize, &[T::OID], T::INT8).volatile(),
        session(F::HypopgGetIndexdef, &[T::OID], T::TEXT).volatile(),
        session(F::HypopgHideIndex, &[T::OID], T::BOOL).volatile(),
        session(F::HypopgUnhideIndex, &[T::OID], T::BOOL).volatile(),
        session(F::HypopgUnhideAllIndexes, &[], T::VOID).volatile(),
    ]],
    table_functions: &[
        TableFunction {
            name: "hypopg_create_index",
            args: &[T::TEXT],
            columns: &[("indexrelid", T::OID), ("indexname", T::TEXT)],
            body: TableBody::Session(SessionTable::Advice(AdviceCall::Create)),
        },
        TableFunction {
            name: "hypopg",
            args: &[],
            columns: LIST_COLUMNS,
            body: TableBody::Session(SessionTable::Advice(AdviceCall::List)),
        },
        TableFunction {
            name: "hypopg_hidden_indexes",
            args: &[],
            columns: &[("indexid", T::OID)],
            body: TableBody::Session(SessionTable::Advice(AdviceCall::ListHidden)),
        },
    ],
    settings: &[SettingDefinition::new(
        ENABLED,
        SettingValues::Words(&["on", "off", "true", "false"]),
        "on",
        "Whether EXPLAIN without ANALYZE regards hypothetical and hidden indexes.",
    )],
    oids: Oids {
        functions: "
            hypopg 9880()
            hypopg_create_index 9881(text)
            hypopg_drop_index 9882(oid)
            hypopg_get_indexdef 9883(oid)
            hypopg_hidden_indexes 9884()
            hypopg_hide_index 9885(oid)
            hypopg_relation_size 9886(oid)
            hypopg_reset 9887()
            hypopg_reset_index 9888()
            hypopg_unhide_all_indexes 9889()
            hypopg_unhide_index 9890(oid)",
        ..Oids::NONE
    },
    script: Some(Script::HypotheticalViews),
    ..AvailableExtension::new("hypopg", "1.4.1", "Hypothetical indexes for PostgreSQL")
};
