//! [`Rehearsal`]: a run of a statement that takes no strong lock and is undone, to learn its work and its locks.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{StatementMode, TableLockMode};
use alluvium_catalog::{Catalog, Oid};

use super::obstacles::NEW_SEQUENCE;
use super::plan::Plan;
use super::premises::Premises;
use super::submit::{Requests, Stage};
use crate::transaction::DdlTransaction;

/// The actions of a statement. They may be run several times.
pub(crate) type Actions<'a> = &'a dyn Fn(&mut DdlTransaction<'_>) -> Result<()>;

/// The findings of a rehearsal.
pub(super) struct Rehearsal {
    pub plan: Plan,
    pub premises: Premises,
    /// The catalog after the statement. The trees that the statement has created no longer exist.
    pub catalog: Arc<Catalog>,
    /// The locks of the statement on existing relations.
    pub locks: Vec<(Oid, TableLockMode)>,
    /// The types, functions and other objects that the statement has locked.
    pub used: Vec<Oid>,
    /// A sentence that says why the work stops other sessions.
    pub obstacle: Option<String>,
}

impl Rehearsal {
    /// Returns the locks that stop writers.
    pub fn strong_locks(&self) -> Vec<(Oid, TableLockMode)> {
        self.locks.iter().copied().filter(|(_, mode)| *mode >= TableLockMode::Share).collect()
    }
}

impl DdlTransaction<'_> {
    /// Rehearses a statement with locks no stronger than `strongest`. An error is that of the statement. Returns `None`, and notes
    /// the obstacle, if the statement cannot be rehearsed.
    pub(super) fn rehearse(&mut self, actions: Actions<'_>, strongest: TableLockMode) -> Result<Option<Rehearsal>> {
        let mut rehearsal = None;
        self.keep_if(|outer| {
            let requests = Requests { stage: Stage::Rehearsal(strongest), ..Requests::default() };
            let fresh = DdlTransaction::new(outer.context, outer.step)?;
            let mut work = DdlTransaction { source: outer.source, requests, ..fresh };
            let outcome = actions(&mut work);
            // An action has met something that cannot be undone. Its error is only the means of ending the run.
            if work.requests.is_abandoned.get() {
                outer.requests.obstacle = work.requests.obstacle;
                return Ok(false);
            }
            outcome?;
            let plan = work.take_online_plan(&outer.catalog)?;
            let premises = Premises::of(&plan, &work)?;
            let reason = |name| format!("Function {name} may give another result in the session of a writer.");
            let obstacle = work.obstacle(&plan).or(premises.session_function.as_ref().map(reason));
            let locks = Vec::from_iter(work.requests.locks.take());
            rehearsal = Some(Rehearsal { plan, premises, catalog: work.catalog, locks, used: Vec::new(), obstacle });
            Ok(false)
        })?;
        let Some(mut rehearsal) = rehearsal else { return Ok(None) };
        let others = rehearsal.locks.extract_if(.., |(oid, _)| self.catalog.relation_by_oid(*oid).is_none());
        // The OIDs of the statement's own new relations have been given back, and may soon be those of another session.
        rehearsal.used =
            others.map(|(oid, _)| oid).filter(|oid| rehearsal.catalog.relation_by_oid(*oid).is_none()).collect();
        // A statement without a lock against writers, such as VALIDATE CONSTRAINT, is not blocking.
        if rehearsal.plan.passes.is_empty() || rehearsal.strong_locks().is_empty() {
            rehearsal.obstacle = None;
        }
        if !rehearsal.plan.passes.is_empty() {
            // A lock from an earlier statement of the transaction may stop other sessions, however this statement runs.
            rehearsal.obstacle = self.earlier_lock()?.or(rehearsal.obstacle);
        }
        Ok(Some(rehearsal))
    }

    /// Takes the submitted work in the form in which it can run online. `before` is the catalog with which the statement began.
    pub(super) fn take_online_plan(&self, before: &Catalog) -> Result<Plan> {
        let mut plan = self.requests.take_plan(&self.catalog)?;
        plan.add_referenced(&self.catalog);
        let committed = self.committed_catalog()?;
        let manager = self.context.manager;
        let is_new = |oid: &Oid| before.sequence(*oid).is_none() && committed.sequence(*oid).is_none();
        for pass in plan.passes.iter_mut().filter(|pass| !self.is_temporary(pass.target.schema)) {
            for computed in &mut pass.computed {
                let default = pass.target.columns[computed.column].default.as_ref();
                if let Some(sequence) = computed.sequence.filter(is_new).and_then(|oid| self.catalog.sequence(oid)) {
                    let position =
                        manager.sequences().position(&**manager.store(), self.catalog.counters(), sequence)?;
                    computed.counter = Some((Arc::clone(sequence), position));
                } else if default.is_some_and(|default| self.sequences_in(default).any(|oid| is_new(&oid))) {
                    // The default calls a sequence that the transactions of the passes cannot see.
                    self.requests.obstacle.replace(Some(NEW_SEQUENCE.to_owned()));
                }
            }
        }
        Ok(plan)
    }

    /// Calls `run`, and undoes its writes, locks and notices if it returns false. The statement must have written nothing
    /// before. After an error, the whole statement is undone.
    pub(super) fn keep_if(&mut self, run: impl FnOnce(&mut Self) -> Result<bool>) -> Result<bool> {
        let context = self.context;
        self.end_step();
        let mark = context.changes.lock().mark();
        let notices = context.notices.lock().len();
        let savepoint = context.transaction.savepoint();
        self.next_step(StatementMode::Write)?;
        let is_kept = run(self)?;
        if !is_kept {
            drop(self.step.take());
            context.transaction.rollback_to(savepoint);
            context.changes.lock().rollback_to(mark);
            context.notices.lock().truncate(notices);
            self.outcome = Default::default();
            self.journal.iter().for_each(|journal| journal.borrow_mut().clear());
        }
        self.end_step();
        context.transaction.release(savepoint);
        self.next_step(StatementMode::Write)?;
        self.refresh().map(|()| is_kept)
    }
}
