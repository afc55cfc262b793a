//! Clients that check snapshots of any node, also of a primary that has been replaced.

use alluvium_base::error::Result;
use alluvium_directory::record::MAIN_NAME;

use super::ledger::{Account, Snapshot, Transfers};
use super::network::{Session, number};
use super::{Run, SUBSCRIBER};
use crate::world::MAIN;

/// Reads all accounts and transfers in one snapshot. Time passes between the two tables, so that commits fall there.
pub fn read_snapshot(session: &mut Session) -> Result<Snapshot> {
    let rows =
        session.query("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT balance, version FROM account ORDER BY id")?;
    let accounts = rows.iter().map(|row| Account { balance: number(row, 0), version: number(row, 1) }).collect();
    let mut transfers = Transfers::new();
    for row in session.query("SELECT id FROM transfer; COMMIT")? {
        let id = number(&row, 0);
        assert!(transfers.insert(id as usize), "node {} has transfer {id} twice", session.port.process.id);
    }
    Ok(Snapshot { accounts, transfers })
}

/// Runs sessions on random nodes of a branch, until the seed ends.
fn visit(run: &Run, branch_name: &str, mut serve: impl FnMut(Session) -> Result<()>) {
    loop {
        run.sleep(run.between(10, 200));
        let ports = run.ports(branch_name);
        if !ports.is_empty() {
            // The error has been checked, and only ends the session.
            _ = Session::open(run, run.one_of(&ports), &[]).and_then(&mut serve);
        }
    }
}

/// Waits until shortly after a time at which writers wake.
fn rest(run: &Run) {
    run.sleep(400 - run.sim.now() % 400 + run.between(0, 30));
}

/// Checks snapshots of `main`. A primary must show every acknowledged commit, and a replica all that it has shown before.
pub fn read_main(run: &Run) {
    let newest_epoch = || run.primary(MAIN_NAME).and_then(|port| port.epoch);
    visit(run, MAIN_NAME, |mut session| {
        let branch = session.port.branch;
        let is_primary = session.port.epoch.is_some();
        let first_epoch = newest_epoch();
        let mut required = Transfers::new();
        for _ in 0..run.between(2, if is_primary { 6 } else { 16 }) {
            if is_primary {
                required.extend(&run.ledger.lock().timeline(branch).committed);
            }
            let snapshot = read_snapshot(&mut session)?;
            run.ledger.lock().check(branch, &snapshot, &required);
            required = snapshot.transfers;
            if is_primary {
                run.events().primary_snapshots += 1;
            } else {
                run.events().replica_snapshots += 1;
                run.events().outlived_primaries += u64::from(first_epoch.is_some() && newest_epoch() > first_epoch);
            }
            rest(run);
        }
        Ok(())
    });
}

/// Checks snapshots of the subscriber. It must never show a transfer of a restored publisher.
pub fn read_subscriber(run: &Run) {
    // The two tables may have been copied at different snapshots. They agree from the first transfer that began after both copies.
    let mut agree_from = usize::MAX;
    visit(run, SUBSCRIBER, |mut session| {
        let mut required = Transfers::new();
        loop {
            let snapshot = read_snapshot(&mut session)?;
            if let Some(&newest) = snapshot.transfers.last().filter(|_| !snapshot.accounts.is_empty()) {
                let mut ledger = run.ledger.lock();
                agree_from = agree_from.min(ledger.transfers.len());
                if newest >= agree_from {
                    ledger.check(MAIN, &snapshot, &required);
                    ledger.events.subscriber_snapshots += 1;
                }
            }
            required = snapshot.transfers;
            rest(run);
        }
    });
}
