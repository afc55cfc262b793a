//! [`Frames`]: the stack of routines, triggers and security-restricted operations that are running in a session.
//!
//! The top frame decides the current role (and with it `$user` in the search path), the restriction in force, the trigger depth and
//! the visible transition tables. None of these is stored anywhere else, so a rollback or a SET cannot change them.
//!
//! [`SessionContext::enter`] is the only way to push a frame, and the drop of its [`FrameGuard`] the only way to pop one. A frame
//! therefore ends on a return, an error and a panic alike, and its changes to settings and cursors are undone at that moment.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, DdlEvent, Oid, Trigger};
use alluvium_ddl::DdlEffects;
use alluvium_executor::events::TransitionTables;
use alluvium_settings::{SavedSetting, SettingRole, Settings};
use alluvium_types::functions::FunctionRows;
use alluvium_types::functions::system::information::TransitionTable;
use parking_lot::Mutex;

use super::SessionContext;
use crate::features::portals::HiddenPortals;

/// The role that a routine or a security-restricted operation runs as.
#[derive(Clone)]
pub struct FrameRole {
    pub role: SettingRole,
    pub name: Arc<str>,
}

impl FrameRole {
    /// The role with this OID, as a catalog has it.
    pub fn of(oid: Oid, catalog: &Catalog) -> Self {
        let name = catalog.role(oid).map_or("", |role| role.name.as_str());
        Self { role: SettingRole { oid, superuser: catalog.is_superuser(oid) }, name: Arc::from(name) }
    }
}

/// The kinds of code that run in a frame of the session's call stack.
pub enum FrameKind {
    /// A function or procedure, with its owner if it is SECURITY DEFINER.
    Routine(Option<FrameRole>),
    /// A trigger or a referential action.
    Trigger(RunningTrigger),
    /// A statement that applies a change of a subscription. The routines that it calls are ordinary ones.
    Apply,
    /// The event triggers of one event.
    EventTrigger(RunningEvent),
    /// The script of a stored extension.
    ExtensionScript {
        /// The extension that gets the new objects as members.
        extension: Oid,
        /// Whether the script runs as a superuser for another role.
        is_elevated: bool,
    },
    /// Maintenance by a role without the rights of the table's owner. Names do not find the session's temporary objects.
    Delegated,
    /// A statement under `alluvium.ddl_owner`. Its values were checked against their domains at the source, so it skips
    /// the constraints of any domain whose owner would gain privileges from running them. The routines and triggers
    /// that it calls run normally.
    Restore,
    /// Expressions of another role, run with that role's rights. Their changes to settings end with the frame.
    Restricted {
        /// The role that has defined the expressions.
        owner: FrameRole,
        /// Whether the expressions are forbidden to leave anything behind that runs later. The triggers of a
        /// referential action are not confined.
        is_confined: bool,
    },
}

/// The state that holds within a frame of the session's call stack. Each frame begins with a copy of its caller's.
#[derive(Clone, Default)]
struct FrameState {
    /// The current role, or `None` if the settings determine it.
    role: Option<FrameRole>,
    in_definer: bool,
    /// The value of `role` in the caller of the innermost SECURITY DEFINER routine.
    invoker: Option<Oid>,
    is_apply: bool,
    /// The stack position of the innermost security-restricted operation.
    restriction: Option<usize>,
    is_confined: bool,
    is_delegated: bool,
    is_restoring: bool,
    /// The extension whose script is running.
    extension: Option<Oid>,
    is_elevated: bool,
    trigger_depth: usize,
    /// The stack position of the trigger whose transition tables can be named.
    transition: Option<usize>,
    event: Option<RunningEvent>,
}

struct Frame {
    state: FrameState,
    trigger: Option<RunningTrigger>,
    /// The settings before a restricted operation first changed one.
    settings_before: Option<Box<Settings>>,
}

/// The stack of routines, triggers and security-restricted operations that are running in a session. The top frame
/// determines the current role and the restrictions in force.
#[derive(Default)]
pub(crate) struct Frames {
    stack: Mutex<Vec<Frame>>,
    /// Whether the top frame has a role. Statements outside such frames can find their role without taking a lock.
    has_role: AtomicBool,
}

impl Frames {
    fn read<T: Default>(&self, read: impl FnOnce(&FrameState) -> T) -> T {
        self.stack.lock().last().map(|frame| read(&frame.state)).unwrap_or_default()
    }

    /// Returns the role that overrides the role in the settings, if there is one.
    #[inline]
    pub fn role(&self) -> Option<FrameRole> {
        if self.has_role.load(Ordering::Relaxed) { self.read(|state| state.role.clone()) } else { None }
    }

    /// Whether a SECURITY DEFINER routine is running.
    pub fn in_definer(&self) -> bool {
        self.read(|state| state.in_definer)
    }

