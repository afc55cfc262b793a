//! The roster across the servers of one store, with a gateway that answers only as each test says.

use std::sync::Arc;

use alluvium_base::interrupt::Interrupt;
use alluvium_monitoring::roster::{
    CLOSED_TICKS, MAX_ENTRIES, MAX_GATEWAYS, MAX_UNACKNOWLEDGED, Order, SILENT_TICKS, Summary, Ticket,
};

use super::super::server;
use crate::{ConnectionRequest, Resumption, Server};

const GATEWAY: u64 = 7;

/// A parked session, as its gateway keeps it.
struct Parked {
    ticket: Ticket,
    summary: Summary,
    entries: Vec<(Vec<u8>, Vec<u8>)>,
}

fn request(ticket: Ticket) -> ConnectionRequest {
    let process = Some(ticket.number as u32 * 2);
    ConnectionRequest {
        user: "postgres".into(),
        database: "postgres".into(),
        process,
        ticket: Some(ticket),
        ..Default::default()
    }
}

impl Parked {
    fn new(server: &Arc<Server>, number: u64) -> Parked {
        let ticket = server.enroll(GATEWAY, number, 1000 * number).unwrap();
        let mut session = server.connect(request(ticket)).unwrap();
        let entries = session.export_changes().entries.into_iter().map(|(key, value)| (key, value.unwrap())).collect();
        let summary = Summary::of(&session.context().activity);
        session.close();
        Parked { ticket, summary, entries }
    }

    /// Resumes and parks the session, and returns the SQLSTATE of a failure.
    fn resume(&self, server: &Arc<Server>) -> Result<(), String> {
        let resumption = Resumption { process: self.summary.process, entries: self.entries.clone(), is_listed: true };
        let resumed = server.resume(request(self.ticket), resumption);
        resumed.map(|mut session| session.close()).map_err(|error| error.code().to_owned())
    }

    fn supply(&self, server: &Server) {
        server.activity.supply(self.ticket, self.summary.clone(), 0);
    }
}

fn primary() -> Arc<Server> {
    let server = server();
    server.serve_gateways();
    server
}

/// Returns a server that has only the store of an earlier one.
fn successor(earlier: &Server) -> Arc<Server> {
    let server = Server::open(earlier.store.clone(), std::env::temp_dir(), earlier.clock.clone()).unwrap();
    server.serve_gateways();
    server.synchronize_roster().unwrap();
    Arc::new(server)
}

fn ended() -> Result<(), String> {
    Err("57P01".to_owned())
}

fn tick(server: &Server, ticks: u32) -> u64 {
    (0..ticks).map(|_| server.activity.roster().tick()).sum()
}

#[test]
fn a_termination_that_no_gateway_has_heard_binds_the_next_primaries() {
    let first = primary();
    let [terminated, other] = [1, 2].map(|number| Parked::new(&first, number));
    let found = first.activity.find(terminated.summary.process).unwrap();
    assert!(first.terminate(&[found], &Interrupt::default()).unwrap());
    assert_eq!(terminated.resume(&first), ended());

    let second = successor(&successor(&first));
    terminated.supply(&second);
    assert_eq!((terminated.resume(&second), other.resume(&second)), (ended(), Ok(())));
    let mut roster = second.activity.roster();
    assert!(roster.link(GATEWAY, 1, Arc::new(|| ())));
    let orders: Vec<_> = std::iter::from_fn(|| roster.next_order(GATEWAY, 1)).collect();
    assert_eq!(orders, [Order::End(1), Order::Watch(2)]);
}

#[test]
fn only_a_session_that_was_supplied_in_time_resumes() {
    let first = primary();
    let [supplied, late] = [1, 2].map(|number| Parked::new(&first, number));
    let second = successor(&first);
    supplied.supply(&second);
    assert!(second.activity.roster().is_awaiting());
    second.activity.roster().complete(GATEWAY);
    late.supply(&second);
    assert_eq!(second.activity.with_parked().len(), 1);
    assert_eq!((supplied.resume(&second), late.resume(&second)), (Ok(()), ended()));
}

#[test]
fn a_silent_gateway_loses_its_tenure_for_good() {
    let first = primary();
    let parked = Parked::new(&first, 1);
    assert_eq!(tick(&first, SILENT_TICKS - 1), 0);
    first.activity.roster().hear(GATEWAY);
    assert_eq!(tick(&first, SILENT_TICKS - 1), 0);
    assert_eq!((tick(&first, 1), first.activity.with_parked().len()), (1, 0));
    let later = Parked::new(&first, 2);
    let second = successor(&first);
    parked.supply(&second);
    assert_eq!((parked.resume(&second), later.resume(&second)), (ended(), Ok(())));
}

#[test]
fn a_demand_gives_a_silent_gateway_up_even_if_its_caller_is_interrupted() {
    let first = primary();
    let parked = Parked::new(&first, 1);
    let second = successor(&first);
    let interrupt = Interrupt::default();
    interrupt.raise(alluvium_base::interrupt::InterruptReason::StatementTimeout);
    assert_eq!(second.await_gateways(&interrupt).unwrap_err().code(), "57014");
    assert_eq!(tick(&second, alluvium_monitoring::roster::DEMAND_TICKS - 1), 0);
    assert!(second.activity.roster().is_in_demand());
    assert_eq!(tick(&second, 1), 1);
    second.await_gateways(&Interrupt::default()).unwrap();
    assert!(!second.activity.roster().is_in_demand());
    assert_eq!(parked.resume(&second), ended());
}

#[test]
fn the_record_of_another_branch_or_a_damaged_one_has_no_tenures() {
    let server = primary();
    server.synchronize_roster().unwrap();
    server.activity.roster().enroll(GATEWAY, 2);
    let (record, _) = server.activity.roster().changed_record("5").unwrap();
    assert_eq!(record, b"5\0\x07\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0");
    let awaits = |branch: &str, record: &[u8]| {
        let mut roster = alluvium_monitoring::roster::Roster::default();
        roster.open(false);
        roster.read_record(branch, record);
        roster.is_awaiting()
    };
    assert!(awaits("5", &record) && !awaits("6", &record) && !awaits("", &record));
    assert!((0..record.len()).all(|length| !awaits("5", &record[..length])));
}

#[test]
fn the_roster_is_bounded() {
    let first = primary();
    let parked = Parked::new(&first, 1);
    let second = successor(&first);
    for number in 1..=MAX_ENTRIES as u32 + 10 {
        let summary = Summary { process: number, ..Summary::default() };
        second.activity.supply(Ticket { number: number.into(), ..parked.ticket }, summary, 0);
    }
    let sessions = second.activity.with_parked();
    assert_eq!(sessions.len(), MAX_ENTRIES);
    assert_eq!(second.enroll(GATEWAY, 0, 0).unwrap_err().code(), "53300");

    assert!(second.terminate(&sessions[..MAX_UNACKNOWLEDGED], &Interrupt::default()).unwrap());
    assert_eq!(tick(&second, CLOSED_TICKS), 0);
    second.activity.terminate(&sessions[MAX_UNACKNOWLEDGED]);
    assert_eq!(tick(&second, 1), 1);

    (0..MAX_GATEWAYS as u64).for_each(|gateway| second.activity.roster().enroll(gateway, 0));
    assert_eq!(second.enroll(u64::MAX, 1, 0).unwrap_err().code(), "53300");
    assert!(successor(&second).enroll(u64::MAX, 1, 0).is_ok(), "an awaited gateway makes room");
}
