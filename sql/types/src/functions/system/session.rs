//! Signatures of session functions: sequences, settings, identity, and catalog information.

use crate::functions::framework::define::{array, catalog, scalar, session};
use crate::functions::{
    CatalogFunction as C, ScalarFunction, SessionFunction as F, SessionTable, TableBody, TableFunction,
};
use crate::text::{format_type_oid, type_of_oid};
use crate::{BaseType, DataType as T, Datum};

const NAMES: T = T::array_of(BaseType::Name);

/// The function that generates the values of an identity column. It has no entry among the functions: only the binder
/// calls it, and the table's rights are enough for it.
pub static IDENTITY_NEXT: ScalarFunction = session(F::IdentityNextval, &[T::REGCLASS], T::INT8).volatile();

/// The signatures of the session functions.
pub static FUNCTIONS: &[ScalarFunction] = &[
    session(F::Nextval, &[T::REGCLASS], T::INT8).volatile(),
    session(F::Currval, &[T::REGCLASS], T::INT8).volatile(),
    session(F::Lastval, &[], T::INT8).volatile(),
    session(F::Setval, &[T::REGCLASS, T::INT8], T::INT8).volatile(),
    session(F::Setval, &[T::REGCLASS, T::INT8, T::BOOL], T::INT8).volatile(),
    catalog(C::CurrentUser, &[], T::NAME),
    catalog(C::CurrentRole, &[], T::NAME),
    catalog(C::SessionUser, &[], T::NAME),
    session(F::SystemUser, &[], T::TEXT),
    catalog(C::User, &[], T::NAME),
    catalog(C::CurrentDatabase, &[], T::NAME),
    catalog(C::CurrentCatalog, &[], T::NAME),
    session(F::CurrentSchema, &[], T::NAME),
    session(F::CurrentSchemas, &[T::BOOL], NAMES),
    session(F::CurrentQuery, &[], T::TEXT).volatile(),
    session(F::Version, &[], T::TEXT),
    session(F::PgBackendPid, &[], T::INT4),
    session(F::PgBlockingPids, &[T::INT4], T::array_of(BaseType::Int4)).volatile(),
    session(F::PgLogicalEmitMessage, &[T::BOOL, T::TEXT, T::TEXT], T::PG_LSN).volatile(),
    session(F::PgLogicalEmitMessage, &[T::BOOL, T::TEXT, T::BYTEA], T::PG_LSN).volatile(),
    session(F::PgLogicalEmitMessage, &[T::BOOL, T::TEXT, T::TEXT, T::BOOL], T::PG_LSN).volatile(),
    session(F::PgLogicalEmitMessage, &[T::BOOL, T::TEXT, T::BYTEA, T::BOOL], T::PG_LSN).volatile(),
    session(F::PgNotify, &[T::TEXT, T::TEXT], T::VOID).nullable().volatile(),
    session(F::PgNotificationQueueUsage, &[], T::FLOAT8).volatile(),
    session(F::SetConfig, &[T::TEXT, T::TEXT, T::BOOL], T::TEXT).nullable().volatile(),
    catalog(C::CurrentSetting, &[T::TEXT], T::TEXT),
    catalog(C::CurrentSetting, &[T::TEXT, T::BOOL], T::TEXT),
    session(F::Age, &[T::XID], T::INT4),
    session(F::TxidCurrent, &[], T::INT8),
    session(F::TxidCurrentIfAssigned, &[], T::INT8).volatile(),
    session(F::PgCurrentXactId, &[], T::XID8),
    session(F::PgCurrentXactIdIfAssigned, &[], T::XID8).volatile(),
    session(F::PgSleep, &[T::FLOAT8], T::VOID).volatile(),
    session(F::PgSleepFor, &[T::INTERVAL], T::VOID).volatile(),
    session(F::PgSleepUntil, &[T::TIMESTAMPTZ], T::VOID).volatile(),
    session(F::PgCancelBackend, &[T::INT4], T::BOOL).volatile(),
    session(F::PgTerminateBackend, &[T::INT4], T::BOOL).volatile(),
    session(F::PgTerminateBackend, &[T::INT4, T::INT8], T::BOOL).volatile(),
    session(F::PgReloadConf, &[], T::BOOL).volatile(),
    session(F::PgIsInRecovery, &[], T::BOOL).volatile(),
    session(F::AlluviumHold, &[T::TEXT], T::PG_LSN).volatile(),
    session(F::AlluviumHold, &[T::TEXT, T::PG_LSN], T::PG_LSN).volatile(),
    session(F::AlluviumRelease, &[T::TEXT], T::BOOL).volatile(),
    session(F::PgCreateRestorePoint, &[T::TEXT], T::PG_LSN).volatile(),
    session(F::PgCurrentWalLsn, &[], T::PG_LSN).volatile(),
    session(F::PgCurrentWalInsertLsn, &[], T::PG_LSN).volatile(),
    session(F::PgCurrentWalFlushLsn, &[], T::PG_LSN).volatile(),
    session(F::PgLastWalReplayLsn, &[], T::PG_LSN).volatile(),
    session(F::PgLastWalReceiveLsn, &[], T::PG_LSN).volatile(),
    session(F::PgPostmasterStartTime, &[], T::TIMESTAMPTZ),
    session(F::PgConfLoadTime, &[], T::TIMESTAMPTZ),
    session(F::InetServerAddr, &[], T::INET),
    session(F::InetServerPort, &[], T::INT4),
    session(F::InetClientAddr, &[], T::INET),
    session(F::InetClientPort, &[], T::INT4),
    catalog(C::PgGetUserbyid, &[T::OID], T::NAME),
    session(F::PgGetExpr, &[T::PG_NODE_TREE, T::OID], T::TEXT),
    session(F::PgGetExpr, &[T::PG_NODE_TREE, T::OID, T::BOOL], T::TEXT),
    session(F::PgGetExpr, &[T::TEXT, T::OID], T::TEXT),
    session(F::PgGetExpr, &[T::TEXT, T::OID, T::BOOL], T::TEXT),
    session(F::PgGetIndexdef, &[T::OID], T::TEXT),
    session(F::PgGetIndexdef, &[T::OID, T::INT4, T::BOOL], T::TEXT),
    session(F::PgGetConstraintdef, &[T::OID], T::TEXT),
    session(F::PgGetConstraintdef, &[T::OID, T::BOOL], T::TEXT),
    session(F::PgGetViewdef, &[T::TEXT], T::TEXT),
    session(F::PgGetViewdef, &[T::TEXT, T::BOOL], T::TEXT),
    session(F::PgGetViewdef, &[T::OID], T::TEXT),
    session(F::PgGetViewdef, &[T::OID, T::BOOL], T::TEXT),
    session(F::PgGetViewdef, &[T::OID, T::INT4], T::TEXT),
    session(F::PgGetSerialSequence, &[T::TEXT, T::TEXT], T::TEXT),
    session(F::PgGetRuledef, &[T::OID], T::TEXT),
    session(F::PgGetRuledef, &[T::OID, T::BOOL], T::TEXT),
    session(F::PgGetTriggerdef, &[T::OID], T::TEXT),
    session(F::PgGetTriggerdef, &[T::OID, T::BOOL], T::TEXT),
    session(F::PgGetFunctiondef, &[T::OID], T::TEXT),
    session(F::PgGetFunctionSqlbody, &[T::OID], T::TEXT),
    session(F::PgGetFunctionResult, &[T::OID], T::TEXT),
    session(F::PgGetFunctionArguments, &[T::OID], T::TEXT),
    session(F::PgGetFunctionIdentityArguments, &[T::OID], T::TEXT),
    session(F::PgGetStatisticsobjdefColumns, &[T::OID], T::TEXT),
    session(F::PgGetPartkeydef, &[T::OID], T::TEXT),
    session(F::PgTableIsVisible, &[T::OID], T::BOOL),
    session(F::PgTypeIsVisible, &[T::OID], T::BOOL),
    session(F::PgFunctionIsVisible, &[T::OID], T::BOOL),
    session(F::PgOperatorIsVisible, &[T::OID], T::BOOL),
    session(F::PgOpclassIsVisible, &[T::OID], T::BOOL),
    session(F::PgOpfamilyIsVisible, &[T::OID], T::BOOL),
    session(F::PgCollationActualVersion, &[T::OID], T::TEXT).volatile(),
    session(F::PgDatabaseCollationActualVersion, &[T::OID], T::TEXT).volatile(),
    session(F::PgCollationIsVisible, &[T::OID], T::BOOL),
    session(F::PgConversionIsVisible, &[T::OID], T::BOOL),
    session(F::PgStatisticsObjIsVisible, &[T::OID], T::BOOL),
    session(F::PgTsConfigIsVisible, &[T::OID], T::BOOL),
    session(F::PgGetReplicaIdentityIndex, &[T::REGCLASS], T::REGCLASS),
    session(F::PgRelationIsPublishable, &[T::REGCLASS], T::BOOL),
    catalog(C::RowSecurityActive, &[T::OID], T::BOOL),
    catalog(C::RowSecurityActive, &[T::TEXT], T::BOOL),
    session(F::PgTriggerDepth, &[], T::INT4),
    session(F::PgRelationIsUpdatable, &[T::REGCLASS, T::BOOL], T::INT4),
    session(F::PgColumnIsUpdatable, &[T::REGCLASS, T::INT2, T::BOOL], T::BOOL),
    session(F::PgIsOtherTempSchema, &[T::OID], T::BOOL),
    session(F::PgMyTempSchema, &[], T::OID),
    session(F::ObjDescription, &[T::OID, T::NAME], T::TEXT),
    session(F::ObjDescription, &[T::OID], T::TEXT),
    session(F::ShobjDescription, &[T::OID, T::NAME], T::TEXT),
    session(F::ColDescription, &[T::OID, T::INT4], T::TEXT),
    session(F::PgRelationSize, &[T::REGCLASS], T::INT8).volatile(),
    session(F::PgRelationSize, &[T::REGCLASS, T::TEXT], T::INT8).volatile(),
    session(F::PgTableSize, &[T::REGCLASS], T::INT8).volatile(),
    session(F::PgTruetypid, &[T::RECORD, T::RECORD], T::OID),
    session(F::PgTruetypmod, &[T::RECORD, T::RECORD], T::INT4),
    session(F::PgCharMaxLength, &[T::OID, T::INT4], T::INT4),
    session(F::PgCharOctetLength, &[T::OID, T::INT4], T::INT4),
    session(F::PgNumericPrecision, &[T::OID, T::INT4], T::INT4),
    session(F::PgNumericPrecisionRadix, &[T::OID, T::INT4], T::INT4),
    session(F::PgNumericScale, &[T::OID, T::INT4], T::INT4),
    session(F::PgDatetimePrecision, &[T::OID, T::INT4], T::INT4),
    session(F::HasParameterPrivilege, &[T::TEXT, T::TEXT], T::BOOL),
    session(F::HasParameterPrivilege, &[T::NAME, T::TEXT, T::TEXT], T::BOOL),
    session(F::HasParameterPrivilege, &[T::OID, T::TEXT, T::TEXT], T::BOOL),
    session(F::PgIndexesSize, &[T::REGCLASS], T::INT8).volatile(),
    session(F::PgTotalRelationSize, &[T::REGCLASS], T::INT8).volatile(),
    session(F::PgDatabaseSize, &[T::NAME], T::INT8).volatile(),
    session(F::PgDatabaseSize, &[T::OID], T::INT8).volatile(),
    session(F::PgTablespaceLocation, &[T::OID], T::TEXT),
    session(F::PgSequenceLastValue, &[T::REGCLASS], T::INT8).volatile(),
    session(F::ToRegclass, &[T::TEXT], T::REGCLASS),
    session(F::ToRegtype, &[T::TEXT], T::REGTYPE),
    session(F::ToRegtypemod, &[T::TEXT], T::INT4),
    session(F::ToRegnamespace, &[T::TEXT], T::REGNAMESPACE),
    session(F::ToRegrole, &[T::TEXT], T::REGROLE),
    session(F::ToRegproc, &[T::TEXT], T::REGPROC),
    session(F::PgEncodingToChar, &[T::INT4], T::NAME),
    session(F::PgCharToEncoding, &[T::NAME], T::INT4),
    session(F::Getdatabaseencoding, &[], T::NAME),
    scalar("format_type", &[T::OID, T::INT4], T::TEXT, |context, args| match &args[0] {
        Datum::Oid(oid) => {
            // Without a typmod at all the SQL name is meant.
            Ok(Datum::text(match (args[1].as_i64(), type_of_oid(*oid, context)) {
                (None, Some(data_type)) => data_type.name(context),
                (modifier, _) => format_type_oid(*oid, modifier.map_or(-1, |modifier| modifier as i32), context),
            }))
        }
        _ => Ok(Datum::Null),
    })
    .nullable()
    .stable(),
    scalar("oidvectortypes", &[T::OIDVECTOR], T::TEXT, |context, args| {
        let types = array(&args[0])?.elements.iter().map(|oid| match oid {
            Datum::Oid(oid) => format_type_oid(*oid, -1, context),
            _ => String::new(),
        });
        Ok(Datum::text(types.collect::<Vec<_>>().join(", ")))
    })
    .stable(),
    scalar("pg_size_pretty", &[T::INT8], T::TEXT, |_, args| {
        Ok(Datum::text(size_pretty(crate::functions::framework::define::int8(&args[0])?.into())))
    }),
    scalar("pg_size_pretty", &[T::NUMERIC], T::TEXT, |_, args| {
        let bytes = crate::functions::framework::define::numeric(&args[0])?;
        // Only whole bytes have larger units.
        match bytes.trunc(0).small() {
            Some((whole, _)) if whole.unsigned_abs() >= PLAIN_BYTES.unsigned_abs() => {
                Ok(Datum::text(size_pretty(whole)))
            }
            _ => Ok(Datum::text(format!("{bytes} bytes"))),
        }
    }),
    scalar("pg_column_size", &[T::new(BaseType::Any)], T::INT4, |_, args| {
        let mut bytes = Vec::new();
        crate::codec::encode_value(&args[0], &mut bytes);
        Ok(Datum::Int4(bytes.len() as i32))
    })
    .stable(),
];

