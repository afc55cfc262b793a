//! Connections over a pipe, with a session on a store in memory whose clock stands still, and can panic.

mod alter_system;
mod client;
mod encodings;
mod function_calls;
mod lock_waits;
mod login_triggers;
mod notices;
mod portals;
#[cfg(target_arch = "x86_64")]
mod shared_writes;
mod statistics;
mod temporary;
mod undurable;
mod usage;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use alluvium_base::store::InterruptReason;
use alluvium_compute::testing::empty_store;
use alluvium_session::{ConnectionRequest, Server, SessionContext};
use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::Connection;

/// Serves a new session. The clock panics once, when the setting `app.fault` has been made.
async fn connect() -> (DuplexStream, Arc<SessionContext>, tempfile::TempDir) {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let context = Arc::new(OnceLock::<Weak<SessionContext>>::new());
    let known = Arc::clone(&context);
    let panics = AtomicBool::new(true);
    let clock = Arc::new(move || {
        let context = known.get().and_then(|context| context.upgrade());
        let is_asked = context
            .is_some_and(|own| own.connection.settings.try_lock().is_some_and(|all| all.show("app.fault").is_ok()));
        assert!(!(is_asked && panics.swap(false, Ordering::Relaxed)), "injected");
        0
    });
    let server = Server::open(empty_store(), temporary.path().to_owned(), clock);
    let request =
        ConnectionRequest { user: "postgres".into(), database: "postgres".into(), ..ConnectionRequest::default() };
    let session = Arc::new(server.expect("an empty store opens")).connect(request).expect("postgres may connect");
    context.get_or_init(|| Arc::downgrade(session.context()));
    let context = Arc::clone(session.context());
    let (mut client, served) = tokio::io::duplex(1 << 16);
    tokio::spawn(Connection::new(served, BytesMut::new(), Vec::new(), session, None).run());
    assert_eq!(next_message(&mut client).await.map(|(kind, _)| kind), Some('Z'));
    (client, context, temporary)
}

fn query(text: &str) -> Vec<u8> {
    [b"Q", &(text.len() as u32 + 5).to_be_bytes()[..], text.as_bytes(), b"\0"].concat()
}

/// The type and the body of the next message; `None` when the server has closed the connection.
async fn next_message(client: &mut DuplexStream) -> Option<(char, String)> {
    let kind = client.read_u8().await.ok()?;
    let mut body = vec![0; client.read_u32().await.expect("a length") as usize - 4];
    client.read_exact(&mut body).await.expect("a body");
    Some((char::from(kind), String::from_utf8_lossy(&body).into_owned()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_has_panicked_is_closed() {
    let (mut client, _, _temporary) = connect().await;
    let fault = "DO $$ BEGIN PERFORM set_config('app.fault', 'on', true), clock_timestamp(); END $$";
    client.write_all(&[query(fault), query("SELECT 1")].concat()).await.expect("it is sent");
    let (kind, body) = next_message(&mut client).await.expect("an error");
    assert!(kind == 'E' && body.contains("SFATAL") && body.contains("CXX000"), "{kind}: {body}");
    assert_eq!(next_message(&mut client).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_does_not_wait_for_the_next_statement() {
    let (mut client, context, _temporary) = connect().await;
    // The clock stands still, so only an interrupt ends the sleep.
    client.write_all(&[query("SELECT 1"), query("SELECT pg_sleep(1)")].concat()).await.expect("it is sent");
    let mut kinds = String::new();
    while !kinds.ends_with('Z') {
        let next = tokio::time::timeout(Duration::from_secs(60), next_message(&mut client)).await;
        kinds.push(next.ok().flatten().map_or('Z', |(kind, _)| kind));
    }
    context.interrupt.raise(InterruptReason::Shutdown);
    assert_eq!(kinds, "TDCZ");
}
