//! Sessions that a gateway carries through failovers, broken connections and parking.
//!
//! ```text
//!   tellers ──► Sessions::carry ──► dialer: routes, cuts ──► primary and standby of `main` ──► log nodes
//! ```
//!
//! The nodes and their faults are those of the parent module. The [`dialer`] also breaks connections while the primary lives.
//! The checks are in [`teller`].

#[path = "../../../../../harness/conversation.rs"]
mod conversation;
mod dialer;
#[path = "../../../../../harness/teller.rs"]
mod teller;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use alluvium_directory::record::MAIN_NAME;
use alluvium_gateway::{Limits, Sessions};
use alluvium_protocol::gateway::Client;
use alluvium_wire::gateway::GatewayConfig;
use bytes::BytesMut;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use self::conversation::Conversation;
use self::dialer::SimDialer;
use self::teller::{Book, FORMS, LABEL_MARK, SCHEMA, Teller, audit};
use super::events::GatewayEvents;
use super::network::{BUFFER_BYTES, Socket};
use super::{Run, faults, operator, run_seed};
use crate::threads::{block_on, spawn_plain};

const TOKEN: &str = "the token of the gateway";
const TELLERS: usize = 3;

/// The gateway of a seed, and the state that its clients share.
struct Gateway {
    run: Arc<Run>,
    sessions: Arc<Sessions>,
    /// The chance that a connection breaks within one transmission, in percent.
    cut_percent: AtomicU64,
    is_ending: AtomicBool,
    events: Mutex<GatewayEvents>,
}

/// Runs one seed on this thread, which must be the only use of its process. It panics when a check fails.
pub fn run_gateway(seed: u64) -> GatewayEvents {
    let config = GatewayConfig {
        accepts_token: Arc::new(|token| token == TOKEN.as_bytes()),
        keys: Arc::new(|| vec!["the key of the computes".into()]),
        park_after: Duration::from_millis([0, 40, 60_000][(seed % 3) as usize]),
    };
    let (events, of_nodes) = run_seed(seed, Some(config), operate);
    GatewayEvents {
        trace: of_nodes.trace,
        crashes: of_nodes.crashes,
        stalls: of_nodes.pauses + of_nodes.partitions,
        handovers: of_nodes.switchovers + of_nodes.stops,
        promotions: of_nodes.promotions,
        ..events
    }
}

fn operate(run: &Arc<Run>) -> GatewayEvents {
    operator::start_primary_instance(run);
    let limits = Limits { hold_timeout: Duration::from_secs(30), state_bytes: 1 << 20 };
    let gateway = Arc::new(Gateway {
        run: run.clone(),
        sessions: Sessions::new(Arc::new(|| TOKEN.into()), limits),
        cut_percent: AtomicU64::new(0),
        is_ending: AtomicBool::new(false),
        events: Mutex::default(),
    });
    tokio::spawn(dialer::keep_link(gateway.clone()));
    // This session is idle during all faults.
    let mut auditor = gateway.connect();
    auditor.text(SCHEMA);
    let tellers: Vec<_> = (0..TELLERS).map(|number| gateway.start_teller(number)).collect();
    for _ in 0..run.between(2, 3) {
        gateway.cut_percent.store(run.one_of(&[0, 3, 10]), Ordering::Relaxed);
        let primary = run.wait_for("a primary", || run.primary(MAIN_NAME)).process;
        run.sleep(run.between(0, 300));
        faults::await_commit(run, primary.id, LABEL_MARK);
        run.sleep(run.between(0, 4 * run.sim.with(|world| world.options.delay_ms.1)));
        gateway.events.lock().parked += gateway.sessions.census().parked as u64;
        faults::strike(run, &primary, true);
    }
    gateway.cut_percent.store(0, Ordering::Relaxed);
    gateway.is_ending.store(true, Ordering::Relaxed);
    let books: Vec<Book> = tellers.into_iter().map(|book| block_on(book).expect("a panic ends the seed")).collect();
    audit(&mut auditor, &books);
    drop(auditor);
    run.wait_for("the gateway to forget its sessions", || {
        let census = gateway.sessions.census();
        (census.attached + census.parked + census.waiting + census.state_bytes == 0).then_some(())
    });
    let mut events = gateway.events.lock().clone();
    for book in books {
        events.rows += book.rows.len() as u64;
        events.transfers += book.transfers;
        events.failed_blocks += book.failed_blocks;
        events.failed_requests += book.failed_requests;
    }
    events
}

impl Gateway {
    /// Logs in through the gateway. The connection between a client and the gateway has no faults.
    fn connect(self: &Arc<Self>) -> Conversation<Socket> {
        let (client_end, gateway_end) = tokio::io::duplex(BUFFER_BYTES);
        let client = Client {
            address: ([127, 0, 0, 1], 1).into(),
            reached: "127.0.0.1:5432".to_owned(),
            encryption: None,
            binding: None,
            may_be_trusted: true,
            is_web: false,
            branch: MAIN_NAME.to_owned(),
            is_reader: false,
            startup: b"\0\x03\0\0user\0postgres\0database\0postgres\0\0".to_vec(),
        };
        let sessions = self.sessions.clone();
        let dialer = SimDialer(self.clone());
        tokio::spawn(async move { sessions.carry(gateway_end, BytesMut::new(), client, &dialer, None).await });
        Conversation::begin(Socket::new(client_end))
    }

    fn start_teller(self: &Arc<Self>, number: usize) -> oneshot::Receiver<Book> {
        let mut teller = Teller::new(self.connect(), number);
        let (end, book) = oneshot::channel();
        let gateway = self.clone();
        let work = move || {
            let run = &gateway.run;
            while !gateway.is_ending.load(Ordering::Relaxed) {
                teller.step(run.between(0, FORMS));
                // Some pauses end just when the compute parks the session.
                run.sleep(run.one_of(&[0, 0, 35, 150]) + run.between(0, 6));
            }
            teller.check_state();
            end.send(teller.book).expect("the operator waits for each book");
        };
        spawn_plain(&self.run.clients, "teller", Box::new(work));
        book
    }
}
