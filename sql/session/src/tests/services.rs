//! The hooks that a session calls for a service, and their order.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction;
use parking_lot::Mutex;

use super::{connect, query, server};
use crate::{Registry, Server, Service, SessionContext, SessionExtension, TransactionExtension};

/// A service that records the calls of its hooks. It borrows the name `alluvium_release` for its function.
#[derive(Default)]
struct Recorder(Mutex<Vec<String>>);

#[derive(Default)]
struct InSession;

/// The arguments of the transaction's calls.
#[derive(Default)]
struct InTransaction(String);

fn record(context: &SessionContext, event: &str) {
    context.server.service::<Recorder>().unwrap().0.lock().push(event.to_owned());
}

fn take_events(server: &Server) -> String {
    std::mem::take(&mut *server.service::<Recorder>().unwrap().0.lock()).join(", ")
}

impl Service for Recorder {
    fn register(&self, registry: &mut Registry) {
        registry.functions(&[SessionFunction::AlluviumRelease], |context, _, args| {
            context.extension::<InSession>();
            context.with_transaction_extension(|own: &mut InTransaction| own.0.push_str(args[0].as_str().unwrap()));
            Ok(Datum::Bool(true))
        });
    }
}

impl SessionExtension for InSession {
    fn pin(&self, _: &SessionContext) -> Option<&'static str> {
        None
    }

    fn before_commit(&self, context: &SessionContext) -> Result<()> {
        record(context, "session");
        Ok(())
    }

    fn close(&self, context: &SessionContext) {
        record(context, "close");
    }
}

impl TransactionExtension for InTransaction {
    fn before_commit(&mut self, context: &Arc<SessionContext>) -> Result<()> {
        record(context, "transaction");
        if self.0 == "refuse" { Err(SqlError::new(SqlState::OBJECT_IN_USE, "refused")) } else { Ok(()) }
    }

    fn committed(self: Box<Self>, context: &SessionContext) {
        assert!(context.transaction().is_none());
        record(context, &format!("committed {}", self.0));
    }
}

#[test]
fn state_ends_with_its_transaction_or_its_session() {
    let server = Arc::new(Arc::into_inner(server()).unwrap().with_service(Recorder::default()));
    let mut session = connect(&server);
    for (statements, answer, events) in [
        ("CREATE TABLE t (a int)", "CREATE TABLE", ""),
        ("BEGIN; SELECT alluvium_release('a'); ROLLBACK", "t ROLLBACK", ""),
        ("SELECT alluvium_release('b'), alluvium_release('c')", "t|t SELECT 1", "session, transaction, committed bc"),
        ("INSERT INTO t VALUES (1); SELECT alluvium_release('refuse')", "55006", "session, transaction"),
        ("TABLE t", "SELECT 0", "session"),
    ] {
        assert_eq!(query(&mut session, statements), answer, "{statements}");
        assert_eq!(take_events(&server), events, "{statements}");
    }
    assert_eq!(query(&mut connect(&server), "INSERT INTO t VALUES (1)"), "INSERT 0 1");
    assert_eq!(take_events(&server), "", "a session that has not used the service calls no hook");
    session.close();
    drop(session);
    assert_eq!(take_events(&server), "close");
}

#[test]
fn a_request_without_its_service_is_refused() {
    assert_eq!(query(&mut connect(&server()), "SELECT * FROM pg_control_system()"), "0A000");
}