/// The set-returning session functions.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "pg_listening_channels",
    args: &[],
    columns: &[("pg_listening_channels", T::TEXT)],
    body: TableBody::Session(SessionTable::PgListeningChannels),
}];

/// The threshold below which sizes are shown in bytes.
const PLAIN_BYTES: i128 = 10 * 1024;

/// Formats a size as `pg_size_pretty` does: rounded, in the largest unit in which it is at least 10.
fn size_pretty(bytes: i128) -> String {
    const UNITS: [(&str, i128, bool); 6] = [
        ("bytes", PLAIN_BYTES, false),
        ("kB", 20 * 1024 - 1, true),
        ("MB", 20 * 1024 - 1, true),
        ("GB", 20 * 1024 - 1, true),
        ("TB", 20 * 1024 - 1, true),
        ("PB", i128::MAX, true),
    ];
    // Beyond bytes the size is kept in half units, so that the last step rounds.
    let mut size = bytes;
    for (index, (name, limit, half)) in UNITS.iter().enumerate() {
        if size.unsigned_abs() < limit.unsigned_abs() || index + 1 == UNITS.len() {
            let shown = if *half { (size + if size < 0 { -1 } else { 1 }) / 2 } else { size };
            return format!("{shown} {name}");
        }
        size /= if *half { 1024 } else { 512 };
    }
    format!("{bytes} bytes")
}
