//! System views of the cluster and the session: databases, roles, settings, activity, locks.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::{Datum, Inet, Interval, Numeric};

use super::SystemContext;
use super::rows::{Rows, acl_items, oid_array, regtype_array, row, system_views, text_array_or_null};
use crate::security::acl::Securable;
use crate::{READ_ALL_STATS_OID, Relation, Role};

system_views! { "pg_catalog"
    1262 pg_database = pg_database {
        oid: OID, datname: NAME, datdba: OID, encoding: INT4, datlocprovider: INTERNAL_CHAR, datistemplate: BOOL,
        datallowconn: BOOL, datconnlimit: INT4, datfrozenxid: XID, datminmxid: XID, dattablespace: OID,
        datcollate: TEXT, datctype: TEXT, daticulocale: TEXT, datcollversion: TEXT, datacl: TEXT_ARRAY
    }
    1260 pg_authid = pg_authid {
        oid: OID, rolname: NAME, rolsuper: BOOL, rolinherit: BOOL, rolcreaterole: BOOL, rolcreatedb: BOOL,
        rolcanlogin: BOOL, rolreplication: BOOL, rolbypassrls: BOOL, rolconnlimit: INT4, rolpassword: TEXT,
        rolvaliduntil: TIMESTAMPTZ
    }
    12000 pg_roles = pg_roles {
        rolname: NAME, rolsuper: BOOL, rolinherit: BOOL, rolcreaterole: BOOL, rolcreatedb: BOOL, rolcanlogin: BOOL,
        rolreplication: BOOL, rolconnlimit: INT4, rolpassword: TEXT, rolvaliduntil: TIMESTAMPTZ, rolbypassrls: BOOL,
        rolconfig: TEXT_ARRAY, oid: OID
    }
    12014 pg_user = pg_user {
        usename: NAME, usesysid: OID, usecreatedb: BOOL, usesuper: BOOL, userepl: BOOL, usebypassrls: BOOL,
        passwd: TEXT, valuntil: TIMESTAMPTZ, useconfig: TEXT_ARRAY
    }
    12005 pg_shadow = pg_shadow {
        usename: NAME, usesysid: OID, usecreatedb: BOOL, usesuper: BOOL, userepl: BOOL, usebypassrls: BOOL,
        passwd: TEXT, valuntil: TIMESTAMPTZ, useconfig: TEXT_ARRAY
    }
    12010 pg_group = pg_group {
        groname: NAME, grosysid: OID, grolist: OID_ARRAY
    }
    1261 pg_auth_members = pg_auth_members {
        roleid: OID, member: OID, grantor: OID, admin_option: BOOL
    }
    1213 pg_tablespace = pg_tablespace {
        oid: OID, spcname: NAME, spcowner: OID, spcacl: TEXT_ARRAY, spcoptions: TEXT_ARRAY
    }
    2964 pg_db_role_setting = pg_db_role_setting {
        setdatabase: OID, setrole: OID, setconfig: TEXT_ARRAY
    }
    12104 pg_settings = pg_settings {
        name: TEXT, setting: TEXT, unit: TEXT, category: TEXT, short_desc: TEXT, extra_desc: TEXT, context: TEXT,
        vartype: TEXT, source: TEXT, min_val: TEXT, max_val: TEXT, enumvals: TEXT_ARRAY, boot_val: TEXT,
        reset_val: TEXT, sourcefile: TEXT, sourceline: INT4, pending_restart: BOOL
    }
    12222 pg_stat_activity = pg_stat_activity {
        datid: OID, datname: NAME, pid: INT4, leader_pid: INT4, usesysid: OID, usename: NAME,
        application_name: TEXT, client_addr: INET, client_hostname: TEXT, client_port: INT4,
        backend_start: TIMESTAMPTZ, xact_start: TIMESTAMPTZ, query_start: TIMESTAMPTZ, state_change: TIMESTAMPTZ,
        wait_event_type: TEXT, wait_event: TEXT, state: TEXT, backend_xid: XID, backend_xmin: XID, query_id: INT8,
        query: TEXT, backend_type: TEXT
    }
    12322 pg_stat_progress_copy = pg_stat_progress_copy {
        pid: INT4, datid: OID, datname: NAME, relid: OID, command: TEXT, type: TEXT, bytes_processed: INT8,
        bytes_total: INT8, tuples_processed: INT8, tuples_excluded: INT8
    }
    12312 pg_stat_progress_create_index = pg_stat_progress_create_index {
        pid: INT4, datid: OID, datname: NAME, relid: OID, index_relid: OID, command: TEXT, phase: TEXT,
        lockers_total: INT8, lockers_done: INT8, current_locker_pid: INT8, blocks_total: INT8, blocks_done: INT8,
        tuples_total: INT8, tuples_done: INT8, partitions_total: INT8, partitions_done: INT8
    }
    12227 pg_stat_replication = pg_stat_replication {
        pid: INT4, usesysid: OID, usename: NAME, application_name: TEXT, client_addr: INET, client_hostname: TEXT,
        client_port: INT4, backend_start: TIMESTAMPTZ, backend_xmin: XID, state: TEXT, sent_lsn: PG_LSN,
        write_lsn: PG_LSN, flush_lsn: PG_LSN, replay_lsn: PG_LSN, write_lag: INTERVAL, flush_lag: INTERVAL,
        replay_lag: INTERVAL, sync_priority: INT4, sync_state: TEXT, reply_time: TIMESTAMPTZ
    }
    12236 pg_stat_wal_receiver = pg_stat_wal_receiver {
        pid: INT4, status: TEXT, receive_start_lsn: PG_LSN, receive_start_tli: INT4, written_lsn: PG_LSN,
        flushed_lsn: PG_LSN, received_tli: INT4, last_msg_send_time: TIMESTAMPTZ, last_msg_receipt_time: TIMESTAMPTZ,
        latest_end_lsn: PG_LSN, latest_end_time: TIMESTAMPTZ, slot_name: TEXT, sender_host: TEXT, sender_port: INT4,
        conninfo: TEXT
    }
    12249 pg_stat_ssl = pg_stat_ssl {
        pid: INT4, ssl: BOOL, version: TEXT, cipher: TEXT, bits: INT4, client_dn: TEXT, client_serial: NUMERIC,
        issuer_dn: TEXT
    }
    12073 pg_locks = pg_locks {
        locktype: TEXT, database: OID, relation: OID, page: INT4, tuple: INT2, virtualxid: TEXT, transactionid: XID,
        classid: OID, objid: OID, objsubid: INT2, virtualtransaction: TEXT, pid: INT4, mode: TEXT, granted: BOOL,
        fastpath: BOOL, waitstart: TIMESTAMPTZ
    }
    12095 pg_prepared_statements = pg_prepared_statements {
        name: TEXT, statement: TEXT, prepare_time: TIMESTAMPTZ, parameter_types: REGTYPE_ARRAY, from_sql: BOOL,
        generic_plans: INT8, custom_plans: INT8
    }
    12110 pg_file_settings = pg_file_settings {
        sourcefile: TEXT, sourceline: INT4, seqno: INT4, name: TEXT, setting: TEXT, applied: BOOL, error: TEXT
    }
    12114 pg_hba_file_rules = pg_hba_file_rules {
        line_number: INT4, type: TEXT, database: TEXT_ARRAY, user_name: TEXT_ARRAY, address: TEXT, netmask: TEXT,
        auth_method: TEXT, options: TEXT_ARRAY, error: TEXT
    }
    12077 pg_cursors = pg_cursors {
        name: TEXT, statement: TEXT, is_holdable: BOOL, is_binary: BOOL, is_scrollable: BOOL,
        creation_time: TIMESTAMPTZ
    }
    12126 pg_timezone_names = pg_timezone_names {
        name: TEXT, abbrev: TEXT, utc_offset: INTERVAL, is_dst: BOOL
    }
    12270 pg_stat_statements = pg_stat_statements {
        userid: OID, dbid: OID, toplevel: BOOL, queryid: INT8, query: TEXT, plans: INT8, total_plan_time: FLOAT8,
        min_plan_time: FLOAT8, max_plan_time: FLOAT8, mean_plan_time: FLOAT8, stddev_plan_time: FLOAT8, calls: INT8,
        total_exec_time: FLOAT8, min_exec_time: FLOAT8, max_exec_time: FLOAT8, mean_exec_time: FLOAT8,
        stddev_exec_time: FLOAT8, rows: INT8, shared_blks_hit: INT8, shared_blks_read: INT8, shared_blks_dirtied: INT8,
        shared_blks_written: INT8, local_blks_hit: INT8, local_blks_read: INT8, local_blks_dirtied: INT8,
        local_blks_written: INT8, temp_blks_read: INT8, temp_blks_written: INT8, blk_read_time: FLOAT8,
        blk_write_time: FLOAT8, temp_blk_read_time: FLOAT8, temp_blk_write_time: FLOAT8, wal_records: INT8,
        wal_fpi: INT8, wal_bytes: NUMERIC, jit_functions: INT8, jit_generation_time: FLOAT8, jit_inlining_count: INT8,
        jit_inlining_time: FLOAT8, jit_optimization_count: INT8, jit_optimization_time: FLOAT8,
        jit_emission_count: INT8, jit_emission_time: FLOAT8, local_disk_blks_read: INT8, cache_node_blks_read: INT8,
        page_server_blks_read: INT8, round_trips: INT8
    }
    12900 alluvium_log_rate = alluvium_log_rate {
        component: TEXT, reason: TEXT, lag_bytes: INT8, limit_bytes: INT8, drain_bytes_per_second: INT8,
        append_bytes_per_second: INT8, delay_us_per_kib: FLOAT8
    }
    12901 alluvium_columnar_tables = alluvium_columnar_tables {
        relid: OID, relname: NAME, columns: INT4, rows: INT8, bytes: INT8, lsn: PG_LSN, changed_rows: INT8, stored_lsn: PG_LSN,
        loaded_bytes: INT8, refusal: TEXT, memory_bytes: INT8
    }
    12902 alluvium_columnar_columns = alluvium_columnar_columns {
        relid: OID, relname: NAME, attnum: INT2, attname: NAME, bytes: INT8
    }
    12903 alluvium_columnar_segments = alluvium_columnar_segments {
        relid: OID, relname: NAME, segment: INT4, rows: INT8, bytes: INT8
    }
}

