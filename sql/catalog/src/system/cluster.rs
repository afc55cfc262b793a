//! System views of the cluster and the session: databases, roles, settings, activity, locks.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::functions::system::access::serial_number;
use alluvium_types::{Datum, Inet, Interval};

use super::SystemContext;
use super::rows::{Rows, acl_items, oid_array, regtype_array, row, system_views, text_array_or_null};
use crate::security::acl::Securable;
use crate::{READ_ALL_STATS_OID, Relation, Role};

system_views! {
    pg_database,
    pg_authid,
    pg_roles,
    pg_user,
    pg_shadow,
    pg_group,
    pg_auth_members,
    pg_tablespace,
    pg_db_role_setting,
    pg_settings,
    pg_stat_activity,
    pg_stat_progress_copy,
    pg_stat_replication,
    pg_stat_wal_receiver,
    pg_stat_ssl,
    pg_locks,
    pg_prepared_statements,
    pg_file_settings,
    pg_hba_file_rules,
    pg_cursors,
    pg_timezone_names,
    alluvium_log_rate,
    alluvium_sessions,
    alluvium_columnar_tables,
    alluvium_columnar_columns,
    alluvium_columnar_segments,
    pg_stat_gssapi,
    pg_timezone_abbrevs,
    pg_wait_events,
}

/// `pg_tablespace.oid` of `pg_default`.
pub const DEFAULT_TABLESPACE: u32 = 1663;
/// `pg_tablespace.oid` of `pg_global`, which has the shared catalogs.
pub(super) const GLOBAL_TABLESPACE: u32 = 1664;
/// The tablespaces, by OID and name.
pub const TABLESPACES: [(u32, &str); 2] = [(DEFAULT_TABLESPACE, "pg_default"), (GLOBAL_TABLESPACE, "pg_global")];
/// `pg_encoding_to_char(6)` is UTF8, the only encoding here.
const UTF8: i32 = 6;
/// The placeholder for a hidden password.
const HIDDEN: &str = "********";

fn pg_database(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for database in context.catalog.databases() {
        let acl = context.catalog.acl_items(Securable::Database, database.owner, &database.privileges, None);
        row!(rows,
            datacl: acl_items(acl), oid: database.oid, datname: &database.name, datdba: database.owner, encoding: UTF8,
            datlocprovider: database.locale.provider().letter(),
            datlocale: database.locale.provided.is_some().then(|| database.locale.name()),
            datcollversion: database.locale.version(),
            datistemplate: database.template, datallowconn: database.allow_connections,
            datconnlimit: database.connection_limit, datfrozenxid: 2u32, datminmxid: 1u32,
            dattablespace: DEFAULT_TABLESPACE, datcollate: &database.locale.collate, datctype: database.locale.effective_ctype(),
            dathasloginevt: database.has_login_triggers);
    }
    Ok(())
}

fn timestamptz(microseconds: Option<i64>) -> Datum {
    microseconds.map_or(Datum::Null, Datum::Timestamptz)
}

fn config(settings: &[(String, String)]) -> Datum {
    text_array_or_null(&settings.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>())
}

fn pg_authid(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for role in context.catalog.roles() {
        row!(rows,
            oid: role.oid, rolname: &role.name, rolsuper: role.superuser, rolinherit: role.inherit,
            rolcreaterole: role.create_role, rolcreatedb: role.create_db, rolcanlogin: role.login,
            rolreplication: role.replication, rolbypassrls: role.bypass_rls, rolconnlimit: role.connection_limit,
            rolpassword: role.password.as_deref(), rolvaliduntil: timestamptz(role.valid_until_us));
    }
    Ok(())
}

