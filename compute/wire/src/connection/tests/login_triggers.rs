//! Event triggers on `login`.

use std::sync::Arc;

use alluvium_session::{ConnectionRequest, Server};
use bytes::BytesMut;

use super::client::{Client, start};
use crate::connection::{Connection, End};

const TRIGGER: &str = "
    CREATE FUNCTION count_login() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
        UPDATE t SET n = n + 1 WHERE id = 1;
        PERFORM set_config('app.event', tg_event || ' ' || tg_tag, false);
        IF current_setting('application_name') = 'unwanted' THEN RAISE 'refused'; END IF;
    END $$;
    CREATE EVENT TRIGGER count_login ON login EXECUTE FUNCTION count_login()";
const LOGINS: &str = "SELECT n FROM t WHERE id = 1";

/// Runs a connection of the unwanted application, whose only message is Terminate.
async fn visit(server: &Arc<Server>, event_triggers: &str) -> End {
    let settings =
        vec![("application_name".into(), "unwanted".into()), ("event_triggers".into(), event_triggers.into())];
    let request =
        ConnectionRequest { user: "postgres".into(), database: "postgres".into(), settings, ..Default::default() };
    let session = server.connect(request).unwrap();
    let (_pipe, served) = tokio::io::duplex(1 << 16);
    let input = BytesMut::from(&b"X\0\0\0\x04"[..]);
    tokio::spawn(Connection::new(served, input, Vec::new(), session, None).run()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_trigger_commits_before_the_first_statement_or_ends_the_session() {
    let (server, mut admin, _temporary) = start().await;
    admin.check(TRIGGER, "CREATE EVENT TRIGGER").await;
    let mut client = Client::connect(&server).await;
    client.check("SELECT current_setting('app.event')", "login LOGIN SELECT 1").await;
    admin.check(LOGINS, "1 SELECT 1").await;

    assert!(matches!(visit(&server, "on").await, End::Fatal(error) if error.message() == "refused"));
    assert!(matches!(visit(&server, "off").await, End::Closed));
    admin.check("ALTER EVENT TRIGGER count_login DISABLE", "ALTER EVENT TRIGGER").await;
    assert!(matches!(visit(&server, "on").await, End::Closed));
    admin.check(LOGINS, "1 SELECT 1").await;
}