/// `pg_tablespace.oid` of `pg_default`.
pub const DEFAULT_TABLESPACE: u32 = 1663;
/// The tablespaces, by OID and name.
pub const TABLESPACES: [(u32, &str); 2] = [(DEFAULT_TABLESPACE, "pg_default"), (1664, "pg_global")];
/// `pg_encoding_to_char(6)` is UTF8, the only encoding here.
const UTF8: i32 = 6;
/// The placeholder for a hidden password.
const HIDDEN: &str = "********";

fn pg_database(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for database in context.catalog.databases() {
        let acl = context.catalog.acl_items(Securable::Database, database.owner, &database.privileges, None);
        row!(rows,
            datacl: acl_items(acl), oid: database.oid, datname: &database.name, datdba: database.owner, encoding: UTF8,
            datlocprovider: if database.locale.icu.is_some() { "i" } else { "c" },
            daticulocale: database.locale.icu.as_ref(), datcollversion: database.locale.version(),
            datistemplate: database.template, datallowconn: database.allow_connections,
            datconnlimit: database.connection_limit, datfrozenxid: 2u32, datminmxid: 1u32,
            dattablespace: DEFAULT_TABLESPACE, datcollate: &database.locale.collate, datctype: &database.locale.ctype);
    }
    Ok(())
}

