//! System views that hold nothing here: foreign tables and so on.

use alluvium_base::error::Result;

use super::SystemContext;
use super::rows::{Rows, system_views};

system_views! { "pg_catalog"
    3118 pg_foreign_table = empty {
        ftrelid: OID, ftserver: OID, ftoptions: TEXT_ARRAY
    }
    1417 pg_foreign_server = empty {
        oid: OID, srvname: NAME, srvowner: OID, srvfdw: OID, srvtype: TEXT, srvversion: TEXT, srvacl: TEXT_ARRAY,
        srvoptions: TEXT_ARRAY
    }
    2328 pg_foreign_data_wrapper = empty {
        oid: OID, fdwname: NAME, fdwowner: OID, fdwhandler: OID, fdwvalidator: OID, fdwacl: TEXT_ARRAY,
        fdwoptions: TEXT_ARRAY
    }
    1418 pg_user_mapping = empty {
        oid: OID, umuser: OID, umserver: OID, umoptions: TEXT_ARRAY
    }
    2607 pg_conversion = empty {
        oid: OID, conname: NAME, connamespace: OID, conowner: OID, conforencoding: INT4, contoencoding: INT4,
        conproc: REGPROC, condefault: BOOL
    }
    2603 pg_amproc = empty {
        oid: OID, amprocfamily: OID, amproclefttype: OID, amprocrighttype: OID, amprocnum: INT2, amproc: REGPROC
    }
    3576 pg_transform = empty {
        oid: OID, trftype: OID, trflang: OID, trffromsql: REGPROC, trftosql: REGPROC
    }
    1214 pg_shdepend = empty {
        dbid: OID, classid: OID, objid: OID, objsubid: INT4, refclassid: OID, refobjid: OID, deptype: INTERNAL_CHAR
    }
    12023 pg_rules = empty {
        schemaname: NAME, tablename: NAME, rulename: NAME, definition: TEXT
    }
    12090 pg_prepared_xacts = empty {
        transaction: XID, gid: TEXT, prepared: TIMESTAMPTZ, owner: NAME, database: NAME
    }
    12327 pg_user_mappings = empty {
        umid: OID, srvid: OID, srvname: NAME, umuser: OID, usename: NAME, umoptions: TEXT_ARRAY
    }
    12118 pg_ident_file_mappings = empty {
        line_number: INT4, map_name: TEXT, sys_name: TEXT, pg_username: TEXT, error: TEXT
    }
    12253 pg_stat_gssapi = empty {
        pid: INT4, gss_authenticated: BOOL, principal: TEXT, encrypted: BOOL
    }
    12297 pg_stat_progress_analyze = empty {
        pid: INT4, datid: OID, datname: NAME, relid: OID, phase: TEXT, sample_blks_total: INT8,
        sample_blks_scanned: INT8, ext_stats_total: INT8, ext_stats_computed: INT8, child_tables_total: INT8,
        child_tables_done: INT8, current_child_table_relid: OID
    }
    12317 pg_stat_progress_basebackup = empty {
        pid: INT4, phase: TEXT, backup_total: INT8, backup_streamed: INT8, tablespaces_total: INT8,
        tablespaces_streamed: INT8
    }
    12307 pg_stat_progress_cluster = empty {
        pid: INT4, datid: OID, datname: NAME, relid: OID, command: TEXT, phase: TEXT, cluster_index_relid: OID,
        heap_tuples_scanned: INT8, heap_tuples_written: INT8, heap_blks_total: INT8, heap_blks_scanned: INT8,
        index_rebuild_count: INT8
    }
    12302 pg_stat_progress_vacuum = empty {
        pid: INT4, datid: OID, datname: NAME, relid: OID, phase: TEXT, heap_blks_total: INT8, heap_blks_scanned: INT8,
        heap_blks_vacuumed: INT8, index_vacuum_count: INT8, max_dead_tuples: INT8, num_dead_tuples: INT8
    }
    12240 pg_stat_recovery_prefetch = empty {
        stats_reset: TIMESTAMPTZ, prefetch: INT8, hit: INT8, skip_init: INT8, skip_new: INT8, skip_fpw: INT8,
        skip_rep: INT8, wal_distance: INT4, block_distance: INT4, io_depth: INT4
    }
    12275 pg_stat_user_functions = empty {
        funcid: OID, schemaname: NAME, funcname: NAME, calls: INT8, total_time: FLOAT8, self_time: FLOAT8
    }
    12280 pg_stat_xact_user_functions = empty {
        funcid: OID, schemaname: NAME, funcname: NAME, calls: INT8, total_time: FLOAT8, self_time: FLOAT8
    }
}

fn empty(_: &SystemContext<'_>, _: &mut Rows) -> Result<()> {
    Ok(())
}