fn pg_roles(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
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

fn add_user(rows: &mut Rows<'_>, role: &Role, password: Option<&str>) {
    row!(rows,
        usename: &role.name, usesysid: role.oid, usecreatedb: role.create_db, usesuper: role.superuser,
        userepl: role.replication, usebypassrls: role.bypass_rls, passwd: password,
        valuntil: timestamptz(role.valid_until_us), useconfig: config(&role.settings));
}

fn pg_user(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    context.catalog.roles().filter(|role| role.login).for_each(|role| add_user(rows, role, Some(HIDDEN)));
    Ok(())
}

fn pg_shadow(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    context.catalog.roles().filter(|role| role.login).for_each(|role| add_user(rows, role, role.password.as_deref()));
    Ok(())
}

fn pg_group(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for group in context.catalog.roles().filter(|role| !role.login) {
        let is_member = |role: &&Arc<Role>| role.member_of.iter().any(|member| member.role == group.oid);
        let members = context.catalog.roles().filter(is_member).map(|role| role.oid);
        row!(rows, groname: &group.name, grosysid: group.oid, grolist: oid_array(members));
    }
    Ok(())
}

fn pg_auth_members(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for role in context.catalog.roles() {
        for member in &role.member_of {
            row!(rows,
                oid: member.oid, roleid: member.role, member: role.oid, grantor: member.grantor,
                admin_option: member.admin_option, inherit_option: member.inherit_option, set_option: member.set_option);
        }
    }
    Ok(())
}

fn pg_tablespace(_: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (oid, name) in TABLESPACES {
        row!(rows, oid: oid, spcname: name, spcowner: 10u32);
    }
    Ok(())
}

fn pg_db_role_setting(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for database in context.catalog.databases().filter(|database| !database.settings.is_empty()) {
        row!(rows, setdatabase: database.oid, setrole: 0u32, setconfig: config(&database.settings));
    }
    for role in context.catalog.roles().filter(|role| !role.settings.is_empty()) {
        row!(rows, setdatabase: 0u32, setrole: role.oid, setconfig: config(&role.settings));
    }
    for role in context.catalog.roles() {
        for (database, settings) in &role.database_settings {
            row!(rows, setdatabase: *database, setrole: role.oid, setconfig: config(settings));
        }
    }
    let of_all_roles = &context.catalog.system_settings().of_all_roles;
    if !of_all_roles.is_empty() {
        row!(rows, setdatabase: 0u32, setrole: 0u32, setconfig: config(of_all_roles));
    }
    Ok(())
}

fn pg_settings(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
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
fn pg_file_settings(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for ((name, value), number) in context.catalog.system_settings().values.iter().zip(1i32..) {
        row!(rows, seqno: number, name: name, setting: value, applied: true);
    }
    Ok(())
}

fn pg_hba_file_rules(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let mut numbers = 1i32..;
    for rule in context.information().access_rules()? {
        row!(rows,
            rule_number: if rule.error.is_none() { numbers.next() } else { None }, file_name: rule.file_name,
            line_number: rule.line_number, type: rule.kind, database: text_array_or_null(&rule.databases),
            user_name: text_array_or_null(&rule.roles), address: rule.address, netmask: rule.netmask,
            auth_method: rule.method, options: text_array_or_null(&rule.options), error: rule.error);
    }
    Ok(())
}

/// Whether the current role may see the details of a role's sessions.
pub(super) fn sees_sessions_of(context: &SystemContext<'_>, role: u32) -> bool {
    let reader = context.information().current_role();
    context.catalog.acts_as(reader, READ_ALL_STATS_OID) || context.catalog.acts_as(reader, role)
}

fn pg_stat_activity(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for session in context.information().activity() {
        let name = context.catalog.database(session.database).map(|database| database.name.clone());
        let (wait_type, wait) = session.wait_event.unzip();
        if !sees_sessions_of(context, session.role) {
            row!(rows,
                datid: session.database, datname: name, pid: session.pid, usesysid: session.role,
                usename: context.role_name(session.role), application_name: session.application_name,
                backend_xid: session.xid, query: "<insufficient privilege>");
            continue;
        }
        row!(rows,
            datid: session.database, datname: name, pid: session.pid, usesysid: session.role,
            usename: context.role_name(session.role), application_name: session.application_name,
            client_addr: session.client_address.map_or(Datum::Null, Datum::Inet), client_port: session.client_port,
            backend_start: Datum::Timestamptz(session.backend_start_us),
            xact_start: timestamptz(session.transaction_start_us), query_start: timestamptz(session.query_start_us),
            state_change: timestamptz(session.state_change_us), wait_event_type: wait_type, wait_event: wait,
            state: session.state, query: session.query, backend_xid: session.xid,
            backend_type: session.worker.unwrap_or(if session.sender.is_some() { "walsender" } else { "client backend" }));
    }
    Ok(())
}

/// Adds the rows of `alluvium_sessions`, which tells whether each session would outlive this compute.
fn alluvium_sessions(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for session in context.information().activity().into_iter().filter(|session| session.worker.is_none()) {
        if sees_sessions_of(context, session.role) {
            row!(rows, pid: session.pid, through_gateway: session.has_gateway, pinned_by: session.pin);
        } else {
            row!(rows, pid: session.pid, through_gateway: Datum::Null);
        }
    }
    Ok(())
}

fn pg_stat_progress_copy(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for copy in context.information().copies() {
        let name = context.catalog.database(copy.database).map(|database| database.name.clone());
        if !sees_sessions_of(context, copy.role) {
            row!(rows, pid: copy.process as i32, datid: copy.database, datname: name);
            continue;
        }
        row!(rows,
            pid: copy.process as i32, datid: copy.database, datname: name, relid: copy.table, command: copy.command,
            type: copy.endpoint, bytes_processed: copy.bytes_processed as i64, bytes_total: copy.bytes_total as i64,
            tuples_processed: copy.rows_processed as i64, tuples_excluded: copy.rows_excluded as i64,
            tuples_skipped: copy.rows_skipped as i64);
    }
    Ok(())
}

fn pg_stat_ssl(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for session in
        context.information().activity().into_iter().filter(|session| sees_sessions_of(context, session.role))
    {
        let Some(tls) = session.encryption else {
            row!(rows, pid: session.pid, ssl: false);
            continue;
        };
        let client = tls.certificate.as_ref();
        let serial = client.map(serial_number).transpose()?.map(Datum::Numeric);
        row!(rows,
            pid: session.pid, ssl: true, version: tls.version, cipher: tls.cipher, bits: tls.bits,
            client_dn: client.map(|client| &client.subject), client_serial: serial,
            issuer_dn: client.map(|client| &client.issuer));
    }
    Ok(())
}

fn pg_stat_gssapi(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for session in context.information().activity() {
        if session.worker.is_none() && sees_sessions_of(context, session.role) {
            row!(rows, pid: session.pid);
        }
    }
    Ok(())
}

fn pg_wait_events(_: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (kind, name, description) in alluvium_base::interrupt::Wait::all_events() {
        row!(rows, type: kind, name: name, description: description);
    }
    Ok(())
}

fn pg_locks(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for lock in context.information().locks()? {
        let (class, object, sub) = lock.object.map_or((None, None, None), |(a, b, c)| (Some(a), Some(b), Some(c)));
        let owner = format!("{}/{}", lock.pid, lock.ordinal);
        let virtual_id = (lock.kind == "virtualxid").then(|| owner.clone());
        row!(rows,
            locktype: lock.kind, database: lock.database, relation: lock.relation, classid: class, objid: object,
            objsubid: sub, virtualtransaction: owner, pid: lock.pid, mode: lock.mode,
            granted: lock.granted, fastpath: false, transactionid: lock.transaction, virtualxid: virtual_id);
    }
    Ok(())
}

fn pg_prepared_statements(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for entry in context.information().prepared_statements() {
        row!(rows,
            name: entry.name, statement: entry.statement, prepare_time: Datum::Timestamptz(entry.prepare_time_us),
            parameter_types: regtype_array(entry.parameter_types.iter().map(|data_type| data_type.declared_oid())),
            result_types: entry.result_types.map(|types| regtype_array(types.iter().map(|data_type| data_type.declared_oid()))),
            from_sql: entry.from_sql, generic_plans: entry.generic_plans, custom_plans: entry.custom_plans);
    }
    Ok(())
}

fn pg_cursors(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for cursor in context.information().cursors() {
        row!(rows,
            name: cursor.name, statement: cursor.statement, is_holdable: cursor.holdable, is_binary: cursor.binary,
            is_scrollable: cursor.scrollable, creation_time: Datum::Timestamptz(cursor.creation_time_us));
    }
    Ok(())
}

/// Microseconds between 1970 and 2000, the epochs of Unix and Postgres.
const EPOCH_DIFFERENCE_US: i64 = 946_684_800_000_000;

fn pg_timezone_names(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let now_us = context.eval.statement_timestamp_us.saturating_add(EPOCH_DIFFERENCE_US);
    let now = jiff::Timestamp::from_microsecond(now_us).unwrap_or(jiff::Timestamp::UNIX_EPOCH);
    for zone in alluvium_types::datetime::ZoneRules::in_use().zones() {
        let name = zone.iana_name().expect("a zone of the database has a name");
        let info = zone.to_offset_info(now);
        let microseconds = i64::from(info.offset().seconds()) * 1_000_000;
        row!(rows,
            name: name, abbrev: info.abbreviation(),
            utc_offset: Datum::Interval(Interval { microseconds, ..Interval::default() }),
            is_dst: info.dst().is_dst());
    }
    Ok(())
}

fn pg_timezone_abbrevs(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (name, seconds, is_dst) in
        alluvium_types::datetime::abbreviations_at(context.eval.statement_timestamp_us, &context.eval.time_zone())
    {
        let offset = Interval { microseconds: i64::from(seconds) * 1_000_000, ..Interval::default() };
        row!(rows, abbrev: name, utc_offset: Datum::Interval(offset), is_dst: is_dst);
    }
    Ok(())
}

/// Adds a row for each replication connection and each read replica. For a read replica, everything in the log counts
/// as sent.
fn pg_stat_replication(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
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
fn pg_stat_wal_receiver(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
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
fn alluvium_columnar_tables(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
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
fn alluvium_columnar_columns(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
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
fn alluvium_columnar_segments(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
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
fn alluvium_log_rate(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let count = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    for limit in context.store.log_limits() {
        row!(rows,
            component: limit.component, reason: limit.reason, lag_bytes: count(limit.lag_bytes),
            limit_bytes: count(limit.limit_bytes), drain_bytes_per_second: limit.drain_bytes_per_second.map(count),
            append_bytes_per_second: count(limit.append_bytes_per_second), delay_us_per_kib: limit.delay_us_per_kib);
    }
    Ok(())
}