fn timestamptz(microseconds: Option<i64>) -> Datum {
    microseconds.map_or(Datum::Null, Datum::Timestamptz)
}

fn config(settings: &[(String, String)]) -> Datum {
    text_array_or_null(&settings.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>())
}

fn pg_authid(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for role in context.catalog.roles() {
        row!(rows,
            oid: role.oid, rolname: &role.name, rolsuper: role.superuser, rolinherit: role.inherit,
            rolcreaterole: role.create_role, rolcreatedb: role.create_db, rolcanlogin: role.login,
            rolreplication: role.replication, rolbypassrls: role.bypass_rls, rolconnlimit: role.connection_limit,
            rolpassword: role.password.as_deref(), rolvaliduntil: timestamptz(role.valid_until_us));
    }
    Ok(())
}

fn pg_roles(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for role in context.catalog.roles() {
        row!(rows,
            rolname: &role.name, rolsuper: role.superuser, rolinherit: role.inherit,
            rolcreaterole: role.create_role, rolcreatedb: role.create_db, rolcanlogin: role.login,
            rolreplication: role.replication, rolconnlimit: role.connection_limit, rolpassword: HIDDEN,
            rolvaliduntil: timestamptz(role.valid_until_us), rolbypassrls: role.bypass_rls,
            rolconfig: config(&role.settings), oid: role.oid);
    }
    Ok(())
}

