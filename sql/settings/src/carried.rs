//! [`CarriedSetting`]: the settings of a session in a form with which another server, of any release, can continue the session.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::Oid;

use super::{Context, DEFINITIONS, Definition, Scope, Settings, Source, Values, definitions};

/// The part of one setting that belongs to the session. The server's options and the values of ALTER SYSTEM are not included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CarriedSetting {
    /// The name of the setting.
    pub name: String,
    /// The present value. If the session has not chosen it, it only tells what has been reported to the client.
    pub value: CarriedValue,
    /// Whether SET has assigned the present value.
    pub is_assigned: bool,
    /// The value that RESET restores, if it comes from the login.
    pub reset: Option<(Source, CarriedValue)>,
}

/// A value of a [`CarriedSetting`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CarriedValue {
    /// The text, in the setting's own unit.
    pub text: Arc<str>,
    /// The role that a value of `role` or `session_authorization` named when it was set.
    pub role: Option<Oid>,
}

/// Whether a session can choose a lasting value for a setting.
fn belongs_to_session(definition: &Definition) -> bool {
    matches!(definition.context, Context::User | Context::Superuser | Context::SuperuserBackend)
        && !definition.is_transaction_mode()
}

impl Settings {
    /// Returns a number that changes whenever the result of [`Settings::carried`] for a rollback may have changed.
    pub fn lasting_revision(&self) -> u64 {
        self.lasting_revision
    }

    /// Returns the settings as they will be after the running transaction has committed or rolled back.
    pub fn carried(&self, is_committed: bool) -> Vec<CarriedSetting> {
        let Self {
            current,
            after_transaction,
            custom_after_transaction,
            at_begin,
            reset,
            custom_reset,
            origins,
            roles,
            changed_reports: _,
            changes: _,
            lasting_revision: _,
        } = self;
        let Values { texts, assigned, custom, typed: _ } =
            at_begin.as_deref().filter(|_| !is_committed).unwrap_or(current);
        let positions: BTreeSet<usize> = reset.keys().chain(assigned.iter()).copied().collect();
        let mut carried = Vec::new();
        for position in positions {
            let definition = &DEFINITIONS[position];
            let names_role = matches!(definition.name, "role" | "session_authorization");
            let value_of = |text: Arc<str>| {
                let role = roles.get(&text).filter(|_| names_role).map(|role| role.oid);
                CarriedValue { text, role }
            };
            let source = origins.source(position).filter(|source| *source > Source::System);
            let is_assigned = assigned.contains(&position);
            if belongs_to_session(definition) && (is_assigned || source.is_some() || definition.report) {
                let lasting = after_transaction.get(&position).filter(|_| is_committed).cloned();
                let value = value_of(lasting.unwrap_or_else(|| texts.shared(position)));
                let reset = source.zip(reset.get(&position).cloned().map(value_of));
                carried.push(CarriedSetting { name: definition.name.to_owned(), value, is_assigned, reset });
            }
        }
        // A name that was set once stays known after a rollback.
        for name in current.custom.keys() {
            let plain = |text| CarriedValue { text, role: None };
            let lasting = custom_after_transaction.get(name).filter(|_| is_committed).or_else(|| custom.get(name));
            let own = lasting.cloned().flatten();
            let is_assigned = own.is_some();
            // A server of version 0.4.0 learns a name without a value only from its reset value.
            let reset = if is_assigned { custom_reset.get(name).cloned() } else { Some(Arc::default()) };
            let reset = reset.map(|text| (Source::Client, plain(text)));
            let value = plain(own.unwrap_or_default());
            carried.push(CarriedSetting { name: name.clone(), value, is_assigned, reset });
        }
        carried
    }

    /// Applies carried settings on top of the server's values. The caller checks the roles, and makes them known first. Fails
    /// as [`Settings::set`] does.
    ///
    /// Afterwards, the changed reports name the settings whose default on this server differs from what the client was told.
    pub fn take_over(&mut self, carried: &[CarriedSetting]) -> Result<()> {
        for CarriedSetting { name, value, is_assigned, reset } in carried {
            if !*is_assigned && name.contains('.') && definitions::position(name).is_none() {
                self.set_custom(name, None, Scope::Session)?;
                continue;
            }
            if let Some((source, reset)) = reset {
                self.set(name, &reset.text, Scope::Startup)?;
                self.note_source(name, *source);
            }
            // DateStyle differs from its reset value without a SET if several sources have each given one part.
            if *is_assigned || reset.as_ref().is_some_and(|(_, reset)| reset.text != value.text) {
                self.set(name, &value.text, Scope::Session)?;
                if let Some(position) = definitions::position(name) {
                    self.note_assigned(position, Scope::Session, *is_assigned);
                }
            }
        }
        self.end_transaction(true);
        self.changed_reports.clear();
        for (position, definition) in DEFINITIONS.iter().enumerate() {
            if definition.report && belongs_to_session(definition) {
                let told = carried.iter().find(|setting| setting.name == definition.name);
                let told = told.map_or(definition.default, |setting| &setting.value.text);
                if told != self.current.texts.get(position) {
                    self.changed_reports.push((position, Arc::from(told)));
                }
            }
        }
        Ok(())
    }
}
