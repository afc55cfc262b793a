//! The tables of `information_schema` that describe the implementation. The SQL standard numbers and names their items.

use alluvium_base::error::Result;

use crate::system::SystemContext;
use crate::system::rows::{Rows, row, system_views};

system_views! {
    sql_implementation_info,
    sql_sizing,
}

fn sql_implementation_info(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    // The version is unknown without a session.
    let number = context.information().setting("server_version_num").ok().and_then(|text| text.parse::<u32>().ok());
    let version = number.map(|number| format!("{:02}.{:02}.0000", number / 10_000, number % 10_000));
    for (id, name, integer, text) in [
        ("2", "DATA SOURCE NAME", None, Some("")),
        ("13", "SERVER NAME", None, Some("")),
        ("17", "DBMS NAME", None, Some("PostgreSQL")),
        ("18", "DBMS VERSION", None, version.as_deref()),
        ("23", "CURSOR COMMIT BEHAVIOR", Some(1i32), None),
        ("26", "DEFAULT TRANSACTION ISOLATION", Some(2), None),
        ("28", "IDENTIFIER CASE", Some(3), None),
        ("46", "TRANSACTION CAPABLE", Some(2), None),
        ("85", "NULL COLLATION", Some(0), None),
        ("94", "SPECIAL CHARACTERS", None, Some("")),
        ("10003", "CATALOG NAME", None, Some("Y")),
        ("10004", "COLLATING SEQUENCE", None, None),
    ] {
        row!(rows, implementation_info_id: id, implementation_info_name: name, integer_value: integer, character_value: text);
    }
    Ok(())
}

/// Adds the limits that are fixed numbers.
fn sql_sizing(_: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    const NAME_BYTES: i32 = 63;
    for (id, name, limit) in [
        (30i32, "COLUMN NAME LENGTH", NAME_BYTES),
        (31, "CURSOR NAME LENGTH", NAME_BYTES),
        (32, "SCHEMA NAME LENGTH", NAME_BYTES),
        (34, "CATALOG NAME LENGTH", NAME_BYTES),
        (35, "TABLE NAME LENGTH", NAME_BYTES),
        (100, "COLUMNS IN SELECT", 1664),
        (101, "COLUMNS IN TABLE", 1600),
        (107, "USER NAME LENGTH", NAME_BYTES),
        (10_005, "IDENTIFIER LENGTH", NAME_BYTES),
        (25_004, "SESSION USER LENGTH", NAME_BYTES),
        (25_005, "SYSTEM USER LENGTH", NAME_BYTES),
    ] {
        row!(rows, sizing_id: id, sizing_name: format!("MAXIMUM {name}"), supported_value: limit);
    }
    Ok(())
}