fn add_user(rows: &mut Rows, role: &Role, password: Option<&str>) {
    row!(rows,
        usename: &role.name, usesysid: role.oid, usecreatedb: role.create_db, usesuper: role.superuser,
        userepl: role.replication, usebypassrls: role.bypass_rls, passwd: password,
        valuntil: timestamptz(role.valid_until_us), useconfig: config(&role.settings));
}

fn pg_user(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    context.catalog.roles().filter(|role| role.login).for_each(|role| add_user(rows, role, Some(HIDDEN)));
    Ok(())
}

fn pg_shadow(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    context.catalog.roles().filter(|role| role.login).for_each(|role| add_user(rows, role, role.password.as_deref()));
    Ok(())
}

fn pg_group(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for group in context.catalog.roles().filter(|role| !role.login) {
        let is_member = |role: &&Arc<Role>| role.member_of.iter().any(|member| member.role == group.oid);
        let members = context.catalog.roles().filter(is_member).map(|role| role.oid);
        row!(rows, groname: &group.name, grosysid: group.oid, grolist: oid_array(members));
    }
    Ok(())
}

fn pg_auth_members(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for role in context.catalog.roles() {
        // `pg_dumpall` would grant a restricted membership in full: see `alluvium_memberships`.
        for member in role.member_of.iter().filter(|member| !member.is_restricted_for(role)) {
            row!(rows,
                roleid: member.role, member: role.oid, grantor: member.grantor, admin_option: member.admin_option);
        }
    }
    Ok(())
}

fn pg_tablespace(_: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for (oid, name) in TABLESPACES {
        row!(rows, oid: oid, spcname: name, spcowner: 10u32);
    }
    Ok(())
}

fn pg_db_role_setting(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for database in context.catalog.databases().filter(|database| !database.settings.is_empty()) {
        row!(rows, setdatabase: database.oid, setrole: 0u32, setconfig: config(&database.settings));
    }
    for role in context.catalog.roles().filter(|role| !role.settings.is_empty()) {
        row!(rows, setdatabase: 0u32, setrole: role.oid, setconfig: config(&role.settings));
    }
    Ok(())
}

fn pg_settings(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for setting in context.information().settings() {
        let allowed = text_array_or_null(&setting.enum_values);
        row!(rows,
            name: setting.name, setting: setting.value, unit: setting.unit, category: setting.category,
            short_desc: setting.description, context: setting.context, vartype: setting.kind, source: setting.source,
            min_val: setting.min, max_val: setting.max, enumvals: allowed, boot_val: setting.boot_value,
            reset_val: setting.reset_value, pending_restart: false);
    }
    Ok(())
}

/// Adds the rows of `pg_file_settings`: the values of ALTER SYSTEM, although they are not stored in a file.
fn pg_file_settings(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for ((name, value), number) in context.catalog.system_settings().values.iter().zip(1i32..) {
        row!(rows, seqno: number, name: name, setting: value, applied: true);
    }
    Ok(())
}

fn pg_hba_file_rules(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for rule in context.information().access_rules()? {
        row!(rows,
            line_number: rule.line_number, type: rule.kind, database: text_array_or_null(&rule.databases),
            user_name: text_array_or_null(&rule.roles), address: rule.address, netmask: rule.netmask,
            auth_method: rule.method, options: text_array_or_null(&rule.options), error: rule.error);
    }
    Ok(())
}

/// Whether the current role may see the details of a role's sessions.
fn sees_sessions_of(context: &SystemContext<'_>, role: u32) -> bool {
    let reader = context.information().current_role();
    context.catalog.acts_as(reader, READ_ALL_STATS_OID) || context.catalog.acts_as(reader, role)
}

