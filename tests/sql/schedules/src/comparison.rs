//! Runs one schedule on both servers in lockstep, until it ends or they differ.

use std::collections::BTreeSet;

use futures::future::try_join;
use tokio_postgres::error::SqlState;

use crate::difference::Difference;
use crate::known;
use crate::schedule::{OBSERVER, ROLLBACK_TO, SESSION_NAMES, Schedule, Step, UNLOCK_ALL};
use crate::script::Script;
use crate::server::{Outcome, Outcomes, Server, ServerError, Waits};

/// The reason why a comparison ended.
pub(crate) enum Ending {
    /// Every step that could run has had the same outcomes.
    Complete,
    /// Both servers have found a deadlock.
    Deadlock,
    /// A step has woken one of several waiters, which then run in an undetermined order.
    Race,
    /// The servers differ as the entry of [`known::KNOWN`] with this index says.
    Known(usize),
    Different(Box<Difference>),
}

/// The result of one comparison.
pub(crate) struct Run {
    pub(crate) ending: Ending,
    /// The number of statements that were sent to each server.
    pub(crate) statements: usize,
    /// The number of statements that waited on both servers.
    pub(crate) waits: usize,
    pub(crate) script: Script,
}

/// The sessions of one job on both servers.
pub(crate) struct Servers {
    pub(crate) reference: Server,
    pub(crate) candidate: Server,
}

/// The transaction status of a session.
#[derive(Clone, Copy, PartialEq)]
enum Status {
    Idle,
    InBlock,
    InFailedBlock,
}

/// The steps of a schedule that remain, and those that have run.
struct Progress {
    remaining: Vec<Step>,
    history: Vec<Step>,
    statuses: [Status; SESSION_NAMES.len()],
}

impl Progress {
    /// The first step of a session that does not wait. Statements that a failed transaction would refuse are left out.
    fn next_step(&mut self, waits: &Waits) -> Option<Step> {
        loop {
            let position = self.remaining.iter().position(|step| !waits.contains(step.session))?;
            let step = self.remaining.remove(position);
            let status = &mut self.statuses[step.session];
            *status = match *status {
                _ if step.ends_block() => Status::Idle,
                Status::InFailedBlock if step.statement == ROLLBACK_TO => Status::InBlock,
                Status::InFailedBlock => continue,
                _ if step.begins_block() => Status::InBlock,
                unchanged => unchanged,
            };
            self.history.push(step.clone());
            return Some(step);
        }
    }

    fn note_errors(&mut self, outcomes: &Outcomes) {
        for (session, outcome) in outcomes {
            if matches!(outcome, Outcome::Error { .. }) && self.statuses[*session] == Status::InBlock {
                self.statuses[*session] = Status::InFailedBlock;
            }
        }
    }
}

/// A session that has been told of a deadlock.
fn victim(outcomes: &Outcomes) -> Option<usize> {
    let mut victims = outcomes.iter().filter(|(_, outcome)| outcome.is_error(&SqlState::T_R_DEADLOCK_DETECTED));
    victims.next().map(|(session, _)| *session)
}

/// Whether several sessions waited for the session of a step, and the step has woken at least one of them.
fn is_race(step: &Step, before: &Waits, after: &Waits) -> bool {
    let waiters = before.behind(step.session);
    waiters.len() > 1 && waiters.iter().any(|waiter| before.0.get(waiter) != after.0.get(waiter))
}

impl Servers {
    pub(crate) async fn compare(&mut self, schedule: &Schedule) -> Result<Run, ServerError> {
        try_join(self.reference.prepare(schedule), self.candidate.prepare(schedule)).await?;
        let statuses = SESSION_NAMES.map(|_| Status::Idle);
        let mut progress = Progress { remaining: schedule.steps.clone(), history: Vec::new(), statuses };
        let mut run = Run { ending: Ending::Complete, statements: 0, waits: 0, script: Script::default() };
        while let Some(step) = progress.next_step(self.reference.waits()) {
            let waits_before = self.reference.waits().clone();
            let (expected, found) = try_join(self.reference.run(&step), self.candidate.run(&step)).await?;
            run.statements += 1;
            run.script.record(&step, &expected);
            if victim(&expected).is_some() && victim(&found).is_some() {
                return Ok(Run { ending: Ending::Deadlock, ..run });
            }
            // A deadlock that the step's own statement has entered is no race, although its victim wakes the others.
            // A race decides only among the waiters, so the step itself must still have the same outcome.
            if victim(&expected) != Some(step.session)
                && expected[&step.session].text() == found[&step.session].text()
                && is_race(&step, &waits_before, self.reference.waits())
            {
                return Ok(Run { ending: Ending::Race, ..run });
            }
            // A step's own outcome comes first, because it can be the cause of the others.
            let mut sessions = [step.session].into_iter().chain(expected.keys().copied());
            let differing = sessions.find(|session| expected[session].text() != found[session].text());
            if let Some(session) = victim(&found).or(victim(&expected)).or(differing) {
                let latest = progress.history.iter().rfind(|step| step.session == session);
                let mut difference = Difference {
                    step: latest.expect("a session with an outcome has run a step").clone(),
                    expected: expected[&session].clone(),
                    found: found[&session].clone(),
                    awaited_lock_type: self.reference.awaited_lock_type(session).await?,
                    queued_rows: self.reference.queued_rows().await?,
                    deadlocks_later: false,
                    history: progress.history,
                };
                run.script.mark(&difference);
                difference.deadlocks_later = self.roll_back_reference(&difference, &mut run.script).await?;
                run.ending = known::find(&difference).map_or(Ending::Different(Box::new(difference)), Ending::Known);
                return Ok(run);
            }
            run.waits += usize::from(matches!(expected[&step.session], Outcome::Waits));
            progress.note_errors(&expected);
        }
        Ok(run)
    }

    /// Ends the transactions on the reference, so that the script is complete. Returns [`Difference::deadlocks_later`].
    async fn roll_back_reference(&mut self, difference: &Difference, script: &mut Script) -> Result<bool, ServerError> {
        let mut open: BTreeSet<usize> = difference.history.iter().map(|step| step.session).collect();
        open.remove(&OBSERVER);
        let has_advisory_locks = difference.history.iter().any(Step::takes_session_lock);
        let statement = if has_advisory_locks { format!("ROLLBACK; {UNLOCK_ALL}") } else { "ROLLBACK".to_owned() };
        let watched = [difference.step.session, difference.history.last().expect("a step has run").session];
        let mut are_waiting = true;
        let mut deadlocks_later = false;
        while let Some(session) = open.iter().copied().find(|session| !self.reference.waits().contains(*session)) {
            are_waiting &= watched.iter().all(|session| self.reference.waits().contains(*session));
            open.remove(&session);
            let step = Step { session, statement: statement.clone() };
            let outcomes = self.reference.run(&step).await?;
            script.record(&step, &outcomes);
            deadlocks_later |= are_waiting && victim(&outcomes).is_some();
        }
        Ok(deadlocks_later)
    }
}
