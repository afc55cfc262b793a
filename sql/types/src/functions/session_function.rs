//! [`SessionFunction`]: the built-in functions that need the session, the catalog or the store.
//!
//! This crate has their signatures. The crates above it implement them, and dispatch on the tag.

macro_rules! session_functions {
    ($($tag:ident $name:literal,)*) => {
        /// A function that [`super::SessionFunctions::call`] answers. All overloads of a name share a tag.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum SessionFunction {
            $(#[doc = concat!("`", $name, "`")] $tag,)*
        }

        impl SessionFunction {
            /// Its name in SQL.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$tag => $name,)*
                }
            }
        }
    };
}

session_functions! {
    Acldefault "acldefault",
    ColDescription "col_description",
    CurrentCatalog "current_catalog",
    CurrentDatabase "current_database",
    CurrentQuery "current_query",
    CurrentRole "current_role",
    CurrentSchema "current_schema",
    CurrentSchemas "current_schemas",
    CurrentSetting "current_setting",
    CurrentUser "current_user",
    Currval "currval",
    Getdatabaseencoding "getdatabaseencoding",
    HasAnyColumnPrivilege "has_any_column_privilege",
    HasColumnPrivilege "has_column_privilege",
    HasDatabasePrivilege "has_database_privilege",
    HasFunctionPrivilege "has_function_privilege",
    HasLanguagePrivilege "has_language_privilege",
    HasSchemaPrivilege "has_schema_privilege",
    HasSequencePrivilege "has_sequence_privilege",
    HasTablePrivilege "has_table_privilege",
    HasTablespacePrivilege "has_tablespace_privilege",
    HasTypePrivilege "has_type_privilege",
    IdentityNextval "identity_nextval",
    InetClientAddr "inet_client_addr",
    InetClientPort "inet_client_port",
    InetServerAddr "inet_server_addr",
    InetServerPort "inet_server_port",
    Lastval "lastval",
    Nextval "nextval",
    ObjDescription "obj_description",
    PgAdvisoryLock "pg_advisory_lock",
    PgAdvisoryLockShared "pg_advisory_lock_shared",
    PgAdvisoryUnlock "pg_advisory_unlock",
    PgAdvisoryUnlockAll "pg_advisory_unlock_all",
    PgAdvisoryUnlockShared "pg_advisory_unlock_shared",
    PgAdvisoryXactLock "pg_advisory_xact_lock",
    PgAdvisoryXactLockShared "pg_advisory_xact_lock_shared",
    PgBackendPid "pg_backend_pid",
    PgBlockingPids "pg_blocking_pids",
    PgCancelBackend "pg_cancel_backend",
    PgCharToEncoding "pg_char_to_encoding",
    PgCollationIsVisible "pg_collation_is_visible",
    PgColumnIsUpdatable "pg_column_is_updatable",
    PgConfLoadTime "pg_conf_load_time",
    PgConversionIsVisible "pg_conversion_is_visible",
    PgCurrentWalFlushLsn "pg_current_wal_flush_lsn",
    PgCurrentWalInsertLsn "pg_current_wal_insert_lsn",
    PgCurrentWalLsn "pg_current_wal_lsn",
    PgCurrentXactId "pg_current_xact_id",
    PgCurrentXactIdIfAssigned "pg_current_xact_id_if_assigned",
    PgDatabaseSize "pg_database_size",
    PgEncodingToChar "pg_encoding_to_char",
    PgExportSnapshot "pg_export_snapshot",
    PgFunctionIsVisible "pg_function_is_visible",
    PgGetConstraintdef "pg_get_constraintdef",
    PgGetExpr "pg_get_expr",
    PgGetFunctionArgDefault "pg_get_function_arg_default",
    PgGetFunctionArguments "pg_get_function_arguments",
    PgGetFunctionIdentityArguments "pg_get_function_identity_arguments",
    PgGetFunctionResult "pg_get_function_result",
    PgGetFunctionSqlbody "pg_get_function_sqlbody",
    PgGetFunctiondef "pg_get_functiondef",
    PgGetIndexdef "pg_get_indexdef",
    PgGetPartkeydef "pg_get_partkeydef",
    PgGetRuledef "pg_get_ruledef",
    PgGetSerialSequence "pg_get_serial_sequence",
    PgGetStatisticsobjdef "pg_get_statisticsobjdef",
    PgGetStatisticsobjdefColumns "pg_get_statisticsobjdef_columns",
    PgGetTriggerdef "pg_get_triggerdef",
    PgGetUserbyid "pg_get_userbyid",
    PgGetViewdef "pg_get_viewdef",
    PgGetWalReplayPauseState "pg_get_wal_replay_pause_state",
    PgHasRole "pg_has_role",
    PgIndexesSize "pg_indexes_size",
    PgIsInRecovery "pg_is_in_recovery",
    PgIsOtherTempSchema "pg_is_other_temp_schema",
    PgIsWalReplayPaused "pg_is_wal_replay_paused",
    PgLastWalReceiveLsn "pg_last_wal_receive_lsn",
    PgLastWalReplayLsn "pg_last_wal_replay_lsn",
    PgLastXactReplayTimestamp "pg_last_xact_replay_timestamp",
    PgMyTempSchema "pg_my_temp_schema",
    PgNotificationQueueUsage "pg_notification_queue_usage",
    PgNotify "pg_notify",
    PgOpclassIsVisible "pg_opclass_is_visible",
    PgOperatorIsVisible "pg_operator_is_visible",
    PgOpfamilyIsVisible "pg_opfamily_is_visible",
    PgPostmasterStartTime "pg_postmaster_start_time",
    PgRelationFilenode "pg_relation_filenode",
    PgRelationFilepath "pg_relation_filepath",
    PgRelationIsPublishable "pg_relation_is_publishable",
    PgRelationIsUpdatable "pg_relation_is_updatable",
    PgRelationSize "pg_relation_size",
    PgReloadConf "pg_reload_conf",
    PgSequenceLastValue "pg_sequence_last_value",
    PgSleep "pg_sleep",
    PgStatStatementsReset "pg_stat_statements_reset",
    PgStatisticsObjIsVisible "pg_statistics_obj_is_visible",
    PgTableIsVisible "pg_table_is_visible",
    PgTableSize "pg_table_size",
    PgTriggerDepth "pg_trigger_depth",
    PgTablespaceLocation "pg_tablespace_location",
    PgTablespaceSize "pg_tablespace_size",
    PgTerminateBackend "pg_terminate_backend",
    PgTotalRelationSize "pg_total_relation_size",
    PgTryAdvisoryLock "pg_try_advisory_lock",
    PgTryAdvisoryLockShared "pg_try_advisory_lock_shared",
    PgTryAdvisoryXactLock "pg_try_advisory_xact_lock",
    PgTryAdvisoryXactLockShared "pg_try_advisory_xact_lock_shared",
    PgTsConfigIsVisible "pg_ts_config_is_visible",
    PgTsDictIsVisible "pg_ts_dict_is_visible",
    PgTsParserIsVisible "pg_ts_parser_is_visible",
    PgTsTemplateIsVisible "pg_ts_template_is_visible",
    PgTypeIsVisible "pg_type_is_visible",
    RowSecurityActive "row_security_active",
    SessionUser "session_user",
    SetConfig "set_config",
    Setval "setval",
    ShobjDescription "shobj_description",
    ToRegclass "to_regclass",
    ToRegnamespace "to_regnamespace",
    ToRegproc "to_regproc",
    ToRegrole "to_regrole",
    ToRegtype "to_regtype",
    TxidCurrent "txid_current",
    TxidCurrentIfAssigned "txid_current_if_assigned",
    User "user",
    Version "version",
}

impl std::fmt::Display for SessionFunction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}