fn pg_stat_activity(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for session in context.information().activity() {
        let name = context.catalog.database(session.database).map(|database| database.name.clone());
        let (wait_type, wait) = session.wait_event.unzip();
        if !sees_sessions_of(context, session.role) {
            row!(rows,
                datid: session.database, datname: name, pid: session.pid, usesysid: session.role,
                usename: context.role_name(session.role), application_name: session.application_name,
                query: "<insufficient privilege>");
            continue;
        }
        row!(rows,
            datid: session.database, datname: name, pid: session.pid, usesysid: session.role,
            usename: context.role_name(session.role), application_name: session.application_name,
            client_addr: session.client_address.map_or(Datum::Null, Datum::Inet), client_port: session.client_port,
            backend_start: Datum::Timestamptz(session.backend_start_us),
            xact_start: timestamptz(session.transaction_start_us), query_start: timestamptz(session.query_start_us),
            state_change: timestamptz(session.state_change_us), wait_event_type: wait_type, wait_event: wait,
            state: session.state, query: session.query,
            backend_type: session.worker.unwrap_or(if session.sender.is_some() { "walsender" } else { "client backend" }));
    }
    Ok(())
}

fn pg_stat_progress_copy(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for copy in context.information().copies() {
        let name = context.catalog.database(copy.database).map(|database| database.name.clone());
        if !sees_sessions_of(context, copy.role) {
            row!(rows, pid: copy.process as i32, datid: copy.database, datname: name);
            continue;
        }
        row!(rows,
            pid: copy.process as i32, datid: copy.database, datname: name, relid: copy.table, command: copy.command,
            type: copy.endpoint, bytes_processed: copy.bytes_processed as i64, bytes_total: copy.bytes_total as i64,
            tuples_processed: copy.rows_processed as i64, tuples_excluded: copy.rows_excluded as i64);
    }
    Ok(())
}

/// Adds a row for each running index build. The totals are estimates, and the pages done are derived from the rows
/// done.
fn pg_stat_progress_create_index(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for build in context.information().index_builds() {
        let name = context.catalog.database(build.database).map(|database| database.name.clone());
        if !sees_sessions_of(context, build.role) {
            row!(rows, pid: build.process as i32, datid: build.database, datname: name);
            continue;
        }
        let total = build.estimated_rows.max(build.rows_done);
        let pages_done = build.estimated_pages as f64 * build.rows_done as f64 / total.max(1) as f64;
        row!(rows,
            pid: build.process as i32, datid: build.database, datname: name, relid: build.table,
            index_relid: build.index, command: build.command, phase: build.phase, lockers_total: 0i64,
            lockers_done: 0i64, current_locker_pid: 0i64, blocks_total: build.estimated_pages as i64,
            blocks_done: pages_done as i64, tuples_total: total as i64, tuples_done: build.rows_done as i64,
            partitions_total: 0i64, partitions_done: 0i64);
    }
    Ok(())
}

fn pg_stat_ssl(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for session in
        context.information().activity().into_iter().filter(|session| sees_sessions_of(context, session.role))
    {
        let Some(tls) = session.encryption else {
            row!(rows, pid: session.pid, ssl: false);
            continue;
        };
        let client = tls.certificate.as_ref();
        let serial = client.map(|client| client.serial_number()).transpose()?.map(Datum::Numeric);
        row!(rows,
            pid: session.pid, ssl: true, version: tls.version, cipher: tls.cipher, bits: tls.bits,
            client_dn: client.map(|client| &client.subject), client_serial: serial,
            issuer_dn: client.map(|client| &client.issuer));
    }
    Ok(())
}