    /// Returns whether the top frame is a statement that applies a change of a subscription.
    pub fn is_apply(&self) -> bool {
        self.read(|state| state.is_apply)
    }

    /// Whether a security-restricted operation is running.
    pub fn is_restricted(&self) -> bool {
        self.read(|state| state.restriction.is_some())
    }

    /// Returns whether a running security-restricted operation must leave no state behind in the session.
    pub fn is_confined(&self) -> bool {
        self.has_role.load(Ordering::Relaxed) && self.read(|state| state.is_confined)
    }

    /// Returns whether maintenance is running for a role that lacks the privileges of the table's owner.
    pub fn is_delegated(&self) -> bool {
        self.has_role.load(Ordering::Relaxed) && self.read(|state| state.is_delegated)
    }

    /// Returns whether the running code is itself a statement under `alluvium.ddl_owner`.
    pub fn is_restoring(&self) -> bool {
        self.has_role.load(Ordering::Relaxed) && self.read(|state| state.is_restoring)
    }

    /// Returns the extension whose script is running.
    pub fn extension(&self) -> Option<Oid> {
        self.read(|state| state.extension)
    }

    /// Returns whether the script of a trusted extension is running as a superuser for another role.
    #[inline]
    pub fn is_elevated(&self) -> bool {
        self.has_role.load(Ordering::Relaxed) && self.read(|state| state.is_elevated)
    }

    /// The value of `pg_trigger_depth()`.
    pub fn trigger_depth(&self) -> usize {
        self.read(|state| state.trigger_depth)
    }

    /// Returns the innermost DDL event whose event triggers are running.
    pub fn event(&self) -> Option<RunningEvent> {
        self.read(|state| state.event.clone())
    }

    /// Calls `read` with the trigger whose transition tables statements can name now.
    pub fn with_transition<T>(&self, read: impl FnOnce(&RunningTrigger) -> T) -> Option<T> {
        let stack = self.stack.lock();
        stack[stack.last()?.state.transition?].trigger.as_ref().map(read)
    }

    /// Calls `read` with the running triggers, innermost first.
    pub fn with_triggers<T>(&self, read: impl FnOnce(&mut dyn Iterator<Item = &RunningTrigger>) -> T) -> T {
        read(&mut self.stack.lock().iter().rev().filter_map(|frame| frame.trigger.as_ref()))
    }

    /// The tables whose triggers are running.
    pub(crate) fn triggering_tables(&self) -> Vec<Oid> {
        self.with_triggers(|triggers| triggers.map(|running| running.table).collect())
    }

    /// The transition tables that statements can name now.
    pub(crate) fn transition_names(&self) -> Vec<(String, TransitionTable)> {
        self.with_transition(|running| running.names.clone()).unwrap_or_default()
    }

    /// The rows of a transition table, as the innermost call of its trigger has them.
    pub(crate) fn rows_of_transition(&self, trigger: Oid, new: bool) -> Result<FunctionRows> {
        let tables = self.with_triggers(|triggers| {
            let mut of_trigger = triggers.filter(|running| running.oid == trigger);
            of_trigger.next().and_then(|running| running.transition.clone())
        });
        let ended = || {
            SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "transition table is read after its trigger has ended",
            )
        };
        Ok(tables.ok_or_else(ended)?.rows(new))
    }
}

/// A guard that pops a frame off the session's call stack when it is dropped.
#[must_use = "the frame ends when the guard is dropped"]
pub struct FrameGuard<'a> {
    context: &'a SessionContext,
    /// The position of the frame in the stack.
    position: usize,
    changes_role: bool,
    changes_transition: bool,
    /// The settings that SET clauses have replaced.
    replaced: Vec<SavedSetting>,
    /// The caller's cursors, which are hidden during a security-restricted operation that must leave no state behind.
    portals: Option<HiddenPortals>,
}

impl FrameGuard<'_> {
    /// Registers a setting to be restored when the frame ends.
    pub(crate) fn restore_at_end(&mut self, setting: SavedSetting) {
        self.replaced.push(setting);
    }

    /// Invalidates the values derived from the previous state, when the frame is entered or left.
    fn cross_boundary(&self) {
        if self.changes_role {
            self.context.settings().note_change();
        }
        if self.changes_transition {
            self.context.forget_environment();
        }
    }
}

