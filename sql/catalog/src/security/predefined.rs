//! The roles and the extension that every database has, with PostgreSQL's names and OIDs. They are not stored; only memberships in them are.

use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

use alluvium_types::functions::extensions::plpgsql;

use crate::{Extension, Membership, Oid, PG_CATALOG_OID, Role};

/// `pg_database_owner`: its one member is the owner of the database, without a grant.
pub const DATABASE_OWNER_OID: Oid = 6171;
/// The OID of the predefined role `pg_read_all_data`.
pub const READ_ALL_DATA_OID: Oid = 6181;
/// The OID of the predefined role `pg_write_all_data`.
pub const WRITE_ALL_DATA_OID: Oid = 6182;
/// The OID of the predefined role `pg_signal_backend`.
pub const SIGNAL_BACKEND_OID: Oid = 4200;
/// The OID of the predefined role `pg_read_all_stats`.
pub const READ_ALL_STATS_OID: Oid = 3375;
/// The OID of the predefined role `pg_write_server_files`.
pub const WRITE_SERVER_FILES_OID: Oid = 4570;
/// `pg_read_server_files`: may COPY from the object store.
pub const READ_SERVER_FILES_OID: Oid = 4569;
/// The OID of the predefined role `pg_checkpoint`.
pub const CHECKPOINT_OID: Oid = 4544;
/// `pg_maintain`: has MAINTAIN on all tables.
pub const MAINTAIN_OID: Oid = 6337;
/// `pg_create_subscription`: may create subscriptions.
pub const CREATE_SUBSCRIPTION_OID: Oid = 6304;
/// `pg_read_history`, which PostgreSQL does not have: its members may set `alluvium.as_of`.
pub const READ_HISTORY_OID: Oid = 9900;

pub(super) const MONITOR_OID: Oid = 3373;
/// The role whose members may read every setting.
pub const READ_ALL_SETTINGS_OID: Oid = 3374;
/// The OID of `pg_stat_scan_tables`, whose members may list the row locks of any table.
pub const STAT_SCAN_TABLES_OID: Oid = 3377;

const ROLES: &[(Oid, &str)] = &[
    (MONITOR_OID, "pg_monitor"),
    (READ_ALL_SETTINGS_OID, "pg_read_all_settings"),
    (READ_ALL_STATS_OID, "pg_read_all_stats"),
    (STAT_SCAN_TABLES_OID, "pg_stat_scan_tables"),
    (SIGNAL_BACKEND_OID, "pg_signal_backend"),
    (CHECKPOINT_OID, "pg_checkpoint"),
    (4550, "pg_use_reserved_connections"),
    (READ_SERVER_FILES_OID, "pg_read_server_files"),
    (WRITE_SERVER_FILES_OID, "pg_write_server_files"),
    (4571, "pg_execute_server_program"),
    (DATABASE_OWNER_OID, "pg_database_owner"),
    (READ_ALL_DATA_OID, "pg_read_all_data"),
    (WRITE_ALL_DATA_OID, "pg_write_all_data"),
    (CREATE_SUBSCRIPTION_OID, "pg_create_subscription"),
    (MAINTAIN_OID, "pg_maintain"),
    (6392, "pg_signal_autovacuum_worker"),
    (READ_HISTORY_OID, "pg_read_history"),
];

/// Returns whether a role is predefined. Such a role can be neither altered nor dropped.
pub fn is_predefined(role: Oid) -> bool {
    ROLES.iter().any(|(oid, _)| *oid == role)
}

/// Returns all predefined roles.
pub fn roles() -> impl Iterator<Item = Role> {
    ROLES.iter().map(|(oid, name)| {
        let of = |oid, role| Membership::new(oid, role, BOOTSTRAP_ROLE_OID);
        let member_of = match *oid {
            MONITOR_OID => vec![
                of(10_308, READ_ALL_SETTINGS_OID),
                of(10_309, READ_ALL_STATS_OID),
                of(10_310, STAT_SCAN_TABLES_OID),
            ],
            _ => Vec::new(),
        };
        Role { member_of, ..Role::plain(*oid, *name) }
    })
}

/// The extension `plpgsql`. Its OID is below those of users' objects, so pg_dump leaves it out.
pub fn plpgsql() -> Extension {
    let name = plpgsql::EXTENSION.name.to_owned();
    let version = plpgsql::EXTENSION.version.to_owned();
    Extension {
        oid: 13_990,
        name,
        owner: BOOTSTRAP_ROLE_OID,
        schema: PG_CATALOG_OID,
        version,
        members: Vec::new(),
        stored: None,
    }
}
