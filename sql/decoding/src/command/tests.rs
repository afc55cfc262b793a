//! Commands as real clients write them, and malformed ones.

use super::*;

#[test]
fn commands_are_parsed() {
    let plugin = OutputPlugin::Pgoutput;
    let create = |is_temporary, failover, snapshot| Command::CreateSlot {
        slot: NewSlot { name: "s".to_owned(), plugin, is_temporary, failover },
        snapshot,
    };
    let option =
        |name: &str, value: Option<&str>| PluginOption { name: name.to_owned(), value: value.map(String::from) };
    let options = vec![option("A-b", Some("it's")), option("c", None)];
    for (text, expected) in [
        ("\n IDENTIFY_SYSTEM ; ", Command::IdentifySystem),
        ("CREATE_REPLICATION_SLOT S LOGICAL pgoutput", create(false, false, SnapshotAction::Export)),
        ("CREATE_REPLICATION_SLOT s TEMPORARY LOGICAL pgoutput USE_SNAPSHOT", create(true, false, SnapshotAction::Use)),
        (
            "CREATE_REPLICATION_SLOT \"s\" LOGICAL \"pgoutput\" ( SNAPSHOT 'nothing', FAILOVER, TWO_PHASE false)",
            create(false, true, SnapshotAction::Nothing),
        ),
        (
            "ALTER_REPLICATION_SLOT s ( FAILOVER true, TWO_PHASE false );",
            Command::AlterSlot { name: "s".to_owned(), failover: Some(true) },
        ),
        ("DROP_REPLICATION_SLOT s WAIT", Command::DropSlot { name: "s".to_owned(), waits: true }),
        (
            "START_REPLICATION SLOT s LOGICAL 1/0a(\"A-b\" 'it''s',C);",
            Command::Start { slot: "s".to_owned(), from: Lsn(0x1_0000_000A), options },
        ),
    ] {
        assert_eq!(Command::parse(text), Ok(Some(expected)), "{text}");
    }
    for sql in ["", "SHOW wal_level", "START TRANSACTION", "(SELECT 1)"] {
        assert_eq!(Command::parse(sql), Ok(None), "{sql}");
    }
}

#[test]
fn other_commands_are_refused() {
    let long = format!("IDENTIFY_SYSTEM{}", " ".repeat(MAX_COMMAND_BYTES));
    for (text, code) in [
        ("IDENTIFY_SYSTEM; SELECT 1", "42601"),
        ("START_REPLICATION SLOT s LOGICAL 0/0 (a 'b)", "42601"),
        ("START_REPLICATION LOGICAL 0/0", "42601"),
        ("CREATE_REPLICATION_SLOT s LOGICAL pgoutput USE_SNAPSHOT EXPORT_SNAPSHOT", "42601"),
        ("CREATE_REPLICATION_SLOT s LOGICAL pgoutput (SNAPSHOT 'later')", "22023"),
        ("CREATE_REPLICATION_SLOT s LOGICAL decoderbufs", "58P01"),
        ("CREATE_REPLICATION_SLOT s LOGICAL pgoutput TWO_PHASE", "0A000"),
        ("CREATE_REPLICATION_SLOT s PHYSICAL", "0A000"),
        ("START_REPLICATION 0/0", "0A000"),
        ("ALTER_REPLICATION_SLOT s (TWO_PHASE)", "0A000"),
        ("BASE_BACKUP", "0A000"),
        (long.as_str(), "54000"),
    ] {
        assert_eq!(Command::parse(text).unwrap_err().code(), code, "{text:.100}");
    }
}