impl Drop for FrameGuard<'_> {
    fn drop(&mut self) {
        let context = self.context;
        let frames = &self.context.statement.frames;
        let ended = {
            let mut stack = frames.stack.lock();
            let ended = stack.drain(self.position..).next();
            frames.has_role.store(stack.last().is_some_and(|frame| frame.state.role.is_some()), Ordering::Relaxed);
            ended
        };
        if let Some(portals) = self.portals.take() {
            context.connection.portals.restore(portals);
        }
        let before = ended.and_then(|frame| frame.settings_before);
        if before.is_some() || !self.replaced.is_empty() {
            let mut settings = context.settings();
            self.replaced.drain(..).rev().for_each(|setting| settings.restore_saved(setting));
            before.into_iter().for_each(|before| settings.rollback_to(&before));
            drop(settings);
            context.settings_changed();
        }
        self.cross_boundary();
    }
}

impl SessionContext {
    /// The role that has called the innermost SECURITY DEFINER routine; outside one, the current role.
    pub(crate) fn invoker(&self) -> Oid {
        if !self.statement.frames.in_definer() {
            return self.role();
        }
        self.statement.frames.read(|state| state.invoker).unwrap_or_else(|| self.settings().typed().role.oid)
    }

    /// Pushes a frame onto the session's call stack. The frame lasts until the guard is dropped.
    pub fn enter(&self, kind: FrameKind) -> FrameGuard<'_> {
        let mut stack = self.statement.frames.stack.lock();
        let position = stack.len();
        let caller = stack.last();
        let mut state = caller.map(|frame| frame.state.clone()).unwrap_or_default();
        let outer_transition = state.transition;
        let mut trigger = None;
        let mut hides_cursors = false;
        state.is_apply = matches!(kind, FrameKind::Apply);
        state.is_restoring &= matches!(kind, FrameKind::Delegated | FrameKind::Restricted { .. });
        let role = match kind {
            FrameKind::Apply => None,
            FrameKind::Restore => {
                state.is_restoring = true;
                None
            }
            FrameKind::ExtensionScript { extension, is_elevated } => {
                state.extension = Some(extension);
                state.is_elevated = is_elevated;
                None
            }
            FrameKind::Delegated => {
                state.is_delegated = true;
                None
            }
            FrameKind::Routine(definer) => {
                state.in_definer |= definer.is_some();
                if definer.is_some() {
                    state.invoker = state.role.as_ref().map(|caller| caller.role.oid);
                }
                // Only the function of a trigger knows its transition tables, not the routines that it calls.
                state.transition = state.transition.filter(|trigger| trigger + 1 == position);
                definer
            }
            FrameKind::Trigger(running) => {
                state.trigger_depth += 1;
                state.transition = running.has_transition_tables().then_some(position);
                trigger = Some(running);
                None
            }
            FrameKind::EventTrigger(running) => {
                state.event = Some(running);
                None
            }
            FrameKind::Restricted { owner, is_confined } => {
                state.restriction = Some(position);
                state.is_confined |= is_confined;
                hides_cursors = is_confined;
                Some(owner)
            }
        };
        let changes_role = role.is_some();
        let changes_transition = state.transition != outer_transition;
        state.role = role.or(state.role);
        self.statement.frames.has_role.store(state.role.is_some(), Ordering::Relaxed);
        stack.push(Frame { state, trigger, settings_before: None });
        drop(stack);
        let portals = hides_cursors.then(|| self.connection.portals.hide());
        let guard =
            FrameGuard { context: self, position, changes_role, changes_transition, replaced: Vec::new(), portals };
        guard.cross_boundary();
        guard
    }

    /// Prepares a change of settings: a running restricted operation keeps a copy to return to.
    pub(crate) fn before_changing_settings(&self) {
        let mut stack = self.statement.frames.stack.lock();
        if let Some(restriction) = stack.last().and_then(|frame| frame.state.restriction) {
            stack[restriction].settings_before.get_or_insert_with(|| Box::new(self.settings().clone()));
        }
    }
}

/// A trigger that is running.
pub struct RunningTrigger {
    pub(crate) oid: Oid,
    pub(crate) table: Oid,
    /// The names of the trigger's transition tables.
    pub(crate) names: Vec<(String, TransitionTable)>,
    pub(crate) transition: Option<Arc<TransitionTables>>,
}

impl RunningTrigger {
    pub(crate) fn new(trigger: &Trigger, table: Oid, transition: Option<Arc<TransitionTables>>) -> Self {
        let names = [(false, &trigger.old_table), (true, &trigger.new_table)]
            .into_iter()
            .filter_map(|(new, name)| Some((name.clone()?, TransitionTable { trigger: trigger.oid, table, new })));
        Self { oid: trigger.oid, table, names: names.collect(), transition }
    }

    fn has_transition_tables(&self) -> bool {
        !self.names.is_empty()
    }
}

/// A DDL event whose event triggers are running.
#[derive(Clone)]
pub struct RunningEvent {
    pub(crate) event: DdlEvent,
    pub(crate) effects: Arc<DdlEffects>,
}
