//! ALTER SYSTEM, and the sessions that follow it.

use super::client::{Client, start};

const WORK_MEM: &str = "SELECT setting || ' ' || reset_val || ' ' || source FROM pg_settings WHERE name = 'work_mem'";

#[tokio::test(flavor = "multi_thread")]
async fn sessions_follow_between_transactions_unless_another_source_comes_first() {
    let (server, mut admin, _temporary) = start().await;
    let default = admin.run(WORK_MEM).await;
    assert!(default.ends_with(" default SELECT 1"), "{default}");
    let [mut running, mut assigned] = [Client::connect(&server).await, Client::connect(&server).await];
    admin.check("ALTER DATABASE postgres SET work_mem = 300", "ALTER DATABASE").await;
    let mut of_database = Client::connect(&server).await;
    admin.check("ALTER ROLE postgres SET work_mem = 400", "ALTER ROLE").await;
    let mut of_role = Client::connect(&server).await;
    admin.run("ALTER DATABASE postgres RESET ALL; ALTER ROLE postgres RESET ALL").await;
    assigned.check("SET work_mem = 200", "SET").await;
    running.check("BEGIN; SET work_mem = 500; ROLLBACK; BEGIN", "BEGIN").await;

    admin.check("ALTER SYSTEM SET work_mem = '1MB'", "ALTER SYSTEM").await;
    admin.check("SELECT pg_reload_conf()", "t SELECT 1").await;
    running.check(WORK_MEM, &default).await;
    running.check("COMMIT", "COMMIT").await;
    let system = "1024 1024 configuration file SELECT 1";
    for client in [&mut admin, &mut running, &mut Client::connect(&server).await] {
        client.check(WORK_MEM, system).await;
    }
    of_database.check(WORK_MEM, "300 300 database SELECT 1").await;
    of_role.check(WORK_MEM, "400 400 user SELECT 1").await;
    assigned.check(WORK_MEM, "200 1024 session SELECT 1").await;
    assigned.check(&format!("RESET work_mem; {WORK_MEM}"), system).await;
    running.check(&format!("SET work_mem = 200; RESET ALL; {WORK_MEM}"), system).await;
    admin.check("SELECT name || '=' || setting FROM pg_file_settings", "work_mem=1MB SELECT 1").await;

    admin.check("ALTER SYSTEM RESET WORK_MEM", "ALTER SYSTEM").await;
    for client in [&mut admin, &mut running, &mut assigned] {
        client.check(WORK_MEM, &default).await;
    }
    of_database.check(WORK_MEM, "300 300 database SELECT 1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn values_have_their_effect_and_can_be_undone() {
    let (server, mut admin, _temporary) = start().await;
    let mut client = Client::connect(&server).await;
    client.prepare("UPDATE t SET n = 1 WHERE id = $1").await;
    for value in ["DateStyle = SQL, DMY", "DateStyle = ISO", "default_transaction_read_only = on"] {
        admin.check(&format!("ALTER SYSTEM SET {value}"), "ALTER SYSTEM").await;
    }
    assert_eq!(client.execute("1").await, "25006");
    admin.check("SHOW DateStyle", "ISO, MDY SHOW").await;
    admin.check("ALTER SYSTEM RESET ALL", "ALTER SYSTEM").await;
    assert_eq!(client.execute("1").await, "UPDATE 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn custom_settings_and_those_without_effect_reach_all_sessions() {
    const SHOWN: &str = "SELECT current_setting('random_page_cost') || '/' || current_setting('app.tenant', true)";
    let (server, mut admin, _temporary) = start().await;
    let mut running = Client::connect(&server).await;
    admin.check("CREATE ROLE plain; GRANT ALTER SYSTEM ON PARAMETER app.tenant TO plain", "GRANT").await;
    admin.check("ALTER SYSTEM SET random_page_cost = 1.1", "ALTER SYSTEM").await;
    admin.check("SET ROLE plain", "SET").await;
    admin.check("ALTER SYSTEM SET app.tenant = 'acme'", "ALTER SYSTEM").await;
    for client in [&mut admin, &mut running, &mut Client::connect(&server).await] {
        client.check(SHOWN, "1.1/acme SELECT 1").await;
    }
    running.check(&format!("SET app.tenant = 'own'; {SHOWN}"), "1.1/own SELECT 1").await;
    running.check(&format!("RESET ALL; {SHOWN}"), "1.1/acme SELECT 1").await;
    admin.check("ALTER SYSTEM RESET \"App\".tenant", "ALTER SYSTEM").await;
    running.check(SHOWN, "1.1/ SELECT 1").await;
    Client::connect(&server).await.check("SHOW app.tenant", "42704").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_would_not_apply_is_refused() {
    let (_server, mut admin, _temporary) = start().await;
    let long = format!("application_name = '{}'", "x".repeat(8193));
    for (assignment, expected) in [
        ("no_such_setting = 1", "42704"),
        ("work_mem = 'much'", "22023"),
        ("work_mem FROM CURRENT", "42601"),
        ("max_connections = 5", "55P02"),
        ("role = postgres", "55P02"),
        ("transaction_read_only = on", "55P02"),
        ("client_encoding = 'LATIN1'", "0A000"),
        ("random_page_cost = -1", "22023"),
        ("track_counts = off", "0A000"),
        ("alluvium.tenant = 1", "42602"),
        ("app.tenant = 1, 2", "22023"),
        (&long, "54000"),
    ] {
        admin.check(&format!("ALTER SYSTEM SET {assignment}"), expected).await;
    }
    admin.check("DO $$ BEGIN ALTER SYSTEM RESET ALL; END $$", "25001").await;
    admin.check("BEGIN; ALTER SYSTEM RESET ALL", "25001").await;
    admin.check("ROLLBACK; CREATE ROLE plain; SET ROLE plain", "SET").await;
    for statement in [
        "ALTER SYSTEM SET work_mem = 100",
        "ALTER SYSTEM SET app.tenant = 1",
        "ALTER SYSTEM RESET ALL",
        "SELECT pg_reload_conf()",
        "TABLE pg_file_settings",
    ] {
        admin.check(statement, "42501").await;
    }
    admin.check("RESET ROLE; SELECT count(*) FROM pg_file_settings", "0 SELECT 1").await;
}