/// Adds the rows of `pg_stat_statements`. Planning is included in a statement's time, and writes and WAL are not
/// counted per statement. Those columns are zero, as in PostgreSQL when tracking is off, so that sums over them are not
/// NULL.
fn pg_stat_statements(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    let reader = context.information().current_role();
    let sees_all = context.catalog.acts_as(reader, READ_ALL_STATS_OID);
    let none = 0i64;
    let no_time = 0.0f64;
    for totals in context.information().statements() {
        let visible = sees_all || context.catalog.acts_as(reader, totals.role);
        let query = if visible { &*totals.text } else { "<insufficient privilege>" };
        let [hits, disk, cache_nodes, page_servers] = totals.reads.pages.map(|pages| pages as i64);
        row!(rows,
            local_disk_blks_read: disk, cache_node_blks_read: cache_nodes, page_server_blks_read: page_servers,
            round_trips: totals.reads.round_trips as i64,
            userid: totals.role, dbid: totals.database, toplevel: !totals.is_nested, queryid: visible.then_some(totals.id),
            query: query, calls: totals.calls, total_exec_time: totals.total_ms, min_exec_time: totals.least_ms,
            max_exec_time: totals.most_ms, mean_exec_time: totals.mean_ms, stddev_exec_time: totals.deviation_ms(),
            rows: totals.rows, plans: none, total_plan_time: no_time, min_plan_time: no_time, max_plan_time: no_time,
            mean_plan_time: no_time, stddev_plan_time: no_time, shared_blks_hit: hits,
            shared_blks_read: disk + cache_nodes + page_servers,
            shared_blks_dirtied: none, shared_blks_written: none, local_blks_hit: none, local_blks_read: none,
            local_blks_dirtied: none, local_blks_written: none, temp_blks_read: none, temp_blks_written: none,
            blk_read_time: totals.reads.wait_us as f64 / 1000.0,
            blk_write_time: no_time, temp_blk_read_time: no_time, temp_blk_write_time: no_time,
            wal_records: none, wal_fpi: none, wal_bytes: Datum::Numeric(Numeric::new(0, 0)), jit_functions: none,
            jit_generation_time: no_time, jit_inlining_count: none, jit_inlining_time: no_time,
            jit_optimization_count: none, jit_optimization_time: no_time, jit_emission_count: none,
            jit_emission_time: no_time);
    }
    Ok(())
}

fn pg_locks(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for lock in context.information().locks() {
        let (class, object, sub) = lock.object.map_or((None, None, None), |(a, b, c)| (Some(a), Some(b), Some(c)));
        row!(rows,
            locktype: lock.kind, database: lock.database, relation: lock.relation, classid: class, objid: object,
            objsubid: sub, virtualtransaction: format!("{}/0", lock.pid), pid: lock.pid, mode: lock.mode,
            granted: lock.granted, fastpath: false);
    }
    Ok(())
}

fn pg_prepared_statements(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for entry in context.information().prepared_statements() {
        row!(rows,
            name: entry.name, statement: entry.statement, prepare_time: Datum::Timestamptz(entry.prepare_time_us),
            parameter_types: regtype_array(entry.parameter_types.iter().map(|data_type| data_type.oid())),
            from_sql: entry.from_sql, generic_plans: entry.generic_plans, custom_plans: entry.custom_plans);
    }
    Ok(())
}

fn pg_cursors(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for cursor in context.information().cursors() {
        row!(rows,
            name: cursor.name, statement: cursor.statement, is_holdable: cursor.holdable, is_binary: cursor.binary,
            is_scrollable: cursor.scrollable, creation_time: Datum::Timestamptz(cursor.creation_time_us));
    }
    Ok(())
}

/// Microseconds between 1970 and 2000, the epochs of Unix and Postgres.
const EPOCH_DIFFERENCE_US: i64 = 946_684_800_000_000;

fn pg_timezone_names(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    let now_us = context.eval.statement_timestamp_us.saturating_add(EPOCH_DIFFERENCE_US);
    let now = jiff::Timestamp::from_microsecond(now_us).unwrap_or(jiff::Timestamp::UNIX_EPOCH);
    for name in jiff::tz::db().available() {
        let Ok(zone) = jiff::tz::TimeZone::get(name.as_str()) else { continue };
        let info = zone.to_offset_info(now);
        let microseconds = i64::from(info.offset().seconds()) * 1_000_000;
        row!(rows,
            name: name.as_str(), abbrev: info.abbreviation(),
            utc_offset: Datum::Interval(Interval { microseconds, ..Interval::default() }),
            is_dst: info.dst().is_dst());
    }
    Ok(())
}

