//! A client that makes transfers at all isolation levels. Some have DDL, and some also write a temporary table.

use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_directory::record::MAIN_NAME;

use super::Run;
use super::faults::{DDL_MARK, TRANSFER_MARK};
use super::ledger::{ACCOUNTS, Ddl, Outcome, Transfer};
use super::network::{Session, is_conflict, number};

/// The time after which a client gives up a transaction block, and looks for another primary.
const PATIENCE: Duration = Duration::from_millis(900);

/// Runs one session after another, until the seed ends.
pub fn write(run: &Run) {
    loop {
        run.sleep(run.between(10, 100));
        let _writing = run.writing.read();
        if let Some(session) = run.primary(MAIN_NAME).and_then(|port| Session::open(run, port, &[]).ok()) {
            // The error has been checked, and only ends the session.
            _ = Writer::new(run, session).serve();
        }
    }
}

/// One session of a writer.
struct Writer<'a> {
    run: &'a Run,
    session: Session,
    /// The rows that the session's temporary table must have, if it has one.
    scratch: Option<Vec<usize>>,
}

impl<'a> Writer<'a> {
    fn new(run: &'a Run, session: Session) -> Self {
        Writer { run, session, scratch: None }
    }

    fn serve(&mut self) -> Result<()> {
        if self.run.percent(35) {
            // This fails if the table of an earlier session is still there.
            self.session.query("CREATE TEMPORARY TABLE scratch (transfer int PRIMARY KEY)")?;
            self.scratch = Some(Vec::new());
        }
        // The attempt fails as soon as an audit waits for the lock.
        while self.run.writing.try_read().is_some() {
            match self.transfer() {
                Err(error) if is_conflict(&error) => _ = self.session.query("ROLLBACK")?,
                outcome => outcome?,
            }
            self.check_scratch()?;
            // Writers wake at common times, so that even a few transactions meet each other.
            let period_ms = self.run.one_of(&[1, 200, 400, 400]);
            self.run.sleep(period_ms - self.run.sim.now() % period_ms);
        }
        Ok(())
    }

    fn check_scratch(&mut self) -> Result<()> {
        let Some(expected) = &self.scratch else { return Ok(()) };
        let rows = self.session.query("SELECT transfer FROM scratch ORDER BY 1")?;
        let found: Vec<_> = rows.iter().map(|row| number(row, 0) as usize).collect();
        assert_eq!(&found, expected, "a temporary table disagrees with the commits of its session");
        self.run.events().temporary_tables += 1;
        Ok(())
    }

    /// Makes one transfer, and records its outcome.
    fn transfer(&mut self) -> Result<()> {
        let number = self.draw();
        let outcome = self.execute(number);
        let mut ledger = self.run.ledger.lock();
        let transfer = ledger.transfers[number];
        match &outcome {
            Ok(true) => {
                ledger.resolve(number, true);
                ledger.events.acknowledged += 1;
                ledger.events.ddl_acknowledged += u64::from(transfer.ddl.is_some());
                self.scratch.iter_mut().for_each(|rows| rows.push(number));
            }
            // Only a lost connection and 08007 leave a commit in doubt. Every other error promises a rollback.
            Err(error) if transfer.outcome == Outcome::Unknown && matches!(error.code(), "08006" | "08007") => {}
            Ok(false) | Err(_) => {
                ledger.resolve(number, false);
                ledger.events.refused += 1;
            }
        }
        outcome.map(drop)
    }

    /// Adds a random transfer to the ledger, and returns its number.
    fn draw(&self) -> usize {
        let run = self.run;
        let branch = self.session.port.branch;
        let mut ledger = run.ledger.lock();
        let committed = ledger.timeline(branch).committed.clone();
        let is_table = |number: &usize| ledger.transfers[*number].ddl == Some(Ddl::CreateTable);
        let table = ledger.objects_after(&committed).into_iter().find(is_table);
        let choices =
            [table.map_or(Ddl::CreateTable, Ddl::DropTable), Ddl::CreateTable, Ddl::CreateIndex, Ddl::AddColumn];
        let is_awaited = run.aim.lock().as_ref().is_some_and(|aim| aim.mark == DDL_MARK);
        let ddl = (is_awaited || run.percent(5)).then(|| run.one_of(&choices));
        let payer = run.between(0, ACCOUNTS as u64 - 1) as usize;
        let payee = (payer + run.between(1, ACCOUNTS as u64 - 1) as usize) % ACCOUNTS;
        let amount = run.between(1, 1_000).cast_signed();
        ledger.transfers.push(Transfer { branch, payer, payee, amount, ddl, outcome: Outcome::Open });
        ledger.transfers.len() - 1
    }

    fn statements(&self, number: usize) -> Vec<String> {
        let Transfer { payer, payee, amount, ddl, .. } = self.run.ledger.lock().transfers[number];
        let mut statements = Vec::from_iter(ddl.map(|ddl| match ddl {
            Ddl::CreateTable => format!("CREATE TABLE made_{number} AS SELECT {number} AS transfer"),
            Ddl::CreateIndex => format!("CREATE INDEX made_{number} ON transfer (ticket)"),
            Ddl::AddColumn => format!("ALTER TABLE widening ADD made_{number} int DEFAULT {number}"),
            Ddl::DropTable(made) => format!("DROP TABLE IF EXISTS made_{made}"),
        }));
        let mark = if ddl.is_some() { DDL_MARK } else { TRANSFER_MARK };
        statements.push(format!("INSERT INTO transfer (id, mark) VALUES ({number}, '{mark}') RETURNING ticket"));
        for (id, change) in [(payer, -amount), (payee, amount)] {
            statements.push(format!(
                "UPDATE account SET balance = balance + {change}, version = version + 1 WHERE id = {id}"
            ));
        }
        if self.scratch.is_some() {
            statements.push(format!("INSERT INTO scratch VALUES ({number})"));
        }
        statements
    }

    /// Runs the statements of a transfer. The result is false if the client has rolled it back.
    fn execute(&mut self, number: usize) -> Result<bool> {
        let statements = self.statements(number);
        let committing = if self.run.percent(40) {
            // The client must not give up an implicit transaction, which could then begin and commit during an audit.
            self.session.client.set_timeout(None);
            statements.join("; ")
        } else {
            self.session.client.set_timeout(Some(PATIENCE));
            let level = self.run.one_of(&["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]);
            self.send(&format!("BEGIN ISOLATION LEVEL {level}"))?;
            statements.iter().try_for_each(|statement| self.send(statement))?;
            if self.run.percent(10) {
                return self.send("ROLLBACK").map(|()| false);
            }
            "COMMIT".to_owned()
        };
        self.run.ledger.lock().transfers[number].outcome = Outcome::Unknown;
        self.send(&committing).map(|()| true)
    }

    /// Runs statements whose only rows are values of the sequence.
    fn send(&mut self, sql: &str) -> Result<()> {
        for row in self.session.query(sql)? {
            self.run.ledger.lock().note_ticket(self.session.port.branch, number(&row, 0));
        }
        Ok(())
    }
}
