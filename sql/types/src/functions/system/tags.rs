//! The tags of the built-in functions that reach more than values. The type of a tag decides the function's reach.
//!
//! This crate has their signatures. The crates above it have their bodies, and dispatch on the tag.

use super::index_advice::AdviceCall;
use super::replication::ReplicationFunction;
use crate::DataType;

macro_rules! named_tags {
    ($(#[$doc:meta])* $kind:ident { $($tag:ident $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $kind {
            $(#[doc = concat!("`", $name, "`")] $tag,)*
        }

        impl $kind {
            /// Returns the function's name in SQL.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$tag => $name,)*
                }
            }
        }

        impl std::fmt::Display for $kind {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

named_tags! {
    /// A function whose result depends only on the catalog, the roles and the settings. All overloads of a name share a tag.
    CatalogFunction {
        AlluviumInvoker "alluvium_invoker",
        CurrentCatalog "current_catalog",
        CurrentDatabase "current_database",
        CurrentRole "current_role",
        CurrentSetting "current_setting",
        CurrentUser "current_user",
        HasAnyColumnPrivilege "has_any_column_privilege",
        HasColumnPrivilege "has_column_privilege",
        HasDatabasePrivilege "has_database_privilege",
        HasFunctionPrivilege "has_function_privilege",
        HasLanguagePrivilege "has_language_privilege",
        HasSequencePrivilege "has_sequence_privilege",
        HasTablePrivilege "has_table_privilege",
        HasTablespacePrivilege "has_tablespace_privilege",
        HasTypePrivilege "has_type_privilege",
        PgGetUserbyid "pg_get_userbyid",
        PgHasRole "pg_has_role",
        RowSecurityActive "row_security_active",
        SessionUser "session_user",
        User "user",
    }
}

/// A scalar function that runs queries.
#[derive(Clone, Copy, Debug)]
pub enum SnapshotFunction {
    /// `pg_get_acl`
    PgGetAcl,
    /// `query_to_xml`
    QueryToXml,
    /// `table_to_xml`
    TableToXml,
    /// `ts_rewrite` with a query for its rules.
    TsRewrite,
    /// A function `pg_stat_get_…` that repeats a column of a view.
    ViewColumn(&'static ViewColumn),
}

/// The column of a system view that a function returns, from the row whose key is the function's argument.
#[derive(Debug)]
pub struct ViewColumn {
    /// The name of the view.
    pub view: &'static str,
    /// The name of the key column.
    pub key: &'static str,
    /// The name of the returned column.
    pub column: &'static str,
    /// The type of the result.
    pub data_type: DataType,
}

/// A set-returning function that runs queries.
#[derive(Clone, Copy, Debug)]
pub enum SnapshotTable {
    /// `alluvium_key_ranges`
    AlluviumKeyRanges,
    /// `connectby`
    Connectby,
    /// `crosstab` with a query for its categories.
    CrosstabByCategory,
    /// `crosstab` without such a query.
    CrosstabByPosition,
    /// `crosstab2`, `crosstab3` or `crosstab4`, with the number of its columns.
    CrosstabOfTexts(usize),
    /// `pg_get_object_address`
    PgGetObjectAddress,
    /// `pg_stat_get_activity`
    PgStatGetActivity,
    /// `pg_stat_get_backend_idset`
    PgStatGetBackendIdset,
    /// `pg_tablespace_databases`
    PgTablespaceDatabases,
    /// `ts_stat`
    TsStat,
}

/// A set-returning function that uses the state of the session or of its server.
#[derive(Clone, Copy, Debug)]
pub enum SessionTable {
    /// A function of `hypopg`.
    Advice(AdviceCall),
    /// `alluvium_check`
    AlluviumCheck,
    /// `alluvium_check_routine`
    AlluviumCheckRoutine,
    /// `alluvium_loaded_files`
    AlluviumLoadedFiles,
    /// `alluvium_vector_recall`
    AlluviumVectorRecall,
    /// `pg_event_trigger_ddl_commands`
    PgEventTriggerDdlCommands,
    /// `pg_event_trigger_dropped_objects`
    PgEventTriggerDroppedObjects,
    /// `pg_get_publication_tables`
    PgGetPublicationTables,
    /// `pg_get_sequence_data`
    PgGetSequenceData,
    /// `pg_identify_object`
    PgIdentifyObject,
    /// `pg_identify_object_as_address`
    PgIdentifyObjectAsAddress,
    /// `pg_listening_channels`
    PgListeningChannels,
    /// `pg_sequence_parameters`
    PgSequenceParameters,
    /// `pgrowlocks`
    Pgrowlocks,
    /// A function that the replication service answers.
    Replication(ReplicationFunction),
    /// The scan of a sequence as a relation.
    SequenceRow,
    /// The scan of a transition table.
    TransitionRows,
    /// `verify_heapam`
    VerifyHeapam,
}

named_tags! {
    /// A scalar function that uses the state of the session or of its server. All overloads of a name share a tag.
    SessionFunction {
        Acldefault "acldefault",
        Age "age",
        AlluviumAdvanceTransactionIds "alluvium_advance_transaction_ids",
        AlluviumForgetFile "alluvium_forget_file",
        AlluviumHold "alluvium_hold",
        AlluviumHome "alluvium_home",
        AlluviumReadExtensionFile "alluvium_read_extension_file",
        AlluviumRelease "alluvium_release",
        AlluviumRemoveExtensionFile "alluvium_remove_extension_file",
        AlluviumSkipFiles "alluvium_skip_files",
        AlluviumStoreExtensionFile "alluvium_store_extension_file",
        BtIndexCheck "bt_index_check",
        BtIndexParentCheck "bt_index_parent_check",
        ColDescription "col_description",
        CurrentQuery "current_query",
        CurrentSchema "current_schema",
        CurrentSchemas "current_schemas",
        Currval "currval",
        Getdatabaseencoding "getdatabaseencoding",
        GinIndexCheck "gin_index_check",
        HasLargeobjectPrivilege "has_largeobject_privilege",
        HasParameterPrivilege "has_parameter_privilege",
        HasSchemaPrivilege "has_schema_privilege",
        HypopgDropIndex "hypopg_drop_index",
        HypopgGetIndexdef "hypopg_get_indexdef",
        HypopgHideIndex "hypopg_hide_index",
        HypopgRelationSize "hypopg_relation_size",
        HypopgReset "hypopg_reset",
        HypopgResetIndex "hypopg_reset_index",
        HypopgUnhideAllIndexes "hypopg_unhide_all_indexes",
        HypopgUnhideIndex "hypopg_unhide_index",
        IdentityNextval "identity_nextval",
        InetClientAddr "inet_client_addr",
        InetClientPort "inet_client_port",
        InetServerAddr "inet_server_addr",
        InetServerPort "inet_server_port",
        Lastval "lastval",
        LoClose "lo_close",
        LoCreat "lo_creat",
        LoCreate "lo_create",
        LoExport "lo_export",
        LoFromBytea "lo_from_bytea",
        LoGet "lo_get",
        LoImport "lo_import",
        LoLseek "lo_lseek",
        LoLseek64 "lo_lseek64",
        LoOpen "lo_open",
        LoPut "lo_put",
        LoTell "lo_tell",
        LoTell64 "lo_tell64",
        LoTruncate "lo_truncate",
        LoTruncate64 "lo_truncate64",
        LoUnlink "lo_unlink",
        Loread "loread",
        Lowrite "lowrite",
        Makeaclitem "makeaclitem",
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
        PgBasetype "pg_basetype",
        PgBlockingPids "pg_blocking_pids",
        PgCancelBackend "pg_cancel_backend",
        PgCharMaxLength "_pg_char_max_length",
        PgCharOctetLength "_pg_char_octet_length",
        PgCharToEncoding "pg_char_to_encoding",
        PgClearAttributeStats "pg_clear_attribute_stats",
        PgClearRelationStats "pg_clear_relation_stats",
        PgCollationActualVersion "pg_collation_actual_version",
        PgCollationIsVisible "pg_collation_is_visible",
        PgColumnIsUpdatable "pg_column_is_updatable",
        PgConfLoadTime "pg_conf_load_time",
        PgConversionIsVisible "pg_conversion_is_visible",
        PgCreateRestorePoint "pg_create_restore_point",
        PgCurrentLogfile "pg_current_logfile",
        PgCurrentSnapshot "pg_current_snapshot",
        PgCurrentWalFlushLsn "pg_current_wal_flush_lsn",
        PgCurrentWalInsertLsn "pg_current_wal_insert_lsn",
        PgCurrentWalLsn "pg_current_wal_lsn",
        PgCurrentXactId "pg_current_xact_id",
        PgCurrentXactIdIfAssigned "pg_current_xact_id_if_assigned",
        PgDatabaseCollationActualVersion "pg_database_collation_actual_version",
        PgDatabaseSize "pg_database_size",
        PgDatetimePrecision "_pg_datetime_precision",
        PgDescribeObject "pg_describe_object",
        PgDropReplicationSlot "pg_drop_replication_slot",
        PgEncodingToChar "pg_encoding_to_char",
        PgEventTriggerTableRewriteOid "pg_event_trigger_table_rewrite_oid",
        PgEventTriggerTableRewriteReason "pg_event_trigger_table_rewrite_reason",
        PgExportSnapshot "pg_export_snapshot",
        PgExtensionConfigDump "pg_extension_config_dump",
        PgFilenodeRelation "pg_filenode_relation",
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
        PgGetPartitionConstraintdef "pg_get_partition_constraintdef",
        PgGetPartkeydef "pg_get_partkeydef",
        PgGetReplicaIdentityIndex "pg_get_replica_identity_index",
        PgGetRuledef "pg_get_ruledef",
        PgGetSerialSequence "pg_get_serial_sequence",
        PgGetStatisticsobjdef "pg_get_statisticsobjdef",
        PgGetStatisticsobjdefColumns "pg_get_statisticsobjdef_columns",
        PgGetStatisticsobjdefExpressions "pg_get_statisticsobjdef_expressions",
        PgGetTriggerdef "pg_get_triggerdef",
        PgGetViewdef "pg_get_viewdef",
        PgGetWalReplayPauseState "pg_get_wal_replay_pause_state",
        PgIndexColumnHasProperty "pg_index_column_has_property",
        PgIndexHasProperty "pg_index_has_property",
        PgIndexamHasProperty "pg_indexam_has_property",
        PgIndexesSize "pg_indexes_size",
        PgIsInRecovery "pg_is_in_recovery",
        PgIsOtherTempSchema "pg_is_other_temp_schema",
        PgIsWalReplayPaused "pg_is_wal_replay_paused",
        PgIsolationTestSessionIsBlocked "pg_isolation_test_session_is_blocked",
        PgLastWalReceiveLsn "pg_last_wal_receive_lsn",
        PgLastWalReplayLsn "pg_last_wal_replay_lsn",
        PgLastXactReplayTimestamp "pg_last_xact_replay_timestamp",
        PgLogicalEmitMessage "pg_logical_emit_message",
        PgMyTempSchema "pg_my_temp_schema",
        PgNotificationQueueUsage "pg_notification_queue_usage",
        PgNotify "pg_notify",
        PgNumericPrecision "_pg_numeric_precision",
        PgNumericPrecisionRadix "_pg_numeric_precision_radix",
        PgNumericScale "_pg_numeric_scale",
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
        PgReplicationOriginAdvance "pg_replication_origin_advance",
        PgReplicationOriginCreate "pg_replication_origin_create",
        PgReplicationOriginDrop "pg_replication_origin_drop",
        PgReplicationOriginOid "pg_replication_origin_oid",
        PgReplicationOriginProgress "pg_replication_origin_progress",
        PgReplicationOriginSessionIsSetup "pg_replication_origin_session_is_setup",
        PgReplicationOriginSessionProgress "pg_replication_origin_session_progress",
        PgReplicationOriginSessionReset "pg_replication_origin_session_reset",
        PgReplicationOriginSessionSetup "pg_replication_origin_session_setup",
        PgReplicationOriginXactReset "pg_replication_origin_xact_reset",
        PgReplicationOriginXactSetup "pg_replication_origin_xact_setup",
        PgRestoreAttributeStats "pg_restore_attribute_stats",
        PgRestoreRelationStats "pg_restore_relation_stats",
        PgSequenceLastValue "pg_sequence_last_value",
        PgSettingsGetFlags "pg_settings_get_flags",
        PgSleep "pg_sleep",
        PgSleepFor "pg_sleep_for",
        PgSleepUntil "pg_sleep_until",
        PgStatClearSnapshot "pg_stat_clear_snapshot",
        PgStatForceNextFlush "pg_stat_force_next_flush",
        PgStatGetAnalyzeCount "pg_stat_get_analyze_count",
        PgStatGetAutoanalyzeCount "pg_stat_get_autoanalyze_count",
        PgStatGetAutovacuumCount "pg_stat_get_autovacuum_count",
        PgStatGetBlocksFetched "pg_stat_get_blocks_fetched",
        PgStatGetBlocksHit "pg_stat_get_blocks_hit",
        PgStatGetDbBlkReadTime "pg_stat_get_db_blk_read_time",
        PgStatGetDbBlocksFetched "pg_stat_get_db_blocks_fetched",
        PgStatGetDbBlocksHit "pg_stat_get_db_blocks_hit",
        PgStatGetDbDeadlocks "pg_stat_get_db_deadlocks",
        PgStatGetDbNumbackends "pg_stat_get_db_numbackends",
        PgStatGetDbSessions "pg_stat_get_db_sessions",
        PgStatGetDbStatResetTime "pg_stat_get_db_stat_reset_time",
        PgStatGetDbTempBytes "pg_stat_get_db_temp_bytes",
        PgStatGetDbTempFiles "pg_stat_get_db_temp_files",
        PgStatGetDbTuplesDeleted "pg_stat_get_db_tuples_deleted",
        PgStatGetDbTuplesFetched "pg_stat_get_db_tuples_fetched",
        PgStatGetDbTuplesInserted "pg_stat_get_db_tuples_inserted",
        PgStatGetDbTuplesReturned "pg_stat_get_db_tuples_returned",
        PgStatGetDbTuplesUpdated "pg_stat_get_db_tuples_updated",
        PgStatGetDbXactCommit "pg_stat_get_db_xact_commit",
        PgStatGetDbXactRollback "pg_stat_get_db_xact_rollback",
        PgStatGetDeadTuples "pg_stat_get_dead_tuples",
        PgStatGetInsSinceVacuum "pg_stat_get_ins_since_vacuum",
        PgStatGetLastAnalyzeTime "pg_stat_get_last_analyze_time",
        PgStatGetLastAutoanalyzeTime "pg_stat_get_last_autoanalyze_time",
        PgStatGetLastAutovacuumTime "pg_stat_get_last_autovacuum_time",
        PgStatGetLastVacuumTime "pg_stat_get_last_vacuum_time",
        PgStatGetLastscan "pg_stat_get_lastscan",
        PgStatGetLiveTuples "pg_stat_get_live_tuples",
        PgStatGetModSinceAnalyze "pg_stat_get_mod_since_analyze",
        PgStatGetNumscans "pg_stat_get_numscans",
        PgStatGetTuplesDeleted "pg_stat_get_tuples_deleted",
        PgStatGetTuplesFetched "pg_stat_get_tuples_fetched",
        PgStatGetTuplesHotUpdated "pg_stat_get_tuples_hot_updated",
        PgStatGetTuplesInserted "pg_stat_get_tuples_inserted",
        PgStatGetTuplesReturned "pg_stat_get_tuples_returned",
        PgStatGetTuplesUpdated "pg_stat_get_tuples_updated",
        PgStatGetVacuumCount "pg_stat_get_vacuum_count",
        PgStatGetXactBlocksFetched "pg_stat_get_xact_blocks_fetched",
        PgStatGetXactBlocksHit "pg_stat_get_xact_blocks_hit",
        PgStatGetXactNumscans "pg_stat_get_xact_numscans",
        PgStatGetXactTuplesDeleted "pg_stat_get_xact_tuples_deleted",
        PgStatGetXactTuplesFetched "pg_stat_get_xact_tuples_fetched",
        PgStatGetXactTuplesHotUpdated "pg_stat_get_xact_tuples_hot_updated",
        PgStatGetXactTuplesInserted "pg_stat_get_xact_tuples_inserted",
        PgStatGetXactTuplesReturned "pg_stat_get_xact_tuples_returned",
        PgStatGetXactTuplesUpdated "pg_stat_get_xact_tuples_updated",
        PgStatReset "pg_stat_reset",
        PgStatResetShared "pg_stat_reset_shared",
        PgStatResetSingleTableCounters "pg_stat_reset_single_table_counters",
        PgStatStatementsReset "pg_stat_statements_reset",
        PgStatisticsObjIsVisible "pg_statistics_obj_is_visible",
        PgTableIsVisible "pg_table_is_visible",
        PgTableSize "pg_table_size",
        PgTablespaceLocation "pg_tablespace_location",
        PgTablespaceSize "pg_tablespace_size",
        PgTerminateBackend "pg_terminate_backend",
        PgTotalRelationSize "pg_total_relation_size",
        PgTriggerDepth "pg_trigger_depth",
        PgTruetypid "_pg_truetypid",
        PgTruetypmod "_pg_truetypmod",
        PgTryAdvisoryLock "pg_try_advisory_lock",
        PgTryAdvisoryLockShared "pg_try_advisory_lock_shared",
        PgTryAdvisoryXactLock "pg_try_advisory_xact_lock",
        PgTryAdvisoryXactLockShared "pg_try_advisory_xact_lock_shared",
        PgTsConfigIsVisible "pg_ts_config_is_visible",
        PgTsDictIsVisible "pg_ts_dict_is_visible",
        PgTsParserIsVisible "pg_ts_parser_is_visible",
        PgTsTemplateIsVisible "pg_ts_template_is_visible",
        PgTypeIsVisible "pg_type_is_visible",
        PgXactStatus "pg_xact_status",
        SetConfig "set_config",
        SetLimit "set_limit",
        Setseed "setseed",
        Setval "setval",
        ShobjDescription "shobj_description",
        SystemUser "system_user",
        ToRegclass "to_regclass",
        ToRegnamespace "to_regnamespace",
        ToRegproc "to_regproc",
        ToRegrole "to_regrole",
        ToRegtype "to_regtype",
        ToRegtypemod "to_regtypemod",
        TxidCurrent "txid_current",
        TxidCurrentIfAssigned "txid_current_if_assigned",
        TxidCurrentSnapshot "txid_current_snapshot",
        TxidStatus "txid_status",
        Variadic "VARIADIC",
        Version "version",
    }
}