/// Adds a row for each replication connection and each read replica. For a read replica, everything in the log counts
/// as sent.
fn pg_stat_replication(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    super::replication::slots::add_senders(context, rows);
    let sent = Datum::PgLsn(context.store.durable_lsn().0);
    for replica in context.store.replicas()? {
        if !sees_sessions_of(context, READ_ALL_STATS_OID) {
            // The name of a replica is its address.
            row!(rows, application_name: "replica");
            continue;
        }
        let applied = Datum::PgLsn(replica.applied_lsn.0);
        let (address, port) = Inet::with_port(&replica.name);
        let lag = Interval { microseconds: replica.lag.as_micros() as i64, ..Interval::default() };
        row!(rows,
            application_name: replica.name,
            client_addr: address.map_or(Datum::Null, Datum::Inet),
            client_port: port, state: "streaming", sent_lsn: sent.clone(),
            write_lsn: applied.clone(), flush_lsn: applied.clone(), replay_lsn: applied,
            replay_lag: Datum::Interval(lag), sync_priority: 0i32, sync_state: "async");
    }
    Ok(())
}

/// The time without a response from the log after which a replica counts as disconnected.
const RECEIVER_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// Adds the row of `pg_stat_wal_receiver`, which exists on a read replica that is connected to the log.
fn pg_stat_wal_receiver(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    if let Some(status) = context.store.replay_status().filter(|status| status.silence < RECEIVER_TIMEOUT) {
        let end = Datum::PgLsn(status.log_end_lsn.0);
        let heard = Datum::Timestamptz((context.eval.clock)() - status.silence.as_micros() as i64);
        row!(rows,
            pid: std::process::id() as i32, status: "streaming", written_lsn: end.clone(), flushed_lsn: end.clone(),
            received_tli: 1i32, last_msg_send_time: heard.clone(), last_msg_receipt_time: heard.clone(),
            latest_end_lsn: end, latest_end_time: heard);
    }
    Ok(())
}

/// Adds a row for each table of which queries have requested a columnar copy.
fn alluvium_columnar_tables(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for found in context.information().columnar_tables() {
        let Some(table) = context.catalog.relation_by_oid(found.oid) else { continue };
        row!(rows,
            relid: found.oid, relname: table.name(), columns: found.columns.len() as i32, rows: found.rows as i64,
            bytes: found.bytes as i64, lsn: found.lsn.map_or(Datum::Null, |lsn| Datum::PgLsn(lsn.0)),
            changed_rows: found.changed_rows as i64,
            stored_lsn: found.stored_lsn.map_or(Datum::Null, |lsn| Datum::PgLsn(lsn.0)),
            loaded_bytes: found.loaded_bytes as i64, refusal: found.refusal, memory_bytes: found.memory_bytes as i64);
    }
    Ok(())
}

/// Adds a row for each column that queries have requested in a columnar copy. A column without a size has not been read
/// yet.
fn alluvium_columnar_columns(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for found in context.information().columnar_tables() {
        let Some(Relation::Table(table)) = context.catalog.relation_by_oid(found.oid) else { continue };
        for (position, bytes) in found.columns {
            let Some(column) = table.columns.get(position).filter(|column| !column.dropped) else { continue };
            row!(rows,
                relid: found.oid, relname: &table.name, attnum: position as i16 + 1, attname: &column.name,
                bytes: bytes as i64);
        }
    }
    Ok(())
}

/// Adds a row for each segment of a columnar copy.
fn alluvium_columnar_segments(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for found in context.information().columnar_tables() {
        let Some(table) = context.catalog.relation_by_oid(found.oid) else { continue };
        for ((segment_rows, bytes), segment) in found.segments.into_iter().zip(0i32..) {
            row!(rows,
                relid: found.oid, relname: table.name(), segment: segment, rows: segment_rows as i64, bytes: bytes as i64);
        }
    }
    Ok(())
}

/// Adds the rows of `alluvium_log_rate`: the limits that currently throttle writers. Usually there are none.
fn alluvium_log_rate(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    let count = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    for limit in context.store.log_limits() {
        row!(rows,
            component: limit.component, reason: limit.reason, lag_bytes: count(limit.lag_bytes),
            limit_bytes: count(limit.limit_bytes), drain_bytes_per_second: limit.drain_bytes_per_second.map(count),
            append_bytes_per_second: count(limit.append_bytes_per_second), delay_us_per_kib: limit.delay_us_per_kib);
    }
    Ok(())
}
